# A room of three nodes that replicate the log: if one of them fails, chat continues.
apiVersion: chatroom.dev/v1alpha1
kind: ChatRoom
metadata:
  name: forum
spec:
  chat:
    channels:
    - name: "#forum"
      topic: A majority remembers.
    motd: Welcome to the forum.
  mode:
    stateful:
      storage:
        size: 1Gi
      tolerate:
        nodeFailures: 1
  replicas: 3
