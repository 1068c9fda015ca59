{{- /* Written by `cargo xtask generate`: the definition as in crds/generated, for Helm. */}}
{{- if .Values.crds.install }}
{{- $installed := lookup "apiextensions.k8s.io/v1" "CustomResourceDefinition" "" "sorchapeernetworks.sorcha.org" }}
{{- $fields := dig "metadata" "annotations" "sorcha.org/spec-fields" "0" $installed | atoi | max 229 }}
# Made from crds/src by `sorcha-operator crd`; do not edit.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {{- include "sorcha-operator.metadata" (dict "root" . "name" "sorchapeernetworks.sorcha.org" "component" "definition" "annotations" (dict "helm.sh/resource-policy" "keep" "argocd.argoproj.io/sync-options" "Prune=false" "kustomize.toolkit.fluxcd.io/prune" "disabled" "sorcha.org/spec-fields" (toString $fields))) | nindent 2 }}
{{- if gt $fields 229 }}
spec: {{ toJson $installed.spec }}
{{- else }}
spec:
  group: sorcha.org
  names:
    categories:
    - sorcha
    kind: SorchaPeerNetwork
    plural: sorchapeernetworks
    shortNames:
    - spn
    singular: sorchapeernetwork
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - description: Whether the network does what the manifest asks for
      jsonPath: .status.conditions[?(@.type=="Ready")].status
      name: Ready
      type: string
    - description: Peers that exist, in all pools
      jsonPath: .status.peers
      name: Peers
      type: integer
    - description: Peers that are ready, in all pools
      jsonPath: .status.peersReady
      name: Up
      type: integer
    - description: Whether the peers reach one another
      jsonPath: .status.conditions[?(@.type=="Linked")].status
      name: Linked
      type: string
    - description: Network id, where it is not the manifest's name
      jsonPath: .spec.networkId
      name: Network
      priority: 1
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    - description: Whether the network is working or failing
      jsonPath: .status.health
      name: Health
      type: string
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: "A network of Sorcha peers: processes that pass transactions to one another without a central server."
        properties:
          spec:
            description: The desired state of the network.
            properties:
              applicationGrants:
                description: "Lets teams declare their own applications, as `SorchaApplication` objects in their namespaces. Each entry says what some namespaces may ask for. The first grant of a pool without applications restarts the peers in that pool. Later changes apply within seconds, and lock out the applications that no longer fit. See docs/operating/applications.md. Limits: at most 128 entries. Default: no namespace may declare an application."
                items:
                  description: What the applications of some namespaces may ask for.
                  properties:
                    applicationsMax:
                      description: "The maximum number of applications in each namespace. If several grants of a namespace set this field, the highest value counts. Limits: 1 to 1000 applications. Default: 10."
                      format: int32
                      maximum: 1000.0
                      minimum: 1.0
                      nullable: true
                      type: integer
                    namespaces:
                      description: "The namespaces that get this grant. A `*` in a name matches any text. Limits: 1 to 128 entries."
                      items:
                        maxLength: 63
                        minLength: 1
                        pattern: ^[-a-z0-9*]+$
                        type: string
                      maxItems: 128
                      minItems: 1
                      type: array
                    pool:
                      description: "The pool whose peers serve these applications. Default: the default pool, `peers`."
                      maxLength: 11
                      minLength: 1
                      nullable: true
                      pattern: ^[a-z]([-a-z0-9]*[a-z])?$
                      type: string
                    read:
                      description: "The registers that an application may list in its `read`, in the same format as `write`. Limits: at most 64 entries. Default: none."
                      items:
                        maxLength: 128
                        minLength: 1
                        type: string
                      maxItems: 64
                      type: array
                    submissionsPerSecond:
                      description: "The highest `submissionsPerSecond` that an application may ask for. An application that names no rate gets this one. If several grants of a namespace set this field, the highest value counts. Limits: 1 to 1000000 submissions per second. Default: no limit."
                      format: int32
                      maximum: 1000000.0
                      minimum: 1.0
                      nullable: true
                      type: integer
                    write:
                      description: "The registers that an application may list in its `write` or `writePrivate`. A `*` in a name matches any text, and `{namespace}` stands for the application's namespace. Limits: at most 64 entries. Default: none."
                      items:
                        maxLength: 128
                        minLength: 1
                        type: string
                      maxItems: 64
                      type: array
                    writePrivate:
                      description: "The registers that an application may list only in its `writePrivate`, in the same format as `write`. Limits: at most 64 entries. Default: none."
                      items:
                        maxLength: 128
                        minLength: 1
                        type: string
                      maxItems: 64
                      type: array
                  required:
                  - namespaces
                  type: object
                maxItems: 128
                type: array
              applications:
                description: "The applications that connect to the peers over TLS from other pods or machines. Each entry gives an application its identity and permissions. Adding the first application to a pool restarts the peers in that pool. Later changes apply within seconds, without a restart. Limits: at most 128 entries. Default: none."
                items:
                  description: A program that uses the network.
                  properties:
                    name:
                      description: "The name of the application. It appears in metrics, in error messages and in the names of the application's cursors. If you rename an application, it starts without cursors. Limits: 1 to 63 lower-case letters, digits and hyphens."
                      maxLength: 63
                      minLength: 1
                      pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                      type: string
                    pool:
                      description: "The pool whose peers serve the application and store its cursors. If you move an application to another pool, it starts without cursors. Default: the default pool, `peers`."
                      maxLength: 11
                      minLength: 1
                      nullable: true
                      pattern: ^[a-z]([-a-z0-9]*[a-z])?$
                      type: string
                    read:
                      description: "The registers that the application may read. For a private register, give its full name, `<trust domain>/<name>`. A `*` in a name matches any text. Permission to write does not include permission to read. Limits: at most 64 entries. Default: none."
                      items:
                        maxLength: 128
                        minLength: 1
                        type: string
                      maxItems: 64
                      type: array
                    serviceAccount:
                      description: "The ServiceAccount of the application's pods, for an application in this cluster. The pods authenticate with a projected ServiceAccount token. Set either `serviceAccount` or `tokenSecret`. Default: none."
                      nullable: true
                      properties:
                        name:
                          description: The name of the ServiceAccount.
                          maxLength: 253
                          minLength: 1
                          pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                          type: string
                        namespace:
                          description: "The namespace of the ServiceAccount. Default: the network's namespace."
                          maxLength: 63
                          minLength: 1
                          nullable: true
                          pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                          type: string
                      required:
                      - name
                      type: object
                    submissionsPerSecond:
                      description: "The maximum rate at which each peer accepts submissions from the application. Limits: 1 to 1000000 submissions per second. Default: no limit."
                      format: int32
                      maximum: 1000000.0
                      minimum: 1.0
                      nullable: true
                      type: integer
                    tokenSecret:
                      description: "The name of a Secret that contains the application's token under the key `token`. The Secret must be in the network's namespace. Use this field instead of `serviceAccount` for an application outside the cluster. While you replace the token, peers also accept a token under the key `next-token`. Default: none."
                      maxLength: 253
                      minLength: 1
                      nullable: true
                      pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                      type: string
                    write:
                      description: "The registers that the application may submit to. For a private register, give its full name, `<trust domain>/<name>`. A `*` in a name matches any text. Limits: at most 64 entries. Default: none."
                      items:
                        maxLength: 128
                        minLength: 1
                        type: string
                      maxItems: 64
                      type: array
                    writePrivate:
                      description: "The private registers that the application may submit to, in the same format as `write`. The peer refuses the submission unless the register is private. Use this field to prevent the application from publishing private data to all peers by mistake. Limits: at most 64 entries. Default: none."
                      items:
                        maxLength: 128
                        minLength: 1
                        type: string
                      maxItems: 64
                      type: array
                  required:
                  - name
                  type: object
                  x-kubernetes-validations:
                  - message: >-
                      give either serviceAccount, for pods of this cluster, or tokenSecret, for other
                      callers.
                    rule: has(self.serviceAccount) != has(self.tokenSecret)
                maxItems: 128
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
              backup:
                description: "Continuously backs up one peer to an S3 bucket or a volume. You can also restore a network from that backup. Changing this field does not restart any peer. Default: no backup."
                nullable: true
                properties:
                  claimName:
                    description: "The name of a PersistentVolumeClaim to back up to, in the network's namespace. The backup is written to a directory named after the network id. Set either `to` or `claimName`. Default: none."
                    maxLength: 253
                    minLength: 1
                    nullable: true
                    pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                    type: string
                  credentialsSecret:
                    description: "The name of a Secret with the credentials for the bucket, in the network's namespace. It must contain `AWS_ACCESS_KEY_ID` and `AWS_SECRET_ACCESS_KEY`. It may also contain `AWS_REGION`, `AWS_ENDPOINT_URL`, and the S3 server's root certificate as `ca.crt`. A backup to a bucket needs this field or `serviceAccountName`. Default: none."
                    maxLength: 253
                    minLength: 1
                    nullable: true
                    pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                    type: string
                  erasureDelay:
                    default: 7d
                    description: "How long the backup keeps the body of an erased transaction. The time starts when the backup records the erasure. Limits: 1s to 8760h. Default: 7d."
                    maxLength: 40
                    minLength: 1
                    pattern: >-
                      ^([0-9]{1,9}|([0-9]{1,9}([.][0-9]{1,9})?
                      ?(y|yrs?|years?|mos?|months?|w|wks?|weeks?|d|days?|h|hrs?|hours?|m|mins?|minutes?|s|secs?|seconds?|ms|msecs?|milliseconds?)(, ?| )?)+)$
                    type: string
                    x-kubernetes-validations:
                    - message: spec.backup.erasureDelay must be between 1s and 8760h.
                      rule: "self.matches('^[0-9]{1,9}d?$') ? int(self.replace('d', '')) * (self.endsWith('d') ? 86400 : 1) >= 1 && int(self.replace('d', '')) * (self.endsWith('d') ? 86400 : 1) <= 31536000 : self != '' && self.matches('^([0-9]{1,6}h)?([0-9]{1,7}m)?([0-9]{1,9}s)?([0-9]{1,9}ms)?$') ? duration(self) >= duration('1s') && duration(self) <= duration('8760h') : self.matches('^([0-9]{1,9}|([0-9]{1,9}([.][0-9]{1,9})? ?(y|yrs?|years?|mos?|months?|w|wks?|weeks?|d|days?|h|hrs?|hours?|m|mins?|minutes?|s|secs?|seconds?|ms|msecs?|milliseconds?)(, ?| )?)+)$') && !self.matches('^[0-9]+(d|h|m|s|ms)$')"
                  every:
                    default: 1m
                    description: "The interval between backup runs. Each run copies only what has changed. Limits: 1s to 24h. Default: 1m."
                    maxLength: 40
                    minLength: 1
                    pattern: >-
                      ^([0-9]{1,9}|([0-9]{1,9}([.][0-9]{1,9})?
                      ?(y|yrs?|years?|mos?|months?|w|wks?|weeks?|d|days?|h|hrs?|hours?|m|mins?|minutes?|s|secs?|seconds?|ms|msecs?|milliseconds?)(, ?| )?)+)$
                    type: string
                    x-kubernetes-validations:
                    - message: spec.backup.every must be between 1s and 24h.
                      rule: "self.matches('^[0-9]{1,9}d?$') ? int(self.replace('d', '')) * (self.endsWith('d') ? 86400 : 1) >= 1 && int(self.replace('d', '')) * (self.endsWith('d') ? 86400 : 1) <= 86400 : self != '' && self.matches('^([0-9]{1,6}h)?([0-9]{1,7}m)?([0-9]{1,9}s)?([0-9]{1,9}ms)?$') ? duration(self) >= duration('1s') && duration(self) <= duration('24h') : self.matches('^([0-9]{1,9}|([0-9]{1,9}([.][0-9]{1,9})? ?(y|yrs?|years?|mos?|months?|w|wks?|weeks?|d|days?|h|hrs?|hours?|m|mins?|minutes?|s|secs?|seconds?|ms|msecs?|milliseconds?)(, ?| )?)+)$') && !self.matches('^[0-9]+(d|h|m|s|ms)$')"
                  keySecret:
                    description: "The name of a Secret with the key that encrypts the backup, in the network's namespace. Its entry `backup.key` must contain the output of `sorcha-peer backup key`. Keep a copy outside the cluster, because you cannot restore the backup without the key. A backup needs this field or `unencrypted`. Default: none."
                    maxLength: 253
                    minLength: 1
                    nullable: true
                    pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                    type: string
                  peer:
                    description: "The name of the peer to back up. The backup contains only the registers that this peer stores. If the peer is unavailable for five minutes, the operator switches to another peer that stores the same registers. Default: the first peer in the default pool."
                    maxLength: 63
                    minLength: 1
                    nullable: true
                    pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                    type: string
                  resources:
                    description: "CPU and memory for the backup pod. Default: requests of 50m CPU and 128Mi memory, and no limits."
                    nullable: true
                    properties:
                      limits:
                        description: "The maximum resources that the container may use. Default: no limits."
                        nullable: true
                        properties:
                          cpu:
                            description: "CPU, in cores. For example, `500m` is half a core. Default: 50m in `requests`, and none in `limits`."
                            maxLength: 24
                            minimum: 0.0
                            nullable: true
                            pattern: ^[0-9]{1,15}(\.[0-9]{1,3})?(m|k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei|[eE][0-9]{1,2})?$
                            x-kubernetes-int-or-string: true
                          ephemeral-storage:
                            description: "Temporary space on the node's disk, in bytes. The container's logs count towards it. Default: none."
                            maxLength: 24
                            minimum: 0.0
                            nullable: true
                            pattern: ^[0-9]{1,15}(\.[0-9]{1,3})?(m|k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei|[eE][0-9]{1,2})?$
                            x-kubernetes-int-or-string: true
                          memory:
                            description: "Memory, in bytes. Default: 128Mi in `requests`, and none in `limits`."
                            maxLength: 24
                            minimum: 0.0
                            nullable: true
                            pattern: ^[0-9]{1,15}(\.[0-9]{1,3})?(m|k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei|[eE][0-9]{1,2})?$
                            x-kubernetes-int-or-string: true
                        type: object
                      requests:
                        description: "The resources that Kubernetes reserves for the container. A request must not exceed its limit. If you set a limit below the default request, the operator lowers the request to match. Default: 50m CPU and 128Mi memory."
                        nullable: true
                        properties:
                          cpu:
                            description: "CPU, in cores. For example, `500m` is half a core. Default: 50m in `requests`, and none in `limits`."
                            maxLength: 24
                            minimum: 0.0
                            nullable: true
                            pattern: ^[0-9]{1,15}(\.[0-9]{1,3})?(m|k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei|[eE][0-9]{1,2})?$
                            x-kubernetes-int-or-string: true
                          ephemeral-storage:
                            description: "Temporary space on the node's disk, in bytes. The container's logs count towards it. Default: none."
                            maxLength: 24
                            minimum: 0.0
                            nullable: true
                            pattern: ^[0-9]{1,15}(\.[0-9]{1,3})?(m|k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei|[eE][0-9]{1,2})?$
                            x-kubernetes-int-or-string: true
                          memory:
                            description: "Memory, in bytes. Default: 128Mi in `requests`, and none in `limits`."
                            maxLength: 24
                            minimum: 0.0
                            nullable: true
                            pattern: ^[0-9]{1,15}(\.[0-9]{1,3})?(m|k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei|[eE][0-9]{1,2})?$
                            x-kubernetes-int-or-string: true
                        type: object
                    type: object
                    x-kubernetes-validations:
                    - message: resources.requests.cpu must not be above resources.limits.cpu.
                      rule: "!has(self.requests) || !has(self.limits) || !has(self.requests.cpu) || !has(self.limits.cpu) || quantity(string(self.requests.cpu)).compareTo(quantity(string(self.limits.cpu))) <= 0"
                    - message: resources.requests.memory must not be above resources.limits.memory.
                      rule: "!has(self.requests) || !has(self.limits) || !has(self.requests.memory) || !has(self.limits.memory) || quantity(string(self.requests.memory)).compareTo(quantity(string(self.limits.memory))) <= 0"
                    - message: >-
                        resources.requests.ephemeral-storage must not be above
                        resources.limits.ephemeral-storage.
                      rule: "!has(self.requests) || !has(self.limits) || !has(self.requests.ephemeral__dash__storage) || !has(self.limits.ephemeral__dash__storage) || quantity(string(self.requests.ephemeral__dash__storage)).compareTo(quantity(string(self.limits.ephemeral__dash__storage))) <= 0"
                  restore:
                    description: "Restores the existing backup into the network before new backup runs begin. Write `restore: {}` to restore everything. Remove this field when the restore has finished. Otherwise, the restore runs again if the backed-up peer gets a new volume, or if another peer takes its place. Changing the restore options also starts a new restore. Default: nothing is restored."
                    nullable: true
                    properties:
                      credentialsSecret:
                        description: "The name of a Secret with the credentials for the bucket in `from`, in the network's namespace. Read-only credentials are enough. Default: the Secret in `spec.backup.credentialsSecret`."
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                        type: string
                      cursors:
                        default: true
                        description: "If true, the restore includes the positions of cursors. If false, applications receive the restored transactions again. Default: true."
                        type: boolean
                      from:
                        description: "The S3 bucket to restore from, as `s3://BUCKET/PREFIX`. The restore only reads this location, so use this field to fill a test network from your production backup. Default: the location that the network backs up to."
                        maxLength: 500
                        minLength: 1
                        nullable: true
                        type: string
                      ignoreRevocations:
                        default: false
                        description: "If true, the restore includes transactions from peers that the backup records as revoked. The entries in `spec.revoked` still apply. Default: false."
                        type: boolean
                      includeCopies:
                        default: false
                        description: "If true, the restore includes what another network with the same names wrote while the backed-up network was running. Default: false."
                        type: boolean
                      includeExpired:
                        default: false
                        description: "If true, the restore includes transactions that retention had deleted, provided that the current retention settings would keep them. Default: false."
                        type: boolean
                      keySecret:
                        description: "The name of a Secret whose entry `backup.key` decrypts the backup in `from`, in the network's namespace. Default: the Secret in `spec.backup.keySecret`."
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                        type: string
                      registers:
                        description: "Restores only these registers. Limits: at most 256 entries. Default: all registers."
                        items:
                          maxLength: 128
                          minLength: 1
                          type: string
                        maxItems: 256
                        type: array
                      skipSeries:
                        description: "Leaves out these series, such as one that a test network wrote. A series is the backup of one peer's disk. Limits: at most 32 entries. Default: none."
                        items:
                          maxLength: 128
                          minLength: 1
                          type: string
                        maxItems: 32
                        type: array
                      trustRoots:
                        description: "The SHA-256 fingerprints of root certificates in the backup that you want the network to trust. For example, if you have lost a cluster, list the fingerprint of that cluster's root certificate. Peers use these roots only to verify transactions, never to authenticate connections. The roots stay trusted after you remove this field. While this list is empty, a restore that finds an unknown root waits for you to list it. Limits: at most 32 entries. Default: none."
                        items:
                          maxLength: 128
                          minLength: 1
                          type: string
                        maxItems: 32
                        type: array
                      until:
                        description: "Restores only the transactions that were published up to this time. Use RFC 3339 format, including the time zone. Member removals and erasures that happened after this time still apply. Default: no time limit."
                        maxLength: 40
                        minLength: 1
                        nullable: true
                        type: string
                    type: object
                  retention:
                    description: "How long the backup keeps a transaction after the peer has deleted it. Limits: 1m to 87600h. Default: forever."
                    maxLength: 40
                    minLength: 1
                    nullable: true
                    pattern: >-
                      ^([0-9]{1,9}|([0-9]{1,9}([.][0-9]{1,9})?
                      ?(y|yrs?|years?|mos?|months?|w|wks?|weeks?|d|days?|h|hrs?|hours?|m|mins?|minutes?|s|secs?|seconds?|ms|msecs?|milliseconds?)(, ?| )?)+)$
                    type: string
                    x-kubernetes-validations:
                    - message: spec.backup.retention must be between 1m and 87600h.
                      rule: "self.matches('^[0-9]{1,9}d?$') ? int(self.replace('d', '')) * (self.endsWith('d') ? 86400 : 1) >= 60 && int(self.replace('d', '')) * (self.endsWith('d') ? 86400 : 1) <= 315360000 : self != '' && self.matches('^([0-9]{1,6}h)?([0-9]{1,7}m)?([0-9]{1,9}s)?([0-9]{1,9}ms)?$') ? duration(self) >= duration('1m') && duration(self) <= duration('87600h') : self.matches('^([0-9]{1,9}|([0-9]{1,9}([.][0-9]{1,9})? ?(y|yrs?|years?|mos?|months?|w|wks?|weeks?|d|days?|h|hrs?|hours?|m|mins?|minutes?|s|secs?|seconds?|ms|msecs?|milliseconds?)(, ?| )?)+)$') && !self.matches('^[0-9]+(d|h|m|s|ms)$')"
                  serviceAccountName:
                    description: "The ServiceAccount of the backup pod. Use it to give the pod access to the bucket through a cloud role, such as an AWS IAM role for service accounts (IRSA). Default: the ServiceAccount of the peers."
                    maxLength: 253
                    minLength: 1
                    nullable: true
                    pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                    type: string
                  to:
                    description: "The S3 bucket to back up to, as `s3://BUCKET/PREFIX`. Set either `to` or `claimName`. To restore without backing up, omit both and set `restore.from`. Default: none."
                    maxLength: 500
                    minLength: 1
                    nullable: true
                    type: string
                  unencrypted:
                    description: "If true, the backup may be written without `keySecret`. Anyone who can read such a backup can read all transactions, including those of private registers. Default: false."
                    type: boolean
                type: object
                x-kubernetes-validations:
                - message: >-
                    give either spec.backup.to, for a bucket, or spec.backup.claimName, for a
                    volume. To restore without backing up, give only spec.backup.restore.from.
                  rule: "has(self.to) ? !has(self.claimName) : (has(self.claimName) || (has(self.restore) && has(self.restore.from)))"
              bans:
                description: "The peers and IP addresses that may not connect to your peers. An entry is a peer name, a peer's SPIFFE URI, an IP address, or a CIDR range such as `10.0.0.0/8`. For a partner's peer, use the SPIFFE URI. A ban applies within seconds, without a restart. Transactions of a banned peer can still arrive through other peers. To refuse those too, use `spec.revoked`. Limits: at most 256 entries. Default: none."
                items:
                  maxLength: 600
                  minLength: 1
                  pattern: ^[a-z0-9A-F:][-a-z0-9A-F._:/]*$
                  type: string
                maxItems: 256
                type: array
                x-kubernetes-list-type: set
              bootstrap:
                default: {}
                description: "Peers outside this manifest that your peers contact in order to join the network. Default: none."
                properties:
                  addresses:
                    description: "The addresses of the peers to contact, as `host:port`. The host is a DNS name, an IPv4 address, or an IPv6 address in brackets. You can also give the name of a DNS SRV record, such as `_sorcha._tcp.example.org`. Names are resolved again for every connection attempt. Limits: at most 64 entries. Default: none."
                    items:
                      maxLength: 261
                      minLength: 3
                      pattern: >-
                        ^((\[[0-9A-Fa-f:.]{2,45}\]|[A-Za-z0-9]([-A-Za-z0-9.]*[A-Za-z0-9])?):([1-9][0-9]{0,3}|[1-5][0-9]{4}|6[0-4][0-9]{3}|65[0-4][0-9]{2}|655[0-2][0-9]|6553[0-5])|_[A-Za-z0-9][-A-Za-z0-9]{0,61}\._tcp\.[A-Za-z0-9]([-A-Za-z0-9.]*[A-Za-z0-9])?)$
                      type: string
                    maxItems: 64
                    type: array
                    x-kubernetes-list-type: set
                type: object
              commonAnnotations:
                additionalProperties:
                  maxLength: 1024
                  type: string
                description: "Annotations for the same objects as `commonLabels`. A change restarts the peers one at a time. Limits: at most 32 entries. Default: none."
                maxProperties: 32
                type: object
              commonLabels:
                additionalProperties:
                  maxLength: 63
                  type: string
                description: "Labels for every object of the network, including pods, volume claims and Secrets. A change restarts the peers one at a time. Limits: at most 32 entries. Default: none."
                maxProperties: 32
                type: object
              discovery:
                default:
                  forgetAfter: 60s
                  heartbeatInterval: 5s
                  refreshInterval: 15m
                description: "Controls how peers find each other and detect failures. Default: values that suit networks of 3 to 10000 peers."
                properties:
                  forgetAfter:
                    default: 60s
                    description: "How long a peer may be unreachable before the other peers drop it from their lists of known peers. Must be at least twice `discovery.heartbeatInterval`. Limits: 1s to 24h. Default: 60s."
                    maxLength: 40
                    minLength: 1
                    pattern: >-
                      ^([0-9]{1,9}|([0-9]{1,9}([.][0-9]{1,9})?
                      ?(y|yrs?|years?|mos?|months?|w|wks?|weeks?|d|days?|h|hrs?|hours?|m|mins?|minutes?|s|secs?|seconds?|ms|msecs?|milliseconds?)(, ?| )?)+)$
                    type: string
                    x-kubernetes-validations:
                    - message: spec.discovery.forgetAfter must be between 1s and 24h.
                      rule: "self.matches('^[0-9]{1,9}d?$') ? int(self.replace('d', '')) * (self.endsWith('d') ? 86400 : 1) >= 1 && int(self.replace('d', '')) * (self.endsWith('d') ? 86400 : 1) <= 86400 : self != '' && self.matches('^([0-9]{1,6}h)?([0-9]{1,7}m)?([0-9]{1,9}s)?([0-9]{1,9}ms)?$') ? duration(self) >= duration('1s') && duration(self) <= duration('24h') : self.matches('^([0-9]{1,9}|([0-9]{1,9}([.][0-9]{1,9})? ?(y|yrs?|years?|mos?|months?|w|wks?|weeks?|d|days?|h|hrs?|hours?|m|mins?|minutes?|s|secs?|seconds?|ms|msecs?|milliseconds?)(, ?| )?)+)$') && !self.matches('^[0-9]+(d|h|m|s|ms)$')"
                  heartbeatInterval:
                    default: 5s
                    description: "How long a connected peer may be silent before it is pinged. To save traffic, most idle connections use nine times this interval, up to 45s. At least one connection to each peer keeps the normal interval, so a failed peer is detected in about three intervals. Limits: 100ms to 10m. Default: 5s."
                    maxLength: 40
                    minLength: 1
                    pattern: >-
                      ^([0-9]{1,9}|([0-9]{1,9}([.][0-9]{1,9})?
                      ?(y|yrs?|years?|mos?|months?|w|wks?|weeks?|d|days?|h|hrs?|hours?|m|mins?|minutes?|s|secs?|seconds?|ms|msecs?|milliseconds?)(, ?| )?)+)$
                    type: string
                    x-kubernetes-validations:
                    - message: spec.discovery.heartbeatInterval must be between 100ms and 10m.
                      rule: "self.matches('^[0-9]{1,9}d?$') ? int(self.replace('d', '')) * (self.endsWith('d') ? 86400 : 1) >= 1 && int(self.replace('d', '')) * (self.endsWith('d') ? 86400 : 1) <= 600 : self != '' && self.matches('^([0-9]{1,6}h)?([0-9]{1,7}m)?([0-9]{1,9}s)?([0-9]{1,9}ms)?$') ? duration(self) >= duration('100ms') && duration(self) <= duration('10m') : self.matches('^([0-9]{1,9}|([0-9]{1,9}([.][0-9]{1,9})? ?(y|yrs?|years?|mos?|months?|w|wks?|weeks?|d|days?|h|hrs?|hours?|m|mins?|minutes?|s|secs?|seconds?|ms|msecs?|milliseconds?)(, ?| )?)+)$') && !self.matches('^[0-9]+(d|h|m|s|ms)$')"
                  refreshInterval:
                    default: 15m
                    description: "How often a peer exchanges its list of known peers with a randomly chosen peer. If an exchange brings new information, the next one follows within seconds. Limits: 1s to 24h. Default: 15m."
                    maxLength: 40
                    minLength: 1
                    pattern: >-
                      ^([0-9]{1,9}|([0-9]{1,9}([.][0-9]{1,9})?
                      ?(y|yrs?|years?|mos?|months?|w|wks?|weeks?|d|days?|h|hrs?|hours?|m|mins?|minutes?|s|secs?|seconds?|ms|msecs?|milliseconds?)(, ?| )?)+)$
                    type: string
                    x-kubernetes-validations:
                    - message: spec.discovery.refreshInterval must be between 1s and 24h.
                      rule: "self.matches('^[0-9]{1,9}d?$') ? int(self.replace('d', '')) * (self.endsWith('d') ? 86400 : 1) >= 1 && int(self.replace('d', '')) * (self.endsWith('d') ? 86400 : 1) <= 86400 : self != '' && self.matches('^([0-9]{1,6}h)?([0-9]{1,7}m)?([0-9]{1,9}s)?([0-9]{1,9}ms)?$') ? duration(self) >= duration('1s') && duration(self) <= duration('24h') : self.matches('^([0-9]{1,9}|([0-9]{1,9}([.][0-9]{1,9})? ?(y|yrs?|years?|mos?|months?|w|wks?|weeks?|d|days?|h|hrs?|hours?|m|mins?|minutes?|s|secs?|seconds?|ms|msecs?|milliseconds?)(, ?| )?)+)$') && !self.matches('^[0-9]+(d|h|m|s|ms)$')"
                type: object
                x-kubernetes-validations:
                - message: >-
                    spec.discovery.forgetAfter must be at least twice
                    spec.discovery.heartbeatInterval, or peers are forgotten before they can answer a heartbeat.
                  rule: >-
                    self.forgetAfter == '' ||
                    !self.forgetAfter.matches('^([0-9]{1,6}h)?([0-9]{1,7}m)?([0-9]{1,9}s)?([0-9]{1,9}ms)?$') || self.heartbeatInterval == '' ||
                    !self.heartbeatInterval.matches('^([0-9]{1,6}h)?([0-9]{1,7}m)?([0-9]{1,9}s)?([0-9]{1,9}ms)?$') || duration(self.forgetAfter) >= duration(self.heartbeatInterval) + duration(self.heartbeatInterval)
              expose:
                description: "Makes the peers in the default pool reachable for peers outside the cluster. Default: the peers are reachable only inside the cluster."
                nullable: true
                properties:
                  address:
                    description: "The external address of each peer, as `host:port`. It must contain `{ordinal}`, which the operator replaces with the peer's number. You must create the DNS records yourself. Each peer advertises both its external address and its address inside the cluster. The operator creates one Service per peer on the given port, for a pool of up to 256 peers. With the type `NodePort`, `{ordinal}` must be the last digit of the port, so the pool can have only 10 peers. Default: none."
                    maxLength: 261
                    minLength: 11
                    nullable: true
                    pattern: >-
                      ^([A-Za-z0-9][-A-Za-z0-9.]*\{ordinal\}[-A-Za-z0-9.]*:([1-9][0-9]{0,4}|[1-9][0-9]{0,3}\{ordinal\})|[A-Za-z0-9][-A-Za-z0-9.]*:[1-9][0-9]{0,3}\{ordinal\})$
                    type: string
                  annotations:
                    additionalProperties:
                      maxLength: 1024
                      type: string
                    description: "Annotations for the Services, for example to configure a load balancer or external-dns. The operator replaces `{ordinal}` in a value with the peer's number. Limits: at most 32 entries. Default: none."
                    maxProperties: 32
                    type: object
                  externalTrafficPolicy:
                    description: "Controls how a node routes connections from outside the cluster. With `Cluster`, a connection can go to a peer on any node, and the peer sees the node's address. With `Local`, a node forwards connections only to its own peers, and drops the connections if it has no ready peer. `Local` preserves the client's IP address, which peers need in order to ban or limit individual addresses. Requires the type `NodePort` or `LoadBalancer`. Default: Cluster."
                    enum:
                    - Cluster
                    - Local
                    nullable: true
                    type: string
                  gateway:
                    description: "Exposes all peers of the pool through one Gateway of the Kubernetes Gateway API. The operator creates a TLSRoute for each peer. Requires the type `ClusterIP`, and an `address` with `{ordinal}` in the host name. Default: none."
                    nullable: true
                    properties:
                      name:
                        description: The name of the Gateway.
                        maxLength: 253
                        minLength: 1
                        pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                        type: string
                      namespace:
                        description: "The namespace of the Gateway. Default: the network's namespace."
                        maxLength: 63
                        minLength: 1
                        nullable: true
                        pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                        type: string
                      sectionName:
                        description: "The name of the Gateway's listener to use. Default: every listener that allows the routes."
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                        type: string
                      sourceRanges:
                        description: "The CIDR ranges from which the Gateway connects to the peers, such as the cluster's pod network. Many clients share the Gateway's addresses, so bans by IP address do not apply to these ranges. Connections above the per-address limits are queued instead of refused. Changing this field restarts the peers. Limits: at most 16 entries. Default: all private IP ranges."
                        items:
                          maxLength: 49
                          minLength: 1
                          type: string
                        maxItems: 16
                        type: array
                    required:
                    - name
                    type: object
                  loadBalancerClass:
                    description: "The load balancer implementation to use, such as `service.k8s.aws/nlb`. Kubernetes does not allow you to change it on an existing Service. Requires the type `LoadBalancer`. Default: the cluster's default implementation."
                    maxLength: 317
                    minLength: 1
                    nullable: true
                    type: string
                  loadBalancerSourceRanges:
                    description: "The CIDR ranges from which the load balancers accept connections. Requires the type `LoadBalancer`. Limits: at most 64 entries. Default: all addresses."
                    items:
                      maxLength: 49
                      minLength: 1
                      type: string
                    maxItems: 64
                    type: array
                  perPeer:
                    description: "If true, each peer gets its own load balancer, and advertises the load balancer's address with port 7450. You then do not need to set `address`. Requires the type `LoadBalancer` and a pool of at most 256 peers. Default: false."
                    type: boolean
                  type:
                    default: ClusterIP
                    description: "The type of the Services. If you set `address` or `perPeer`, each peer gets its own Service of this type. Otherwise the type applies to the network's shared Service, which forwards to any ready peer. Default: ClusterIP."
                    enum:
                    - ClusterIP
                    - NodePort
                    - LoadBalancer
                    type: string
                type: object
                x-kubernetes-validations:
                - message: "address must end in a port such as 3045{ordinal} for type NodePort: node ports lie between 30000 and 32767, and each peer needs its own."
                  rule: >-
                    self.type != 'NodePort' || !has(self.address) ||
                    self.address.matches(':3[0-2][0-9][0-9][{]ordinal[}]$')
                - message: "externalTrafficPolicy has no effect for type ClusterIP: remove it, or write another type."
                  rule: self.type != 'ClusterIP' || !has(self.externalTrafficPolicy)
                - message: annotations have no effect for type ClusterIP without an address.
                  rule: self.type != 'ClusterIP' || has(self.address) || !has(self.annotations)
                - message: loadBalancerClass, loadBalancerSourceRanges and perPeer need type LoadBalancer.
                  rule: >-
                    self.type == 'LoadBalancer' || !(has(self.loadBalancerClass) ||
                    has(self.loadBalancerSourceRanges) || (has(self.perPeer) && self.perPeer))
                - message: "gateway needs type ClusterIP, the default: the gateway has the load balancer."
                  rule: "!has(self.gateway) || self.type == 'ClusterIP'"
                - message: >-
                    gateway needs an address with a name for each peer and one port, such as
                    peer-{ordinal}.ledger.example:443.
                  rule: "!has(self.gateway) || (has(self.address) && self.address.matches('[{]ordinal[}].*:[0-9]+$'))"
              exposeApplications:
                description: "Makes the peers in one pool reachable for applications outside the cluster. Default: only applications inside the cluster can connect."
                nullable: true
                properties:
                  annotations:
                    additionalProperties:
                      maxLength: 1024
                      type: string
                    description: "Annotations for the Service, for example to configure a load balancer or external-dns. Limits: at most 32 entries. Default: none."
                    maxProperties: 32
                    type: object
                  hosts:
                    description: "The external DNS names and IP addresses of the Service. The operator adds them to the certificate that the peers present to applications. You must create the DNS records yourself. Limits: at most 16 entries. Default: the certificate covers only the names inside the cluster."
                    items:
                      maxLength: 253
                      minLength: 1
                      type: string
                    maxItems: 16
                    type: array
                  pool:
                    description: "The pool to expose to applications. Default: the default pool, `peers`."
                    maxLength: 11
                    minLength: 1
                    nullable: true
                    pattern: ^[a-z]([-a-z0-9]*[a-z])?$
                    type: string
                  type:
                    default: ClusterIP
                    description: "The type of the Service that applications connect to. Default: ClusterIP."
                    enum:
                    - ClusterIP
                    - NodePort
                    - LoadBalancer
                    type: string
                type: object
              hold:
                description: "The open registers that the peers in the default pool store. The operator always adds `sorcha.test`, the register for test transactions. This field does not affect private registers. Changing it restarts the peers in the pool. Limits: at most 256 entries. Default: all open registers."
                items:
                  maxLength: 128
                  minLength: 1
                  type: string
                maxItems: 256
                nullable: true
                type: array
              image:
                description: "The container image of all peers. Upgrading the operator does not change the image of an existing network. To upgrade the peers, set this field. Default: the operator's default peer image at the time the network was created."
                maxLength: 512
                minLength: 1
                nullable: true
                pattern: ^[A-Za-z0-9][A-Za-z0-9._:/@+-]*$
                type: string
              limits:
                default:
                  bodyBytesMax: 64Mi
                  cacheBytesMax: 32Mi
                  linksMax: 1024
                  submissionsMax: 4096
                  submitBytesMax: 256Mi
                description: "Limits on the submissions, links and cache of each peer. Default: the defaults of its fields."
                properties:
                  bodyBytesMax:
                    default: 64Mi
                    description: "Maximum size of a transaction body that applications may submit to this peer. Limits: 1Ki to 256Mi (in bytes). Default: 64Mi."
                    maxLength: 24
                    minimum: 0.0
                    pattern: ^[0-9]{1,15}(\.[0-9]{1,3})?(m|k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei|[eE][0-9]{1,2})?$
                    x-kubernetes-int-or-string: true
                    x-kubernetes-validations:
                    - message: spec.limits.bodyBytesMax must be between 1Ki and 256Mi.
                      rule: >-
                        isQuantity(string(self)) && quantity(string(self)).compareTo(quantity('1Ki'))
                        >= 0 && quantity(string(self)).compareTo(quantity('256Mi')) <= 0
                  cacheBytesMax:
                    default: 32Mi
                    description: "Maximum memory used to cache the indices of the transaction store. Limits: 1Mi to 64Gi (in bytes). Default: 32Mi."
                    maxLength: 24
                    minimum: 0.0
                    pattern: ^[0-9]{1,15}(\.[0-9]{1,3})?(m|k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei|[eE][0-9]{1,2})?$
                    x-kubernetes-int-or-string: true
                    x-kubernetes-validations:
                    - message: spec.limits.cacheBytesMax must be between 1Mi and 64Gi.
                      rule: >-
                        isQuantity(string(self)) && quantity(string(self)).compareTo(quantity('1Mi'))
                        >= 0 && quantity(string(self)).compareTo(quantity('64Gi')) <= 0
                  linksMax:
                    default: 1024
                    description: "Maximum number of connections to other peers. Limits: 1 to 65536 links. Default: 1024."
                    format: int32
                    maximum: 65536.0
                    minimum: 1.0
                    type: integer
                  submissionsMax:
                    default: 4096
                    description: "Maximum number of submissions in progress. Above this limit, the peer refuses new submissions and tells the client when to retry. Limits: 1 to 1000000 submissions. Default: 4096."
                    format: int32
                    maximum: 1000000.0
                    minimum: 1.0
                    type: integer
                  submitBytesMax:
                    default: 256Mi
                    description: "Maximum total size of all submissions in progress. Above this limit, the peer refuses new submissions and tells the client when to retry. A single submission may be as large as `limits.bodyBytesMax`, even if that exceeds this limit. Limits: 1Mi to 4Gi (in bytes). Default: 256Mi."
                    maxLength: 24
                    minimum: 0.0
                    pattern: ^[0-9]{1,15}(\.[0-9]{1,3})?(m|k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei|[eE][0-9]{1,2})?$
                    x-kubernetes-int-or-string: true
                    x-kubernetes-validations:
                    - message: spec.limits.submitBytesMax must be between 1Mi and 4Gi.
                      rule: >-
                        isQuantity(string(self)) && quantity(string(self)).compareTo(quantity('1Mi'))
                        >= 0 && quantity(string(self)).compareTo(quantity('4Gi')) <= 0
                type: object
              links:
                default:
                  climbAfter: 45s
                  compression: lz4
                description: "Compression, transports and bandwidth limits for the connections (links) between peers. Default: the defaults of its fields."
                properties:
                  climbAfter:
                    default: 45s
                    description: "When a proxy or firewall blocks gRPC streams, a peer falls back to another transport (see `links.rungs`). This setting is how long the peer waits before it tries a better transport again. The delay doubles after each failed attempt, up to 20 times this value. Limits: 1s to 1h. Default: 45s."
                    maxLength: 40
                    minLength: 1
                    pattern: >-
                      ^([0-9]{1,9}|([0-9]{1,9}([.][0-9]{1,9})?
                      ?(y|yrs?|years?|mos?|months?|w|wks?|weeks?|d|days?|h|hrs?|hours?|m|mins?|minutes?|s|secs?|seconds?|ms|msecs?|milliseconds?)(, ?| )?)+)$
                    type: string
                    x-kubernetes-validations:
                    - message: spec.links.climbAfter must be between 1s and 1h.
                      rule: "self.matches('^[0-9]{1,9}d?$') ? int(self.replace('d', '')) * (self.endsWith('d') ? 86400 : 1) >= 1 && int(self.replace('d', '')) * (self.endsWith('d') ? 86400 : 1) <= 3600 : self != '' && self.matches('^([0-9]{1,6}h)?([0-9]{1,7}m)?([0-9]{1,9}s)?([0-9]{1,9}ms)?$') ? duration(self) >= duration('1s') && duration(self) <= duration('1h') : self.matches('^([0-9]{1,9}|([0-9]{1,9}([.][0-9]{1,9})? ?(y|yrs?|years?|mos?|months?|w|wks?|weeks?|d|days?|h|hrs?|hours?|m|mins?|minutes?|s|secs?|seconds?|ms|msecs?|milliseconds?)(, ?| )?)+)$') && !self.matches('^[0-9]+(d|h|m|s|ms)$')"
                  compression:
                    default: lz4
                    description: "Compression of transaction bodies in transit. If both peers use `lz4`, bodies of 1000 bytes or more are compressed when that saves at least 10%. On slow or distant links, bodies of any size are compressed with deflate instead, several at a time. Use `none` if message sizes must not reveal how compressible your data is. This setting does not affect stored data. Default: lz4."
                    enum:
                    - lz4
                    - none
                    type: string
                  downloadMax:
                    description: "Maximum total download rate from other peers, in bytes per second. Links that `discovery.lan` opens within a LAN are exempt. Limits: 16Ki to 10Gi (in bytes). Default: none."
                    maxLength: 24
                    minimum: 0.0
                    nullable: true
                    pattern: ^[0-9]{1,15}(\.[0-9]{1,3})?(m|k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei|[eE][0-9]{1,2})?$
                    x-kubernetes-int-or-string: true
                    x-kubernetes-validations:
                    - message: spec.links.downloadMax must be between 16Ki and 10Gi.
                      rule: >-
                        isQuantity(string(self)) && quantity(string(self)).compareTo(quantity('16Ki'))
                        >= 0 && quantity(string(self)).compareTo(quantity('10Gi')) <= 0
                  rungs:
                    description: "Transports allowed for incoming and outgoing connections between peers: `stream` (gRPC streams), `exchange` (unary gRPC calls) and `rest` (HTTP/1.1 requests). Only `rest` works through a proxy or ingress that terminates TLS. If you omit `rest`, the peer requires a TLS client certificate on every connection from another peer. Default: stream, exchange, rest."
                    items:
                      enum:
                      - stream
                      - exchange
                      - rest
                      type: string
                    maxItems: 3
                    type: array
                    x-kubernetes-list-type: set
                  uploadMax:
                    description: "Maximum total upload rate to other peers, in bytes per second. At the limit, transactions spread more slowly, but none are lost. Links that `discovery.lan` opens within a LAN are exempt. Limits: 16Ki to 10Gi (in bytes). Default: none."
                    maxLength: 24
                    minimum: 0.0
                    nullable: true
                    pattern: ^[0-9]{1,15}(\.[0-9]{1,3})?(m|k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei|[eE][0-9]{1,2})?$
                    x-kubernetes-int-or-string: true
                    x-kubernetes-validations:
                    - message: spec.links.uploadMax must be between 16Ki and 10Gi.
                      rule: >-
                        isQuantity(string(self)) && quantity(string(self)).compareTo(quantity('16Ki'))
                        >= 0 && quantity(string(self)).compareTo(quantity('10Gi')) <= 0
                type: object
              log:
                default:
                  format: text
                  level: info
                description: "The level and format of the peers' logs. Default: level `info`, in text format."
                properties:
                  format:
                    default: text
                    description: "Format of the log, which is written to standard error: human-readable `text`, or `json`. Default: text."
                    enum:
                    - text
                    - json
                    type: string
                  level:
                    default: info
                    description: "Log level: `off`, `error`, `warn`, `info`, `debug` or `trace`. To set levels per module, use a filter such as `info,sorcha_peer::store=debug`. Limits: at most 256 characters. Default: info."
                    maxLength: 256
                    minLength: 1
                    pattern: ^[a-z0-9_:,=-]+$
                    type: string
                type: object
              monitoring:
                default:
                  interval: 30s
                  podMonitor: true
                description: "Controls how Prometheus scrapes the peers. Default: the operator creates a PodMonitor if the Prometheus Operator is installed."
                properties:
                  interval:
                    default: 30s
                    description: "How often Prometheus scrapes the peers. Limits: 5s to 1h. Default: 30s."
                    maxLength: 40
                    minLength: 1
                    pattern: >-
                      ^([0-9]{1,9}|([0-9]{1,9}([.][0-9]{1,9})?
                      ?(y|yrs?|years?|mos?|months?|w|wks?|weeks?|d|days?|h|hrs?|hours?|m|mins?|minutes?|s|secs?|seconds?|ms|msecs?|milliseconds?)(, ?| )?)+)$
                    type: string
                    x-kubernetes-validations:
                    - message: spec.monitoring.interval must be between 5s and 1h.
                      rule: "self.matches('^[0-9]{1,9}d?$') ? int(self.replace('d', '')) * (self.endsWith('d') ? 86400 : 1) >= 5 && int(self.replace('d', '')) * (self.endsWith('d') ? 86400 : 1) <= 3600 : self != '' && self.matches('^([0-9]{1,6}h)?([0-9]{1,7}m)?([0-9]{1,9}s)?([0-9]{1,9}ms)?$') ? duration(self) >= duration('5s') && duration(self) <= duration('1h') : self.matches('^([0-9]{1,9}|([0-9]{1,9}([.][0-9]{1,9})? ?(y|yrs?|years?|mos?|months?|w|wks?|weeks?|d|days?|h|hrs?|hours?|m|mins?|minutes?|s|secs?|seconds?|ms|msecs?|milliseconds?)(, ?| )?)+)$') && !self.matches('^[0-9]+(d|h|m|s|ms)$')"
                  labels:
                    additionalProperties:
                      maxLength: 63
                      type: string
                    description: "Additional labels for the PodMonitor. Set them to match the `podMonitorSelector` of your Prometheus. Limits: at most 32 entries. Default: none."
                    maxProperties: 32
                    type: object
                  podMonitor:
                    default: true
                    description: "If true, the operator creates a PodMonitor for the peers, provided that the Prometheus Operator is installed. Default: true."
                    type: boolean
                type: object
              nat:
                default:
                  answerStun: false
                description: "Settings that help external peers to connect from behind a NAT. Default: the defaults of its fields."
                properties:
                  answerStun:
                    default: false
                    description: "If true, the peers answer STUN requests (RFC 8489), so that peers outside the cluster can learn their own public address. The Services and the NetworkPolicy then open port 7450 for UDP as well as TCP. Check that your load balancer supports both protocols on one port. Default: false."
                    type: boolean
                type: object
              networkId:
                description: "The id of the network. Peers link only to peers with the same id. The id is part of every peer's identity, so you cannot change it later. Limits: 1 to 63 lower-case letters, digits and hyphens. Default: the value of `metadata.name`."
                maxLength: 63
                minLength: 1
                nullable: true
                pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                type: string
              networkPolicy:
                default:
                  enabled: true
                description: "Controls which clients can connect to the peers' pods. Other peers always need a trusted certificate as well. Default: the peer port (7450) is open to all addresses, and the metrics port (7452) is open to all pods in the cluster."
                properties:
                  enabled:
                    default: true
                    description: "If true, the operator creates a NetworkPolicy for the peers' pods. Default: true."
                    type: boolean
                  metricsFrom:
                    description: "The pods that may connect to port 7452, which serves metrics and health checks. Each entry needs `namespaceLabels`, `podLabels` or both. Limits: at most 16 entries. Default: the pods of the namespaces in the chart's value `networkPolicy.metricsNamespaces`, or else all pods in the cluster."
                    items:
                      description: Pods by their labels.
                      properties:
                        namespaceLabels:
                          additionalProperties:
                            maxLength: 63
                            type: string
                          description: "Selects namespaces by their labels. Default: only the network's own namespace."
                          maxProperties: 32
                          type: object
                        podLabels:
                          additionalProperties:
                            maxLength: 63
                            type: string
                          description: "Selects pods by their labels. Default: all pods in the selected namespaces."
                          maxProperties: 32
                          type: object
                      type: object
                      x-kubernetes-validations:
                      - message: namespaceLabels or podLabels must be given, or no pod matches.
                        rule: has(self.namespaceLabels) || has(self.podLabels)
                    maxItems: 16
                    type: array
                  openContainerPorts:
                    description: "If true, the NetworkPolicy opens the `ports` of the containers in `podTemplate` to every address, even in a namespace that denies all traffic. If false, your own NetworkPolicies decide which callers reach these ports. Default: as if false, with a warning for each such port that is not in `openPorts`."
                    nullable: true
                    type: boolean
                  openPorts:
                    description: "Additional TCP ports that the NetworkPolicy opens to every address. For example, Istio's ambient mode needs port 15008. Limits: at most 16 entries. Default: none."
                    items:
                      format: int32
                      maximum: 65535.0
                      minimum: 1.0
                      type: integer
                    maxItems: 16
                    type: array
                    x-kubernetes-list-type: set
                type: object
                x-kubernetes-validations:
                - message: spec.networkPolicy.metricsFrom has no effect without spec.networkPolicy.enabled.
                  rule: self.enabled || !has(self.metricsFrom)
                - message: spec.networkPolicy.openPorts has no effect without spec.networkPolicy.enabled.
                  rule: self.enabled || !has(self.openPorts)
              onlyListedRegisters:
                description: "If true, applications can submit only to private registers and to the registers in `openRegisters`. Changing this field restarts all peers. Default: false."
                type: boolean
              openRegisters:
                description: "Open registers that the peers always accept submissions to. You must list an open register that has the short name of a private register, or whose name has the form `<trust domain>/<name>`. If you set `onlyListedRegisters`, list every open register that applications submit to. Changing this field restarts all peers. Limits: at most 256 entries. Default: none."
                items:
                  maxLength: 128
                  minLength: 1
                  type: string
                maxItems: 256
                type: array
              partners:
                description: "The other organisations or regions whose peers belong to this network. To get a partner's entry, run `kubectl sorcha partner show` in the partner's cluster. The list may include an entry for your own trust domain, so that all partners can use the same list. The operator reads only `retiredRoots` from your own entry. Changing this field does not restart any peer. Limits: at most 32 entries. Default: none."
                items:
                  description: Another installation of this network. It holds public data only.
                  properties:
                    addresses:
                      description: "The addresses of some of the partner's peers, in the same format as `spec.bootstrap.addresses`. If the list is empty, the partner's peers must connect to yours. Limits: at most 8 entries. Default: none."
                      items:
                        maxLength: 261
                        minLength: 3
                        pattern: >-
                          ^((\[[0-9A-Fa-f:.]{2,45}\]|[A-Za-z0-9]([-A-Za-z0-9.]*[A-Za-z0-9])?):([1-9][0-9]{0,3}|[1-5][0-9]{4}|6[0-4][0-9]{3}|65[0-4][0-9]{2}|655[0-2][0-9]|6553[0-5])|_[A-Za-z0-9][-A-Za-z0-9]{0,61}\._tcp\.[A-Za-z0-9]([-A-Za-z0-9.]*[A-Za-z0-9])?)$
                        type: string
                      maxItems: 8
                      type: array
                    retiredRoots:
                      description: "The partner's former root certificates, in PEM format. Peers use them to verify older transactions, but do not trust them for links. Limits: at most 20 entries. Default: none."
                      items:
                        maxLength: 4096
                        minLength: 64
                        pattern: ^-----BEGIN CERTIFICATE-----
                        type: string
                      maxItems: 20
                      type: array
                    roots:
                      description: "The root certificates of the partner's certificate authority (CA), in PEM format. While the partner replaces its CA, list both the old and the new certificate. If the list is empty, the partner's peers cannot link to yours. Limits: at most 4 entries. Default: none."
                      items:
                        maxLength: 4096
                        minLength: 64
                        pattern: ^-----BEGIN CERTIFICATE-----
                        type: string
                      maxItems: 4
                      type: array
                    shareOpenRegisters:
                      description: "Whether the partner's peers may read and write all open registers, including their history. With `false`, they get only the private registers of which they are members, and your peers must be 0.5.0 or later. An entry with `roots` needs this field. Default: none."
                      nullable: true
                      type: boolean
                    trustDomain:
                      description: "The trust domain of the partner, which is `spec.tls.trustDomain` in the partner's manifest. Limits: a DNS name of 1 to 253 characters."
                      maxLength: 253
                      minLength: 1
                      pattern: ^[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?(\.[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?)*$
                      type: string
                  required:
                  - trustDomain
                  type: object
                maxItems: 32
                type: array
                x-kubernetes-list-map-keys:
                - trustDomain
                x-kubernetes-list-type: map
              paused:
                default: false
                description: "If true, the operator stops applying changes, and does not replace or remove any peer. It still renews certificates and updates the status. Default: false."
                type: boolean
              placement:
                default:
                  spread:
                    nodes: preferred
                    zones: preferred
                description: "Controls which nodes the peers in the default pool run on. Default: any node, with peers spread across nodes and zones where possible."
                properties:
                  nodeSelector:
                    additionalProperties:
                      maxLength: 63
                      type: string
                    description: "The labels that a node must have to run these peers. Limits: at most 32 entries. Default: none."
                    maxProperties: 32
                    type: object
                  priorityClassName:
                    description: "The PriorityClass of the peers' pods. Default: the cluster's default priority."
                    maxLength: 253
                    minLength: 1
                    nullable: true
                    pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                    type: string
                  spread:
                    default:
                      nodes: preferred
                      zones: preferred
                    description: "Spreads the peers of the pool across nodes and zones, so that a single failure affects few peers. Default: peers are spread where possible."
                    properties:
                      nodes:
                        default: preferred
                        description: "How strictly peers are spread across nodes. `preferred` spreads them where possible. `required` leaves a pod pending if scheduling it would make the spread uneven. `none` turns spreading off. Default: preferred."
                        enum:
                        - preferred
                        - required
                        - none
                        type: string
                      zones:
                        default: preferred
                        description: "How strictly peers are spread across zones. The values have the same meaning as for `nodes`. Default: preferred."
                        enum:
                        - preferred
                        - required
                        - none
                        type: string
                    type: object
                  tolerations:
                    description: "The node taints that the peers tolerate, in the same format as in a pod. Limits: at most 16 entries. Default: none."
                    items:
                      description: A taint that peers tolerate.
                      properties:
                        effect:
                          description: "The effect of the taint. Default: all effects match."
                          enum:
                          - NoSchedule
                          - PreferNoSchedule
                          - NoExecute
                          nullable: true
                          type: string
                        key:
                          description: "The key of the taint. If you omit the key, set `operator` to `Exists`. Default: all keys match."
                          maxLength: 253
                          minLength: 1
                          nullable: true
                          type: string
                        operator:
                          default: Equal
                          description: "How the taint is matched. `Equal` matches a taint with the given `value`, and `Exists` matches a taint with any value. Default: Equal."
                          enum:
                          - Equal
                          - Exists
                          type: string
                        tolerationSeconds:
                          description: "How long a peer may stay on a node after the taint is added, in seconds. Requires the effect `NoExecute`. Limits: 0 to 31536000. Default: no time limit."
                          format: int64
                          maximum: 31536000.0
                          minimum: 0.0
                          nullable: true
                          type: integer
                        value:
                          description: "The value of the taint. Default: the empty string."
                          maxLength: 63
                          nullable: true
                          type: string
                      type: object
                      x-kubernetes-validations:
                      - message: "value has no effect with operator Exists: remove it, or write operator Equal."
                        rule: self.operator != 'Exists' || !has(self.value) || size(self.value) == 0
                      - message: key is missing; without one, write operator Exists, which tolerates every taint.
                        rule: has(self.key) || self.operator == 'Exists'
                      - message: tolerationSeconds needs effect NoExecute.
                        rule: "!has(self.tolerationSeconds) || (has(self.effect) && self.effect == 'NoExecute')"
                    maxItems: 16
                    type: array
                type: object
              podTemplate:
                description: "Additions to the pods of the default pool, such as labels, annotations, containers, volumes and image pull secrets. Write them as the `metadata` and `spec` of a pod. For the pod fields that you cannot set, see docs/reference/manifest.md. Limits: at most 64 KiB when encoded as JSON. Default: none."
                nullable: true
                type: object
                x-kubernetes-preserve-unknown-fields: true
              pools:
                description: "Additional pools. A pool is a group of peers with the same settings. For example, add a pool for peers with larger volumes, or for peers in another zone. When you remove a pool, its peers first copy their transactions to the remaining peers. Limits: at most 7 entries. Default: none."
                items:
                  description: A group of peers with the same settings.
                  properties:
                    expose:
                      description: "Makes the peers in this pool reachable for peers outside the cluster. You must set `address` or `perPeer`. Default: the peers are reachable only inside the cluster."
                      nullable: true
                      properties:
                        address:
                          description: "The external address of each peer, as `host:port`. It must contain `{ordinal}`, which the operator replaces with the peer's number. You must create the DNS records yourself. Each peer advertises both its external address and its address inside the cluster. The operator creates one Service per peer on the given port, for a pool of up to 256 peers. With the type `NodePort`, `{ordinal}` must be the last digit of the port, so the pool can have only 10 peers. Default: none."
                          maxLength: 261
                          minLength: 11
                          nullable: true
                          pattern: >-
                            ^([A-Za-z0-9][-A-Za-z0-9.]*\{ordinal\}[-A-Za-z0-9.]*:([1-9][0-9]{0,4}|[1-9][0-9]{0,3}\{ordinal\})|[A-Za-z0-9][-A-Za-z0-9.]*:[1-9][0-9]{0,3}\{ordinal\})$
                          type: string
                        annotations:
                          additionalProperties:
                            maxLength: 1024
                            type: string
                          description: "Annotations for the Services, for example to configure a load balancer or external-dns. The operator replaces `{ordinal}` in a value with the peer's number. Limits: at most 32 entries. Default: none."
                          maxProperties: 32
                          type: object
                        externalTrafficPolicy:
                          description: "Controls how a node routes connections from outside the cluster. With `Cluster`, a connection can go to a peer on any node, and the peer sees the node's address. With `Local`, a node forwards connections only to its own peers, and drops the connections if it has no ready peer. `Local` preserves the client's IP address, which peers need in order to ban or limit individual addresses. Requires the type `NodePort` or `LoadBalancer`. Default: Cluster."
                          enum:
                          - Cluster
                          - Local
                          nullable: true
                          type: string
                        gateway:
                          description: "Exposes all peers of the pool through one Gateway of the Kubernetes Gateway API. The operator creates a TLSRoute for each peer. Requires the type `ClusterIP`, and an `address` with `{ordinal}` in the host name. Default: none."
                          nullable: true
                          properties:
                            name:
                              description: The name of the Gateway.
                              maxLength: 253
                              minLength: 1
                              pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                              type: string
                            namespace:
                              description: "The namespace of the Gateway. Default: the network's namespace."
                              maxLength: 63
                              minLength: 1
                              nullable: true
                              pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                              type: string
                            sectionName:
                              description: "The name of the Gateway's listener to use. Default: every listener that allows the routes."
                              maxLength: 253
                              minLength: 1
                              nullable: true
                              pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                              type: string
                            sourceRanges:
                              description: "The CIDR ranges from which the Gateway connects to the peers, such as the cluster's pod network. Many clients share the Gateway's addresses, so bans by IP address do not apply to these ranges. Connections above the per-address limits are queued instead of refused. Changing this field restarts the peers. Limits: at most 16 entries. Default: all private IP ranges."
                              items:
                                maxLength: 49
                                minLength: 1
                                type: string
                              maxItems: 16
                              type: array
                          required:
                          - name
                          type: object
                        loadBalancerClass:
                          description: "The load balancer implementation to use, such as `service.k8s.aws/nlb`. Kubernetes does not allow you to change it on an existing Service. Requires the type `LoadBalancer`. Default: the cluster's default implementation."
                          maxLength: 317
                          minLength: 1
                          nullable: true
                          type: string
                        loadBalancerSourceRanges:
                          description: "The CIDR ranges from which the load balancers accept connections. Requires the type `LoadBalancer`. Limits: at most 64 entries. Default: all addresses."
                          items:
                            maxLength: 49
                            minLength: 1
                            type: string
                          maxItems: 64
                          type: array
                        perPeer:
                          description: "If true, each peer gets its own load balancer, and advertises the load balancer's address with port 7450. You then do not need to set `address`. Requires the type `LoadBalancer` and a pool of at most 256 peers. Default: false."
                          type: boolean
                        type:
                          default: ClusterIP
                          description: "The type of the Services. If you set `address` or `perPeer`, each peer gets its own Service of this type. Otherwise the type applies to the network's shared Service, which forwards to any ready peer. Default: ClusterIP."
                          enum:
                          - ClusterIP
                          - NodePort
                          - LoadBalancer
                          type: string
                      type: object
                      x-kubernetes-validations:
                      - message: "address must end in a port such as 3045{ordinal} for type NodePort: node ports lie between 30000 and 32767, and each peer needs its own."
                        rule: >-
                          self.type != 'NodePort' || !has(self.address) ||
                          self.address.matches(':3[0-2][0-9][0-9][{]ordinal[}]$')
                      - message: "externalTrafficPolicy has no effect for type ClusterIP: remove it, or write another type."
                        rule: self.type != 'ClusterIP' || !has(self.externalTrafficPolicy)
                      - message: annotations have no effect for type ClusterIP without an address.
                        rule: self.type != 'ClusterIP' || has(self.address) || !has(self.annotations)
                      - message: loadBalancerClass, loadBalancerSourceRanges and perPeer need type LoadBalancer.
                        rule: >-
                          self.type == 'LoadBalancer' || !(has(self.loadBalancerClass) ||
                          has(self.loadBalancerSourceRanges) || (has(self.perPeer) && self.perPeer))
                      - message: "gateway needs type ClusterIP, the default: the gateway has the load balancer."
                        rule: "!has(self.gateway) || self.type == 'ClusterIP'"
                      - message: >-
                          gateway needs an address with a name for each peer and one port, such as
                          peer-{ordinal}.ledger.example:443.
                        rule: "!has(self.gateway) || (has(self.address) && self.address.matches('[{]ordinal[}].*:[0-9]+$'))"
                    hold:
                      description: "The open registers that the peers in this pool store. `*` means all open registers. The operator always adds `sorcha.test`, the register for test transactions. This field does not affect private registers. Changing it restarts the peers in the pool. Limits: at most 256 entries. Default: all open registers."
                      items:
                        maxLength: 128
                        minLength: 1
                        type: string
                      maxItems: 256
                      nullable: true
                      type: array
                    name:
                      description: "The name of the pool. Its peers are named `<network>-<pool>-0`, `<network>-<pool>-1` and so on. The names `peers` and `trust` are reserved. Limits: 1 to 11 lower-case letters, digits and hyphens, beginning and ending with a letter."
                      maxLength: 11
                      minLength: 1
                      pattern: ^[a-z]([-a-z0-9]*[a-z])?$
                      type: string
                    placement:
                      default:
                        spread:
                          nodes: preferred
                          zones: preferred
                      description: "Controls which nodes the peers in this pool run on. Default: any node, with peers spread across nodes and zones where possible."
                      properties:
                        nodeSelector:
                          additionalProperties:
                            maxLength: 63
                            type: string
                          description: "The labels that a node must have to run these peers. Limits: at most 32 entries. Default: none."
                          maxProperties: 32
                          type: object
                        priorityClassName:
                          description: "The PriorityClass of the peers' pods. Default: the cluster's default priority."
                          maxLength: 253
                          minLength: 1
                          nullable: true
                          pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                          type: string
                        spread:
                          default:
                            nodes: preferred
                            zones: preferred
                          description: "Spreads the peers of the pool across nodes and zones, so that a single failure affects few peers. Default: peers are spread where possible."
                          properties:
                            nodes:
                              default: preferred
                              description: "How strictly peers are spread across nodes. `preferred` spreads them where possible. `required` leaves a pod pending if scheduling it would make the spread uneven. `none` turns spreading off. Default: preferred."
                              enum:
                              - preferred
                              - required
                              - none
                              type: string
                            zones:
                              default: preferred
                              description: "How strictly peers are spread across zones. The values have the same meaning as for `nodes`. Default: preferred."
                              enum:
                              - preferred
                              - required
                              - none
                              type: string
                          type: object
                        tolerations:
                          description: "The node taints that the peers tolerate, in the same format as in a pod. Limits: at most 16 entries. Default: none."
                          items:
                            description: A taint that peers tolerate.
                            properties:
                              effect:
                                description: "The effect of the taint. Default: all effects match."
                                enum:
                                - NoSchedule
                                - PreferNoSchedule
                                - NoExecute
                                nullable: true
                                type: string
                              key:
                                description: "The key of the taint. If you omit the key, set `operator` to `Exists`. Default: all keys match."
                                maxLength: 253
                                minLength: 1
                                nullable: true
                                type: string
                              operator:
                                default: Equal
                                description: "How the taint is matched. `Equal` matches a taint with the given `value`, and `Exists` matches a taint with any value. Default: Equal."
                                enum:
                                - Equal
                                - Exists
                                type: string
                              tolerationSeconds:
                                description: "How long a peer may stay on a node after the taint is added, in seconds. Requires the effect `NoExecute`. Limits: 0 to 31536000. Default: no time limit."
                                format: int64
                                maximum: 31536000.0
                                minimum: 0.0
                                nullable: true
                                type: integer
                              value:
                                description: "The value of the taint. Default: the empty string."
                                maxLength: 63
                                nullable: true
                                type: string
                            type: object
                            x-kubernetes-validations:
                            - message: "value has no effect with operator Exists: remove it, or write operator Equal."
                              rule: self.operator != 'Exists' || !has(self.value) || size(self.value) == 0
                            - message: key is missing; without one, write operator Exists, which tolerates every taint.
                              rule: has(self.key) || self.operator == 'Exists'
                            - message: tolerationSeconds needs effect NoExecute.
                              rule: "!has(self.tolerationSeconds) || (has(self.effect) && self.effect == 'NoExecute')"
                          maxItems: 16
                          type: array
                      type: object
                    podTemplate:
                      description: "Additions to the pods of this pool, in the same format as `spec.podTemplate`. Limits: at most 64 KiB when encoded as JSON. Default: none."
                      nullable: true
                      type: object
                      x-kubernetes-preserve-unknown-fields: true
                    replicas:
                      default: 3
                      description: "The number of peers in this pool. All pools together can have at most 10000 peers. Limits: 0 to 10000 peers. Default: 3."
                      format: int32
                      maximum: 10000.0
                      minimum: 0.0
                      type: integer
                    resources:
                      description: "CPU and memory for each peer in this pool. Default: requests of 50m CPU and 128Mi memory, and no limits."
                      nullable: true
                      properties:
                        limits:
                          description: "The maximum resources that the container may use. Default: no limits."
                          nullable: true
                          properties:
                            cpu:
                              description: "CPU, in cores. For example, `500m` is half a core. Default: 50m in `requests`, and none in `limits`."
                              maxLength: 24
                              minimum: 0.0
                              nullable: true
                              pattern: ^[0-9]{1,15}(\.[0-9]{1,3})?(m|k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei|[eE][0-9]{1,2})?$
                              x-kubernetes-int-or-string: true
                            ephemeral-storage:
                              description: "Temporary space on the node's disk, in bytes. The container's logs count towards it. Default: none."
                              maxLength: 24
                              minimum: 0.0
                              nullable: true
                              pattern: ^[0-9]{1,15}(\.[0-9]{1,3})?(m|k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei|[eE][0-9]{1,2})?$
                              x-kubernetes-int-or-string: true
                            memory:
                              description: "Memory, in bytes. Default: 128Mi in `requests`, and none in `limits`."
                              maxLength: 24
                              minimum: 0.0
                              nullable: true
                              pattern: ^[0-9]{1,15}(\.[0-9]{1,3})?(m|k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei|[eE][0-9]{1,2})?$
                              x-kubernetes-int-or-string: true
                          type: object
                        requests:
                          description: "The resources that Kubernetes reserves for the container. A request must not exceed its limit. If you set a limit below the default request, the operator lowers the request to match. Default: 50m CPU and 128Mi memory."
                          nullable: true
                          properties:
                            cpu:
                              description: "CPU, in cores. For example, `500m` is half a core. Default: 50m in `requests`, and none in `limits`."
                              maxLength: 24
                              minimum: 0.0
                              nullable: true
                              pattern: ^[0-9]{1,15}(\.[0-9]{1,3})?(m|k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei|[eE][0-9]{1,2})?$
                              x-kubernetes-int-or-string: true
                            ephemeral-storage:
                              description: "Temporary space on the node's disk, in bytes. The container's logs count towards it. Default: none."
                              maxLength: 24
                              minimum: 0.0
                              nullable: true
                              pattern: ^[0-9]{1,15}(\.[0-9]{1,3})?(m|k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei|[eE][0-9]{1,2})?$
                              x-kubernetes-int-or-string: true
                            memory:
                              description: "Memory, in bytes. Default: 128Mi in `requests`, and none in `limits`."
                              maxLength: 24
                              minimum: 0.0
                              nullable: true
                              pattern: ^[0-9]{1,15}(\.[0-9]{1,3})?(m|k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei|[eE][0-9]{1,2})?$
                              x-kubernetes-int-or-string: true
                          type: object
                      type: object
                      x-kubernetes-validations:
                      - message: resources.requests.cpu must not be above resources.limits.cpu.
                        rule: "!has(self.requests) || !has(self.limits) || !has(self.requests.cpu) || !has(self.limits.cpu) || quantity(string(self.requests.cpu)).compareTo(quantity(string(self.limits.cpu))) <= 0"
                      - message: resources.requests.memory must not be above resources.limits.memory.
                        rule: "!has(self.requests) || !has(self.limits) || !has(self.requests.memory) || !has(self.limits.memory) || quantity(string(self.requests.memory)).compareTo(quantity(string(self.limits.memory))) <= 0"
                      - message: >-
                          resources.requests.ephemeral-storage must not be above
                          resources.limits.ephemeral-storage.
                        rule: "!has(self.requests) || !has(self.limits) || !has(self.requests.ephemeral__dash__storage) || !has(self.limits.ephemeral__dash__storage) || quantity(string(self.requests.ephemeral__dash__storage)).compareTo(quantity(string(self.limits.ephemeral__dash__storage))) <= 0"
                    retention:
                      description: "Controls how long the peers in this pool keep transactions. Changing it restarts the peers in the pool. Default: as in `spec.retention`."
                      nullable: true
                      properties:
                        privateAge:
                          description: "The age at which the peers in this pool delete a transaction of a private register, once a member that keeps the whole register has stored it. Limits: 1m to 87600h. Default: `spec.retention.privateAge`."
                          maxLength: 40
                          minLength: 1
                          nullable: true
                          pattern: >-
                            ^([0-9]{1,9}|([0-9]{1,9}([.][0-9]{1,9})?
                            ?(y|yrs?|years?|mos?|months?|w|wks?|weeks?|d|days?|h|hrs?|hours?|m|mins?|minutes?|s|secs?|seconds?|ms|msecs?|milliseconds?)(, ?| )?)+)$
                          type: string
                      type: object
                    storage:
                      default:
                        retain:
                          onDelete: true
                          onScaleDown: true
                        size: 1Gi
                      description: "The volume on which each peer in this pool stores its transactions. Default: a 1Gi volume of the cluster's default StorageClass."
                      properties:
                        className:
                          description: "The StorageClass of each peer's volume. Existing volumes keep their class. Default: the cluster's default StorageClass."
                          maxLength: 253
                          minLength: 1
                          nullable: true
                          pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                          type: string
                        retain:
                          default:
                            onDelete: true
                            onScaleDown: true
                          description: "Controls whether a volume is kept after its peer is removed. Default: all volumes are kept."
                          properties:
                            onDelete:
                              default: true
                              description: "If true, the volumes are kept when you delete the network or remove the pool. Default: true."
                              type: boolean
                            onScaleDown:
                              default: true
                              description: "If true, the volumes of removed peers are kept when you scale the pool down. The peers reuse these volumes when you scale up again. With either value, a peer copies its transactions to the remaining peers before it is removed. Default: true."
                              type: boolean
                          type: object
                        size:
                          default: 1Gi
                          description: "The size of each peer's volume, in bytes. Existing volumes grow to a larger size, but never shrink. Limits: 16Mi to 64Ti. Default: 1Gi."
                          maxLength: 24
                          minimum: 0.0
                          pattern: ^[0-9]{1,15}(\.[0-9]{1,3})?(m|k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei|[eE][0-9]{1,2})?$
                          x-kubernetes-int-or-string: true
                          x-kubernetes-validations:
                          - message: storage.size must be between 16Mi and 64Ti. Write it like 1Gi.
                            rule: >-
                              isQuantity(string(self)) && [quantity(string(self))].all(size,
                              size.compareTo(quantity('16Mi')) >= 0 && size.compareTo(quantity('64Ti')) <= 0)
                      type: object
                  required:
                  - name
                  type: object
                  x-kubernetes-validations:
                  - message: "name must not be peers or trust: these names are reserved for the default pool and the trust bundle."
                    rule: "!(self.name in ['peers', 'trust'])"
                  - message: "expose needs an address here, or perPeer: the network's own Service is exposed by spec.expose."
                    rule: "!has(self.expose) || has(self.expose.address) || (has(self.expose.perPeer) && self.expose.perPeer)"
                  - message: "replicas is too high for expose.address: at most 256 peers get a Service each, and at most 10 by NodePort."
                    rule: "!has(self.expose) || !has(self.expose.address) || self.replicas <= (self.expose.type == 'NodePort' ? 10 : 256)"
                maxItems: 7
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
              proxy:
                default:
                  url: environment
                description: "The HTTP proxy through which peers connect to other peers. Default: no proxy, unless the variable `HTTPS_PROXY` is set in the peer's container, for example through `spec.podTemplate`."
                properties:
                  credentialsSecret:
                    description: "The name of a Secret that contains the `username` and `password` for the proxy. The Secret must have the type `kubernetes.io/basic-auth` and be in the network's namespace. Peers read the credentials again for each connection. Default: none."
                    maxLength: 253
                    minLength: 1
                    nullable: true
                    pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                    type: string
                  except:
                    description: "Hosts that peers connect to without the proxy. `example.org` matches that domain and its subdomains, and `.example.org` matches only the subdomains. You can also list IP addresses and CIDR ranges, and add a port to any entry. When you configure `spec.proxy`, the operator adds `.svc` and `.cluster.local` to this list, so that connections to these cluster names bypass the proxy. Limits: at most 64 entries. Default: none."
                    items:
                      maxLength: 261
                      minLength: 1
                      pattern: ^[-*A-Za-z0-9._:/\[\]]+$
                      type: string
                    maxItems: 64
                    type: array
                    x-kubernetes-list-type: set
                  url:
                    default: environment
                    description: "The URL of the proxy, as `http://host:port`. The value `environment` uses the variables `HTTPS_PROXY` and `NO_PROXY` instead. The value `none` turns the proxy off, even if these variables are set. Default: environment."
                    maxLength: 300
                    minLength: 4
                    pattern: >-
                      ^(environment|none|http://(\[[0-9A-Fa-f:.]{2,45}\]|[A-Za-z0-9]([-A-Za-z0-9.]*[A-Za-z0-9])?)(:[0-9]{1,5})?/?)$
                    type: string
                type: object
              registers:
                description: "The private registers. Only the members of a private register can store and read it. Adding the first private register restarts the peers. Later changes apply within seconds, without a restart. If you remove a register from this list, all its members lose their roles. They keep the transactions that they already have. Limits: at most 256 entries. Default: none."
                items:
                  description: A private register.
                  properties:
                    members:
                      description: "The peers that store and read the register. An entry is a peer name such as `berlin-peers-0`, or a pattern such as `berlin-*`. For a partner's peers, give a SPIFFE URI such as `spiffe://partner.example/ledger/paris-*`. At least one member must be in a pool of this manifest. Limits: at most 64 entries."
                      items:
                        maxLength: 600
                        minLength: 1
                        type: string
                      maxItems: 64
                      type: array
                    name:
                      description: >-
                        The short name of the register. Applications use the full name, `<trust
                        domain>/<name>`, such as `sorcha.local/orders`.
                      maxLength: 128
                      minLength: 1
                      type: string
                    retention:
                      description: "Controls how long the members keep the register's transactions. Default: forever."
                      nullable: true
                      properties:
                        age:
                          description: "The age at which a transaction is deleted. Limits: 1m to 36500d. Default: no age limit."
                          maxLength: 40
                          minLength: 1
                          nullable: true
                          pattern: >-
                            ^([0-9]{1,9}|([0-9]{1,9}([.][0-9]{1,9})?
                            ?(y|yrs?|years?|mos?|months?|w|wks?|weeks?|d|days?|h|hrs?|hours?|m|mins?|minutes?|s|secs?|seconds?|ms|msecs?|milliseconds?)(, ?| )?)+)$
                          type: string
                      type: object
                    writers:
                      description: "The members that may submit to the register, in the same format as `members`. Limits: at most 64 entries. Default: all members."
                      items:
                        maxLength: 600
                        minLength: 1
                        type: string
                      maxItems: 64
                      nullable: true
                      type: array
                  required:
                  - members
                  - name
                  type: object
                maxItems: 256
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
              replicas:
                default: 3
                description: "The number of peers in the default pool, which is named `peers`. When you lower the number, the operator removes the highest-numbered peers. These peers first copy their transactions to the remaining peers. All pools together can have at most 10000 peers. Limits: 0 to 10000 peers. Default: 3."
                format: int32
                maximum: 10000.0
                minimum: 0.0
                type: integer
              resources:
                description: "CPU and memory for each peer in the default pool. Default: requests of 50m CPU and 128Mi memory, and no limits."
                nullable: true
                properties:
                  limits:
                    description: "The maximum resources that the container may use. Default: no limits."
                    nullable: true
                    properties:
                      cpu:
                        description: "CPU, in cores. For example, `500m` is half a core. Default: 50m in `requests`, and none in `limits`."
                        maxLength: 24
                        minimum: 0.0
                        nullable: true
                        pattern: ^[0-9]{1,15}(\.[0-9]{1,3})?(m|k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei|[eE][0-9]{1,2})?$
                        x-kubernetes-int-or-string: true
                      ephemeral-storage:
                        description: "Temporary space on the node's disk, in bytes. The container's logs count towards it. Default: none."
                        maxLength: 24
                        minimum: 0.0
                        nullable: true
                        pattern: ^[0-9]{1,15}(\.[0-9]{1,3})?(m|k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei|[eE][0-9]{1,2})?$
                        x-kubernetes-int-or-string: true
                      memory:
                        description: "Memory, in bytes. Default: 128Mi in `requests`, and none in `limits`."
                        maxLength: 24
                        minimum: 0.0
                        nullable: true
                        pattern: ^[0-9]{1,15}(\.[0-9]{1,3})?(m|k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei|[eE][0-9]{1,2})?$
                        x-kubernetes-int-or-string: true
                    type: object
                  requests:
                    description: "The resources that Kubernetes reserves for the container. A request must not exceed its limit. If you set a limit below the default request, the operator lowers the request to match. Default: 50m CPU and 128Mi memory."
                    nullable: true
                    properties:
                      cpu:
                        description: "CPU, in cores. For example, `500m` is half a core. Default: 50m in `requests`, and none in `limits`."
                        maxLength: 24
                        minimum: 0.0
                        nullable: true
                        pattern: ^[0-9]{1,15}(\.[0-9]{1,3})?(m|k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei|[eE][0-9]{1,2})?$
                        x-kubernetes-int-or-string: true
                      ephemeral-storage:
                        description: "Temporary space on the node's disk, in bytes. The container's logs count towards it. Default: none."
                        maxLength: 24
                        minimum: 0.0
                        nullable: true
                        pattern: ^[0-9]{1,15}(\.[0-9]{1,3})?(m|k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei|[eE][0-9]{1,2})?$
                        x-kubernetes-int-or-string: true
                      memory:
                        description: "Memory, in bytes. Default: 128Mi in `requests`, and none in `limits`."
                        maxLength: 24
                        minimum: 0.0
                        nullable: true
                        pattern: ^[0-9]{1,15}(\.[0-9]{1,3})?(m|k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei|[eE][0-9]{1,2})?$
                        x-kubernetes-int-or-string: true
                    type: object
                type: object
                x-kubernetes-validations:
                - message: resources.requests.cpu must not be above resources.limits.cpu.
                  rule: "!has(self.requests) || !has(self.limits) || !has(self.requests.cpu) || !has(self.limits.cpu) || quantity(string(self.requests.cpu)).compareTo(quantity(string(self.limits.cpu))) <= 0"
                - message: resources.requests.memory must not be above resources.limits.memory.
                  rule: "!has(self.requests) || !has(self.limits) || !has(self.requests.memory) || !has(self.limits.memory) || quantity(string(self.requests.memory)).compareTo(quantity(string(self.limits.memory))) <= 0"
                - message: >-
                    resources.requests.ephemeral-storage must not be above
                    resources.limits.ephemeral-storage.
                  rule: "!has(self.requests) || !has(self.limits) || !has(self.requests.ephemeral__dash__storage) || !has(self.limits.ephemeral__dash__storage) || quantity(string(self.requests.ephemeral__dash__storage)).compareTo(quantity(string(self.limits.ephemeral__dash__storage))) <= 0"
              retention:
                default: {}
                description: "Controls how long peers keep transactions. A peer never deletes a transaction for which it may have the only copy. Default: peers keep all transactions, and refuse new ones when their volume is full."
                properties:
                  age:
                    description: "Maximum age of a transaction in an open register, measured from its publication. The peer deletes older transactions and no longer accepts them from other peers. Each private register has its own retention age. Limits: 1m to 87600h. Default: none."
                    maxLength: 40
                    minLength: 1
                    nullable: true
                    pattern: >-
                      ^([0-9]{1,9}|([0-9]{1,9}([.][0-9]{1,9})?
                      ?(y|yrs?|years?|mos?|months?|w|wks?|weeks?|d|days?|h|hrs?|hours?|m|mins?|minutes?|s|secs?|seconds?|ms|msecs?|milliseconds?)(, ?| )?)+)$
                    type: string
                    x-kubernetes-validations:
                    - message: spec.retention.age must be between 1m and 87600h.
                      rule: "self.matches('^[0-9]{1,9}d?$') ? int(self.replace('d', '')) * (self.endsWith('d') ? 86400 : 1) >= 60 && int(self.replace('d', '')) * (self.endsWith('d') ? 86400 : 1) <= 315360000 : self != '' && self.matches('^([0-9]{1,6}h)?([0-9]{1,7}m)?([0-9]{1,9}s)?([0-9]{1,9}ms)?$') ? duration(self) >= duration('1m') && duration(self) <= duration('87600h') : self.matches('^([0-9]{1,9}|([0-9]{1,9}([.][0-9]{1,9})? ?(y|yrs?|years?|mos?|months?|w|wks?|weeks?|d|days?|h|hrs?|hours?|m|mins?|minutes?|s|secs?|seconds?|ms|msecs?|milliseconds?)(, ?| )?)+)$') && !self.matches('^[0-9]+(d|h|m|s|ms)$')"
                  bytes:
                    description: "Maximum disk space for the transactions in open registers, including their indices. Above this limit, the peer deletes the oldest transactions. Make the volume at least 1.5 times this size. Private registers and idempotency keys need space too, but do not count towards the limit. Retention never deletes a transaction until another peer has confirmed storing it. Limits: 1Mi to 64Ti (in bytes). Default: none."
                    maxLength: 24
                    minimum: 0.0
                    nullable: true
                    pattern: ^[0-9]{1,15}(\.[0-9]{1,3})?(m|k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei|[eE][0-9]{1,2})?$
                    x-kubernetes-int-or-string: true
                    x-kubernetes-validations:
                    - message: spec.retention.bytes must be between 1Mi and 64Ti.
                      rule: >-
                        isQuantity(string(self)) && quantity(string(self)).compareTo(quantity('1Mi'))
                        >= 0 && quantity(string(self)).compareTo(quantity('64Ti')) <= 0
                  idempotencyKeys:
                    description: "How long the peer remembers idempotency keys. During this time, a repeated submission with the same key returns the original transaction. Choose a value longer than your applications' retry period. Limits: 1m to 8760h. Default: 24h."
                    maxLength: 40
                    minLength: 1
                    nullable: true
                    pattern: >-
                      ^([0-9]{1,9}|([0-9]{1,9}([.][0-9]{1,9})?
                      ?(y|yrs?|years?|mos?|months?|w|wks?|weeks?|d|days?|h|hrs?|hours?|m|mins?|minutes?|s|secs?|seconds?|ms|msecs?|milliseconds?)(, ?| )?)+)$
                    type: string
                    x-kubernetes-validations:
                    - message: spec.retention.idempotencyKeys must be between 1m and 8760h.
                      rule: "self.matches('^[0-9]{1,9}d?$') ? int(self.replace('d', '')) * (self.endsWith('d') ? 86400 : 1) >= 60 && int(self.replace('d', '')) * (self.endsWith('d') ? 86400 : 1) <= 31536000 : self != '' && self.matches('^([0-9]{1,6}h)?([0-9]{1,7}m)?([0-9]{1,9}s)?([0-9]{1,9}ms)?$') ? duration(self) >= duration('1m') && duration(self) <= duration('8760h') : self.matches('^([0-9]{1,9}|([0-9]{1,9}([.][0-9]{1,9})? ?(y|yrs?|years?|mos?|months?|w|wks?|weeks?|d|days?|h|hrs?|hours?|m|mins?|minutes?|s|secs?|seconds?|ms|msecs?|milliseconds?)(, ?| )?)+)$') && !self.matches('^[0-9]+(d|h|m|s|ms)$')"
                  privateAge:
                    description: "Maximum age of a transaction in a private register at this peer, if the register keeps it for longer. The peer fetches no older transactions. It deletes one only after a member that keeps the whole register has confirmed storing it. Limits: 1m to 87600h. Default: none."
                    maxLength: 40
                    minLength: 1
                    nullable: true
                    pattern: >-
                      ^([0-9]{1,9}|([0-9]{1,9}([.][0-9]{1,9})?
                      ?(y|yrs?|years?|mos?|months?|w|wks?|weeks?|d|days?|h|hrs?|hours?|m|mins?|minutes?|s|secs?|seconds?|ms|msecs?|milliseconds?)(, ?| )?)+)$
                    type: string
                    x-kubernetes-validations:
                    - message: spec.retention.privateAge must be between 1m and 87600h.
                      rule: "self.matches('^[0-9]{1,9}d?$') ? int(self.replace('d', '')) * (self.endsWith('d') ? 86400 : 1) >= 60 && int(self.replace('d', '')) * (self.endsWith('d') ? 86400 : 1) <= 315360000 : self != '' && self.matches('^([0-9]{1,6}h)?([0-9]{1,7}m)?([0-9]{1,9}s)?([0-9]{1,9}ms)?$') ? duration(self) >= duration('1m') && duration(self) <= duration('87600h') : self.matches('^([0-9]{1,9}|([0-9]{1,9}([.][0-9]{1,9})? ?(y|yrs?|years?|mos?|months?|w|wks?|weeks?|d|days?|h|hrs?|hours?|m|mins?|minutes?|s|secs?|seconds?|ms|msecs?|milliseconds?)(, ?| )?)+)$') && !self.matches('^[0-9]+(d|h|m|s|ms)$')"
                type: object
              revoked:
                description: "Peers whose certificates are revoked, for example because a key was stolen. Within seconds, the other peers close their links to a revoked peer. They also stop accepting transactions that were signed with a revoked certificate. Limits: at most 256 entries. Default: none."
                items:
                  description: A peer whose certificates are revoked.
                  properties:
                    issuedBefore:
                      description: "Revokes only the certificates that were issued before this time, given in RFC 3339 format. The operator then issues a new certificate to the peer. Default: all certificates of the peer are revoked, and the peer does not get a new one."
                      maxLength: 40
                      minLength: 10
                      nullable: true
                      pattern: >-
                        ^[0-9]{4}-[0-9]{2}-[0-9]{2}([Tt ][0-9]{2}:[0-9]{2}(:[0-9]{2}(\.[0-9]+)?)?(
                        ?([Zz]|[+-][0-9]{2}:?[0-9]{2}))?)?$
                      type: string
                    peer:
                      description: >-
                        The name of the peer, such as `quickstart-peers-3`. For a partner's peer, give
                        its SPIFFE URI.
                      maxLength: 600
                      minLength: 1
                      pattern: ^[a-z0-9][-a-z0-9._:/]*$
                      type: string
                  required:
                  - peer
                  type: object
                maxItems: 256
                type: array
                x-kubernetes-list-map-keys:
                - peer
                x-kubernetes-list-type: map
              shutdown:
                default:
                  deadline: 10s
                  drainDeadline: 10m
                description: "Timeouts for stopping and removing peers. Default: the defaults of its fields."
                properties:
                  deadline:
                    default: 10s
                    description: "Maximum time that the peer takes to shut down after SIGTERM or SIGINT. Limits: 1s to 10m. Default: 10s."
                    maxLength: 40
                    minLength: 1
                    pattern: >-
                      ^([0-9]{1,9}|([0-9]{1,9}([.][0-9]{1,9})?
                      ?(y|yrs?|years?|mos?|months?|w|wks?|weeks?|d|days?|h|hrs?|hours?|m|mins?|minutes?|s|secs?|seconds?|ms|msecs?|milliseconds?)(, ?| )?)+)$
                    type: string
                    x-kubernetes-validations:
                    - message: spec.shutdown.deadline must be between 1s and 10m.
                      rule: "self.matches('^[0-9]{1,9}d?$') ? int(self.replace('d', '')) * (self.endsWith('d') ? 86400 : 1) >= 1 && int(self.replace('d', '')) * (self.endsWith('d') ? 86400 : 1) <= 600 : self != '' && self.matches('^([0-9]{1,6}h)?([0-9]{1,7}m)?([0-9]{1,9}s)?([0-9]{1,9}ms)?$') ? duration(self) >= duration('1s') && duration(self) <= duration('10m') : self.matches('^([0-9]{1,9}|([0-9]{1,9}([.][0-9]{1,9})? ?(y|yrs?|years?|mos?|months?|w|wks?|weeks?|d|days?|h|hrs?|hours?|m|mins?|minutes?|s|secs?|seconds?|ms|msecs?|milliseconds?)(, ?| )?)+)$') && !self.matches('^[0-9]+(d|h|m|s|ms)$')"
                  drainDeadline:
                    default: 10m
                    description: "How long a peer may take to copy its transactions to other peers (drain) when it is being removed or replaced. After this time, the operator reports a problem in the network's status, but keeps waiting. Limits: 10s to 24h. Default: 10m."
                    maxLength: 40
                    minLength: 1
                    pattern: >-
                      ^([0-9]{1,9}|([0-9]{1,9}([.][0-9]{1,9})?
                      ?(y|yrs?|years?|mos?|months?|w|wks?|weeks?|d|days?|h|hrs?|hours?|m|mins?|minutes?|s|secs?|seconds?|ms|msecs?|milliseconds?)(, ?| )?)+)$
                    type: string
                    x-kubernetes-validations:
                    - message: spec.shutdown.drainDeadline must be between 10s and 24h.
                      rule: "self.matches('^[0-9]{1,9}d?$') ? int(self.replace('d', '')) * (self.endsWith('d') ? 86400 : 1) >= 10 && int(self.replace('d', '')) * (self.endsWith('d') ? 86400 : 1) <= 86400 : self != '' && self.matches('^([0-9]{1,6}h)?([0-9]{1,7}m)?([0-9]{1,9}s)?([0-9]{1,9}ms)?$') ? duration(self) >= duration('10s') && duration(self) <= duration('24h') : self.matches('^([0-9]{1,9}|([0-9]{1,9}([.][0-9]{1,9})? ?(y|yrs?|years?|mos?|months?|w|wks?|weeks?|d|days?|h|hrs?|hours?|m|mins?|minutes?|s|secs?|seconds?|ms|msecs?|milliseconds?)(, ?| )?)+)$') && !self.matches('^[0-9]+(d|h|m|s|ms)$')"
                type: object
              site:
                description: "Name of the peer's location, such as `edinburgh`. Each transaction is sent to a site only once, and then spreads within the site. Peers in the same site should therefore be close together and able to connect to each other. Limits: at most 63 characters. Default: none."
                maxLength: 63
                minLength: 1
                nullable: true
                pattern: ^[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?$
                type: string
              storage:
                default:
                  retain:
                    onDelete: true
                    onScaleDown: true
                  size: 1Gi
                description: "The volume on which each peer in the default pool stores its transactions. Default: a 1Gi volume of the cluster's default StorageClass."
                properties:
                  className:
                    description: "The StorageClass of each peer's volume. Existing volumes keep their class. Default: the cluster's default StorageClass."
                    maxLength: 253
                    minLength: 1
                    nullable: true
                    pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                    type: string
                  retain:
                    default:
                      onDelete: true
                      onScaleDown: true
                    description: "Controls whether a volume is kept after its peer is removed. Default: all volumes are kept."
                    properties:
                      onDelete:
                        default: true
                        description: "If true, the volumes are kept when you delete the network or remove the pool. Default: true."
                        type: boolean
                      onScaleDown:
                        default: true
                        description: "If true, the volumes of removed peers are kept when you scale the pool down. The peers reuse these volumes when you scale up again. With either value, a peer copies its transactions to the remaining peers before it is removed. Default: true."
                        type: boolean
                    type: object
                  size:
                    default: 1Gi
                    description: "The size of each peer's volume, in bytes. Existing volumes grow to a larger size, but never shrink. Limits: 16Mi to 64Ti. Default: 1Gi."
                    maxLength: 24
                    minimum: 0.0
                    pattern: ^[0-9]{1,15}(\.[0-9]{1,3})?(m|k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei|[eE][0-9]{1,2})?$
                    x-kubernetes-int-or-string: true
                    x-kubernetes-validations:
                    - message: storage.size must be between 16Mi and 64Ti. Write it like 1Gi.
                      rule: >-
                        isQuantity(string(self)) && [quantity(string(self))].all(size,
                        size.compareTo(quantity('16Mi')) >= 0 && size.compareTo(quantity('64Ti')) <= 0)
                type: object
              tls:
                default:
                  retainAuthority: true
                  trustDomain: sorcha.local
                description: "Settings for the network's certificate authority (CA) and the peers' certificates. Default: the defaults of its fields."
                properties:
                  delivery:
                    description: "Controls how peers get their certificates. With `enrol`, each peer creates its own private key, which never leaves its volume. The peer then uses its pod's ServiceAccount token to request a certificate from the operator. With `secret`, the operator creates the keys and stores them in one Secret per pool. A Secret has room for about 900 peers, which limits the size of a pool. If you omit this field, an existing network keeps its current method. Default: `enrol`, or `secret` if enrolment is turned off in the operator."
                    enum:
                    - enrol
                    - secret
                    nullable: true
                    type: string
                  federated:
                    description: "The root certificates of other organisations, in PEM format. Their peers can join this network if they use the same `networkId`. Each root certificate is trusted only for its own trust domain. To also give an organisation's addresses and see its status, use `spec.partners` instead. Peers share all open registers with every root in this list. Limits: at most 16 entries. Default: none."
                    items:
                      maxLength: 4096
                      minLength: 64
                      pattern: ^-----BEGIN CERTIFICATE-----
                      type: string
                    maxItems: 16
                    type: array
                  issuer:
                    description: "A cert-manager issuer that signs the certificate of the network's CA. Use an issuer type that can sign CA certificates, such as `ca` or `vault`. The private key of the network's CA stays with the operator. Peers trust only the network's CA, not the issuer. A change to this field takes effect the next time the CA is replaced. Default: the CA is self-signed."
                    nullable: true
                    properties:
                      group:
                        default: cert-manager.io
                        description: "The API group of the issuer. Default: cert-manager.io."
                        maxLength: 253
                        minLength: 1
                        type: string
                      kind:
                        default: Issuer
                        description: "The kind of the issuer: `Issuer`, `ClusterIssuer`, or the kind of an external issuer. An `Issuer` must be in the network's namespace. Default: Issuer."
                        maxLength: 63
                        minLength: 1
                        type: string
                      name:
                        description: The name of the issuer.
                        maxLength: 253
                        minLength: 1
                        type: string
                    required:
                    - name
                    type: object
                  retainAuthority:
                    default: true
                    description: "If true, the Secret that contains the CA is kept when you delete the network. A new network with the same name then trusts the same peers. Default: true."
                    type: boolean
                  rotateAuthorityAfter:
                    description: "The operator replaces the CA when its root certificate reaches this age. The replacement does not interrupt links. Limits: 24h to 87600h. Default: two thirds of the root certificate's ten-year lifetime."
                    maxLength: 40
                    minLength: 1
                    nullable: true
                    pattern: >-
                      ^([0-9]{1,9}|([0-9]{1,9}([.][0-9]{1,9})?
                      ?(y|yrs?|years?|mos?|months?|w|wks?|weeks?|d|days?|h|hrs?|hours?|m|mins?|minutes?|s|secs?|seconds?|ms|msecs?|milliseconds?)(, ?| )?)+)$
                    type: string
                    x-kubernetes-validations:
                    - message: spec.tls.rotateAuthorityAfter must be between 24h and 87600h.
                      rule: "self.matches('^[0-9]{1,9}d?$') ? int(self.replace('d', '')) * (self.endsWith('d') ? 86400 : 1) >= 86400 && int(self.replace('d', '')) * (self.endsWith('d') ? 86400 : 1) <= 315360000 : self != '' && self.matches('^([0-9]{1,6}h)?([0-9]{1,7}m)?([0-9]{1,9}s)?([0-9]{1,9}ms)?$') ? duration(self) >= duration('24h') && duration(self) <= duration('87600h') : self.matches('^([0-9]{1,9}|([0-9]{1,9}([.][0-9]{1,9})? ?(y|yrs?|years?|mos?|months?|w|wks?|weeks?|d|days?|h|hrs?|hours?|m|mins?|minutes?|s|secs?|seconds?|ms|msecs?|milliseconds?)(, ?| )?)+)$') && !self.matches('^[0-9]+(d|h|m|s|ms)$')"
                  trustDomain:
                    default: sorcha.local
                    description: "The trust domain of the network's certificate authority (CA). It names your organisation or region, and is part of each peer's SPIFFE URI, `spiffe://<trust domain>/<network id>/<peer>`. Each partner needs a different trust domain, such as its own DNS domain. You cannot change it later. Limits: a DNS name of 1 to 253 characters. Default: sorcha.local."
                    maxLength: 253
                    minLength: 1
                    pattern: ^[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?(\.[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?)*$
                    type: string
                    x-kubernetes-validations:
                    - message: "spec.tls.trustDomain cannot be changed: it is part of every peer's identity. Make a new network instead."
                      rule: self == oldSelf
                type: object
              traces:
                description: "Sends traces of transactions to an OpenTelemetry collector. Default: no tracing."
                nullable: true
                properties:
                  collector:
                    description: "URL of an OpenTelemetry collector, as `http://host:port`. The peer sends transaction traces there by OTLP over HTTP. The default port is 4318 (docs/operating/monitoring.md). Limits: at most 300 characters."
                    maxLength: 300
                    minLength: 8
                    pattern: >-
                      ^http://(\[[0-9A-Fa-f:.]{2,45}\]|[A-Za-z0-9]([-A-Za-z0-9.]*[A-Za-z0-9])?)(:[0-9]{1,5})?/?$
                    type: string
                  oneIn:
                    default: 100
                    description: "Sampling rate for traces. With a value of 100, the peer traces one in every 100 transactions. Peers with the same value trace the same transactions. Limits: 1 to 1000000 transactions. Default: 100."
                    format: int32
                    maximum: 1000000.0
                    minimum: 1.0
                    type: integer
                required:
                - collector
                type: object
            type: object
            x-kubernetes-validations:
            - message: "spec.networkId cannot be changed: it is part of every peer's identity. Make a new network instead."
              rule: >-
                has(self.networkId) == has(oldSelf.networkId) && (!has(self.networkId) ||
                self.networkId == oldSelf.networkId)
            - message: spec.replicas and the replicas of spec.pools must not be above 10000 together.
              rule: "self.replicas + (has(self.pools) ? self.pools.map(pool, pool.replicas).sum() : 0) <= 10000"
            - message: "spec.replicas is too high for spec.expose.address: at most 256 peers get a Service each, and at most 10 by NodePort."
              rule: "!has(self.expose) || !has(self.expose.address) || self.replicas <= (self.expose.type == 'NodePort' ? 10 : 256)"
          status:
            default:
              observedGeneration: -1
            description: The last known state of the network.
            properties:
              addresses:
                description: >-
                  The addresses at which peers outside the cluster can join the network, as
                  `host:port`. The list contains the address of the network's load balancer, and the
                  addresses of the first few peers in each exposed pool.
                items:
                  maxLength: 261
                  type: string
                maxItems: 32
                type: array
              appliedDigest:
                description: >-
                  A digest of the spec that the operator last applied. The operator uses it to
                  notice changes that still wait, for example while the network is paused.
                maxLength: 64
                nullable: true
                type: string
              conditions:
                description: >-
                  The conditions of the network. The main ones are `Ready`, `Progressing`,
                  `Degraded`, `CertificatesReady` and `Linked`. The conditions `RegistersDeclared`,
                  `PartnersLinked`, `Exposed`, `BackedUp`, `Restored`, `Stalled` and `Warnings` appear
                  only when they apply. For the meaning of each condition, see
                  docs/reference/operator.md.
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
                maxItems: 16
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              health:
                description: "`working`, or `failing` if one of the `problems` is an error that is not muted. `unknown` means that no peer reports its problems, or that some peers have not reported them yet."
                maxLength: 16
                nullable: true
                type: string
              observedGeneration:
                description: >-
                  The `metadata.generation` of the manifest that this status describes. It is -1
                  until the operator has seen the network.
                format: int64
                nullable: true
                type: integer
              operatorLease:
                description: >-
                  The Lease of the operator that wrote this status, as `namespace/name`. If the
                  Lease is no longer renewed, the status is out of date.
                maxLength: 320
                nullable: true
                type: string
              partners:
                description: The state of each partner in `spec.partners`, as reported by your peers.
                items:
                  description: The last known state of a partner, over all peers of this network.
                  properties:
                    behind:
                      description: "The partner's replication lag: the number of transactions that its most up-to-date peer is still missing. Only open registers are counted. The field is absent if the number is unknown."
                      format: int64
                      minimum: 0.0
                      nullable: true
                      type: integer
                    lastContact:
                      description: >-
                        The time when the partner was last linked, in RFC 3339 format. The field is
                        absent if the partner is linked now or has never been linked.
                      maxLength: 63
                      nullable: true
                      type: string
                    linked:
                      default: false
                      description: True if transactions can pass between the partner's peers and yours.
                      type: boolean
                    privateOnly:
                      description: "True if the partner's entry has `shareOpenRegisters: false`."
                      type: boolean
                    state:
                      default: ""
                      description: "The state of the connection to the partner: `Linked`, `LinkedIndirectly` (through another partner), `NotLinked`, `RootNotTrusted`, `Retired` or `Unknown`."
                      maxLength: 63
                      type: string
                    trustDomain:
                      description: The trust domain of the partner.
                      maxLength: 253
                      type: string
                  required:
                  - trustDomain
                  type: object
                maxItems: 32
                type: array
              peers:
                default: 0
                description: The number of peers that exist in all pools.
                format: int32
                minimum: 0.0
                type: integer
              peersReady:
                default: 0
                description: The number of ready peers in all pools.
                format: int32
                minimum: 0.0
                type: integer
              pools:
                description: >-
                  The state of each pool, starting with the default pool. A pool that you have
                  removed stays in this list until its last peer is gone.
                items:
                  description: The last known state of one pool.
                  properties:
                    image:
                      description: The container image that new peers in the pool start with.
                      maxLength: 512
                      nullable: true
                      type: string
                    name:
                      description: The name of the pool.
                      maxLength: 63
                      type: string
                    readyReplicas:
                      default: 0
                      description: The number of ready peers in the pool.
                      format: int32
                      minimum: 0.0
                      type: integer
                    replicas:
                      default: 0
                      description: The number of peers that exist in the pool.
                      format: int32
                      minimum: 0.0
                      type: integer
                    updatedReplicas:
                      default: 0
                      description: The number of peers in the pool that run the latest pod template.
                      format: int32
                      minimum: 0.0
                      type: integer
                    wanted:
                      default: 0
                      description: The number of peers that the manifest specifies for the pool.
                      format: int32
                      minimum: 0.0
                      type: integer
                  required:
                  - name
                  type: object
                maxItems: 64
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
              problems:
                description: >-
                  The problems that need an administrator, as found by the peers and the
                  operator. The list contains the 32 most urgent problems, and is updated about once per
                  minute.
                items:
                  description: Something that needs an administrator.
                  properties:
                    code:
                      description: >-
                        The kind of problem, such as `PeerAway`. Each code has a runbook in
                        docs/runbooks.md.
                      maxLength: 1024
                      type: string
                    command:
                      description: The command for the next step, if there is one.
                      maxLength: 1024
                      type: string
                    message:
                      description: >-
                        What is wrong. The operator does not update the message when only a count or an
                        age in it changes.
                      maxLength: 1024
                      type: string
                    mutedUntil:
                      description: Until when the problem is muted, in RFC 3339.
                      maxLength: 64
                      nullable: true
                      type: string
                    nextStep:
                      description: What to do.
                      maxLength: 1024
                      type: string
                    reportedBy:
                      description: "`operator`, or the name of a peer that reports the problem."
                      maxLength: 1024
                      type: string
                    severity:
                      description: "`warning` or `error`."
                      maxLength: 16
                      type: string
                    since:
                      description: When the problem began, in RFC 3339.
                      maxLength: 64
                      nullable: true
                      type: string
                    subject:
                      description: What the problem is about, such as the name of a peer.
                      maxLength: 1024
                      type: string
                  type: object
                maxItems: 32
                type: array
              readyReplicas:
                default: 0
                description: >-
                  The number of ready peers in the default pool. A peer is ready when it can
                  write to its store, serves its local API and has a valid certificate.
                format: int32
                minimum: 0.0
                type: integer
              registers:
                description: >-
                  The state of each private register in `spec.registers`, as reported by the
                  peers.
                items:
                  description: The last known state of a private register.
                  properties:
                    members:
                      default: 0
                      description: The number of members of the register, including the peers of partners.
                      format: int32
                      minimum: 0.0
                      type: integer
                    name:
                      description: The full name of the register.
                      maxLength: 128
                      type: string
                    number:
                      default: 0
                      description: >-
                        The revision number of the register's membership and settings. It is 0 until a
                        peer reports the register.
                      format: int64
                      minimum: 0.0
                      type: integer
                    writers:
                      default: 0
                      description: The number of members that may submit to the register.
                      format: int32
                      minimum: 0.0
                      type: integer
                  required:
                  - name
                  type: object
                maxItems: 256
                type: array
              replicas:
                default: 0
                description: >-
                  The number of peers that exist in the default pool. `kubectl scale` and
                  autoscalers compare this number with `spec.replicas`.
                format: int32
                minimum: 0.0
                type: integer
              selector:
                description: >-
                  The label selector for the pods of the default pool. Autoscalers and `kubectl
                  scale` use it.
                maxLength: 512
                nullable: true
                type: string
            type: object
        required:
        - spec
        title: SorchaPeerNetwork
        type: object
        x-kubernetes-validations:
        - message: "metadata.name must be 1 to 40 lower-case letters, digits and hyphens, begin with a letter and not end with a hyphen: pods and Services are named after it."
          rule: >-
            size(self.metadata.name) <= 40 &&
            self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')
    served: true
    storage: true
    subresources:
      scale:
        labelSelectorPath: .status.selector
        specReplicasPath: .spec.replicas
        statusReplicasPath: .status.replicas
      status: {}
{{- end }}
{{- end }}
