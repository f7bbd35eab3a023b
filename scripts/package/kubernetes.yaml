# Three nodes of Ringway in Kubernetes 1.31 or newer.
#
#   ringway secret new secret
#   kubectl create secret generic ringway --from-file=secret
#   kubectl apply -f kubernetes.yaml
#
# Change `cluster` before (openssl rand -hex 16), the image (see Containerfile), and the size and class of the volumes.
# Change the namespaces too: `default` in `admin_names` is that of these pods, and `monitoring` that of Prometheus.
# scripts/observe/README.md has the configuration of Prometheus.
#
# The nodes have no TLS, so whoever can read the pods' network reads the files. The NetworkPolicy closes their port to
# other pods, if the cluster's network enforces policies. docs/reference/security.md has the steps for certificates.
#
# S3 is off. To serve it at http://ringway-s3:7402, create its key, uncomment `[s3]` below, and apply this file:
#
#   kubectl create secret generic ringway-s3 --from-literal=access-key=admin \
#       --from-literal=secret-key="$(openssl rand -hex 20)"
#   kubectl apply -f kubernetes.yaml && kubectl rollout restart statefulset ringway
#
# io_uring needs the profile `seccomp.json` on every host, as /var/lib/kubelet/seccomp/ringway.json. Without it, set
# `seccompProfile: {type: RuntimeDefault}`: the nodes then use threads, which takes more processor time. The runtime of
# the hosts sets the limit of locked memory; `ringway doctor` says whether it is high enough.
apiVersion: v1
kind: Service
metadata:
  name: ringway
spec:
  clusterIP: None
  # The nodes have to find each other before they are ready.
  publishNotReadyAddresses: true
  selector: {app: ringway}
  ports:
    - {name: nodes, port: 7400}
    - {name: admin, port: 7500}
---
# Clients of S3 get the pods that are ready.
apiVersion: v1
kind: Service
metadata:
  name: ringway-s3
spec:
  selector: {app: ringway}
  ports:
    - {name: s3, port: 7402}
---
# The admin port answers probes and metrics without a token. Everything else needs one.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: ringway
spec:
  podSelector:
    matchLabels: {app: ringway}
  policyTypes: [Ingress]
  ingress:
    # The links between the nodes are plain, so only the nodes reach their port.
    - ports: [{port: 7400}]
      from:
        - podSelector:
            matchLabels: {app: ringway}
    # S3 has no TLS here, so only the pods of this namespace reach it. The nodes need it too, to pass requests on.
    - ports: [{port: 7402}]
      from:
        - podSelector: {}
    - ports: [{port: 7500}]
      from:
        - namespaceSelector:
            matchLabels: {kubernetes.io/metadata.name: monitoring}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: ringway
data:
  # RINGWAY_NODE replaces `node`.
  node.toml: |
    cluster = "00000000000000000000000000000001"
    node = 1
    listen = "0.0.0.0:7400"
    plain_beyond_loopback = true
    admin = "0.0.0.0:7500"
    admin_beyond_loopback = true
    admin_names = ["ringway-1.ringway.default.svc", "ringway-2.ringway.default.svc", "ringway-3.ringway.default.svc"]
    root = "/data/node"
    secret_file = "/secret/secret"
    shards = 1

    [members]
    1 = "ringway-1.ringway:7400"
    2 = "ringway-2.ringway:7400"
    3 = "ringway-3.ringway:7400"

    # With this section, a node does not start without the Secret `ringway-s3`.
    #[s3]
    #listen = "0.0.0.0:7402"
    #plain_beyond_loopback = true
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: ringway
spec:
  serviceName: ringway
  replicas: 3
  ordinals: {start: 1}
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app: ringway}
  template:
    metadata:
      labels: {app: ringway}
    spec:
      # A node that stops serves its clients for up to 60 s.
      terminationGracePeriodSeconds: 90
      automountServiceAccountToken: false
      securityContext:
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        # By default, each start of a pod would change the group and the mode of every file.
        fsGroupChangePolicy: OnRootMismatch
        runAsNonRoot: true
        seccompProfile: {type: Localhost, localhostProfile: ringway.json}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app: ringway}
      containers:
        - name: ringway
          image: ringway:latest
          args: [node, --config, /config/node.toml, --bootstrap-node, "1"]
          env:
            - name: RINGWAY_NODE
              valueFrom:
                fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}
            - {name: RINGWAY_ENDPOINT, value: "127.0.0.1:7500"}
            - {name: RINGWAY_SECRET_FILE, value: /secret/secret}
            - name: RINGWAY_S3_ACCESS_KEY
              valueFrom:
                secretKeyRef: {name: ringway-s3, key: access-key, optional: true}
            - name: RINGWAY_S3_SECRET_KEY
              valueFrom:
                secretKeyRef: {name: ringway-s3, key: secret-key, optional: true}
          ports:
            - {name: nodes, containerPort: 7400}
            - {name: admin, containerPort: 7500}
            - {name: s3, containerPort: 7402}
          # One processor for each of `cores.count`, and memory for about a million files. There are no limits: a
          # throttled leader misses its heartbeats, and the memory grows with the files.
          resources:
            requests: {cpu: "1", memory: 1Gi}
          # With `admin_tls`, add `scheme: HTTPS` to each probe. None sends a token, which a new secret would end.
          startupProbe:
            httpGet: {path: /livez, port: admin}
            # A node looks at its files before it answers. A restart would begin anew, so the time has no real limit.
            failureThreshold: 1000000
            periodSeconds: 2
            timeoutSeconds: 10
          # Every core has to answer for the metrics. With `admin_read_token`, ask /livez instead.
          livenessProbe:
            httpGet: {path: /metrics, port: admin}
            periodSeconds: 20
            timeoutSeconds: 10
          # A new pod passes when it has caught up, which a rollout waits for. A cause that all pods share fails none.
          readinessProbe:
            httpGet: {path: /-/ready, port: admin}
            periodSeconds: 2
            timeoutSeconds: 5
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: config, mountPath: /config}
            - {name: secret, mountPath: /secret}
      volumes:
        - name: config
          configMap: {name: ringway}
        - name: secret
          secret: {secretName: ringway, defaultMode: 0440}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: 100Gi}}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: ringway
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: ringway}
