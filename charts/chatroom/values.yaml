# These values are the ChatRoom's spec; `kubectl explain chatroom.spec` describes each field. Fields
# that are left out, or null, get the defaults of the CustomResourceDefinition.

# The room is named after the release. nameOverride is appended to that name; fullnameOverride
# replaces it. Another name means another room: a change deletes the present one.
nameOverride: ""
fullnameOverride: ""

# Number of chat nodes. Leave it at null if `kubectl scale` or an external autoscaler sets it: the
# release then never changes it. It has no effect beside `autoscaling`, unless that is a dry run.
replicas: null

# The built-in autoscaler, which sets the number of nodes.
autoscaling: null
  # minReplicas: 2
  # maxReplicas: 20
  # objective: {waitingPercent: 0.1}   # or a target:
  # connectionsPerNode: 5000

# Where the log is stored. Set one of the two; the other one must be left out or null. The choice is
# fixed for the lifetime of the room.
mode: {}
  # On the nodes' own volumes. If neither mode is set, these are the values:
  # stateful:
  #   shards: 4
  #   tolerate:
  #     nodeFailures: 0     # 1: three nodes, one may fail; 2: five nodes, two may fail
  #   storage:
  #     size: 1Gi
  #     retain: Retain
  #     className: local-path  # default: the cluster's default StorageClass
  #
  # In a store that all nodes share, one of:
  # stateless:
  #   store:
  #     managed: {}         # run by the operator, for evaluation; `retain: Retain` keeps its volume
  #     postgres: {urlFrom: {secretKeyRef: {name: lounge-db, key: url}}}
  #     jetstream: {urlFrom: {secretKeyRef: {name: lounge-nats, key: url}}}
  #     valkey: {urlFrom: {secretKeyRef: {name: lounge-store, key: url}}}

node: {}
  # image: localhost/chat/chat-node:0.5.0  # default: the operator's default image
  # workers: 2
  # resources: {requests: {cpu: 100m, memory: 128Mi}}
  # maxConnections: 10000
  # resumeWindow: 5m

chat:
  motd: Welcome.
  # contact: chat@example.org      # contact of the room's administrators
  channels:
    - name: "#lounge"
      topic: Come in, sit down.
      # operators: [ben]    # accounts in accounts.secretName
      # flood: "5:10"       # members write at most 5 messages in 10 seconds
      # modes: m            # always on: only operators and people with voice write
      # key: sesame         # people need it to join
  # accounts:
  #   secretName: lounge-accounts  # Secret with accounts that you manage: names and passwords
  #   operators: [ann]             # may moderate every channel
  #   registration: Open           # Closed: only these accounts
  #   required: false              # true: nobody connects without an account
  # guests: everybody            # except guests who know the password of this account
  #   oidc:                        # people sign in with this identity provider
  #     issuer: https://login.example.org
  #     clientId: chat
  #     allow: [{domains: [example.org]}]
  #   staySignedIn: 30d            # how long a browser stays signed in
  # offlineMessages: true        # direct messages to offline accounts are stored
  # hideAddresses: true            # people do not see each other's IP addresses

listeners: {}
  # irc: {enabled: true, port: 6667}
  # web: {enabled: true, port: 8080}
  # ircs: {port: 6697, certificateSecret: lounge-tls}
  # webs: {port: 8443, certificateSecret: lounge-tls}

service: {}
  # type: ClusterIP
  # sessionAffinity: None
  # annotations: {}

# Scheduled backups, to one of the two destinations.
backup: null
  # schedule: "0 3 * * *"
  # keep: 14
  # encryption: {recipients: [age1…]}
  # to:
  #   s3: {bucket: chat-backups, region: eu-central-1, secretName: chat-backups}
  #   volume: {claimName: chat-backups}

# The backup that a new room is restored from. A room that has data is never changed.
restore: null
  # from: {s3: {bucket: chat-backups, region: eu-central-1, secretName: chat-backups}}
  # namespace: team       # of the room that was backed up; default: that of this release
  # room: lounge          # default: the name of this room
  # optional: true        # start empty if there is no backup

paused: false

# True stops all pods of the room and keeps its data. With false, it wakes.
hibernated: false

# Access to the room from outside of the cluster, besides service.type. The chart's README has complete
# examples with certificates.
#
# The web client, through an Ingress.
ingress:
  enabled: false
  className: ""
  annotations: {}
    # cert-manager.io/cluster-issuer: letsencrypt
  hosts: []
    # - chat.example.org
  tls: []
    # - {secretName: chat-example-org, hosts: [chat.example.org]}

# The web client, through a Gateway.
httpRoute:
  enabled: false
  annotations: {}
  parentRefs: []
    # - {name: public, namespace: gateways, sectionName: https}
  hostnames: []
    # - chat.example.org

# IRC, through a Gateway that supports TCPRoute.
tcpRoute:
  enabled: false
  annotations: {}
  parentRefs: []
    # - {name: public, namespace: gateways, sectionName: ircs}
  # Listener of the room: irc if the Gateway terminates TLS or there is none, ircs if the nodes do.
  listener: irc

metrics:
  # Namespace of a Prometheus that may read the metrics of the room's nodes.
  prometheusNamespace: ""

# Pod of `helm test`: it joins the room, sends a message and receives it. It uses TLS if the room
# has no IRC listener without TLS.
test:
  # Used if node.image is not set. The project has no registry: build the image and tag it with this
  # name, or set your own.
  image:
    repository: localhost/chat/chat-node
    # Default: the chart's appVersion.
    tag: ""
    pullPolicy: IfNotPresent
  # Secrets with registry credentials: names, or maps such as {name: registry}.
  imagePullSecrets: []
  # The test fails after this many seconds, even if its image cannot be pulled.
  timeoutSeconds: 60
  channel: "#helm-test"
