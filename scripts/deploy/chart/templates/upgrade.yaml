{{- /* The steps before and after the restarts of an upgrade (docs/internals/deploy/upgrading.md). */}}
{{- /* `--reuse-values` may bring values without the key `upgrade`. */}}
{{- $options := .Values.upgrade | default dict }}
{{- $name := include "verdict.name" . }}
{{- $hasNewImage := false }}
{{- with (lookup "apps/v1" "StatefulSet" .Release.Namespace $name).spec }}
{{- $hasNewImage = and .replicas (ne (first .template.spec.containers).image (include "verdict.image" $)) }}
{{- end }}
{{- $hooks := $options.hooks | default "auto" }}
{{- if and (not .Values.recovery.command) (or (eq $hooks "always") (and (eq $hooks "auto") $hasNewImage)) }}

{{- $url := $options.url | default (printf "%s://%s.%s.svc:%d" (include "verdict.scheme" .) $name .Release.Namespace (int .Values.service.port)) }}
{{- $cluster := list (printf "--url=%s" $url) "--key=/run/verdict/secrets/api-key" }}
{{- if include "verdict.certificate" . }}
{{- with dig "ca" "ca.crt" $options }}
{{- $cluster = append $cluster (printf "--ca=/run/verdict/tls/%s" .) }}
{{- end }}
{{- end }}

{{- /* Without a store, the drill reads a backup of the state and the models from a file. */}}
{{- $hasStore := dig "archive" "url" "" (include "verdict.sections" . | fromYaml) }}
{{- $backup := ternary (list) (list "/var/lib/verdict/backup.tar") (not (empty $hasStore)) }}
{{- $config := "--config=/etc/verdict/node.toml" }}
{{- $pod := dict "name" "POD" "value" (printf "%s-0" $name) }}

{{- /* The drill restores the journals of all nodes into one volume. */}}
{{- $size := .Values.storage.size }}
{{- $scratchSize := printf "%.0f%s" (mulf (regexFind "^[0-9.]+" $size) .Values.replicas | ceil) (regexFind "[MGT]i?$" $size) }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-upgrade
  labels: {{- include "verdict.labels" . | nindent 4 }}
  annotations:
    # The nodes' own ConfigMap has the old settings until the checks have passed.
    helm.sh/hook: pre-upgrade
    helm.sh/hook-weight: "-1"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
data:
  node.toml: | {{- include "verdict.settings" . | nindent 4 }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-prepare
  labels: {{- include "verdict.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: pre-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 0
  # The volume of a failed drill has copies of records, which no erasure reaches.
  ttlSecondsAfterFinished: 3600
  # The pod has none of the nodes' labels, so no Service sends it requests.
  template:
    spec:
      restartPolicy: Never
      # The image has no shell, so each step is a container. The freeze comes last, so a failed check leaves none.
      initContainers:
        - name: check-config
          args: [check-config, {{ $config }}]
          {{- include "verdict.container" (list . $pod) | nindent 10 }}
        - name: backup
          args: {{ concat (list "backup") $backup $cluster | toJson }}
          {{- include "verdict.container" (list . $pod) | nindent 10 }}
        - name: drill
          args: {{ concat (list "restore" "--drill" $config) $backup | toJson }}
          {{- include "verdict.container" (list . $pod) | nindent 10 }}
      containers:
        - name: freeze
          args: {{ concat (list "admin") $cluster (list "freeze" "--all" "--for-upgrade") | toJson }}
          {{- include "verdict.container" (list . $pod) | nindent 10 }}
      {{- include "verdict.pod" (list . (printf "%s-upgrade" $name)) | nindent 6 }}
        - name: data
          ephemeral:
            volumeClaimTemplate:
              spec: {{- include "verdict.claim" (list . (ternary $scratchSize $size (empty $backup))) | nindent 16 }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-finish
  labels: {{- include "verdict.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: post-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 0
  template:
    spec:
      restartPolicy: Never
      containers:
        # Without `--wait`, Helm starts this Job while the first pod restarts.
        - name: release
          args: {{ concat (list "admin") $cluster (list "freeze" "--release" "--for-upgrade" "--wait-s=3600") | toJson }}
          {{- include "verdict.container" (list . $pod) | nindent 10 }}
      {{- include "verdict.pod" (list . $name) | nindent 6 }}
        - name: data
          emptyDir: {}
{{- end }}
