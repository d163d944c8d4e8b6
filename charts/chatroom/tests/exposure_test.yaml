suite: ways to the room from outside
templates: [ingress.yaml, routes.yaml, networkpolicy.yaml]
release: {name: lounge, namespace: chat}
tests:
  - it: has none by default
    asserts:
      - hasDocuments: {count: 0}

  - it: names the namespace, for those who apply what `helm template` prints
    template: ingress.yaml
    set:
      ingress: {enabled: true, hosts: [chat.example.org]}
    asserts:
      - equal: {path: metadata.namespace, value: chat}

  - it: leads an Ingress to the web page
    template: ingress.yaml
    set:
      ingress:
        enabled: true
        className: nginx
        annotations: {cert-manager.io/cluster-issuer: letsencrypt}
        hosts: [chat.example.org]
        tls: [{secretName: chat-tls, hosts: [chat.example.org]}]
    asserts:
      - equal:
          path: metadata.annotations
          value: {cert-manager.io/cluster-issuer: letsencrypt, traefik.ingress.kubernetes.io/router.tls: "true"}
      - equal:
          path: spec
          value:
            ingressClassName: nginx
            rules:
              - host: chat.example.org
                http:
                  paths:
                    - path: /
                      pathType: Prefix
                      backend: {service: {name: lounge, port: {name: web}}}
            tls: [{secretName: chat-tls, hosts: [chat.example.org]}]

  - it: explains what an Ingress lacks
    template: ingress.yaml
    set: {ingress.enabled: true}
    asserts:
      - failedTemplate:
          errorPattern: "room lounge: set ingress.hosts, for example"

  - it: refuses an Ingress without the web page
    template: ingress.yaml
    set:
      ingress: {enabled: true, hosts: [chat.example.org]}
      listeners.web.enabled: false
    asserts:
      - failedTemplate:
          errorPattern: "room lounge: ingress needs the listener web, which is off: change listeners.web"

  - it: leads routes to the ports of the Service, with all defaults of the Gateway API
    template: routes.yaml
    set:
      httpRoute: {enabled: true, parentRefs: [{name: public}], hostnames: [chat.example.org]}
      tcpRoute: {enabled: true, parentRefs: [{name: public, sectionName: ircs}], listener: ircs}
      listeners: {web: {port: 80}, ircs: {certificateSecret: lounge-tls}}
    asserts:
      - equal:
          path: spec
          value:
            parentRefs: [{group: gateway.networking.k8s.io, kind: Gateway, name: public}]
            hostnames: [chat.example.org]
            rules:
              - matches: [{path: {type: PathPrefix, value: /}}]
                backendRefs: [{group: "", kind: Service, name: lounge, port: 80, weight: 1}]
        documentIndex: 0
      - equal: {path: apiVersion, value: gateway.networking.k8s.io/v1alpha2}
        documentIndex: 1
      - equal:
          path: spec
          value:
            parentRefs: [{group: gateway.networking.k8s.io, kind: Gateway, name: public, sectionName: ircs}]
            rules: [{backendRefs: [{group: "", kind: Service, name: lounge, port: 6697, weight: 1}]}]
        documentIndex: 1

  - it: sets the timeouts of the HTTPRoute
    template: routes.yaml
    set:
      httpRoute: {enabled: true, parentRefs: [{name: public}], timeouts: {request: 0s, backendRequest: 1h30m}}
    asserts:
      - equal: {path: "spec.rules[0].timeouts", value: {request: 0s, backendRequest: 1h30m}}

  - it: rejects a timeout in a unit that the Gateway API does not have
    template: routes.yaml
    set:
      httpRoute: {enabled: true, parentRefs: [{name: public}], timeouts: {request: 1d}}
    asserts:
      - failedTemplate: {errorPattern: timeouts.request}

  - it: keeps the group and kind of a parent that is no Gateway
    template: routes.yaml
    set:
      httpRoute: {enabled: true, parentRefs: [{group: "", kind: Service, name: mesh}]}
    asserts:
      - equal: {path: spec.parentRefs, value: [{group: "", kind: Service, name: mesh}]}

  - it: explains what a route lacks
    template: routes.yaml
    set: {tcpRoute.enabled: true}
    asserts:
      - failedTemplate:
          errorPattern: "room lounge: set tcpRoute.parentRefs to your Gateway"

  - it: uses the stable version of TCPRoute where there is one
    template: routes.yaml
    capabilities: {apiVersions: [gateway.networking.k8s.io/v1/TCPRoute]}
    set:
      tcpRoute: {enabled: true, parentRefs: [{name: public}]}
    asserts:
      - equal: {path: apiVersion, value: gateway.networking.k8s.io/v1}

  - it: refuses a route to a listener that is off
    template: routes.yaml
    set:
      tcpRoute: {enabled: true, parentRefs: [{name: public}], listener: webs}
    asserts:
      - failedTemplate:
          errorPattern: "room lounge: tcpRoute needs the listener webs, which is off"

  - it: admits Prometheus to the nodes of this room
    template: networkpolicy.yaml
    set: {metrics.prometheusNamespace: monitoring}
    asserts:
      - equal: {path: spec.podSelector.matchLabels, value: {app.kubernetes.io/name: chat-node, chatroom.dev/room: lounge}}
      - equal:
          path: "spec.ingress[0].from[0].namespaceSelector.matchLabels"
          value: {kubernetes.io/metadata.name: monitoring}
      - equal: {path: "spec.ingress[0].ports", value: [{port: 9090, protocol: TCP}]}
