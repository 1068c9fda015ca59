{{- include "sorcha-operator.requireKubernetes" . -}}
apiVersion: apps/v1
kind: Deployment
metadata: {{- include "sorcha-operator.metadata" (dict "root" . "name" (include "sorcha-operator.fullname" .) "namespace" .Release.Namespace) | nindent 2 }}
spec:
  replicas: {{ .Values.replicas }}
  revisionHistoryLimit: 3
  strategy:
    type: RollingUpdate
    rollingUpdate:
      # The new pod is ready before the old one releases the Lease.
      maxSurge: 1
      maxUnavailable: 0
  selector:
    matchLabels: {{- include "sorcha-operator.selector" . | nindent 6 }}
  template:
    metadata:
      labels: {{- toYaml (mergeOverwrite (dict) .Values.commonLabels .Values.podLabels (include "sorcha-operator.selector" . | fromYaml)) | nindent 8 }}
      annotations: {{- toYaml (mergeOverwrite (dict "kubectl.kubernetes.io/default-container" "operator") .Values.commonAnnotations .Values.podAnnotations) | nindent 8 }}
    spec:
      serviceAccountName: {{ include "sorcha-operator.serviceAccount" . }}
      automountServiceAccountToken: true
      enableServiceLinks: false
      terminationGracePeriodSeconds: {{ .Values.terminationGracePeriodSeconds }}
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets: {{- toYaml . | nindent 6 }}
      {{- end }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ . }}
      {{- end }}
      {{- with include "sorcha-operator.podSecurityContext" . }}
      securityContext: {{- . | nindent 8 }}
      {{- end }}
      containers:
      - name: operator
        image: {{ include "sorcha-operator.image" (list . .Values.image) | quote }}
        imagePullPolicy: {{ .Values.image.pullPolicy }}
        args:
        - run
        {{- with .Values.extraArgs }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
        env:
        - name: SORCHA_POD_NAME
          valueFrom:
            fieldRef:
              fieldPath: metadata.name
        - name: SORCHA_NAMESPACE
          valueFrom:
            fieldRef:
              fieldPath: metadata.namespace
        - name: SORCHA_LEASE
          value: {{ include "sorcha-operator.fullname" . }}
        {{- with .Values.watchNamespaces }}
        - name: SORCHA_WATCH_NAMESPACES
          value: {{ join "," . | quote }}
        {{- end }}
        - name: SORCHA_PEER_IMAGE
          value: {{ include "sorcha-operator.image" (list . .Values.peerImage) | quote }}
        {{- with .Values.peerImage.architectures }}
        - name: SORCHA_PEER_ARCHITECTURES
          value: {{ join "," . | quote }}
        {{- end }}
        {{- with .Values.networkPolicy.metricsNamespaces }}
        {{- /* The operator reads the peers' metrics before an upgrade. */}}
        - name: SORCHA_PEER_METRICS_NAMESPACES
          value: {{ append . $.Release.Namespace | uniq | join "," | quote }}
        {{- end }}
        {{- if .Values.enrolment.enabled }}
        - name: SORCHA_ENROLMENT_SERVER
          value: {{ printf "%s-enrolment.%s.svc:7460" (include "sorcha-operator.fullname" .) .Release.Namespace }}
        {{- else }}
        - name: SORCHA_ENROLMENT_ADDRESS
          value: "off"
        {{- end }}
        - name: SORCHA_LEASE_SECONDS
          value: {{ .Values.leaseSeconds | quote }}
        - name: SORCHA_CONCURRENCY
          value: {{ .Values.concurrency | quote }}
        - name: SORCHA_REQUESTS_PER_SECOND
          value: {{ .Values.requestsPerSecond | quote }}
        - name: SORCHA_RESYNC_SECONDS
          value: {{ .Values.resyncSeconds | quote }}
        - name: SORCHA_LOG
          value: {{ .Values.log.level | quote }}
        - name: SORCHA_LOG_FORMAT
          value: {{ .Values.log.format | quote }}
        {{- with .Values.extraEnv }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
        ports:
        - name: metrics
          containerPort: 7461
          protocol: TCP
        {{- if .Values.enrolment.enabled }}
        - name: enrolment
          containerPort: 7460
          protocol: TCP
        {{- end }}
        startupProbe:
          httpGet:
            path: /healthz
            port: metrics
          periodSeconds: 1
          timeoutSeconds: 2
          failureThreshold: 60
        livenessProbe:
          httpGet:
            path: /healthz
            port: metrics
          periodSeconds: 10
          timeoutSeconds: 2
          failureThreshold: 3
        readinessProbe:
          httpGet:
            path: /readyz
            port: metrics
          periodSeconds: 5
          timeoutSeconds: 2
          failureThreshold: 2
        {{- with .Values.resources }}
        resources: {{- toYaml . | nindent 10 }}
        {{- end }}
        {{- with .Values.containerSecurityContext }}
        securityContext: {{- toYaml . | nindent 10 }}
        {{- end }}
      {{- with .Values.nodeSelector }}
      nodeSelector: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations: {{- toYaml . | nindent 6 }}
      {{- end }}
      {{- with .Values.affinity }}
      affinity: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- if .Values.topologySpreadConstraints }}
      topologySpreadConstraints:
      {{- $selector := dict "matchLabels" (include "sorcha-operator.selector" . | fromYaml) }}
      {{- range .Values.topologySpreadConstraints }}
      - {{ toYaml (hasKey . "labelSelector" | ternary . (set (deepCopy .) "labelSelector" $selector)) | nindent 8 | trim }}
      {{- end }}
      {{- end }}
