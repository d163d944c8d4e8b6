# What people notice when a node dies, and when everybody loses the connection at the same moment.
# On this host: chatctl experiment run manifests/experiments/faults.yaml
apiVersion: chatroom.dev/v1alpha1
kind: ChatExperiment
metadata: {name: faults}
spec:
  room: {node: {maxConnections: 400}}
  load:
    start: 600
    stages: [{duration: 60s, target: 600}]
  faults:
    - {at: 20s, killNodes: 1}
    - {at: 40s, reconnectPercent: 100}
  arms:
    - name: two nodes
      room: {replicas: 2}
    - name: three nodes
      room: {replicas: 3}
