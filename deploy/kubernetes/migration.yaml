# Makes the servers of grapevine.yaml migrate a Consul (docs/install.md#migrate-on-kubernetes). Set its servers below. Then, with
# Consul's CA and a token of Consul that has deploy/fleet/policies/migration.hcl:
#
#   kubectl -n grapevine create secret generic grapevine-consul --from-file=ca.pem=consul-agent-ca.pem --from-file=migration.token
#   kubectl -n grapevine apply -f deploy/kubernetes/migration.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: grapevine-migration
  labels: { app.kubernetes.io/name: grapevine }
data:
  migration.json: |
    {
      "migration": {
        "source": [
          "https://consul-server-0.consul-server.consul.svc:8501",
          "https://consul-server-1.consul-server.consul.svc:8501",
          "https://consul-server-2.consul-server.consul.svc:8501"
        ],
        "ca_file": "/etc/grapevine-consul.d/ca.pem",
        "token_file": "/etc/grapevine-consul.d/migration.token"
      }
    }
