{{- with .Values.ingress }}
{{- if .enabled }}
{{- $host := required "Set ingress.host to the name at which clients reach Verdict." .host }}
{{- /* An upgrade leaves an Ingress as it is. */}}
{{- if not (or .tlsSecret .plain (lookup "networking.k8s.io/v1" "Ingress" $.Release.Namespace (include "verdict.name" $))) }}
{{- fail "API keys would cross the Ingress as plain text. Set ingress.tlsSecret, or ingress.plain=true if a load balancer ends TLS." }}
{{- end }}
{{- $annotations := deepCopy .annotations }}
{{- if include "verdict.certificate" $ }}
{{- $annotations = merge $annotations (dict "nginx.ingress.kubernetes.io/backend-protocol" "HTTPS") }}
{{- end -}}
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: {{ include "verdict.name" $ }}
  labels: {{- include "verdict.labels" $ | nindent 4 }}
  annotations: {{ toJson $annotations }}
spec:
  {{- with .className }}
  ingressClassName: {{ . | quote }}
  {{- end }}
  {{- if .tlsSecret }}
  tls:
    - { hosts: [{{ .host | quote }}], secretName: {{ .tlsSecret | quote }} }
  {{- end }}
  rules:
    - host: {{ $host | quote }}
      http:
        paths:
          - path: /
            pathType: Prefix
            backend:
              service:
                name: {{ include "verdict.name" $ }}
                port: { name: {{ include "verdict.scheme" $ }} }
{{- end }}
{{- end }}
