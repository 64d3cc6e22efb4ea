{{- if (.Values.networkPolicy).enabled }}
{{- $namespace := list (dict "podSelector" dict) }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "netdb.name" . }}
  labels: {{ include "netdb.labels" . }}
spec:
  podSelector: { matchLabels: {{ include "netdb.labels" . }} }
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector: { matchLabels: {{ include "netdb.labels" . }} }
      ports: [{ port: 7979, protocol: TCP }, { port: 7979, protocol: UDP }, { port: 6379 }]
    - from:
        - podSelector: { matchLabels: {{ include "netdb.jobLabels" . }} }
      ports: [{ port: 6379 }]
    - from: {{ .Values.networkPolicy.clients | default $namespace | toJson }}
      ports: [{ port: 6379 }{{ if .Values.sentinel.enabled }}, { port: 26379 }{{ end }}]
    - from: {{ .Values.networkPolicy.monitoring | default $namespace | toJson }}
      ports: [{ port: 7579 }]
{{- end }}
