$schema: http://json-schema.org/draft-07/schema#
additionalProperties: false
properties:
  global:
    type: object
type: object
