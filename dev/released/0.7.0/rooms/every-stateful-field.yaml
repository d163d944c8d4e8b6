# Every field that a stateful room has, none of them at its default.
apiVersion: chatroom.dev/v1alpha1
kind: ChatRoom
metadata:
  name: office
spec:
  paused: true
  hibernated: true
  closed: true
  autoscaling:
    minReplicas: 5
    maxReplicas: 9
    connectionsPerNode: 1000
    deliveriesPerNode: 20000
    cpuPerNode: 500m
    maxDelayMilliseconds: 50
    lookAhead: 1m
    schedule:
    - {from: "18:30", to: "02:00", days: [Fri, Sat], timeZone: Europe/Berlin, minReplicas: 7}
    headroomPercent: 10
    scaleUpAfter: 20s
    scaleDownAfter: 10m
    dryRun: true
  mode:
    stateful:
      shards: 6
      tolerate: {nodeFailures: 2, zoneFailures: 1}
      storage:
        size: 3Gi
        className: fast
        retain: Delete
        labels: {team: chat}
        annotations: {example.org/backup: "yes"}
      replaceAfter: 20m
      splitHistory: true
      abandonHistoryOf: 5f3a9c1e5f3a9c1e
  node:
    image: registry.example/chat-node:0.7.0
    imagePullPolicy: Always
    workers: 3
    resources:
      requests: {cpu: 1, memory: 256Mi}
      limits: {cpu: "2", memory: 1Gi}
    maxConnections: 2000
    maxConnectionsPerAddress: 500
    commandBurst: 40
    commandsPerSecond: 4
    featureLevel: 8
    resumeWindow: 10m
    stopDelay: 20s
    drainDeadline: 90s
    rebalanceRate: 20
    logLevel: debug
    logFormat: json
  podTemplate:
    metadata:
      labels: {team: chat}
      annotations: {example.org/scrape: "yes"}
    spec:
      priorityClassName: important
      nodeSelector: {pool: chat}
      containers:
      - name: chat-node
        env:
        - {name: TZ, value: Europe/Berlin}
  chat:
    motd: |-
      Good morning.
      Coffee is in the kitchen.
    contact: office@example.org
    channels:
    - {name: "#desk", topic: Ask here, operators: [ann], modes: mR, key: sesame, flood: "5:10"}
    - {name: "#quiet", modes: MHu, operatorRules: [{claims: {groups: [librarians]}}]}
    accounts:
      registration: Closed
      required: true
      secretName: office-accounts
      guests: everybody
      oidc:
        issuer: https://login.example.org
        clientId: chat
        clientSecretFrom: {secretKeyRef: {name: office-login, key: secret}}
        usernameClaim: email
        idClaim: oid
        scopes: [groups]
        previousIssuers: ["https://old-login.example.org"]
        links: {ann: "0f8fad5b"}
        recheckAfter: 12h
        allow:
        - {domains: [example.org], requireVerifiedEmail: false}
        - {emails: [guest@example.com]}
        - {claims: {groups: [staff, interns]}}
        caFrom: {configMapKeyRef: {name: office-ca, key: ca.crt}}
      operators: [ann]
      operatorRules: [{domains: [example.org], claims: {groups: [admins]}}]
      staySignedIn: 7d
      offlineMessages: false
    hideAddresses: false
    history: {maxAge: 12h, maxMessages: 500, maxBytes: 512Mi, maxSharePercent: 20}
    keepChannels: true
    hooks:
    - {name: alertmanager, channel: "#desk", burst: 100, messagesPerMinute: 30}
    hooksSecretName: office-hook-tokens
    deletionGracePeriod: 3d
    limits:
      awayLength: 100
      channelLength: 50
      channelsPerUser: 20
      keyLength: 16
      kickLength: 150
      listEntries: 40
      nickLength: 25
      registeredChannelsPerAccount: 200
      topicLength: 300
  listeners:
    irc: {enabled: false, port: 7667}
    ircs: {port: 7697, certificateSecret: office-tls, stsDuration: 30d}
    web: {enabled: true, port: 80, allowedOrigins: ["https://chat.example.org"]}
    webs: {port: 443, certificateSecret: office-web-tls, allowedOrigins: ["https://www.example.org"]}
    trustedProxies: [192.0.2.0/24]
  service:
    type: LoadBalancer
    nodePorts: {ircs: 30697, web: 30080, webs: 30443}
    sessionAffinity: ClientIP
    annotations: {example.org/pool: public}
    labels: {example.org/zone: edge}
    externalTrafficPolicy: Local
    loadBalancerClass: example.org/fast
    loadBalancerSourceRanges: [198.51.100.0/24]
    ipFamilies: [IPv4, IPv6]
    ipFamilyPolicy: PreferDualStack
  files:
    publicUrl: https://chat.example.org
    s3:
      bucket: office-files
      prefix: chat/files
      endpoint: https://s3.example.org
      region: eu-central-1
      secretName: office-files
      serviceAccountName: office-files
      caFrom: {configMapKeyRef: {name: office-ca, key: ca.crt}}
    maxFileSize: 50Mi
    maxAccountSize: 2Gi
    maxTotalSize: 20Gi
    adoptInherited: room-5f3a9c1e5f3a9c1e
  push:
    contact: ops@example.org
    allowedHosts: [ntfy.example.org, "*.push.example.org:8443"]
    allowedNetworks: [10.2.0.0/16]
    caFrom: {configMapKeyRef: {name: office-ca, key: ca.crt}}
  backup:
    archive: {maxLag: 1m}
    to:
      s3:
        bucket: office-backups
        prefix: backups/chat
        endpoint: https://s3.example.org
        region: eu-central-1
        stsEndpoint: https://sts.example.org
        secretName: office-s3
        serviceAccountName: office-backups
        caFrom: {configMapKeyRef: {name: office-ca, key: ca.crt}}
    encryption:
      recipients: [age1qafzxr6cw8qxpnsxqqq7yc2arrxay6uugl38t89jxxlxa4gjq5psjgx53a]
    schedule: 30 2 * * 1-5
    timeZone: Europe/Berlin
    suspend: true
    keep: 5
    keepFor: 30d
    timeout: 1h30m
    resources:
      requests: {cpu: 100m, memory: 128Mi}
      limits: {cpu: 1, memory: 512Mi}
  restore:
    from:
      s3:
        bucket: old-backups
        prefix: chat
        endpoint: http://s3.example.org:9000
        region: eu-west-1
        stsEndpoint: https://sts.example.org
        secretName: old-s3
        serviceAccountName: old-backups
        caFrom: {secretKeyRef: {name: old-s3, key: ca.crt}}
    namespace: old
    room: bureau
    backup: 20261225T030000Z-5f3a9c1e.tar.gz.age
    time: "2026-12-25T14:04:59+01:00"
    discard: [restored-20261225T140500Z]
    privateKeyFrom: {secretKeyRef: {name: old-backup-key, key: key.txt}}
    resources:
      requests: {cpu: 100m, memory: 128Mi}
      limits: {cpu: 1, memory: 512Mi}
  networkPolicy:
    ingress:
    - from:
      - namespaceSelector: {matchLabels: {example.org/monitoring: "yes"}}
      ports: [{port: 9090}]
    egress:
    - to:
      - ipBlock: {cidr: 203.0.113.0/24}
