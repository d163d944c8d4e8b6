suite: annotations and additional objects
release: {name: lounge, namespace: chat}
tests:
  - it: has neither by default, nor with the values of an earlier chart
    set: {annotations: null, extraObjects: null}
    asserts:
      - notExists: {path: metadata.annotations}
        template: chatroom.yaml
      - hasDocuments: {count: 0}
        template: extra-objects.yaml

  - it: annotates the ChatRoom
    template: chatroom.yaml
    set:
      annotations: {argocd.argoproj.io/sync-options: "Prune=false,Delete=false"}
    asserts:
      - equal: {path: metadata.annotations, value: {argocd.argoproj.io/sync-options: "Prune=false,Delete=false"}}
      - notExists: {path: spec.annotations}

  - it: adds the namespace and the labels of the release to an additional object
    set:
      extraObjects:
        - {apiVersion: v1, kind: ConfigMap, metadata: {name: notes, labels: {team: chat}}, data: {text: ""}}
    asserts:
      - equal:
          path: metadata
          value:
            name: notes
            namespace: chat
            labels: {team: chat, app.kubernetes.io/instance: lounge, app.kubernetes.io/managed-by: Helm}
        template: extra-objects.yaml
      - equal: {path: data, value: {text: ""}}
        template: extra-objects.yaml
      - notExists: {path: spec.extraObjects}
        template: chatroom.yaml

  - it: keeps an additional PersistentVolumeClaim when the release is deleted
    set:
      extraObjects:
        - {apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: backups}}
    asserts:
      - equal:
          path: metadata.annotations
          value: {helm.sh/resource-policy: keep, argocd.argoproj.io/sync-options: "Prune=false,Delete=false"}
        template: extra-objects.yaml
