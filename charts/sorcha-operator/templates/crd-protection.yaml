{{- /*
Kubernetes drops a field from every network when the CRD no longer has it. crds.yaml keeps a newer CRD, but `helm rollback` renders
nothing, and Argo CD renders without a cluster. These policies cover both: the mutating one keeps the newer CRD, and in a cluster
without mutating policies the validating one refuses the older CRD. A CRD without the annotation always passes.
*/}}
{{- if and .Values.crds.install .Values.crds.protect }}
{{- $name := printf "%s-crd" (include "sorcha-operator.clusterName" .) }}
{{- $metadata := include "sorcha-operator.metadata" (dict "root" . "name" $name "component" "definition") }}
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {{- $metadata | nindent 2 }}
spec:
  {{- include "sorcha-operator.crdUpdates" . | nindent 2 }}
  validations:
  - expression: "!variables.dropsFields"
    message: >-
      This CRD is older than the installed one, and would delete fields from your networks. To go back, run helm upgrade with the
      earlier chart, which keeps the installed CRD. With other tools, set crds.install=false.
      See docs/operating/install-operator.md#roll-back-the-operator.
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: {{- $metadata | nindent 2 }}
spec:
  policyName: {{ $name }}
  validationActions: [Deny]
{{- if .Capabilities.APIVersions.Has "admissionregistration.k8s.io/v1/MutatingAdmissionPolicy" }}
---
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingAdmissionPolicy
metadata: {{- $metadata | nindent 2 }}
spec:
  {{- include "sorcha-operator.crdUpdates" . | nindent 2 }}
  reinvocationPolicy: Never
  # The condition is not in matchConditions: after those, Kubernetes 1.37 cannot turn a part of oldObject into JSON.
  mutations:
  - patchType: JSONPatch
    jsonPatch:
      expression: |
        variables.dropsFields ? [
          JSONPatch{op: 'replace', path: '/spec/versions', value: oldObject.spec.versions},
          JSONPatch{op: 'replace', path: '/metadata/annotations/sorcha.org~1spec-fields', value: string(variables.installed)}
        ] : []
---
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingAdmissionPolicyBinding
metadata: {{- $metadata | nindent 2 }}
spec:
  policyName: {{ $name }}
{{- end }}
{{- end }}
