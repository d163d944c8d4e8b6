$schema: http://json-schema.org/draft-07/schema#
additionalProperties: false
properties:
  annotations:
    additionalProperties:
      type: string
    type: object
  autoscaling:
    additionalProperties: false
    properties:
      connectionsPerNode:
        maximum: 1000000.0
        minimum: 1.0
        type:
        - integer
        - "null"
      cpuPerNode:
        anyOf:
        - {}
        - {}
        pattern: >-
          ^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))))?$
      deliveriesPerNode:
        maximum: 1000000000.0
        minimum: 1.0
        type:
        - integer
        - "null"
      dryRun:
        type:
        - boolean
        - "null"
      headroomPercent:
        maximum: 1000.0
        minimum: 0.0
        type:
        - integer
        - "null"
      lookAhead:
        maxLength: 12
        type:
        - string
        - "null"
      maxDelayMilliseconds:
        maximum: 60000.0
        minimum: 1.0
        type:
        - integer
        - "null"
      maxReplicas:
        maximum: 10000.0
        minimum: 1.0
        type: integer
      minReplicas:
        maximum: 10000.0
        minimum: 1.0
        type:
        - integer
        - "null"
      objective:
        additionalProperties: false
        properties:
          nodeFailures:
            maximum: 100.0
            minimum: 0.0
            type:
            - integer
            - "null"
          waitingPercent:
            format: double
            maximum: 50.0
            minimum: 0.001
            type: number
        required:
        - waitingPercent
        type:
        - object
        - "null"
      scaleDownAfter:
        maxLength: 12
        type:
        - string
        - "null"
      scaleUpAfter:
        maxLength: 12
        type:
        - string
        - "null"
      schedule:
        items:
          additionalProperties: false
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
              type:
              - array
              - "null"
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
              type:
              - string
              - "null"
            to:
              pattern: ^([01][0-9]|2[0-3]):[0-5][0-9]$
              type: string
          required:
          - from
          - minReplicas
          - to
          type: object
        maxItems: 50
        type:
        - array
        - "null"
    required:
    - maxReplicas
    type:
    - object
    - "null"
  backup:
    additionalProperties: false
    properties:
      archive:
        additionalProperties: false
        properties:
          maxLag:
            maxLength: 12
            type:
            - string
            - "null"
        type:
        - object
        - "null"
      encryption:
        additionalProperties: false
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
        type:
        - object
        - "null"
      keep:
        maximum: 100000.0
        minimum: 1.0
        type:
        - integer
        - "null"
      keepFor:
        maxLength: 12
        type:
        - string
        - "null"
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
            type:
            - object
            - "null"
          requests:
            additionalProperties:
              anyOf:
              - {}
              - {}
              pattern: >-
                ^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))))?$
            type:
            - object
            - "null"
        type:
        - object
        - "null"
      schedule:
        maxLength: 200
        minLength: 1
        type:
        - string
        - "null"
      suspend:
        type:
        - boolean
        - "null"
      timeZone:
        maxLength: 100
        minLength: 1
        type:
        - string
        - "null"
      timeout:
        maxLength: 12
        type:
        - string
        - "null"
      to:
        additionalProperties: false
        properties:
          s3:
            additionalProperties: false
            properties:
              bucket:
                maxLength: 255
                minLength: 1
                type: string
              caFrom:
                additionalProperties: false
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
                    type:
                    - object
                    - "null"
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
                    type:
                    - object
                    - "null"
                type:
                - object
                - "null"
              endpoint:
                maxLength: 512
                type:
                - string
                - "null"
              prefix:
                maxLength: 512
                type:
                - string
                - "null"
              region:
                maxLength: 100
                minLength: 1
                type:
                - string
                - "null"
              secretName:
                maxLength: 253
                minLength: 1
                type:
                - string
                - "null"
              serviceAccountName:
                maxLength: 253
                minLength: 1
                type:
                - string
                - "null"
              stsEndpoint:
                maxLength: 512
                type:
                - string
                - "null"
            required:
            - bucket
            type:
            - object
            - "null"
          volume:
            additionalProperties: false
            properties:
              claimName:
                maxLength: 253
                minLength: 1
                type: string
            required:
            - claimName
            type:
            - object
            - "null"
        type: object
    required:
    - to
    type:
    - object
    - "null"
  chat:
    additionalProperties: false
    properties:
      accounts:
        additionalProperties: false
        properties:
          guests:
            maxLength: 253
            minLength: 1
            type:
            - string
            - "null"
          offlineMessages:
            type:
            - boolean
            - "null"
          oidc:
            additionalProperties: false
            properties:
              allow:
                items:
                  additionalProperties: false
                  properties:
                    claims:
                      additionalProperties:
                        items:
                          type: string
                        type: array
                      type:
                      - object
                      - "null"
                    domains:
                      items:
                        type: string
                      type:
                      - array
                      - "null"
                    emails:
                      items:
                        type: string
                      type:
                      - array
                      - "null"
                    requireVerifiedEmail:
                      type:
                      - boolean
                      - "null"
                  type: object
                maxItems: 100
                minItems: 1
                type:
                - array
                - "null"
              caFrom:
                additionalProperties: false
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
                    type:
                    - object
                    - "null"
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
                    type:
                    - object
                    - "null"
                type:
                - object
                - "null"
              clientId:
                maxLength: 253
                minLength: 1
                type: string
              clientSecretFrom:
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
                type:
                - object
                - "null"
              idClaim:
                maxLength: 253
                minLength: 1
                type:
                - string
                - "null"
              issuer:
                maxLength: 1000
                minLength: 1
                type: string
              links:
                additionalProperties:
                  type: string
                type:
                - object
                - "null"
              previousIssuers:
                items:
                  type: string
                maxItems: 10
                type:
                - array
                - "null"
              recheckAfter:
                maxLength: 12
                type:
                - string
                - "null"
              scopes:
                items:
                  type: string
                maxItems: 100
                type:
                - array
                - "null"
              usernameClaim:
                maxLength: 253
                minLength: 1
                type:
                - string
                - "null"
            required:
            - clientId
            - issuer
            type:
            - object
            - "null"
          operatorRules:
            items:
              additionalProperties: false
              properties:
                claims:
                  additionalProperties:
                    items:
                      type: string
                    type: array
                  type:
                  - object
                  - "null"
                domains:
                  items:
                    type: string
                  type:
                  - array
                  - "null"
                emails:
                  items:
                    type: string
                  type:
                  - array
                  - "null"
                requireVerifiedEmail:
                  type:
                  - boolean
                  - "null"
              type: object
            maxItems: 100
            type:
            - array
            - "null"
          operators:
            items:
              type: string
            maxItems: 100
            type:
            - array
            - "null"
          registration:
            enum:
            - Open
            - Closed
            - null
            type:
            - string
            - "null"
          required:
            type:
            - boolean
            - "null"
          secretName:
            maxLength: 253
            minLength: 1
            type:
            - string
            - "null"
          staySignedIn:
            maxLength: 12
            type:
            - string
            - "null"
        type:
        - object
        - "null"
      channels:
        items:
          additionalProperties: false
          properties:
            flood:
              maxLength: 9
              type:
              - string
              - "null"
            key:
              maxLength: 100
              type:
              - string
              - "null"
            modes:
              maxLength: 10
              type:
              - string
              - "null"
            name:
              maxLength: 200
              type:
              - string
              - "null"
            operatorRules:
              items:
                additionalProperties: false
                properties:
                  claims:
                    additionalProperties:
                      items:
                        type: string
                      type: array
                    type:
                    - object
                    - "null"
                  domains:
                    items:
                      type: string
                    type:
                    - array
                    - "null"
                  emails:
                    items:
                      type: string
                    type:
                    - array
                    - "null"
                  requireVerifiedEmail:
                    type:
                    - boolean
                    - "null"
                type: object
              maxItems: 100
              type:
              - array
              - "null"
            operators:
              items:
                type: string
              maxItems: 100
              type:
              - array
              - "null"
            topic:
              maxLength: 1000
              type:
              - string
              - "null"
          type: object
        maxItems: 1000
        type:
        - array
        - "null"
      contact:
        maxLength: 300
        minLength: 1
        type:
        - string
        - "null"
      deletionGracePeriod:
        maxLength: 12
        type:
        - string
        - "null"
      hideAddresses:
        type:
        - boolean
        - "null"
      history:
        additionalProperties: false
        properties:
          maxAge:
            maxLength: 12
            type:
            - string
            - "null"
          maxBytes:
            pattern: ^[0-9]{1,15}(\.[0-9]{1,3})? ?([kKMGT]i?)?B?$
            type:
            - string
            - "null"
          maxMessages:
            maximum: 10000000.0
            minimum: 0.0
            type:
            - integer
            - "null"
          maxSharePercent:
            maximum: 100.0
            minimum: 1.0
            type:
            - integer
            - "null"
        type:
        - object
        - "null"
      hooks:
        items:
          additionalProperties: false
          properties:
            burst:
              maximum: 10000.0
              minimum: 1.0
              type:
              - integer
              - "null"
            channel:
              maxLength: 200
              type:
              - string
              - "null"
            messagesPerMinute:
              maximum: 6000.0
              minimum: 1.0
              type:
              - integer
              - "null"
            name:
              maxLength: 32
              type: string
          required:
          - name
          type: object
        maxItems: 100
        type:
        - array
        - "null"
      hooksSecretName:
        maxLength: 253
        minLength: 1
        type:
        - string
        - "null"
      keepChannels:
        type:
        - boolean
        - "null"
      limits:
        additionalProperties: false
        properties:
          awayLength:
            maximum: 400.0
            minimum: 1.0
            type:
            - integer
            - "null"
          channelLength:
            maximum: 200.0
            minimum: 2.0
            type:
            - integer
            - "null"
          channelsPerUser:
            maximum: 10000.0
            minimum: 1.0
            type:
            - integer
            - "null"
          keyLength:
            maximum: 100.0
            minimum: 1.0
            type:
            - integer
            - "null"
          kickLength:
            maximum: 400.0
            minimum: 1.0
            type:
            - integer
            - "null"
          listEntries:
            maximum: 10000.0
            minimum: 1.0
            type:
            - integer
            - "null"
          nickLength:
            maximum: 64.0
            minimum: 1.0
            type:
            - integer
            - "null"
          registeredChannelsPerAccount:
            maximum: 10000.0
            minimum: 1.0
            type:
            - integer
            - "null"
          topicLength:
            maximum: 400.0
            minimum: 1.0
            type:
            - integer
            - "null"
        type:
        - object
        - "null"
      motd:
        maxLength: 8192
        type:
        - string
        - "null"
    type:
    - object
    - "null"
  closed:
    type:
    - boolean
    - "null"
  enabled:
    type:
    - boolean
    - "null"
  extraObjects:
    items:
      required:
      - apiVersion
      - kind
      - metadata
      type: object
    type: array
  files:
    additionalProperties: false
    properties:
      adoptInherited:
        maxLength: 200
        minLength: 1
        type:
        - string
        - "null"
      maxAccountSize:
        pattern: ^[0-9]{1,15}(\.[0-9]{1,3})? ?([kKMGT]i?)?B?$
        type:
        - string
        - "null"
      maxFileSize:
        pattern: ^[0-9]{1,15}(\.[0-9]{1,3})? ?([kKMGT]i?)?B?$
        type:
        - string
        - "null"
      maxTotalSize:
        pattern: ^[0-9]{1,15}(\.[0-9]{1,3})? ?([kKMGT]i?)?B?$
        type:
        - string
        - "null"
      publicUrl:
        maxLength: 128
        type:
        - string
        - "null"
      s3:
        additionalProperties: false
        properties:
          bucket:
            maxLength: 255
            minLength: 1
            type: string
          caFrom:
            additionalProperties: false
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
                type:
                - object
                - "null"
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
                type:
                - object
                - "null"
            type:
            - object
            - "null"
          endpoint:
            maxLength: 512
            type:
            - string
            - "null"
          prefix:
            maxLength: 512
            type:
            - string
            - "null"
          region:
            maxLength: 100
            minLength: 1
            type:
            - string
            - "null"
          secretName:
            maxLength: 253
            minLength: 1
            type:
            - string
            - "null"
          serviceAccountName:
            maxLength: 253
            minLength: 1
            type:
            - string
            - "null"
        required:
        - bucket
        type:
        - object
        - "null"
      volume:
        additionalProperties: false
        properties:
          claimName:
            maxLength: 253
            pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
            type: string
        required:
        - claimName
        type:
        - object
        - "null"
    type:
    - object
    - "null"
  fullnameOverride:
    type:
    - string
    - "null"
  global:
    properties:
      imagePullSecrets:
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
      imageRegistry:
        type:
        - string
        - "null"
    type: object
  hibernated:
    type:
    - boolean
    - "null"
  httpRoute:
    additionalProperties: false
    properties:
      annotations:
        additionalProperties:
          type: string
        type: object
      enabled:
        type: boolean
      hostnames:
        items:
          minLength: 1
          type: string
        type: array
      parentRefs:
        items:
          required:
          - name
          type: object
        type: array
      timeouts:
        additionalProperties: false
        properties:
          backendRequest:
            pattern: ^([0-9]{1,5}(h|m|s|ms)){1,4}$
            type: string
          request:
            pattern: ^([0-9]{1,5}(h|m|s|ms)){1,4}$
            type: string
        type: object
    type: object
  ingress:
    additionalProperties: false
    properties:
      annotations:
        additionalProperties:
          type: string
        type: object
      className:
        type: string
      enabled:
        type: boolean
      hosts:
        items:
          minLength: 1
          type: string
        type: array
      tls:
        items:
          type: object
        type: array
    type: object
  listeners:
    additionalProperties: false
    properties:
      irc:
        additionalProperties: false
        properties:
          enabled:
            type:
            - boolean
            - "null"
          port:
            maximum: 65535.0
            minimum: 1.0
            type:
            - integer
            - "null"
        type:
        - object
        - "null"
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
            type:
            - integer
            - "null"
          stsDuration:
            maxLength: 12
            type:
            - string
            - "null"
        required:
        - certificateSecret
        type:
        - object
        - "null"
      trustedProxies:
        items:
          maxLength: 64
          type: string
        maxItems: 64
        type:
        - array
        - "null"
      web:
        additionalProperties: false
        properties:
          allowedOrigins:
            items:
              maxLength: 253
              type: string
            maxItems: 64
            type:
            - array
            - "null"
          enabled:
            type:
            - boolean
            - "null"
          port:
            maximum: 65535.0
            minimum: 1.0
            type:
            - integer
            - "null"
        type:
        - object
        - "null"
      webs:
        additionalProperties: false
        properties:
          allowedOrigins:
            items:
              maxLength: 253
              type: string
            maxItems: 64
            type:
            - array
            - "null"
          certificateSecret:
            maxLength: 253
            minLength: 1
            type: string
          port:
            maximum: 65535.0
            minimum: 1.0
            type:
            - integer
            - "null"
        required:
        - certificateSecret
        type:
        - object
        - "null"
    type:
    - object
    - "null"
  metrics:
    additionalProperties: false
    properties:
      prometheusNamespace:
        type: string
    type: object
  mode:
    additionalProperties: false
    properties:
      stateful:
        additionalProperties: false
        properties:
          abandonHistoryOf:
            pattern: ^[0-9a-f]{16}$
            type:
            - string
            - "null"
          replaceAfter:
            maxLength: 12
            type:
            - string
            - "null"
          shards:
            maximum: 256.0
            minimum: 1.0
            type:
            - integer
            - "null"
          splitHistory:
            type:
            - boolean
            - "null"
          storage:
            additionalProperties: false
            properties:
              annotations:
                additionalProperties:
                  type: string
                type:
                - object
                - "null"
              className:
                maxLength: 253
                minLength: 1
                type:
                - string
                - "null"
              labels:
                additionalProperties:
                  type: string
                type:
                - object
                - "null"
              retain:
                enum:
                - Retain
                - Delete
                - null
                type:
                - string
                - "null"
              size:
                maxLength: 32
                type:
                - string
                - "null"
            type:
            - object
            - "null"
          tolerate:
            additionalProperties: false
            properties:
              nodeFailures:
                maximum: 3.0
                minimum: 0.0
                type:
                - integer
                - "null"
              zoneFailures:
                maximum: 1.0
                minimum: 0.0
                type:
                - integer
                - "null"
            type:
            - object
            - "null"
        type:
        - object
        - "null"
      stateless:
        additionalProperties: false
        properties:
          maxUnavailable:
            maximum: 1.0
            minimum: 0.0
            type:
            - integer
            - "null"
          shards:
            maximum: 256.0
            minimum: 1.0
            type:
            - integer
            - "null"
          store:
            additionalProperties: false
            properties:
              jetstream:
                additionalProperties: false
                properties:
                  caFrom:
                    additionalProperties: false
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
                        type:
                        - object
                        - "null"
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
                        type:
                        - object
                        - "null"
                    type:
                    - object
                    - "null"
                  credentialsFrom:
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
                    type:
                    - object
                    - "null"
                  replicas:
                    maximum: 5.0
                    minimum: 1.0
                    type:
                    - integer
                    - "null"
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
                type:
                - object
                - "null"
              managed:
                additionalProperties: false
                properties:
                  annotations:
                    additionalProperties:
                      type: string
                    type:
                    - object
                    - "null"
                  className:
                    maxLength: 253
                    minLength: 1
                    type:
                    - string
                    - "null"
                  labels:
                    additionalProperties:
                      type: string
                    type:
                    - object
                    - "null"
                  retain:
                    enum:
                    - Retain
                    - Delete
                    - null
                    type:
                    - string
                    - "null"
                  size:
                    maxLength: 32
                    type:
                    - string
                    - "null"
                type:
                - object
                - "null"
              postgres:
                additionalProperties: false
                properties:
                  caFrom:
                    additionalProperties: false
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
                        type:
                        - object
                        - "null"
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
                        type:
                        - object
                        - "null"
                    type:
                    - object
                    - "null"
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
                type:
                - object
                - "null"
              valkey:
                additionalProperties: false
                properties:
                  caFrom:
                    additionalProperties: false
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
                        type:
                        - object
                        - "null"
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
                        type:
                        - object
                        - "null"
                    type:
                    - object
                    - "null"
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
                type:
                - object
                - "null"
            type: object
        required:
        - store
        type:
        - object
        - "null"
    type: object
  nameOverride:
    type:
    - string
    - "null"
  networkPolicy:
    additionalProperties: false
    properties:
      egress:
        items:
          additionalProperties: false
          properties:
            ports:
              items:
                additionalProperties: false
                properties:
                  endPort:
                    format: int32
                    type:
                    - integer
                    - "null"
                  port: {}
                  protocol:
                    type:
                    - string
                    - "null"
                type: object
              type:
              - array
              - "null"
            to:
              items:
                additionalProperties: false
                properties:
                  ipBlock:
                    additionalProperties: false
                    properties:
                      cidr:
                        type: string
                      except:
                        items:
                          type: string
                        type:
                        - array
                        - "null"
                    required:
                    - cidr
                    type:
                    - object
                    - "null"
                  namespaceSelector:
                    additionalProperties: false
                    properties:
                      matchExpressions:
                        items:
                          additionalProperties: false
                          properties:
                            key:
                              type: string
                            operator:
                              type: string
                            values:
                              items:
                                type: string
                              type:
                              - array
                              - "null"
                          required:
                          - key
                          - operator
                          type: object
                        type:
                        - array
                        - "null"
                      matchLabels:
                        additionalProperties:
                          type: string
                        type:
                        - object
                        - "null"
                    type:
                    - object
                    - "null"
                  podSelector:
                    additionalProperties: false
                    properties:
                      matchExpressions:
                        items:
                          additionalProperties: false
                          properties:
                            key:
                              type: string
                            operator:
                              type: string
                            values:
                              items:
                                type: string
                              type:
                              - array
                              - "null"
                          required:
                          - key
                          - operator
                          type: object
                        type:
                        - array
                        - "null"
                      matchLabels:
                        additionalProperties:
                          type: string
                        type:
                        - object
                        - "null"
                    type:
                    - object
                    - "null"
                type: object
              type:
              - array
              - "null"
          type: object
        type:
        - array
        - "null"
      enabled:
        type:
        - boolean
        - "null"
      ingress:
        items:
          additionalProperties: false
          properties:
            from:
              items:
                additionalProperties: false
                properties:
                  ipBlock:
                    additionalProperties: false
                    properties:
                      cidr:
                        type: string
                      except:
                        items:
                          type: string
                        type:
                        - array
                        - "null"
                    required:
                    - cidr
                    type:
                    - object
                    - "null"
                  namespaceSelector:
                    additionalProperties: false
                    properties:
                      matchExpressions:
                        items:
                          additionalProperties: false
                          properties:
                            key:
                              type: string
                            operator:
                              type: string
                            values:
                              items:
                                type: string
                              type:
                              - array
                              - "null"
                          required:
                          - key
                          - operator
                          type: object
                        type:
                        - array
                        - "null"
                      matchLabels:
                        additionalProperties:
                          type: string
                        type:
                        - object
                        - "null"
                    type:
                    - object
                    - "null"
                  podSelector:
                    additionalProperties: false
                    properties:
                      matchExpressions:
                        items:
                          additionalProperties: false
                          properties:
                            key:
                              type: string
                            operator:
                              type: string
                            values:
                              items:
                                type: string
                              type:
                              - array
                              - "null"
                          required:
                          - key
                          - operator
                          type: object
                        type:
                        - array
                        - "null"
                      matchLabels:
                        additionalProperties:
                          type: string
                        type:
                        - object
                        - "null"
                    type:
                    - object
                    - "null"
                type: object
              type:
              - array
              - "null"
            ports:
              items:
                additionalProperties: false
                properties:
                  endPort:
                    format: int32
                    type:
                    - integer
                    - "null"
                  port: {}
                  protocol:
                    type:
                    - string
                    - "null"
                type: object
              type:
              - array
              - "null"
          type: object
        type:
        - array
        - "null"
    type:
    - object
    - "null"
  node:
    additionalProperties: false
    properties:
      commandBurst:
        maximum: 1000000.0
        minimum: 1.0
        type:
        - integer
        - "null"
      commandsPerSecond:
        maximum: 1000000.0
        minimum: 1.0
        type:
        - integer
        - "null"
      drainDeadline:
        maxLength: 12
        type:
        - string
        - "null"
      featureLevel:
        maximum: 65535.0
        minimum: 1.0
        type:
        - integer
        - "null"
      image:
        maxLength: 512
        minLength: 1
        type:
        - string
        - "null"
      imagePullPolicy:
        enum:
        - Always
        - IfNotPresent
        - Never
        - null
        type:
        - string
        - "null"
      logFormat:
        enum:
        - text
        - json
        - null
        type:
        - string
        - "null"
      logLevel:
        enum:
        - error
        - warn
        - info
        - debug
        - trace
        - null
        type:
        - string
        - "null"
      maxConnections:
        maximum: 1000000.0
        minimum: 1.0
        type:
        - integer
        - "null"
      maxConnectionsPerAddress:
        maximum: 1000000.0
        minimum: 1.0
        type:
        - integer
        - "null"
      rebalanceRate:
        maximum: 10000.0
        minimum: 0.0
        type:
        - integer
        - "null"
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
            type:
            - object
            - "null"
          requests:
            additionalProperties:
              anyOf:
              - {}
              - {}
              pattern: >-
                ^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))))?$
            type:
            - object
            - "null"
        type:
        - object
        - "null"
      resumeWindow:
        maxLength: 12
        type:
        - string
        - "null"
      stopDelay:
        maxLength: 12
        type:
        - string
        - "null"
      workers:
        maximum: 64.0
        minimum: 1.0
        type:
        - integer
        - "null"
    type:
    - object
    - "null"
  paused:
    type:
    - boolean
    - "null"
  podTemplate:
    additionalProperties: false
    properties:
      metadata:
        additionalProperties: false
        properties:
          annotations:
            additionalProperties:
              type: string
            type:
            - object
            - "null"
          labels:
            additionalProperties:
              type: string
            type:
            - object
            - "null"
        type:
        - object
        - "null"
      spec:
        type:
        - object
        - "null"
    type:
    - object
    - "null"
  push:
    additionalProperties: false
    properties:
      allowedHosts:
        items:
          maxLength: 261
          type: string
        maxItems: 32
        type:
        - array
        - "null"
      allowedNetworks:
        items:
          maxLength: 64
          type: string
        maxItems: 32
        type:
        - array
        - "null"
      caFrom:
        additionalProperties: false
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
            type:
            - object
            - "null"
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
            type:
            - object
            - "null"
        type:
        - object
        - "null"
      contact:
        maxLength: 256
        minLength: 1
        type: string
    required:
    - contact
    type:
    - object
    - "null"
  replicas:
    format: int32
    minimum: 0.0
    type:
    - integer
    - "null"
  restore:
    additionalProperties: false
    properties:
      backup:
        maxLength: 200
        type:
        - string
        - "null"
      discard:
        items:
          maxLength: 200
          pattern: ^[-._a-zA-Z0-9]+$
          type: string
        maxItems: 20
        type:
        - array
        - "null"
      from:
        additionalProperties: false
        properties:
          s3:
            additionalProperties: false
            properties:
              bucket:
                maxLength: 255
                minLength: 1
                type: string
              caFrom:
                additionalProperties: false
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
                    type:
                    - object
                    - "null"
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
                    type:
                    - object
                    - "null"
                type:
                - object
                - "null"
              endpoint:
                maxLength: 512
                type:
                - string
                - "null"
              prefix:
                maxLength: 512
                type:
                - string
                - "null"
              region:
                maxLength: 100
                minLength: 1
                type:
                - string
                - "null"
              secretName:
                maxLength: 253
                minLength: 1
                type:
                - string
                - "null"
              serviceAccountName:
                maxLength: 253
                minLength: 1
                type:
                - string
                - "null"
              stsEndpoint:
                maxLength: 512
                type:
                - string
                - "null"
            required:
            - bucket
            type:
            - object
            - "null"
          volume:
            additionalProperties: false
            properties:
              claimName:
                maxLength: 253
                minLength: 1
                type: string
            required:
            - claimName
            type:
            - object
            - "null"
        type: object
      namespace:
        maxLength: 63
        pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
        type:
        - string
        - "null"
      optional:
        type:
        - boolean
        - "null"
      privateKeyFrom:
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
        type:
        - object
        - "null"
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
            type:
            - object
            - "null"
          requests:
            additionalProperties:
              anyOf:
              - {}
              - {}
              pattern: >-
                ^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))))?$
            type:
            - object
            - "null"
        type:
        - object
        - "null"
      room:
        maxLength: 63
        pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
        type:
        - string
        - "null"
      time:
        maxLength: 64
        type:
        - string
        - "null"
    required:
    - from
    type:
    - object
    - "null"
  service:
    additionalProperties: false
    properties:
      annotations:
        additionalProperties:
          type: string
        type:
        - object
        - "null"
      externalTrafficPolicy:
        enum:
        - Cluster
        - Local
        - null
        type:
        - string
        - "null"
      ipFamilies:
        items:
          enum:
          - IPv4
          - IPv6
          type: string
        maxItems: 2
        type:
        - array
        - "null"
      ipFamilyPolicy:
        enum:
        - SingleStack
        - PreferDualStack
        - RequireDualStack
        - null
        type:
        - string
        - "null"
      labels:
        additionalProperties:
          type: string
        type:
        - object
        - "null"
      loadBalancerClass:
        maxLength: 253
        minLength: 1
        type:
        - string
        - "null"
      loadBalancerSourceRanges:
        items:
          maxLength: 64
          type: string
        maxItems: 256
        type:
        - array
        - "null"
      nodePorts:
        additionalProperties: false
        properties:
          irc:
            maximum: 65535.0
            minimum: 1.0
            type:
            - integer
            - "null"
          ircs:
            maximum: 65535.0
            minimum: 1.0
            type:
            - integer
            - "null"
          web:
            maximum: 65535.0
            minimum: 1.0
            type:
            - integer
            - "null"
          webs:
            maximum: 65535.0
            minimum: 1.0
            type:
            - integer
            - "null"
        type:
        - object
        - "null"
      sessionAffinity:
        enum:
        - None
        - ClientIP
        - null
        type:
        - string
        - "null"
      type:
        enum:
        - ClusterIP
        - NodePort
        - LoadBalancer
        - null
        type:
        - string
        - "null"
    type:
    - object
    - "null"
  tcpRoute:
    additionalProperties: false
    properties:
      annotations:
        additionalProperties:
          type: string
        type: object
      enabled:
        type: boolean
      listener:
        enum:
        - irc
        - ircs
        - web
        - webs
      parentRefs:
        items:
          required:
          - name
          type: object
        type: array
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
      imagePullSecrets:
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
      timeoutSeconds:
        minimum: 1
        type: integer
    type: object
type: object
