suite: the charts as dependencies
templates:
  - charts/chatroom/templates/chatroom.yaml
  - charts/chatroom-operator/templates/deployment.yaml
release: {name: chat}
tests:
  - it: runs the stateless room that the parent's values ask for
    template: charts/chatroom/templates/chatroom.yaml
    asserts:
      - equal: {path: spec.mode, value: {stateless: {store: {managed: {retain: Retain}}}}}

  - it: lets users of the parent choose the other mode
    template: charts/chatroom/templates/chatroom.yaml
    set:
      chatroom.mode: {stateless: null, stateful: {tolerate: {nodeFailures: 1}}}
    asserts:
      - equal: {path: spec.mode.stateful.tolerate.nodeFailures, value: 1}
      - notExists: {path: spec.mode.stateless}

  - it: uses the parent's global registry
    template: charts/chatroom-operator/templates/deployment.yaml
    set:
      global.imageRegistry: mirror.example.org
    asserts:
      - equal:
          path: "spec.template.spec.containers[0].image"
          value: mirror.example.org/chat/operator:0.8.0
