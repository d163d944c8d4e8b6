apiVersion: chatroom.dev/v1alpha1
kind: ChatExperiment
metadata: {name: other-study-fields}
spec:
  room: {node: {maxConnections: 50}}
  seed: 7
  loads:
    - name: inline
      channelSize: 10
      messagesPerSecond: 2.5
      csv: |
        0,20
        10m,90
        20m,40
        30m,20
      column: 2
      from: 1m
      to: 25m
      scale: 1.5
      speed: 2
      warmUp: 1m
      resources: {requests: {cpu: 500m}, limits: {memory: 1Gi}}
    - {name: recorded, file: day.csv}
  nodeStarts:
    - {median: 10s, p95: 20s}
    - {median: 90s, p95: 2m}
  arms:
    - name: HPA
      hpa: {minReplicas: 2, maxReplicas: 4, connectionsPerNode: 40}
    - name: HPA with a minimum from the load
      hpa: {minReplicasPercentile: 50, maxReplicas: 4, connectionsPerNode: 40}
