{{- if .Values.metrics.podMonitor.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ include "netdb.name" . }}
  labels: {{ toJson .Values.metrics.podMonitor.labels }}
spec:
  selector:
    matchLabels: {{ include "netdb.labels" . }}
  podMetricsEndpoints:
    - { port: http, path: /metrics }
{{- end }}
