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
