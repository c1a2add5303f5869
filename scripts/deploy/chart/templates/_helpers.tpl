{{/* The name of the release's objects. A StatefulSet's name has at most 52 characters, and a Job's adds a suffix. */}}
{{- define "verdict.name" -}}
{{- ternary .Release.Name (printf "%s-verdict" .Release.Name) (contains "verdict" .Release.Name) | trunc 48 | trimSuffix "-" -}}
{{- end -}}

{{- define "verdict.selector" -}}
app.kubernetes.io/name: verdict
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}

{{- define "verdict.labels" -}}
{{ include "verdict.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end -}}

{{- define "verdict.secret" -}}
{{- .Values.existingSecret | default (include "verdict.name" .) -}}
{{- end -}}

{{/* The name of the pods' account, or nothing for the default one. `--reuse-values` may bring values without that key. */}}
{{- define "verdict.account" -}}
{{- with .Values.serviceAccount }}{{ .name | default (ternary (include "verdict.name" $) "" .create) }}{{ end -}}
{{- end -}}

{{/*
The Secret with the certificate of the HTTP port, or nothing for plain HTTP.
Unless the values decide, a new installation has TLS, and an upgrade keeps what the clients use.
*/}}
{{- define "verdict.certificate" -}}
{{- $own := printf "%s-certificate" (include "verdict.name" .) -}}
{{- if .Values.tls.existingSecret -}}
  {{- .Values.tls.existingSecret -}}
{{- else if kindIs "bool" .Values.tls.enabled -}}
  {{- ternary $own "" .Values.tls.enabled -}}
{{- else -}}
  {{- $service := lookup "v1" "Service" .Release.Namespace (include "verdict.name" .) -}}
  {{- if $service -}}
    {{- ternary $own "" (eq (first $service.spec.ports).name "https") -}}
  {{- else if .Release.IsUpgrade -}}
    {{- if lookup "v1" "Secret" .Release.Namespace $own }}{{ $own }}{{ end -}}
  {{- else -}}
    {{- $own -}}
  {{- end -}}
{{- end -}}
{{- end -}}

{{- define "verdict.scheme" -}}
{{- if include "verdict.certificate" . }}https{{ else }}http{{ end -}}
{{- end -}}

{{/* The domain below which each pod has a name that outlasts its address. */}}
{{- define "verdict.domain" -}}
{{ include "verdict.name" . }}-peers.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end -}}

{{- define "verdict.image" -}}
{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}{{ with .Values.image.digest }}@{{ . }}{{ end }}
{{- end -}}

{{/* The argument is a list: the chart's context, and the size. */}}
{{- define "verdict.claim" -}}
accessModes: [ReadWriteOnce]
{{- with (first .).Values.storage.className }}
storageClassName: {{ . | quote }}
{{- end }}
resources:
  requests: { storage: {{ last . | quote }} }
{{- end -}}

{{/* One value as TOML. Helm's toToml would write the integers of a values file as floats. */}}
{{- define "verdict.toml" -}}
{{- $parts := list -}}
{{- if kindIs "map" . -}}
  {{- range $key, $value := . -}}
    {{- $parts = append $parts (printf "%s = %s" (toJson $key) (include "verdict.toml" $value)) -}}
  {{- end -}}
  { {{ join ", " $parts }} }
{{- else if kindIs "slice" . -}}
  {{- range . }}{{ $parts = append $parts (include "verdict.toml" .) }}{{ end -}}
  [{{ join ", " $parts }}]
{{- else -}}
  {{- toJson . -}}
{{- end -}}
{{- end -}}
