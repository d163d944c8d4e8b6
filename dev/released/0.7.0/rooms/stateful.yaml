# A five-node room that tolerates two node failures. Each message is stored on at least three volumes.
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
