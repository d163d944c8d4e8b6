apiVersion: v2
name: parent
description: A chart with ours as optional dependencies, for tests only.
version: 0.8.0
dependencies:
  - {name: chatroom-operator-crds, version: 0.8.0, condition: chatroom-operator-crds.enabled}
  - {name: chatroom-operator, version: 0.8.0, condition: chatroom-operator.enabled}
  - {name: chatroom, version: 0.8.0, condition: chatroom.enabled}
  - {name: chatroom, version: 0.8.0, condition: support.enabled, alias: support}
