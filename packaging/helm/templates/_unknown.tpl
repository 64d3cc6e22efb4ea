{{/* The keys of each group of values. Templates can read neither values.yaml nor the schema. */}}
{{- define "netdb.known" -}}
"": [replicaCount, image, auth, tls, acl, networkPolicy, clusterDomain, ipv6, service, sentinel, zones,
  settings, persistence, resources, handOffSeconds, metrics, backup, nodeSelector, tolerations,
  priorityClassName, affinity, annotations, podAnnotations, podLabels, extraEnv, extraEnvFrom, extraVolumes,
  extraVolumeMounts, global]
"image.": [repository, tag, pullPolicy, pullSecrets]
"auth.": [existingSecret, password]
"tls.": [enabled, existingSecret, authClients, http]
"acl.": [users, existingSecret, adminUser]
"networkPolicy.": [enabled, clients, monitoring]
"service.": [type, port, annotations]
"sentinel.": [enabled, masterName]
"zones.": [enabled, whenUnsatisfiable]
"persistence.": [size, storageClass]
"metrics.": [annotations, podMonitor]
"metrics.podMonitor.": [enabled, labels]
"backup.": [enabled, schedule, keep, deadlineSeconds, existingClaim, size, resources, podAnnotations]
{{- end }}

{{/* The paths of the values below .prefix that the chart does not use, each after a blank. */}}
{{- define "netdb.unknown" -}}
{{- $known := include "netdb.known" . | fromYaml }}
{{- range $key, $value := .values }}
{{- $group := print $.prefix $key "." }}
{{- if not (has $key (get $known $.prefix)) }} {{ $.prefix }}{{ $key }}
{{- else if hasKey $known $group }}{{ include "netdb.unknown" (dict "prefix" $group "values" $value) }}
{{- end }}
{{- end }}
{{- end }}
