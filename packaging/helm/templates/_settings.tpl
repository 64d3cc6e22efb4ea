{{/* The variables that the chart gives every node, unless `settings` or `extraEnv` replace them. */}}
{{- define "netdb.variables" -}}
{{- $name := include "netdb.name" . }}
{{- $any := ternary "[::]" "0.0.0.0" .Values.ipv6 }}
{{- $domain := .Values.clusterDomain | default "cluster.local" }}
SCALE_URL: https://kubernetes.default.svc/apis/apps/v1/namespaces/{{ .Release.Namespace }}/statefulsets/{{ $name }}/scale
NETDB_NODE: {{ include "netdb.login" . }}127.0.0.1:6379
NETDB_PROTECTED_MODE: "true"
NETDB_HTTP: "{{ $any }}:7579"
NETDB_LISTEN: "{{ $any }}:7979"
NETDB_ADVERTISE: {{ ternary "[$(POD_IP)]:7979" "$(POD_IP):7979" .Values.ipv6 | quote }}
NETDB_HTTP_HOST: "*.{{ $name }}-nodes,*.svc,*.svc.{{ $domain }}"
NETDB_SEED: "{{ $name }}-nodes:7979"
# A directory of the node's own: that of the volume is open to its group.
NETDB_DATA: /data/node
NETDB_SENTINEL_NAME: {{ include "netdb.text" .Values.sentinel.masterName | quote }}
{{- if .Values.sentinel.enabled }}
NETDB_SENTINEL: "{{ $any }}:26379"
{{- end }}
{{- if include "netdb.aclSecret" . }}
NETDB_ACLFILE: /acl/users.acl
{{- end }}
{{- if (.Values.tls).enabled }}
NETDB_CLIENT: "off"
NETDB_TLS_CLIENT: "{{ $any }}:6379"
NETDB_TLS_CERT: /tls/tls.crt
NETDB_TLS_KEY: /tls/tls.key
# Commands in the pod read this too. They accept a certificate that is itself in the file under any name.
NETDB_TLS_CA: /tls/{{ if .Values.tls.authClients }}ca{{ else }}tls{{ end }}.crt
NETDB_TLS_AUTH_CLIENTS: "{{ if .Values.tls.authClients }}yes{{ else }}no{{ end }}"
NETDB_TLS_HTTP: "{{ if .Values.tls.http }}yes{{ else }}no{{ end }}"
NETDB_ANNOUNCE_HOSTNAME: "$(NETDB_NAME).{{ $name }}-nodes.{{ .Release.Namespace }}.svc.{{ $domain }}"
{{- else }}
NETDB_CLIENT: "{{ $any }}:6379"
{{- end }}
{{- end }}

{{/* The variables whose values Kubernetes supplies. */}}
{{- define "netdb.references" -}}
{{- $secret := include "netdb.secret" . | quote }}
POD_IP: { fieldRef: { fieldPath: status.podIP } }
NETDB_NAME: { fieldRef: { fieldPath: metadata.name } }
NETDB_PASSWORD: { secretKeyRef: { name: {{ $secret }}, key: password } }
NETDB_CLUSTER_KEY: { secretKeyRef: { name: {{ $secret }}, key: cluster-key } }
NETDB_PREVIOUS_CLUSTER_KEY: { secretKeyRef: { name: {{ $secret }}, key: previous-cluster-key, optional: true } }
NETDB_BOOTSTRAP_EXPECT: { configMapKeyRef: { name: {{ include "netdb.name" . }}-nodes, key: bootstrap-expect } }
{{- if .Values.zones.enabled }}
NETDB_ZONE: { fieldRef: { fieldPath: "metadata.labels['topology.kubernetes.io/zone']" } }
{{- end }}
{{- end }}

{{/* Each name once, as a server-side apply demands, and references before the values that use them. */}}
{{- define "netdb.env" -}}
{{- $references := include "netdb.references" . | fromYaml }}
{{- $values := include "netdb.variables" . | fromYaml }}
{{- range $key, $value := .Values.settings }}
{{- $_ := set $values (print "NETDB_" ($key | upper | replace "-" "_")) $value }}
{{- end }}
{{- range .Values.extraEnv }}
{{- if .valueFrom }}
{{- $_ := set $references .name .valueFrom }}{{ $_ = unset $values .name }}
{{- else }}
{{- $_ := set $values .name .value }}
{{- end }}
{{- end }}
{{- range $name, $from := $references }}
{{- if not (hasKey $values $name) }}
- { name: {{ quote $name }}, valueFrom: {{ toJson $from }} }
{{- end }}
{{- end }}
{{- range $name, $value := $values }}
- { name: {{ quote $name }}, value: {{ include "netdb.text" $value | quote }} }
{{- end }}
{{- end }}

{{/* The protocol of the port for probes and metrics. */}}
{{- define "netdb.scheme" -}}
http{{ if and (.Values.tls).enabled (.Values.tls).http }}s{{ end }}
{{- end }}
