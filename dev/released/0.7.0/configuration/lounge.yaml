# Written by chatroom-operator from the ChatRoom; edit that instead.
network: lounge
serverName: lounge.default
revision: 1
data: /data
workers: 1
log:
  raft:
    shards: 4
    tolerate: 1
    name: ""
    advertise: ""
    peers:
    - lounge-peers.default.svc:7000
    domains:
      host: ""
      zone: ""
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
  peer:
    address: 0.0.0.0:7000
    tls:
      certificateFile: /etc/chat-peers/tls.crt
      keyFile: /etc/chat-peers/tls.key
      caFile: /etc/chat-peers/ca.crt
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
  motd: Welcome to the lounge.
  channels:
  - name: "#lounge"
    topic: Come in, sit down.
  history:
    maxAge: 7d
    maxMessages: 10000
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
