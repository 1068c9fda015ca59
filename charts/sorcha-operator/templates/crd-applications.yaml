{{- /* Written by `cargo xtask generate`: the definition as in crds/generated, for Helm. */}}
{{- if .Values.crds.install }}
{{- $installed := lookup "apiextensions.k8s.io/v1" "CustomResourceDefinition" "" "sorchaapplications.sorcha.org" }}
{{- $fields := dig "metadata" "annotations" "sorcha.org/spec-fields" "0" $installed | atoi | max 9 }}
# Made from crds/src by `sorcha-operator crd`; do not edit.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {{- include "sorcha-operator.metadata" (dict "root" . "name" "sorchaapplications.sorcha.org" "component" "definition" "annotations" (dict "helm.sh/resource-policy" "keep" "argocd.argoproj.io/sync-options" "Prune=false" "kustomize.toolkit.fluxcd.io/prune" "disabled" "sorcha.org/spec-fields" (toString $fields))) | nindent 2 }}
{{- if gt $fields 9 }}
spec: {{ toJson $installed.spec }}
{{- else }}
spec:
  group: sorcha.org
  names:
    categories:
    - sorcha
    kind: SorchaApplication
    plural: sorchaapplications
    shortNames:
    - sapp
    singular: sorchaapplication
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - description: The network that the application uses
      jsonPath: .spec.network.name
      name: Network
      type: string
    - description: Whether the application's pods can use the network
      jsonPath: .status.conditions[?(@.type=="Ready")].status
      name: Ready
      type: string
    - description: Why the application is ready or not
      jsonPath: .status.conditions[?(@.type=="Ready")].reason
      name: Reason
      type: string
    - description: The ConfigMap with the network's address and root certificate
      jsonPath: .status.configMap
      name: ConfigMap
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    - description: What is wrong, and what to do
      jsonPath: .status.conditions[?(@.type=="Ready")].message
      name: Message
      priority: 1
      type: string
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: >-
          A program in this namespace that uses a SorchaPeerNetwork, within what that
          network grants to the namespace.
        properties:
          spec:
            description: What the application asks for.
            properties:
              network:
                description: The `SorchaPeerNetwork` that the application uses.
                properties:
                  name:
                    description: The name of the network.
                    maxLength: 40
                    minLength: 1
                    pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                    type: string
                  namespace:
                    description: "The namespace of the network. Default: the application's namespace."
                    maxLength: 63
                    minLength: 1
                    nullable: true
                    pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                    type: string
                required:
                - name
                type: object
              pool:
                description: "The pool whose peers serve the application and store its cursors. If you move an application to another pool, it starts without cursors. Default: the default pool, `peers`."
                maxLength: 11
                minLength: 1
                nullable: true
                pattern: ^[a-z]([-a-z0-9]*[a-z])?$
                type: string
              read:
                description: "The registers that the application may read, in the same format as `write`. Permission to write does not include permission to read. Limits: at most 64 entries. Default: none."
                items:
                  maxLength: 128
                  minLength: 1
                  type: string
                maxItems: 64
                type: array
              serviceAccountName:
                description: >-
                  The ServiceAccount of the application's pods, in this namespace. Each
                  application of a pool needs its own.
                maxLength: 253
                minLength: 1
                pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                type: string
              submissionsPerSecond:
                description: "The maximum rate at which each peer accepts submissions from the application. Limits: 1 to 1000000 submissions per second. Default: the highest rate that the network grants to this namespace."
                format: int32
                maximum: 1000000.0
                minimum: 1.0
                nullable: true
                type: integer
              write:
                description: "The registers that the application may submit to. For a private register, give its full name, `<trust domain>/<name>`. A `*` in a name matches any text. Limits: at most 64 entries. Default: none."
                items:
                  maxLength: 128
                  minLength: 1
                  type: string
                maxItems: 64
                type: array
              writePrivate:
                description: "The private registers that the application may submit to, in the same format as `write`. The peer refuses the submission unless the register is private. Limits: at most 64 entries. Default: none."
                items:
                  maxLength: 128
                  minLength: 1
                  type: string
                maxItems: 64
                type: array
            required:
            - network
            - serviceAccountName
            type: object
          status:
            default:
              observedGeneration: -1
            description: The last known state of the application. Only the operator writes it.
            properties:
              applicationName:
                description: >-
                  The name by which the peers know the application. It appears in their metrics,
                  in their error messages and in the names of the application's cursors.
                maxLength: 63
                nullable: true
                type: string
              audience:
                description: The audience that the pods' projected ServiceAccount token must have.
                maxLength: 253
                nullable: true
                type: string
              conditions:
                description: >-
                  The condition `Ready`, and `Warnings` if a permission probably does not do what
                  you meant. For the reasons, see docs/operating/applications.md.
                items:
                  description: >-
                    Condition contains details for one aspect of the current state of this API
                    Resource.
                  properties:
                    lastTransitionTime:
                      description: >-
                        lastTransitionTime is the last time the condition transitioned from one status
                        to another. This should be when the underlying condition changed.  If that is not
                        known, then using the time when the API field changed is acceptable.
                      format: date-time
                      type: string
                    message:
                      description: >-
                        message is a human readable message indicating details about the transition.
                        This may be an empty string.
                      type: string
                    observedGeneration:
                      description: >-
                        observedGeneration represents the .metadata.generation that the condition was
                        set based upon. For instance, if .metadata.generation is currently 12, but the
                        .status.conditions[x].observedGeneration is 9, the condition is out of date with
                        respect to the current state of the instance.
                      format: int64
                      type: integer
                    reason:
                      description: >-
                        reason contains a programmatic identifier indicating the reason for the
                        condition's last transition. Producers of specific condition types may define expected
                        values and meanings for this field, and whether the values are considered a
                        guaranteed API. The value should be a CamelCase string. This field may not be empty.
                      type: string
                    status:
                      description: status of the condition, one of True, False, Unknown.
                      type: string
                    type:
                      description: type of condition in CamelCase or in foo.example.com/CamelCase.
                      type: string
                  required:
                  - lastTransitionTime
                  - message
                  - reason
                  - status
                  - type
                  type: object
                maxItems: 8
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              configMap:
                description: >-
                  The ConfigMap in this namespace with the variables `SORCHA_API`, `SORCHA_CA`
                  and `SORCHA_TOKEN_FILE`.
                maxLength: 253
                nullable: true
                type: string
              observedGeneration:
                description: >-
                  The `metadata.generation` that this status describes. It is -1 until the
                  operator has seen the application.
                format: int64
                nullable: true
                type: integer
              submissionsPerSecond:
                description: >-
                  The rate at which each peer accepts submissions from the application, if it is
                  limited.
                format: int32
                nullable: true
                type: integer
            type: object
        required:
        - spec
        title: SorchaApplication
        type: object
        x-kubernetes-validations:
        - message: "metadata.name must be 1 to 63 lower-case letters, digits and hyphens: the application's cursors are named after it."
          rule: >-
            size(self.metadata.name) <= 63 &&
            self.metadata.name.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?$')
    served: true
    storage: true
    subresources:
      status: {}
{{- end }}
{{- end }}
