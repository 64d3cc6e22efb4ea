{{/* Short enough for the endings that a CronJob and its pods add. */}}
{{- define "netdb.name" -}}
{{ ternary .Release.Name (print .Release.Name "-netdb") (contains "netdb" .Release.Name) | trunc 45 | trimSuffix "-" }}
{{- end }}

{{- define "netdb.labels" -}}
{ app.kubernetes.io/name: netdb, app.kubernetes.io/instance: {{ quote .Release.Name }} }
{{- end }}

{{- define "netdb.secret" -}}
{{ .Values.auth.existingSecret | default (include "netdb.name" .) }}
{{- end }}

{{- define "netdb.pod" -}}
{{- /* Otherwise Kubernetes sets variables such as NETDB_PORT. */ -}}
enableServiceLinks: false
imagePullSecrets: {{ toJson .Values.image.pullSecrets }}
nodeSelector: {{ toJson .Values.nodeSelector }}
tolerations: {{ toJson .Values.tolerations }}
securityContext:
  runAsNonRoot: true
  runAsUser: 999
  runAsGroup: 999
  fsGroup: 999
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: { type: RuntimeDefault }
{{- end }}

{{- define "netdb.container" -}}
image: "{{ .Values.image.repository }}:{{ .Values.image.tag }}"
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: { drop: [ALL] }
{{- end }}

{{/* Helm reads every number as a float, which it would print as 1e+06. */}}
{{- define "netdb.text" -}}
{{ if kindIs "slice" . }}{{ join "," . }}{{ else if kindIs "string" . }}{{ . }}{{ else }}{{ toJson . }}{{ end }}
{{- end }}
