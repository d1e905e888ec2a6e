{{- /* With neither of the operator's own ClusterRoles, the installer may lack cluster-wide rights. */}}
{{- if and (.Values.aggregatedRoles).enabled (or .Values.volumesRole.enabled (not .Values.watchNamespaces)) }}
{{- range $role := list "view" "edit" "admin" }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ include "flower-operator.fullname" $ }}-{{ $role }}
  labels:
    {{- include "flower-operator.labels" $ | nindent 4 }}
    rbac.authorization.k8s.io/aggregate-to-{{ $role }}: "true"
rules:
  - apiGroups: [flowerdb.dev]
    resources: [flowerclusters, flowerclusters/status, flowerclusters/scale, flowerbackups, flowerpartitions, flowerrestores]
    verbs: [get, list, watch]
  {{- if ne $role "view" }}
  - apiGroups: [flowerdb.dev]
    resources: [flowerclusters, flowerclusters/scale, flowerbackups, flowerpartitions, flowerrestores]
    verbs: [create, update, patch, delete, deletecollection]
  {{- end }}
{{- end }}
{{- end }}
