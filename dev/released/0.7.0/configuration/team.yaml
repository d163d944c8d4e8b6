# Written by chatroom-operator from the ChatRoom; edit that instead.
network: team
serverName: team.default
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
    - team-peers.default.svc:7000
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
  maxConnectionsPerAddress: 512
  registration: 1m
  pingAfter: 45s
  pongWithin: 30s
  commandBurst: 20
  commandsPerSecond: 5
  maxWaitingInput: 16384
  maxWaitingOutput: 1048576
accounts:
  registration: false
  required: true
  directory: /etc/chat-accounts
  operators:
  - ann
chat:
  motd: "Alerts arrive in #alerts. Create a channel for each incident, and archive it afterwards."
  channels:
  - name: "#general"
    topic: Welcome to the team
  - name: "#alerts"
    topic: Alerts from Alertmanager
  keepChannels: true
  history:
    maxAge: 365d
    maxMessages: 1000000
    maxBytes: 4Gi
  limits:
    nickLength: 30
    channelsPerUser: 500
    registeredChannelsPerAccount: 500
    channelLength: 64
    topicLength: 390
    kickLength: 390
    awayLength: 200
    keyLength: 23
    listEntries: 100
hooks:
- name: alertmanager
  channel: "#alerts"
  tokenFile: /etc/chat-hooks/alertmanager
  messagesPerMinute: 60
  burst: 500
files:
  publicUrl: http://localhost:8080
  s3:
    bucket: chat-files
    prefix: files
    region: eu-central-1
    credentialsDirectory: /etc/chat-files-credentials
  maxFileSize: 25Mi
  maxAccountSize: 1Gi
  maxTotalSize: 10Gi
  cleanupInterval: 4h
  instance: room-uid
push:
  contact: ops@example.org
resumeWindow: 5m
drainDeadline: 30s
telemetry:
  level: info
  format: text
