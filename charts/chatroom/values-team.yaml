# The recommended room for a team: three nodes, accounts, channels that last, file uploads,
# push notifications, nightly backups with a log archive, and a webhook for alerts. Run it on a different cluster than
# the one whose alerts it receives.
#
# The same file and Secrets also recover the room after the loss of its cluster: see docs/data/restore.md.
#
# Set your own buckets, region and contact at the end of this file. Put the credentials for backups into the variables
# AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, and separate credentials for files into FILES_ACCESS_KEY_ID and
# FILES_SECRET_ACCESS_KEY. Then create the Secrets and the room:
#
#   ANN_PASSWORD=$(openssl rand -hex 12)
#   HOOK_TOKEN=$(openssl rand -hex 24)
#   kubectl create secret generic team-accounts --from-literal "ann=$ANN_PASSWORD"
#   kubectl create secret generic team-hooks --from-literal "alertmanager=$HOOK_TOKEN"
#   kubectl create secret generic team-files \
#     --from-literal "AWS_ACCESS_KEY_ID=$FILES_ACCESS_KEY_ID" \
#     --from-literal "AWS_SECRET_ACCESS_KEY=$FILES_SECRET_ACCESS_KEY"
#   kubectl create secret generic team-backups \
#     --from-literal "AWS_ACCESS_KEY_ID=$AWS_ACCESS_KEY_ID" \
#     --from-literal "AWS_SECRET_ACCESS_KEY=$AWS_SECRET_ACCESS_KEY"
#   helm install team charts/chatroom --values charts/chatroom/values-team.yaml
#   kubectl wait chatroom/team --for=condition=RolledOut --timeout=10m
#   echo "Password of ann: $ANN_PASSWORD"
#   echo "Path of the hook: /hooks/$HOOK_TOKEN"
#
# To try the room, run `kubectl port-forward service/team 8080` and open http://localhost:8080/.
# The room is reachable only inside the cluster. The chart's README shows how to expose it with TLS, and
# docs/chat/webhooks.md how to configure Alertmanager.
mode:
  stateful:
    tolerate: {nodeFailures: 1}   # three nodes, any one may fail
    replaceAfter: 5m              # longer than a new Kubernetes node takes to start
    storage:
      size: 10Gi                  # the room warns long before its messages fill this
      retain: Retain              # the volumes outlive a deleted ChatRoom
node:
  maxConnectionsPerAddress: 512   # an office shares one address; also raises its quota of new channels
  resources:
    requests: {cpu: 100m, memory: 512Mi}
    limits: {memory: 512Mi}
chat:
  motd: "Alerts arrive in #alerts. Create a channel for each incident, and archive it afterwards."
  channels:
    - {name: "#general", topic: Welcome to the team}
    - {name: "#alerts", topic: Alerts from Alertmanager}
  limits:                         # archived channels do not count
    channelsPerUser: 500
  accounts:
    secretName: team-accounts     # one key per user; for single sign-on, see docs/chat/sso.md
    operators: [ann]
  hooks:                          # each token is in the Secret team-hooks, under the hook's name
    - {name: alertmanager, channel: "#alerts"}
files:                            # backups do not contain the files: see docs/chat/files.md
  # Links to files start with this URL. Set it to the room's public address when you expose the room.
  publicUrl: http://localhost:8080
  s3: {bucket: chat-files, region: eu-central-1, secretName: team-files}
push:                             # notifies phones and closed tabs: see docs/chat/push.md
  contact: ops@example.org        # set your own address, which push services use to report problems
backup:
  schedule: "0 3 * * *"
  keep: 14
  archive: {maxLag: 30s}        # losing the cluster loses at most the last 30 seconds
  to:
    s3: {bucket: chat-backups, region: eu-central-1, secretName: team-backups}
restore:                        # a new room waits until it can read this bucket
  optional: true                # start empty if there is no backup, as at the first installation
  from:                         # the same location as backup.to
    s3: {bucket: chat-backups, region: eu-central-1, secretName: team-backups}
