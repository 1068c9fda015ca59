{{/*
All permissions of the operator: exactly the calls that its code makes. The same rules are in the ClusterRole of
an installation for all namespaces and in the Role of each watched one.

Kubernetes cannot restrict `list` and `watch` to an object's metadata, nor to objects with a label: the operator watches
Secrets by metadata and label alone, and reads (`get`) only those of its own networks and
those that they name as `tokenSecret`; the rules have to allow more.
*/}}
{{- define "sorcha-operator.rules" -}}
# The networks. The operator writes only their status.
- apiGroups: [sorcha.org]
  resources: [sorchapeernetworks]
  verbs: [get, list, watch]
- apiGroups: [sorcha.org]
  resources: [sorchapeernetworks/status]
  verbs: [patch]
# The operator never makes this call. API servers with OwnerReferencesPermissionEnforcement require the permission to
# create an object that blocks the deletion of its owner, the network.
- apiGroups: [sorcha.org]
  resources: [sorchapeernetworks/finalizers]
  verbs: [update]
# The applications that teams declare. The operator writes only their status.
- apiGroups: [sorcha.org]
  resources: [sorchaapplications]
  verbs: [list, watch]
- apiGroups: [sorcha.org]
  resources: [sorchaapplications/status]
  verbs: [patch]
# The objects of a network, and the ConfigMap beside a declared application.
- apiGroups: [""]
  resources: [configmaps, secrets, serviceaccounts, services]
  verbs: [get, list, watch, create, patch, delete]
- apiGroups: [apps]
  resources: [statefulsets]
  verbs: [get, list, watch, create, patch, delete]
# The writer of a backup, where a manifest asks for one.
- apiGroups: [apps]
  resources: [deployments]
  verbs: [get, create, patch, delete]
- apiGroups: [networking.k8s.io]
  resources: [networkpolicies]
  verbs: [get, list, watch, create, patch, delete]
- apiGroups: [policy]
  resources: [poddisruptionbudgets]
  verbs: [get, list, watch, create, patch, delete]
- apiGroups: [monitoring.coreos.com]
  resources: [podmonitors]
  verbs: [get, list, watch, create, patch, delete]
# A route for each peer, where a manifest names a gateway.
- apiGroups: [gateway.networking.k8s.io]
  resources: [tlsroutes]
  verbs: [get, list, watch, create, patch, delete]
{{- if or .Values.rbac.storageClasses (not .Values.watchNamespaces) }}
# The operator checks that the gateway passes TLS through. An installer without cluster-wide permissions may be unable to grant this.
- apiGroups: [gateway.networking.k8s.io]
  resources: [gateways]
  verbs: [get]
{{- end }}
# Certificate authorities that an issuer of cert-manager signs, where a manifest names one.
- apiGroups: [cert-manager.io]
  resources: [certificaterequests]
  verbs: [get, create, delete]
# The operator deletes a pod to have its StatefulSet replace it, and reads a pod that requests a certificate. It annotates a
# pod so that the kubelet writes changed applications, or the roots of a backup, into it at once. It labels the pods
# that are complete copies, for the disruption budgets.
- apiGroups: [""]
  resources: [pods]
  verbs: [get, list, watch, patch, delete]
# The operator expands and annotates volume claims, and confirms that one is gone before it forgets the peer. The
# StatefulSet's retention policy decides whether they are deleted.
- apiGroups: [""]
  resources: [persistentvolumeclaims]
  verbs: [get, list, watch, patch]
# Events explain why a StatefulSet creates no pods, a pod does not start or a volume does not bind.
- apiGroups: [""]
  resources: [events]
  verbs: [list]
- apiGroups: [events.k8s.io]
  resources: [events]
  verbs: [create, patch]
{{- end -}}

{{/* The Lease of the election, in the operator's own namespace. */}}
{{- define "sorcha-operator.leaseRules" -}}
- apiGroups: [coordination.k8s.io]
  resources: [leases]
  verbs: [get, create, update]
{{- end -}}

{{/*
Authenticates a pod that requests a certificate. A namespaced operator does not need this: it verifies tokens with the
keys that the API server publishes to every account.
*/}}
{{- define "sorcha-operator.tokenRules" -}}
- apiGroups: [authentication.k8s.io]
  resources: [tokenreviews]
  verbs: [create]
{{- end -}}

{{/* StorageClasses are cluster-scoped. */}}
{{- define "sorcha-operator.storageClassRules" -}}
- apiGroups: [storage.k8s.io]
  resources: [storageclasses]
  verbs: [get]
{{- end -}}

{{/* Nodes and volumes are cluster-scoped. Without these rules, the status says less about nodes, and no peer is moved. */}}
{{- define "sorcha-operator.nodeRules" -}}
# Which nodes are cordoned, unreachable, gone or free.
- apiGroups: [""]
  resources: [nodes]
  verbs: [list, watch]
# Whether a peer's volume is a local disk, or can move to another node.
- apiGroups: [""]
  resources: [persistentvolumes]
  verbs: [get]
{{- end -}}
