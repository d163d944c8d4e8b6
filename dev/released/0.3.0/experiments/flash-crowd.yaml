# Many people come at once, stay for a while, and most of them leave again. Six ways to run the room.
# On this host: chatctl experiment run manifests/experiments/flash-crowd.yaml
apiVersion: chatroom.dev/v1alpha1
kind: ChatExperiment
metadata: {name: flash-crowd}
spec:
  room:                                        # what all rooms have in common: the spec of a ChatRoom
    mode: {stateless: {store: {managed: {}}}}
    node: {maxConnections: 60}
  slo: {acknowledgedWithinMilliseconds: 100}   # 99 of 100 messages, in each second
  load:
    start: 60
    stages:                                    # as in k6: the load changes to `target` within `duration`
      - {duration: 10s, target: 60}
      - {duration: 5s, target: 280}
      - {duration: 35s, target: 280}
      - {duration: 5s, target: 60}
      - {duration: 25s, target: 60}
  arms:                                        # what is different in each of them
    - name: two nodes
      room: {replicas: 2}
    - name: five nodes
      room: {replicas: 5}
    - name: built-in autoscaler
      room:
        autoscaling: {maxReplicas: 6, connectionsPerNode: 50, scaleDownAfter: 10s}
    - name: built-in, clients stay
      room:
        autoscaling: {maxReplicas: 6, connectionsPerNode: 50, scaleDownAfter: 10s}
        node: {rebalanceRate: 0}
    - name: HPA
      hpa: {maxReplicas: 6, connectionsPerNode: 50, scaleDownStabilization: 15s}
    - name: HPA, clients stay
      room: {node: {rebalanceRate: 0}}
      hpa: {maxReplicas: 6, connectionsPerNode: 50, scaleDownStabilization: 15s}
