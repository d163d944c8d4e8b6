names:
- operator
arguments:
- names:
  - --default-node-image
  takes:
  - 1
  - 1
  env: DEFAULT_NODE_IMAGE
- names:
  - --store-image
  takes:
  - 1
  - 1
  env: STORE_IMAGE
  default: docker.io/valkey/valkey:8-alpine
- names:
  - --experiment-image
  takes:
  - 1
  - 1
  env: EXPERIMENT_IMAGE
- names:
  - --experiment-role
  takes:
  - 1
  - 1
  env: EXPERIMENT_ROLE
  default: chatroom-operator-experiments
- names:
  - --rollout-concurrency
  takes:
  - 1
  - 1
  env: ROLLOUT_CONCURRENCY
  default: "1"
- names:
  - --rollout-pause
  takes:
  - 1
  - 1
  env: ROLLOUT_PAUSE
  default: 0s
- names:
  - --feature-level
  takes:
  - 1
  - 1
  env: FEATURE_LEVEL
- names:
  - --image-pull-secret
  takes:
  - 1
  - 1
  repeats: true
  env: IMAGE_PULL_SECRETS
- names:
  - --cluster-assigns-users
  takes:
  - 1
  - 1
  env: CLUSTER_ASSIGNS_USERS
  values:
  - "true"
  - "false"
- names:
  - --watch-namespace
  takes:
  - 1
  - 1
  repeats: true
  env: WATCH_NAMESPACE
- names:
  - --namespace
  takes:
  - 1
  - 1
  env: POD_NAMESPACE
  default: chatroom-system
- names:
  - --installation
  takes:
  - 1
  - 1
  env: INSTALLATION
  default: chatroom-operator
- names:
  - --identity
  takes:
  - 1
  - 1
  env: POD_NAME
  default: chatroom-operator-outside
- names:
  - --label-standby
  takes:
  - 0
  - 0
  env: LABEL_STANDBY
  default: "false"
- names:
  - --listen
  takes:
  - 1
  - 1
  env: LISTEN
  default: "[::]:8080"
- names:
  - --log
  takes:
  - 1
  - 1
  env: LOG
  default: info
- names:
  - --log-format
  takes:
  - 1
  - 1
  env: LOG_FORMAT
  default: text
  values:
  - text
  - json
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
  - run
  arguments:
  - names:
    - --default-node-image
    takes:
    - 1
    - 1
    env: DEFAULT_NODE_IMAGE
  - names:
    - --store-image
    takes:
    - 1
    - 1
    env: STORE_IMAGE
    default: docker.io/valkey/valkey:8-alpine
  - names:
    - --experiment-image
    takes:
    - 1
    - 1
    env: EXPERIMENT_IMAGE
  - names:
    - --experiment-role
    takes:
    - 1
    - 1
    env: EXPERIMENT_ROLE
    default: chatroom-operator-experiments
  - names:
    - --rollout-concurrency
    takes:
    - 1
    - 1
    env: ROLLOUT_CONCURRENCY
    default: "1"
  - names:
    - --rollout-pause
    takes:
    - 1
    - 1
    env: ROLLOUT_PAUSE
    default: 0s
  - names:
    - --feature-level
    takes:
    - 1
    - 1
    env: FEATURE_LEVEL
  - names:
    - --image-pull-secret
    takes:
    - 1
    - 1
    repeats: true
    env: IMAGE_PULL_SECRETS
  - names:
    - --cluster-assigns-users
    takes:
    - 1
    - 1
    env: CLUSTER_ASSIGNS_USERS
    values:
    - "true"
    - "false"
  - names:
    - --watch-namespace
    takes:
    - 1
    - 1
    repeats: true
    env: WATCH_NAMESPACE
  - names:
    - --namespace
    takes:
    - 1
    - 1
    env: POD_NAMESPACE
    default: chatroom-system
  - names:
    - --installation
    takes:
    - 1
    - 1
    env: INSTALLATION
    default: chatroom-operator
  - names:
    - --identity
    takes:
    - 1
    - 1
    env: POD_NAME
    default: chatroom-operator-outside
  - names:
    - --label-standby
    takes:
    - 0
    - 0
    env: LABEL_STANDBY
    default: "false"
  - names:
    - --listen
    takes:
    - 1
    - 1
    env: LISTEN
    default: "[::]:8080"
  - names:
    - --log
    takes:
    - 1
    - 1
    env: LOG
    default: info
  - names:
    - --log-format
    takes:
    - 1
    - 1
    env: LOG_FORMAT
    default: text
    values:
    - text
    - json
  - names:
    - --help
    - -h
    takes:
    - 0
    - 0
- names:
  - generate
  arguments:
  - names:
    - --out
    takes:
    - 1
    - 1
    default: '.'
  - names:
    - --check
    takes:
    - 0
    - 0
    default: "false"
  - names:
    - --help
    - -h
    takes:
    - 0
    - 0
