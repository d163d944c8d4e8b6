{{/* The value of spec.files.publicUrl: files.publicUrl, or else the first host of the Ingress or HTTPRoute that
     is not a wildcard. The scheme is always https, because a load balancer may terminate TLS. */}}
{{- define "chatroom.public-url" -}}
{{- $hosts := list -}}
{{- if (.Values.ingress).enabled }}{{ $hosts = .Values.ingress.hosts | default list }}{{ end -}}
{{- if (.Values.httpRoute).enabled }}{{ $hosts = concat $hosts (.Values.httpRoute.hostnames | default list) }}{{ end -}}
{{- $derived := "" -}}
{{- range $hosts -}}
{{- if not (or $derived (hasPrefix "*" .)) }}{{ $derived = print "https://" . }}{{ end -}}
{{- end -}}
{{- $url := .Values.files.publicUrl | default $derived -}}
{{- $room := include "chatroom.name" . -}}
{{- if not $url -}}
{{- fail (printf "room %s: set files.publicUrl to the web client's URL, for example https://chat.example.org" $room) -}}
{{- end -}}
{{- /* values-team.yaml has this URL for a port-forward. Links to files would keep it forever. */ -}}
{{- if and $derived (eq $url "http://localhost:8080") (not (has "localhost" $hosts)) -}}
{{- fail (printf "room %s: files.publicUrl is %s, which users of the exposed room cannot reach: set it to %s" $room $url $derived) -}}
{{- end -}}
{{- $url -}}
{{- end }}
