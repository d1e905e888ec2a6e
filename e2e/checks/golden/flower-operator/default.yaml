---
# Source: flower-operator/templates/pdb.yaml
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: flower-operator
  namespace: flower-system
  labels:
    app.kubernetes.io/name: flower-operator
    app.kubernetes.io/instance: flower-operator
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/component: operator
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: flower-operator-0.7.0
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      app.kubernetes.io/name: flower-operator
      app.kubernetes.io/instance: flower-operator
---
# Source: flower-operator/templates/serviceaccount.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: flower-operator
  namespace: flower-system
  labels:
    app.kubernetes.io/name: flower-operator
    app.kubernetes.io/instance: flower-operator
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/component: operator
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: flower-operator-0.7.0
---
# Source: flower-operator/templates/dashboards.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: flower-operator-dashboard-cluster
  namespace: flower-system
  labels:
    app.kubernetes.io/name: flower-operator
    app.kubernetes.io/instance: flower-operator
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/component: operator
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: flower-operator-0.7.0
    grafana_dashboard: "1"
data:
  flower-cluster.json: |-
    # cluster.json, document 1
---
# Source: flower-operator/templates/dashboards.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: flower-operator-dashboard-footprint
  namespace: flower-system
  labels:
    app.kubernetes.io/name: flower-operator
    app.kubernetes.io/instance: flower-operator
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/component: operator
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: flower-operator-0.7.0
    grafana_dashboard: "1"
data:
  flower-footprint.json: |-
    # footprint.json, document 1
---
# Source: flower-operator/templates/dashboards.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: flower-operator-dashboard-functions
  namespace: flower-system
  labels:
    app.kubernetes.io/name: flower-operator
    app.kubernetes.io/instance: flower-operator
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/component: operator
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: flower-operator-0.7.0
    grafana_dashboard: "1"
data:
  flower-functions.json: |-
    # functions.json, document 1
---
# Source: flower-operator/templates/dashboards.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: flower-operator-dashboard-tenants
  namespace: flower-system
  labels:
    app.kubernetes.io/name: flower-operator
    app.kubernetes.io/instance: flower-operator
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/component: operator
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: flower-operator-0.7.0
    grafana_dashboard: "1"
data:
  flower-tenants.json: |-
    # tenants.json, document 1
---
# Source: flower-operator/templates/aggregated-roles.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: flower-operator-view
  labels:
    app.kubernetes.io/name: flower-operator
    app.kubernetes.io/instance: flower-operator
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/component: operator
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: flower-operator-0.7.0
    rbac.authorization.k8s.io/aggregate-to-view: "true"
rules:
  - apiGroups: [flowerdb.dev]
    resources: [flowerclusters, flowerclusters/status, flowerclusters/scale, flowerbackups, flowerpartitions, flowerrestores]
    verbs: [get, list, watch]
---
# Source: flower-operator/templates/aggregated-roles.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: flower-operator-edit
  labels:
    app.kubernetes.io/name: flower-operator
    app.kubernetes.io/instance: flower-operator
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/component: operator
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: flower-operator-0.7.0
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
rules:
  - apiGroups: [flowerdb.dev]
    resources: [flowerclusters, flowerclusters/status, flowerclusters/scale, flowerbackups, flowerpartitions, flowerrestores]
    verbs: [get, list, watch]
  - apiGroups: [flowerdb.dev]
    resources: [flowerclusters, flowerclusters/scale, flowerbackups, flowerpartitions, flowerrestores]
    verbs: [create, update, patch, delete, deletecollection]
---
# Source: flower-operator/templates/aggregated-roles.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: flower-operator-admin
  labels:
    app.kubernetes.io/name: flower-operator
    app.kubernetes.io/instance: flower-operator
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/component: operator
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: flower-operator-0.7.0
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
rules:
  - apiGroups: [flowerdb.dev]
    resources: [flowerclusters, flowerclusters/status, flowerclusters/scale, flowerbackups, flowerpartitions, flowerrestores]
    verbs: [get, list, watch]
  - apiGroups: [flowerdb.dev]
    resources: [flowerclusters, flowerclusters/scale, flowerbackups, flowerpartitions, flowerrestores]
    verbs: [create, update, patch, delete, deletecollection]
---
# Source: flower-operator/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: flower-operator
  labels:
    app.kubernetes.io/name: flower-operator
    app.kubernetes.io/instance: flower-operator
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/component: operator
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: flower-operator-0.7.0
rules:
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
---
# Source: flower-operator/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: flower-operator-volumes
  labels:
    app.kubernetes.io/name: flower-operator
    app.kubernetes.io/instance: flower-operator
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/component: operator
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: flower-operator-0.7.0
rules:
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
---
# Source: flower-operator/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: flower-operator
  labels:
    app.kubernetes.io/name: flower-operator
    app.kubernetes.io/instance: flower-operator
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/component: operator
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: flower-operator-0.7.0
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: flower-operator
subjects:
  - kind: ServiceAccount
    name: flower-operator
    namespace: flower-system
---
# Source: flower-operator/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: flower-operator-volumes
  labels:
    app.kubernetes.io/name: flower-operator
    app.kubernetes.io/instance: flower-operator
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/component: operator
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: flower-operator-0.7.0
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: flower-operator-volumes
subjects:
  - kind: ServiceAccount
    name: flower-operator
    namespace: flower-system
---
# Source: flower-operator/templates/rbac.yaml
# One replica works at a time: the Lease says which.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: flower-operator-lease
  namespace: flower-system
  labels:
    app.kubernetes.io/name: flower-operator
    app.kubernetes.io/instance: flower-operator
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/component: operator
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: flower-operator-0.7.0
rules:
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [get, create, update]
---
# Source: flower-operator/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: flower-operator-lease
  namespace: flower-system
  labels:
    app.kubernetes.io/name: flower-operator
    app.kubernetes.io/instance: flower-operator
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/component: operator
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: flower-operator-0.7.0
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: flower-operator-lease
subjects:
  - kind: ServiceAccount
    name: flower-operator
    namespace: flower-system
---
# Source: flower-operator/templates/service.yaml
apiVersion: v1
kind: Service
metadata:
  name: flower-operator
  namespace: flower-system
  labels:
    app.kubernetes.io/name: flower-operator
    app.kubernetes.io/instance: flower-operator
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/component: operator
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: flower-operator-0.7.0
spec:
  selector:
    app.kubernetes.io/name: flower-operator
    app.kubernetes.io/instance: flower-operator
  ports:
    - name: http
      port: 8080
      targetPort: http
      protocol: TCP
---
# Source: flower-operator/templates/deployment.yaml
apiVersion: apps/v1
kind: Deployment
metadata:
  name: flower-operator
  namespace: flower-system
  labels:
    app.kubernetes.io/name: flower-operator
    app.kubernetes.io/instance: flower-operator
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/component: operator
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: flower-operator-0.7.0
spec:
  replicas: 2
  selector:
    matchLabels:
      app.kubernetes.io/name: flower-operator
      app.kubernetes.io/instance: flower-operator
  template:
    metadata:
      labels:
        app.kubernetes.io/name: flower-operator
        app.kubernetes.io/instance: flower-operator
        app.kubernetes.io/version: "0.7.0"
        app.kubernetes.io/component: operator
        app.kubernetes.io/managed-by: Helm
        helm.sh/chart: flower-operator-0.7.0
    spec:
      serviceAccountName: flower-operator
      terminationGracePeriodSeconds: 30
      securityContext:
        runAsNonRoot: true
        fsGroup: 65532
        runAsGroup: 65532
        runAsUser: 65532
        seccompProfile:
          type: RuntimeDefault
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels:
                    app.kubernetes.io/name: flower-operator
                    app.kubernetes.io/instance: flower-operator
      containers:
        - name: operator
          image: localhost/flower-operator:0.7.0
          imagePullPolicy: IfNotPresent
          args: [run]
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
            - name: FLOWER_OPERATOR_LEASE
              value: flower-operator
            - name: FLOWER_OPERATOR_WATCH_NAMESPACES
              value: ""
            - name: FLOWER_OPERATOR_NODE_IMAGE
              value: localhost/flower:0.7.0
            - name: FLOWER_OPERATOR_LOG
              value: "info,kube_runtime=warn"
          ports:
            - name: http
              containerPort: 8080
              protocol: TCP
          livenessProbe:
            httpGet:
              path: /healthz
              port: http
            periodSeconds: 10
          readinessProbe:
            httpGet:
              path: /readyz
              port: http
            periodSeconds: 5
          resources:
            limits:
              memory: 256Mi
            requests:
              cpu: 20m
              memory: 48Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
---
# Source: flower-operator/templates/podmonitor.yaml
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: flower-operator
  namespace: flower-system
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: flower-operator
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: flower-operator
    app.kubernetes.io/version: 0.7.0
    helm.sh/chart: flower-operator-0.7.0
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: flower-operator
      app.kubernetes.io/instance: flower-operator
  podMetricsEndpoints:
    - port: http
      path: /metrics
      # The operator's gauges name the namespace of a cluster, not its own.
      honorLabels: true
---
# Source: flower-operator/templates/prometheusrules.yaml
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: flower-operator
  namespace: flower-system
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: flower-operator
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: flower-operator
    app.kubernetes.io/version: 0.7.0
    helm.sh/chart: flower-operator-0.7.0
spec:
  # Alerts on Flower clusters and their operator. Tests: tests/rules.yaml beside the chart's
  # templates, run by promtool. RUNBOOKS stands for the value monitoring.rules.runbookBase; without
  # one, the chart turns runbook_url into the annotation runbook, a path in the repository. The chart
  # replaces a number before "# thresholds.NAME" with that value of monitoring.rules.
  # Every rule keeps the label cluster, by which a shared store tells Kubernetes clusters apart.
  groups:
    - name: flower
      rules:
        # The operator's gauges without the labels of its pod. While no operator has led for a minute, as
        # when it moves, each keeps its last value for up to five minutes, so that no alert starts over.
        - record: flower:operator_settled
          expr: group by (cluster) (flower_operator_is_leader == 1 and flower_operator_is_leader offset 1m == 1)
        - record: flower:cluster_condition
          expr: |
            max by (cluster, namespace, flower_cluster, condition, reason) (flower_operator_cluster_condition)
            or on (cluster, namespace, flower_cluster) (
              flower:cluster_condition unless on (cluster) flower:operator_settled
              and on (cluster, namespace, flower_cluster) last_over_time(flower_operator_cluster_condition[5m])
            )
        - record: flower:group_quorum_margin
          expr: |
            min by (cluster, namespace, flower_cluster, flower_group) (flower_operator_group_quorum_margin)
            or on (cluster, namespace, flower_cluster) (
              flower:group_quorum_margin unless on (cluster) flower:operator_settled
              and on (cluster, namespace, flower_cluster) last_over_time(flower_operator_group_quorum_margin[5m])
            )
        - record: flower:group_voters
          expr: |
            max by (cluster, namespace, flower_cluster, flower_group) (flower_operator_group_voters)
            or on (cluster, namespace, flower_cluster) (
              flower:group_voters unless on (cluster) flower:operator_settled
              and on (cluster, namespace, flower_cluster) last_over_time(flower_operator_group_voters[5m])
            )
        - record: flower:group_planned_restart_timestamp_seconds
          expr: |
            max by (cluster, namespace, flower_cluster, flower_group) (flower_operator_group_planned_restart_timestamp_seconds)
            or on (cluster, namespace, flower_cluster) (
              flower:group_planned_restart_timestamp_seconds unless on (cluster) flower:operator_settled
              and on (cluster, namespace, flower_cluster) last_over_time(flower_operator_group_planned_restart_timestamp_seconds[5m])
            )
        - record: flower:member_up
          expr: |
            max by (cluster, namespace, flower_cluster, pod) (flower_operator_member_up)
            or on (cluster, namespace, flower_cluster) (
              flower:member_up unless on (cluster) flower:operator_settled
              and on (cluster, namespace, flower_cluster) last_over_time(flower_operator_member_up[5m])
            )
        - record: flower:cluster_monitored
          expr: |
            max by (cluster, namespace, flower_cluster) (flower_operator_cluster_monitored)
            or on (cluster, namespace, flower_cluster) (
              flower:cluster_monitored unless on (cluster) flower:operator_settled
              and on (cluster, namespace, flower_cluster) last_over_time(flower_operator_cluster_monitored[5m])
            )
        - record: flower:object_unready_timestamp_seconds
          expr: |
            max by (cluster, namespace, flower_cluster, kind, name, state, reason) (flower_operator_object_unready_timestamp_seconds)
            or on (cluster, namespace, flower_cluster) (
              flower:object_unready_timestamp_seconds unless on (cluster) flower:operator_settled
              and on (cluster, namespace, flower_cluster) last_over_time(flower_operator_object_unready_timestamp_seconds[5m])
            )
        - record: flower:objects_unprotected
          expr: |
            max by (cluster, namespace, flower_cluster, kind) (flower_operator_objects_unprotected)
            or on (cluster, namespace, flower_cluster) (
              flower:objects_unprotected unless on (cluster) flower:operator_settled
              and on (cluster, namespace, flower_cluster) last_over_time(flower_operator_objects_unprotected[5m])
            )
        - alert: FlowerNoLeader
          # The operator's gauge covers the case in which no member can be scraped. A standby has no leader.
          expr: |
            (
              max by (cluster, namespace, flower_cluster, flower_group) (flower_is_leader) == 0
              or
              min by (cluster, namespace, flower_cluster, flower_group) (flower:group_quorum_margin) < 0
            )
            unless on (cluster, namespace, flower_cluster)
            (flower:cluster_condition{condition="Following"} or flower_standby_lag_seconds)
          for: 30s
          labels:
            severity: critical
          annotations:
            summary: Group {{ $labels.flower_group }} of {{ $labels.namespace }}/{{ $labels.flower_cluster }} has no leader
            description: No leader has a quorum. Mutations and fresh reads are refused.
            runbook: docs/runbooks/availability.md#flowernoleader
        - alert: FlowerQuorumAtRisk
          # A rolling update keeps one pod down from its first restart to its last.
          expr: |
            flower:group_quorum_margin == 0
            and on (cluster, namespace, flower_cluster, flower_group)
            flower:group_voters > 1
            unless on (cluster, namespace, flower_cluster, flower_group)
            time() - flower:group_planned_restart_timestamp_seconds < 300
          for: 1m
          labels:
            severity: warning
          annotations:
            summary: Group {{ $labels.flower_group }} of {{ $labels.namespace }}/{{ $labels.flower_cluster }} cannot tolerate another failure
            description: Only a bare majority of the voters is healthy. One more failure stops mutations.
            runbook: docs/runbooks/availability.md#flowerquorumatrisk
        - alert: FlowerVotersColocated
          expr: max by (cluster, namespace, flower_cluster) (flower:cluster_condition{condition="QuorumAtRisk", reason="VotersColocated"}) == 1
          for: 15m
          labels:
            severity: warning
          annotations:
            summary: A quorum of {{ $labels.namespace }}/{{ $labels.flower_cluster }} runs on one Kubernetes node
            description: Losing that node stops mutations. With local volumes, it can lose acknowledged writes.
            runbook: docs/runbooks/availability.md#flowervoterscolocated
        - alert: FlowerMemberUnhealthy
          # FlowerNoLeader covers a group in which no member has a quorum.
          expr: |
            flower_health_fault{reason!="lagging"} == 1
            unless on (cluster, namespace, flower_cluster, flower_group)
            max by (cluster, namespace, flower_cluster, flower_group) (flower_is_leader) == 0
          for: 1m
          labels:
            severity: warning
          annotations:
            summary: '{{ $labels.namespace }}/{{ $labels.pod }} cannot serve: {{ $labels.reason }}'
            description: It leaves its clients and its leadership to a healthier member, if there is one.
            runbook: docs/runbooks/availability.md#flowermemberunhealthy
        - alert: FlowerMemberUnhealthy
          expr: flower_health_fault{reason="lagging"} == 1
          for: 30m
          labels:
            severity: warning
          annotations:
            summary: '{{ $labels.namespace }}/{{ $labels.pod }} cannot serve: {{ $labels.reason }}'
            description: It has been behind in applying commits for 30 minutes.
            runbook: docs/runbooks/availability.md#flowermemberunhealthy
        - alert: FlowerDiskFillingUp
          expr: flower_disk_until_full_seconds < 4 * 86400
          for: 1h
          labels:
            severity: warning
          annotations:
            summary: The volume of {{ $labels.namespace }}/{{ $labels.pod }} is filling up
            description: At the current growth, it will be full in {{ $value | humanizeDuration }}.
            runbook: docs/runbooks/storage.md#flowerdiskfillingup
        - alert: FlowerDiskFull
          expr: flower_disk_free_bytes < 2 * flower_disk_reserve_bytes
          for: 5m
          labels:
            severity: warning
          annotations:
            summary: The volume of {{ $labels.namespace }}/{{ $labels.pod }} is nearly full
            description: '{{ $value | humanize1024 }}B are free. Below the reserve, mutations are refused as storage-full.'
            runbook: docs/runbooks/storage.md#flowerdiskfull
        - alert: FlowerDiskFull
          expr: flower_disk_free_bytes < flower_disk_reserve_bytes
          for: 1m
          labels:
            severity: critical
          annotations:
            summary: The volume of {{ $labels.namespace }}/{{ $labels.pod }} is full
            description: '{{ $value | humanize1024 }}B are free, below the reserve. Mutations are refused if the leader or a majority is out of space.'
            runbook: docs/runbooks/storage.md#flowerdiskfull
        # It outlasts the member, which the operator can replace within a minute.
        - alert: FlowerStorageDamaged
          expr: |
            max by (cluster, namespace, flower_cluster) (
              max_over_time(flower_storage_damaged[30m])
              or
              max_over_time(flower_operator_cluster_condition{condition="Degraded", reason="StorageDamaged"}[30m])
            ) == 1
          labels:
            severity: critical
          annotations:
            summary: A state file of {{ $labels.namespace }}/{{ $labels.flower_cluster }} is damaged
            description: A member has found damage in its data. The operator replaces it if a majority has a sound copy.
            runbook: docs/runbooks/storage.md#flowerstoragedamaged
        # Busy members can be compared only now and then.
        - alert: FlowerStatesDiffer
          expr: max by (cluster, namespace, flower_cluster) (max_over_time(flower_operator_cluster_condition{condition="Degraded", reason="StatesDiffer"}[30m])) == 1
          labels:
            severity: critical
          annotations:
            summary: Members of {{ $labels.namespace }}/{{ $labels.flower_cluster }} hold different data
            description: Two members have different state checksums after the same log entry. Neither is replaced.
            runbook: docs/runbooks/storage.md#flowerstatesdiffer
        - alert: FlowerRssNearLimit
          expr: flower_resident_bytes / flower_cgroup_limit_bytes > 0.9
          for: 5m
          labels:
            severity: warning
          annotations:
            summary: '{{ $labels.namespace }}/{{ $labels.pod }} uses {{ $value | humanizePercentage }} of its memory limit'
            description: Resident memory is close to the container limit, at which the process is OOM-killed.
            runbook: docs/runbooks/load.md#flowerrssnearlimit
        - alert: FlowerOOMKilled
          # The operator's count persists across failovers, so it is compared across its replicas. The
          # node counts only kills that its container survives. kube-state-metrics is optional.
          expr: |
            max by (cluster, namespace, flower_cluster) (flower_operator_cluster_oom_kills_total)
              > min by (cluster, namespace, flower_cluster) (min_over_time(flower_operator_cluster_oom_kills_total[10m]))
            or
            increase(flower_oom_kills_total[10m]) > 0
            or
            (
              increase(kube_pod_container_status_restarts_total{container="flower"}[10m]) > 0
              and on (cluster, namespace, pod, container)
              kube_pod_container_status_last_terminated_reason{reason="OOMKilled"} == 1
            )
          labels:
            severity: critical
          annotations:
            summary: '{{ $labels.namespace }}/{{ or $labels.pod $labels.flower_cluster }} had an OOM kill'
            description: The kernel killed a process in a database container that ran out of memory.
            runbook: docs/runbooks/load.md#floweroomkilled
        - alert: FlowerOperatorDown
          # In a shared store, another Kubernetes cluster's operator makes absent() false.
          expr: |
            (
              group by (cluster) (last_over_time(flower_operator_is_leader[1h]) or up{flower_cluster!=""})
              unless on (cluster) flower_operator_is_leader == 1
            )
            or on () absent(flower_operator_is_leader == 1)
          for: 2m
          labels:
            severity: critical
          annotations:
            summary: The Flower operator is down
            description: No operator replica holds the Lease. Clusters keep serving, but are not repaired, scaled or updated.
            runbook: docs/runbooks/operator.md#floweroperatordown
        - alert: FlowerOperatorStalled
          # Clusters without a running pod are reconciled only every few hours.
          expr: |
            max by (cluster) (flower_operator_is_leader) == 1
            and on (cluster) (
              (
                rate(flower_operator_errors_total{category=~"Forbidden|ApiServerError|ApiServerUnreachable|TimedOut|Panicked"}[6m]) > 0
                and on (cluster) flower_operator_backoff_objects > 0
              )
              or
              increase(flower_operator_watch_errors_total[5m]) > 5
              or
              (sum by (cluster) (rate(flower_operator_passes_total[5m])) == 0 and on (cluster) flower:member_up == 1)
            )
          for: 10m
          labels:
            severity: critical
          annotations:
            summary: The Flower operator is stalled
            description: It holds the Lease, but its reconciliations or watches keep failing, or have stopped. Statuses may be stale.
            runbook: docs/runbooks/operator.md#floweroperatorstalled
        - alert: FlowerMetricsMissing
          expr: |
            count by (cluster, namespace, flower_cluster) (
              flower:member_up == 1
              unless on (cluster, namespace, pod) up{flower_cluster!=""} == 1
            )
            and on (cluster, namespace, flower_cluster) flower:cluster_monitored == 1
          for: 10m
          labels:
            severity: warning
          annotations:
            summary: Prometheus does not scrape all pods of {{ $labels.namespace }}/{{ $labels.flower_cluster }}
            description: The pods respond to the operator. Alerts on their calls, disks and memory cannot fire.
            runbook: docs/runbooks/operator.md#flowermetricsmissing
        - alert: FlowerCallsFailing
          # Callers' mistakes count as refused. They can neither raise the share nor dilute it.
          expr: |
            sum by (cluster, namespace, flower_cluster, kind) (rate(flower_client_calls_total{outcome=~"failed|unknown"}[3m]))
            /
            sum by (cluster, namespace, flower_cluster, kind) (rate(flower_client_calls_total{outcome!="refused"}[3m]))
            > 0.05
            and
            sum by (cluster, namespace, flower_cluster, kind) (rate(flower_client_calls_total{outcome=~"failed|unknown"}[3m]))
            > 0.1
          for: 5m
          labels:
            severity: critical
          annotations:
            summary: '{{ $value | humanizePercentage }} of the {{ $labels.kind }} calls of {{ $labels.namespace }}/{{ $labels.flower_cluster }} fail'
            description: They end with status 5xx, or with an unknown outcome.
            runbook: docs/runbooks/load.md#flowercallsfailing
        - alert: FlowerOverloaded
          expr: |
            sum by (cluster, namespace, flower_cluster) (rate(flower_overloaded_requests_total[3m]))
            > 0.1
            or
            sum by (cluster, namespace, flower_cluster) (rate(flower_memory_refusals_total[3m]))
            > 0.1
          for: 5m
          labels:
            severity: warning
          annotations:
            summary: '{{ $labels.namespace }}/{{ $labels.flower_cluster }} refuses work for lack of capacity'
            description: '{{ $value | printf "%.1f" }} requests a second get the error overloaded.'
            runbook: docs/runbooks/load.md#floweroverloaded
        - alert: FlowerCallsSlow
          expr: |
            histogram_quantile(0.99, sum by (cluster, namespace, flower_cluster, kind, le) (rate(flower_client_call_duration_seconds_bucket[3m])))
            > 1
          for: 10m
          labels:
            severity: warning
          annotations:
            summary: The {{ $labels.kind }} calls of {{ $labels.namespace }}/{{ $labels.flower_cluster }} are slow
            description: One in a hundred takes {{ $value | humanizeDuration }} or longer.
            runbook: docs/runbooks/load.md#flowercallsslow
        - alert: FlowerAuditLinesLost
          expr: |
            sum by (cluster, namespace, flower_cluster, pod) (increase(flower_log_lines_dropped_total{stream="audit"}[1h])) > 0
          labels:
            severity: warning
          annotations:
            summary: '{{ $labels.namespace }}/{{ $labels.pod }} has dropped lines of its audit log'
            description: Whatever reads its log stalled within the last hour. The requests were served, but left no record.
            runbook: docs/runbooks/operator.md#flowerauditlineslost
        - alert: FlowerNoRoomForSnapshot
          expr: |
            max by (cluster, namespace, flower_cluster) (
              flower:cluster_condition{condition="StorageAtRisk", reason=~"NoRoomForSnapshot|SnapshotRefused"}
            ) == 1
          for: 15m
          labels:
            severity: warning
          annotations:
            summary: A volume of {{ $labels.namespace }}/{{ $labels.flower_cluster }} has no room for a snapshot
            description: A member that falls far behind must grow or be replaced before it can catch up.
            runbook: docs/runbooks/storage.md#flowernoroomforsnapshot
        - alert: FlowerJobsHeld
          expr: max by (cluster, namespace, flower_cluster) (flower:cluster_condition{condition="JobsHeld"}) == 1
          for: 5m
          labels:
            severity: warning
          annotations:
            summary: The jobs of {{ $labels.namespace }}/{{ $labels.flower_cluster }} are held
            description: Timers, cron schedules, scheduled actions, queue deliveries and expiry wait until they are released.
            runbook: docs/runbooks/applications.md#flowerjobsheld
        # Every member reports on timers and queues. The minimum ignores a member that lags. Held jobs
        # are late on purpose.
        - alert: FlowerTimersLate
          expr: |
            min by (cluster, namespace, flower_cluster, flower_group, timer) (flower_timer_overdue_seconds) > 60
            unless on (cluster, namespace, flower_cluster) flower:cluster_condition{condition="JobsHeld"} == 1
          for: 5m
          labels:
            severity: warning
          annotations:
            summary: Timer {{ $labels.timer }} of {{ $labels.namespace }}/{{ $labels.flower_cluster }} is late
            description: A due timer has not run for more than a minute.
            runbook: docs/runbooks/applications.md#flowertimerslate
        - alert: FlowerQueueStalled
          expr: |
            min by (cluster, namespace, flower_cluster, flower_group, queue) (flower_queue_oldest_age_seconds) > 600
            unless on (cluster, namespace, flower_cluster) flower:cluster_condition{condition="JobsHeld"} == 1
          for: 5m
          labels:
            severity: warning
          annotations:
            summary: Queue {{ $labels.queue }} of {{ $labels.namespace }}/{{ $labels.flower_cluster }} is stalled
            description: An available message has waited more than ten minutes for a worker.
            runbook: docs/runbooks/applications.md#flowerqueuestalled
        - alert: FlowerQueueBacklog
          expr: |
            min by (cluster, namespace, flower_cluster, flower_group, queue) (flower_queue_messages{state="pending"}) > 100000
            and
            min by (cluster, namespace, flower_cluster, flower_group, queue) (delta(flower_queue_messages{state="pending"}[15m])) > 0
            unless on (cluster, namespace, flower_cluster) flower:cluster_condition{condition="JobsHeld"} == 1
          for: 30m
          labels:
            severity: warning
          annotations:
            summary: Queue {{ $labels.queue }} of {{ $labels.namespace }}/{{ $labels.flower_cluster }} keeps growing
            description: The queue holds more than 100,000 pending messages.
            runbook: docs/runbooks/applications.md#flowerqueuebacklog
        - alert: FlowerJobsFailed
          expr: |
            min by (cluster, namespace, flower_cluster, flower_group, timer) (flower_timers{state="failed"}) > 0
            or
            min by (cluster, namespace, flower_cluster, flower_group, queue) (flower_queue_messages{state="failed"}) > 0
          for: 5m
          labels:
            severity: warning
          annotations:
            summary: Jobs of {{ or $labels.timer $labels.queue }} in {{ $labels.namespace }}/{{ $labels.flower_cluster }} have failed
            description: They have used all their attempts and will not run again until they are retried.
            runbook: docs/runbooks/applications.md#flowerjobsfailed
        - alert: FlowerRetryMismatch
          expr: sum by (cluster, namespace, flower_cluster) (increase(flower_retry_mismatches_total[1h])) > 0
          labels:
            severity: warning
          annotations:
            summary: An action in {{ $labels.namespace }}/{{ $labels.flower_cluster }} repeated a mutation with different arguments
            description: The repeated call was not applied, so the data may not show what the action did.
            runbook: docs/runbooks/applications.md#flowerretrymismatch
        - alert: FlowerPartitionsFailed
          expr: min by (cluster, namespace, flower_cluster, flower_group) (flower_partitions_failed) > 0
          for: 5m
          labels:
            severity: warning
          annotations:
            summary: Partitions of {{ $labels.namespace }}/{{ $labels.flower_cluster }} rejected the application
            description: They keep serving their previous version.
            runbook: docs/runbooks/applications.md#flowerpartitionsfailed
        # The alerts on backups fall back on the conditions of a running cluster whose leader is not scraped.
        - alert: FlowerBackupFailing
          expr: |
            max by (cluster, namespace, flower_cluster, flower_group) (flower_backup_failing == 1 or flower_backup_unarchived_seconds > 300)
            or on (cluster, namespace, flower_cluster)
            count by (cluster, namespace, flower_cluster) (
              flower:cluster_condition{condition="Archiving", reason="ArchivingFailed"}
              and on (cluster, namespace, flower_cluster) flower:member_up == 1
            )
          for: 2m
          labels:
            severity: critical
          annotations:
            summary: Backups of {{ $labels.namespace }}/{{ $labels.flower_cluster }} are failing
            description: Recent writes may not be recoverable from the backup store.
            runbook: docs/runbooks/backups.md#flowerbackupfailing
        - alert: FlowerBackupGap
          expr: max by (cluster, namespace, flower_cluster, flower_group) (flower_backup_gaps > 0 and time() - flower_backup_window_start_timestamp_seconds < 3600)
          labels:
            severity: warning
          annotations:
            summary: The backups of {{ $labels.namespace }}/{{ $labels.flower_cluster }} have a gap
            description: A period that ended within the last hour cannot be restored.
            runbook: docs/runbooks/backups.md#flowerbackupgap
        - alert: FlowerBackupKeyMissing
          expr: |
            max by (cluster, namespace, flower_cluster, flower_group) (flower_backup_keys_missing) > 0
            or on (cluster, namespace, flower_cluster)
            count by (cluster, namespace, flower_cluster) (
              flower:cluster_condition{condition="Archiving", reason="BackupKeyMissing"}
              and on (cluster, namespace, flower_cluster) flower:member_up == 1
            )
          for: 2m
          labels:
            severity: critical
          annotations:
            summary: The backups of {{ $labels.namespace }}/{{ $labels.flower_cluster }} lack an encryption key
            description: Uploads have stopped, or a part of the archive cannot be restored.
            runbook: docs/runbooks/backups.md#flowerbackupkeymissing
        - alert: FlowerBackupUnverified
          expr: |
            max by (cluster, namespace, flower_cluster, flower_group) (flower_backup_drill_failed) == 1
            or on (cluster, namespace, flower_cluster)
            count by (cluster, namespace, flower_cluster) (
              flower:cluster_condition{condition="BackupVerified", reason="DrillFailed"}
              and on (cluster, namespace, flower_cluster) flower:member_up == 1
            )
          for: 5m
          labels:
            severity: critical
          annotations:
            summary: A restore drill of {{ $labels.namespace }}/{{ $labels.flower_cluster }} failed
            description: The backup may not be restorable.
            runbook: docs/runbooks/backups.md#flowerbackupunverified
        - alert: FlowerBackupKeepFailing
          expr: |
            max by (cluster, namespace, flower_cluster) (flower_backup_keep_failing) == 1
            or on (cluster, namespace, flower_cluster)
            count by (cluster, namespace, flower_cluster) (
              flower:cluster_condition{condition="SnapshotsKept", reason="KeepFailed"}
              and on (cluster, namespace, flower_cluster) flower:member_up == 1
            )
          for: 15m
          labels:
            severity: warning
          annotations:
            summary: A kept snapshot of {{ $labels.namespace }}/{{ $labels.flower_cluster }} is missing or damaged
            description: A state beyond the recovery window may not be restorable.
            runbook: docs/runbooks/backups.md#flowerbackupkeepfailing
        - alert: FlowerBackupCopyFailing
          expr: |
            max by (cluster, namespace, flower_cluster, flower_group) (flower_backup_copy_failing == 1 or flower_backup_copy_lag_seconds > 300)
            or on (cluster, namespace, flower_cluster)
            count by (cluster, namespace, flower_cluster) (
              flower:cluster_condition{condition="BackupCopied", reason="CopyFailed"}
              and on (cluster, namespace, flower_cluster) flower:member_up == 1
            )
          for: 10m
          labels:
            severity: warning
          annotations:
            summary: The second backup store of {{ $labels.namespace }}/{{ $labels.flower_cluster }} is behind
            description: Recent writes can be restored only from the first store.
            runbook: docs/runbooks/backups.md#flowerbackupcopyfailing
        - alert: FlowerFilesMissing
          expr: sum by (cluster, namespace, flower_cluster) (increase(flower_files_missing_total[6h])) > 0
          labels:
            severity: critical
          annotations:
            summary: Files of {{ $labels.namespace }}/{{ $labels.flower_cluster }} have lost their bytes
            description: A download, a sweep or a check found an object missing or changed, and the backups have no copy of it.
            runbook: docs/runbooks/storage.md#flowerfilesmissing
        - alert: FlowerFileStoreFailing
          expr: |
            max by (cluster, namespace, flower_cluster) (
              increase(flower_file_store_errors_total[5m]) > 0 or flower_file_folder_taken == 1 or flower_file_sweep_failing == 1
            )
          for: 10m
          labels:
            severity: warning
          annotations:
            summary: The file store of {{ $labels.namespace }}/{{ $labels.flower_cluster }} is failing
            description: Uploads or downloads fail, or deleted files stay in the store.
            runbook: docs/runbooks/storage.md#flowerfilestorefailing
        - alert: FlowerUnavailable
          # The other reasons are intended, or have an alert of their own.
          expr: |
            max by (cluster, namespace, flower_cluster) (
              flower:cluster_condition{condition="Available", reason!~"Following|Hibernated|Superseded|NoLeader|StorageFull"}
            ) == 0
          for: 5m
          labels:
            severity: critical
          annotations:
            summary: '{{ $labels.namespace }}/{{ $labels.flower_cluster }} should accept writes, but does not'
            description: The condition Available says why.
            runbook: docs/runbooks/availability.md#flowerunavailable
        - alert: FlowerStandbyBehind
          expr: |
            max by (cluster, namespace, flower_cluster) (flower_standby_lag_seconds) > 180
            or
            max by (cluster, namespace, flower_cluster) (flower:cluster_condition{condition="Following", reason!~"Hibernated|Paused"}) == 0
          for: 5m
          labels:
            severity: critical
          annotations:
            summary: The standby {{ $labels.namespace }}/{{ $labels.flower_cluster }} is not keeping up
            description: A promotion would lose recent writes, or cannot proceed. The condition Following says why.
            runbook: docs/runbooks/backups.md#flowerstandbybehind
        - alert: FlowerClockSkewed
          expr: max by (cluster, namespace, flower_cluster, flower_group, pod) (flower_clock_skew_seconds) > 5
          for: 5m
          labels:
            severity: warning
          annotations:
            summary: The clock of {{ $labels.namespace }}/{{ $labels.pod }} is wrong
            description: It is {{ $value | humanizeDuration }} from those of a majority of its group.
            runbook: docs/runbooks/availability.md#flowerclockskewed
        - alert: FlowerTimestampsAhead
          # The minimum ignores a member whose own clock is slow.
          expr: min by (cluster, namespace, flower_cluster, flower_group) (flower_clock_commit_lead_seconds) > 60
          for: 5m
          labels:
            severity: warning
          annotations:
            summary: Commit timestamps of {{ $labels.namespace }}/{{ $labels.flower_cluster }} are in the future
            description: tx.now stands still, and restores to recent times are refused.
            runbook: docs/runbooks/availability.md#flowertimestampsahead
        - alert: FlowerCertificateExpiring
          # A certificate is renewed with a third of its lifetime left, which may be less than a week.
          expr: |
            (
              min by (cluster, namespace, flower_cluster) (flower_tls_certificate_expiry_timestamp_seconds) - time() < 7 * 86400
              unless
              min by (cluster, namespace, flower_cluster) (flower_tls_certificate_expiry_timestamp_seconds) - time()
                > max by (cluster, namespace, flower_cluster) (flower_operator_cluster_certificate_lifetime_seconds) * 0.3
            )
            or
            min by (cluster, namespace, flower_cluster) (flower_tls_ca_expiry_timestamp_seconds) - time() < 30 * 86400
          for: 10m
          labels:
            severity: critical
          annotations:
            summary: A TLS certificate of {{ $labels.namespace }}/{{ $labels.flower_cluster }} expires soon
            description: After it expires, peers, clients and the operator cannot connect.
            runbook: docs/runbooks/availability.md#flowercertificateexpiring
        - alert: FlowerMisconfigured
          expr: |
            max by (cluster, namespace, flower_cluster, condition, reason) (
              flower:cluster_condition{condition=~"Accepted|ReferencesResolved|CertificateValid|VolumesExpandable|RouteAccepted|SidecarsHealthy"} == 0
              or
              flower:cluster_condition{condition="AppDeployed", reason=~"BundleRefused|BundleTooLarge|PartitionsRejected"} == 0
              or
              flower:cluster_condition{condition="Ready", reason="RestoreIgnored"} == 0
              or
              flower:cluster_condition{condition=~"MemoryAtRisk|PlaintextExposed|StaleSpec"} == 1
            )
          for: 5m
          labels:
            severity: warning
          annotations:
            summary: '{{ $labels.namespace }}/{{ $labels.flower_cluster }} reports {{ $labels.reason }}'
            description: The message of the condition {{ $labels.condition }} names the object to correct.
            runbook: docs/runbooks/operator.md#flowermisconfigured
        - alert: FlowerNotReady
          expr: max by (cluster, namespace, flower_cluster) (flower:cluster_condition{condition="Ready", reason!="Hibernated"}) == 0
          for: 30m
          labels:
            severity: warning
          annotations:
            summary: '{{ $labels.namespace }}/{{ $labels.flower_cluster }} has not been Ready for 30 minutes'
            description: A change or a repair is slow or stuck. status.plan says what the operator is waiting for.
            runbook: docs/runbooks/availability.md#flowernotready
        - alert: FlowerRolledBack
          expr: |
            max by (cluster, namespace, flower_cluster, condition, reason) (
              flower:cluster_condition{condition="AppDeployed", reason="RolledBack"} == 0
              or on (cluster, namespace, flower_cluster, reason)
              flower:cluster_condition{condition="Stalled", reason=~"RolledBack|RollbackUnsafe"} == 1
            )
          for: 1m
          labels:
            severity: warning
          annotations:
            summary: A new bundle or image of {{ $labels.namespace }}/{{ $labels.flower_cluster }} failed its checks
            description: The spec is not in effect. The message of the condition {{ $labels.condition }} says what failed.
            runbook: docs/runbooks/applications.md#flowerrolledback
        - alert: FlowerTenantStalled
          expr: max by (cluster, namespace, flower_cluster, name, reason) (flower:object_unready_timestamp_seconds{kind="FlowerPartition", state="Stalled"})
          for: 5m
          labels:
            severity: warning
          annotations:
            summary: FlowerPartition {{ $labels.namespace }}/{{ $labels.name }} is stalled with {{ $labels.reason }}
            description: Nothing in its spec is applied until someone corrects it.
            runbook: docs/runbooks/operator.md#flowertenantstalled
        - alert: FlowerRestoreFailed
          expr: time() - max by (cluster, namespace, flower_cluster, name) (flower:object_unready_timestamp_seconds{kind="FlowerRestore", state="Stalled"}) < 86400
          labels:
            severity: warning
          annotations:
            summary: FlowerRestore {{ $labels.namespace }}/{{ $labels.name }} has failed
            description: status.message says why.
            runbook: docs/runbooks/backups.md#flowerrestorefailed
        - alert: FlowerRestoreFailed
          expr: max by (cluster, namespace, flower_cluster, reason) (flower:cluster_condition{condition="Stalled", reason="RestoreFailed"}) == 1
          for: 1m
          labels:
            severity: warning
          annotations:
            summary: '{{ $labels.namespace }}/{{ $labels.flower_cluster }} cannot be restored from its backup'
            description: The cluster serves nothing until then. status.plan.message says why.
            runbook: docs/runbooks/backups.md#flowerrestorefailed
        - alert: FlowerManualBackupFailed
          expr: time() - max by (cluster, namespace, flower_cluster, name) (flower:object_unready_timestamp_seconds{kind="FlowerBackup", state="Stalled"}) < 86400
          labels:
            severity: warning
          annotations:
            summary: FlowerBackup {{ $labels.namespace }}/{{ $labels.name }} has failed
            description: It is not retried. status.message says why.
            runbook: docs/runbooks/backups.md#flowermanualbackupfailed
        - alert: FlowerObjectNotReady
          expr: |
            time() - min by (cluster, namespace, flower_cluster, kind, name, reason) (
              flower:object_unready_timestamp_seconds{state="Reconciling", reason!~"Hibernated|Paused"}
              unless (
                flower:object_unready_timestamp_seconds{kind="FlowerPartition"}
                and on (cluster, namespace, flower_cluster) flower:cluster_condition{condition="Following"}
              )
            ) > 3600
          for: 5m
          labels:
            severity: warning
          annotations:
            summary: '{{ $labels.kind }} {{ $labels.namespace }}/{{ $labels.name }} has not been Ready for an hour'
            description: Its condition Reconciling says what it is waiting for.
            runbook: docs/runbooks/operator.md#flowerobjectnotready
        - alert: FlowerQuotaFull
          expr: |
            max by (cluster, namespace, flower_cluster, partition, quota) (
              flower_partition_quota_used_ratio{quota="storage"} >= 0.95
              or
              flower_partition_refusals_per_second > 0
            )
          for: 5m
          labels:
            severity: warning
          annotations:
            summary: Partition {{ $labels.partition }} of {{ $labels.namespace }}/{{ $labels.flower_cluster }} is at its {{ $labels.quota }} quota
            description: Its requests are being refused, or soon will be.
            runbook: docs/runbooks/load.md#flowerquotafull
        - alert: FlowerDeletionUnprotected
          expr: |
            count by (cluster, namespace, flower_cluster) (
              flower:cluster_condition{condition="DeletionProtected"} == 0
              or
              flower:objects_unprotected > 0
            )
          for: 5m
          labels:
            severity: warning
          annotations:
            summary: The deletion protection of {{ $labels.namespace }}/{{ $labels.flower_cluster }} or its tenants is not enforced
            description: spec.deletionProtection is set, but the API server would delete the object.
            runbook: docs/runbooks/operator.md#flowerdeletionunprotected
---
# Source: flower-operator/templates/tests/cluster.yaml
# `helm test` brings up a cluster of one replica with a small application, calls it through its
# Service, and takes it down with its volume. Nothing here is made before.
apiVersion: v1
kind: ConfigMap
metadata:
  name: flower-operator-test
  namespace: flower-system
  labels:
    app.kubernetes.io/name: flower-operator
    app.kubernetes.io/instance: flower-operator
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/component: operator
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: flower-operator-0.7.0
  annotations:
    helm.sh/hook: test
    helm.sh/hook-weight: "-2"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
data:
  app.js: |
    // The application of `helm test`: it writes a row and reads it back.
    import { mutation, t, table } from "@flower/sdk";
    
    table("greetings", { name: t.text(80) });
    
    export const greet = mutation(
      { args: { name: t.text(80) }, returns: t.text(80) },
      (tx, { name }) => {
        const id = tx.greetings.insert({ name });
        return tx.greetings.get(id).name;
      },
    );
---
# Source: flower-operator/templates/tests/cluster.yaml
apiVersion: batch/v1
kind: Job
metadata:
  name: flower-operator-test
  namespace: flower-system
  labels:
    app.kubernetes.io/name: flower-operator
    app.kubernetes.io/instance: flower-operator
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/component: operator
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: flower-operator-0.7.0
  annotations:
    helm.sh/hook: test
    helm.sh/hook-weight: "0"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  # The container ends with an error until the cluster answers; the pod starts once the
  # operator has made the Secret with the tokens.
  backoffLimit: 20
  activeDeadlineSeconds: 240
  template:
    metadata:
      labels:
        app.kubernetes.io/name: flower-operator
        app.kubernetes.io/instance: flower-operator
        app.kubernetes.io/version: "0.7.0"
        app.kubernetes.io/component: operator
        app.kubernetes.io/managed-by: Helm
        helm.sh/chart: flower-operator-0.7.0
    spec:
      restartPolicy: OnFailure
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        fsGroup: 65532
        runAsGroup: 65532
        runAsUser: 65532
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: call
          image: localhost/flower:0.7.0
          imagePullPolicy: IfNotPresent
          # A mutation: it is answered only by a cluster that has formed and runs the bundle.
          args: [call, greet, '{"name": "helm"}', --timeout, "60"]
          env:
            - name: FLOWER_URL
              value: http://flower-operator-test.flower-system.svc:7700
            - name: FLOWER_AUTH_DIR
              value: /etc/flower/auth
          resources:
            requests:
              cpu: 20m
              memory: 64Mi
            limits:
              memory: 128Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - name: auth
              mountPath: /etc/flower/auth
              readOnly: true
      volumes:
        - name: auth
          secret:
            secretName: flower-operator-test-auth
---
# Source: flower-operator/templates/tests/cluster.yaml
apiVersion: flowerdb.dev/v1alpha1
kind: FlowerCluster
metadata:
  name: flower-operator-test
  namespace: flower-system
  labels:
    app.kubernetes.io/name: flower-operator
    app.kubernetes.io/instance: flower-operator
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/component: operator
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: flower-operator-0.7.0
  annotations:
    helm.sh/hook: test
    helm.sh/hook-weight: "-1"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  replicas: 1
  storage:
    size: 1Gi
  pod:
    securityContext:
      fsGroup: 65532
      runAsGroup: 65532
      runAsUser: 65532
  volumeClaims:
    whenDeleted: Delete
  monitoring:
    podMonitor: false
  app:
    bundle:
      configMapKeyRef:
        name: flower-operator-test
        key: app.js
