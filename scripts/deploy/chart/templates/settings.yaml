apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "verdict.name" . }}
  labels: {{- include "verdict.labels" . | nindent 4 }}
data:
  node.toml: | {{- include "verdict.settings" . | nindent 4 }}
