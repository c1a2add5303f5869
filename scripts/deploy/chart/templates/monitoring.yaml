{{- with .Values.monitoring }}
{{- if .enabled }}
{{- $name := include "verdict.name" $ }}
{{- $labels := merge (include "verdict.labels" $ | fromYaml) .labels }}
{{- /* The rules and the dashboard tell clusters apart by their job. */}}
{{- $job := printf "%s/%s" $.Release.Namespace $name -}}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ $name }}
  labels: {{ toJson $labels }}
spec:
  selector:
    matchLabels: {{- include "verdict.selector" $ | nindent 6 }}
      app.kubernetes.io/component: peers
  endpoints:
    - port: {{ include "verdict.scheme" $ }}
      scheme: {{ include "verdict.scheme" $ }}
      interval: {{ .interval }}
      authorization:
        credentials: { name: {{ include "verdict.secret" $ | quote }}, key: metrics-key }
      relabelings:
        - { action: replace, targetLabel: job, replacement: {{ $job | quote }} }
        - { action: replace, targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name] }
      {{- if .tlsConfig }}
      tlsConfig: {{ toJson .tlsConfig }}
      {{- else if include "verdict.certificate" $ }}
      tlsConfig:
        serverName: {{ $name }}.{{ $.Release.Namespace }}.svc
        ca:
          secret: { name: {{ include "verdict.certificate" $ | quote }}, key: ca.crt }
      {{- end }}
{{- if .rules }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ $name }}
  labels: {{ toJson $labels }}
spec: {{- $.Files.Get "files/alerts.yaml" | replace `job="verdict"` (printf `job="%s"` $job) | nindent 2 }}
{{- end }}
{{- if .dashboard }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-dashboard
  labels: {{- include "verdict.labels" $ | nindent 4 }}
    grafana_dashboard: "1"
data:
  verdict.json: {{ $.Files.Get "files/grafana.json" | toJson }}
{{- end }}
{{- end }}
{{- end }}
