apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: chatexperiments.chatroom.dev
spec:
  group: chatroom.dev
  names:
    kind: ChatExperiment
    plural: chatexperiments
    shortNames:
    - chatexp
    singular: chatexperiment
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .status.progress
      name: Runs
      type: string
    - jsonPath: .status.summary
      name: Status
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    - jsonPath: .status.message
      name: Message
      type: string
    name: v1alpha1
    schema:
      openAPIV3Schema:
        properties:
          spec:
            properties:
              arms:
                items:
                  properties:
                    hindsight:
                      properties:
                        lead:
                          maxLength: 12
                          type: string
                          x-kubernetes-validations:
                          - message: >-
                              must be a duration of whole numbers with units (s, m, h or d), such as 90s,
                              1m30s, 12h or 7d
                            rule: self.matches('^([0-9]{1,9}[smhd])+$')
                      type: object
                    hpa:
                      properties:
                        behavior:
                          properties:
                            scaleDown:
                              properties:
                                policies:
                                  items:
                                    properties:
                                      periodSeconds:
                                        maximum: 1800.0
                                        minimum: 1.0
                                        type: integer
                                      type:
                                        enum:
                                        - Pods
                                        - Percent
                                        type: string
                                      value:
                                        minimum: 1.0
                                        type: integer
                                    required:
                                    - periodSeconds
                                    - type
                                    - value
                                    type: object
                                  maxItems: 20
                                  minItems: 1
                                  type: array
                                selectPolicy:
                                  enum:
                                  - Max
                                  - Min
                                  - Disabled
                                  type: string
                                stabilizationWindowSeconds:
                                  maximum: 3600.0
                                  minimum: 0.0
                                  type: integer
                                tolerance:
                                  x-kubernetes-preserve-unknown-fields: true
                              type: object
                            scaleUp:
                              properties:
                                policies:
                                  items:
                                    properties:
                                      periodSeconds:
                                        maximum: 1800.0
                                        minimum: 1.0
                                        type: integer
                                      type:
                                        enum:
                                        - Pods
                                        - Percent
                                        type: string
                                      value:
                                        minimum: 1.0
                                        type: integer
                                    required:
                                    - periodSeconds
                                    - type
                                    - value
                                    type: object
                                  maxItems: 20
                                  minItems: 1
                                  type: array
                                selectPolicy:
                                  enum:
                                  - Max
                                  - Min
                                  - Disabled
                                  type: string
                                stabilizationWindowSeconds:
                                  maximum: 3600.0
                                  minimum: 0.0
                                  type: integer
                                tolerance:
                                  x-kubernetes-preserve-unknown-fields: true
                              type: object
                          type: object
                        connectionsPerNode:
                          minimum: 1.0
                          type: integer
                        cpuPercent:
                          minimum: 1.0
                          type: integer
                        maxReplicas:
                          minimum: 1.0
                          type: integer
                        metricType:
                          enum:
                          - External
                          - Pods
                          type: string
                        minReplicas:
                          minimum: 1.0
                          type: integer
                        minReplicasPercentile:
                          maximum: 100.0
                          minimum: 0.0
                          type: integer
                        scaleDownStabilization:
                          maxLength: 12
                          type: string
                          x-kubernetes-validations:
                          - message: >-
                              must be a duration of whole numbers with units (s, m, h or d), such as 90s,
                              1m30s, 12h or 7d
                            rule: self.matches('^([0-9]{1,9}[smhd])+$')
                        withoutBehavior:
                          type: boolean
                      required:
                      - maxReplicas
                      type: object
                      x-kubernetes-validations:
                      - message: set exactly one of cpuPercent and connectionsPerNode
                        rule: has(self.cpuPercent) != has(self.connectionsPerNode)
                    name:
                      maxLength: 100
                      minLength: 1
                      type: string
                    nodeStart:
                      properties:
                        median:
                          maxLength: 12
                          type: string
                          x-kubernetes-validations:
                          - message: >-
                              must be a duration of whole numbers with units (s, m, h or d), such as 90s,
                              1m30s, 12h or 7d
                            rule: self.matches('^([0-9]{1,9}[smhd])+$')
                        p95:
                          maxLength: 12
                          type: string
                          x-kubernetes-validations:
                          - message: >-
                              must be a duration of whole numbers with units (s, m, h or d), such as 90s,
                              1m30s, 12h or 7d
                            rule: self.matches('^([0-9]{1,9}[smhd])+$')
                      required:
                      - median
                      type: object
                    policy:
                      properties:
                        command:
                          items:
                            type: string
                          maxItems: 100
                          minItems: 1
                          type: array
                        maxReplicas:
                          minimum: 1.0
                          type: integer
                        minReplicas:
                          minimum: 1.0
                          type: integer
                        parameters:
                          type: object
                          x-kubernetes-preserve-unknown-fields: true
                      required:
                      - command
                      - maxReplicas
                      type: object
                    room:
                      type: object
                      x-kubernetes-preserve-unknown-fields: true
                  required:
                  - name
                  type: object
                  x-kubernetes-validations:
                  - message: "policy is not supported in a cluster, because it runs an external command: use `chatctl experiment run` or `chatctl experiment simulate`"
                    rule: "!has(self.policy)"
                maxItems: 50
                minItems: 1
                type: array
              begin:
                enum:
                - warm
                - cold
                type: string
              faults:
                items:
                  properties:
                    at:
                      maxLength: 12
                      type: string
                      x-kubernetes-validations:
                      - message: >-
                          must be a duration of whole numbers with units (s, m, h or d), such as 90s,
                          1m30s, 12h or 7d
                        rule: self.matches('^([0-9]{1,9}[smhd])+$')
                    killNodes:
                      maximum: 100.0
                      minimum: 1.0
                      type: integer
                    reconnectPercent:
                      maximum: 100.0
                      minimum: 1.0
                      type: integer
                    restartOperator:
                      type: boolean
                    rollout:
                      type: boolean
                  required:
                  - at
                  type: object
                  x-kubernetes-validations:
                  - message: "set exactly one of reconnectPercent, killNodes, restartOperator: true and rollout: true"
                    rule: "[has(self.reconnectPercent), has(self.killNodes), has(self.restartOperator) && self.restartOperator, has(self.rollout) && self.rollout].exists_one(present, present)"
                maxItems: 100
                type: array
              load:
                properties:
                  channelSize:
                    default: 20
                    maximum: 100.0
                    minimum: 2.0
                    type: integer
                  column:
                    anyOf:
                    - {}
                    - {}
                    x-kubernetes-int-or-string: true
                  csv:
                    maxLength: 500000
                    minLength: 1
                    type: string
                  file:
                    maxLength: 4096
                    minLength: 1
                    type: string
                  from:
                    maxLength: 100
                    minLength: 1
                    type: string
                  messagesPerSecond:
                    default: 1
                    format: double
                    maximum: 3.0
                    minimum: 0.001
                    type: number
                  name:
                    maxLength: 100
                    minLength: 1
                    type: string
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
                  scale:
                    format: double
                    minimum: 0.0
                    type: number
                  speed:
                    maximum: 100000.0
                    minimum: 1.0
                    type: integer
                  stages:
                    items:
                      properties:
                        duration:
                          maxLength: 12
                          type: string
                          x-kubernetes-validations:
                          - message: >-
                              must be a duration of whole numbers with units (s, m, h or d), such as 90s,
                              1m30s, 12h or 7d
                            rule: self.matches('^([0-9]{1,9}[smhd])+$')
                        target:
                          minimum: 0.0
                          type: integer
                      required:
                      - duration
                      - target
                      type: object
                    maxItems: 1000
                    minItems: 1
                    type: array
                  start:
                    default: 0
                    minimum: 0.0
                    type: integer
                  to:
                    maxLength: 100
                    minLength: 1
                    type: string
                  visits:
                    properties:
                      stay:
                        maxLength: 12
                        type: string
                        x-kubernetes-validations:
                        - message: >-
                            must be a duration of whole numbers with units (s, m, h or d), such as 90s,
                            1m30s, 12h or 7d
                          rule: self.matches('^([0-9]{1,9}[smhd])+$')
                    required:
                    - stay
                    type: object
                  warmUp:
                    maxLength: 12
                    type: string
                    x-kubernetes-validations:
                    - message: >-
                        must be a duration of whole numbers with units (s, m, h or d), such as 90s,
                        1m30s, 12h or 7d
                      rule: self.matches('^([0-9]{1,9}[smhd])+$')
                type: object
                x-kubernetes-validations:
                - message: set exactly one of stages and csv
                  rule: has(self.file) || has(self.stages) != has(self.csv)
                - message: "load.file is not supported in a cluster: apply the output of `chatctl experiment manifest FILE`"
                  rule: "!has(self.file)"
              loads:
                items:
                  properties:
                    channelSize:
                      maximum: 100.0
                      minimum: 2.0
                      type: integer
                    column:
                      anyOf:
                      - {}
                      - {}
                      x-kubernetes-int-or-string: true
                    csv:
                      maxLength: 500000
                      minLength: 1
                      type: string
                    file:
                      maxLength: 4096
                      minLength: 1
                      type: string
                    from:
                      maxLength: 100
                      minLength: 1
                      type: string
                    messagesPerSecond:
                      format: double
                      maximum: 3.0
                      minimum: 0.001
                      type: number
                    name:
                      maxLength: 100
                      minLength: 1
                      type: string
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
                    scale:
                      format: double
                      minimum: 0.0
                      type: number
                    speed:
                      maximum: 100000.0
                      minimum: 1.0
                      type: integer
                    stages:
                      items:
                        properties:
                          duration:
                            maxLength: 12
                            type: string
                            x-kubernetes-validations:
                            - message: >-
                                must be a duration of whole numbers with units (s, m, h or d), such as 90s,
                                1m30s, 12h or 7d
                              rule: self.matches('^([0-9]{1,9}[smhd])+$')
                          target:
                            minimum: 0.0
                            type: integer
                        required:
                        - duration
                        - target
                        type: object
                      maxItems: 1000
                      minItems: 1
                      type: array
                    start:
                      minimum: 0.0
                      type: integer
                    to:
                      maxLength: 100
                      minLength: 1
                      type: string
                    visits:
                      properties:
                        stay:
                          maxLength: 12
                          type: string
                          x-kubernetes-validations:
                          - message: >-
                              must be a duration of whole numbers with units (s, m, h or d), such as 90s,
                              1m30s, 12h or 7d
                            rule: self.matches('^([0-9]{1,9}[smhd])+$')
                      required:
                      - stay
                      type: object
                    warmUp:
                      maxLength: 12
                      type: string
                      x-kubernetes-validations:
                      - message: >-
                          must be a duration of whole numbers with units (s, m, h or d), such as 90s,
                          1m30s, 12h or 7d
                        rule: self.matches('^([0-9]{1,9}[smhd])+$')
                  type: object
                  x-kubernetes-validations:
                  - message: set exactly one of stages and csv
                    rule: has(self.file) || has(self.stages) != has(self.csv)
                  - message: "load.file is not supported in a cluster: apply the output of `chatctl experiment manifest FILE`"
                    rule: "!has(self.file)"
                maxItems: 50
                minItems: 1
                type: array
              nodeStart:
                properties:
                  median:
                    maxLength: 12
                    type: string
                    x-kubernetes-validations:
                    - message: >-
                        must be a duration of whole numbers with units (s, m, h or d), such as 90s,
                        1m30s, 12h or 7d
                      rule: self.matches('^([0-9]{1,9}[smhd])+$')
                  p95:
                    maxLength: 12
                    type: string
                    x-kubernetes-validations:
                    - message: >-
                        must be a duration of whole numbers with units (s, m, h or d), such as 90s,
                        1m30s, 12h or 7d
                      rule: self.matches('^([0-9]{1,9}[smhd])+$')
                required:
                - median
                type: object
              nodeStarts:
                items:
                  properties:
                    median:
                      maxLength: 12
                      type: string
                      x-kubernetes-validations:
                      - message: >-
                          must be a duration of whole numbers with units (s, m, h or d), such as 90s,
                          1m30s, 12h or 7d
                        rule: self.matches('^([0-9]{1,9}[smhd])+$')
                    p95:
                      maxLength: 12
                      type: string
                      x-kubernetes-validations:
                      - message: >-
                          must be a duration of whole numbers with units (s, m, h or d), such as 90s,
                          1m30s, 12h or 7d
                        rule: self.matches('^([0-9]{1,9}[smhd])+$')
                  required:
                  - median
                  type: object
                maxItems: 100
                minItems: 1
                type: array
              reference:
                maxLength: 100
                minLength: 1
                type: string
              repeats:
                default: 1
                maximum: 100.0
                minimum: 1.0
                type: integer
              room:
                type: object
                x-kubernetes-preserve-unknown-fields: true
              seed:
                minimum: 0.0
                type: integer
              slo:
                properties:
                  acknowledgedWithinMilliseconds:
                    maximum: 60000.0
                    minimum: 1.0
                    type: integer
                  waitingPercent:
                    format: double
                    maximum: 100.0
                    minimum: 0.0
                    type: number
                type: object
              thresholds:
                items:
                  properties:
                    arm:
                      maxLength: 100
                      minLength: 1
                      type: string
                    figure:
                      maxLength: 100
                      minLength: 1
                      type: string
                    from:
                      maxLength: 12
                      type: string
                      x-kubernetes-validations:
                      - message: >-
                          must be a duration of whole numbers with units (s, m, h or d), such as 90s,
                          1m30s, 12h or 7d
                        rule: self.matches('^([0-9]{1,9}[smhd])+$')
                    max:
                      format: double
                      type: number
                    min:
                      format: double
                      type: number
                    to:
                      maxLength: 12
                      type: string
                      x-kubernetes-validations:
                      - message: >-
                          must be a duration of whole numbers with units (s, m, h or d), such as 90s,
                          1m30s, 12h or 7d
                        rule: self.matches('^([0-9]{1,9}[smhd])+$')
                    versus:
                      maxLength: 100
                      minLength: 1
                      type: string
                  required:
                  - figure
                  type: object
                  x-kubernetes-validations:
                  - message: set max, min or both
                    rule: has(self.max) || has(self.min)
                maxItems: 100
                type: array
              warmUp:
                maxLength: 12
                type: string
                x-kubernetes-validations:
                - message: >-
                    must be a duration of whole numbers with units (s, m, h or d), such as 90s,
                    1m30s, 12h or 7d
                  rule: self.matches('^([0-9]{1,9}[smhd])+$')
            required:
            - arms
            type: object
            x-kubernetes-validations:
            - message: set exactly one of load and loads
              rule: has(self.load) != has(self.loads)
            - message: the number of loads times the number of arms must be at most 50
              rule: "!has(self.loads) || size(self.loads) * size(self.arms) <= 50"
            - message: "nodeStarts is not supported in a cluster, where pods have a real startup time: remove the field"
              rule: "!has(self.nodeStarts)"
          status:
            default:
              observedGeneration: -1
            properties:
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
              crdRevisions:
                default: {}
                properties:
                  r14eba808:
                    default: true
                    type: boolean
                  r4c24a576:
                    default: true
                    type: boolean
                  r83648758:
                    default: true
                    type: boolean
                  rafaf2524:
                    default: true
                    type: boolean
                type: object
              message:
                default: ""
                type: string
              observedGeneration:
                default: 0
                format: int64
                type: integer
              progress:
                default: ""
                type: string
              summary:
                default: ""
                type: string
            type: object
        required:
        - spec
        title: ChatExperiment
        type: object
        x-kubernetes-validations:
        - message: >-
            the experiment's name is used in the names of its rooms, so it must have at
            most 32 characters (a-z, 0-9 and '-'), start with a letter, and not end with '-'
          rule: >-
            self.metadata.name.size() <= 32 &&
            self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')
    served: true
    storage: true
    subresources:
      status: {}
