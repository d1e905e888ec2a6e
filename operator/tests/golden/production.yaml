---
apiVersion: v1
kind: ServiceAccount
metadata:
  labels:
    app.kubernetes.io/component: database
    app.kubernetes.io/instance: orders
    app.kubernetes.io/managed-by: flower-operator
    app.kubernetes.io/name: flower
    flowerdb.dev/cluster: orders
  name: orders
  namespace: shop
  ownerReferences:
  - apiVersion: flowerdb.dev/v1alpha1
    controller: true
    kind: FlowerCluster
    name: orders
    uid: 5f6e7d8c-uid
  annotations:
    flowerdb.dev/applied-hash: a0201b9802e5733a
automountServiceAccountToken: false
---
apiVersion: v1
kind: Service
metadata:
  labels:
    app.kubernetes.io/component: database
    app.kubernetes.io/instance: orders
    app.kubernetes.io/managed-by: flower-operator
    app.kubernetes.io/name: flower
    flowerdb.dev/cluster: orders
    flowerdb.dev/group: "0"
  name: orders-g0-peers
  namespace: shop
  ownerReferences:
  - apiVersion: flowerdb.dev/v1alpha1
    controller: true
    kind: FlowerCluster
    name: orders
    uid: 5f6e7d8c-uid
  annotations:
    flowerdb.dev/applied-hash: 353751637b15b272
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/instance: orders
    app.kubernetes.io/name: flower
    flowerdb.dev/cluster: orders
    flowerdb.dev/group: "0"
  ports:
  - name: client
    port: 7700
    targetPort: client
    protocol: TCP
  - name: peer
    port: 7701
    targetPort: peer
    protocol: TCP
  - name: admin
    port: 7702
    targetPort: admin
    protocol: TCP
---
apiVersion: v1
kind: Service
metadata:
  labels:
    app.kubernetes.io/component: database
    app.kubernetes.io/instance: orders
    app.kubernetes.io/managed-by: flower-operator
    app.kubernetes.io/name: flower
    flowerdb.dev/cluster: orders
  name: orders
  namespace: shop
  ownerReferences:
  - apiVersion: flowerdb.dev/v1alpha1
    controller: true
    kind: FlowerCluster
    name: orders
    uid: 5f6e7d8c-uid
  annotations:
    flowerdb.dev/applied-hash: 66ea889cdc278cf0
spec:
  type: ClusterIP
  selector:
    app.kubernetes.io/instance: orders
    app.kubernetes.io/name: flower
    flowerdb.dev/cluster: orders
  ports:
  - name: client
    port: 7700
    targetPort: client
    protocol: TCP
---
apiVersion: v1
kind: Service
metadata:
  labels:
    app.kubernetes.io/component: database
    app.kubernetes.io/instance: orders
    app.kubernetes.io/managed-by: flower-operator
    app.kubernetes.io/name: flower
    flowerdb.dev/cluster: orders
  name: orders-leader
  namespace: shop
  ownerReferences:
  - apiVersion: flowerdb.dev/v1alpha1
    controller: true
    kind: FlowerCluster
    name: orders
    uid: 5f6e7d8c-uid
  annotations:
    flowerdb.dev/applied-hash: b23a5e90e818c5cf
spec:
  type: ClusterIP
  selector:
    app.kubernetes.io/instance: orders
    app.kubernetes.io/name: flower
    flowerdb.dev/cluster: orders
    flowerdb.dev/group: "0"
    flowerdb.dev/role: leader
  ports:
  - name: client
    port: 7700
    targetPort: client
    protocol: TCP
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  labels:
    app.kubernetes.io/component: database
    app.kubernetes.io/instance: orders
    app.kubernetes.io/managed-by: flower-operator
    app.kubernetes.io/name: flower
    flowerdb.dev/cluster: orders
    flowerdb.dev/group: "0"
  name: orders-g0
  namespace: shop
  ownerReferences:
  - apiVersion: flowerdb.dev/v1alpha1
    controller: true
    kind: FlowerCluster
    name: orders
    uid: 5f6e7d8c-uid
  annotations:
    flowerdb.dev/applied-hash: 2a8811ea25f4308e
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: IfHealthyBudget
  selector:
    matchLabels:
      app.kubernetes.io/instance: orders
      app.kubernetes.io/name: flower
      flowerdb.dev/cluster: orders
      flowerdb.dev/group: "0"
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  labels:
    app.kubernetes.io/component: database
    app.kubernetes.io/instance: orders
    app.kubernetes.io/managed-by: flower-operator
    app.kubernetes.io/name: flower
    flowerdb.dev/cluster: orders
  name: orders
  namespace: shop
  ownerReferences:
  - apiVersion: flowerdb.dev/v1alpha1
    controller: true
    kind: FlowerCluster
    name: orders
    uid: 5f6e7d8c-uid
  annotations:
    flowerdb.dev/applied-hash: 4e443ca6d386c587
spec:
  selector:
    matchLabels:
      app.kubernetes.io/instance: orders
      app.kubernetes.io/name: flower
      flowerdb.dev/cluster: orders
  podMetricsEndpoints:
  - port: admin
    path: /metrics
    relabelings:
    - sourceLabels:
      - __meta_kubernetes_pod_label_flowerdb_dev_cluster
      targetLabel: flower_cluster
    - sourceLabels:
      - __meta_kubernetes_pod_label_flowerdb_dev_group
      targetLabel: flower_group
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  labels:
    app.kubernetes.io/component: database
    app.kubernetes.io/instance: orders
    app.kubernetes.io/managed-by: flower-operator
    app.kubernetes.io/name: flower
    flowerdb.dev/cluster: orders
  name: orders
  namespace: shop
  ownerReferences:
  - apiVersion: flowerdb.dev/v1alpha1
    controller: true
    kind: FlowerCluster
    name: orders
    uid: 5f6e7d8c-uid
  annotations:
    flowerdb.dev/applied-hash: 2ce423413841e034
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/instance: orders
      app.kubernetes.io/name: flower
      flowerdb.dev/cluster: orders
  policyTypes:
  - Ingress
  ingress:
  - from:
    - podSelector:
        matchLabels:
          app.kubernetes.io/instance: orders
          app.kubernetes.io/name: flower
          flowerdb.dev/cluster: orders
    ports:
    - port: 7700
      protocol: TCP
    - port: 7701
      protocol: TCP
    - port: 7702
      protocol: TCP
  - from:
    - namespaceSelector:
        matchLabels:
          kubernetes.io/metadata.name: ""
      podSelector:
        matchLabels:
          app.kubernetes.io/component: operator
    ports:
    - port: 7702
      protocol: TCP
  - from:
    - namespaceSelector:
        matchLabels:
          kubernetes.io/metadata.name: monitoring
    ports:
    - port: 7702
      protocol: TCP
  - from:
    - podSelector:
        matchLabels:
          app: storefront
    ports:
    - port: 7700
      protocol: TCP
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  labels:
    app.kubernetes.io/component: database
    app.kubernetes.io/instance: orders
    app.kubernetes.io/managed-by: flower-operator
    app.kubernetes.io/name: flower
    flowerdb.dev/cluster: orders
    flowerdb.dev/group: "0"
  name: orders-g0
  namespace: shop
  ownerReferences:
  - apiVersion: flowerdb.dev/v1alpha1
    controller: true
    kind: FlowerCluster
    name: orders
    uid: 5f6e7d8c-uid
  annotations:
    flowerdb.dev/applied-hash: 3334a9dc0adb2918
spec:
  replicas: 3
  serviceName: orders-g0-peers
  podManagementPolicy: Parallel
  updateStrategy:
    type: OnDelete
  revisionHistoryLimit: 10
  persistentVolumeClaimRetentionPolicy:
    whenDeleted: Retain
    whenScaled: Retain
  selector:
    matchLabels:
      app.kubernetes.io/instance: orders
      app.kubernetes.io/name: flower
      flowerdb.dev/cluster: orders
      flowerdb.dev/group: "0"
  template:
    metadata:
      labels:
        app.kubernetes.io/component: database
        app.kubernetes.io/instance: orders
        app.kubernetes.io/managed-by: flower-operator
        app.kubernetes.io/name: flower
        flowerdb.dev/cluster: orders
        flowerdb.dev/group: "0"
      annotations:
        flowerdb.dev/template-hash: 2d5de07b9789380c
        flowerdb.dev/template-value-hash: 63fe60ce4fd92ba8
        flowerdb.dev/template-shape-hash: 8e4d69499bc656f9
        kubectl.kubernetes.io/default-container: flower
    spec:
      serviceAccountName: orders
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 60
      securityContext:
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        runAsNonRoot: true
        fsGroupChangePolicy: OnRootMismatch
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
                  app.kubernetes.io/instance: orders
                  app.kubernetes.io/name: flower
                  flowerdb.dev/cluster: orders
                  flowerdb.dev/group: "0"
      containers:
      - name: flower
        image: registry.example/flower:test
        imagePullPolicy: IfNotPresent
        args:
        - serve
        env:
        - name: POD_OWN_NAMESPACE
          valueFrom:
            fieldRef:
              apiVersion: v1
              fieldPath: metadata.namespace
        - name: POD_NAME
          valueFrom:
            fieldRef:
              apiVersion: v1
              fieldPath: metadata.name
        - name: FLOWER_DATA
          value: /var/lib/flower
        - name: FLOWER_NAME
          value: $(POD_NAME)
        - name: FLOWER_GROUP
          value: "0"
        - name: FLOWER_ADVERTISE
          value: $(POD_NAME).orders-g0-peers.$(POD_OWN_NAMESPACE).svc:7701
        - name: FLOWER_AUTH_DIR
          value: /etc/flower/auth
        - name: FLOWER_CACHE_MODE
          value: auto
        - name: FLOWER_HEADROOM_PERCENT
          value: "20"
        - name: FLOWER_SNAPSHOT_AFTER_LOG_BYTES
          value: "16777216"
        - name: FLOWER_RECEIPT_RETENTION_MS
          value: "86400000"
        - name: FLOWER_LOG_FORMAT
          value: json
        - name: FLOWER_STOP_GRACE_MS
          value: "5000"
        - name: FLOWER_TLS_DIR
          value: /etc/flower/tls
        - name: FLOWER_BACKUP_URL
          value: s3://example-backups/shop
        - name: FLOWER_BACKUP_REGION
          value: eu-west-1
        - name: FLOWER_BACKUP_CREDENTIALS_DIR
          value: /mnt/backup
        - name: FLOWER_BACKUP_SCHEDULE
          value: 0 2 * * *
        - name: FLOWER_BACKUP_RETENTION_MS
          value: "1209600000"
        - name: FLOWER_BACKUP_INTERVAL_MS
          value: "2000"
        ports:
        - name: client
          containerPort: 7700
          protocol: TCP
        - name: peer
          containerPort: 7701
          protocol: TCP
        - name: admin
          containerPort: 7702
          protocol: TCP
        resources:
          limits:
            memory: 2Gi
          requests:
            cpu: "2"
            memory: 2Gi
        securityContext:
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          capabilities:
            drop:
            - ALL
        startupProbe:
          httpGet:
            path: /livez
            port: admin
            scheme: HTTP
          periodSeconds: 1
          timeoutSeconds: 2
          failureThreshold: 300
        livenessProbe:
          httpGet:
            path: /livez
            port: admin
            scheme: HTTP
          periodSeconds: 10
          timeoutSeconds: 5
          failureThreshold: 6
        readinessProbe:
          httpGet:
            path: /readyz
            port: admin
            scheme: HTTP
          periodSeconds: 2
          timeoutSeconds: 2
          failureThreshold: 2
        lifecycle:
          preStop:
            exec:
              command:
              - /usr/bin/flower
              - prepare-stop
        volumeMounts:
        - name: data
          mountPath: /var/lib/flower
        - name: auth
          mountPath: /etc/flower/auth
          readOnly: true
        - name: tmp
          mountPath: /tmp
        - name: tls
          mountPath: /etc/flower/tls
          readOnly: true
        - name: backup
          mountPath: /mnt/backup
          readOnly: true
        terminationMessagePolicy: FallbackToLogsOnError
      volumes:
      - name: auth
        secret:
          secretName: orders-auth
      - name: tmp
        emptyDir: {}
      - name: tls
        secret:
          secretName: orders-pki
          items:
          - key: tls.crt
            path: tls.crt
          - key: tls.key
            path: tls.key
          - key: ca.crt
            path: ca.crt
          - key: mode
            path: mode
      - name: backup
        secret:
          secretName: shop-s3
          optional: true
      topologySpreadConstraints:
      - maxSkew: 1
        topologyKey: topology.kubernetes.io/zone
        whenUnsatisfiable: ScheduleAnyway
        labelSelector:
          matchLabels:
            app.kubernetes.io/instance: orders
            app.kubernetes.io/name: flower
            flowerdb.dev/cluster: orders
            flowerdb.dev/group: "0"
  volumeClaimTemplates:
  - metadata:
      name: data
      labels:
        app.kubernetes.io/component: database
        app.kubernetes.io/instance: orders
        app.kubernetes.io/managed-by: flower-operator
        app.kubernetes.io/name: flower
        flowerdb.dev/cluster: orders
        flowerdb.dev/group: "0"
    spec:
      accessModes:
      - ReadWriteOnce
      volumeMode: Filesystem
      resources:
        requests:
          storage: 50Gi
