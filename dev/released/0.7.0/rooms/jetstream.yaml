# A room of stateless nodes with its log in NATS JetStream, on three servers.
apiVersion: chatroom.dev/v1alpha1
kind: ChatRoom
metadata:
  name: harbor
spec:
  chat:
    channels:
    - name: "#harbor"
      topic: Ships and weather
    history:
      maxAge: 365d
      maxBytes: 1Gi
      maxMessages: 1000000
  mode:
    stateless:
      store:
        jetstream:
          replicas: 3
          urlFrom:
            secretKeyRef:
              key: url
              name: harbor-nats
  replicas: 2
