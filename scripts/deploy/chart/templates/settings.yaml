{{- /* The chart's own secrets die with the cluster, so they must not be all that opens its backups. */}}
{{- $sections := include "verdict.sections" . | fromYaml }}
{{- $variables := dict }}
{{- range .Values.extraEnv }}{{ $variables = set $variables .name (.value | default "?") }}{{ end }}
{{- $store := get $variables "VERDICT_ARCHIVE_URL" | default (dig "archive" "url" "" $sections) }}
{{- $keys := get $variables "VERDICT_BACKUP_KEYS_URL" | default (dig "backup" "keys" "url" "" $sections) }}
{{- $hasKeysApart := and $keys (not (hasPrefix (printf "%s/" (trimSuffix "/" $store)) (printf "%s/" $keys))) }}
{{- $hasSecret := or (get $variables "VERDICT_BACKUP_SECRET") (dig "backup" "secret" "" $sections) }}
{{- with .Values.existingSecret }}
{{- $madeBy := dig "metadata" "annotations" "meta.helm.sh/release-name" "" (lookup "v1" "Secret" $.Release.Namespace .) }}
{{- $hasSecret = or $hasSecret (ne . (include "verdict.name" $)) (ne $madeBy $.Release.Name) }}
{{- end }}
{{- if and $store (not $hasKeysApart) (not $hasSecret) }}
{{- fail "The store would hold the keys to its own sensitive data. Run `kubectl create secret generic verdict-backup --from-file=secret=FILE` with a FILE from `openssl rand -hex 32`, keep that file for a restore, and add `backup: { encryptionSecret: verdict-backup }`. Or name another bucket in backup.keys.url." }}
{{- end -}}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "verdict.name" . }}
  labels: {{- include "verdict.labels" . | nindent 4 }}
data:
  node.toml: | {{- include "verdict.settings" . | nindent 4 }}
