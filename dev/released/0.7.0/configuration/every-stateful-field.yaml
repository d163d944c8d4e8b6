# Written by chatroom-operator from the ChatRoom; edit that instead.
network: office
serverName: office.default
revision: 1
data: /data
workers: 3
log:
  raft:
    shards: 6
    tolerate: 2
    splitHistory: true
    abandonHistoryOf: 5f3a9c1e5f3a9c1e
    name: ""
    advertise: ""
    peers:
    - office-peers.default.svc:7000
    domains:
      host: ""
      zone: ""
listeners:
  irc: null
  ircs:
    address: 127.0.0.1:0
    certificateFile: /etc/chat-ircs/tls.crt
    keyFile: /etc/chat-ircs/tls.key
    stsDuration: 30d
    stsPort: 7697
  web:
    address: 127.0.0.1:0
    allowedOrigins:
    - https://chat.example.org
  webs:
    address: 127.0.0.1:0
    certificateFile: /etc/chat-webs/tls.crt
    keyFile: /etc/chat-webs/tls.key
    allowedOrigins:
    - https://www.example.org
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
  trustedProxies:
  - 192.0.2.0/24
limits:
  maxConnections: 2000
  maxConnectionsPerAddress: 500
  registration: 1m
  pingAfter: 45s
  pongWithin: 30s
  commandBurst: 40
  commandsPerSecond: 4
  maxWaitingInput: 16384
  maxWaitingOutput: 1048576
accounts:
  registration: false
  required: true
  directory: /etc/chat-accounts
  guests: everybody
  oidc:
    issuer: https://login.example.org
    clientId: chat
    usernameClaim: email
    caFile: /etc/chat-identity-provider-ca/ca.crt
    clientSecretFile: /etc/chat-identity-provider/client-secret
    allow:
    - domains:
      - example.org
      requireVerifiedEmail: false
    - emails:
      - guest@example.com
    - claims:
        groups:
        - staff
        - interns
    recheckAfter: 12h
    scopes:
    - groups
    idClaim: oid
    previousIssuers:
    - https://old-login.example.org
    links:
      ann: 0f8fad5b
  operators:
  - ann
  operatorRules:
  - domains:
    - example.org
    claims:
      groups:
      - admins
  staySignedIn: 7d
  offlineMessages: false
contact: office@example.org
hideAddresses: false
chat:
  motd: |-
    Good morning.
    Coffee is in the kitchen.
  channels:
  - name: "#desk"
    topic: Ask here
    operators:
    - ann
    modes: mR
    key: sesame
    flood: "5:10"
  - name: "#quiet"
    topic: ""
    operatorRules:
    - claims:
        groups:
        - librarians
    modes: MHu
  keepChannels: true
  history:
    maxAge: 12h
    maxMessages: 500
    maxBytes: 512Mi
    maxSharePercent: 20
  limits:
    nickLength: 25
    channelsPerUser: 20
    registeredChannelsPerAccount: 200
    channelLength: 50
    topicLength: 300
    kickLength: 150
    awayLength: 100
    keyLength: 16
    listEntries: 40
  deletionGracePeriod: 3d
hooks:
- name: alertmanager
  channel: "#desk"
  tokenFile: /etc/chat-hooks/alertmanager
  messagesPerMinute: 30
  burst: 100
files:
  publicUrl: https://chat.example.org
  s3:
    bucket: office-files
    prefix: chat/files
    endpoint: https://s3.example.org
    region: eu-central-1
    credentialsDirectory: /etc/chat-files-credentials
    caFile: /etc/chat-files-ca/ca.crt
  maxFileSize: 50Mi
  maxAccountSize: 2Gi
  maxTotalSize: 20Gi
  cleanupInterval: 4h
  instance: room-uid
  adoptInherited: room-5f3a9c1e5f3a9c1e
push:
  contact: ops@example.org
  allowedHosts:
  - ntfy.example.org
  - "*.push.example.org:8443"
  allowedNetworks:
  - 10.2.0.0/16
  caFile: /etc/chat-push-ca/ca.crt
featureLevel: 8
resumeWindow: 10m
drainDeadline: 90s
telemetry:
  level: debug
  format: json
