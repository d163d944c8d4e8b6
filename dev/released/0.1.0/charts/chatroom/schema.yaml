$schema: http://json-schema.org/draft-07/schema#
additionalProperties: false
properties:
  chat:
    additionalProperties: false
    properties:
      channels:
        items:
          additionalProperties: false
          properties:
            name:
              maxLength: 200
              type: string
            topic:
              maxLength: 1000
              type: string
          required:
          - name
          type: object
        maxItems: 1000
        type: array
      history:
        additionalProperties: false
        properties:
          maxAge:
            maxLength: 10
            type: string
          maxMessages:
            maximum: 10000000.0
            minimum: 0.0
            type: integer
        type: object
      limits:
        additionalProperties: false
        properties:
          awayLength:
            maximum: 400.0
            minimum: 1.0
            type: integer
          channelLength:
            maximum: 200.0
            minimum: 2.0
            type: integer
          channelsPerUser:
            maximum: 10000.0
            minimum: 1.0
            type: integer
          keyLength:
            maximum: 100.0
            minimum: 1.0
            type: integer
          kickLength:
            maximum: 400.0
            minimum: 1.0
            type: integer
          listEntries:
            maximum: 10000.0
            minimum: 1.0
            type: integer
          nickLength:
            maximum: 64.0
            minimum: 1.0
            type: integer
          topicLength:
            maximum: 400.0
            minimum: 1.0
            type: integer
        type: object
      motd:
        maxLength: 8192
        type: string
    type: object
  global:
    type: object
  listeners:
    additionalProperties: false
    properties:
      irc:
        additionalProperties: false
        properties:
          enabled:
            type: boolean
          port:
            maximum: 65535.0
            minimum: 1.0
            type: integer
        type: object
      ircs:
        additionalProperties: false
        properties:
          certificateSecret:
            maxLength: 253
            minLength: 1
            type: string
          port:
            maximum: 65535.0
            minimum: 1.0
            type: integer
          stsDuration:
            maxLength: 10
            type: string
        required:
        - certificateSecret
        type: object
      web:
        additionalProperties: false
        properties:
          allowedOrigins:
            items:
              maxLength: 253
              type: string
            maxItems: 64
            type: array
          enabled:
            type: boolean
          port:
            maximum: 65535.0
            minimum: 1.0
            type: integer
        type: object
      webs:
        additionalProperties: false
        properties:
          allowedOrigins:
            items:
              maxLength: 253
              type: string
            maxItems: 64
            type: array
          certificateSecret:
            maxLength: 253
            minLength: 1
            type: string
          port:
            maximum: 65535.0
            minimum: 1.0
            type: integer
        required:
        - certificateSecret
        type: object
    type: object
  mode:
    additionalProperties: false
    oneOf:
    - required:
      - stateful
    - required:
      - stateless
    properties:
      stateful:
        additionalProperties: false
        properties:
          shards:
            maximum: 256.0
            minimum: 1.0
            type: integer
          storage:
            additionalProperties: false
            properties:
              className:
                maxLength: 253
                minLength: 1
                type: string
              retain:
                enum:
                - Retain
                - Delete
                type: string
              size:
                maxLength: 32
                type: string
            type: object
          tolerate:
            additionalProperties: false
            properties:
              nodeFailures:
                maximum: 3.0
                minimum: 0.0
                type: integer
            type: object
        type: object
      stateless:
        additionalProperties: false
        properties:
          shards:
            maximum: 256.0
            minimum: 1.0
            type: integer
          store:
            additionalProperties: false
            oneOf:
            - required:
              - managed
            - required:
              - valkey
            properties:
              managed:
                additionalProperties: false
                properties:
                  className:
                    maxLength: 253
                    minLength: 1
                    type: string
                  size:
                    maxLength: 32
                    type: string
                type: object
              valkey:
                additionalProperties: false
                properties:
                  caFrom:
                    additionalProperties: false
                    oneOf:
                    - required:
                      - secretKeyRef
                    - required:
                      - configMapKeyRef
                    properties:
                      configMapKeyRef:
                        additionalProperties: false
                        properties:
                          key:
                            maxLength: 253
                            minLength: 1
                            type: string
                          name:
                            maxLength: 253
                            minLength: 1
                            type: string
                        required:
                        - key
                        - name
                        type: object
                      secretKeyRef:
                        additionalProperties: false
                        properties:
                          key:
                            maxLength: 253
                            minLength: 1
                            type: string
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
                    additionalProperties: false
                    properties:
                      secretKeyRef:
                        additionalProperties: false
                        properties:
                          key:
                            maxLength: 253
                            minLength: 1
                            type: string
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
        required:
        - store
        type: object
    type: object
  node:
    additionalProperties: false
    properties:
      drainDeadline:
        maxLength: 10
        type: string
      featureLevel:
        maximum: 65535.0
        minimum: 1.0
        type: integer
      image:
        maxLength: 512
        minLength: 1
        type: string
      imagePullPolicy:
        enum:
        - Always
        - IfNotPresent
        - Never
        type: string
      logFormat:
        enum:
        - text
        - json
        type: string
      logLevel:
        enum:
        - error
        - warn
        - info
        - debug
        - trace
        type: string
      maxConnections:
        maximum: 1000000.0
        minimum: 1.0
        type: integer
      maxConnectionsPerAddress:
        maximum: 1000000.0
        minimum: 1.0
        type: integer
      resources:
        additionalProperties: false
        properties:
          limits:
            additionalProperties:
              anyOf:
              - {}
              - {}
              pattern: >-
                ^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))))?$
            type: object
          requests:
            additionalProperties:
              anyOf:
              - {}
              - {}
              pattern: >-
                ^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))))?$
            type: object
        type: object
      resumeWindow:
        maxLength: 10
        type: string
      workers:
        maximum: 64.0
        minimum: 1.0
        type: integer
    type: object
  paused:
    type: boolean
  replicas:
    format: int32
    minimum: 0.0
    type:
    - integer
    - "null"
  service:
    additionalProperties: false
    properties:
      annotations:
        additionalProperties:
          type: string
        type: object
      sessionAffinity:
        enum:
        - None
        - ClientIP
        type: string
      type:
        enum:
        - ClusterIP
        - NodePort
        - LoadBalancer
        type: string
    type: object
  test:
    additionalProperties: false
    properties:
      channel:
        pattern: ^#[^ ,:]+$
        type: string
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
        type: object
      timeoutSeconds:
        minimum: 1
        type: integer
    type: object
required:
- mode
type: object
