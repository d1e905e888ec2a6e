# Values of kube-prometheus-stack for a laptop: only Prometheus and Grafana, with a known password.
grafana:
  adminPassword: flower
  defaultDashboardsEnabled: false
prometheus:
  prometheusSpec:
    scrapeInterval: 10s
alertmanager: {enabled: false}
defaultRules: {create: false}
kubernetesServiceMonitors: {enabled: false}
kubeStateMetrics: {enabled: false}
nodeExporter: {enabled: false}
