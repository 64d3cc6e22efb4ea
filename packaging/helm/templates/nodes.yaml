{{- $name := include "netdb.name" . }}
{{- $labels := include "netdb.labels" . -}}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: { name: {{ $name }} }
spec:
  maxUnavailable: 1
  selector: { matchLabels: {{ $labels }} }
---
{{- $any := ternary "[::]" "0.0.0.0" .Values.ipv6 }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{ $labels }}
spec:
  serviceName: {{ $name }}-nodes
  replicas: {{ .Values.replicaCount }}
  # An update still replaces one node after the other.
  podManagementPolicy: Parallel
  selector: { matchLabels: {{ $labels }} }
  template:
    metadata:
      labels: {{ $labels }}
      {{- if .Values.metrics.annotations }}
      annotations: { prometheus.io/scrape: "true", prometheus.io/port: "7579" }
      {{- end }}
    spec:
      {{- include "netdb.pod" . | nindent 6 }}
      serviceAccountName: {{ $name }}
      terminationGracePeriodSeconds: {{ int .Values.handOffSeconds }}
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector: { matchLabels: {{ $labels }} }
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
            - name: POD_IP
              valueFrom: { fieldRef: { fieldPath: status.podIP } }
            - name: SCALE_URL
              value: https://kubernetes.default.svc/apis/apps/v1/namespaces/{{ .Release.Namespace }}/statefulsets/{{ $name }}/scale
            - name: NETDB_NAME
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            - name: NETDB_PASSWORD
              valueFrom: { secretKeyRef: { name: {{ include "netdb.secret" . }}, key: password } }
            - name: NETDB_CLUSTER_KEY
              valueFrom: { secretKeyRef: { name: {{ include "netdb.secret" . }}, key: cluster-key } }
            - { name: NETDB_PROTECTED_MODE, value: "true" }
            - { name: NETDB_CLIENT, value: "{{ $any }}:6379" }
            - { name: NETDB_HTTP, value: "{{ $any }}:7579" }
            - { name: NETDB_LISTEN, value: "{{ $any }}:7979" }
            - { name: NETDB_ADVERTISE, value: {{ ternary "[$(POD_IP)]:7979" "$(POD_IP):7979" .Values.ipv6 | quote }} }
            - { name: NETDB_HTTP_HOST, value: "*.{{ $name }}-nodes,*.svc,*.svc.cluster.local" }
            - { name: NETDB_SEED, value: "{{ $name }}-nodes:7979" }
            # A directory of the node's own: that of the volume is open to its group.
            - { name: NETDB_DATA, value: /data/node }
            - { name: NETDB_SENTINEL_NAME, value: {{ quote .Values.sentinel.masterName }} }
            {{- if .Values.sentinel.enabled }}
            - { name: NETDB_SENTINEL, value: "{{ $any }}:26379" }
            {{- end }}
            {{- if .Values.zones.enabled }}
            - name: NETDB_ZONE
              valueFrom: { fieldRef: { fieldPath: "metadata.labels['topology.kubernetes.io/zone']" } }
            {{- end }}
            {{- range $key, $value := .Values.settings }}
            - { name: NETDB_{{ $key | upper | replace "-" "_" }}, value: {{ include "netdb.text" $value | quote }} }
            {{- end }}
          ports:
            - { name: redis, containerPort: 6379 }
            - { name: http, containerPort: 7579 }
          livenessProbe:
            httpGet: { path: /healthz, port: http }
            periodSeconds: 10
            failureThreshold: 6
          readinessProbe:
            httpGet: { path: "/readyz?majority", port: http }
            periodSeconds: 2
          lifecycle:
            preStop:
              exec:
                command: [sh, -c, {{ .Files.Get "files/before-stop.sh" | quote }}]
          resources: {{ toJson .Values.resources }}
          volumeMounts:
            - { name: data, mountPath: /data }
            - { name: tmp, mountPath: /tmp }
      volumes:
        - { name: tmp, emptyDir: {} }
  volumeClaimTemplates:
    - metadata: { name: data }
      spec:
        accessModes: [ReadWriteOnce]
        resources: { requests: { storage: {{ .Values.persistence.size }} } }
        {{- with .Values.persistence.storageClass }}
        storageClassName: {{ quote . }}
        {{- end }}
