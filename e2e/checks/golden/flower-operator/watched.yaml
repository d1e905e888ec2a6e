---
# Source: flower-operator/templates/pdb.yaml
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: billing-flower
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
  name: billing-flower
  namespace: flower-system
  labels:
    app.kubernetes.io/name: flower-operator
    app.kubernetes.io/instance: flower-operator
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/component: operator
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: flower-operator-0.7.0
---
# Source: flower-operator/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: billing-flower
  namespace: shop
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
kind: Role
metadata:
  name: billing-flower
  namespace: billing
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
# One replica works at a time: the Lease says which.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: billing-flower-lease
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
  name: billing-flower
  namespace: shop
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
  name: billing-flower
subjects:
  - kind: ServiceAccount
    name: billing-flower
    namespace: flower-system
---
# Source: flower-operator/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: billing-flower
  namespace: billing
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
  name: billing-flower
subjects:
  - kind: ServiceAccount
    name: billing-flower
    namespace: flower-system
---
# Source: flower-operator/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: billing-flower-lease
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
  name: billing-flower-lease
subjects:
  - kind: ServiceAccount
    name: billing-flower
    namespace: flower-system
---
# Source: flower-operator/templates/service.yaml
apiVersion: v1
kind: Service
metadata:
  name: billing-flower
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
  name: billing-flower
  namespace: flower-system
  labels:
    app.kubernetes.io/name: flower-operator
    app.kubernetes.io/instance: flower-operator
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/component: operator
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: flower-operator-0.7.0
spec:
  replicas: 1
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
      serviceAccountName: billing-flower
      terminationGracePeriodSeconds: 30
      securityContext:
        runAsNonRoot: true
        fsGroup: 65532
        runAsGroup: 65532
        runAsUser: 65532
        seccompProfile:
          type: RuntimeDefault
      imagePullSecrets:
        - name: registry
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
          image: registry.example/flower-operator:1.2.3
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
              value: billing-flower
            - name: FLOWER_OPERATOR_WATCH_NAMESPACES
              value: "shop,billing"
            - name: FLOWER_OPERATOR_NODE_IMAGE
              value: registry.example/flower:1.2.3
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
# Source: flower-operator/templates/tests/cluster.yaml
# `helm test` brings up a cluster of one replica with a small application, calls it through its
# Service, and takes it down with its volume. Nothing here is made before.
apiVersion: v1
kind: ConfigMap
metadata:
  name: billing-flower-test
  namespace: shop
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
  name: billing-flower-test
  namespace: shop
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
      imagePullSecrets:
        - name: registry
      containers:
        - name: call
          image: registry.example/flower:1.2.3
          imagePullPolicy: IfNotPresent
          # A mutation: it is answered only by a cluster that has formed and runs the bundle.
          args: [call, greet, '{"name": "helm"}', --timeout, "60"]
          env:
            - name: FLOWER_URL
              value: http://billing-flower-test.shop.svc:7700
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
            secretName: billing-flower-test-auth
---
# Source: flower-operator/templates/tests/cluster.yaml
apiVersion: flowerdb.dev/v1alpha1
kind: FlowerCluster
metadata:
  name: billing-flower-test
  namespace: shop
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
  imagePullSecrets:
    - name: registry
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
        name: billing-flower-test
        key: app.js
