apiVersion: 1
providers:
  - name: verdict
    type: file
    options: { path: /etc/grafana/dashboards }
