{{/* "true" if the room admits guests without a password, and otherwise nothing. */}}
{{- define "chatroom.admits-guests" -}}
{{- $accounts := (.Values.chat).accounts | default dict -}}
{{- if kindIs "bool" $accounts.required -}}
{{- if not $accounts.required }}true{{ end -}}
{{- else if not (or $accounts.secretName $accounts.oidc) -}}
true
{{- end -}}
{{- end }}
