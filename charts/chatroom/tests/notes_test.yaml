suite: notes after the installation
templates: [NOTES.txt]
release: {name: lounge, namespace: chat}
tests:
  - it: shows how to get three nodes if no node may fail
    set:
      mode: {stateful: {tolerate: {nodeFailures: 0}}}
    asserts:
      - matchRegexRaw:
          pattern: '--set mode.stateful.tolerate.nodeFailures=1 --set replicas=3'

  - it: does not remove nodes
    set:
      replicas: 5
      mode: {stateful: {tolerate: {nodeFailures: 0}}}
    asserts:
      - matchRegexRaw: {pattern: 'nodeFailures=1'}
      - notMatchRegexRaw: {pattern: 'replicas='}

  - it: is silent if a node may fail
    asserts:
      - notMatchRegexRaw: {pattern: nodeFailures}

  - it: is silent if the room is stateless
    set:
      mode: {stateless: {store: {managed: {}}}}
    asserts:
      - notMatchRegexRaw: {pattern: nodeFailures}

  - it: says that the autoscaler replaces replicas
    set:
      replicas: 0
      autoscaling: {maxReplicas: 5, connectionsPerNode: 100}
    asserts:
      - matchRegexRaw: {pattern: The value replicas has no effect}

  - it: is silent about replicas that have an effect
    set: {replicas: 0}
    asserts:
      - notMatchRegexRaw: {pattern: has no effect}

  - it: does not wait for a hibernated room to be ready
    set: {hibernated: true}
    asserts:
      - matchRegexRaw: {pattern: --for=condition=Hibernated}
