# A short experiment for the tests: rooms of both shapes grow, move their clients, lose a node and shrink again.
apiVersion: chatroom.dev/v1alpha1
kind: ChatExperiment
metadata: {name: short}
spec:
  room: {node: {maxConnections: 60}}
  load:
    start: 7
    stages:
      - {duration: 3s, target: 33}
      - {duration: 2s, target: 171}
      - {duration: 10s, target: 171}
      - {duration: 2s, target: 45}
      - {duration: 0m8s, target: 33}
    visits: {stay: 30s}
  faults: [{at: 12s, killNodes: 1}]
  nodeStart: {median: 2s, p95: 3s}
  arms:
    - name: built-in autoscaler
      room:
        autoscaling: {maxReplicas: 4, connectionsPerNode: 50, scaleDownAfter: 2s}
    - name: own policy, stateful
      room: {mode: {stateful: {}}}
      policy:
        command: [python3, ../../../manifests/experiments/policy.py]
        maxReplicas: 4
        parameters: {buffer: 50}
  thresholds:
    - {figure: scalingActions, min: 1}
    - {figure: waitingPercent, max: 80}
