apiVersion: v1
kind: Service
metadata:
  name: {{ include "verdict.name" . }}
  labels: {{- include "verdict.labels" . | nindent 4 }}
  annotations: {{ toJson .Values.service.annotations }}
spec:
  type: {{ .Values.service.type }}
  selector: {{- include "verdict.selector" . | nindent 4 }}
  ports:
    - { name: {{ include "verdict.scheme" . }}, port: {{ .Values.service.port }}, targetPort: http }
---
apiVersion: v1
kind: Service
metadata:
  name: {{ include "verdict.name" . }}-peers
  labels: {{- include "verdict.labels" . | nindent 4 }}
    app.kubernetes.io/component: peers
spec:
  clusterIP: None
  # Nodes must find each other before any of them is ready.
  publishNotReadyAddresses: true
  selector: {{- include "verdict.selector" . | nindent 4 }}
  ports:
    - { name: {{ include "verdict.scheme" . }}, port: 7700 }
    # A mesh must pass these two on unchanged, because they have their own mutual TLS.
    - { name: peers, port: 7701, appProtocol: tcp }
    - { name: admin, port: 7702, appProtocol: tcp }
