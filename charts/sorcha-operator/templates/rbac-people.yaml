{{- /* User permissions for networks and applications, aggregated into the built-in namespace roles. */}}
{{- if .Values.rbac.aggregate }}
{{- $clusterName := include "sorcha-operator.clusterName" . }}
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {{- include "sorcha-operator.metadata" (dict "root" . "name" (printf "%s-edit" $clusterName) "component" "people" "labels" (dict "rbac.authorization.k8s.io/aggregate-to-admin" "true" "rbac.authorization.k8s.io/aggregate-to-edit" "true")) | nindent 2 }}
rules:
- apiGroups: [sorcha.org]
  resources: [sorchaapplications, sorchapeernetworks, sorchapeernetworks/scale]
  verbs: [create, delete, deletecollection, patch, update]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {{- include "sorcha-operator.metadata" (dict "root" . "name" (printf "%s-view" $clusterName) "component" "people" "labels" (dict "rbac.authorization.k8s.io/aggregate-to-admin" "true" "rbac.authorization.k8s.io/aggregate-to-edit" "true" "rbac.authorization.k8s.io/aggregate-to-view" "true")) | nindent 2 }}
rules:
- apiGroups: [sorcha.org]
  resources: [sorchaapplications, sorchaapplications/status, sorchapeernetworks, sorchapeernetworks/scale, sorchapeernetworks/status]
  verbs: [get, list, watch]
{{- end }}
