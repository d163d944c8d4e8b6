# Operators that stand ready; one of them leads.
replicas: 1

# Image of the operator. The project has no registry: build the image under this name, or set your own. An empty tag is
# the chart's appVersion.
image:
  repository: localhost/chat/operator
  tag: ""
  pullPolicy: IfNotPresent

# Image of the nodes of rooms that name none in spec.node.image.
nodeImage:
  repository: localhost/chat/chat-node
  tag: ""

# Image of the stores that the operator runs for rooms with spec.mode.stateless.store.managed. It must have redis-server in
# its PATH, as the images of Valkey and Redis have.
storeImage:
  repository: docker.io/valkey/valkey
  tag: 8-alpine

# Watch the rooms of this namespace alone, with rights in it alone. Empty: all namespaces but those that have an operator
# of their own.
watchNamespace: ""

log:
  # error, warn, info, debug, trace, or a filter such as operator=debug,kube=warn
  level: info
  # text or json
  format: text

resources:
  requests:
    cpu: 20m
    memory: 32Mi
  limits:
    memory: 128Mi

nodeSelector: {}
tolerations: []

# Names of Secrets for pulling the image.
imagePullSecrets: []
