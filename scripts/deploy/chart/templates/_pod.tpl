{{/*
The fields of a pod that the nodes and the Jobs share. The list of volumes comes last, so that a caller can add one.
The argument is a list: the chart's context, and the name of the ConfigMap with the settings.
*/}}
{{- define "verdict.pod" -}}
{{- $settings := last . -}}
{{- with $root := first . -}}
automountServiceAccountToken: false
{{- with include "verdict.account" . }}
serviceAccountName: {{ . | quote }}
{{- end }}
enableServiceLinks: false
securityContext: {{ toJson .Values.podSecurityContext }}
{{- with .Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ . | quote }}
  {{- end }}
{{- end }}
{{- range $field := list "nodeSelector" "tolerations" "affinity" "priorityClassName" }}
{{- with get $root.Values $field }}
{{ $field }}: {{ toJson . }}
{{- end }}
{{- end }}
volumes:
  - name: settings
    configMap: { name: {{ $settings }} }
  - name: tmp
    emptyDir: {}
  {{- range $name, $secret := include "verdict.secrets" . | fromYaml }}
  - name: {{ $name }}
    secret:
      secretName: {{ $secret | quote }}
      # The mode is 0440.
      defaultMode: 288
      {{- if and $root.Values.recovery.command (eq $name "tls") }}
      # A recovery needs no certificate, and `helm template` cannot see whether the release has one.
      optional: true
      {{- end }}
  {{- end }}
  {{- with .Values.backup.existingClaim }}
  - name: backups
    persistentVolumeClaim: { claimName: {{ . | quote }} }
  {{- end }}
  {{- range .Values.extraVolumes }}
  - {{ toJson . }}
  {{- end }}
{{- end -}}
{{- end -}}

{{/* The Secrets of a pod, by their folders below /run/verdict. */}}
{{- define "verdict.secrets" -}}
secrets: {{ include "verdict.secret" . | quote }}
{{- with include "verdict.certificate" . }}
tls: {{ . | quote }}
{{- end }}
{{- with .Values.backup.existingSecret }}
store: {{ . | quote }}
{{- end }}
{{- with (.Values.backup.keys).existingSecret }}
key-store: {{ . | quote }}
{{- end }}
{{- with .Values.backup.encryptionSecret }}
backup: {{ . | quote }}
{{- end }}
{{- with (.Values.valkey).existingSecret }}
valkey: {{ . | quote }}
{{- end }}
{{- with (.Values.valkey).caSecret }}
valkey-ca: {{ . | quote }}
{{- end }}
{{- with (.Values.valkey).certSecret }}
valkey-cert: {{ . | quote }}
{{- end }}
{{- end -}}

{{/* The fields of the container that they share. The argument is a list: the chart's context, and the variable POD. */}}
{{- define "verdict.container" -}}
{{- $pod := last . -}}
{{- with first . -}}
image: {{ include "verdict.image" . | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
terminationMessagePolicy: FallbackToLogsOnError
resources: {{ toJson .Values.resources }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: { drop: [ALL] }
env:
  - {{ toJson $pod }}
  - { name: VERDICT_NODE_NAME, value: "$(POD)" }
  - { name: VERDICT_CLUSTER_HTTP_ADVERTISE, value: "$(POD).{{ include "verdict.domain" . }}:7700" }
  - { name: VERDICT_CLUSTER_PEER_ADVERTISE, value: "$(POD).{{ include "verdict.domain" . }}:7701" }
  - { name: VERDICT_ADMIN_ADVERTISE, value: "$(POD).{{ include "verdict.domain" . }}:7702" }
  {{- range .Values.extraEnv }}
  - {{ toJson . }}
  {{- end }}
volumeMounts:
  - { name: data, mountPath: /var/lib/verdict }
  - { name: settings, mountPath: /etc/verdict, readOnly: true }
  - { name: tmp, mountPath: /tmp }
  {{- range $name, $secret := include "verdict.secrets" . | fromYaml }}
  - { name: {{ $name }}, mountPath: /run/verdict/{{ $name }}, readOnly: true }
  {{- end }}
  {{- if .Values.backup.existingClaim }}
  - { name: backups, mountPath: /var/lib/verdict-store }
  {{- end }}
  {{- range .Values.extraVolumeMounts }}
  - {{ toJson . }}
  {{- end }}
{{- end -}}
{{- end -}}
