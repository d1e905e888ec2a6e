apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ include "flower-operator.fullname" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "flower-operator.labels" . | nindent 4 }}
spec:
  replicas: {{ .Values.replicas }}
  selector:
    matchLabels:
      {{- include "flower-operator.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "flower-operator.labels" . | nindent 8 }}
        {{- with .Values.podLabels }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- with .Values.podAnnotations }}
      annotations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      serviceAccountName: {{ include "flower-operator.fullname" . }}
      terminationGracePeriodSeconds: 30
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
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ . }}
      {{- end }}
      {{- with .Values.nodeSelector }}
      nodeSelector:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.topologySpreadConstraints }}
      topologySpreadConstraints:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      affinity:
        {{- if .Values.affinity }}
        {{- toYaml .Values.affinity | nindent 8 }}
        {{- else }}
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels:
                    {{- include "flower-operator.selector" . | nindent 20 }}
        {{- end }}
      containers:
        - name: operator
          image: {{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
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
              value: {{ include "flower-operator.fullname" . }}
            - name: FLOWER_OPERATOR_WATCH_NAMESPACES
              value: {{ join "," .Values.watchNamespaces | quote }}
            - name: FLOWER_OPERATOR_NODE_IMAGE
              value: {{ include "flower-operator.nodeImage" . }}
            - name: FLOWER_OPERATOR_LOG
              value: {{ .Values.logFilter | quote }}
            {{- $inEnv := false }}
            {{- range .Values.env }}
            {{- $inEnv = or $inEnv (eq .name "FLOWER_OPERATOR_POD_MONITOR_LABELS") }}
            {{- end }}
            {{- with and (not $inEnv) (include "flower-operator.prometheusLabels" (list . .Values.monitoring.podMonitor.labels "podMonitorSelector") | fromYaml) }}
            {{- $pairs := list }}
            {{- range $key, $value := . }}
            {{- $pairs = append $pairs (printf "%s=%s" $key $value) }}
            {{- end }}
            - name: FLOWER_OPERATOR_POD_MONITOR_LABELS
              value: {{ join "," $pairs | quote }}
            {{- end }}
            {{- with .Values.env }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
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
            {{- toYaml .Values.resources | nindent 12 }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
