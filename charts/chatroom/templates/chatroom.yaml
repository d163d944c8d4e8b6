apiVersion: chatroom.dev/v1alpha1
kind: ChatRoom
metadata:
  name: {{ .Release.Name }}
  namespace: {{ $.Release.Namespace }}
  labels:
    {{- include "chatroom.labels" . | nindent 4 }}
spec:
  {{- include "chatroom.spec" . | nindent 2 }}
