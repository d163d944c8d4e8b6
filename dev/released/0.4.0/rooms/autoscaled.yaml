# A room that grows and shrinks with the number of its clients. Here 5,000 connections fill a node.
apiVersion: chatroom.dev/v1alpha1
kind: ChatRoom
metadata:
  name: arena
spec:
  autoscaling:
    connectionsPerNode: 5000
    headroomPercent: 20
    maxReplicas: 20
    minReplicas: 2
  chat:
    channels:
    - name: "#arena"
      topic: There is room for everybody.
    motd: Welcome to the arena.
  mode:
    stateless:
      store:
        managed: {}
