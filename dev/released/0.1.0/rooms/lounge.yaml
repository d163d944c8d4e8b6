# The smallest room: one node, its log on a volume of its own.
apiVersion: chatroom.dev/v1alpha1
kind: ChatRoom
metadata:
  name: lounge
spec:
  chat:
    channels:
    - name: "#lounge"
      topic: Come in, sit down.
    motd: Welcome to the lounge.
  mode:
    stateful:
      tolerate:
        nodeFailures: 0
  replicas: 1
