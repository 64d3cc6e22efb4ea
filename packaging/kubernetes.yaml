# Three nodes on Kubernetes 1.30 or later. First build the image of packaging/Dockerfile, push it to your
# registry and write its name below. Then:
#
#   kubectl create secret generic netdb \
#     --from-literal=password="$(openssl rand -hex 32)" --from-literal=cluster-key="$(openssl rand -hex 32)"
#   kubectl apply -f kubernetes.yaml
#
# Clients in the cluster connect to netdb:7379.

# For clients: the nodes that are ready.
apiVersion: v1
kind: Service
metadata:
  name: netdb
  labels: { app: netdb }
spec:
  selector: { app: netdb }
  ports:
    - { name: redis, port: 7379 }
---
# For nodes: this name has the addresses of all nodes, so it is their seed. They look for each other
# before they are ready.
apiVersion: v1
kind: Service
metadata:
  name: netdb-nodes
  labels: { app: netdb }
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: { app: netdb }
  ports:
    - { name: cluster, port: 7979 }
    - { name: http, port: 7579 }
---
# A drain of machines takes one node at a time.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: netdb
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { app: netdb }
---
# Keep this number equal to `replicas`: pods without data found a cluster only when so many have met.
# It is not in the pods' template, so changing it restarts no pod.
apiVersion: v1
kind: ConfigMap
metadata:
  name: netdb-nodes
data:
  bootstrap-expect: "3"
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: netdb
  labels: { app: netdb }
spec:
  serviceName: netdb-nodes
  replicas: 3
  # All nodes may start at once. An update still replaces one node after the other, each when the one
  # before it is ready.
  podManagementPolicy: Parallel
  selector:
    matchLabels: { app: netdb }
  template:
    metadata:
      labels: { app: netdb }
    spec:
      # A node ends within 10 seconds and keeps its place in the cluster.
      terminationGracePeriodSeconds: 30
      # Otherwise Kubernetes sets variables such as NETDB_PORT.
      enableServiceLinks: false
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: { app: netdb }
      containers:
        - name: netdb
          image: netdb:latest
          env:
            - name: POD_IP
              valueFrom: { fieldRef: { fieldPath: status.podIP } }
            # With IPv6: "[$(POD_IP)]", and "[::]" here and in NETDB_CLIENT and NETDB_HTTP.
            - { name: NETDB_LISTEN, value: "0.0.0.0:7979" }
            - { name: NETDB_ADVERTISE, value: "$(POD_IP):7979" }
            - { name: NETDB_SEED, value: "netdb-nodes:7979" }
            - name: NETDB_BOOTSTRAP_EXPECT
              valueFrom: { configMapKeyRef: { name: netdb-nodes, key: bootstrap-expect } }
            # A directory of the node's own: that of the volume is open to its group.
            - { name: NETDB_DATA, value: /data/node }
            - name: NETDB_PASSWORD
              valueFrom: { secretKeyRef: { name: netdb, key: password } }
            - name: NETDB_CLUSTER_KEY
              valueFrom: { secretKeyRef: { name: netdb, key: cluster-key } }
          ports:
            - { name: redis, containerPort: 7379 }
            - { name: http, containerPort: 7579 }
            # UDP too. kubectl merges two entries of one number wrongly, and none is needed.
            - { name: cluster, containerPort: 7979 }
          livenessProbe:
            httpGet: { path: /healthz, port: http }
            periodSeconds: 5
            timeoutSeconds: 4
            failureThreshold: 8
            # A node that hangs is killed within a minute, whatever time the pod has to stop.
            terminationGracePeriodSeconds: 5
          readinessProbe:
            httpGet: { path: "/readyz?majority", port: http }
            periodSeconds: 2
          lifecycle:
            # New clients go to other nodes before this one stops.
            preStop: { sleep: { seconds: 5 } }
          resources:
            requests: { cpu: 500m, memory: 1Gi }
            # The node takes a quarter of this for data, and a quarter for clients.
            limits: { memory: 2Gi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /data }
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources: { requests: { storage: 20Gi } }
