# Every field of a store in NATS JetStream.
apiVersion: chatroom.dev/v1alpha1
kind: ChatRoom
metadata:
  name: dock
spec:
  replicas: 2
  mode:
    stateless:
      store:
        jetstream:
          urlFrom: {secretKeyRef: {name: dock-nats, key: url}}
          caFrom: {configMapKeyRef: {name: dock-ca, key: ca.crt}}
          credentialsFrom: {secretKeyRef: {name: dock-nats, key: room.creds}}
          replicas: 1
  files:
    publicUrl: https://dock.example.org
    s3:
      bucket: dock-files
      secretName: dock-files
      caFrom: {secretKeyRef: {name: dock-s3, key: ca.crt}}
  restore:
    from:
      volume: {claimName: dock-backups}
    backup: 20261225T030000Z-5f3a9c1e-id_1a2b3c4d.tar.gz
    time: latest
