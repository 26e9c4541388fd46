# For Grafana's directory provisioning/dashboards.
apiVersion: 1
providers:
  - name: pgdba
    type: file
    options: {path: /etc/grafana/pgdba}
