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
                    hpa:
                      properties:
                        connectionsPerNode:
                          minimum: 1.0
                          type: integer
                        cpuPercent:
                          minimum: 1.0
                          type: integer
                        maxReplicas:
                          minimum: 1.0
                          type: integer
                        minReplicas:
                          minimum: 1.0
                          type: integer
                        scaleDownStabilization:
                          maxLength: 10
                          type: string
                          x-kubernetes-validations:
                          - message: write a whole number and a unit (s, m, h or d), such as 90s, 5m, 12h or 7d
                            rule: self.matches('^[0-9]{1,9}[smhd]$')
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
                    room:
                      type: object
                      x-kubernetes-preserve-unknown-fields: true
                  required:
                  - name
                  type: object
                maxItems: 50
                minItems: 1
                type: array
              faults:
                items:
                  properties:
                    at:
                      maxLength: 10
                      type: string
                      x-kubernetes-validations:
                      - message: write a whole number and a unit (s, m, h or d), such as 90s, 5m, 12h or 7d
                        rule: self.matches('^[0-9]{1,9}[smhd]$')
                    killNodes:
                      maximum: 100.0
                      minimum: 1.0
                      type: integer
                    reconnectPercent:
                      maximum: 100.0
                      minimum: 1.0
                      type: integer
                  required:
                  - at
                  type: object
                  x-kubernetes-validations:
                  - message: set exactly one of reconnectPercent and killNodes
                    rule: has(self.reconnectPercent) != has(self.killNodes)
                maxItems: 100
                type: array
              load:
                properties:
                  channelSize:
                    default: 20
                    maximum: 100.0
                    minimum: 2.0
                    type: integer
                  csv:
                    maxLength: 500000
                    minLength: 1
                    type: string
                  messagesPerSecond:
                    default: 1
                    maximum: 3.0
                    minimum: 1.0
                    type: integer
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
                        default:
                          cpu: 50m
                          memory: 64Mi
                        type: object
                    type: object
                  speed:
                    maximum: 100000.0
                    minimum: 1.0
                    type: integer
                  stages:
                    items:
                      properties:
                        duration:
                          maxLength: 10
                          type: string
                          x-kubernetes-validations:
                          - message: write a whole number and a unit (s, m, h or d), such as 90s, 5m, 12h or 7d
                            rule: self.matches('^[0-9]{1,9}[smhd]$')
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
                type: object
                x-kubernetes-validations:
                - message: set exactly one of stages and csv
                  rule: has(self.stages) != has(self.csv)
              repeats:
                default: 1
                maximum: 100.0
                minimum: 1.0
                type: integer
              room:
                type: object
                x-kubernetes-preserve-unknown-fields: true
              slo:
                properties:
                  acknowledgedWithinMilliseconds:
                    maximum: 60000.0
                    minimum: 1.0
                    type: integer
                required:
                - acknowledgedWithinMilliseconds
                type: object
            required:
            - arms
            - load
            type: object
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
        - message: "an experiment's name becomes part of the names of its rooms: use at most 32 characters of a-z, 0-9 and '-', beginning with a letter and not ending with '-'"
          rule: >-
            self.metadata.name.size() <= 32 &&
            self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')
    served: true
    storage: true
    subresources:
      status: {}
