{{- if not .Values.auth.existingSecret }}
{{- $old := (lookup "v1" "Secret" .Release.Namespace (include "netdb.name" .)).data | default dict }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "netdb.name" . }}
  labels: {{ include "netdb.labels" . }}
  # It stays as long as the disks do.
  annotations: { helm.sh/resource-policy: keep }
data:
  password: {{ include "netdb.text" (.Values.auth.password | default "") | b64enc | default $old.password | default (randAlphaNum 32 | b64enc) | quote }}
  cluster-key: {{ get $old "cluster-key" | default (randBytes 32 | sha256sum | b64enc) | quote }}
{{- end }}
