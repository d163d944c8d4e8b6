# The fields of this version that the examples leave out.
apiVersion: chatroom.dev/v1alpha1
kind: ChatExperiment
metadata: {name: tuned}
spec:
  room: {node: {maxConnections: 50}}
  begin: cold
  seed: 7
  repeats: 2
  load:
    csv: |
      time,idle,clients
      0,5,20
      1m,5,90
      2m,5,40
      3m,5,30
    column: clients
    from: 1m
    to: 3m
    scale: 1.5
  arms:
    - name: behavior
      nodeStart: {median: 20s, p95: 40s}
      hpa:
        maxReplicas: 8
        connectionsPerNode: 40
        metricType: Pods
        behavior:
          scaleUp:
            stabilizationWindowSeconds: 15
            selectPolicy: Min
            tolerance: 0.05
            policies: [{type: Pods, value: 2, periodSeconds: 15}]
          scaleDown:
            stabilizationWindowSeconds: 60
            selectPolicy: Max
            tolerance: 50m
            policies: [{type: Percent, value: 50, periodSeconds: 30}]
    - name: plain
      hpa: {maxReplicas: 8, connectionsPerNode: 40, withoutBehavior: true}
    - name: policy
      policy: {command: [python3, policy.py], minReplicas: 2, maxReplicas: 8}
    - name: hindsight
      hindsight: {lead: 30s}
  thresholds:
    - {figure: nodeMinutes, min: 1, max: 100}
    - {figure: waitingPercent, arm: behavior, versus: plain, max: 5}
