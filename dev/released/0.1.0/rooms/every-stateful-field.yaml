# Every field that a stateful room has, none of them at its default.
apiVersion: chatroom.dev/v1alpha1
kind: ChatRoom
metadata:
  name: office
spec:
  replicas: 5
  paused: true
  mode:
    stateful:
      shards: 6
      tolerate: {nodeFailures: 2}
      storage: {size: 3Gi, className: fast, retain: Delete}
  node:
    image: registry.example/chat-node:0.1.0
    imagePullPolicy: Always
    workers: 3
    resources:
      requests: {cpu: 1, memory: 256Mi}
      limits: {cpu: "2", memory: 1Gi}
    maxConnections: 2000
    maxConnectionsPerAddress: 500
    featureLevel: 1
    resumeWindow: 10m
    drainDeadline: 90s
    logLevel: debug
    logFormat: json
  chat:
    motd: |-
      Good morning.
      Coffee is in the kitchen.
    channels:
    - {name: "#desk", topic: Ask here}
    - {name: "#quiet"}
    history: {maxAge: 12h, maxMessages: 500}
    limits:
      awayLength: 100
      channelLength: 50
      channelsPerUser: 20
      keyLength: 16
      kickLength: 150
      listEntries: 40
      nickLength: 25
      topicLength: 300
  listeners:
    irc: {enabled: false, port: 7667}
    ircs: {port: 7697, certificateSecret: office-tls, stsDuration: 30d}
    web: {enabled: true, port: 80, allowedOrigins: ["https://chat.example.org"]}
    webs: {port: 443, certificateSecret: office-web-tls, allowedOrigins: ["https://www.example.org"]}
  service:
    type: LoadBalancer
    sessionAffinity: ClientIP
    annotations: {example.org/pool: public}
