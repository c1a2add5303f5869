global: { scrape_interval: 5s, evaluation_interval: 15s }
rule_files: [alerts.yaml]
scrape_configs:
  - job_name: verdict
    authorization: { credentials_file: /run/verdict/metrics-key }
    static_configs:
      - targets: ["node-1:7700", "node-2:7700", "node-3:7700"]
