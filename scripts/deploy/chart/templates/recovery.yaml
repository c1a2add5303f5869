{{- with .Values.recovery }}
{{- if .command }}
{{- $pod := printf "%s-%d" (include "verdict.name" $) (int .pod) }}
{{- if ge (int .pod) (int $.Values.founders) }}
{{- fail "recovery.pod must be a founder, because the other pods look for the cluster there. Raise founders." }}
{{- end }}
{{- if and (eq .command "restore") (not (lookup "v1" "PersistentVolumeClaim" $.Release.Namespace (printf "data-%s" $pod))) -}}
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: data-{{ $pod }}
  labels: {{- include "verdict.selector" $ | nindent 4 }}
  annotations:
    # The StatefulSet takes the claim over by its name.
    helm.sh/resource-policy: keep
spec: {{- include "verdict.claim" (list $ $.Values.storage.size) | nindent 2 }}
{{- end }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "verdict.name" $ }}-recovery
  labels: {{- include "verdict.labels" $ | nindent 4 }}
  {{- if eq .command "recover" }}
  annotations:
    # `helm rollback` runs no such hook, so it cannot accept a loss again. `restore` refuses a volume with state.
    helm.sh/hook: post-install,post-upgrade
  {{- end }}
spec:
  backoffLimit: 0
  # The pod has none of the nodes' labels, so no Service sends it requests.
  template:
    spec:
      restartPolicy: Never
      containers:
        - name: verdict
          args:
            - {{ .command }}
            - --config=/etc/verdict/node.toml
            {{- if eq .command "recover" }}
            - --accept-loss
            {{- else if .backup }}
            - {{ .backup | quote }}
            {{- end }}
          {{- include "verdict.container" (list $ (dict "name" "POD" "value" $pod)) | nindent 10 }}
      {{- include "verdict.pod" (list $ (include "verdict.name" $)) | nindent 6 }}
        - name: data
          persistentVolumeClaim: { claimName: data-{{ $pod }} }
{{- end }}
{{- end }}
