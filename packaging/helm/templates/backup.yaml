{{- if .Values.backup.enabled }}
{{- $name := include "netdb.name" . }}
{{- if lt (int .Values.backup.keep) 1 }}{{ fail "backup.keep must be 1 or more" }}{{ end }}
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
      template:
        spec:
          {{- include "netdb.pod" . | nindent 10 }}
          automountServiceAccountToken: false
          restartPolicy: OnFailure
          containers:
            - name: backup
              {{- include "netdb.container" . | nindent 14 }}
              command: [sh, -c, {{ .Files.Get "files/backup.sh" | quote }}]
              env:
                - { name: KEEP, value: "{{ int .Values.backup.keep }}" }
                - { name: NETDB_NODE, value: "{{ $name }}:{{ .Values.service.port }}" }
                - name: NETDB_PASSWORD
                  valueFrom: { secretKeyRef: { name: {{ include "netdb.secret" . }}, key: password } }
              volumeMounts:
                - { name: backups, mountPath: /backups }
          volumes:
            - name: backups
              persistentVolumeClaim:
                claimName: {{ .Values.backup.existingClaim | default (print $name "-backups") }}
{{- if not .Values.backup.existingClaim }}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: {{ $name }}-backups
  annotations: { helm.sh/resource-policy: keep }
spec:
  accessModes: [ReadWriteOnce]
  resources: { requests: { storage: {{ .Values.backup.size }} } }
  {{- with .Values.persistence.storageClass }}
  storageClassName: {{ quote . }}
  {{- end }}
{{- end }}
{{- end }}
