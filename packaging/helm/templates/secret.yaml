{{- if not .Values.auth.existingSecret }}
{{- $data := include "netdb.secretData" . }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "netdb.name" . }}
  labels: {{ include "netdb.labels" . }}
  annotations:
    # It stays as long as the disks do.
    helm.sh/resource-policy: keep
    checksum/first: {{ lookup "v1" "Secret" .Release.Namespace (include "netdb.name" .) | dig "metadata" "annotations" "checksum/first" (sha256sum $data) | quote }}
data:
  {{- trim $data | nindent 2 }}
{{- end }}
{{- if and (.Values.acl).users (not (.Values.acl).existingSecret) }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "netdb.aclSecret" . }}
  labels: {{ include "netdb.labels" . }}
data:
  users.acl: {{ b64enc .Values.acl.users | quote }}
{{- end }}
