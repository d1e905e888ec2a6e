# Operator replicas. One holds the leader election Lease; the others are standbys.
replicas: 2

image:
  repository: localhost/flower-operator
  # Defaults to the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent

imagePullSecrets: []

# Default database image for new clusters without spec.image. Existing clusters keep theirs.
nodeImage:
  repository: localhost/flower
  tag: ""

# Namespaces to watch; all if empty. If set, the operator gets a Role in each of them instead
# of its main ClusterRole.
watchNamespaces: []

# A ClusterRole to read PersistentVolumes, nodes and StorageClasses. The operator needs it to replace
# a member after a change of spec.storage, or when its local volume was on a deleted node, and
# to move leaders off cordoned nodes.
volumesRole:
  enabled: true

# ClusterRoles that add FlowerClusters to the built-in view, edit and admin roles. Skipped in a
# fully namespaced installation (watchNamespaces set and volumesRole disabled).
aggregatedRoles:
  enabled: true

# User and group IDs of the operator and of the `helm test` pods. Set each to null where the
# platform assigns IDs, as OpenShift does. A FlowerCluster has its own spec.pod.securityContext.
podSecurityContext:
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532

nameOverride: ""
fullnameOverride: ""

serviceAccount:
  annotations: {}

resources:
  requests:
    cpu: 20m
    memory: 48Mi
  limits:
    memory: 256Mi

# Log filter, such as info or flower_operator=debug.
logFilter: info,kube_runtime=warn

# Additional environment variables of the operator.
env: []

podLabels: {}
podAnnotations: {}
nodeSelector: {}
tolerations: []
affinity: {}
topologySpreadConstraints: []
priorityClassName: ""

podDisruptionBudget:
  enabled: true

monitoring:
  # Copies the matchLabels of the Prometheus objects' podMonitorSelector and ruleSelector, where the
  # labels below are empty. Whoever installs the chart must be allowed to list Prometheus objects in
  # all namespaces. Skipped in a fully namespaced installation; `helm template` finds nothing.
  discoverLabels: true
  # Created only if the PodMonitor CRD is installed. The labels also go on the PodMonitor of
  # every FlowerCluster, and replace the discovered ones.
  podMonitor:
    enabled: true
    labels: {}
  # Created only if the PrometheusRule CRD is installed. The labels replace the discovered ones.
  rules:
    enabled: true
    labels: {}
    # The URL where you host docs/runbooks. Each alert's runbook_url is then a section of a page under it.
    # If empty, the annotation `runbook` has the path in the repository instead.
    runbookBase: ""
    thresholds:
      # FlowerCallsFailing: the share of queries, or of mutations, that fail.
      failedCallRatio: 0.05
      # FlowerCallsFailing: the rate of failures that it also needs.
      failedCallsPerSecond: 0.1
      # FlowerOverloaded: requests that a cluster refuses for lack of capacity.
      refusalsPerSecond: 0.1
      # FlowerCallsSlow: the 99th percentile of latency, at most 16.
      slowCallSeconds: 1
      # FlowerQuorumAtRisk: the time that each pod has to return during a rolling update.
      podRestartSeconds: 300
  # ConfigMaps with Grafana dashboards. The Grafana sidecar selects them by these labels.
  dashboards:
    enabled: true
    labels:
      grafana_dashboard: "1"
    annotations: {}

# The temporary cluster created by `helm test`.
test:
  storage: 1Gi
  storageClassName: ""
  timeoutSeconds: 240
