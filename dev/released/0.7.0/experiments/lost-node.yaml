# One of three nodes is killed under 10,000 clients: how long are they away, and do the others notice?
# On this host: chatctl experiment run manifests/experiments/lost-node.yaml
apiVersion: chatroom.dev/v1alpha1
kind: ChatExperiment
metadata: {name: lost-node}
spec:
  room:
    mode: {stateless: {store: {managed: {}}}}
    node: {maxConnections: 12000}
  slo: {acknowledgedWithinMilliseconds: 500}
  load:
    start: 1000
    stages:
      - {duration: 50s, target: 10000}
      - {duration: 70s, target: 10000}
  faults: [{at: 70s, killNodes: 1}]
  arms:
    - name: three nodes
      room: {replicas: 3}
