{{- /* A job that runs .script with the volume of backups. */}}
{{- define "netdb.job" -}}
{{- $script := .script }}
{{- with .root -}}
activeDeadlineSeconds: {{ int (.Values.backup.deadlineSeconds | default 14400) }}
backoffLimit: 2
template:
  metadata:
    labels: {{ include "netdb.jobLabels" . }}
    annotations: {{ include "netdb.texts" .Values.backup.podAnnotations }}
  spec:
    {{- include "netdb.pod" . | nindent 4 }}
    {{- with (.Values.affinity).nodeAffinity }}
    affinity: { nodeAffinity: {{ toJson . }} }
    {{- end }}
    automountServiceAccountToken: false
    restartPolicy: Never
    containers:
      - name: backup
        {{- include "netdb.container" . | nindent 8 }}
        command: [sh, -c, {{ quote $script }}]
        resources: {{ .Values.backup.resources | default dict | toJson }}
        env:
          - { name: KEEP, value: "{{ int .Values.backup.keep }}" }
          - { name: NETDB_NODE, value: "{{ include "netdb.login" . }}{{ include "netdb.name" . }}:{{ .Values.service.port }}" }
          - name: NETDB_PASSWORD
            valueFrom: { secretKeyRef: { name: {{ include "netdb.secret" . | quote }}, key: password } }
          {{- if (.Values.tls).enabled }}
          # The job accepts the nodes' own certificate, under any name, and shows the same one.
          - { name: NETDB_TLS_CA, value: /tls/tls.crt }
          - { name: NETDB_TLS_CERT, value: /tls/tls.crt }
          - { name: NETDB_TLS_KEY, value: /tls/tls.key }
          {{- end }}
        volumeMounts:
          - { name: backups, mountPath: /backups }
          - { name: tmp, mountPath: /tmp }
          {{- if (.Values.tls).enabled }}
          - { name: tls, mountPath: /tls, readOnly: true }
          {{- end }}
    volumes:
      - name: backups
        persistentVolumeClaim:
          claimName: {{ include "netdb.text" .Values.backup.existingClaim | default (print (include "netdb.name" .) "-backups") | quote }}
      - { name: tmp, emptyDir: {} }
      {{- if (.Values.tls).enabled }}
      - {{ include "netdb.tlsVolume" . }}
      {{- end }}
{{- end }}
{{- end }}

{{- if .Values.backup.enabled }}
{{- $name := include "netdb.name" . }}
# Never scheduled: it is the template for `kubectl create job --from`.
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ trunc 44 $name }}-restore
  labels: {{ include "netdb.labels" . }}
spec:
  schedule: "0 0 31 2 *"
  suspend: true
  jobTemplate:
    spec:
      {{- include "netdb.job" (dict "root" . "script" (.Files.Get "files/restore.sh")) | nindent 6 }}
---
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ $name }}-backup
  labels: {{ include "netdb.labels" . }}
spec:
  schedule: {{ quote .Values.backup.schedule }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      {{- include "netdb.job" (dict "root" . "script" (.Files.Get "files/backup.sh")) | nindent 6 }}
{{- if not .Values.backup.existingClaim }}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: {{ $name }}-backups
  annotations: { helm.sh/resource-policy: keep }
spec:
  accessModes: [ReadWriteOnce]
  resources: { requests: { storage: {{ include "netdb.text" .Values.backup.size | quote }} } }
  {{- with include "netdb.text" .Values.persistence.storageClass }}
  storageClassName: {{ quote . }}
  {{- end }}
---
{{- $job := include "netdb.job" (dict "root" . "script" "test -w /backups") }}
# Many classes bind a claim only when a pod uses it, and `helm --wait` waits until it is bound. A Job
# cannot be changed, so its name follows its content.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-bind-{{ sha256sum $job | trunc 6 }}
  labels: {{ include "netdb.labels" . }}
spec:
  {{- $job | nindent 2 }}
{{- end }}
{{- end }}
