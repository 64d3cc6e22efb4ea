{{- $name := include "netdb.name" . }}
{{- $labels := include "netdb.labels" . -}}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: { name: {{ $name }} }
spec:
  maxUnavailable: 1
  selector: { matchLabels: {{ $labels }} }
---
# The number is not in the pods' template, so scaling restarts no pod.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-nodes
  labels: {{ $labels }}
data:
  bootstrap-expect: "{{ int .Values.replicaCount | default 3 }}"
---
{{- $scheme := include "netdb.scheme" . }}
{{- $annotations := dict "checksum/secrets" (include "netdb.checksum" .) }}
{{- if .Values.metrics.annotations }}
{{- $_ := merge $annotations (dict "prometheus.io/scrape" "true" "prometheus.io/port" "7579" "prometheus.io/scheme" $scheme) }}
{{- end }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{ $labels }}
  annotations: {{ include "netdb.texts" .Values.annotations }}
spec:
  serviceName: {{ $name }}-nodes
  replicas: {{ .Values.replicaCount }}
  # An update still replaces one node after the other.
  podManagementPolicy: Parallel
  selector: { matchLabels: {{ $labels }} }
  template:
    metadata:
      labels: {{ include "netdb.texts" (merge (fromYaml $labels) (.Values.podLabels | default dict)) }}
      annotations: {{ merge (include "netdb.texts" .Values.podAnnotations | fromJson) $annotations | toJson }}
    spec:
      {{- include "netdb.pod" . | nindent 6 }}
      serviceAccountName: {{ $name }}
      terminationGracePeriodSeconds: {{ int .Values.handOffSeconds }}
      affinity:
        {{- range $kind, $rules := .Values.affinity }}
        {{ $kind }}: {{ toJson $rules }}
        {{- end }}
        {{- if not (hasKey (.Values.affinity | default dict) "podAntiAffinity") }}
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector: { matchLabels: {{ $labels }} }
        {{- end }}
      {{- if .Values.zones.enabled }}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: {{ .Values.zones.whenUnsatisfiable }}
          labelSelector: { matchLabels: {{ $labels }} }
      {{- end }}
      containers:
        - name: netdb
          {{- include "netdb.container" . | nindent 10 }}
          command: [netdb, start]
          env:
            {{- include "netdb.env" . | trim | nindent 12 }}
          {{- with .Values.extraEnvFrom }}
          envFrom: {{ toJson . }}
          {{- end }}
          ports:
            - { name: redis, containerPort: 6379 }
            - { name: http, containerPort: 7579 }
          livenessProbe:
            httpGet: { path: /healthz, port: http, scheme: {{ upper $scheme }} }
            periodSeconds: 5
            timeoutSeconds: 4
            failureThreshold: 8
            # A node that hangs is killed within a minute, whatever time the pod has to stop.
            terminationGracePeriodSeconds: 5
          readinessProbe:
            httpGet: { path: "/readyz?majority", port: http, scheme: {{ upper $scheme }} }
            periodSeconds: 2
          lifecycle:
            preStop:
              exec:
                command: [sh, -c, {{ .Files.Get "files/before-stop.sh" | quote }}]
          resources: {{ toJson .Values.resources }}
          volumeMounts:
            - { name: data, mountPath: /data }
            - { name: tmp, mountPath: /tmp }
            {{- if (.Values.tls).enabled }}
            - { name: tls, mountPath: /tls, readOnly: true }
            {{- end }}
            {{- if include "netdb.aclSecret" . }}
            - { name: acl, mountPath: /acl, readOnly: true }
            {{- end }}
            {{- range .Values.extraVolumeMounts }}
            - {{ toJson . }}
            {{- end }}
      volumes:
        - { name: tmp, emptyDir: {} }
        {{- if (.Values.tls).enabled }}
        - {{ include "netdb.tlsVolume" . }}
        {{- end }}
        {{- with include "netdb.aclSecret" . }}
        - { name: acl, secret: { secretName: {{ quote . }}, defaultMode: 288 } }
        {{- end }}
        {{- range .Values.extraVolumes }}
        - {{ toJson . }}
        {{- end }}
  volumeClaimTemplates:
    - metadata: { name: data }
      spec:
        accessModes: [ReadWriteOnce]
        resources: { requests: { storage: {{ include "netdb.text" .Values.persistence.size | quote }} } }
        {{- with include "netdb.text" .Values.persistence.storageClass }}
        storageClassName: {{ quote . }}
        {{- end }}
