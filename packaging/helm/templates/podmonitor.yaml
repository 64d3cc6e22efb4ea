{{- if .Values.metrics.podMonitor.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ include "netdb.name" . }}
  labels: {{ include "netdb.texts" .Values.metrics.podMonitor.labels }}
spec:
  selector:
    matchLabels: {{ include "netdb.labels" . }}
  podMetricsEndpoints:
    - port: http
      path: /metrics
      {{- if eq (include "netdb.scheme" .) "https" }}
      scheme: https
      tlsConfig:
        serverName: {{ include "netdb.name" . }}.{{ .Release.Namespace }}.svc
        ca: { secret: { name: {{ include "netdb.text" .Values.tls.existingSecret | quote }}, key: ca.crt } }
      {{- end }}
{{- end }}
