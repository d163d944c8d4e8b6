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
              autoscaling:
                properties:
                  connectionsPerNode:
                    maximum: 1000000.0
                    minimum: 1.0
                    type: integer
                  cpuPerNode:
                    anyOf:
                    - {}
                    - {}
                    pattern: >-
                      ^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))))?$
                    x-kubernetes-int-or-string: true
                  deliveriesPerNode:
                    maximum: 1000000000.0
                    minimum: 1.0
                    type: integer
                  dryRun:
                    default: false
                    type: boolean
                  headroomPercent:
                    default: 0
                    maximum: 1000.0
                    minimum: 0.0
                    type: integer
                  lookAhead:
                    maxLength: 12
                    type: string
                    x-kubernetes-validations:
                    - message: >-
                        must be a duration of whole numbers with units (s, m, h or d), such as 90s,
                        1m30s, 12h or 7d
                      rule: self.matches('^([0-9]{1,9}[smhd])+$')
                  maxDelayMilliseconds:
                    maximum: 60000.0
                    minimum: 1.0
                    type: integer
                  maxReplicas:
                    maximum: 10000.0
                    minimum: 1.0
                    type: integer
                  minReplicas:
                    default: 1
                    maximum: 10000.0
                    minimum: 1.0
                    type: integer
                  objective:
                    properties:
                      nodeFailures:
                        maximum: 100.0
                        minimum: 0.0
                        type: integer
                      waitingPercent:
                        format: double
                        maximum: 50.0
                        minimum: 0.001
                        type: number
                    required:
                    - waitingPercent
                    type: object
                  scaleDownAfter:
                    default: 5m
                    maxLength: 12
                    type: string
                    x-kubernetes-validations:
                    - message: >-
                        must be a duration of whole numbers with units (s, m, h or d), such as 90s,
                        1m30s, 12h or 7d
                      rule: self.matches('^([0-9]{1,9}[smhd])+$')
                  scaleUpAfter:
                    default: 0s
                    maxLength: 12
                    type: string
                    x-kubernetes-validations:
                    - message: >-
                        must be a duration of whole numbers with units (s, m, h or d), such as 90s,
                        1m30s, 12h or 7d
                      rule: self.matches('^([0-9]{1,9}[smhd])+$')
                  schedule:
                    items:
                      properties:
                        days:
                          items:
                            enum:
                            - Mon
                            - Tue
                            - Wed
                            - Thu
                            - Fri
                            - Sat
                            - Sun
                            type: string
                          maxItems: 7
                          type: array
                        from:
                          pattern: ^([01][0-9]|2[0-3]):[0-5][0-9]$
                          type: string
                        minReplicas:
                          maximum: 10000.0
                          minimum: 1.0
                          type: integer
                        timeZone:
                          maxLength: 50
                          minLength: 1
                          type: string
                        to:
                          pattern: ^([01][0-9]|2[0-3]):[0-5][0-9]$
                          type: string
                      required:
                      - from
                      - minReplicas
                      - to
                      type: object
                    maxItems: 50
                    type: array
                required:
                - maxReplicas
                type: object
                x-kubernetes-validations:
                - message: minReplicas must not be greater than maxReplicas
                  rule: self.minReplicas <= self.maxReplicas
                - message: "set an objective, such as {waitingPercent: 0.1}, or at least one per-node target: connectionsPerNode, deliveriesPerNode or cpuPerNode"
                  rule: >-
                    has(self.objective) || has(self.connectionsPerNode) ||
                    has(self.deliveriesPerNode) || has(self.cpuPerNode)
              backup:
                properties:
                  archive:
                    properties:
                      maxLag:
                        default: 30s
                        maxLength: 12
                        type: string
                        x-kubernetes-validations:
                        - message: >-
                            must be a duration of whole numbers with units (s, m, h or d), such as 90s,
                            1m30s, 12h or 7d
                          rule: self.matches('^([0-9]{1,9}[smhd])+$')
                    type: object
                  encryption:
                    properties:
                      recipients:
                        items:
                          maxLength: 4096
                          type: string
                        maxItems: 20
                        minItems: 1
                        type: array
                    required:
                    - recipients
                    type: object
                    x-kubernetes-validations:
                    - message: "recipients must not contain a private key: use the public key (age1...), which `age-keygen -y KEY_FILE` prints"
                      rule: >-
                        self.recipients.all(key, !key.matches('(?i)AGE-SECRET-KEY-|AGE-PLUGIN-|PRIVATE
                        KEY-----'))
                  keep:
                    default: 14
                    maximum: 100000.0
                    minimum: 1.0
                    type: integer
                  keepFor:
                    maxLength: 12
                    type: string
                    x-kubernetes-validations:
                    - message: >-
                        must be a duration of whole numbers with units (s, m, h or d), such as 90s,
                        1m30s, 12h or 7d
                      rule: self.matches('^([0-9]{1,9}[smhd])+$')
                  resources:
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
                        type: object
                    type: object
                  schedule:
                    default: 0 3 * * *
                    maxLength: 200
                    minLength: 1
                    type: string
                    x-kubernetes-validations:
                    - message: >-
                        must be a cron expression with five fields (minute, hour, day of the month,
                        month, day of the week) and no seconds, such as "0 3 * * *"
                      rule: self.matches('^\\s*(@.+|\\S+(\\s+\\S+){4})\\s*$')
                  suspend:
                    default: false
                    type: boolean
                  timeZone:
                    default: Etc/UTC
                    maxLength: 100
                    minLength: 1
                    type: string
                  timeout:
                    default: 1h
                    maxLength: 12
                    type: string
                    x-kubernetes-validations:
                    - message: >-
                        must be a duration of whole numbers with units (s, m, h or d), such as 90s,
                        1m30s, 12h or 7d
                      rule: self.matches('^([0-9]{1,9}[smhd])+$')
                  to:
                    properties:
                      s3:
                        properties:
                          bucket:
                            maxLength: 255
                            minLength: 1
                            type: string
                            x-kubernetes-validations:
                            - message: "must be only the bucket name: put a path in prefix, and the server's URL in endpoint"
                              rule: self.matches('^[-._a-zA-Z0-9]+$')
                          caFrom:
                            properties:
                              configMapKeyRef:
                                properties:
                                  key:
                                    maxLength: 253
                                    minLength: 1
                                    type: string
                                    x-kubernetes-validations:
                                    - message: >-
                                        must be a valid Secret or ConfigMap key, which contains only letters, digits,
                                        '-', '_' and '.'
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
                                    - message: >-
                                        must be a valid Secret or ConfigMap key, which contains only letters, digits,
                                        '-', '_' and '.'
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
                            x-kubernetes-validations:
                            - message: set exactly one of secretKeyRef and configMapKeyRef
                              rule: "[has(self.secretKeyRef), has(self.configMapKeyRef)].exists_one(present, present)"
                          endpoint:
                            maxLength: 512
                            type: string
                            x-kubernetes-validations:
                            - message: must be a URL of the form https://HOST or http://HOST:PORT, without credentials
                              rule: self.matches('^https?://[^/@ ]+(/[^ ]*)?$')
                          prefix:
                            maxLength: 512
                            type: string
                            x-kubernetes-validations:
                            - message: must contain only letters, digits, '/', '-', '_', '=' and '.'
                              rule: self.matches('^[-._=/a-zA-Z0-9]*$')
                          region:
                            maxLength: 100
                            minLength: 1
                            type: string
                          secretName:
                            maxLength: 253
                            minLength: 1
                            type: string
                          serviceAccountName:
                            maxLength: 253
                            minLength: 1
                            type: string
                          stsEndpoint:
                            maxLength: 512
                            type: string
                            x-kubernetes-validations:
                            - message: >-
                                must be a URL of the form https://HOST, such as
                                https://sts.eu-central-1.amazonaws.com
                              rule: self.matches('^https://[^/@ ]+(/[^ ]*)?$')
                        required:
                        - bucket
                        type: object
                        x-kubernetes-validations:
                        - message: "S3 credentials are required: set secretName (a Secret with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY) or serviceAccountName (a ServiceAccount with an IAM role)"
                          rule: has(self.secretName) || has(self.serviceAccountName)
                      volume:
                        properties:
                          claimName:
                            maxLength: 253
                            minLength: 1
                            type: string
                        required:
                        - claimName
                        type: object
                    type: object
                    x-kubernetes-validations:
                    - message: set exactly one of s3 and volume
                      rule: "[has(self.s3), has(self.volume)].exists_one(present, present)"
                required:
                - to
                type: object
              chat:
                default:
                  accounts:
                    registration: Open
                    required: false
                  channels: []
                  hideAddresses: true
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
                  accounts:
                    default:
                      registration: Open
                      required: false
                    properties:
                      guests:
                        maxLength: 253
                        minLength: 1
                        type: string
                      offlineMessages:
                        type: boolean
                      oidc:
                        properties:
                          allow:
                            items:
                              properties:
                                claims:
                                  additionalProperties:
                                    items:
                                      type: string
                                    type: array
                                  type: object
                                domains:
                                  items:
                                    type: string
                                  type: array
                                emails:
                                  items:
                                    type: string
                                  type: array
                                requireVerifiedEmail:
                                  type: boolean
                              type: object
                            maxItems: 100
                            minItems: 1
                            type: array
                          caFrom:
                            properties:
                              configMapKeyRef:
                                properties:
                                  key:
                                    maxLength: 253
                                    minLength: 1
                                    type: string
                                    x-kubernetes-validations:
                                    - message: >-
                                        must be a valid Secret or ConfigMap key, which contains only letters, digits,
                                        '-', '_' and '.'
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
                                    - message: >-
                                        must be a valid Secret or ConfigMap key, which contains only letters, digits,
                                        '-', '_' and '.'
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
                            x-kubernetes-validations:
                            - message: set exactly one of secretKeyRef and configMapKeyRef
                              rule: "[has(self.secretKeyRef), has(self.configMapKeyRef)].exists_one(present, present)"
                          clientId:
                            maxLength: 253
                            minLength: 1
                            type: string
                          clientSecretFrom:
                            properties:
                              secretKeyRef:
                                properties:
                                  key:
                                    maxLength: 253
                                    minLength: 1
                                    type: string
                                    x-kubernetes-validations:
                                    - message: >-
                                        must be a valid Secret or ConfigMap key, which contains only letters, digits,
                                        '-', '_' and '.'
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
                          idClaim:
                            maxLength: 253
                            minLength: 1
                            type: string
                          issuer:
                            maxLength: 1000
                            minLength: 1
                            type: string
                          links:
                            additionalProperties:
                              type: string
                            type: object
                          previousIssuers:
                            items:
                              type: string
                            maxItems: 10
                            type: array
                          recheckAfter:
                            maxLength: 12
                            type: string
                            x-kubernetes-validations:
                            - message: >-
                                must be a duration of whole numbers with units (s, m, h or d), such as 90s,
                                1m30s, 12h or 7d
                              rule: self.matches('^([0-9]{1,9}[smhd])+$')
                          scopes:
                            items:
                              type: string
                            maxItems: 100
                            type: array
                          usernameClaim:
                            default: preferred_username
                            maxLength: 253
                            minLength: 1
                            type: string
                        required:
                        - clientId
                        - issuer
                        type: object
                      operatorRules:
                        items:
                          properties:
                            claims:
                              additionalProperties:
                                items:
                                  type: string
                                type: array
                              type: object
                            domains:
                              items:
                                type: string
                              type: array
                            emails:
                              items:
                                type: string
                              type: array
                            requireVerifiedEmail:
                              type: boolean
                          type: object
                        maxItems: 100
                        type: array
                      operators:
                        items:
                          type: string
                        maxItems: 100
                        type: array
                        x-kubernetes-list-type: set
                      registration:
                        default: Open
                        enum:
                        - Open
                        - Closed
                        type: string
                      required:
                        default: false
                        type: boolean
                      secretName:
                        maxLength: 253
                        minLength: 1
                        type: string
                      staySignedIn:
                        maxLength: 12
                        type: string
                        x-kubernetes-validations:
                        - message: >-
                            must be a duration of whole numbers with units (s, m, h or d), such as 90s,
                            1m30s, 12h or 7d
                          rule: self.matches('^([0-9]{1,9}[smhd])+$')
                    type: object
                  channels:
                    default: []
                    items:
                      properties:
                        flood:
                          maxLength: 9
                          type: string
                          x-kubernetes-validations:
                          - message: must have the form MESSAGES:SECONDS, such as "5:10"
                            rule: self.matches('^[1-9][0-9]{0,3}:[1-9][0-9]{0,3}$')
                        key:
                          maxLength: 100
                          type: string
                          x-kubernetes-validations:
                          - message: >-
                              must consist of printable ASCII characters other than space and comma, and must
                              not start with a colon
                            rule: "!self.matches('[^!-~]|,') && !self.startsWith(':')"
                        modes:
                          maxLength: 10
                          type: string
                          x-kubernetes-validations:
                          - message: "must contain only modes that take no parameter: C, H, M, R, i, m, n, s, t and u"
                            rule: self.matches('^[CHMRimnstu]*$')
                        name:
                          default: ""
                          maxLength: 200
                          type: string
                          x-kubernetes-validations:
                          - message: >-
                              must start with '#' and must not contain whitespace, ',', ':' or control
                              characters, such as "#lounge"
                            rule: self == '' || self.matches('^#[^[:space:][:cntrl:],:]+$')
                        operatorRules:
                          items:
                            properties:
                              claims:
                                additionalProperties:
                                  items:
                                    type: string
                                  type: array
                                type: object
                              domains:
                                items:
                                  type: string
                                type: array
                              emails:
                                items:
                                  type: string
                                type: array
                              requireVerifiedEmail:
                                type: boolean
                            type: object
                          maxItems: 100
                          type: array
                        operators:
                          items:
                            type: string
                          maxItems: 100
                          type: array
                          x-kubernetes-list-type: set
                        topic:
                          maxLength: 1000
                          type: string
                          x-kubernetes-validations:
                          - message: must be a single line without control characters
                            rule: "!self.matches('[[:cntrl:]]')"
                      type: object
                      x-kubernetes-validations:
                      - fieldPath: .name
                        message: "the name is missing: '#' begins a comment in YAML, so write it in quotes: \"#lounge\""
                        rule: self.name != ''
                    maxItems: 1000
                    type: array
                    x-kubernetes-list-map-keys:
                    - name
                    x-kubernetes-list-type: map
                  contact:
                    maxLength: 300
                    minLength: 1
                    type: string
                    x-kubernetes-validations:
                    - message: must be a single line without control characters
                      rule: "!self.matches('[[:cntrl:]]')"
                  deletionGracePeriod:
                    maxLength: 12
                    type: string
                    x-kubernetes-validations:
                    - message: >-
                        must be a duration of whole numbers with units (s, m, h or d), such as 90s,
                        1m30s, 12h or 7d
                      rule: self.matches('^([0-9]{1,9}[smhd])+$')
                  hideAddresses:
                    default: true
                    type: boolean
                  history:
                    default:
                      maxAge: 7d
                      maxMessages: 10000
                    properties:
                      maxAge:
                        default: 7d
                        maxLength: 12
                        type: string
                        x-kubernetes-validations:
                        - message: >-
                            must be a duration of whole numbers with units (s, m, h or d), such as 90s,
                            1m30s, 12h or 7d
                          rule: self.matches('^([0-9]{1,9}[smhd])+$')
                      maxBytes:
                        pattern: ^[0-9]{1,15}(\.[0-9]{1,3})? ?([kKMGT]i?)?B?$
                        type: string
                      maxMessages:
                        default: 10000
                        maximum: 10000000.0
                        minimum: 0.0
                        type: integer
                      maxSharePercent:
                        maximum: 100.0
                        minimum: 1.0
                        type: integer
                    type: object
                  hooks:
                    items:
                      properties:
                        burst:
                          maximum: 10000.0
                          minimum: 1.0
                          type: integer
                        channel:
                          maxLength: 200
                          type: string
                        messagesPerMinute:
                          maximum: 6000.0
                          minimum: 1.0
                          type: integer
                        name:
                          maxLength: 32
                          type: string
                          x-kubernetes-validations:
                          - message: >-
                              must start with a lowercase letter, and contain only lowercase letters, digits,
                              '-' and '_', such as alertmanager
                            rule: self.matches('^[a-z][a-z0-9_-]*$')
                      required:
                      - name
                      type: object
                      x-kubernetes-validations:
                      - fieldPath: .channel
                        message: "must be the name of a channel in spec.chat.channels. '#' begins a comment in YAML, so write the name in quotes: \"#alerts\""
                        rule: has(self.channel) && self.channel.startsWith('#')
                    maxItems: 100
                    type: array
                    x-kubernetes-list-map-keys:
                    - name
                    x-kubernetes-list-type: map
                  hooksSecretName:
                    maxLength: 253
                    minLength: 1
                    type: string
                  keepChannels:
                    type: boolean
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
                      registeredChannelsPerAccount:
                        maximum: 10000.0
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
              closed:
                type: boolean
              files:
                properties:
                  adoptInherited:
                    maxLength: 200
                    minLength: 1
                    type: string
                  maxAccountSize:
                    default: 1Gi
                    pattern: ^[0-9]{1,15}(\.[0-9]{1,3})? ?([kKMGT]i?)?B?$
                    type: string
                  maxFileSize:
                    default: 25Mi
                    pattern: ^[0-9]{1,15}(\.[0-9]{1,3})? ?([kKMGT]i?)?B?$
                    type: string
                  maxTotalSize:
                    default: 10Gi
                    pattern: ^[0-9]{1,15}(\.[0-9]{1,3})? ?([kKMGT]i?)?B?$
                    type: string
                  publicUrl:
                    maxLength: 128
                    type: string
                    x-kubernetes-validations:
                    - message: >-
                        must be the web client's URL, such as https://chat.example.org, without
                        credentials or a query
                      rule: self.matches('^https?://[^/@?# ]+(/[^@?# ]*)?$')
                  s3:
                    properties:
                      bucket:
                        maxLength: 255
                        minLength: 1
                        type: string
                        x-kubernetes-validations:
                        - message: "must be only the bucket name: put a path in prefix, and the server's URL in endpoint"
                          rule: self.matches('^[-._a-zA-Z0-9]+$')
                      caFrom:
                        properties:
                          configMapKeyRef:
                            properties:
                              key:
                                maxLength: 253
                                minLength: 1
                                type: string
                                x-kubernetes-validations:
                                - message: >-
                                    must be a valid Secret or ConfigMap key, which contains only letters, digits,
                                    '-', '_' and '.'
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
                                - message: >-
                                    must be a valid Secret or ConfigMap key, which contains only letters, digits,
                                    '-', '_' and '.'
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
                        x-kubernetes-validations:
                        - message: set exactly one of secretKeyRef and configMapKeyRef
                          rule: "[has(self.secretKeyRef), has(self.configMapKeyRef)].exists_one(present, present)"
                      endpoint:
                        maxLength: 512
                        type: string
                        x-kubernetes-validations:
                        - message: must be a URL of the form https://HOST or http://HOST:PORT, without credentials
                          rule: self.matches('^https?://[^/@ ]+(/[^ ]*)?$')
                      prefix:
                        default: files
                        maxLength: 512
                        type: string
                        x-kubernetes-validations:
                        - message: must contain only letters, digits, '/', '-', '_', '=' and '.'
                          rule: self.matches('^[-._=/a-zA-Z0-9]*$')
                      region:
                        maxLength: 100
                        minLength: 1
                        type: string
                      secretName:
                        maxLength: 253
                        minLength: 1
                        type: string
                      serviceAccountName:
                        maxLength: 253
                        minLength: 1
                        type: string
                    required:
                    - bucket
                    type: object
                    x-kubernetes-validations:
                    - message: >-
                        set exactly one of secretName (a Secret with AWS_ACCESS_KEY_ID and
                        AWS_SECRET_ACCESS_KEY) and serviceAccountName (a ServiceAccount with an IAM role)
                      rule: has(self.secretName) != has(self.serviceAccountName)
                  volume:
                    properties:
                      claimName:
                        maxLength: 253
                        pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                        type: string
                    required:
                    - claimName
                    type: object
                required:
                - publicUrl
                type: object
                x-kubernetes-validations:
                - message: set exactly one of s3 and volume
                  rule: has(self.s3) != has(self.volume)
              hibernated:
                type: boolean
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
                        maxLength: 12
                        type: string
                        x-kubernetes-validations:
                        - message: >-
                            must be a duration of whole numbers with units (s, m, h or d), such as 90s,
                            1m30s, 12h or 7d
                          rule: self.matches('^([0-9]{1,9}[smhd])+$')
                    required:
                    - certificateSecret
                    type: object
                  trustedProxies:
                    items:
                      maxLength: 64
                      type: string
                    maxItems: 64
                    type: array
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
                        - message: >-
                            each origin must be a scheme and a host without a path, such as
                            https://chat.example.org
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
                        - message: >-
                            each origin must be a scheme and a host without a path, such as
                            https://chat.example.org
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
                - message: "at least one listener is required: enable irc or web, or set ircs or webs"
                  rule: self.irc.enabled || self.web.enabled || has(self.ircs) || has(self.webs)
                - message: irc and web must use different ports; the defaults are 6667 and 8080
                  rule: "!self.irc.enabled || !self.web.enabled || self.irc.port != self.web.port"
                - message: ircs must not use the same port as another listener; the default is 6697
                  rule: "!has(self.ircs) || ((!self.irc.enabled || self.irc.port != self.ircs.port) && (!self.web.enabled || self.web.port != self.ircs.port))"
                - message: webs must not use the same port as another listener; the default is 8443
                  rule: "!has(self.webs) || ((!self.irc.enabled || self.irc.port != self.webs.port) && (!self.web.enabled || self.web.port != self.webs.port) && (!has(self.ircs) || self.ircs.port != self.webs.port))"
              mode:
                properties:
                  stateful:
                    properties:
                      abandonHistoryOf:
                        pattern: ^[0-9a-f]{16}$
                        type: string
                      replaceAfter:
                        default: 1m
                        maxLength: 12
                        type: string
                        x-kubernetes-validations:
                        - message: >-
                            must be a duration of whole numbers with units (s, m, h or d), such as 90s,
                            1m30s, 12h or 7d
                          rule: self.matches('^([0-9]{1,9}[smhd])+$')
                      shards:
                        default: 4
                        maximum: 256.0
                        minimum: 1.0
                        type: integer
                        x-kubernetes-validations:
                        - message: "shards is immutable: revert the change, or create a new ChatRoom"
                          rule: self == oldSelf
                      splitHistory:
                        type: boolean
                      storage:
                        default:
                          retain: Retain
                          size: 1Gi
                        properties:
                          annotations:
                            additionalProperties:
                              type: string
                            type: object
                          className:
                            maxLength: 253
                            minLength: 1
                            type: string
                          labels:
                            additionalProperties:
                              type: string
                            type: object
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
                            - message: must be a size of at least 16Mi, such as 1Gi
                              rule: isQuantity(self) && quantity(self).compareTo(quantity('16Mi')) >= 0
                        type: object
                      tolerate:
                        default:
                          nodeFailures: 1
                        properties:
                          nodeFailures:
                            default: 1
                            maximum: 3.0
                            minimum: 0.0
                            type: integer
                          zoneFailures:
                            maximum: 1.0
                            minimum: 0.0
                            type: integer
                        type: object
                        x-kubernetes-validations:
                        - message: "zoneFailures requires at least three nodes: set nodeFailures to 1 or more"
                          rule: "!has(self.zoneFailures) || self.zoneFailures == 0 || self.nodeFailures > 0"
                    type: object
                  stateless:
                    properties:
                      maxUnavailable:
                        maximum: 1.0
                        minimum: 0.0
                        type: integer
                      shards:
                        default: 4
                        maximum: 256.0
                        minimum: 1.0
                        type: integer
                        x-kubernetes-validations:
                        - message: "shards is immutable: revert the change, or create a new ChatRoom"
                          rule: self == oldSelf
                      store:
                        properties:
                          jetstream:
                            properties:
                              caFrom:
                                properties:
                                  configMapKeyRef:
                                    properties:
                                      key:
                                        maxLength: 253
                                        minLength: 1
                                        type: string
                                        x-kubernetes-validations:
                                        - message: >-
                                            must be a valid Secret or ConfigMap key, which contains only letters, digits,
                                            '-', '_' and '.'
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
                                        - message: >-
                                            must be a valid Secret or ConfigMap key, which contains only letters, digits,
                                            '-', '_' and '.'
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
                                x-kubernetes-validations:
                                - message: set exactly one of secretKeyRef and configMapKeyRef
                                  rule: "[has(self.secretKeyRef), has(self.configMapKeyRef)].exists_one(present, present)"
                              credentialsFrom:
                                properties:
                                  secretKeyRef:
                                    properties:
                                      key:
                                        maxLength: 253
                                        minLength: 1
                                        type: string
                                        x-kubernetes-validations:
                                        - message: >-
                                            must be a valid Secret or ConfigMap key, which contains only letters, digits,
                                            '-', '_' and '.'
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
                              replicas:
                                maximum: 5.0
                                minimum: 1.0
                                type: integer
                              urlFrom:
                                properties:
                                  secretKeyRef:
                                    properties:
                                      key:
                                        maxLength: 253
                                        minLength: 1
                                        type: string
                                        x-kubernetes-validations:
                                        - message: >-
                                            must be a valid Secret or ConfigMap key, which contains only letters, digits,
                                            '-', '_' and '.'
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
                          managed:
                            properties:
                              annotations:
                                additionalProperties:
                                  type: string
                                type: object
                              className:
                                maxLength: 253
                                minLength: 1
                                type: string
                              labels:
                                additionalProperties:
                                  type: string
                                type: object
                              retain:
                                default: Delete
                                enum:
                                - Retain
                                - Delete
                                type: string
                              size:
                                default: 1Gi
                                maxLength: 32
                                type: string
                                x-kubernetes-validations:
                                - message: must be a size of at least 16Mi, such as 1Gi
                                  rule: isQuantity(self) && quantity(self).compareTo(quantity('16Mi')) >= 0
                                - message: "the size of a managed store is immutable: revert the change, or follow docs/data/change-mode.md"
                                  rule: self == oldSelf
                            type: object
                            x-kubernetes-validations:
                            - message: "className is immutable: revert the change, or follow docs/data/change-mode.md"
                              rule: >-
                                has(self.className) == has(oldSelf.className) && (!has(self.className) ||
                                self.className == oldSelf.className)
                          postgres:
                            properties:
                              caFrom:
                                properties:
                                  configMapKeyRef:
                                    properties:
                                      key:
                                        maxLength: 253
                                        minLength: 1
                                        type: string
                                        x-kubernetes-validations:
                                        - message: >-
                                            must be a valid Secret or ConfigMap key, which contains only letters, digits,
                                            '-', '_' and '.'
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
                                        - message: >-
                                            must be a valid Secret or ConfigMap key, which contains only letters, digits,
                                            '-', '_' and '.'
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
                                x-kubernetes-validations:
                                - message: set exactly one of secretKeyRef and configMapKeyRef
                                  rule: "[has(self.secretKeyRef), has(self.configMapKeyRef)].exists_one(present, present)"
                              urlFrom:
                                properties:
                                  secretKeyRef:
                                    properties:
                                      key:
                                        maxLength: 253
                                        minLength: 1
                                        type: string
                                        x-kubernetes-validations:
                                        - message: >-
                                            must be a valid Secret or ConfigMap key, which contains only letters, digits,
                                            '-', '_' and '.'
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
                          valkey:
                            properties:
                              caFrom:
                                properties:
                                  configMapKeyRef:
                                    properties:
                                      key:
                                        maxLength: 253
                                        minLength: 1
                                        type: string
                                        x-kubernetes-validations:
                                        - message: >-
                                            must be a valid Secret or ConfigMap key, which contains only letters, digits,
                                            '-', '_' and '.'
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
                                        - message: >-
                                            must be a valid Secret or ConfigMap key, which contains only letters, digits,
                                            '-', '_' and '.'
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
                                x-kubernetes-validations:
                                - message: set exactly one of secretKeyRef and configMapKeyRef
                                  rule: "[has(self.secretKeyRef), has(self.configMapKeyRef)].exists_one(present, present)"
                              urlFrom:
                                properties:
                                  secretKeyRef:
                                    properties:
                                      key:
                                        maxLength: 253
                                        minLength: 1
                                        type: string
                                        x-kubernetes-validations:
                                        - message: >-
                                            must be a valid Secret or ConfigMap key, which contains only letters, digits,
                                            '-', '_' and '.'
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
                        - message: "set exactly one of managed, valkey, postgres and jetstream, for example `managed: {}`"
                          rule: "[has(self.managed), has(self.valkey), has(self.postgres), has(self.jetstream)].exists_one(present, present)"
                        - message: "the kind of store is immutable, because a new store would not contain this room's log: revert the change, or follow docs/data/change-mode.md"
                          rule: >-
                            has(self.managed) == has(oldSelf.managed) && has(self.valkey) ==
                            has(oldSelf.valkey) && has(self.postgres) == has(oldSelf.postgres)
                    required:
                    - store
                    type: object
                type: object
                x-kubernetes-validations:
                - message: "set exactly one of stateful and stateless, for example `stateful: {}`"
                  rule: "[has(self.stateful), has(self.stateless)].exists_one(present, present)"
                - message: "a room cannot be switched between stateful and stateless in place: revert mode, or follow docs/data/change-mode.md"
                  rule: has(self.stateful) == has(oldSelf.stateful)
              networkPolicy:
                default:
                  enabled: true
                properties:
                  egress:
                    items:
                      properties:
                        ports:
                          items:
                            properties:
                              endPort:
                                format: int32
                                type: integer
                              port:
                                x-kubernetes-int-or-string: true
                              protocol:
                                type: string
                            type: object
                          type: array
                        to:
                          items:
                            properties:
                              ipBlock:
                                properties:
                                  cidr:
                                    type: string
                                  except:
                                    items:
                                      type: string
                                    type: array
                                required:
                                - cidr
                                type: object
                              namespaceSelector:
                                properties:
                                  matchExpressions:
                                    items:
                                      properties:
                                        key:
                                          type: string
                                        operator:
                                          type: string
                                        values:
                                          items:
                                            type: string
                                          type: array
                                      required:
                                      - key
                                      - operator
                                      type: object
                                    type: array
                                  matchLabels:
                                    additionalProperties:
                                      type: string
                                    type: object
                                type: object
                              podSelector:
                                properties:
                                  matchExpressions:
                                    items:
                                      properties:
                                        key:
                                          type: string
                                        operator:
                                          type: string
                                        values:
                                          items:
                                            type: string
                                          type: array
                                      required:
                                      - key
                                      - operator
                                      type: object
                                    type: array
                                  matchLabels:
                                    additionalProperties:
                                      type: string
                                    type: object
                                type: object
                            type: object
                          type: array
                      type: object
                    type: array
                  enabled:
                    default: true
                    type: boolean
                  ingress:
                    items:
                      properties:
                        from:
                          items:
                            properties:
                              ipBlock:
                                properties:
                                  cidr:
                                    type: string
                                  except:
                                    items:
                                      type: string
                                    type: array
                                required:
                                - cidr
                                type: object
                              namespaceSelector:
                                properties:
                                  matchExpressions:
                                    items:
                                      properties:
                                        key:
                                          type: string
                                        operator:
                                          type: string
                                        values:
                                          items:
                                            type: string
                                          type: array
                                      required:
                                      - key
                                      - operator
                                      type: object
                                    type: array
                                  matchLabels:
                                    additionalProperties:
                                      type: string
                                    type: object
                                type: object
                              podSelector:
                                properties:
                                  matchExpressions:
                                    items:
                                      properties:
                                        key:
                                          type: string
                                        operator:
                                          type: string
                                        values:
                                          items:
                                            type: string
                                          type: array
                                      required:
                                      - key
                                      - operator
                                      type: object
                                    type: array
                                  matchLabels:
                                    additionalProperties:
                                      type: string
                                    type: object
                                type: object
                            type: object
                          type: array
                        ports:
                          items:
                            properties:
                              endPort:
                                format: int32
                                type: integer
                              port:
                                x-kubernetes-int-or-string: true
                              protocol:
                                type: string
                            type: object
                          type: array
                      type: object
                    type: array
                type: object
              node:
                default:
                  commandBurst: 20
                  commandsPerSecond: 5
                  drainDeadline: 30s
                  logFormat: text
                  logLevel: info
                  maxConnections: 10000
                  maxConnectionsPerAddress: 128
                  rebalanceRate: 500
                  resources:
                    limits: {}
                    requests:
                      cpu: 50m
                      memory: 64Mi
                  resumeWindow: 5m
                  workers: 1
                properties:
                  commandBurst:
                    default: 20
                    maximum: 1000000.0
                    minimum: 1.0
                    type: integer
                  commandsPerSecond:
                    default: 5
                    maximum: 1000000.0
                    minimum: 1.0
                    type: integer
                  drainDeadline:
                    default: 30s
                    maxLength: 12
                    type: string
                    x-kubernetes-validations:
                    - message: >-
                        must be a duration of whole numbers with units (s, m, h or d), such as 90s,
                        1m30s, 12h or 7d
                      rule: self.matches('^([0-9]{1,9}[smhd])+$')
                  featureLevel:
                    maximum: 65535.0
                    minimum: 1.0
                    type: integer
                  image:
                    maxLength: 512
                    minLength: 1
                    type: string
                    x-kubernetes-validations:
                    - message: must be an image reference without whitespace, such as registry/name:tag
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
                  rebalanceRate:
                    default: 500
                    maximum: 10000.0
                    minimum: 0.0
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
                        type: object
                    type: object
                  resumeWindow:
                    default: 5m
                    maxLength: 12
                    type: string
                    x-kubernetes-validations:
                    - message: >-
                        must be a duration of whole numbers with units (s, m, h or d), such as 90s,
                        1m30s, 12h or 7d
                      rule: self.matches('^([0-9]{1,9}[smhd])+$')
                  stopDelay:
                    maxLength: 12
                    type: string
                    x-kubernetes-validations:
                    - message: >-
                        must be a duration of whole numbers with units (s, m, h or d), such as 90s,
                        1m30s, 12h or 7d
                      rule: self.matches('^([0-9]{1,9}[smhd])+$')
                  workers:
                    default: 1
                    maximum: 64.0
                    minimum: 1.0
                    type: integer
                type: object
              paused:
                default: false
                type: boolean
              podTemplate:
                properties:
                  metadata:
                    default: {}
                    properties:
                      annotations:
                        additionalProperties:
                          type: string
                        type: object
                      labels:
                        additionalProperties:
                          type: string
                        type: object
                    type: object
                  spec:
                    type: object
                    x-kubernetes-preserve-unknown-fields: true
                type: object
              push:
                properties:
                  allowedHosts:
                    items:
                      maxLength: 261
                      type: string
                    maxItems: 32
                    type: array
                  allowedNetworks:
                    items:
                      maxLength: 64
                      type: string
                    maxItems: 32
                    type: array
                  caFrom:
                    properties:
                      configMapKeyRef:
                        properties:
                          key:
                            maxLength: 253
                            minLength: 1
                            type: string
                            x-kubernetes-validations:
                            - message: >-
                                must be a valid Secret or ConfigMap key, which contains only letters, digits,
                                '-', '_' and '.'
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
                            - message: >-
                                must be a valid Secret or ConfigMap key, which contains only letters, digits,
                                '-', '_' and '.'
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
                    x-kubernetes-validations:
                    - message: set exactly one of secretKeyRef and configMapKeyRef
                      rule: "[has(self.secretKeyRef), has(self.configMapKeyRef)].exists_one(present, present)"
                  contact:
                    maxLength: 256
                    minLength: 1
                    type: string
                required:
                - contact
                type: object
              replicas:
                format: int32
                minimum: 0.0
                type: integer
              restore:
                properties:
                  backup:
                    maxLength: 200
                    type: string
                    x-kubernetes-validations:
                    - message: >-
                        must be a backup file name without a directory, such as
                        20261225T030000Z-5f3a9c1e.tar.gz; omit it to restore the latest backup
                      rule: self.matches('^[-._a-zA-Z0-9]+[.]tar[.]gz([.]age)?$')
                  discard:
                    items:
                      maxLength: 200
                      pattern: ^[-._a-zA-Z0-9]+$
                      type: string
                    maxItems: 20
                    type: array
                  from:
                    properties:
                      s3:
                        properties:
                          bucket:
                            maxLength: 255
                            minLength: 1
                            type: string
                            x-kubernetes-validations:
                            - message: "must be only the bucket name: put a path in prefix, and the server's URL in endpoint"
                              rule: self.matches('^[-._a-zA-Z0-9]+$')
                          caFrom:
                            properties:
                              configMapKeyRef:
                                properties:
                                  key:
                                    maxLength: 253
                                    minLength: 1
                                    type: string
                                    x-kubernetes-validations:
                                    - message: >-
                                        must be a valid Secret or ConfigMap key, which contains only letters, digits,
                                        '-', '_' and '.'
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
                                    - message: >-
                                        must be a valid Secret or ConfigMap key, which contains only letters, digits,
                                        '-', '_' and '.'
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
                            x-kubernetes-validations:
                            - message: set exactly one of secretKeyRef and configMapKeyRef
                              rule: "[has(self.secretKeyRef), has(self.configMapKeyRef)].exists_one(present, present)"
                          endpoint:
                            maxLength: 512
                            type: string
                            x-kubernetes-validations:
                            - message: must be a URL of the form https://HOST or http://HOST:PORT, without credentials
                              rule: self.matches('^https?://[^/@ ]+(/[^ ]*)?$')
                          prefix:
                            maxLength: 512
                            type: string
                            x-kubernetes-validations:
                            - message: must contain only letters, digits, '/', '-', '_', '=' and '.'
                              rule: self.matches('^[-._=/a-zA-Z0-9]*$')
                          region:
                            maxLength: 100
                            minLength: 1
                            type: string
                          secretName:
                            maxLength: 253
                            minLength: 1
                            type: string
                          serviceAccountName:
                            maxLength: 253
                            minLength: 1
                            type: string
                          stsEndpoint:
                            maxLength: 512
                            type: string
                            x-kubernetes-validations:
                            - message: >-
                                must be a URL of the form https://HOST, such as
                                https://sts.eu-central-1.amazonaws.com
                              rule: self.matches('^https://[^/@ ]+(/[^ ]*)?$')
                        required:
                        - bucket
                        type: object
                        x-kubernetes-validations:
                        - message: "S3 credentials are required: set secretName (a Secret with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY) or serviceAccountName (a ServiceAccount with an IAM role)"
                          rule: has(self.secretName) || has(self.serviceAccountName)
                      volume:
                        properties:
                          claimName:
                            maxLength: 253
                            minLength: 1
                            type: string
                        required:
                        - claimName
                        type: object
                    type: object
                    x-kubernetes-validations:
                    - message: set exactly one of s3 and volume
                      rule: "[has(self.s3), has(self.volume)].exists_one(present, present)"
                  namespace:
                    maxLength: 63
                    pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                    type: string
                  optional:
                    default: false
                    type: boolean
                  privateKeyFrom:
                    properties:
                      secretKeyRef:
                        properties:
                          key:
                            maxLength: 253
                            minLength: 1
                            type: string
                            x-kubernetes-validations:
                            - message: >-
                                must be a valid Secret or ConfigMap key, which contains only letters, digits,
                                '-', '_' and '.'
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
                  resources:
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
                        type: object
                    type: object
                  room:
                    maxLength: 63
                    pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                    type: string
                  time:
                    maxLength: 64
                    type: string
                    x-kubernetes-validations:
                    - message: >-
                        must be `latest`, or a valid date and time in RFC 3339 format, such as
                        2026-12-25T14:04:59+01:00
                      rule: >-
                        self.trim().matches('(?i)^[0-9]{4}-[0-9]{2}-[0-9]{2}[T
                        ][0-9]{2}:[0-9]{2}(:[0-9]{2}([.,][0-9]{1,9})?)?( ?(Z|UTC|[-+][0-9]{2}(:?[0-9]{2})?))?$|^latest$')
                    - message: "is ambiguous without a UTC offset: append Z for UTC, or an offset such as +01:00"
                      rule: "!self.trim().matches('(?i)^[0-9]{4}-[0-9]{2}-[0-9]{2}[T ][0-9]{2}:[0-9]{2}(:[0-9]{2}([.,][0-9]{1,9})?)?$')"
                required:
                - from
                type: object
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
                  externalTrafficPolicy:
                    enum:
                    - Cluster
                    - Local
                    type: string
                  ipFamilies:
                    items:
                      enum:
                      - IPv4
                      - IPv6
                      type: string
                    maxItems: 2
                    type: array
                  ipFamilyPolicy:
                    enum:
                    - SingleStack
                    - PreferDualStack
                    - RequireDualStack
                    type: string
                  labels:
                    additionalProperties:
                      type: string
                    type: object
                  loadBalancerClass:
                    maxLength: 253
                    minLength: 1
                    type: string
                  loadBalancerSourceRanges:
                    items:
                      maxLength: 64
                      type: string
                    maxItems: 256
                    type: array
                  nodePorts:
                    properties:
                      irc:
                        maximum: 65535.0
                        minimum: 1.0
                        type: integer
                      ircs:
                        maximum: 65535.0
                        minimum: 1.0
                        type: integer
                      web:
                        maximum: 65535.0
                        minimum: 1.0
                        type: integer
                      webs:
                        maximum: 65535.0
                        minimum: 1.0
                        type: integer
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
                x-kubernetes-validations:
                - message: "externalTrafficPolicy requires type LoadBalancer or NodePort: change type, or remove the field"
                  rule: "!has(self.externalTrafficPolicy) || self.type != 'ClusterIP'"
                - message: "loadBalancerClass and loadBalancerSourceRanges require type LoadBalancer: change type, or remove these fields"
                  rule: >-
                    self.type == 'LoadBalancer' || (!has(self.loadBalancerClass) &&
                    !has(self.loadBalancerSourceRanges))
                - message: "nodePorts requires type NodePort or LoadBalancer: change type, or remove the field"
                  rule: "!has(self.nodePorts) || self.type != 'ClusterIP'"
            required:
            - mode
            type: object
          status:
            default:
              observedGeneration: -1
            properties:
              autoscaling:
                properties:
                  at:
                    format: date-time
                    type: string
                  from:
                    format: int32
                    type: integer
                  reason:
                    type: string
                  to:
                    format: int32
                    type: integer
                required:
                - at
                - from
                - reason
                - to
                type: object
              backupDeadline:
                format: date-time
                type: string
              cluster:
                properties:
                  id:
                    type: string
                required:
                - id
                type: object
              conditionDetails:
                properties:
                  archiveFailure:
                    properties:
                      message:
                        type: string
                    required:
                    - message
                    type: object
                  backupFailure:
                    properties:
                      job:
                        type: string
                      message:
                        type: string
                      timedOut:
                        type: boolean
                    required:
                    - job
                    - message
                    - timedOut
                    type: object
                  divergedPods:
                    items:
                      type: string
                    type: array
                  failedWriteObject:
                    type: string
                  failoverCapacity:
                    minimum: 0.0
                    type: integer
                  spreadAttempt:
                    properties:
                      placementHash:
                        type: string
                      pod:
                        type: string
                      podUid:
                        type: string
                    required:
                    - placementHash
                    - pod
                    - podUid
                    type: object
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
              crdRevisions:
                default: {}
                properties:
                  r23f452d1:
                    default: true
                    type: boolean
                  r6b6aad5c:
                    default: true
                    type: boolean
                  r7f8c1d3c:
                    default: true
                    type: boolean
                  re87c1993:
                    default: true
                    type: boolean
                type: object
              data:
                properties:
                  events:
                    minimum: 0.0
                    type: integer
                  id:
                    type: string
                  identity:
                    type: string
                  replacedAt:
                    format: date-time
                    type: string
                type: object
              dataLoss:
                properties:
                  data:
                    properties:
                      events:
                        minimum: 0.0
                        type: integer
                      id:
                        type: string
                      identity:
                        type: string
                      replacedAt:
                        format: date-time
                        type: string
                    type: object
                  lastBackup:
                    type: string
                  noticedAt:
                    format: date-time
                    type: string
                required:
                - data
                - noticedAt
                type: object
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
                  storeReplicas:
                    format: int32
                    type: integer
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
                  zones:
                    properties:
                      declared:
                        format: int32
                        type: integer
                      message:
                        type: string
                      survivesFailure:
                        enum:
                        - "True"
                        - "False"
                        - Unknown
                        type: string
                    required:
                    - declared
                    - survivesFailure
                    type: object
                required:
                - order
                - tolerates
                type: object
              history:
                properties:
                  maxSize:
                    type: string
                  nodes:
                    items:
                      properties:
                        copying:
                          items:
                            maximum: 65535.0
                            minimum: 0.0
                            type: integer
                          type: array
                        name:
                          type: string
                        remaining:
                          type: string
                        shards:
                          items:
                            maximum: 65535.0
                            minimum: 0.0
                            type: integer
                          type: array
                        size:
                          type: string
                      required:
                      - name
                      - shards
                      - size
                      type: object
                    type: array
                  size:
                    type: string
                required:
                - maxSize
                - size
                type: object
              identity:
                type: string
              lastArchiveGap:
                properties:
                  after:
                    type: string
                  reason:
                    type: string
                required:
                - after
                - reason
                type: object
              lastBackup:
                properties:
                  bytes:
                    minimum: 0.0
                    type: integer
                  competing:
                    items:
                      properties:
                        backup:
                          type: string
                        changes:
                          minimum: 0.0
                          type: integer
                        name:
                          type: string
                        until:
                          type: string
                      required:
                      - backup
                      - name
                      - until
                      type: object
                    type: array
                  destination:
                    type: string
                  gaps:
                    type: string
                  job:
                    type: string
                  lastComplete:
                    type: string
                  name:
                    type: string
                  notDeleted:
                    type: string
                  others:
                    items:
                      properties:
                        bytes:
                          minimum: 0.0
                          type: integer
                        name:
                          type: string
                        takenAt:
                          format: date-time
                          type: string
                      required:
                      - bytes
                      - name
                      - takenAt
                      type: object
                    type: array
                  takenAt:
                    format: date-time
                    type: string
                required:
                - bytes
                - job
                - name
                - takenAt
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
              nextBackupAt:
                format: date-time
                type: string
              nodes:
                default: []
                items:
                  properties:
                    connections:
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
              pendingDeletions:
                items:
                  properties:
                    deleteAt:
                      format: date-time
                      type: string
                    id:
                      type: string
                    kind:
                      type: string
                    name:
                      type: string
                  required:
                  - deleteAt
                  - id
                  - kind
                  - name
                  type: object
                type: array
              readyReplicas:
                default: 0
                format: int32
                type: integer
              replicas:
                default: 0
                format: int32
                type: integer
              restore:
                properties:
                  backup:
                    type: string
                  beganEmpty:
                    type: boolean
                  gap:
                    properties:
                      after:
                        type: string
                      reason:
                        type: string
                    required:
                    - after
                    - reason
                    type: object
                  historyPending:
                    type: boolean
                  leftBehind:
                    items:
                      properties:
                        backup:
                          type: string
                        changes:
                          minimum: 0.0
                          type: integer
                        name:
                          type: string
                        until:
                          type: string
                      required:
                      - backup
                      - name
                      - until
                      type: object
                    type: array
                  others:
                    items:
                      properties:
                        bytes:
                          minimum: 0.0
                          type: integer
                        name:
                          type: string
                        takenAt:
                          format: date-time
                          type: string
                      required:
                      - bytes
                      - name
                      - takenAt
                      type: object
                    type: array
                  restored:
                    type: boolean
                  time:
                    type: string
                  warnings:
                    items:
                      type: string
                    type: array
                required:
                - restored
                type: object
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
        - message: >-
            the room's name is used in the names of Services and pods, so it must have at
            most 40 characters (a-z, 0-9 and '-'), start with a letter, and not end with '-'
          rule: >-
            self.metadata.name.size() <= 40 &&
            self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')
        - fieldPath: .spec.mode.stateful.storage.size
          message: "storage.size cannot be smaller than the existing volumes (status.volumeSize): set a larger size, or follow docs/data/change-mode.md"
          rule: "!has(self.spec.mode.stateful) || !has(oldSelf.spec.mode.stateful) || self.spec.mode.stateful.storage.size == oldSelf.spec.mode.stateful.storage.size || !isQuantity(self.spec.mode.stateful.storage.size) || quantity(self.spec.mode.stateful.storage.size).compareTo(quantity(has(oldSelf.status) && has(oldSelf.status.volumeSize) ? oldSelf.status.volumeSize : oldSelf.spec.mode.stateful.storage.size)) >= 0"
    served: true
    storage: true
    subresources:
      scale:
        labelSelectorPath: .status.selector
        specReplicasPath: .spec.replicas
        statusReplicasPath: .status.replicas
      status: {}
