{{- with .Values.ingress }}
{{- if .enabled }}
{{- $_ := include "chatroom.need-port" (list $ "ingress" "web") }}
{{- if not .hosts }}
{{- fail (printf "room %s: set ingress.hosts, for example [chat.example.org]" (include "chatroom.name" $)) }}
{{- end }}
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: {{ include "chatroom.name" $ }}
  namespace: {{ $.Release.Namespace }}
  labels:
    {{- include "chatroom.labels" $ | nindent 4 }}
  {{- $defaults := dict }}
  {{- if $.Values.files }}
  {{- /* ingress-nginx rejects bodies above 1 MB. Stream them to the chat nodes, which enforce their own limits. */}}
  {{- $_ := set $defaults "nginx.ingress.kubernetes.io/proxy-body-size" "0" }}
  {{- $_ := set $defaults "nginx.ingress.kubernetes.io/proxy-request-buffering" "off" }}
  {{- end }}
  {{- if .tls }}
  {{- /* Traefik would also serve the room, and accept passwords, over plain HTTP. */}}
  {{- $_ := set $defaults "traefik.ingress.kubernetes.io/router.tls" "true" }}
  {{- end }}
  {{- with merge (deepCopy (.annotations | default dict)) $defaults }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  {{- with .className }}
  ingressClassName: {{ . }}
  {{- end }}
  rules:
    {{- range .hosts }}
    - host: {{ . | quote }}
      http:
        paths:
          - path: /
            pathType: Prefix
            backend:
              service:
                name: {{ include "chatroom.name" $ }}
                port:
                  name: web
    {{- end }}
  {{- with .tls }}
  tls:
    {{- toYaml . | nindent 4 }}
  {{- end }}
{{- end }}
{{- end }}
