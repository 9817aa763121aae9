# Loads the dashboard from the folder where docker-compose.yml mounts it.
apiVersion: 1
providers:
  - name: Codemojex
    type: file
    options:
      path: /etc/grafana/dashboards
