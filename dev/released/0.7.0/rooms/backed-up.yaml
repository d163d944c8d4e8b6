# A room with nightly backups and continuous log archiving to S3.
apiVersion: chatroom.dev/v1alpha1
kind: ChatRoom
metadata:
  name: archive
spec:
  backup:
    archive:
      maxLag: 30s
    keep: 14
    schedule: 0 3 * * *
    to:
      s3:
        bucket: chat-backups
        region: eu-central-1
        secretName: chat-backups
  chat:
    channels:
    - name: "#archive"
    history:
      maxAge: 365d
      maxBytes: 1Gi
      maxMessages: 1000000
  mode:
    stateful:
      storage:
        size: 2Gi
