names:
- chat-node
arguments:
- names:
  - --config
  takes:
  - 1
  - 1
- names:
  - --data
  takes:
  - 1
  - 1
- names:
  - --irc
  takes:
  - 1
  - 1
- names:
  - --web
  takes:
  - 1
  - 1
- names:
  - --admin
  takes:
  - 1
  - 1
- names:
  - --any-address
  takes:
  - 1
  - 1
  env: CHAT_ANY_ADDRESS
- names:
  - --workers
  takes:
  - 1
  - 1
- names:
  - --network
  takes:
  - 1
  - 1
- names:
  - --accept-loss-of
  takes:
  - 1
  - 1
  env: CHAT_NODE_ACCEPT_LOSS_OF
- names:
  - --name
  takes:
  - 1
  - 1
  env: CHAT_NODE_NAME
- names:
  - --advertise
  takes:
  - 1
  - 1
  env: CHAT_NODE_ADVERTISE
- names:
  - --host
  takes:
  - 1
  - 1
  env: CHAT_NODE_HOST
- names:
  - --zone
  takes:
  - 1
  - 1
  env: CHAT_NODE_ZONE
- names:
  - --zones-first
  takes:
  - 1
  - 1
  env: CHAT_NODE_ZONES_FIRST
  values:
  - "true"
  - "false"
- names:
  - --removal-delay
  takes:
  - 1
  - 1
  env: CHAT_NODE_REMOVAL_DELAY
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
  - check
  arguments:
  - names:
    - "1"
    required: true
    takes:
    - 1
    - 1
  - names:
    - --tls
    takes:
    - 0
    - 0
    default: "false"
  - names:
    - --trust
    takes:
    - 1
    - 1
  - names:
    - --name
    takes:
    - 1
    - 1
  - names:
    - --channel
    takes:
    - 1
    - 1
    default: "#check"
  - names:
    - --timeout
    takes:
    - 1
    - 1
    default: "10"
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
    - "1"
    required: true
    takes:
    - 1
    - 1
  - names:
    - --to
    required: true
    takes:
    - 1
    - 1
  - names:
    - --label
    takes:
    - 1
    - 1
  - names:
    - --recipient
    takes:
    - 1
    - 1
    repeats: true
  - names:
    - --recipients-file
    takes:
    - 1
    - 1
    repeats: true
  - names:
    - --certificates
    takes:
    - 1
    - 1
  - names:
    - --name
    takes:
    - 1
    - 1
  - names:
    - --keep
    takes:
    - 1
    - 1
  - names:
    - --keep-for
    takes:
    - 1
    - 1
  - names:
    - --wait
    takes:
    - 1
    - 1
    default: 0s
  - names:
    - --report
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
  - archive
  arguments:
  - names:
    - "1"
    required: true
    takes:
    - 1
    - 1
  - names:
    - --to
    required: true
    takes:
    - 1
    - 1
  - names:
    - --label
    takes:
    - 1
    - 1
  - names:
    - --recipient
    takes:
    - 1
    - 1
    repeats: true
  - names:
    - --recipients-file
    takes:
    - 1
    - 1
    repeats: true
  - names:
    - --certificates
    takes:
    - 1
    - 1
  - names:
    - --name
    takes:
    - 1
    - 1
  - names:
    - --max-lag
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
    - --from
    required: true
    takes:
    - 1
    - 1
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
    - --search-root
    takes:
    - 1
    - 1
    env: CHAT_BACKUPS_SEARCH_ROOT
  - names:
    - --help
    - -h
    takes:
    - 0
    - 0
- names:
  - restore
  arguments:
  - names:
    - --from
    required: true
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
    - --own-backups
    takes:
    - 1
    - 1
    env: CHAT_RESTORE_OWN_BACKUPS
  - names:
    - --dry-run
    takes:
    - 0
    - 0
    default: "false"
  - names:
    - --if-empty
    takes:
    - 0
    - 0
    default: "false"
  - names:
    - --optional
    takes:
    - 0
    - 0
    default: "false"
  - names:
    - --without-history
    takes:
    - 0
    - 0
    default: "false"
  - names:
    - --private-key-file
    - --identity
    takes:
    - 1
    - 1
  - names:
    - --wait
    takes:
    - 1
    - 1
    default: 0s
  - names:
    - --report
    takes:
    - 1
    - 1
  - names:
    - --config
    takes:
    - 1
    - 1
  - names:
    - --data
    takes:
    - 1
    - 1
  - names:
    - --network
    takes:
    - 1
    - 1
  - names:
    - --name
    takes:
    - 1
    - 1
    env: CHAT_NODE_NAME
  - names:
    - --advertise
    takes:
    - 1
    - 1
    env: CHAT_NODE_ADVERTISE
  - names:
    - --host
    takes:
    - 1
    - 1
    env: CHAT_NODE_HOST
  - names:
    - --zone
    takes:
    - 1
    - 1
    env: CHAT_NODE_ZONE
  - names:
    - --zones-first
    takes:
    - 1
    - 1
    env: CHAT_NODE_ZONES_FIRST
    values:
    - "true"
    - "false"
  - names:
    - --removal-delay
    takes:
    - 1
    - 1
    env: CHAT_NODE_REMOVAL_DELAY
  - names:
    - --help
    - -h
    takes:
    - 0
    - 0
- names:
  - restore-history
  arguments:
  - names:
    - "1"
    required: true
    takes:
    - 1
    - 18446744073709551615
    repeats: true
  - names:
    - --from
    required: true
    takes:
    - 1
    - 1
  - names:
    - --private-key-file
    - --identity
    takes:
    - 1
    - 1
  - names:
    - --certificates
    takes:
    - 1
    - 1
  - names:
    - --name
    takes:
    - 1
    - 1
  - names:
    - --wait
    takes:
    - 1
    - 1
    default: 1m
  - names:
    - --report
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
  - hash-password
  arguments:
  - names:
    - --help
    - -h
    takes:
    - 0
    - 0
- names:
  - rescue
  arguments:
  - names:
    - "1"
    required: true
    takes:
    - 1
    - 1
  - names:
    - --member
    takes:
    - 1
    - 1
  - names:
    - --gives-up
    takes:
    - 1
    - 1
  - names:
    - --help
    - -h
    takes:
    - 0
    - 0
