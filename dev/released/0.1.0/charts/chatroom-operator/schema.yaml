$schema: http://json-schema.org/draft-07/schema#
additionalProperties: false
properties:
  global:
    type: object
  image:
    additionalProperties: false
    properties:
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
    items:
      minLength: 1
      type: string
    type: array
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
  nodeImage:
    additionalProperties: false
    properties:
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
  replicas:
    maximum: 10
    minimum: 0
    type: integer
  resources:
    type: object
  storeImage:
    additionalProperties: false
    properties:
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
  watchNamespace:
    maxLength: 63
    pattern: ^([a-z0-9]([-a-z0-9]*[a-z0-9])?)?$
    type: string
type: object
