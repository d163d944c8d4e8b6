names:
- chatctl
needsSubcommand: true
arguments:
- names:
  - --help
  - -h
  takes:
  - 0
  - 0
- names:
  - --version
  - -V
  takes:
  - 0
  - 0
commands:
- names:
  - status
  arguments:
  - names:
    - --output
    - -o
    takes:
    - 1
    - 1
    default: text
    values:
    - text
    - json
  - names:
    - "1"
    required: true
    takes:
    - 1
    - 1
  - names:
    - --namespace
    - -n
    takes:
    - 1
    - 1
  - names:
    - --kubeconfig
    takes:
    - 1
    - 1
  - names:
    - --context
    takes:
    - 1
    - 1
  - names:
    - --cluster
    takes:
    - 1
    - 1
  - names:
    - --user
    takes:
    - 1
    - 1
  - names:
    - --server
    - -s
    takes:
    - 1
    - 1
  - names:
    - --token
    takes:
    - 1
    - 1
  - names:
    - --client-certificate
    takes:
    - 1
    - 1
  - names:
    - --client-key
    takes:
    - 1
    - 1
  - names:
    - --as
    takes:
    - 1
    - 1
  - names:
    - --as-group
    takes:
    - 1
    - 1
    repeats: true
  - names:
    - --as-uid
    takes:
    - 1
    - 1
  - names:
    - --certificate-authority
    takes:
    - 1
    - 1
  - names:
    - --tls-server-name
    takes:
    - 1
    - 1
  - names:
    - --insecure-skip-tls-verify
    takes:
    - 0
    - 1
    values:
    - "true"
    - "false"
  - names:
    - --request-timeout
    takes:
    - 1
    - 1
    default: 30s
  - names:
    - --help
    - -h
    takes:
    - 0
    - 0
- names:
  - backup
  arguments:
  - names:
    - --output
    - -o
    takes:
    - 1
    - 1
    default: text
    values:
    - text
    - json
  - names:
    - "1"
    required: true
    takes:
    - 1
    - 1
  - names:
    - --wait
    takes:
    - 0
    - 1
    default: "true"
    values:
    - "true"
    - "false"
  - names:
    - --no-wait
    takes:
    - 0
    - 0
    default: "false"
  - names:
    - --timeout
    takes:
    - 1
    - 1
  - names:
    - --namespace
    - -n
    takes:
    - 1
    - 1
  - names:
    - --kubeconfig
    takes:
    - 1
    - 1
  - names:
    - --context
    takes:
    - 1
    - 1
  - names:
    - --cluster
    takes:
    - 1
    - 1
  - names:
    - --user
    takes:
    - 1
    - 1
  - names:
    - --server
    - -s
    takes:
    - 1
    - 1
  - names:
    - --token
    takes:
    - 1
    - 1
  - names:
    - --client-certificate
    takes:
    - 1
    - 1
  - names:
    - --client-key
    takes:
    - 1
    - 1
  - names:
    - --as
    takes:
    - 1
    - 1
  - names:
    - --as-group
    takes:
    - 1
    - 1
    repeats: true
  - names:
    - --as-uid
    takes:
    - 1
    - 1
  - names:
    - --certificate-authority
    takes:
    - 1
    - 1
  - names:
    - --tls-server-name
    takes:
    - 1
    - 1
  - names:
    - --insecure-skip-tls-verify
    takes:
    - 0
    - 1
    values:
    - "true"
    - "false"
  - names:
    - --request-timeout
    takes:
    - 1
    - 1
    default: 30s
  - names:
    - --help
    - -h
    takes:
    - 0
    - 0
- names:
  - backups
  arguments:
  - names:
    - --output
    - -o
    takes:
    - 1
    - 1
    default: text
    values:
    - text
    - json
  - names:
    - --timeout
    takes:
    - 1
    - 1
    default: 5m
  - names:
    - --image
    takes:
    - 1
    - 1
  - names:
    - --image-pull-secret
    takes:
    - 1
    - 1
    repeats: true
  - names:
    - "1"
    takes:
    - 1
    - 1
  - names:
    - --filename
    - -f
    takes:
    - 1
    - 1
  - names:
    - --restore-source
    takes:
    - 0
    - 0
    default: "false"
  - names:
    - --from-namespace
    takes:
    - 1
    - 1
  - names:
    - --from-room
    takes:
    - 1
    - 1
  - names:
    - --claim
    takes:
    - 1
    - 1
  - names:
    - --bucket
    takes:
    - 1
    - 1
  - names:
    - --prefix
    takes:
    - 1
    - 1
  - names:
    - --endpoint
    takes:
    - 1
    - 1
  - names:
    - --region
    takes:
    - 1
    - 1
  - names:
    - --secret
    takes:
    - 1
    - 1
  - names:
    - --service-account
    takes:
    - 1
    - 1
  - names:
    - --sts-endpoint
    takes:
    - 1
    - 1
  - names:
    - --ca-from
    takes:
    - 1
    - 1
  - names:
    - --namespace
    - -n
    takes:
    - 1
    - 1
  - names:
    - --kubeconfig
    takes:
    - 1
    - 1
  - names:
    - --context
    takes:
    - 1
    - 1
  - names:
    - --cluster
    takes:
    - 1
    - 1
  - names:
    - --user
    takes:
    - 1
    - 1
  - names:
    - --server
    - -s
    takes:
    - 1
    - 1
  - names:
    - --token
    takes:
    - 1
    - 1
  - names:
    - --client-certificate
    takes:
    - 1
    - 1
  - names:
    - --client-key
    takes:
    - 1
    - 1
  - names:
    - --as
    takes:
    - 1
    - 1
  - names:
    - --as-group
    takes:
    - 1
    - 1
    repeats: true
  - names:
    - --as-uid
    takes:
    - 1
    - 1
  - names:
    - --certificate-authority
    takes:
    - 1
    - 1
  - names:
    - --tls-server-name
    takes:
    - 1
    - 1
  - names:
    - --insecure-skip-tls-verify
    takes:
    - 0
    - 1
    values:
    - "true"
    - "false"
  - names:
    - --request-timeout
    takes:
    - 1
    - 1
    default: 30s
  - names:
    - --help
    - -h
    takes:
    - 0
    - 0
- names:
  - verify
  arguments:
  - names:
    - --output
    - -o
    takes:
    - 1
    - 1
    default: text
    values:
    - text
    - json
  - names:
    - --backup
    takes:
    - 1
    - 1
  - names:
    - --time
    takes:
    - 1
    - 1
  - names:
    - --discard
    takes:
    - 1
    - 1
    repeats: true
  - names:
    - --private-key-secret
    takes:
    - 1
    - 1
  - names:
    - --memory-limit
    takes:
    - 1
    - 1
  - names:
    - --timeout
    takes:
    - 1
    - 1
    default: 1h
  - names:
    - --image
    takes:
    - 1
    - 1
  - names:
    - --image-pull-secret
    takes:
    - 1
    - 1
    repeats: true
  - names:
    - "1"
    takes:
    - 1
    - 1
  - names:
    - --filename
    - -f
    takes:
    - 1
    - 1
  - names:
    - --restore-source
    takes:
    - 0
    - 0
    default: "false"
  - names:
    - --from-namespace
    takes:
    - 1
    - 1
  - names:
    - --from-room
    takes:
    - 1
    - 1
  - names:
    - --claim
    takes:
    - 1
    - 1
  - names:
    - --bucket
    takes:
    - 1
    - 1
  - names:
    - --prefix
    takes:
    - 1
    - 1
  - names:
    - --endpoint
    takes:
    - 1
    - 1
  - names:
    - --region
    takes:
    - 1
    - 1
  - names:
    - --secret
    takes:
    - 1
    - 1
  - names:
    - --service-account
    takes:
    - 1
    - 1
  - names:
    - --sts-endpoint
    takes:
    - 1
    - 1
  - names:
    - --ca-from
    takes:
    - 1
    - 1
  - names:
    - --namespace
    - -n
    takes:
    - 1
    - 1
  - names:
    - --kubeconfig
    takes:
    - 1
    - 1
  - names:
    - --context
    takes:
    - 1
    - 1
  - names:
    - --cluster
    takes:
    - 1
    - 1
  - names:
    - --user
    takes:
    - 1
    - 1
  - names:
    - --server
    - -s
    takes:
    - 1
    - 1
  - names:
    - --token
    takes:
    - 1
    - 1
  - names:
    - --client-certificate
    takes:
    - 1
    - 1
  - names:
    - --client-key
    takes:
    - 1
    - 1
  - names:
    - --as
    takes:
    - 1
    - 1
  - names:
    - --as-group
    takes:
    - 1
    - 1
    repeats: true
  - names:
    - --as-uid
    takes:
    - 1
    - 1
  - names:
    - --certificate-authority
    takes:
    - 1
    - 1
  - names:
    - --tls-server-name
    takes:
    - 1
    - 1
  - names:
    - --insecure-skip-tls-verify
    takes:
    - 0
    - 1
    values:
    - "true"
    - "false"
  - names:
    - --request-timeout
    takes:
    - 1
    - 1
    default: 30s
  - names:
    - --help
    - -h
    takes:
    - 0
    - 0
- names:
  - restart
  arguments:
  - names:
    - --output
    - -o
    takes:
    - 1
    - 1
    default: text
    values:
    - text
    - json
  - names:
    - "1"
    required: true
    takes:
    - 1
    - 1
  - names:
    - --wait
    takes:
    - 0
    - 1
    default: "true"
    values:
    - "true"
    - "false"
  - names:
    - --no-wait
    takes:
    - 0
    - 0
    default: "false"
  - names:
    - --timeout
    takes:
    - 1
    - 1
  - names:
    - --namespace
    - -n
    takes:
    - 1
    - 1
  - names:
    - --kubeconfig
    takes:
    - 1
    - 1
  - names:
    - --context
    takes:
    - 1
    - 1
  - names:
    - --cluster
    takes:
    - 1
    - 1
  - names:
    - --user
    takes:
    - 1
    - 1
  - names:
    - --server
    - -s
    takes:
    - 1
    - 1
  - names:
    - --token
    takes:
    - 1
    - 1
  - names:
    - --client-certificate
    takes:
    - 1
    - 1
  - names:
    - --client-key
    takes:
    - 1
    - 1
  - names:
    - --as
    takes:
    - 1
    - 1
  - names:
    - --as-group
    takes:
    - 1
    - 1
    repeats: true
  - names:
    - --as-uid
    takes:
    - 1
    - 1
  - names:
    - --certificate-authority
    takes:
    - 1
    - 1
  - names:
    - --tls-server-name
    takes:
    - 1
    - 1
  - names:
    - --insecure-skip-tls-verify
    takes:
    - 0
    - 1
    values:
    - "true"
    - "false"
  - names:
    - --request-timeout
    takes:
    - 1
    - 1
    default: 30s
  - names:
    - --help
    - -h
    takes:
    - 0
    - 0
- names:
  - report
  arguments:
  - names:
    - --output
    - -o
    takes:
    - 1
    - 1
    default: text
    values:
    - text
    - json
  - names:
    - "1"
    required: true
    takes:
    - 1
    - 1
  - names:
    - --file
    - -f
    takes:
    - 1
    - 1
  - names:
    - --tail
    takes:
    - 1
    - 1
    default: "5000"
  - names:
    - --namespace
    - -n
    takes:
    - 1
    - 1
  - names:
    - --kubeconfig
    takes:
    - 1
    - 1
  - names:
    - --context
    takes:
    - 1
    - 1
  - names:
    - --cluster
    takes:
    - 1
    - 1
  - names:
    - --user
    takes:
    - 1
    - 1
  - names:
    - --server
    - -s
    takes:
    - 1
    - 1
  - names:
    - --token
    takes:
    - 1
    - 1
  - names:
    - --client-certificate
    takes:
    - 1
    - 1
  - names:
    - --client-key
    takes:
    - 1
    - 1
  - names:
    - --as
    takes:
    - 1
    - 1
  - names:
    - --as-group
    takes:
    - 1
    - 1
    repeats: true
  - names:
    - --as-uid
    takes:
    - 1
    - 1
  - names:
    - --certificate-authority
    takes:
    - 1
    - 1
  - names:
    - --tls-server-name
    takes:
    - 1
    - 1
  - names:
    - --insecure-skip-tls-verify
    takes:
    - 0
    - 1
    values:
    - "true"
    - "false"
  - names:
    - --request-timeout
    takes:
    - 1
    - 1
    default: 30s
  - names:
    - --help
    - -h
    takes:
    - 0
    - 0
- names:
  - experiment
  needsSubcommand: true
  arguments:
  - names:
    - --help
    - -h
    takes:
    - 0
    - 0
  commands:
  - names:
    - run
    arguments:
    - names:
      - "1"
      required: true
      takes:
      - 1
      - 1
    - names:
      - --out
      takes:
      - 1
      - 1
      default: experiment
    - names:
      - --chat-node
      takes:
      - 1
      - 1
    - names:
      - --help
      - -h
      takes:
      - 0
      - 0
  - names:
    - calibrate
    arguments:
    - names:
      - "1"
      required: true
      takes:
      - 1
      - 1
    - names:
      - --arm
      takes:
      - 1
      - 1
    - names:
      - --chat-node
      takes:
      - 1
      - 1
    - names:
      - --help
      - -h
      takes:
      - 0
      - 0
  - names:
    - simulate
    arguments:
    - names:
      - "1"
      required: true
      takes:
      - 1
      - 1
    - names:
      - --out
      takes:
      - 1
      - 1
      default: simulation
    - names:
      - --measured
      takes:
      - 1
      - 1
    - names:
      - --node-start
      takes:
      - 1
      - 1
    - names:
      - --help
      - -h
      takes:
      - 0
      - 0
  - names:
    - manifest
    arguments:
    - names:
      - "1"
      required: true
      takes:
      - 1
      - 1
    - names:
      - --help
      - -h
      takes:
      - 0
      - 0
  - names:
    - job
    arguments:
    - names:
      - --experiment
      required: true
      takes:
      - 1
      - 1
      env: EXPERIMENT
    - names:
      - --job
      required: true
      takes:
      - 1
      - 1
      env: JOB
    - names:
      - --generation
      required: true
      takes:
      - 1
      - 1
      env: GENERATION
    - names:
      - --namespace
      required: true
      takes:
      - 1
      - 1
      env: POD_NAMESPACE
    - names:
      - --help
      - -h
      takes:
      - 0
      - 0
  - names:
    - compare
    arguments:
    - names:
      - "1"
      required: true
      takes:
      - 1
      - 1
    - names:
      - "2"
      required: true
      takes:
      - 1
      - 1
    - names:
      - --help
      - -h
      takes:
      - 0
      - 0
  - names:
    - report
    arguments:
    - names:
      - "1"
      required: true
      takes:
      - 1
      - 1
    - names:
      - --help
      - -h
      takes:
      - 0
      - 0
