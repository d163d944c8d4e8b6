# A room of three stateless nodes, for evaluation. The log is in a store that the operator runs.
apiVersion: chatroom.dev/v1alpha1
kind: ChatRoom
metadata:
  name: plaza
spec:
  chat:
    channels:
    - name: "#plaza"
      topic: Any node will do.
    motd: Welcome to the plaza.
  mode:
    stateless:
      store:
        managed: {}
  replicas: 3
