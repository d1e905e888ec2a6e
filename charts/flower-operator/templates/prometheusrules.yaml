{{- if and .Values.monitoring.rules.enabled (.Capabilities.APIVersions.Has "monitoring.coreos.com/v1/PrometheusRule") }}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "flower-operator.fullname" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "flower-operator.monitoringLabels" (list . .Values.monitoring.rules.labels "ruleSelector") | nindent 4 }}
spec:
  {{- $rules := .Files.Get "rules/flower.yaml" }}
  {{- range $name, $value := .Values.monitoring.rules.thresholds }}
  {{- $rules = regexReplaceAll (printf "[0-9.]+ # thresholds\\.%s" $name) $rules (toString $value) }}
  {{- end }}
  {{- $runbooks := "runbook: docs/runbooks/" }}
  {{- with .Values.monitoring.rules.runbookBase }}
  {{- $runbooks = printf "runbook_url: %s/" (trimSuffix "/" .) }}
  {{- end }}
  {{- $rules | replace "runbook_url: RUNBOOKS/" $runbooks | nindent 2 }}
{{- end }}
