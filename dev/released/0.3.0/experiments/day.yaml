# A day with up to a hundred million clients: too large for one host, so only for the simulation.
# chatctl experiment simulate manifests/experiments/day.yaml --measured experiment
apiVersion: chatroom.dev/v1alpha1
kind: ChatExperiment
metadata: {name: day}
spec:
  room: {node: {maxConnections: 50000}}
  load:
    start: 20000000
    stages:
      - {duration: 6h, target: 20000000}
      - {duration: 6h, target: 100000000}
      - {duration: 6h, target: 100000000}
      - {duration: 6h, target: 20000000}
  arms:
    - name: fixed
      room: {replicas: 2000}
    - name: built-in autoscaler
      room:
        autoscaling: {minReplicas: 100, maxReplicas: 5000, connectionsPerNode: 40000}
    - name: HPA
      hpa: {minReplicas: 100, maxReplicas: 5000, connectionsPerNode: 40000}
