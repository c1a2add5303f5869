{{- $name := include "verdict.name" . }}
{{- $secret := include "verdict.certificate" . }}
{{- if and $secret (not .Values.tls.existingSecret) }}

{{- /* Argo CD renders every sync as a new installation, without the cluster. Its users name an existingSecret. */}}
{{- if and .Values.existingSecret (not (kindIs "bool" .Values.tls.enabled)) (not .Values.recovery.command) }}
{{- if not (lookup "v1" "Secret" .Release.Namespace .Values.existingSecret) }}
{{- fail "The chart cannot see existingSecret, so it cannot tell whether clients use plain HTTP. Set tls.existingSecret, or tls.enabled=false for plain HTTP. With Helm itself, create the Secret first." }}
{{- end }}
{{- end -}}
apiVersion: v1
kind: Secret
type: kubernetes.io/tls
metadata:
  name: {{ $secret }}
  labels: {{- include "verdict.labels" . | nindent 4 }}
  annotations:
    # Clients trust its certificate authority, also after a new install.
    helm.sh/resource-policy: keep
data:
  {{- with (lookup "v1" "Secret" .Release.Namespace $secret).data }}
  {{- toYaml . | nindent 2 }}
  {{- else }}
  {{- $service := printf "%s.%s" $name .Release.Namespace }}
  {{- $hosts := list $name $service (printf "%s.svc" $service) (printf "%s.svc.%s" $service .Values.clusterDomain) }}
  {{- $hosts = concat $hosts (list (printf "*.%s" (include "verdict.domain" .)) "localhost") }}
  {{- $authority := genCA (printf "%s CA" $name) 3650 }}
  {{- $certificate := genSignedCert $name (list "127.0.0.1") $hosts 3650 $authority }}
  ca.crt: {{ $authority.Cert | b64enc }}
  tls.crt: {{ $certificate.Cert | b64enc }}
  tls.key: {{ $certificate.Key | b64enc }}
  {{- end }}
{{- end }}
