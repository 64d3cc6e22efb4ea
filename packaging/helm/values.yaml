# The number of nodes. When it goes down, the last nodes hand off their data and leave.
replicaCount: 3

# The target `redis` of packaging/Dockerfile, in your registry.
image:
  repository: netdb-redis
  # By default the version of the chart.
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

auth:
  # A Secret with the keys `password` and `cluster-key`. Without one the chart makes it, once. Tools that
  # only render the chart, such as Argo CD, would make new secrets each time: give them this.
  existingSecret: ""
  password: ""

tls:
  # The port for clients then speaks only TLS.
  enabled: false
  # A Secret with `tls.crt` and `tls.key`, as cert-manager makes it. Nodes follow its changes without a restart.
  existingSecret: ""
  # Whether clients need a certificate of the authority in the Secret's `ca.crt`. The chart's own commands
  # then show that of the nodes, so it must be valid for clients too.
  authClients: false
  # Whether probes, metrics and the web UI use TLS too.
  http: false

acl:
  # The lines of an ACL file, or a Secret that has them as `users.acl`.
  users: ""
  existingSecret: ""
  # The user of hand-offs and backups, if the file restricts `default`. It needs all rights, and the
  # password of `auth`.
  adminUser: ""

# Only nodes reach the cluster port. The lists are the `from` of a NetworkPolicy; an empty one stands for
# the pods of the same namespace.
networkPolicy:
  enabled: false
  clients: []
  monitoring: []

clusterDomain: cluster.local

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
  # A backup or restore that takes longer is ended, so that one that hangs blocks no later one.
  deadlineSeconds: 14400
  # Without one the chart makes a claim of this size, which stays when the chart goes.
  existingClaim: ""
  size: 50Gi
  resources: {}
  podAnnotations: {}

nodeSelector: {}
tolerations: []
priorityClassName: ""
# Without a podAntiAffinity here, the nodes prefer different machines.
affinity: {}

# Of the StatefulSet, and of its pods.
annotations: {}
podAnnotations: {}
podLabels: {}

# Added to the nodes' pods, in the form that Kubernetes has for them.
extraEnv: []
extraEnvFrom: []
extraVolumes: []
extraVolumeMounts: []
