# A room with many settings: channels, history, limits, more threads, another port.
apiVersion: chatroom.dev/v1alpha1
kind: ChatRoom
metadata:
  name: team
spec:
  chat:
    channels:
    - name: "#general"
      topic: Everything
    - name: "#incidents"
      topic: What is broken
    history:
      maxAge: 365d
      maxBytes: 1Gi
      maxMessages: 1000000
    limits:
      channelsPerUser: 50
      nickLength: 20
    motd: |-
      The team's room.
      Be kind.
  listeners:
    irc:
      port: 6667
    web:
      allowedOrigins:
      - https://chat.example.org
      port: 80
  mode:
    stateful:
      shards: 8
      storage:
        retain: Delete
        size: 2Gi
      tolerate:
        nodeFailures: 0
  node:
    logFormat: json
    maxConnections: 5000
    resources:
      limits:
        memory: 512Mi
      requests:
        cpu: 200m
        memory: 128Mi
    resumeWindow: 15m
    workers: 2
  replicas: 1
  service:
    type: NodePort
