{{- if .Values.serviceAccount.create }}
apiVersion: v1
kind: ServiceAccount
metadata: {{- include "sorcha-operator.metadata" (dict "root" . "name" (include "sorcha-operator.serviceAccount" .) "namespace" .Release.Namespace "annotations" .Values.serviceAccount.annotations) | nindent 2 }}
# Pods that need the token mount it explicitly.
automountServiceAccountToken: false
{{- end }}
