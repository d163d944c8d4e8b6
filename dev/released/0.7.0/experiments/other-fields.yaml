apiVersion: chatroom.dev/v1alpha1
kind: ChatExperiment
metadata: {name: other-fields}
spec:
  room: {node: {maxConnections: 50}}
  load:
    channelSize: 10
    messagesPerSecond: 2
    csv: |
      0,20
      1m,90
    speed: 2
    resources: {requests: {cpu: 500m}}
  slo: {acknowledgedWithinMilliseconds: 100}
  repeats: 2
  thresholds:
    - {arm: HPA, figure: peakNodes, from: 10s, to: 20s, min: 1, max: 4}
  arms:
    - name: HPA
      hpa: {minReplicas: 2, maxReplicas: 4, connectionsPerNode: 40, scaleDownStabilization: 1m}
