# For `scrape_configs` of Prometheus: the servers of deploy/fleet. Paths start at the directory of prometheus.yml.
- job_name: grapevine
  scheme: https
  metrics_path: /v1/agent/metrics
  params:
    format: [prometheus]
  tls_config:
    ca_file: grapevine-ca.pem # the fleet's tls/ca.pem
  authorization:
    credentials_file: grapevine.token # a token with deploy/fleet/policies/metrics.hcl
  static_configs:
    # Each server by an address that its certificate names, and not through the load balancer.
    - targets: ['10.0.0.1:8501', '10.0.0.2:8501', '10.0.0.3:8501']
