suite: pod of helm test
templates: [tests/chat.yaml]
release: {name: lounge, namespace: chat}
tests:
  - it: joins the room's Service
    asserts:
      - equal: {path: "spec.containers[0].args", value: [check, "lounge.chat:6667", --channel, "#helm-test"]}
      - equal: {path: "spec.containers[0].image", value: "localhost/chat/chat-node:0.8.0"}
      - equal: {path: spec.securityContext.runAsUser, value: 65532}

  # helm-unittest renders with the library of Helm 3.
  - it: remains after a success, so that Helm 3 can read its log
    asserts:
      - equal: {path: 'metadata.annotations["helm.sh/hook-delete-policy"]', value: before-hook-creation}

  - it: uses the global registry and its credentials
    set:
      global: {imageRegistry: mirror.example.org, imagePullSecrets: [mirror]}
      test.imagePullSecrets: [{name: mirror}, other]
    asserts:
      - equal: {path: "spec.containers[0].image", value: "mirror.example.org/chat/chat-node:0.8.0"}
      - equal: {path: spec.imagePullSecrets, value: [{name: mirror}, {name: other}]}

  - it: leaves user and group to OpenShift
    capabilities: {apiVersions: [security.openshift.io/v1]}
    asserts:
      - notExists: {path: spec.securityContext.runAsUser}
      - notExists: {path: spec.securityContext.runAsGroup}

  - it: uses the TLS listener if it is the only one for IRC
    set:
      listeners: {irc: {enabled: false}, ircs: {certificateSecret: lounge-tls}}
    asserts:
      - contains: {path: "spec.containers[0].args", content: "lounge.chat:6697"}
      - equal: {path: "spec.volumes[0].secret.secretName", value: lounge-tls}
