{{- $replicas := int .Values.replicas }}
{{- $founders := int .Values.founders }}
{{- if lt $replicas $founders }}
{{- fail (printf "replicas is %d, but %d founders must run to form the cluster. For a single node, set both to 1." $replicas $founders) }}
{{- end }}
{{- if and (eq $founders 1) (gt $replicas 1) }}
{{- fail "A single founder that loses its volume would found a second cluster. Set founders and replicas to 3 or more." }}
{{- end }}
{{- $node := (include "verdict.sections" . | fromYaml).node }}
{{- $scheme := include "verdict.scheme" . | upper -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ include "verdict.name" . }}
  labels: {{- include "verdict.labels" . | nindent 4 }}
spec:
  replicas: {{ if .Values.recovery.command }}0{{ else }}{{ $replicas }}{{ end }}
  serviceName: {{ include "verdict.name" . }}-peers
  # No founder is ready before all of them run. Updates still go one pod at a time.
  podManagementPolicy: Parallel
  # In an upgrade the first new pods have no leader. They become ready without one, so the update goes on.
  minReadySeconds: 10
  selector:
    matchLabels: {{- include "verdict.selector" . | nindent 6 }}
  template:
    metadata:
      labels: {{ merge (include "verdict.labels" . | fromYaml) .Values.podLabels | toJson }}
      annotations: {{ merge (dict "checksum/settings" (include "verdict.settings" . | sha256sum)) .Values.podAnnotations | toJson }}
    spec:
      # The delay, one timeout for the requests, and one for the journal.
      terminationGracePeriodSeconds: {{ div (add $node.drain_delay_ms (mul 2 $node.drain_timeout_ms) 10000) 1000 }}
      topologySpreadConstraints:
        {{- range $key, $rule := dict "topology.kubernetes.io/zone" .Values.spread.zones "kubernetes.io/hostname" .Values.spread.machines }}
        - topologyKey: {{ $key }}
          whenUnsatisfiable: {{ $rule }}
          maxSkew: 1
          {{- if eq $rule "DoNotSchedule" }}
          # Otherwise a single zone or machine with all pods counts as an even spread.
          minDomains: {{ $.Values.spread.minDomains | default 3 }}
          {{- end }}
          labelSelector:
            matchLabels: {{- include "verdict.selector" $ | nindent 14 }}
        {{- end }}
      containers:
        - name: verdict
          args: [node, --config, /etc/verdict/node.toml]
          {{- $pod := dict "name" "POD" "valueFrom" (dict "fieldRef" (dict "fieldPath" "metadata.name")) }}
          {{- include "verdict.container" (list . $pod) | nindent 10 }}
          ports:
            - { name: http, containerPort: 7700 }
            - { name: peers, containerPort: 7701 }
            - { name: admin, containerPort: 7702 }
          # /healthz is 200 while a node waits for its peers, so no probe restarts it for that.
          startupProbe:
            httpGet: { path: /healthz, port: http, scheme: {{ $scheme }} }
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 300
          livenessProbe:
            httpGet: { path: /healthz, port: http, scheme: {{ $scheme }} }
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: { path: /readyz, port: http, scheme: {{ $scheme }} }
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 2
      {{- include "verdict.pod" (list . (include "verdict.name" .)) | nindent 6 }}
  volumeClaimTemplates:
    - metadata: { name: data }
      spec: {{- include "verdict.claim" (list . .Values.storage.size) | nindent 8 }}
