# A room that scales with the number of clients, with a target of 5,000 connections per node.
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
