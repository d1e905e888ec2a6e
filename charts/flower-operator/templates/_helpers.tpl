{{- define "flower-operator.name" -}}
{{- default .Chart.Name .Values.nameOverride | trunc 40 | trimSuffix "-" -}}
{{- end -}}

{{- define "flower-operator.fullname" -}}
{{- if .Values.fullnameOverride -}}
{{- .Values.fullnameOverride | trunc 40 | trimSuffix "-" -}}
{{- else if contains (include "flower-operator.name" .) .Release.Name -}}
{{- .Release.Name | trunc 40 | trimSuffix "-" -}}
{{- else -}}
{{- printf "%s-%s" .Release.Name (include "flower-operator.name" .) | trunc 40 | trimSuffix "-" -}}
{{- end -}}
{{- end -}}

{{- define "flower-operator.selector" -}}
app.kubernetes.io/name: {{ include "flower-operator.name" . }}
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end -}}

{{/* Flux appends +DIGEST to the version of a chart, which a label cannot hold. */}}
{{- define "flower-operator.labels" -}}
{{ include "flower-operator.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/component: operator
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" | trunc 63 | trimAll "-_." }}
{{- end -}}

{{/*
The labels by which Prometheus selects an object, as YAML: the user's, or else the matchLabels of the
Prometheus objects, without the keys that the chart sets itself. Takes the root context, the user's
labels and the name of the selector.
*/}}
{{- define "flower-operator.prometheusLabels" -}}
{{- $root := index . 0 -}}
{{- $labels := index . 1 | default dict -}}
{{- $selector := index . 2 -}}
{{- /* With neither of the operator's own ClusterRoles, the installer may lack cluster-wide rights. */ -}}
{{- $clusterWide := or $root.Values.volumesRole.enabled (not $root.Values.watchNamespaces) -}}
{{- $installed := $root.Capabilities.APIVersions.Has "monitoring.coreos.com/v1/Prometheus" -}}
{{- if and (not $labels) $root.Values.monitoring.discoverLabels $clusterWide $installed -}}
  {{- /*
  Of two values for one key, the first wins. An alert needs its rule and its series in the same
  Prometheus, so those that take both kinds come first. Without a namespace selector, a Prometheus
  takes only the objects of its own namespace.
  */ -}}
  {{- $selectors := dict -}}
  {{- range (lookup "monitoring.coreos.com/v1" "Prometheus" "" "").items -}}
    {{- $spec := .spec | default dict -}}
    {{- $rank := 0 -}}
    {{- range list "podMonitorSelector" "ruleSelector" "podMonitorNamespaceSelector" "ruleNamespaceSelector" -}}
      {{- if not (hasKey $spec .) }}{{ $rank = add1 $rank }}{{ end -}}
    {{- end -}}
    {{- $_ := set $selectors (printf "%d %s %s" $rank .metadata.namespace .metadata.name) (get $spec $selector | default dict) -}}
  {{- end -}}
  {{- $own := include "flower-operator.labels" $root | fromYaml -}}
  {{- $labels = dict -}}
  {{- /* A range over a map goes by the order of its keys. */ -}}
  {{- range $selectors -}}
    {{- range $key, $value := .matchLabels -}}
      {{- if not (or (hasKey $own $key) (hasKey $labels $key)) }}{{ $_ := set $labels $key $value }}{{ end -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- toYaml $labels -}}
{{- end -}}

{{/* All labels of a PodMonitor or a PrometheusRule, each key once. Takes the same arguments. */}}
{{- define "flower-operator.monitoringLabels" -}}
{{- $labels := include "flower-operator.labels" (first .) | fromYaml -}}
{{- range $key, $value := include "flower-operator.prometheusLabels" . | fromYaml -}}
{{- $_ := set $labels $key $value -}}
{{- end -}}
{{- toYaml $labels -}}
{{- end -}}

{{/* The IDs in podSecurityContext that are not null, as YAML lines. */}}
{{- define "flower-operator.ids" -}}
{{- $lines := list -}}
{{- range $field, $id := .Values.podSecurityContext -}}
{{- if not (kindIs "invalid" $id) -}}
{{- $lines = append $lines (printf "%s: %d" $field (int64 $id)) -}}
{{- end -}}
{{- end -}}
{{- join "\n" $lines -}}
{{- end -}}

{{- define "flower-operator.nodeImage" -}}
{{ .Values.nodeImage.repository }}:{{ .Values.nodeImage.tag | default .Chart.AppVersion }}
{{- end -}}

{{/* What the operator may read of what is in no namespace, each rule with its reason. */}}
{{- define "flower-operator.clusterRules" -}}
# Detect a local volume whose node was deleted, so that its member can be replaced.
- apiGroups: [""]
  resources: [persistentvolumes]
  verbs: [get]
# The same, and move leaders off cordoned nodes.
- apiGroups: [""]
  resources: [nodes]
  verbs: [list, watch]
# Check that a class exists, and whether it allows expansion, before replacing a volume.
- apiGroups: [storage.k8s.io]
  resources: [storageclasses]
  verbs: [list]
{{- end -}}

{{/* What the operator may do with objects of a namespace, each rule with its reason. */}}
{{- define "flower-operator.rules" -}}
# Reconcile FlowerClusters. Patch is for the finalizer.
- apiGroups: [flowerdb.dev]
  resources: [flowerclusters]
  verbs: [get, list, watch, patch]
# Take on-demand backups, and restore single partitions.
- apiGroups: [flowerdb.dev]
  resources: [flowerbackups, flowerrestores]
  verbs: [list, watch]
# Reconcile FlowerPartitions. Patch is for the finalizer.
- apiGroups: [flowerdb.dev]
  resources: [flowerpartitions]
  verbs: [list, watch, patch]
# Write the status of all four kinds.
- apiGroups: [flowerdb.dev]
  resources: [flowerclusters/status, flowerbackups/status, flowerpartitions/status, flowerrestores/status]
  verbs: [update]
# Manage the StatefulSet. Server-side apply needs both create and patch. Delete is for recreating
# it, without its pods, when the claim template changes, and for a removed group.
- apiGroups: [apps]
  resources: [statefulsets]
  verbs: [get, list, watch, create, patch, delete]
# Manage the client, leader and peer Services and the pods' ServiceAccount.
- apiGroups: [""]
  resources: [services, serviceaccounts]
  verbs: [get, list, watch, create, patch]
# Delete the Services of a removed group.
- apiGroups: [""]
  resources: [services]
  verbs: [delete]
# Limit drains to one member at a time. Delete is for a removed group.
- apiGroups: [policy]
  resources: [poddisruptionbudgets]
  verbs: [get, list, watch, create, patch, delete]
# Watch and label pods, and restart unready ones. Create is used only for dry runs, to check
# that a replacement would be admitted.
- apiGroups: [""]
  resources: [pods]
  verbs: [list, watch, create, patch, delete]
# Restart ready pods by eviction, which respects the disruption budget.
- apiGroups: [""]
  resources: [pods/eviction]
  verbs: [create]
# Change CPU and memory without a restart.
- apiGroups: [""]
  resources: [pods/resize]
  verbs: [patch]
# Expand claims, set their labels and owners, and delete those of removed or replaced members.
- apiGroups: [""]
  resources: [persistentvolumeclaims]
  verbs: [list, watch, patch, delete]
# Read application bundles. Only metadata is watched.
- apiGroups: [""]
  resources: [configmaps]
  verbs: [get, list, watch]
# Read or generate the token and TLS Secrets, and keep the generated ones current.
- apiGroups: [""]
  resources: [secrets]
  verbs: [get, create, patch]
# The admission plugin OwnerReferencesPermissionEnforcement lets only those who may delete an object
# change its owners, as volumeClaims.whenDeleted and adoption do. The operator deletes neither kind.
- apiGroups: [""]
  resources: [secrets, serviceaccounts]
  verbs: [delete]
# Manage the optional NetworkPolicy.
- apiGroups: [networking.k8s.io]
  resources: [networkpolicies]
  verbs: [get, create, patch, delete]
# Manage the routes of spec.expose.
- apiGroups: [networking.k8s.io]
  resources: [ingresses]
  verbs: [get, create, patch, delete]
# The same for the Gateway API.
- apiGroups: [gateway.networking.k8s.io]
  resources: [httproutes]
  verbs: [get, create, patch, delete]
# Delete the LoadBalancer Service when it is removed from spec.expose.
- apiGroups: [""]
  resources: [services]
  verbs: [delete]
# Publish events.
- apiGroups: [events.k8s.io]
  resources: [events]
  verbs: [create, patch]
# Manage each cluster's PodMonitor.
- apiGroups: [monitoring.coreos.com]
  resources: [podmonitors]
  verbs: [get, create, patch, delete]
{{- end -}}
