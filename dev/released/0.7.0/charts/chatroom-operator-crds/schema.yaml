$schema: http://json-schema.org/draft-07/schema#
additionalProperties: false
properties:
  enabled:
    type:
    - boolean
    - "null"
  global:
    type: object
type: object
