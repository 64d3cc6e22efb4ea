{{/*
An upgrade with --reuse-values has only the values of the earlier chart. So the templates read newer
groups of values as (.Values.tls).enabled, which allows for a missing group.
*/}}

{{/* A valid name of a Service, short enough for the endings that a CronJob and its pods add. */}}
{{- define "netdb.name" -}}
{{- $name := .Release.Name | replace "." "-" }}
{{- if regexMatch "^[0-9]" $name }}{{ $name = print "netdb-" $name }}{{ end }}
{{- ternary $name (print $name "-netdb") (contains "netdb" $name) | trunc 45 | trimAll "-" }}
{{- end }}

{{- define "netdb.labels" -}}
{ app.kubernetes.io/name: netdb, app.kubernetes.io/instance: {{ quote .Release.Name }} }
{{- end }}

{{- define "netdb.jobLabels" -}}
{ app.kubernetes.io/name: netdb-backup, app.kubernetes.io/instance: {{ quote .Release.Name }} }
{{- end }}

{{- define "netdb.secret" -}}
{{ include "netdb.text" .Values.auth.existingSecret | default (include "netdb.name" .) }}
{{- end }}

{{/* Empty without a file of users. */}}
{{- define "netdb.aclSecret" -}}
{{ include "netdb.text" (.Values.acl).existingSecret | default (ternary "" (print (include "netdb.name" .) "-acl") (empty (.Values.acl).users)) }}
{{- end }}

{{- define "netdb.tlsVolume" -}}
{{- $secret := include "netdb.text" .Values.tls.existingSecret | required "tls.enabled needs tls.existingSecret" -}}
{ name: tls, secret: { secretName: {{ quote $secret }}, defaultMode: 288 } }
{{- end }}

{{/* What precedes the host in the URL with which the chart's own commands reach a node. */}}
{{- define "netdb.login" -}}
redis{{ if (.Values.tls).enabled }}s{{ end }}://{{ with include "netdb.text" (.Values.acl).adminUser }}{{ urlquery . }}@{{ end }}
{{- end }}

{{/* The data of the chart's Secret. What neither the values nor the cluster have is random at each call. */}}
{{- define "netdb.secretData" -}}
{{- $old := (lookup "v1" "Secret" .Release.Namespace (include "netdb.name" .)).data | default dict }}
password: {{ include "netdb.text" .Values.auth.password | b64enc | default $old.password | default (randAlphaNum 32 | b64enc) | quote }}
cluster-key: {{ get $old "cluster-key" | default (randBytes 32 | sha256sum | b64enc) | quote }}
{{- with get $old "previous-cluster-key" }}
previous-cluster-key: {{ quote . }}
{{- end }}
{{- end }}

{{/*
Changes with what nodes read only at their start. The chart's own Secret counts once it differs from its
first data, which cannot be known here during the installation.
*/}}
{{- define "netdb.checksum" -}}
{{- $all := list .Values.auth.password (.Values.acl).users }}
{{- $secrets := list .Values.auth.existingSecret (.Values.acl).existingSecret }}
{{- $maps := list }}
{{- range concat (.Values.extraEnv | default list) (.Values.extraEnvFrom | default list) (.Values.extraVolumes | default list) }}
{{- $secrets = concat $secrets (list ((.valueFrom).secretKeyRef).name (.secretRef).name (.secret).secretName) }}
{{- $maps = concat $maps (list ((.valueFrom).configMapKeyRef).name (.configMapRef).name (.configMap).name) }}
{{- end }}
{{- range $kind, $names := dict "Secret" $secrets "ConfigMap" $maps }}
{{- range compact $names }}
{{- $all = append $all (lookup "v1" $kind $.Release.Namespace (include "netdb.text" .)).data }}
{{- end }}
{{- end }}
{{- if not .Values.auth.existingSecret }}
{{- with lookup "v1" "Secret" .Release.Namespace (include "netdb.name" .) | dig "metadata" "annotations" "checksum/first" "" }}
{{- $now := include "netdb.secretData" $ | sha256sum }}
{{- if ne . $now }}{{ $all = append $all $now }}{{ end }}
{{- end }}
{{- end }}
{{- toJson $all | sha256sum }}
{{- end }}

{{- define "netdb.pod" -}}
{{- /* Otherwise Kubernetes sets variables such as NETDB_PORT. */ -}}
enableServiceLinks: false
imagePullSecrets: [{{ range .Values.image.pullSecrets }}{{ include "netdb.texts" . }}, {{ end }}]
nodeSelector: {{ include "netdb.texts" .Values.nodeSelector }}
tolerations: {{ toJson .Values.tolerations }}
{{- with include "netdb.text" .Values.priorityClassName }}
priorityClassName: {{ quote . }}
{{- end }}
securityContext:
  runAsNonRoot: true
  runAsUser: 999
  runAsGroup: 999
  fsGroup: 999
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: { type: RuntimeDefault }
{{- end }}

{{- define "netdb.container" -}}
image: "{{ .Values.image.repository }}:{{ include "netdb.text" .Values.image.tag | default .Chart.AppVersion }}"
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: { drop: [ALL] }
{{- end }}

{{/* Helm reads every number as a float, which it would print as 1e+06. */}}
{{- define "netdb.text" -}}
{{ if kindIs "slice" . }}{{ join "," . }}{{ else if kindIs "string" . }}{{ . }}{{ else if not (kindIs "invalid" .) }}{{ toJson . }}{{ end }}
{{- end }}

{{/* A map whose values Kubernetes takes only as strings. */}}
{{- define "netdb.texts" -}}
{{- $texts := dict }}
{{- range $key, $value := . }}{{ $_ := set $texts $key (include "netdb.text" $value) }}{{ end }}
{{- toJson $texts }}
{{- end }}
