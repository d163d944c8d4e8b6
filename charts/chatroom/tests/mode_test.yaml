suite: mode of the room
templates: [chatroom.yaml]
release: {name: lounge}
tests:
  - it: is stateful and tolerates a failure by default
    asserts:
      - equal:
          path: spec.mode
          value: {stateful: {shards: 4, tolerate: {nodeFailures: 1}, storage: {size: 1Gi, retain: Retain}}}

  - it: has a single node if no node may fail
    set:
      mode: {stateful: {tolerate: {nodeFailures: 0}}}
    asserts:
      - equal: {path: spec.mode.stateful.tolerate.nodeFailures, value: 0}

  - it: adds these defaults to a stateful mode that sets only some fields
    set:
      mode: {stateful: {tolerate: {nodeFailures: 2}, storage: {className: fast}}}
    asserts:
      - equal:
          path: spec.mode.stateful
          value: {shards: 4, tolerate: {nodeFailures: 2}, storage: {size: 1Gi, retain: Retain, className: fast}}

  - it: leaves a field that is null to the CustomResourceDefinition
    set:
      mode: {stateful: {shards: null, tolerate: null, storage: {size: null}}}
    asserts:
      - equal:
          path: spec.mode
          value: {stateful: {storage: {retain: Retain}}}

  - it: is stateless if only that is set
    set:
      mode: {stateless: {store: {managed: {}}}}
    asserts:
      - equal:
          path: spec.mode
          value: {stateless: {store: {managed: {retain: Retain}}}}

  - it: deletes a managed store with the room on request
    set:
      mode: {stateless: {store: {managed: {retain: Delete}}}}
    asserts:
      - equal: {path: spec.mode.stateless.store.managed.retain, value: Delete}

  - it: adds nothing to an external store
    set:
      mode: {stateless: {store: {valkey: {urlFrom: {secretKeyRef: {name: store, key: url}}}}}}
    asserts:
      - equal:
          path: spec.mode.stateless.store
          value: {valkey: {urlFrom: {secretKeyRef: {name: store, key: url}}}}

  - it: is stateless if stateful is null
    set:
      mode: {stateful: null, stateless: {shards: 8, store: {managed: {size: 2Gi}}}}
    asserts:
      - equal:
          path: spec.mode
          value: {stateless: {shards: 8, store: {managed: {size: 2Gi, retain: Retain}}}}

  - it: refuses both
    set:
      mode: {stateful: {shards: 4}, stateless: {store: {managed: {}}}}
    asserts:
      - failedTemplate:
          errorMessage: "room lounge: mode.stateful and mode.stateless are both set. Remove one of them, or set it to null"
