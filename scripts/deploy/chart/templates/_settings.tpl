{{/* The chart's own settings, as YAML. They do not depend on `replicas`, so scaling restarts no pod. */}}
{{- define "verdict.defaults" -}}
{{- $any := ternary "[::]" "0.0.0.0" (.Values.ipv6 | default false) -}}
node:
  data_dir: /var/lib/verdict/data
  drain_delay_ms: 5000
  drain_timeout_ms: 30000
http:
  address: "{{ $any }}:7700"
  metrics_key: file:/run/verdict/secrets/metrics-key
  {{- if include "verdict.certificate" . }}
  tls_certificate: /run/verdict/tls/tls.crt
  tls_key: /run/verdict/tls/tls.key
  {{- else }}
  plain: true
  {{- end }}
cluster:
  peer_address: "{{ $any }}:7701"
  expect: {{ .Values.founders }}
  secret: file:/run/verdict/secrets/cluster-secret
  peers:
    {{- range until (int .Values.founders) }}
    - {{ include "verdict.name" $ }}-{{ . }}.{{ include "verdict.domain" $ }}:7701
    {{- end }}
admin:
  address: "{{ $any }}:7702"
  first_key: file:/run/verdict/secrets/operator-secret
  first_key_file: /var/lib/verdict/operator.key
log:
  format: json
{{- if (.Values.valkey).addresses }}
windows:
  valkey: {{ toJson .Values.valkey.addresses }}
  {{- if .Values.valkey.existingSecret }}
  valkey_password: file:/run/verdict/valkey/password
  {{- end }}
  {{- if .Values.valkey.caSecret }}
  valkey_ca_file: /run/verdict/valkey-ca/ca.crt
  {{- end }}
  {{- if .Values.valkey.certSecret }}
  valkey_cert_file: /run/verdict/valkey-cert/tls.crt
  valkey_key_file: /run/verdict/valkey-cert/tls.key
  {{- end }}
{{- end }}
{{- with .Values.backup }}
{{- if or .url .existingClaim }}
archive:
  url: {{ .url | default "/var/lib/verdict-store" | quote }}
  endpoint: {{ .endpoint | quote }}
  region: {{ .region | quote }}
  {{- if .existingSecret }}
  access_key: file:/run/verdict/store/access-key
  secret_key: file:/run/verdict/store/secret-key
  {{- end }}
{{- end }}
{{- if or .url .existingClaim .encryptionSecret }}
backup:
  {{- if .encryptionSecret }}
  secret: file:/run/verdict/backup/secret
  {{- end }}
  interval_seconds: {{ int64 .intervalSeconds }}
  keep: {{ .keep }}
  {{- if (.keys).url }}
  keys:
    url: {{ .keys.url | quote }}
    endpoint: {{ .endpoint | quote }}
    region: {{ .region | quote }}
    {{- if .keys.existingSecret }}
    access_key: file:/run/verdict/key-store/access-key
    secret_key: file:/run/verdict/key-store/secret-key
    {{- end }}
  {{- end }}
{{- end }}
{{- end }}
{{- end -}}

{{/* All sections of the settings, as YAML. */}}
{{- define "verdict.sections" -}}
{{- mergeOverwrite (include "verdict.defaults" . | fromYaml) (omit .Values.settings "keys") | toYaml -}}
{{- end -}}

{{/* The file node.toml. */}}
{{- define "verdict.settings" -}}
{{- $operator := dict "name" "admin" "role" "operator" "key" "file:/run/verdict/secrets/api-key" -}}
keys = {{ include "verdict.toml" (prepend (get .Values.settings "keys" | default list) $operator) }}
{{- range $section, $values := include "verdict.sections" . | fromYaml }}

[{{ $section }}]
{{- range $key, $value := $values }}
{{ $key }} = {{ include "verdict.toml" $value }}
{{- end }}
{{- end }}
{{- end -}}
