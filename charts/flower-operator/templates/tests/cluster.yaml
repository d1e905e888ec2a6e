{{- $name := printf "%s-test" (include "flower-operator.fullname" . | trunc 34 | trimSuffix "-") -}}
{{- $namespace := .Release.Namespace -}}
{{- if .Values.watchNamespaces }}
{{- $namespace = first .Values.watchNamespaces }}
{{- end -}}
# `helm test` brings up a cluster of one replica with a small application, calls it through its
# Service, and takes it down with its volume. Nothing here is made before.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  namespace: {{ $namespace }}
  labels:
    {{- include "flower-operator.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: test
    helm.sh/hook-weight: "-2"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
data:
  app.js: |
    {{- .Files.Get "files/test-app.js" | nindent 4 }}
---
apiVersion: flowerdb.dev/v1alpha1
kind: FlowerCluster
metadata:
  name: {{ $name }}
  namespace: {{ $namespace }}
  labels:
    {{- include "flower-operator.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: test
    helm.sh/hook-weight: "-1"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  replicas: 1
  {{- with .Values.imagePullSecrets }}
  imagePullSecrets:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  storage:
    size: {{ .Values.test.storage }}
    {{- with .Values.test.storageClassName }}
    storageClassName: {{ . }}
    {{- end }}
  pod:
    securityContext:
      {{- include "flower-operator.ids" . | default "{}" | nindent 6 }}
  volumeClaims:
    whenDeleted: Delete
  monitoring:
    podMonitor: false
  app:
    bundle:
      configMapKeyRef:
        name: {{ $name }}
        key: app.js
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}
  namespace: {{ $namespace }}
  labels:
    {{- include "flower-operator.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: test
    helm.sh/hook-weight: "0"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  # The container ends with an error until the cluster answers; the pod starts once the
  # operator has made the Secret with the tokens.
  backoffLimit: 20
  activeDeadlineSeconds: {{ .Values.test.timeoutSeconds }}
  template:
    metadata:
      labels:
        {{- include "flower-operator.labels" . | nindent 8 }}
    spec:
      restartPolicy: OnFailure
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        {{- with include "flower-operator.ids" . }}
        {{- . | nindent 8 }}
        {{- end }}
        seccompProfile:
          type: RuntimeDefault
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      containers:
        - name: call
          image: {{ include "flower-operator.nodeImage" . }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          # A mutation: it is answered only by a cluster that has formed and runs the bundle.
          args: [call, greet, '{"name": "helm"}', --timeout, "60"]
          env:
            - name: FLOWER_URL
              value: http://{{ $name }}.{{ $namespace }}.svc:7700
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
            secretName: {{ $name }}-auth
