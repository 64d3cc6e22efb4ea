# For clients: the nodes that are ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "netdb.name" . }}
  labels: {{ include "netdb.labels" . }}
  annotations: {{ include "netdb.texts" .Values.service.annotations }}
spec:
  type: {{ .Values.service.type }}
  selector: {{ include "netdb.labels" . }}
  ports:
    - { name: redis, port: {{ .Values.service.port }}, targetPort: redis }
    {{- if .Values.sentinel.enabled }}
    - { name: sentinel, port: 26379 }
    {{- end }}
---
# The seed: the addresses of all nodes, which look for each other before they are ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "netdb.name" . }}-nodes
  labels: {{ include "netdb.labels" . }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{ include "netdb.labels" . }}
  ports:
    - { name: cluster, port: 7979 }
