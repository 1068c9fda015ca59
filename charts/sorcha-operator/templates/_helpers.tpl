{{/* Names, labels and cluster-dependent values. The chart defines them only here. */}}

{{/*
Not empty if a cluster is reachable, as in `helm install`. `helm template` alone knows groups without their kinds, and assumes a
version of Kubernetes that is as old as Helm.
*/}}
{{- define "sorcha-operator.hasCluster" -}}
{{- if .Capabilities.APIVersions.Has "apps/v1/Deployment" }}true{{ end -}}
{{- end -}}

{{/*
Rejects Kubernetes older than the oldest version tested with the CRD and objects. Replaces kubeVersion in Chart.yaml, with
which `helm template` of an older Helm would fail too.
*/}}
{{- define "sorcha-operator.requireKubernetes" -}}
{{- $version := .Capabilities.KubeVersion.Version -}}
{{- $isAssumed := and (not (include "sorcha-operator.hasCluster" .)) (regexMatch "^v1\\.[0-9]+\\.0$" $version) -}}
{{- if and (not $isAssumed) (semverCompare "<1.33.0-0" $version) -}}
{{- fail (printf "Kubernetes %s is too old for this chart: it needs 1.33 or later" $version) -}}
{{- end -}}
{{- end -}}

{{/* The pods' security context. OpenShift gives each namespace ids of its own, and refuses pods that name others. */}}
{{- define "sorcha-operator.podSecurityContext" -}}
{{- $context := default dict .Values.podSecurityContext -}}
{{- if .Capabilities.APIVersions.Has "security.openshift.io/v1" -}}
{{- range $id := list "runAsUser" "runAsGroup" -}}
{{- if eq (int (get $context $id)) 65532 }}{{ $context = omit $context $id }}{{ end -}}
{{- end -}}
{{- end -}}
{{- with $context }}{{ toYaml . }}{{ end -}}
{{- end -}}

{{- define "sorcha-operator.name" -}}
{{- default .Chart.Name .Values.nameOverride | trunc 63 | trimSuffix "-" -}}
{{- end -}}

{{/* 52 characters, so that "-metrics" and "-smoke-test" fit after it in the 63 of a DNS label. */}}
{{- define "sorcha-operator.fullname" -}}
{{- if .Values.fullnameOverride -}}
{{- .Values.fullnameOverride | trunc 52 | trimSuffix "-" -}}
{{- else if contains (include "sorcha-operator.name" .) .Release.Name -}}
{{- .Release.Name | trunc 52 | trimSuffix "-" -}}
{{- else -}}
{{- printf "%s-%s" .Release.Name (include "sorcha-operator.name" .) | trunc 52 | trimSuffix "-" -}}
{{- end -}}
{{- end -}}

{{/* Name of cluster-scoped objects: releases of the same name in two namespaces do not collide. */}}
{{- define "sorcha-operator.clusterName" -}}
{{- printf "%s-%s" .Release.Namespace (include "sorcha-operator.fullname" .) -}}
{{- end -}}

{{/* Selector labels of the operator's pods. Do not change: a Deployment's selector is immutable. */}}
{{- define "sorcha-operator.selector" -}}
app.kubernetes.io/name: {{ include "sorcha-operator.name" . }}
app.kubernetes.io/instance: {{ .Release.Name }}
app.kubernetes.io/component: operator
{{- end -}}

{{/* Labels of every object. Called with (list <root> <component>). */}}
{{- define "sorcha-operator.labels" -}}
{{- $root := index . 0 -}}
{{- $own := dict
  "app.kubernetes.io/name" (include "sorcha-operator.name" $root)
  "app.kubernetes.io/instance" $root.Release.Name
  "app.kubernetes.io/component" (index . 1)
  "app.kubernetes.io/part-of" "sorcha"
  "app.kubernetes.io/version" $root.Chart.AppVersion
  "app.kubernetes.io/managed-by" $root.Release.Service
  "helm.sh/chart" (printf "%s-%s" $root.Chart.Name $root.Chart.Version | replace "+" "_" | trunc 63 | trimSuffix "-") -}}
{{- toYaml (mergeOverwrite (deepCopy $root.Values.commonLabels) $own) -}}
{{- end -}}

{{/* Name, namespace, labels and annotations of an object. Called with
(dict "root" $ "name" <name> "namespace" <or none> "component" <or operator> "labels" <or none> "annotations" <or none>).
*/}}
{{- define "sorcha-operator.metadata" -}}
{{- $labels := mergeOverwrite (dict) (default dict .labels) (include "sorcha-operator.labels" (list .root (default "operator" .component)) | fromYaml) -}}
{{- $metadata := dict "name" .name "labels" $labels -}}
{{- with .namespace }}{{ $_ := set $metadata "namespace" . }}{{ end -}}
{{- with mergeOverwrite (dict) .root.Values.commonAnnotations (default dict .annotations) }}{{ $_ := set $metadata "annotations" . }}{{ end -}}
{{- toYaml $metadata -}}
{{- end -}}

{{- define "sorcha-operator.serviceAccount" -}}
{{- if .Values.serviceAccount.create -}}
{{- default (include "sorcha-operator.fullname" .) .Values.serviceAccount.name -}}
{{- else -}}
{{- default "default" .Values.serviceAccount.name -}}
{{- end -}}
{{- end -}}

{{/* An image. Called with (list <root> <values of the image>). */}}
{{- define "sorcha-operator.image" -}}
{{- $root := index . 0 -}}
{{- with index . 1 -}}
{{- if .digest -}}
{{- printf "%s@%s" .repository .digest -}}
{{- else -}}
{{- printf "%s:%s" .repository (default $root.Chart.AppVersion .tag) -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{/* Where `helm test` makes its network. */}}
{{- define "sorcha-operator.smokeNamespace" -}}
{{- if .Values.watchNamespaces -}}
{{- first .Values.watchNamespaces -}}
{{- else -}}
{{- .Release.Namespace -}}
{{- end -}}
{{- end -}}

{{/* What both policies of crd-protection.yaml match, and how they compare the incoming CRD with the installed one. */}}
{{- define "sorcha-operator.crdUpdates" -}}
failurePolicy: Ignore
matchConstraints:
  {{- /* These defaults and `scope` are written out, because Argo CD up to 3.4 takes them for a difference in a mutating policy. */}}
  matchPolicy: Equivalent
  namespaceSelector: {}
  objectSelector: {}
  resourceRules:
  - apiGroups: [apiextensions.k8s.io]
    apiVersions: [v1]
    operations: [UPDATE]
    resources: [customresourcedefinitions]
    resourceNames: [sorchaapplications.sorcha.org, sorchapeernetworks.sorcha.org]
    scope: "*"
variables:
- name: installed
  expression: "int(oldObject.metadata.?annotations[?'sorcha.org/spec-fields'].orValue('0'))"
- name: incoming
  expression: "int(object.metadata.?annotations[?'sorcha.org/spec-fields'].orValue('0'))"
- name: dropsFields
  expression: "0 < variables.incoming && variables.incoming < variables.installed"
{{- end -}}
