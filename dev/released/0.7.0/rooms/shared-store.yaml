# A room of stateless nodes. The log is in your own Valkey or Redis, whose URL is in a Secret.
apiVersion: chatroom.dev/v1alpha1
kind: ChatRoom
metadata:
  name: market
spec:
  chat:
    channels:
    - name: "#market"
      topic: Buy and sell
  mode:
    stateless:
      shards: 8
      store:
        valkey:
          caFrom:
            configMapKeyRef:
              key: ca.crt
              name: market-store-ca
          urlFrom:
            secretKeyRef:
              key: url
              name: market-store
  node:
    resources:
      limits:
        memory: 512Mi
      requests:
        cpu: 200m
        memory: 128Mi
  replicas: 3
