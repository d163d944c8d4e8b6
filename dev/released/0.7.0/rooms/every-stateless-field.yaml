# Every field that a stateless room has beside those that all rooms have; its store is one that the operator runs.
apiVersion: chatroom.dev/v1alpha1
kind: ChatRoom
metadata:
  name: fair
spec:
  autoscaling:
    maxReplicas: 8
    objective: {waitingPercent: 0.5, nodeFailures: 2}
  mode:
    stateless:
      shards: 2
      maxUnavailable: 1
      store:
        managed:
          size: 2Gi
          className: fast
          retain: Retain
          labels: {team: chat}
          annotations: {example.org/backup: "yes"}
  podTemplate:
    spec:
      containers:
      - name: store
        resources:
          requests: {cpu: 100m, memory: 512Mi}
          limits: {cpu: 1, memory: 1Gi}
  service:
    type: NodePort
    nodePorts: {irc: 30667}
  files:
    publicUrl: https://fair.example.org
    volume: {claimName: fair-files}
  push:
    contact: https://fair.example.org/contact
    caFrom: {secretKeyRef: {name: fair-push, key: ca.crt}}
  backup:
    archive: {}
    to:
      volume: {claimName: fair-backups}
  restore:
    from:
      volume: {claimName: fair-backups}
    optional: true
  networkPolicy: {enabled: false}
