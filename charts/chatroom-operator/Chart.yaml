apiVersion: v2
name: chatroom-operator
description: Operator that runs ChatRoom resources. Install chatroom-operator-crds first.
type: application
version: 0.8.0
appVersion: 0.8.0
kubeVersion: ">=1.30.0-0"
