{{- if and .Values.monitoring.podMonitor.enabled (.Capabilities.APIVersions.Has "monitoring.coreos.com/v1/PodMonitor") }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ include "flower-operator.fullname" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "flower-operator.monitoringLabels" (list . .Values.monitoring.podMonitor.labels "podMonitorSelector") | nindent 4 }}
spec:
  selector:
    matchLabels:
      {{- include "flower-operator.selector" . | nindent 6 }}
  podMetricsEndpoints:
    - port: http
      path: /metrics
      # The operator's gauges name the namespace of a cluster, not its own.
      honorLabels: true
{{- end }}
