# Every field that a stateless room has beside those that all rooms have; its store is one that the operator runs.
apiVersion: chatroom.dev/v1alpha1
kind: ChatRoom
metadata:
  name: fair
spec:
  replicas: 2
  mode:
    stateless:
      shards: 2
      store:
        managed: {size: 2Gi, className: fast}
