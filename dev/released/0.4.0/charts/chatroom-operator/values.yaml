# Number of operator pods. One of them leads; the others are on standby.
replicas: 1

# Image of the operator. The project has no registry: build the image and tag it with this name, or
# set your own. An empty tag means the chart's appVersion.
image:
  repository: localhost/chat/operator
  tag: ""
  # Replaces the tag, for example sha256:… . nodeImage and storeImage have this field, too.
  digest: ""
  pullPolicy: IfNotPresent

# Image of the chat nodes of rooms that set no spec.node.image.
nodeImage:
  repository: localhost/chat/chat-node
  tag: ""

# Image of the stores that the operator runs for rooms with spec.mode.stateless.store.managed. It
# needs redis-server in its PATH, as the images of Valkey and Redis have it.
storeImage:
  repository: docker.io/valkey/valkey
  tag: 8-alpine

# Settings for all rooms.
rooms:
  # Secrets with registry credentials, to pull nodeImage and storeImage: names of Secrets that exist in
  # the namespace of each room. A room can name others in spec.podTemplate.spec.imagePullSecrets.
  imagePullSecrets: []
  # After an upgrade of the operator, rooms are updated one after the other, with this pause between
  # them, such as 5m.
  rolloutPause: 0s
  # Highest feature level of the rooms' logs. Set it to the current one before an upgrade to keep a rollback possible;
  # docs/install.md explains it.
  featureLevel: null

# Autoscaling experiments (ChatExperiment). For them, the operator may also create Jobs, and give their
# pods the permission to create rooms.
experiments:
  enabled: true

# Watch only the rooms of these namespaces, which must exist, with permissions only there. Empty: all
# namespaces, except those that have an operator of their own.
watchNamespaces: []
# One more namespace, for example with `--set watchNamespace=team`.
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

# Where the operator's pods run.
nodeSelector: {}
tolerations: []
affinity: {}
# A constraint without a labelSelector counts the operator's own pods.
topologySpreadConstraints: []
  # - {maxSkew: 1, topologyKey: topology.kubernetes.io/zone, whenUnsatisfiable: ScheduleAnyway}
priorityClassName: ""

# Secrets with registry credentials, to pull the operator's image: names, or maps such as
# {name: registry}.
imagePullSecrets: []

# Values that a parent chart shares with all its charts.
global: {}
  # Registry that replaces the one in all repositories above: with registry.example.org,
  # docker.io/valkey/valkey becomes registry.example.org/valkey/valkey.
  # imageRegistry: ""
  # Secrets that the operator and all rooms use in addition to those above.
  # imagePullSecrets: []

# The objects are named after the release. nameOverride is appended to that name; fullnameOverride
# replaces it. The Secret with the master key has this name as well: another name means new keys.
nameOverride: ""
fullnameOverride: ""

# Labels of all objects, and labels and annotations of the pods.
commonLabels: {}
podLabels: {}
podAnnotations: {}

serviceAccount:
  annotations: {}

# Changes to the security contexts of the pod and of its container, which satisfy the restricted Pod
# Security Standard. Null removes a field. On OpenShift, the platform chooses the user and the group.
podSecurityContext: {}
  # runAsUser: 65532
securityContext: {}

# More environment variables, and arguments as `operator run --help` lists them.
extraEnv: []
  # - {name: HTTPS_PROXY, value: "http://proxy.example.org:3128"}
extraArgs: []

# Useful with two or more replicas.
podDisruptionBudget:
  enabled: false
  maxUnavailable: 1
  # Is used instead of maxUnavailable if it is set.
  # minAvailable: 1

# Everything but the Service is for the Prometheus Operator and Grafana; docs/monitoring.md explains
# it. Each object can get the labels by which they find it.
metrics:
  # Service for the operator's metrics: port 8080, path /metrics.
  service:
    annotations: {}
  # Scrapes the operator.
  serviceMonitor:
    enabled: false
    interval: ""
    labels: {}
      # release: kube-prometheus-stack
  # Scrapes the chat nodes of all rooms. Their NetworkPolicies must admit Prometheus.
  podMonitor:
    enabled: false
    interval: ""
    labels: {}
  # Alerts about rooms and the operator. They need both monitors.
  prometheusRule:
    enabled: false
    labels: {}
  # ConfigMap with a dashboard, for the sidecar of Grafana's chart.
  dashboard:
    enabled: false
    labels:
      grafana_dashboard: "1"
    annotations: {}
      # grafana_folder: Chat
