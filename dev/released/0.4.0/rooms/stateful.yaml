# A room of five nodes, any two of which may fail: each message is on the volumes of three.
apiVersion: chatroom.dev/v1alpha1
kind: ChatRoom
metadata:
  name: forum
spec:
  chat:
    channels:
    - name: "#forum"
      topic: A majority remembers.
    history:
      maxAge: 365d
      maxBytes: 1Gi
      maxMessages: 1000000
    motd: Welcome to the forum.
  mode:
    stateful:
      storage:
        size: 2Gi
      tolerate:
        nodeFailures: 2
  replicas: 5
