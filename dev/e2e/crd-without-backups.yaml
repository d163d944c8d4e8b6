apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: chatrooms.chatroom.dev
spec:
  group: chatroom.dev
  names:
    kind: ChatRoom
    plural: chatrooms
    shortNames:
    - chat
    singular: chatroom
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .status.mode
      name: Mode
      type: string
    - jsonPath: .status.readyReplicas
      name: Ready
      type: integer
    - jsonPath: .spec.replicas
      name: Desired
      type: integer
    - jsonPath: .status.connections
      name: Conns
      type: integer
    - jsonPath: .status.summary
      name: Status
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    - jsonPath: .status.version
      name: Version
      priority: 1
      type: string
    - jsonPath: .status.message
      name: Message
      priority: 1
      type: string
    name: v1alpha1
    schema:
      openAPIV3Schema:
        properties:
          spec:
            properties:
              chat:
                default:
                  channels: []
                  history:
                    maxAge: 7d
                    maxMessages: 10000
                  limits:
                    awayLength: 200
                    channelLength: 64
                    channelsPerUser: 100
                    keyLength: 23
                    kickLength: 390
                    listEntries: 100
                    nickLength: 30
                    topicLength: 390
                  motd: Welcome.
                properties:
                  channels:
                    default: []
                    items:
                      properties:
                        name:
                          maxLength: 200
                          type: string
                          x-kubernetes-validations:
                          - message: "a channel's name begins with '#' and has no white space, ',', ':', other '#' or control character: write \"#lounge\""
                            rule: self.matches('^#[^[:space:][:cntrl:],:#]+$')
                        topic:
                          default: ""
                          maxLength: 1000
                          type: string
                          x-kubernetes-validations:
                          - message: a topic is one line without control characters
                            rule: "!self.matches('[[:cntrl:]]')"
                      required:
                      - name
                      type: object
                    maxItems: 1000
                    type: array
                    x-kubernetes-list-map-keys:
                    - name
                    x-kubernetes-list-type: map
                  history:
                    default:
                      maxAge: 7d
                      maxMessages: 10000
                    properties:
                      maxAge:
                        default: 7d
                        maxLength: 10
                        type: string
                        x-kubernetes-validations:
                        - message: write a whole number and one of s, m, h, d, such as 90s, 5m, 12h or 7d
                          rule: self.matches('^[0-9]{1,9}[smhd]$')
                      maxMessages:
                        default: 10000
                        maximum: 10000000.0
                        minimum: 0.0
                        type: integer
                    type: object
                  limits:
                    default:
                      awayLength: 200
                      channelLength: 64
                      channelsPerUser: 100
                      keyLength: 23
                      kickLength: 390
                      listEntries: 100
                      nickLength: 30
                      topicLength: 390
                    properties:
                      awayLength:
                        default: 200
                        maximum: 400.0
                        minimum: 1.0
                        type: integer
                      channelLength:
                        default: 64
                        maximum: 200.0
                        minimum: 2.0
                        type: integer
                      channelsPerUser:
                        default: 100
                        maximum: 10000.0
                        minimum: 1.0
                        type: integer
                      keyLength:
                        default: 23
                        maximum: 100.0
                        minimum: 1.0
                        type: integer
                      kickLength:
                        default: 390
                        maximum: 400.0
                        minimum: 1.0
                        type: integer
                      listEntries:
                        default: 100
                        maximum: 10000.0
                        minimum: 1.0
                        type: integer
                      nickLength:
                        default: 30
                        maximum: 64.0
                        minimum: 1.0
                        type: integer
                      topicLength:
                        default: 390
                        maximum: 400.0
                        minimum: 1.0
                        type: integer
                    type: object
                  motd:
                    default: Welcome.
                    maxLength: 8192
                    type: string
                type: object
              listeners:
                default:
                  irc:
                    enabled: true
                    port: 6667
                  web:
                    allowedOrigins: []
                    enabled: true
                    port: 8080
                properties:
                  irc:
                    default:
                      enabled: true
                      port: 6667
                    properties:
                      enabled:
                        default: true
                        type: boolean
                      port:
                        default: 6667
                        maximum: 65535.0
                        minimum: 1.0
                        type: integer
                    type: object
                  ircs:
                    properties:
                      certificateSecret:
                        maxLength: 253
                        minLength: 1
                        type: string
                      port:
                        default: 6697
                        maximum: 65535.0
                        minimum: 1.0
                        type: integer
                      stsDuration:
                        maxLength: 10
                        type: string
                        x-kubernetes-validations:
                        - message: write a whole number and one of s, m, h, d, such as 90s, 5m, 12h or 7d
                          rule: self.matches('^[0-9]{1,9}[smhd]$')
                    required:
                    - certificateSecret
                    type: object
                  web:
                    default:
                      allowedOrigins: []
                      enabled: true
                      port: 8080
                    properties:
                      allowedOrigins:
                        default: []
                        items:
                          maxLength: 253
                          type: string
                        maxItems: 64
                        type: array
                        x-kubernetes-list-type: set
                        x-kubernetes-validations:
                        - message: "an origin is a scheme and a host without a path: write https://chat.example.org"
                          rule: self.all(origin, origin.matches('^https?://[^/[:space:]]+$'))
                      enabled:
                        default: true
                        type: boolean
                      port:
                        default: 8080
                        maximum: 65535.0
                        minimum: 1.0
                        type: integer
                    type: object
                  webs:
                    properties:
                      allowedOrigins:
                        default: []
                        items:
                          maxLength: 253
                          type: string
                        maxItems: 64
                        type: array
                        x-kubernetes-list-type: set
                        x-kubernetes-validations:
                        - message: "an origin is a scheme and a host without a path: write https://chat.example.org"
                          rule: self.all(origin, origin.matches('^https?://[^/[:space:]]+$'))
                      certificateSecret:
                        maxLength: 253
                        minLength: 1
                        type: string
                      port:
                        default: 8443
                        maximum: 65535.0
                        minimum: 1.0
                        type: integer
                    required:
                    - certificateSecret
                    type: object
                type: object
                x-kubernetes-validations:
                - message: "clients need a way in: enable irc or web, or set ircs or webs"
                  rule: self.irc.enabled || self.web.enabled || has(self.ircs) || has(self.webs)
                - message: "irc and web need different ports: the usual ones are 6667 and 8080"
                  rule: "!self.irc.enabled || !self.web.enabled || self.irc.port != self.web.port"
                - message: "ircs needs a port of its own: the usual one is 6697"
                  rule: "!has(self.ircs) || ((!self.irc.enabled || self.irc.port != self.ircs.port) && (!self.web.enabled || self.web.port != self.ircs.port))"
                - message: "webs needs a port of its own: the usual one is 8443"
                  rule: "!has(self.webs) || ((!self.irc.enabled || self.irc.port != self.webs.port) && (!self.web.enabled || self.web.port != self.webs.port) && (!has(self.ircs) || self.ircs.port != self.webs.port))"
              mode:
                oneOf:
                - required:
                  - stateful
                - required:
                  - stateless
                properties:
                  stateful:
                    properties:
                      shards:
                        default: 4
                        maximum: 256.0
                        minimum: 1.0
                        type: integer
                        x-kubernetes-validations:
                        - message: "shards cannot change once the room exists: set it back, or create another ChatRoom"
                          rule: self == oldSelf
                      storage:
                        default:
                          retain: Retain
                          size: 1Gi
                        properties:
                          className:
                            maxLength: 253
                            minLength: 1
                            type: string
                          retain:
                            default: Retain
                            enum:
                            - Retain
                            - Delete
                            type: string
                          size:
                            default: 1Gi
                            maxLength: 32
                            type: string
                            x-kubernetes-validations:
                            - message: write a size of at least 16Mi, such as 1Gi
                              rule: isQuantity(self) && quantity(self).compareTo(quantity('16Mi')) >= 0
                        type: object
                        x-kubernetes-validations:
                        - message: "className cannot change once the room exists: set it back, or create another ChatRoom"
                          rule: >-
                            has(self.className) == has(oldSelf.className) && (!has(self.className) ||
                            self.className == oldSelf.className)
                      tolerate:
                        default:
                          nodeFailures: 1
                        properties:
                          nodeFailures:
                            default: 1
                            maximum: 3.0
                            minimum: 0.0
                            type: integer
                            x-kubernetes-validations:
                            - message: "nodeFailures cannot change once the room exists: set it back, or create another ChatRoom"
                              rule: self == oldSelf
                        type: object
                    type: object
                  stateless:
                    properties:
                      shards:
                        default: 4
                        maximum: 256.0
                        minimum: 1.0
                        type: integer
                        x-kubernetes-validations:
                        - message: "shards cannot change once the room exists: set it back, or create another ChatRoom"
                          rule: self == oldSelf
                      store:
                        oneOf:
                        - required:
                          - managed
                        - required:
                          - valkey
                        properties:
                          managed:
                            properties:
                              className:
                                maxLength: 253
                                minLength: 1
                                type: string
                              size:
                                default: 1Gi
                                maxLength: 32
                                type: string
                                x-kubernetes-validations:
                                - message: write a size of at least 16Mi, such as 1Gi
                                  rule: isQuantity(self) && quantity(self).compareTo(quantity('16Mi')) >= 0
                                - message: "the volume of a managed store keeps its size: set it back, or create another ChatRoom"
                                  rule: self == oldSelf
                            type: object
                            x-kubernetes-validations:
                            - message: "className cannot change once the room exists: set it back, or create another ChatRoom"
                              rule: >-
                                has(self.className) == has(oldSelf.className) && (!has(self.className) ||
                                self.className == oldSelf.className)
                          valkey:
                            properties:
                              caFrom:
                                oneOf:
                                - required:
                                  - secretKeyRef
                                - required:
                                  - configMapKeyRef
                                properties:
                                  configMapKeyRef:
                                    properties:
                                      key:
                                        maxLength: 253
                                        minLength: 1
                                        type: string
                                        x-kubernetes-validations:
                                        - message: a key of a Secret or ConfigMap is made of letters, digits, '-', '_' and '.'
                                          rule: self.matches('^[-._a-zA-Z0-9]+$') && !self.startsWith('..') && self != '.'
                                      name:
                                        maxLength: 253
                                        minLength: 1
                                        type: string
                                    required:
                                    - key
                                    - name
                                    type: object
                                  secretKeyRef:
                                    properties:
                                      key:
                                        maxLength: 253
                                        minLength: 1
                                        type: string
                                        x-kubernetes-validations:
                                        - message: a key of a Secret or ConfigMap is made of letters, digits, '-', '_' and '.'
                                          rule: self.matches('^[-._a-zA-Z0-9]+$') && !self.startsWith('..') && self != '.'
                                      name:
                                        maxLength: 253
                                        minLength: 1
                                        type: string
                                    required:
                                    - key
                                    - name
                                    type: object
                                type: object
                              urlFrom:
                                properties:
                                  secretKeyRef:
                                    properties:
                                      key:
                                        maxLength: 253
                                        minLength: 1
                                        type: string
                                        x-kubernetes-validations:
                                        - message: a key of a Secret or ConfigMap is made of letters, digits, '-', '_' and '.'
                                          rule: self.matches('^[-._a-zA-Z0-9]+$') && !self.startsWith('..') && self != '.'
                                      name:
                                        maxLength: 253
                                        minLength: 1
                                        type: string
                                    required:
                                    - key
                                    - name
                                    type: object
                                required:
                                - secretKeyRef
                                type: object
                            required:
                            - urlFrom
                            type: object
                        type: object
                        x-kubernetes-validations:
                        - message: "another store would not hold this room's log: set store back, or create another ChatRoom"
                          rule: has(self.managed) == has(oldSelf.managed)
                    required:
                    - store
                    type: object
                type: object
                x-kubernetes-validations:
                - message: "a room cannot move between stateful and stateless: set mode back, or create another ChatRoom"
                  rule: has(self.stateful) == has(oldSelf.stateful)
              node:
                default:
                  drainDeadline: 30s
                  logFormat: text
                  logLevel: info
                  maxConnections: 10000
                  maxConnectionsPerAddress: 128
                  resources:
                    limits: {}
                    requests:
                      cpu: 50m
                      memory: 64Mi
                  resumeWindow: 5m
                  workers: 1
                properties:
                  drainDeadline:
                    default: 30s
                    maxLength: 10
                    type: string
                    x-kubernetes-validations:
                    - message: write a whole number and one of s, m, h, d, such as 90s, 5m, 12h or 7d
                      rule: self.matches('^[0-9]{1,9}[smhd]$')
                  featureLevel:
                    maximum: 65535.0
                    minimum: 1.0
                    type: integer
                  image:
                    maxLength: 512
                    minLength: 1
                    type: string
                    x-kubernetes-validations:
                    - message: "an image name has no white space: write it as registry/name:tag"
                      rule: "!self.matches('[[:space:]]')"
                  imagePullPolicy:
                    enum:
                    - Always
                    - IfNotPresent
                    - Never
                    type: string
                  logFormat:
                    default: text
                    enum:
                    - text
                    - json
                    type: string
                  logLevel:
                    default: info
                    enum:
                    - error
                    - warn
                    - info
                    - debug
                    - trace
                    type: string
                  maxConnections:
                    default: 10000
                    maximum: 1000000.0
                    minimum: 1.0
                    type: integer
                  maxConnectionsPerAddress:
                    default: 128
                    maximum: 1000000.0
                    minimum: 1.0
                    type: integer
                  resources:
                    default:
                      limits: {}
                      requests:
                        cpu: 50m
                        memory: 64Mi
                    properties:
                      limits:
                        additionalProperties:
                          anyOf:
                          - {}
                          - {}
                          pattern: >-
                            ^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))))?$
                          x-kubernetes-int-or-string: true
                        default: {}
                        type: object
                      requests:
                        additionalProperties:
                          anyOf:
                          - {}
                          - {}
                          pattern: >-
                            ^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))))?$
                          x-kubernetes-int-or-string: true
                        default:
                          cpu: 50m
                          memory: 64Mi
                        type: object
                    type: object
                  resumeWindow:
                    default: 5m
                    maxLength: 10
                    type: string
                    x-kubernetes-validations:
                    - message: write a whole number and one of s, m, h, d, such as 90s, 5m, 12h or 7d
                      rule: self.matches('^[0-9]{1,9}[smhd]$')
                  workers:
                    default: 1
                    maximum: 64.0
                    minimum: 1.0
                    type: integer
                type: object
              paused:
                default: false
                type: boolean
              replicas:
                format: int32
                minimum: 0.0
                type: integer
              service:
                default:
                  annotations: {}
                  sessionAffinity: None
                  type: ClusterIP
                properties:
                  annotations:
                    additionalProperties:
                      type: string
                    default: {}
                    type: object
                  sessionAffinity:
                    default: None
                    enum:
                    - None
                    - ClientIP
                    type: string
                  type:
                    default: ClusterIP
                    enum:
                    - ClusterIP
                    - NodePort
                    - LoadBalancer
                    type: string
                type: object
            required:
            - mode
            type: object
          status:
            default:
              observedGeneration: -1
            properties:
              cluster:
                properties:
                  id:
                    type: string
                required:
                - id
                type: object
              conditions:
                default: []
                items:
                  properties:
                    lastTransitionTime:
                      format: date-time
                      type: string
                    message:
                      type: string
                    observedGeneration:
                      format: int64
                      type: integer
                    reason:
                      type: string
                    status:
                      type: string
                    type:
                      type: string
                  required:
                  - lastTransitionTime
                  - message
                  - reason
                  - status
                  - type
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              connections:
                default: 0
                minimum: 0.0
                type: integer
              countersAt:
                format: date-time
                type: string
              featureLevel:
                maximum: 65535.0
                minimum: 0.0
                type: integer
              founding:
                properties:
                  member:
                    type: string
                required:
                - member
                type: object
              guarantees:
                properties:
                  durability:
                    enum:
                    - Memory
                    - BestEffort
                    - LocalFsync
                    - QuorumFsync
                    type: string
                  order:
                    enum:
                    - TotalPerChannel
                    type: string
                  redundancyLostSince:
                    format: date-time
                    type: string
                  tolerates:
                    properties:
                      declared:
                        format: int32
                        type: integer
                      now:
                        format: int32
                        type: integer
                    required:
                    - declared
                    type: object
                required:
                - order
                - tolerates
                type: object
              lastFailover:
                properties:
                  at:
                    format: date-time
                    type: string
                  from:
                    type: string
                  leaderlessMilliseconds:
                    minimum: 0.0
                    type: integer
                  shards:
                    items:
                      maximum: 65535.0
                      minimum: 0.0
                      type: integer
                    type: array
                required:
                - at
                - from
                - leaderlessMilliseconds
                - shards
                type: object
              message:
                default: ""
                type: string
              mode:
                type: string
              nodes:
                default: []
                items:
                  properties:
                    connections:
                      default: 0
                      minimum: 0.0
                      type: integer
                    leads:
                      maximum: 65535.0
                      minimum: 0.0
                      type: integer
                    member:
                      type: string
                    membership:
                      enum:
                      - Member
                      - Waiting
                      - Joining
                      - Leaving
                      - Removed
                      type: string
                    pod:
                      type: string
                    reason:
                      type: string
                    state:
                      enum:
                      - Unknown
                      - Recovering
                      - Serving
                      - ReadOnly
                      - Draining
                      type: string
                    version:
                      type: string
                  required:
                  - pod
                  - state
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - pod
                x-kubernetes-list-type: map
              observedGeneration:
                default: 0
                format: int64
                type: integer
              readyReplicas:
                default: 0
                format: int32
                type: integer
              replicas:
                default: 0
                format: int32
                type: integer
              selector:
                default: ""
                type: string
              summary:
                default: ""
                type: string
              terminatingReplicas:
                default: 0
                format: int32
                type: integer
              version:
                type: string
              volumeSize:
                type: string
            type: object
        required:
        - spec
        title: ChatRoom
        type: object
        x-kubernetes-validations:
        - message: "a room's name becomes part of the names of Services and pods: at most 40 of a-z, 0-9 and '-', beginning with a letter and not ending with '-'"
          rule: >-
            self.metadata.name.size() <= 40 &&
            self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')
        - fieldPath: .spec.mode.stateful.storage.size
          message: "storage.size cannot shrink below what the volumes have (status.volumeSize): write a larger size"
          rule: "!has(self.spec.mode.stateful) || !has(oldSelf.spec.mode.stateful) || !isQuantity(self.spec.mode.stateful.storage.size) || quantity(self.spec.mode.stateful.storage.size).compareTo(quantity(has(oldSelf.status) && has(oldSelf.status.volumeSize) ? oldSelf.status.volumeSize : oldSelf.spec.mode.stateful.storage.size)) >= 0"
    served: true
    storage: true
    subresources:
      scale:
        labelSelectorPath: .status.selector
        specReplicasPath: .spec.replicas
        statusReplicasPath: .status.replicas
      status: {}
