suite: file uploads
release: {name: lounge, namespace: chat}
set:
  files: {volume: {claimName: files}}
templates: [chatroom.yaml, ingress.yaml]
tests:
  - it: derives the public URL from the Ingress, and lifts the body limit of ingress-nginx
    set:
      ingress: {enabled: true, hosts: ["*.example.org", chat.example.org, other.example.org]}
    asserts:
      - template: chatroom.yaml
        equal: {path: spec.files, value: {publicUrl: "https://chat.example.org", volume: {claimName: files}}}
      - template: ingress.yaml
        equal: {path: 'metadata.annotations["nginx.ingress.kubernetes.io/proxy-body-size"]', value: "0"}

  - it: derives the public URL from the HTTPRoute
    template: chatroom.yaml
    set:
      httpRoute: {enabled: true, hostnames: [chat.example.org], parentRefs: [{name: public}]}
    asserts:
      - equal: {path: spec.files.publicUrl, value: "https://chat.example.org"}

  - it: prefers the user's values
    set:
      files.publicUrl: http://chat.example.org:81
      ingress:
        enabled: true
        hosts: [chat.example.org]
        annotations: {nginx.ingress.kubernetes.io/proxy-body-size: 30m}
    asserts:
      - template: chatroom.yaml
        equal: {path: spec.files.publicUrl, value: "http://chat.example.org:81"}
      - template: ingress.yaml
        equal: {path: 'metadata.annotations["nginx.ingress.kubernetes.io/proxy-body-size"]', value: 30m}

  - it: needs a public URL if the room has no host
    template: chatroom.yaml
    asserts:
      - failedTemplate: {errorPattern: set files.publicUrl}

  - it: rejects the URL of a port-forward in an exposed room
    template: chatroom.yaml
    set:
      files.publicUrl: http://localhost:8080
      ingress: {enabled: true, hosts: [chat.example.org]}
    asserts:
      - failedTemplate: {errorPattern: "set it to https://chat.example.org"}
