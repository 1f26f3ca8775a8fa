# Three servers that form a group: any one of them may fail. Before the first start make a key for their gossip:
#
#   kubectl create namespace grapevine
#   kubectl -n grapevine create secret generic grapevine-gossip \
#     --from-literal=encrypt.json="{\"encrypt\": \"$(openssl rand -base64 32)\"}"
#   kubectl -n grapevine apply -f deploy/kubernetes/grapevine.yaml
#
# Light agents need HTTPS. It is served on port 8501 if this secret exists when the servers start. For a migration,
# sign the certificate with Consul's CA:
#
#   grapevine tls cert create -server -additional-dnsname='*.grapevine-gossip.grapevine'
#   kubectl -n grapevine create secret generic grapevine-tls \
#     --from-file=server.pem=dc1-server-consul-0.pem --from-file=server-key.pem=dc1-server-consul-0-key.pem \
#     --from-literal=tls.hcl='ports { https = 8501 } cert_file = "/etc/grapevine-tls.d/server.pem" key_file = "/etc/grapevine-tls.d/server-key.pem"'
#
# To migrate, set Consul's servers in migration.yaml, and apply that file before this one. The tokens are then Consul's.
# Otherwise make the first token: kubectl -n grapevine exec grapevine-0 -- grapevine acl bootstrap
#
# Clients ask http://grapevine.grapevine:8500. docs/install.md#on-kubernetes says how to change the number of gateways.
apiVersion: v1
kind: ConfigMap
metadata:
  name: grapevine
  labels: { app.kubernetes.io/name: grapevine }
data:
  grapevine.json: |
    {
      "datacenter": "dc1",
      "server": true,
      "data_dir": "/var/lib/grapevine",
      "client_addr": "0.0.0.0",
      "bootstrap_expect": 3,
      "retry_join": ["grapevine-gossip"],
      "retry_interval": "2s",
      "acl": { "enabled": true, "default_policy": "deny", "enable_token_persistence": true },
      "telemetry": { "prometheus_retention_time": "60s", "disable_hostname": true }
    }
---
# What the gateways find each other by. A gateway is listed before it is ready, or none would ever be.
apiVersion: v1
kind: Service
metadata:
  name: grapevine-gossip
  labels: { app.kubernetes.io/name: grapevine }
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: { app.kubernetes.io/name: grapevine }
  ports:
    - { name: gossip, port: 8301, protocol: TCP }
    - { name: gossip-udp, port: 8301, protocol: UDP }
---
# What clients ask. A client stays with its gateway, which keeps its services, checks and sessions.
apiVersion: v1
kind: Service
metadata:
  name: grapevine
  labels: { app.kubernetes.io/name: grapevine }
spec:
  selector: { app.kubernetes.io/name: grapevine }
  sessionAffinity: ClientIP
  ports:
    - { name: http, port: 8500, targetPort: http, protocol: TCP }
    - { name: https, port: 8501, targetPort: https, protocol: TCP }
    - { name: dns, port: 53, targetPort: dns, protocol: TCP }
    - { name: dns-udp, port: 53, targetPort: dns-udp, protocol: UDP }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: grapevine
  labels: { app.kubernetes.io/name: grapevine }
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { app.kubernetes.io/name: grapevine }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: grapevine
  labels: { app.kubernetes.io/name: grapevine }
spec:
  serviceName: grapevine-gossip
  replicas: 3
  # The first three found the datacenter and its group together.
  podManagementPolicy: Parallel
  selector:
    matchLabels: { app.kubernetes.io/name: grapevine }
  template:
    metadata:
      labels: { app.kubernetes.io/name: grapevine }
      # Prometheus needs a token with deploy/fleet/policies/metrics.hcl.
      annotations:
        prometheus.io/scrape: 'true'
        prometheus.io/port: '8500'
        prometheus.io/path: /v1/agent/metrics
        prometheus.io/param_format: prometheus
    spec:
      # Longer than a gateway takes to end.
      terminationGracePeriodSeconds: 30
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        fsGroup: 1000
        seccompProfile: { type: RuntimeDefault }
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: { app.kubernetes.io/name: grapevine }
      containers:
        - name: gateway
          # Made by `docker build .`
          image: grapevine:local
          args:
            - agent
            - -config-dir=/etc/grapevine.d
            - -config-dir=/etc/grapevine-gossip.d
            - -config-dir=/etc/grapevine-tls.d
            - -config-dir=/etc/grapevine-migration.d
            - -node=$(POD_NAME)
            - -bind=$(POD_IP)
          env:
            - name: POD_NAME
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            - name: POD_IP
              valueFrom: { fieldRef: { fieldPath: status.podIP } }
          ports:
            - { name: http, containerPort: 8500, protocol: TCP }
            - { name: https, containerPort: 8501, protocol: TCP }
            - { name: dns, containerPort: 8600, protocol: TCP }
            - { name: dns-udp, containerPort: 8600, protocol: UDP }
            - { name: gossip, containerPort: 8301, protocol: TCP }
            - { name: gossip-udp, containerPort: 8301, protocol: UDP }
          readinessProbe:
            httpGet: { path: /v1/grapevine/ready, port: http }
            periodSeconds: 5
          # A path that is never forwarded, so that an outage of Consul restarts no gateway.
          livenessProbe:
            httpGet: { path: /, port: http }
            initialDelaySeconds: 30
            periodSeconds: 10
            failureThreshold: 6
          resources:
            requests: { cpu: 250m, memory: 256Mi }
            limits: { memory: 2Gi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /var/lib/grapevine }
            # `snapshot inspect` and `kv undo` unpack archives here.
            - { name: tmp, mountPath: /tmp }
            - { name: config, mountPath: /etc/grapevine.d, readOnly: true }
            - { name: gossip-key, mountPath: /etc/grapevine-gossip.d, readOnly: true }
            - { name: tls, mountPath: /etc/grapevine-tls.d, readOnly: true }
            - { name: migration, mountPath: /etc/grapevine-migration.d, readOnly: true }
            - { name: consul, mountPath: /etc/grapevine-consul.d, readOnly: true }
      volumes:
        - name: tmp
          emptyDir: {}
        - name: config
          configMap: { name: grapevine }
        - name: gossip-key
          secret: { secretName: grapevine-gossip }
        - name: tls
          secret: { secretName: grapevine-tls, optional: true }
        - name: migration
          configMap: { name: grapevine-migration, optional: true }
        - name: consul
          secret: { secretName: grapevine-consul, optional: true }
  volumeClaimTemplates:
    - metadata: { name: data }
      spec:
        accessModes: [ReadWriteOnce]
        resources: { requests: { storage: 5Gi } }
