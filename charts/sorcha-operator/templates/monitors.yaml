{{- with .Values.monitoring }}
{{- if .podMonitor }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata: {{- include "sorcha-operator.metadata" (dict "root" $ "name" (include "sorcha-operator.fullname" $) "namespace" $.Release.Namespace "labels" .labels) | nindent 2 }}
spec:
  selector:
    matchLabels: {{- include "sorcha-operator.selector" $ | nindent 6 }}
  podMetricsEndpoints:
  - port: metrics
    path: /metrics
    interval: {{ .interval }}
    # Metrics of a network carry the network's namespace, not the operator's.
    honorLabels: true
{{- else if .serviceMonitor }}
{{- if not $.Values.service.enabled }}
{{- fail "monitoring.serviceMonitor needs the Service: set service.enabled, or monitoring.podMonitor instead." }}
{{- end }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata: {{- include "sorcha-operator.metadata" (dict "root" $ "name" (include "sorcha-operator.fullname" $) "namespace" $.Release.Namespace "labels" .labels) | nindent 2 }}
spec:
  selector:
    matchLabels: {{- include "sorcha-operator.selector" $ | nindent 6 }}
  endpoints:
  - port: metrics
    path: /metrics
    interval: {{ .interval }}
    # Metrics of a network carry the network's namespace, not the operator's.
    honorLabels: true
{{- end }}
{{- end }}
