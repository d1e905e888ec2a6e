# Pods with volumes and a Service, for the check that `down` leaves nothing behind.
apiVersion: v1
kind: Namespace
metadata:
  name: leftovers
  labels: {pod-security.kubernetes.io/enforce: restricted}
---
apiVersion: v1
kind: Service
metadata: {name: leftovers, namespace: leftovers}
spec:
  selector: {app: leftovers}
  ports: [{port: 80}]
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: leftovers, namespace: leftovers}
spec:
  replicas: 3
  serviceName: leftovers
  podManagementPolicy: Parallel
  selector: {matchLabels: {app: leftovers}}
  template:
    metadata: {labels: {app: leftovers}}
    spec:
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        fsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: pause
          image: flowerdb.dev/e2e-pause:1
          resources: {limits: {memory: 32Mi, cpu: 100m}}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts: [{name: data, mountPath: /data}]
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: 300Mi}}
