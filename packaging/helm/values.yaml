# The number of nodes. When it goes down, the last nodes hand off their data and leave.
replicaCount: 3

# The target `redis` of packaging/Dockerfile, in your registry.
image:
  repository: netdb-redis
  tag: latest
  pullPolicy: IfNotPresent
  pullSecrets: []

auth:
  # A Secret with the keys `password` and `cluster-key`. Without one the chart makes it, once. Tools that
  # only render the chart, such as Argo CD, would make new secrets each time: give them this.
  existingSecret: ""
  password: ""

# Whether the pods have IPv6 addresses.
ipv6: false

service:
  type: ClusterIP
  port: 6379
  annotations: {}

# A port for clients of a Sentinel. It needs no password, and serves no data.
sentinel:
  enabled: false
  masterName: mymaster

# Spreads the nodes over zones. From Kubernetes 1.35 on they also learn their zone, and a sharded cluster
# keeps the replicas of a key apart.
zones:
  enabled: true
  whenUnsatisfiable: ScheduleAnyway

# Further settings of docs/reference/settings.md, such as `maxmemory: 1GB`.
settings: {}

persistence:
  size: 20Gi
  storageClass: ""

# A node takes a quarter of its memory for data, and a quarter for clients.
resources:
  requests: { cpu: 500m, memory: 1Gi }
  limits: { memory: 2Gi }

# How long a node may take to hand off its data. One that only restarts ends within 15 seconds.
handOffSeconds: 3600

metrics:
  # The annotations prometheus.io/* on the pods.
  annotations: true
  # For the Prometheus Operator.
  podMonitor:
    enabled: false
    labels: {}

backup:
  enabled: false
  schedule: "17 3 * * *"
  keep: 7
  # Without one the chart makes a claim of this size, which stays when the chart goes.
  existingClaim: ""
  size: 50Gi

nodeSelector: {}
tolerations: []
