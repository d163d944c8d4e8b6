$schema: http://json-schema.org/draft-07/schema#
additionalProperties: false
definitions:
  digest:
    pattern: ^(sha256:[0-9a-f]{64})?$
    type: string
  labels:
    additionalProperties:
      type: string
    properties:
      app.kubernetes.io/instance: false
      app.kubernetes.io/managed-by: false
      app.kubernetes.io/name: false
    type: object
  monitor:
    additionalProperties: false
    properties:
      enabled:
        type: boolean
      interval:
        pattern: ^([0-9]+(ms|s|m|h))*$
        type: string
      labels:
        $ref: "#/definitions/labels"
    type: object
  pullSecrets:
    items:
      minLength: 1
      properties:
        name:
          minLength: 1
          type: string
      required:
      - name
      type:
      - string
      - object
    type:
    - array
    - "null"
properties:
  affinity:
    type: object
  commonLabels:
    $ref: "#/definitions/labels"
  enabled:
    type:
    - boolean
    - "null"
  experiments:
    additionalProperties: false
    properties:
      enabled:
        type: boolean
    type: object
  extraArgs:
    items:
      type:
      - string
      - number
      - boolean
    type: array
  extraEnv:
    items:
      additionalProperties: false
      properties:
        name:
          minLength: 1
          type: string
        value:
          type: string
        valueFrom:
          type: object
      required:
      - name
      type: object
    type: array
  fullnameOverride:
    maxLength: 53
    pattern: ^([a-z]([-a-z0-9]*[a-z0-9])?)?$
    type: string
  global:
    properties:
      imagePullSecrets:
        $ref: "#/definitions/pullSecrets"
      imageRegistry:
        type:
        - string
        - "null"
    type: object
  image:
    additionalProperties: false
    properties:
      digest:
        $ref: "#/definitions/digest"
      pullPolicy:
        enum:
        - Always
        - IfNotPresent
        - Never
      repository:
        minLength: 1
        type: string
      tag:
        type: string
    required:
    - repository
    type: object
  imagePullSecrets:
    $ref: "#/definitions/pullSecrets"
  log:
    additionalProperties: false
    properties:
      format:
        enum:
        - text
        - json
      level:
        minLength: 1
        type: string
    type: object
  metrics:
    additionalProperties: false
    properties:
      dashboard:
        additionalProperties: false
        properties:
          annotations:
            additionalProperties:
              type: string
            type: object
          enabled:
            type: boolean
          labels:
            $ref: "#/definitions/labels"
        type: object
      podMonitor:
        $ref: "#/definitions/monitor"
      prometheusRule:
        additionalProperties: false
        properties:
          enabled:
            type: boolean
          labels:
            $ref: "#/definitions/labels"
        type: object
      service:
        additionalProperties: false
        properties:
          annotations:
            additionalProperties:
              type: string
            type: object
        type: object
      serviceMonitor:
        $ref: "#/definitions/monitor"
    type: object
  nameOverride:
    maxLength: 40
    pattern: ^([a-z0-9]([-a-z0-9]*[a-z0-9])?)?$
    type: string
  nodeImage:
    additionalProperties: false
    properties:
      digest:
        $ref: "#/definitions/digest"
      repository:
        minLength: 1
        type: string
      tag:
        type: string
    required:
    - repository
    type: object
  nodeSelector:
    additionalProperties:
      type: string
    type: object
  podAnnotations:
    additionalProperties:
      type: string
    type: object
  podDisruptionBudget:
    additionalProperties: false
    properties:
      enabled:
        type: boolean
      maxUnavailable:
        type:
        - integer
        - string
      minAvailable:
        type:
        - integer
        - string
        - "null"
    type: object
  podLabels:
    $ref: "#/definitions/labels"
  podSecurityContext:
    type: object
  priorityClassName:
    type: string
  replicas:
    maximum: 10
    minimum: 0
    type: integer
  resources:
    type: object
  rooms:
    additionalProperties: false
    properties:
      featureLevel:
        minimum: 1
        type:
        - integer
        - "null"
      imagePullSecrets:
        items:
          minLength: 1
          type: string
        type: array
      rolloutConcurrency:
        maximum: 100000
        minimum: 1
        type: integer
      rolloutPause:
        pattern: ^[0-9]+[smhd]$
        type: string
    type: object
  securityContext:
    type: object
  serviceAccount:
    additionalProperties: false
    properties:
      annotations:
        additionalProperties:
          type: string
        type: object
    type: object
  storeImage:
    additionalProperties: false
    properties:
      digest:
        $ref: "#/definitions/digest"
      repository:
        minLength: 1
        type: string
      tag:
        minLength: 1
        type: string
    required:
    - repository
    - tag
    type: object
  tolerations:
    items:
      type: object
    type: array
  topologySpreadConstraints:
    items:
      type: object
    type: array
  watchNamespace:
    maxLength: 63
    pattern: ^([a-z0-9]([-a-z0-9]*[a-z0-9])?)?$
    type: string
  watchNamespaces:
    items:
      maxLength: 63
      pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
      type: string
    type: array
type: object
