# A three-node room that tolerates one node failure. For a single node, create it with `nodeFailures: 0`.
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
        nodeFailures: 1
