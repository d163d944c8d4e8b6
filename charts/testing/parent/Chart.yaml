apiVersion: v2
name: parent
description: A chart with ours as dependencies, for tests only.
version: 0.4.0
dependencies:
  - name: chatroom
    version: 0.4.0
  - name: chatroom-operator
    version: 0.4.0
