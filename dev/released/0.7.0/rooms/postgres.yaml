# A room of stateless nodes with its log in a PostgreSQL database that CloudNativePG manages.
apiVersion: chatroom.dev/v1alpha1
kind: ChatRoom
metadata:
  name: forum
spec:
  chat:
    channels:
    - name: "#forum"
      topic: Questions and answers
    history:
      maxAge: 365d
      maxBytes: 1Gi
      maxMessages: 1000000
  mode:
    stateless:
      store:
        postgres:
          caFrom:
            secretKeyRef:
              key: ca.crt
              name: forum-db-ca
          urlFrom:
            secretKeyRef:
              key: uri
              name: forum-db-app
  replicas: 2
