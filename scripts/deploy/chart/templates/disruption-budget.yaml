apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "verdict.name" . }}
  labels: {{- include "verdict.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "verdict.selector" . | nindent 6 }}
