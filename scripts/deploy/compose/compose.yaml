# Three nodes, Prometheus and Grafana on one machine (docs/internals/deploy/compose.md). All ports are on loopback.
name: verdict

x-confined: &confined
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

x-service: &service
  <<: *confined
  restart: unless-stopped
  tmpfs: [/tmp]
  depends_on:
    secrets: { condition: service_completed_successfully }

x-node: &node
  <<: *service
  image: localhost/verdict
  pull_policy: never
  mem_limit: 1g
  stop_grace_period: 70s
  environment:
    # Addresses with commas between them, such as VALKEY=redis://valkey.internal:6379
    VERDICT_WINDOWS_VALKEY: "[${VALKEY:-}]"
  configs:
    - { source: node, target: /etc/verdict/node.toml }
  healthcheck:
    test: [CMD, verdict, status, --node, "127.0.0.1:7702", --key, /var/lib/verdict/operator.key]
    interval: 10s
    start_period: 2m

services:
  # Makes the secrets at the first start, and ends.
  secrets:
    <<: *confined
    image: debian:bookworm-slim
    network_mode: none
    volumes: ["node-secrets:/nodes", "monitoring-secrets:/monitoring"]
    command:
      - sh
      - -ec
      - |
        for file in /nodes/cluster-secret /nodes/operator-secret /nodes/api-key /nodes/metrics-key /monitoring/grafana-password; do
          [ -s $$file ] || od -An -N32 -tx1 /dev/urandom | tr -d ' \n' >$$file
        done
        cp /nodes/metrics-key /monitoring/

  node-1:
    <<: *node
    build: { context: ../../.., dockerfile: scripts/deploy/Containerfile }
    ports: ["127.0.0.1:7710:7700"]
    volumes: ["node-1:/var/lib/verdict", "node-secrets:/run/verdict:ro"]
  node-2:
    <<: *node
    ports: ["127.0.0.1:7720:7700"]
    volumes: ["node-2:/var/lib/verdict", "node-secrets:/run/verdict:ro"]
  node-3:
    <<: *node
    ports: ["127.0.0.1:7730:7700"]
    volumes: ["node-3:/var/lib/verdict", "node-secrets:/run/verdict:ro"]

  prometheus:
    <<: *service
    image: prom/prometheus:v3.5.0
    command: [--config.file=/etc/prometheus/prometheus.yml, --storage.tsdb.path=/prometheus]
    ports: ["127.0.0.1:9090:9090"]
    volumes: ["prometheus:/prometheus", "monitoring-secrets:/run/verdict:ro"]
    configs:
      - { source: prometheus, target: /etc/prometheus/prometheus.yml }
      - { source: alerts, target: /etc/prometheus/alerts.yaml }

  grafana:
    <<: *service
    image: grafana/grafana:12.1.0
    ports: ["127.0.0.1:3000:3000"]
    environment:
      GF_SECURITY_ADMIN_PASSWORD__FILE: /run/verdict/grafana-password
      GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH: /etc/grafana/dashboards/verdict.json
    volumes: ["grafana:/var/lib/grafana", "monitoring-secrets:/run/verdict:ro"]
    configs:
      - { source: grafana-source, target: /etc/grafana/provisioning/datasources/prometheus.yaml }
      - { source: grafana-dashboards, target: /etc/grafana/provisioning/dashboards/verdict.yaml }
      - { source: dashboard, target: /etc/grafana/dashboards/verdict.json }

configs:
  node: { file: node.toml }
  prometheus: { file: prometheus.yml }
  alerts: { file: ../../../config/observability/alerts.yaml }
  grafana-source: { file: grafana-source.yaml }
  grafana-dashboards: { file: grafana-dashboards.yaml }
  dashboard: { file: ../../../config/observability/grafana.json }

volumes:
  node-1:
  node-2:
  node-3:
  node-secrets:
  monitoring-secrets:
  prometheus:
  grafana:
