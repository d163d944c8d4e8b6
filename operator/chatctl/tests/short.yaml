# A short experiment for the tests: a room that grows, moves its clients and shrinks again.
apiVersion: chatroom.dev/v1alpha1
kind: ChatExperiment
metadata: {name: short}
spec:
  room: {node: {maxConnections: 60}}
  load:
    start: 7
    stages:
      - {duration: 3s, target: 33}
      - {duration: 2s, target: 151}
      - {duration: 10s, target: 151}
      - {duration: 2s, target: 45}
      - {duration: 0m8s, target: 33}
  arms:
    - name: built-in autoscaler
      room:
        autoscaling: {maxReplicas: 4, connectionsPerNode: 50, scaleDownAfter: 2s}
