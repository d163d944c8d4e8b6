apiVersion: v2
name: chatroom-operator-crds
description: CustomResourceDefinitions of chatroom-operator. Uninstalling the release keeps them, and with them every room.
type: application
version: 0.8.0
appVersion: 0.8.0
kubeVersion: ">=1.30.0-0"
