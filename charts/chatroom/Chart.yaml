apiVersion: v2
name: chatroom
description: One chat room, run by chatroom-operator.
type: application
version: 0.8.0
appVersion: 0.8.0
kubeVersion: ">=1.30.0-0"
