suite: recommended values for a team
release: {name: team, namespace: chat}
values: [../values-team.yaml]
tests:
  - it: creates a replicated room with a hook
    template: chatroom.yaml
    asserts:
      - equal: {path: spec.mode.stateful.tolerate.nodeFailures, value: 1}
      - equal: {path: spec.mode.stateful.replaceAfter, value: 5m}
      - equal: {path: spec.chat.hooks, value: [{name: alertmanager, channel: "#alerts"}]}

  - it: archives the log, and restores it if the room is created again
    template: chatroom.yaml
    asserts:
      - equal: {path: spec.backup.archive, value: {maxLag: 30s}}
      - equal: {path: spec.restore.optional, value: true}
      - equal: {path: spec.backup.to.s3, value: &bucket {bucket: chat-backups, region: eu-central-1, secretName: team-backups}}
      - equal: {path: spec.restore.from.s3, value: *bucket}

  - it: shows how to create the tokens, and does not suggest helm test
    template: NOTES.txt
    asserts:
      - matchRegexRaw: {pattern: 'create secret generic team-hooks --from-literal "alertmanager='}
      - notMatchRegexRaw: {pattern: test team}

  - it: has no test pod, because guests cannot connect
    template: tests/chat.yaml
    asserts:
      - hasDocuments: {count: 0}
