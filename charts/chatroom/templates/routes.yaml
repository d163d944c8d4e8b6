{{/* Gateways of a route. Call with (list . "httpRoute"). */}}
{{- define "chatroom.parents" -}}
{{- $name := index . 1 -}}
{{- $parents := (get (index . 0).Values $name).parentRefs -}}
{{- if not $parents -}}
{{- fail (printf "room %s: set %s.parentRefs to your Gateway, for example [{name: public}]" (index . 0).Release.Name $name) -}}
{{- end -}}
{{- toYaml $parents -}}
{{- end }}
{{- with .Values.httpRoute }}
{{- if .enabled }}
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata:
  name: {{ $.Release.Name }}
  namespace: {{ $.Release.Namespace }}
  labels:
    {{- include "chatroom.labels" $ | nindent 4 }}
  {{- with .annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  parentRefs:
    {{- include "chatroom.parents" (list $ "httpRoute") | nindent 4 }}
  {{- with .hostnames }}
  hostnames:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  rules:
    - backendRefs:
        - name: {{ $.Release.Name }}
          port: {{ include "chatroom.need-port" (list $ "httpRoute" "web") }}
{{- end }}
{{- end }}
{{- with .Values.tcpRoute }}
{{- if .enabled }}
---
{{- $version := "gateway.networking.k8s.io/v1" }}
{{- if not ($.Capabilities.APIVersions.Has (print $version "/TCPRoute")) }}
{{- $version = "gateway.networking.k8s.io/v1alpha2" }}
{{- end }}
apiVersion: {{ $version }}
kind: TCPRoute
metadata:
  name: {{ $.Release.Name }}
  namespace: {{ $.Release.Namespace }}
  labels:
    {{- include "chatroom.labels" $ | nindent 4 }}
  {{- with .annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  parentRefs:
    {{- include "chatroom.parents" (list $ "tcpRoute") | nindent 4 }}
  rules:
    - backendRefs:
        - name: {{ $.Release.Name }}
          port: {{ include "chatroom.need-port" (list $ "tcpRoute" .listener) }}
{{- end }}
{{- end }}
