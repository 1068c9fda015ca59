{{- if .Values.podDisruptionBudget.enabled }}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {{- include "sorcha-operator.metadata" (dict "root" . "name" (include "sorcha-operator.fullname" .) "namespace" .Release.Namespace) | nindent 2 }}
spec:
  maxUnavailable: {{ .Values.podDisruptionBudget.maxUnavailable }}
  # A pod that is not ready does not block a node drain.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels: {{- include "sorcha-operator.selector" . | nindent 6 }}
{{- end }}
