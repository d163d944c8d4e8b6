{{/* The room's mode as YAML: the one that is set, or else a stateful room.

     values.yaml has no default inside of the choice: helm cannot remove a subchart's default with
     null, so a parent chart could not choose the other mode. */}}
{{- define "chatroom.mode" -}}
{{- $mode := .Values.mode | default dict -}}
{{- $isStateless := not (kindIs "invalid" $mode.stateless) -}}
{{- if and $isStateless (not (kindIs "invalid" $mode.stateful)) -}}
{{- fail (printf "room %s: mode.stateful and mode.stateless are both set. Remove one of them, or set it to null" (include "chatroom.name" .)) -}}
{{- end -}}
{{- $defaults := .Files.Get "files/mode-defaults.yaml" | fromYaml -}}
{{- if $isStateless -}}
{{- $managed := ($mode.stateless.store).managed -}}
{{- if kindIs "map" $managed -}}
{{- include "chatroom.add-missing" (list $managed $defaults.managedStore) -}}
{{- end -}}
{{- toYaml (dict "stateless" $mode.stateless) -}}
{{- else -}}
{{- $stateful := $mode.stateful | default dict -}}
{{- include "chatroom.add-missing" (list $stateful $defaults.stateful) -}}
{{- toYaml (dict "stateful" $stateful) -}}
{{- end -}}
{{- end }}

{{/* Adds missing keys to a map and to the maps in it. A null is not replaced: it stands for the
     default of the CustomResourceDefinition. Call with (list MAP DEFAULTS). */}}
{{- define "chatroom.add-missing" -}}
{{- $map := index . 0 -}}
{{- range $key, $default := index . 1 -}}
{{- if not (hasKey $map $key) -}}
{{- $_ := set $map $key $default -}}
{{- else if and (kindIs "map" $default) (kindIs "map" (get $map $key)) -}}
{{- include "chatroom.add-missing" (list (get $map $key) $default) -}}
{{- end -}}
{{- end -}}
{{- end }}
