{{- /* `helm test`: the operator's binary creates a network, passes a transaction through it and deletes it. `helm template` does not print
it: applying that output would run the test at once. */}}
{{- if include "sorcha-operator.hasCluster" . }}
{{- $name := printf "%s-smoke-test" (include "sorcha-operator.fullname" .) }}
{{- $namespace := include "sorcha-operator.smokeNamespace" . }}
{{- $hook := dict "helm.sh/hook" "test" "helm.sh/hook-weight" "-1" "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" }}
{{- $podHook := mergeOverwrite (deepCopy $hook) (dict "helm.sh/hook-weight" "0" "helm.sh/hook-output-log-policy" "hook-succeeded,hook-failed") }}
apiVersion: v1
kind: ServiceAccount
metadata: {{- include "sorcha-operator.metadata" (dict "root" . "name" $name "namespace" .Release.Namespace "component" "smoke-test" "annotations" $hook) | nindent 2 }}
automountServiceAccountToken: false
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {{- include "sorcha-operator.metadata" (dict "root" . "name" $name "namespace" $namespace "component" "smoke-test" "annotations" $hook) | nindent 2 }}
rules:
- apiGroups: [sorcha.org]
  resources: [sorchapeernetworks]
  verbs: [create, get, delete]
- apiGroups: [""]
  resources: [pods]
  verbs: [list]
# Used to reach the peers' local API, which listens only on loopback.
- apiGroups: [""]
  resources: [pods/portforward]
  verbs: [get, create]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {{- include "sorcha-operator.metadata" (dict "root" . "name" $name "namespace" $namespace "component" "smoke-test" "annotations" $hook) | nindent 2 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ $name }}
subjects:
- kind: ServiceAccount
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
---
apiVersion: v1
kind: Pod
metadata: {{- include "sorcha-operator.metadata" (dict "root" . "name" $name "namespace" .Release.Namespace "component" "smoke-test" "annotations" $podHook) | nindent 2 }}
spec:
  serviceAccountName: {{ $name }}
  automountServiceAccountToken: true
  enableServiceLinks: false
  restartPolicy: Never
  activeDeadlineSeconds: {{ add .Values.smokeTest.timeoutSeconds 60 }}
  {{- with .Values.imagePullSecrets }}
  imagePullSecrets: {{- toYaml . | nindent 2 }}
  {{- end }}
  {{- with include "sorcha-operator.podSecurityContext" . }}
  securityContext: {{- . | nindent 4 }}
  {{- end }}
  {{- with .Values.nodeSelector }}
  nodeSelector: {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- with .Values.tolerations }}
  tolerations: {{- toYaml . | nindent 2 }}
  {{- end }}
  containers:
  - name: smoke
    image: {{ include "sorcha-operator.image" (list . .Values.image) | quote }}
    imagePullPolicy: {{ .Values.image.pullPolicy }}
    args:
    - smoke
    - --namespace={{ $namespace }}
    {{- /* Must differ from the chart's names: the network gets a ServiceAccount of this name. */}}
    - --name={{ printf "smoke-%s" (include "sorcha-operator.fullname" .) | trunc 40 | trimSuffix "-" }}
    - --peers={{ .Values.smokeTest.peers }}
    - --storage-size={{ .Values.smokeTest.storageSize }}
    {{- with .Values.smokeTest.storageClassName }}
    - --storage-class={{ . }}
    {{- end }}
    - --deadline={{ .Values.smokeTest.timeoutSeconds }}
    {{- with .Values.resources }}
    resources: {{- toYaml . | nindent 6 }}
    {{- end }}
    {{- with .Values.containerSecurityContext }}
    securityContext: {{- toYaml . | nindent 6 }}
    {{- end }}
{{- end }}
