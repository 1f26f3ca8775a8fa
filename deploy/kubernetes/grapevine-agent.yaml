# Light agents in the place of Consul's client agents, which run on the nodes' own network (docs/light-agents.md#swap-consuls-agent).
# They use HTTPS: create the secret grapevine-tls first (see grapevine.yaml), with the CA that Consul's configuration names.
# The servers need migration.yaml, or the swap refuses. Consul's files must have a token with agent:write on the node.
# Set the gateways, the two paths and Consul's user below. Then swap one node after the other:
#
#   kubectl -n grapevine apply -f deploy/kubernetes/grapevine-agent.yaml
#   kubectl label node NODE grapevine/agent=light
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: grapevine-agent
  labels: { app.kubernetes.io/name: grapevine-agent }
spec:
  selector:
    matchLabels: { app.kubernetes.io/name: grapevine-agent }
  template:
    metadata:
      labels: { app.kubernetes.io/name: grapevine-agent }
    spec:
      nodeSelector: { grapevine/agent: light }
      hostNetwork: true
      dnsPolicy: ClusterFirstWithHostNet
      tolerations: [{ operator: Exists }]
      terminationGracePeriodSeconds: 30
      # The owner of Consul's data directory.
      securityContext:
        runAsNonRoot: true
        runAsUser: 100
        runAsGroup: 1000
        seccompProfile: { type: RuntimeDefault }
      containers:
        - name: agent
          # Made by `docker build .`
          image: grapevine:local
          # Each gateway by its own name: an agent must not reach them through a load balancer.
          args:
            - swap
            - -config-dir=/etc/consul.d
            - -gateway=https://grapevine-0.grapevine-gossip.grapevine:8501
            - -gateway=https://grapevine-1.grapevine-gossip.grapevine:8501
            - -gateway=https://grapevine-2.grapevine-gossip.grapevine:8501
          # Consul's agent responds 404 here, so the pod is ready once the host is swapped.
          readinessProbe:
            httpGet: { host: 127.0.0.1, path: /v1/grapevine/ready, port: 8500 }
            periodSeconds: 5
          resources:
            requests: { cpu: 50m, memory: 128Mi }
            limits: { memory: 512Mi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: config, mountPath: /etc/consul.d, readOnly: true }
            # Where the configuration has its data_dir.
            - { name: data, mountPath: /opt/consul }
      volumes:
        - name: config
          hostPath: { path: /etc/consul.d, type: Directory }
        - name: data
          hostPath: { path: /opt/consul, type: Directory }
