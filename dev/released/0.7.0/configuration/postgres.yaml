# Written by chatroom-operator from the ChatRoom; edit that instead.
network: forum
serverName: forum.default
revision: 1
data: /data
workers: 1
log:
  postgres:
    shards: 4
    room: room-uid
    urlFile: /etc/chat-store/url
    caFile: /etc/chat-store-ca/ca.crt
listeners:
  irc:
    address: 0.0.0.0:6667
  web:
    address: 0.0.0.0:8080
    allowedOrigins: []
  admin: 0.0.0.0:9090
  control:
    address: 0.0.0.0:9443
    certificateFile: /etc/chat-control/tls.crt
    keyFile: /etc/chat-control/tls.key
    clientCaFile: /etc/chat-control/ca.crt
limits:
  maxConnections: 10000
  maxConnectionsPerAddress: 128
  registration: 1m
  pingAfter: 45s
  pongWithin: 30s
  commandBurst: 20
  commandsPerSecond: 5
  maxWaitingInput: 16384
  maxWaitingOutput: 1048576
chat:
  motd: Welcome.
  channels:
  - name: "#forum"
    topic: Questions and answers
  history:
    maxAge: 365d
    maxMessages: 1000000
    maxBytes: 1Gi
  limits:
    nickLength: 30
    channelsPerUser: 100
    channelLength: 64
    topicLength: 390
    kickLength: 390
    awayLength: 200
    keyLength: 23
    listEntries: 100
resumeWindow: 5m
drainDeadline: 30s
telemetry:
  level: info
  format: text
