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
    motd: Welcome to the forum.
  mode:
    stateful:
      storage:
        size: 1Gi
      tolerate:
        nodeFailures: 2
  replicas: 5
