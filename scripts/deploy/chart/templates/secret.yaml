{{- if not .Values.existingSecret }}
{{- $earlier := (lookup "v1" "Secret" .Release.Namespace (include "verdict.name" .)).data | default dict -}}
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "verdict.name" . }}
  labels: {{- include "verdict.labels" . | nindent 4 }}
  annotations:
    # The volumes outlast `helm uninstall`, so their secrets do too.
    helm.sh/resource-policy: keep
data:
  {{- range list "cluster-secret" "operator-secret" "api-key" "metrics-key" }}
  {{ . }}: {{ get $earlier . | default (randAlphaNum 48 | b64enc) | quote }}
  {{- end }}
{{- end }}
