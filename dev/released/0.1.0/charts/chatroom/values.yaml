# The values are the ChatRoom's spec; `kubectl explain chatroom.spec` describes each. What is left out has the
# default of the CustomResourceDefinition. The room has the release's name.

# Nodes. Leave it out (null) where `kubectl scale` or an autoscaler sets it: the release then never touches it.
replicas: null

# Exactly one of the two: whoever sets stateless sets stateful to null.
mode:
  # stateless: {store: {managed: {}}}
  stateful:
    shards: 4
    tolerate:
      nodeFailures: 0     # 1: three nodes of which one may fail; 2: five, of which two may
    storage:
      size: 1Gi
      # className: local-path
      retain: Retain

node: {}
  # image: localhost/chat/chat-node:0.1.0  # left out: the operator's default
  # workers: 2
  # resources: {requests: {cpu: 100m, memory: 128Mi}}
  # maxConnections: 10000
  # resumeWindow: 5m

chat:
  motd: Welcome.
  channels:
    - name: "#lounge"
      topic: Come in, sit down.

listeners: {}
  # irc: {enabled: true, port: 6667}
  # web: {enabled: true, port: 8080}
  # ircs: {port: 6697, certificateSecret: lounge-tls}
  # webs: {port: 8443, certificateSecret: lounge-tls}

service: {}
  # type: ClusterIP
  # sessionAffinity: None
  # annotations: {}

paused: false

# The pod of `helm test`: it joins the room, sends a message and receives it; over TLS where the room has no other IRC.
test:
  # The image of node.image is taken where that is set. The project has no registry: build the image under this name, or
  # set your own.
  image:
    repository: localhost/chat/chat-node
    # Empty: the chart's appVersion.
    tag: ""
    pullPolicy: IfNotPresent
  # The test fails after so many seconds, also while its image cannot be got.
  timeoutSeconds: 60
  channel: "#helm-test"
