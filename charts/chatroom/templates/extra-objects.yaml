{{- range .Values.extraObjects }}
{{- $metadata := dict "namespace" $.Release.Namespace "labels" (include "chatroom.labels" $ | fromYaml) }}
{{- if eq .kind "PersistentVolumeClaim" }}
{{- $_ := set $metadata "annotations" (dict "helm.sh/resource-policy" "keep" "argocd.argoproj.io/sync-options" "Prune=false,Delete=false") }}
{{- end }}
---
{{ toYaml (merge (deepCopy .) (dict "metadata" $metadata)) }}
{{- end }}
