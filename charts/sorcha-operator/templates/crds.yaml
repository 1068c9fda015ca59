{{- /* Written by `cargo xtask generate`: the definition as in crds/generated, for Helm. */}}
{{- if .Values.crds.install }}
# Made from crds/src by `sorcha-operator crd`; do not edit.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {{- include "sorcha-operator.metadata" (dict "root" . "name" "sorchapeernetworks.sorcha.org" "component" "definition" "annotations" (dict "helm.sh/resource-policy" "keep")) | nindent 2 }}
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
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: "A network of Sorcha peers: processes that pass transactions to one another without a central server."
        properties:
          spec:
            description: What the network should be.
            properties:
              applications:
                description: "Programs that run apart from the peers and call them over TLS, each with its identity and rights. A change applies within seconds; only the first application of a pool restarts its peers. At most 128; default: none."
                items:
                  description: A program that uses the network.
                  properties:
                    name:
                      description: >-
                        Its name in metrics, messages and the names of its cursors. A DNS label of 1 to
                        63 characters. Under a new name it has no cursors.
                      maxLength: 63
                      minLength: 1
                      pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                      type: string
                    pool:
                      description: "The pool whose peers serve it and keep its cursors. In another pool it has no cursors. Default: the default pool, `peers`."
                      maxLength: 11
                      minLength: 1
                      nullable: true
                      pattern: ^[a-z]([-a-z0-9]*[a-z])?$
                      type: string
                    read:
                      description: "The registers that it may read, written like `write`. The right to write does not include it. At most 64; default: none."
                      items:
                        maxLength: 128
                        minLength: 1
                        type: string
                      maxItems: 64
                      type: array
                    serviceAccount:
                      description: "The ServiceAccount of its pods, which prove it with a projected token. Default: none, and tokenSecret is needed."
                      nullable: true
                      properties:
                        name:
                          description: Its name.
                          maxLength: 253
                          minLength: 1
                          pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                          type: string
                        namespace:
                          description: "Its namespace. Default: that of the network."
                          maxLength: 63
                          minLength: 1
                          nullable: true
                          pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                          type: string
                      required:
                      - name
                      type: object
                    submissionsPerSecond:
                      description: "What each peer accepts from it in a second. 1 to 1000000 submissions; default: no limit."
                      format: int32
                      maximum: 1000000.0
                      minimum: 1.0
                      nullable: true
                      type: integer
                    tokenSecret:
                      description: "A Secret in the namespace of the network whose key `token` holds the application's token, for callers outside the cluster. Default: none, and serviceAccount is needed."
                      maxLength: 253
                      minLength: 1
                      nullable: true
                      pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                      type: string
                    write:
                      description: "The registers that it may publish in: labels, or full names of private registers; `*` stands for any text. At most 64; default: none."
                      items:
                        maxLength: 128
                        minLength: 1
                        type: string
                      maxItems: 64
                      type: array
                    writePrivate:
                      description: "As `write`, but a submission is refused unless its register is private. At most 64; default: none."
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
                description: "A continuous backup of one peer to a bucket or a volume, and a restore from there. A change restarts no peer. Default: none."
                nullable: true
                properties:
                  claimName:
                    description: "A PersistentVolumeClaim in the namespace of the network. The backup is the folder on it that has the network id as its name. Default: none, and `to` is needed."
                    maxLength: 253
                    minLength: 1
                    nullable: true
                    pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                    type: string
                  credentialsSecret:
                    description: "A Secret in the namespace of the network with `AWS_ACCESS_KEY_ID` and `AWS_SECRET_ACCESS_KEY`, and perhaps `AWS_REGION`, `AWS_ENDPOINT_URL` and the server's root as `ca.crt`. Default: none, and a bucket needs serviceAccountName."
                    maxLength: 253
                    minLength: 1
                    nullable: true
                    pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                    type: string
                  erasureDelay:
                    default: 7d
                    description: >-
                      An erased body is dropped so long after its erasure has reached the backup. 1s
                      to 8760h; default 7d.
                    maxLength: 40
                    minLength: 1
                    pattern: >-
                      ^([0-9]{1,9}|([0-9]{1,9}([.][0-9]{1,9})?
                      ?(w|wks?|weeks?|d|days?|h|hrs?|hours?|m|mins?|minutes?|s|secs?|seconds?|ms|msecs?|milliseconds?)(, ?| )?)+)$
                    type: string
                    x-kubernetes-validations:
                    - message: spec.backup.erasureDelay must be between 1s and 8760h.
                      rule: "self.matches('^[0-9]{1,9}d?$') ? int(self.replace('d', '')) * (self.endsWith('d') ? 86400 : 1) >= 1 && int(self.replace('d', '')) * (self.endsWith('d') ? 86400 : 1) <= 31536000 : self != '' && self.matches('^([0-9]{1,6}h)?([0-9]{1,7}m)?([0-9]{1,9}s)?([0-9]{1,9}ms)?$') ? duration(self) >= duration('1s') && duration(self) <= duration('8760h') : self.matches('^([0-9]{1,9}|([0-9]{1,9}([.][0-9]{1,9})? ?(w|wks?|weeks?|d|days?|h|hrs?|hours?|m|mins?|minutes?|s|secs?|seconds?|ms|msecs?|milliseconds?)(, ?| )?)+)$') && !self.matches('^[0-9]+[a-z]{1,2}$')"
                  every:
                    default: 1m
                    description: >-
                      Time between two runs. A run that finds nothing new writes nothing. 1s to 24h;
                      default 1m.
                    maxLength: 40
                    minLength: 1
                    pattern: >-
                      ^([0-9]{1,9}|([0-9]{1,9}([.][0-9]{1,9})?
                      ?(w|wks?|weeks?|d|days?|h|hrs?|hours?|m|mins?|minutes?|s|secs?|seconds?|ms|msecs?|milliseconds?)(, ?| )?)+)$
                    type: string
                    x-kubernetes-validations:
                    - message: spec.backup.every must be between 1s and 24h.
                      rule: "self.matches('^[0-9]{1,9}d?$') ? int(self.replace('d', '')) * (self.endsWith('d') ? 86400 : 1) >= 1 && int(self.replace('d', '')) * (self.endsWith('d') ? 86400 : 1) <= 86400 : self != '' && self.matches('^([0-9]{1,6}h)?([0-9]{1,7}m)?([0-9]{1,9}s)?([0-9]{1,9}ms)?$') ? duration(self) >= duration('1s') && duration(self) <= duration('24h') : self.matches('^([0-9]{1,9}|([0-9]{1,9}([.][0-9]{1,9})? ?(w|wks?|weeks?|d|days?|h|hrs?|hours?|m|mins?|minutes?|s|secs?|seconds?|ms|msecs?|milliseconds?)(, ?| )?)+)$') && !self.matches('^[0-9]+[a-z]{1,2}$')"
                  peer:
                    description: "The peer that is backed up, such as `ledger-peers-0`. The backup has only the registers that this peer holds. Default: the first peer of the default pool."
                    maxLength: 63
                    minLength: 1
                    nullable: true
                    pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                    type: string
                  resources:
                    description: "Processor and memory of the writer. Default: requests of 50m processor and 128Mi memory, no limits."
                    nullable: true
                    properties:
                      limits:
                        description: "What each peer may use at most. Default: no limit."
                        nullable: true
                        properties:
                          cpu:
                            description: "Processor, in cores: `500m` is half of one. Default: see the level above."
                            maxLength: 24
                            minimum: 0.0
                            nullable: true
                            pattern: ^[0-9]{1,15}(\.[0-9]{1,3})?(m|k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei|[eE][0-9]{1,2})?$
                            x-kubernetes-int-or-string: true
                          ephemeral-storage:
                            description: "Scratch space on the node's disk (logs), in bytes. Default: see the level above."
                            maxLength: 24
                            minimum: 0.0
                            nullable: true
                            pattern: ^[0-9]{1,15}(\.[0-9]{1,3})?(m|k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei|[eE][0-9]{1,2})?$
                            x-kubernetes-int-or-string: true
                          memory:
                            description: "Memory, in bytes, such as `256Mi`. Default: see the level above."
                            maxLength: 24
                            minimum: 0.0
                            nullable: true
                            pattern: ^[0-9]{1,15}(\.[0-9]{1,3})?(m|k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei|[eE][0-9]{1,2})?$
                            x-kubernetes-int-or-string: true
                        type: object
                      requests:
                        description: "What the scheduler reserves for each peer. Default: 50m processor and 128Mi memory, or the limit if that is lower."
                        nullable: true
                        properties:
                          cpu:
                            description: "Processor, in cores: `500m` is half of one. Default: see the level above."
                            maxLength: 24
                            minimum: 0.0
                            nullable: true
                            pattern: ^[0-9]{1,15}(\.[0-9]{1,3})?(m|k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei|[eE][0-9]{1,2})?$
                            x-kubernetes-int-or-string: true
                          ephemeral-storage:
                            description: "Scratch space on the node's disk (logs), in bytes. Default: see the level above."
                            maxLength: 24
                            minimum: 0.0
                            nullable: true
                            pattern: ^[0-9]{1,15}(\.[0-9]{1,3})?(m|k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei|[eE][0-9]{1,2})?$
                            x-kubernetes-int-or-string: true
                          memory:
                            description: "Memory, in bytes, such as `256Mi`. Default: see the level above."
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
                    description: "Restore the backup into the network first; `{}` restores everything. It runs once for each volume of the peer and each choice of these fields. Default: nothing is restored."
                    nullable: true
                    properties:
                      cursors:
                        default: true
                        description: >-
                          Restore the progress of cursors. Without it applications get the restored
                          transactions again. Default true.
                        type: boolean
                      ignoreRevocations:
                        default: false
                        description: >-
                          Also transactions of signers that were revoked in the backup and are not in
                          spec.revoked. Default false.
                        type: boolean
                      includeExpired:
                        default: false
                        description: >-
                          Also transactions that have expired under an earlier retention, as far as the
                          present one keeps them. Default false.
                        type: boolean
                      registers:
                        description: "Only these registers: labels, or names of private registers. At most 256; default: all."
                        items:
                          maxLength: 128
                          minLength: 1
                          type: string
                        maxItems: 256
                        type: array
                      trustRoots:
                        description: "SHA-256 fingerprints of roots in the backup that the network lacks, such as that of its lost certificate authority. Peers then accept transactions under them for good, and no links. At most 32; default: none, and the restore waits if the backup has such a root."
                        items:
                          maxLength: 128
                          minLength: 1
                          type: string
                        maxItems: 32
                        type: array
                      until:
                        description: "Only transactions published up to this time, such as `2026-12-17T10:00:00Z`. Later removals and erasures apply all the same. Default: all."
                        maxLength: 40
                        minLength: 1
                        nullable: true
                        type: string
                    type: object
                  retention:
                    description: "A transaction is deleted from the backup so long after the peer has removed it. 1m to 87600h; default: never."
                    maxLength: 40
                    minLength: 1
                    nullable: true
                    pattern: >-
                      ^([0-9]{1,9}|([0-9]{1,9}([.][0-9]{1,9})?
                      ?(w|wks?|weeks?|d|days?|h|hrs?|hours?|m|mins?|minutes?|s|secs?|seconds?|ms|msecs?|milliseconds?)(, ?| )?)+)$
                    type: string
                    x-kubernetes-validations:
                    - message: spec.backup.retention must be between 1m and 87600h.
                      rule: "self.matches('^[0-9]{1,9}d?$') ? int(self.replace('d', '')) * (self.endsWith('d') ? 86400 : 1) >= 60 && int(self.replace('d', '')) * (self.endsWith('d') ? 86400 : 1) <= 315360000 : self != '' && self.matches('^([0-9]{1,6}h)?([0-9]{1,7}m)?([0-9]{1,9}s)?([0-9]{1,9}ms)?$') ? duration(self) >= duration('1m') && duration(self) <= duration('87600h') : self.matches('^([0-9]{1,9}|([0-9]{1,9}([.][0-9]{1,9})? ?(w|wks?|weeks?|d|days?|h|hrs?|hours?|m|mins?|minutes?|s|secs?|seconds?|ms|msecs?|milliseconds?)(, ?| )?)+)$') && !self.matches('^[0-9]+[a-z]{1,2}$')"
                  serviceAccountName:
                    description: "The ServiceAccount of the writer's pod, for clusters that give it a role of the cloud, such as by IRSA. Default: that of the peers."
                    maxLength: 253
                    minLength: 1
                    nullable: true
                    pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                    type: string
                  to:
                    description: "The bucket, as `s3://BUCKET/PREFIX`. Bodies are as readable as the bucket. Default: none, and claimName is needed."
                    maxLength: 500
                    minLength: 1
                    nullable: true
                    type: string
                type: object
                x-kubernetes-validations:
                - message: >-
                    give either spec.backup.to, for a bucket, or spec.backup.claimName, for a
                    volume.
                  rule: has(self.to) != has(self.claimName)
              bans:
                description: "Peers and networks from which every peer refuses connections, within seconds and without a restart: `peer-3`, the SPIFFE URI of a peer of another network, `192.0.2.7`, `10.0.0.0/8`. Transactions of a banned peer still arrive through other peers. At most 256, each once; default: none."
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
                description: "Peers of other installations to contact first. Default: the network's own peers only."
                properties:
                  addresses:
                    description: "Peers outside this manifest, as `host:port` with a DNS name, an IPv4 address or an IPv6 address in brackets; or as the name of a service such as `_sorcha._tcp.example.org`, whose SRV records give host and port. Names are resolved again at every attempt. At most 64, each once; default: none."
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
              discovery:
                default:
                  forgetAfter: 60s
                  heartbeatInterval: 5s
                  refreshInterval: 15m
                description: "How peers find one another and notice failures. Default: suits networks of 3 to 10000 peers."
                properties:
                  forgetAfter:
                    default: 60s
                    description: >-
                      A peer that no other peer could reach for this long is removed from the
                      members. At least twice `discovery.heartbeatInterval`. 1s to 24h; default 60s.
                    maxLength: 40
                    minLength: 1
                    pattern: >-
                      ^([0-9]{1,9}|([0-9]{1,9}([.][0-9]{1,9})?
                      ?(w|wks?|weeks?|d|days?|h|hrs?|hours?|m|mins?|minutes?|s|secs?|seconds?|ms|msecs?|milliseconds?)(, ?| )?)+)$
                    type: string
                    x-kubernetes-validations:
                    - message: spec.discovery.forgetAfter must be between 1s and 24h.
                      rule: "self.matches('^[0-9]{1,9}d?$') ? int(self.replace('d', '')) * (self.endsWith('d') ? 86400 : 1) >= 1 && int(self.replace('d', '')) * (self.endsWith('d') ? 86400 : 1) <= 86400 : self != '' && self.matches('^([0-9]{1,6}h)?([0-9]{1,7}m)?([0-9]{1,9}s)?([0-9]{1,9}ms)?$') ? duration(self) >= duration('1s') && duration(self) <= duration('24h') : self.matches('^([0-9]{1,9}|([0-9]{1,9}([.][0-9]{1,9})? ?(w|wks?|weeks?|d|days?|h|hrs?|hours?|m|mins?|minutes?|s|secs?|seconds?|ms|msecs?|milliseconds?)(, ?| )?)+)$') && !self.matches('^[0-9]+[a-z]{1,2}$')"
                  heartbeatInterval:
                    default: 5s
                    description: >-
                      A linked peer that sends nothing for this long is pinged; on most idle links
                      only after nine times as long, up to 45s. A dead peer is noticed within three
                      intervals. 100ms to 10m; default 5s.
                    maxLength: 40
                    minLength: 1
                    pattern: >-
                      ^([0-9]{1,9}|([0-9]{1,9}([.][0-9]{1,9})?
                      ?(w|wks?|weeks?|d|days?|h|hrs?|hours?|m|mins?|minutes?|s|secs?|seconds?|ms|msecs?|milliseconds?)(, ?| )?)+)$
                    type: string
                    x-kubernetes-validations:
                    - message: spec.discovery.heartbeatInterval must be between 100ms and 10m.
                      rule: "self.matches('^[0-9]{1,9}d?$') ? int(self.replace('d', '')) * (self.endsWith('d') ? 86400 : 1) >= 1 && int(self.replace('d', '')) * (self.endsWith('d') ? 86400 : 1) <= 600 : self != '' && self.matches('^([0-9]{1,6}h)?([0-9]{1,7}m)?([0-9]{1,9}s)?([0-9]{1,9}ms)?$') ? duration(self) >= duration('100ms') && duration(self) <= duration('10m') : self.matches('^([0-9]{1,9}|([0-9]{1,9}([.][0-9]{1,9})? ?(w|wks?|weeks?|d|days?|h|hrs?|hours?|m|mins?|minutes?|s|secs?|seconds?|ms|msecs?|milliseconds?)(, ?| )?)+)$') && !self.matches('^[0-9]+[a-z]{1,2}$')"
                  refreshInterval:
                    default: 15m
                    description: >-
                      How often at least a peer exchanges membership records with a random other
                      peer. While exchanges bring news, the next one follows within seconds. 1s to 24h;
                      default 15m.
                    maxLength: 40
                    minLength: 1
                    pattern: >-
                      ^([0-9]{1,9}|([0-9]{1,9}([.][0-9]{1,9})?
                      ?(w|wks?|weeks?|d|days?|h|hrs?|hours?|m|mins?|minutes?|s|secs?|seconds?|ms|msecs?|milliseconds?)(, ?| )?)+)$
                    type: string
                    x-kubernetes-validations:
                    - message: spec.discovery.refreshInterval must be between 1s and 24h.
                      rule: "self.matches('^[0-9]{1,9}d?$') ? int(self.replace('d', '')) * (self.endsWith('d') ? 86400 : 1) >= 1 && int(self.replace('d', '')) * (self.endsWith('d') ? 86400 : 1) <= 86400 : self != '' && self.matches('^([0-9]{1,6}h)?([0-9]{1,7}m)?([0-9]{1,9}s)?([0-9]{1,9}ms)?$') ? duration(self) >= duration('1s') && duration(self) <= duration('24h') : self.matches('^([0-9]{1,9}|([0-9]{1,9}([.][0-9]{1,9})? ?(w|wks?|weeks?|d|days?|h|hrs?|hours?|m|mins?|minutes?|s|secs?|seconds?|ms|msecs?|milliseconds?)(, ?| )?)+)$') && !self.matches('^[0-9]+[a-z]{1,2}$')"
                type: object
                x-kubernetes-validations:
                - message: >-
                    spec.discovery.forgetAfter must be at least twice
                    spec.discovery.heartbeatInterval, or peers are forgotten before anybody has asked whether they live.
                  rule: >-
                    self.forgetAfter == '' ||
                    !self.forgetAfter.matches('^([0-9]{1,6}h)?([0-9]{1,7}m)?([0-9]{1,9}s)?([0-9]{1,9}ms)?$') || self.heartbeatInterval == '' ||
                    !self.heartbeatInterval.matches('^([0-9]{1,6}h)?([0-9]{1,7}m)?([0-9]{1,9}s)?([0-9]{1,9}ms)?$') || duration(self.forgetAfter) >= duration(self.heartbeatInterval) + duration(self.heartbeatInterval)
              expose:
                description: "How peers of the default pool are reached from outside the cluster. Default: not at all."
                nullable: true
                properties:
                  address:
                    description: "Address under which each peer is reached from outside, as `host:port` with `{ordinal}` for its number, such as `peer-{ordinal}.ledger.example:7450`. Every peer gets a Service of its own, on that port, and advertises this address beside the one in the cluster. DNS names are not created, and routes only with gateway. Default: none."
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
                    description: "Annotations of the Services, such as those that configure a load balancer or external-dns. `{ordinal}` in a value becomes the peer's number. At most 32, values up to 1024 characters; default: none."
                    maxProperties: 32
                    type: object
                  externalTrafficPolicy:
                    description: "Where a node sends connections that reach it from outside the cluster. `Cluster`: to ready peers on any node; they see the node's address instead of the client's. `Local`: only to ready peers on the same node; they see the client's address, so that bans and limits by address apply to it. A node without a ready peer then drops the connection. Not for type ClusterIP; default: what the cluster does, Cluster."
                    enum:
                    - Cluster
                    - Local
                    nullable: true
                    type: string
                  gateway:
                    description: "The Gateway (Gateway API) through which all peers are reached at one address. Each peer gets a TLSRoute for the host of its address. Default: none."
                    nullable: true
                    properties:
                      name:
                        description: Name of the Gateway. Required; 1 to 253 characters.
                        maxLength: 253
                        minLength: 1
                        pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                        type: string
                      namespace:
                        description: "Namespace of the Gateway. 1 to 63 characters; default: that of the network."
                        maxLength: 63
                        minLength: 1
                        nullable: true
                        pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                        type: string
                      sectionName:
                        description: "Name of the listener. 1 to 253 characters; default: every listener that admits the routes."
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                        type: string
                      sourceRanges:
                        description: "The networks from which the gateway connects to the peers, such as the cluster's pod network. Many callers share such an address, so peers neither refuse nor ban by it. A change restarts the peers. At most 16; default: all private networks."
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
                    description: "The implementation of the load balancers, such as `service.k8s.aws/nlb`. Kubernetes cannot change it in a Service that exists. Only for type LoadBalancer, at most 317 characters; default: the cluster's."
                    maxLength: 317
                    minLength: 1
                    nullable: true
                    type: string
                  loadBalancerSourceRanges:
                    description: "The networks that the load balancers admit, such as `192.0.2.0/24`. Only for type LoadBalancer, at most 64; default: all."
                    items:
                      maxLength: 49
                      minLength: 1
                      type: string
                    maxItems: 64
                    type: array
                  perPeer:
                    description: "Give each peer a load balancer of its own without an address in the manifest: the peer advertises the address that its balancer is given, with port 7450. Only for type LoadBalancer, at most 256 peers; default false."
                    type: boolean
                  type:
                    default: ClusterIP
                    description: "Type of the Service: `ClusterIP`, `NodePort` or `LoadBalancer`; default ClusterIP. Without an address it is the network's Service, which leads to any ready peer; with one, each peer gets a Service of its own."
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
                - message: "externalTrafficPolicy has no effect for type ClusterIP: take it away, or write another type."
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
                description: "How applications outside the cluster reach the peers of one pool. Default: not at all."
                nullable: true
                properties:
                  annotations:
                    additionalProperties:
                      maxLength: 1024
                      type: string
                    description: "Annotations of the Service, such as those that configure a load balancer or external-dns. At most 32, values up to 1024 characters; default: none."
                    maxProperties: 32
                    type: object
                  hosts:
                    description: "DNS names and IP addresses by which callers reach the Service; they are added to the peers' certificate. DNS records are not created. At most 16; default: only the names in the cluster."
                    items:
                      maxLength: 253
                      minLength: 1
                      type: string
                    maxItems: 16
                    type: array
                  pool:
                    description: "The pool whose Service for applications is meant. Default: the default pool, `peers`."
                    maxLength: 11
                    minLength: 1
                    nullable: true
                    pattern: ^[a-z]([-a-z0-9]*[a-z])?$
                    type: string
                  type:
                    default: ClusterIP
                    description: "Type of the Service: `ClusterIP`, `NodePort` or `LoadBalancer`; default ClusterIP."
                    enum:
                    - ClusterIP
                    - NodePort
                    - LoadBalancer
                    type: string
                type: object
              hold:
                description: "The open registers that the peers of the default pool store, by label; the register of test transactions is added. Private registers go by their members. A change restarts these peers. At most 256 labels; default: all open registers."
                items:
                  maxLength: 128
                  minLength: 1
                  type: string
                maxItems: 256
                nullable: true
                type: array
              image:
                description: "Container image of all peers. Default: the image of the operator version that first deployed the network; an upgrade of the operator alone changes no peer."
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
                description: "Limits of each peer. Default: see each field."
                properties:
                  bodyBytesMax:
                    default: 64Mi
                    description: >-
                      Maximum length of a body that local applications may submit. 1Ki to 256Mi in
                      bytes; default 64Mi.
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
                    description: Memory for caching the indices of the store. 1Mi to 64Gi in bytes; default 32Mi.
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
                    description: Maximum number of links to other peers. 1 to 65536 links; default 1024.
                    format: int32
                    maximum: 65536.0
                    minimum: 1.0
                    type: integer
                  submissionsMax:
                    default: 4096
                    description: >-
                      Maximum number of submissions in progress. Further ones are refused with a time
                      to retry. 1 to 1000000 submissions; default 4096.
                    format: int32
                    maximum: 1000000.0
                    minimum: 1.0
                    type: integer
                  submitBytesMax:
                    default: 256Mi
                    description: >-
                      Maximum size of all bodies that are being submitted at the same time; one of
                      `limits.bodyBytesMax` is always accepted. Further submissions are refused with a
                      time to retry. 1Mi to 4Gi in bytes; default 256Mi.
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
                description: "Links between peers. Default: see each field."
                properties:
                  climbAfter:
                    default: 45s
                    description: >-
                      A link that uses `exchange` or `rest`, because something between the peers
                      blocks streams, tries a better transport after this long, then after twice as long
                      each time, up to twenty times as long. 1s to 1h; default 45s.
                    maxLength: 40
                    minLength: 1
                    pattern: >-
                      ^([0-9]{1,9}|([0-9]{1,9}([.][0-9]{1,9})?
                      ?(w|wks?|weeks?|d|days?|h|hrs?|hours?|m|mins?|minutes?|s|secs?|seconds?|ms|msecs?|milliseconds?)(, ?| )?)+)$
                    type: string
                    x-kubernetes-validations:
                    - message: spec.links.climbAfter must be between 1s and 1h.
                      rule: "self.matches('^[0-9]{1,9}d?$') ? int(self.replace('d', '')) * (self.endsWith('d') ? 86400 : 1) >= 1 && int(self.replace('d', '')) * (self.endsWith('d') ? 86400 : 1) <= 3600 : self != '' && self.matches('^([0-9]{1,6}h)?([0-9]{1,7}m)?([0-9]{1,9}s)?([0-9]{1,9}ms)?$') ? duration(self) >= duration('1s') && duration(self) <= duration('1h') : self.matches('^([0-9]{1,9}|([0-9]{1,9}([.][0-9]{1,9})? ?(w|wks?|weeks?|d|days?|h|hrs?|hours?|m|mins?|minutes?|s|secs?|seconds?|ms|msecs?|milliseconds?)(, ?| )?)+)$') && !self.matches('^[0-9]+[a-z]{1,2}$')"
                  compression:
                    default: lz4
                    description: "How bodies of transactions travel to peers with the same setting. `lz4`: compressed, where a body has 1000 bytes or more and a tenth is saved. `none`: as they are, so that lengths on the wire do not show how well a body compresses. What is stored and read is the same in both cases. Default lz4."
                    enum:
                    - lz4
                    - none
                    type: string
                  downloadMax:
                    description: "Most bytes a second that the peer reads from all other peers together. 16Ki to 10Gi in bytes; default: none."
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
                    description: "Transports that links may use, dialled or accepted: `stream` (gRPC streams), `exchange` (unary gRPC calls), `rest` (calls over HTTP/1.1). Without `rest`, callers without a client certificate are refused, and links cannot pass a proxy or an ingress that ends TLS. Each once; default stream, exchange, rest."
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
                    description: "Most bytes a second that the peer sends to all other peers together. Transactions then take longer to spread; none is lost. 16Ki to 10Gi in bytes; default: none."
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
                description: "Logs of the peers. Default: level info, as text."
                properties:
                  format:
                    default: text
                    description: "Format of log lines on standard error: `text` for people, `json` for programs. Default text."
                    enum:
                    - text
                    - json
                    type: string
                  level:
                    default: info
                    description: "`off`, `error`, `warn`, `info`, `debug` or `trace`, or a filter such as `info,sorcha_peer::store=debug`. At most 256 characters; default info."
                    maxLength: 256
                    minLength: 1
                    pattern: ^[a-z0-9_:,=-]+$
                    type: string
                type: object
              monitoring:
                default:
                  interval: 30s
                  podMonitor: true
                description: "How Prometheus finds the peers. Default: by a PodMonitor, where the cluster has that kind."
                properties:
                  interval:
                    default: 30s
                    description: How often metrics are scraped. 5s to 1h; default 30s.
                    maxLength: 40
                    minLength: 1
                    pattern: >-
                      ^([0-9]{1,9}|([0-9]{1,9}([.][0-9]{1,9})?
                      ?(w|wks?|weeks?|d|days?|h|hrs?|hours?|m|mins?|minutes?|s|secs?|seconds?|ms|msecs?|milliseconds?)(, ?| )?)+)$
                    type: string
                    x-kubernetes-validations:
                    - message: spec.monitoring.interval must be between 5s and 1h.
                      rule: "self.matches('^[0-9]{1,9}d?$') ? int(self.replace('d', '')) * (self.endsWith('d') ? 86400 : 1) >= 5 && int(self.replace('d', '')) * (self.endsWith('d') ? 86400 : 1) <= 3600 : self != '' && self.matches('^([0-9]{1,6}h)?([0-9]{1,7}m)?([0-9]{1,9}s)?([0-9]{1,9}ms)?$') ? duration(self) >= duration('5s') && duration(self) <= duration('1h') : self.matches('^([0-9]{1,9}|([0-9]{1,9}([.][0-9]{1,9})? ?(w|wks?|weeks?|d|days?|h|hrs?|hours?|m|mins?|minutes?|s|secs?|seconds?|ms|msecs?|milliseconds?)(, ?| )?)+)$') && !self.matches('^[0-9]+[a-z]{1,2}$')"
                  labels:
                    additionalProperties:
                      maxLength: 63
                      type: string
                    description: "Labels of the PodMonitor, by which a Prometheus selects it. At most 32, values up to 63 characters; default: only those of the network."
                    maxProperties: 32
                    type: object
                  podMonitor:
                    default: true
                    description: >-
                      Create a PodMonitor (monitoring.coreos.com/v1), where the cluster has that
                      kind. Default true.
                    type: boolean
                type: object
              nat:
                default:
                  answerStun: false
                description: "Help for peers behind NATs. Default: see each field."
                properties:
                  answerStun:
                    default: false
                    description: >-
                      Answer STUN requests (RFC 8489) of peers outside the cluster, so that they
                      learn their public address. This opens port 7450 for UDP beside TCP in the Services
                      and in the NetworkPolicy; not every load balancer accepts both. Default false.
                    type: boolean
                type: object
              networkId:
                description: "Network id: peers link only to peers with the same id, and it is part of every peer's identity. A DNS label of 1 to 63 characters; default: the manifest's name. Cannot be changed."
                maxLength: 63
                minLength: 1
                nullable: true
                pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                type: string
              networkPolicy:
                default:
                  enabled: true
                description: "Who may connect to the peers' pods. Default: every address on the TLS port, which asks for a certificate; pods of the cluster on the port with metrics."
                properties:
                  enabled:
                    default: true
                    description: Create a NetworkPolicy. Default true.
                    type: boolean
                  metricsFrom:
                    description: "Pods that may read metrics and health, port 7452. At most 16 entries; default: all pods of the cluster."
                    items:
                      description: Pods by their labels.
                      properties:
                        namespaceLabels:
                          additionalProperties:
                            maxLength: 63
                            type: string
                          description: "Labels that their namespaces must have. Default: the network's own namespace."
                          maxProperties: 32
                          type: object
                        podLabels:
                          additionalProperties:
                            maxLength: 63
                            type: string
                          description: "Labels that the pods must have. Default: all pods of those namespaces."
                          maxProperties: 32
                          type: object
                      type: object
                      x-kubernetes-validations:
                      - message: namespaceLabels or podLabels must be given, or no pod matches.
                        rule: has(self.namespaceLabels) || has(self.podLabels)
                    maxItems: 16
                    type: array
                  openPorts:
                    description: "More TCP ports that the NetworkPolicy opens to every address, such as 15008, on which the ambient mode of Istio delivers traffic to pods. 1 to 65535; at most 16, each once; default: only those of the peers and of containers in podTemplate."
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
                description: >-
                  Accept submissions only to private registers and to the labels in
                  `openRegisters`. Peers before 0.2.0 ignore it. A change restarts all peers. Default false.
                type: boolean
              openRegisters:
                description: "Labels that stay open registers although they look like the name of a private one, `<trust domain>/<name>`. A change restarts all peers. At most 256 labels; default: none."
                items:
                  maxLength: 128
                  minLength: 1
                  type: string
                maxItems: 256
                type: array
              partners:
                description: "The other installations of this network, in other regions or organisations; `kubectl sorcha partner show` prints an entry. The entry with this network's own trust domain adds only its retired roots, so all may use one list. A change restarts no peer. At most 32; default: none."
                items:
                  description: Another installation of this network. It holds public data only.
                  properties:
                    addresses:
                      description: "Where some of its peers are reached, written like `spec.bootstrap.addresses`. At most 8; default: none, and its peers dial ours."
                      items:
                        maxLength: 261
                        minLength: 3
                        pattern: >-
                          ^((\[[0-9A-Fa-f:.]{2,45}\]|[A-Za-z0-9]([-A-Za-z0-9.]*[A-Za-z0-9])?):([1-9][0-9]{0,3}|[1-5][0-9]{4}|6[0-4][0-9]{3}|65[0-4][0-9]{2}|655[0-2][0-9]|6553[0-5])|_[A-Za-z0-9][-A-Za-z0-9]{0,61}\._tcp\.[A-Za-z0-9]([-A-Za-z0-9.]*[A-Za-z0-9])?)$
                        type: string
                      maxItems: 8
                      type: array
                    retiredRoots:
                      description: "Its former roots, each as PEM. They verify the transactions that were signed under them, and allow no link. At most 20; default: none."
                      items:
                        maxLength: 4096
                        minLength: 64
                        pattern: ^-----BEGIN CERTIFICATE-----
                        type: string
                      maxItems: 20
                      type: array
                    roots:
                      description: "The roots of its certificate authority, each as PEM: two while it replaces one. At most 4; default: none, and its peers cannot link."
                      items:
                        maxLength: 4096
                        minLength: 64
                        pattern: ^-----BEGIN CERTIFICATE-----
                        type: string
                      maxItems: 4
                      type: array
                    trustDomain:
                      description: Its `spec.tls.trustDomain`, a DNS name of 1 to 253 characters.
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
                description: >-
                  While this is true, the operator applies, replaces and drains nothing. It still
                  renews certificates and reports the status. Default false.
                type: boolean
              placement:
                default:
                  spread:
                    nodes: preferred
                    zones: preferred
                description: "On which nodes the peers of the default pool run. Default: any, spread over nodes and zones where possible."
                properties:
                  nodeSelector:
                    additionalProperties:
                      maxLength: 63
                      type: string
                    description: "Labels that a node must have. At most 32, values up to 63 characters; default: none."
                    maxProperties: 32
                    type: object
                  priorityClassName:
                    description: "PriorityClass of the pods. 1 to 253 characters; default: the cluster's default."
                    maxLength: 253
                    minLength: 1
                    nullable: true
                    pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                    type: string
                  spread:
                    default:
                      nodes: preferred
                      zones: preferred
                    description: "How the peers of the pool are spread, so that one failure stops few of them. Default: see each field."
                    properties:
                      nodes:
                        default: preferred
                        description: "Over nodes: `preferred`, `required` (a peer stays pending where it would make the spread uneven) or `none`; default preferred."
                        enum:
                        - preferred
                        - required
                        - none
                        type: string
                      zones:
                        default: preferred
                        description: Over zones, with the same values; default preferred.
                        enum:
                        - preferred
                        - required
                        - none
                        type: string
                    type: object
                  tolerations:
                    description: "Taints of nodes that the peers tolerate. At most 16; default: none."
                    items:
                      description: A taint that peers tolerate.
                      properties:
                        effect:
                          description: "Effect of the taint: `NoSchedule`, `PreferNoSchedule` or `NoExecute`; default: every effect."
                          enum:
                          - NoSchedule
                          - PreferNoSchedule
                          - NoExecute
                          nullable: true
                          type: string
                        key:
                          description: "Key of the taint. 1 to 253 characters; default: every key."
                          maxLength: 253
                          minLength: 1
                          nullable: true
                          type: string
                        operator:
                          default: Equal
                          description: "`Equal` compares the value, `Exists` takes any; default Equal."
                          enum:
                          - Equal
                          - Exists
                          type: string
                        tolerationSeconds:
                          description: "How long a peer stays on a node after the taint was added, in seconds. 0 to 31536000; default: for ever."
                          format: int64
                          maximum: 31536000.0
                          minimum: 0.0
                          nullable: true
                          type: integer
                        value:
                          description: "Value of the taint. At most 63 characters; default: empty."
                          maxLength: 63
                          nullable: true
                          type: string
                      type: object
                      x-kubernetes-validations:
                      - message: "value has no effect with operator Exists: take it away, or write operator Equal."
                        rule: self.operator != 'Exists' || !has(self.value) || size(self.value) == 0
                      - message: key is missing; without one, write operator Exists, which tolerates every taint.
                        rule: has(self.key) || self.operator == 'Exists'
                      - message: tolerationSeconds needs effect NoExecute.
                        rule: "!has(self.tolerationSeconds) || (has(self.effect) && self.effect == 'NoExecute')"
                    maxItems: 16
                    type: array
                type: object
              podTemplate:
                description: "Additions to the pods of the default pool, as `metadata` and `spec` of a pod: labels, annotations, containers, init containers, volumes, pull secrets. docs/reference/manifest.md lists what is refused. At most 64 KiB as JSON; default: nothing."
                nullable: true
                type: object
                x-kubernetes-preserve-unknown-fields: true
              pools:
                description: "More groups of peers in the same network, each with equal peers, such as larger ones or ones in another zone. At most 7 beside the default one; default: none. The peers of a removed pool hand over what they hold first."
                items:
                  description: A group of equal peers.
                  properties:
                    expose:
                      description: "How the peers are reached from outside the cluster. Needs an address or perPeer; default: not at all."
                      nullable: true
                      properties:
                        address:
                          description: "Address under which each peer is reached from outside, as `host:port` with `{ordinal}` for its number, such as `peer-{ordinal}.ledger.example:7450`. Every peer gets a Service of its own, on that port, and advertises this address beside the one in the cluster. DNS names are not created, and routes only with gateway. Default: none."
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
                          description: "Annotations of the Services, such as those that configure a load balancer or external-dns. `{ordinal}` in a value becomes the peer's number. At most 32, values up to 1024 characters; default: none."
                          maxProperties: 32
                          type: object
                        externalTrafficPolicy:
                          description: "Where a node sends connections that reach it from outside the cluster. `Cluster`: to ready peers on any node; they see the node's address instead of the client's. `Local`: only to ready peers on the same node; they see the client's address, so that bans and limits by address apply to it. A node without a ready peer then drops the connection. Not for type ClusterIP; default: what the cluster does, Cluster."
                          enum:
                          - Cluster
                          - Local
                          nullable: true
                          type: string
                        gateway:
                          description: "The Gateway (Gateway API) through which all peers are reached at one address. Each peer gets a TLSRoute for the host of its address. Default: none."
                          nullable: true
                          properties:
                            name:
                              description: Name of the Gateway. Required; 1 to 253 characters.
                              maxLength: 253
                              minLength: 1
                              pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                              type: string
                            namespace:
                              description: "Namespace of the Gateway. 1 to 63 characters; default: that of the network."
                              maxLength: 63
                              minLength: 1
                              nullable: true
                              pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                              type: string
                            sectionName:
                              description: "Name of the listener. 1 to 253 characters; default: every listener that admits the routes."
                              maxLength: 253
                              minLength: 1
                              nullable: true
                              pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                              type: string
                            sourceRanges:
                              description: "The networks from which the gateway connects to the peers, such as the cluster's pod network. Many callers share such an address, so peers neither refuse nor ban by it. A change restarts the peers. At most 16; default: all private networks."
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
                          description: "The implementation of the load balancers, such as `service.k8s.aws/nlb`. Kubernetes cannot change it in a Service that exists. Only for type LoadBalancer, at most 317 characters; default: the cluster's."
                          maxLength: 317
                          minLength: 1
                          nullable: true
                          type: string
                        loadBalancerSourceRanges:
                          description: "The networks that the load balancers admit, such as `192.0.2.0/24`. Only for type LoadBalancer, at most 64; default: all."
                          items:
                            maxLength: 49
                            minLength: 1
                            type: string
                          maxItems: 64
                          type: array
                        perPeer:
                          description: "Give each peer a load balancer of its own without an address in the manifest: the peer advertises the address that its balancer is given, with port 7450. Only for type LoadBalancer, at most 256 peers; default false."
                          type: boolean
                        type:
                          default: ClusterIP
                          description: "Type of the Service: `ClusterIP`, `NodePort` or `LoadBalancer`; default ClusterIP. Without an address it is the network's Service, which leads to any ready peer; with one, each peer gets a Service of its own."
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
                      - message: "externalTrafficPolicy has no effect for type ClusterIP: take it away, or write another type."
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
                      description: "The open registers that the peers store, by label; the register of test transactions is added. Private registers go by their members. A change restarts these peers. At most 256 labels; default: all open registers."
                      items:
                        maxLength: 128
                        minLength: 1
                        type: string
                      maxItems: 256
                      nullable: true
                      type: array
                    name:
                      description: >-
                        Name of the pool; its peers are called `<network>-<name>-0` and so on. 1 to 11
                        lower-case letters, digits and hyphens, a letter first and last; not `peers` or
                        `trust`.
                      maxLength: 11
                      minLength: 1
                      pattern: ^[a-z]([-a-z0-9]*[a-z])?$
                      type: string
                    placement:
                      default:
                        spread:
                          nodes: preferred
                          zones: preferred
                      description: "On which nodes the peers run. Default: any, spread over nodes and zones where possible."
                      properties:
                        nodeSelector:
                          additionalProperties:
                            maxLength: 63
                            type: string
                          description: "Labels that a node must have. At most 32, values up to 63 characters; default: none."
                          maxProperties: 32
                          type: object
                        priorityClassName:
                          description: "PriorityClass of the pods. 1 to 253 characters; default: the cluster's default."
                          maxLength: 253
                          minLength: 1
                          nullable: true
                          pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                          type: string
                        spread:
                          default:
                            nodes: preferred
                            zones: preferred
                          description: "How the peers of the pool are spread, so that one failure stops few of them. Default: see each field."
                          properties:
                            nodes:
                              default: preferred
                              description: "Over nodes: `preferred`, `required` (a peer stays pending where it would make the spread uneven) or `none`; default preferred."
                              enum:
                              - preferred
                              - required
                              - none
                              type: string
                            zones:
                              default: preferred
                              description: Over zones, with the same values; default preferred.
                              enum:
                              - preferred
                              - required
                              - none
                              type: string
                          type: object
                        tolerations:
                          description: "Taints of nodes that the peers tolerate. At most 16; default: none."
                          items:
                            description: A taint that peers tolerate.
                            properties:
                              effect:
                                description: "Effect of the taint: `NoSchedule`, `PreferNoSchedule` or `NoExecute`; default: every effect."
                                enum:
                                - NoSchedule
                                - PreferNoSchedule
                                - NoExecute
                                nullable: true
                                type: string
                              key:
                                description: "Key of the taint. 1 to 253 characters; default: every key."
                                maxLength: 253
                                minLength: 1
                                nullable: true
                                type: string
                              operator:
                                default: Equal
                                description: "`Equal` compares the value, `Exists` takes any; default Equal."
                                enum:
                                - Equal
                                - Exists
                                type: string
                              tolerationSeconds:
                                description: "How long a peer stays on a node after the taint was added, in seconds. 0 to 31536000; default: for ever."
                                format: int64
                                maximum: 31536000.0
                                minimum: 0.0
                                nullable: true
                                type: integer
                              value:
                                description: "Value of the taint. At most 63 characters; default: empty."
                                maxLength: 63
                                nullable: true
                                type: string
                            type: object
                            x-kubernetes-validations:
                            - message: "value has no effect with operator Exists: take it away, or write operator Equal."
                              rule: self.operator != 'Exists' || !has(self.value) || size(self.value) == 0
                            - message: key is missing; without one, write operator Exists, which tolerates every taint.
                              rule: has(self.key) || self.operator == 'Exists'
                            - message: tolerationSeconds needs effect NoExecute.
                              rule: "!has(self.tolerationSeconds) || (has(self.effect) && self.effect == 'NoExecute')"
                          maxItems: 16
                          type: array
                      type: object
                    podTemplate:
                      description: "Additions to the pods, as `spec.podTemplate` has them for the default pool. At most 64 KiB as JSON; default: nothing."
                      nullable: true
                      type: object
                      x-kubernetes-preserve-unknown-fields: true
                    replicas:
                      default: 3
                      description: Number of peers. 0 to 10000 peers, in all pools together; default 3.
                      format: int32
                      maximum: 10000.0
                      minimum: 0.0
                      type: integer
                    resources:
                      description: "Processor and memory of each peer. Default: requests of 50m processor and 128Mi memory, no limits."
                      nullable: true
                      properties:
                        limits:
                          description: "What each peer may use at most. Default: no limit."
                          nullable: true
                          properties:
                            cpu:
                              description: "Processor, in cores: `500m` is half of one. Default: see the level above."
                              maxLength: 24
                              minimum: 0.0
                              nullable: true
                              pattern: ^[0-9]{1,15}(\.[0-9]{1,3})?(m|k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei|[eE][0-9]{1,2})?$
                              x-kubernetes-int-or-string: true
                            ephemeral-storage:
                              description: "Scratch space on the node's disk (logs), in bytes. Default: see the level above."
                              maxLength: 24
                              minimum: 0.0
                              nullable: true
                              pattern: ^[0-9]{1,15}(\.[0-9]{1,3})?(m|k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei|[eE][0-9]{1,2})?$
                              x-kubernetes-int-or-string: true
                            memory:
                              description: "Memory, in bytes, such as `256Mi`. Default: see the level above."
                              maxLength: 24
                              minimum: 0.0
                              nullable: true
                              pattern: ^[0-9]{1,15}(\.[0-9]{1,3})?(m|k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei|[eE][0-9]{1,2})?$
                              x-kubernetes-int-or-string: true
                          type: object
                        requests:
                          description: "What the scheduler reserves for each peer. Default: 50m processor and 128Mi memory, or the limit if that is lower."
                          nullable: true
                          properties:
                            cpu:
                              description: "Processor, in cores: `500m` is half of one. Default: see the level above."
                              maxLength: 24
                              minimum: 0.0
                              nullable: true
                              pattern: ^[0-9]{1,15}(\.[0-9]{1,3})?(m|k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei|[eE][0-9]{1,2})?$
                              x-kubernetes-int-or-string: true
                            ephemeral-storage:
                              description: "Scratch space on the node's disk (logs), in bytes. Default: see the level above."
                              maxLength: 24
                              minimum: 0.0
                              nullable: true
                              pattern: ^[0-9]{1,15}(\.[0-9]{1,3})?(m|k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei|[eE][0-9]{1,2})?$
                              x-kubernetes-int-or-string: true
                            memory:
                              description: "Memory, in bytes, such as `256Mi`. Default: see the level above."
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
                    storage:
                      default:
                        retain:
                          onDelete: true
                          onScaleDown: true
                        size: 1Gi
                      description: "The volume on which each peer stores its transactions. Default: 1Gi of the cluster's default class."
                      properties:
                        className:
                          description: "StorageClass of each peer's volume. 1 to 253 characters; default: the cluster's default class. Cannot be changed."
                          maxLength: 253
                          minLength: 1
                          nullable: true
                          pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                          type: string
                        retain:
                          default:
                            onDelete: true
                            onScaleDown: true
                          description: "Which volumes are kept after their peer is removed. Default: all."
                          properties:
                            onDelete:
                              default: true
                              description: >-
                                Keep the volumes when the network is deleted or the pool is removed. Default
                                true.
                              type: boolean
                            onScaleDown:
                              default: true
                              description: >-
                                Keep the volume of a peer that is scaled down. The peer has handed over what it
                                held, and uses the volume again when the pool grows. Default true.
                              type: boolean
                          type: object
                        size:
                          default: 1Gi
                          description: >-
                            Size of each peer's volume, in bytes. 16Mi to 64Ti; default 1Gi. Can grow, not
                            shrink.
                          maxLength: 24
                          minimum: 0.0
                          pattern: ^[0-9]{1,15}(\.[0-9]{1,3})?(m|k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei|[eE][0-9]{1,2})?$
                          x-kubernetes-int-or-string: true
                          x-kubernetes-validations:
                          - message: storage.size must be between 16Mi and 64Ti.
                            rule: >-
                              isQuantity(string(self)) && [quantity(string(self))].all(size,
                              size.compareTo(quantity('16Mi')) >= 0 && size.compareTo(quantity('64Ti')) <= 0)
                          - message: "storage.size can grow but not shrink: the data of the peers would not fit any more."
                            rule: quantity(string(self)).compareTo(quantity(string(oldSelf))) >= 0
                      type: object
                      x-kubernetes-validations:
                      - message: "storage.className cannot be changed: volumes keep the class they were made with. Make a new network instead."
                        rule: >-
                          has(self.className) == has(oldSelf.className) && (!has(self.className) ||
                          self.className == oldSelf.className)
                  required:
                  - name
                  type: object
                  x-kubernetes-validations:
                  - message: "name must not be peers or trust: the default pool and the trust bundle are called so."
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
                description: "The HTTP proxy through which peers dial others. Default: HTTPS_PROXY and NO_PROXY in the environment of the peers (spec.podTemplate), which are not set in most clusters."
                properties:
                  credentialsSecret:
                    description: "A Secret of the type `kubernetes.io/basic-auth` in the namespace of the network, with `username` and `password` for the proxy. Read again for each connection. Default: none."
                    maxLength: 253
                    minLength: 1
                    nullable: true
                    pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                    type: string
                  except:
                    description: "Hosts that are dialled without the proxy: `example.org` (with all names below it), `.example.org` (only the names below it), `192.0.2.7`, `10.0.0.0/8`, each with or without a port. Where spec.proxy sets any field, the names of the cluster (`.svc`, `.cluster.local`) are added. At most 64, each once; default: none."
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
                    description: "`http://host:port`; `environment`: the proxy of HTTPS_PROXY, but not for the hosts in NO_PROXY; `none`: peers are dialled directly, whatever the environment says. Default environment."
                    maxLength: 300
                    minLength: 4
                    pattern: >-
                      ^(environment|none|http://(\[[0-9A-Fa-f:.]{2,45}\]|[A-Za-z0-9]([-A-Za-z0-9.]*[A-Za-z0-9])?)(:[0-9]{1,5})?/?)$
                    type: string
                type: object
              registers:
                description: "Private registers, which only their members hold and read. A change applies within seconds; only the first register restarts the peers. A register that is removed here loses all members, which keep what they have. At most 256; default: none."
                items:
                  description: A private register.
                  properties:
                    members:
                      description: "The peers that hold and read it: names (`berlin-peers-0`), patterns (`berlin-*`), or SPIFFE URIs of peers of other organisations, also with `*` in the name. At least one must be in a pool of this manifest. At most 64 entries."
                      items:
                        maxLength: 600
                        minLength: 1
                        type: string
                      maxItems: 64
                      type: array
                    name:
                      description: >-
                        Its name, such as `orders`. Applications use the full name, which is the trust
                        domain, a slash and this name.
                      maxLength: 128
                      minLength: 1
                      type: string
                    retention:
                      description: "How long the members keep its transactions. Default: for ever."
                      nullable: true
                      properties:
                        age:
                          description: "Age at which a transaction is deleted. 1m to 36500d; default: none."
                          maxLength: 40
                          minLength: 1
                          nullable: true
                          pattern: >-
                            ^([0-9]{1,9}|([0-9]{1,9}([.][0-9]{1,9})?
                            ?(w|wks?|weeks?|d|days?|h|hrs?|hours?|m|mins?|minutes?|s|secs?|seconds?|ms|msecs?|milliseconds?)(, ?| )?)+)$
                          type: string
                      type: object
                    writers:
                      description: "The members that may publish, written like `members`. At most 64 entries; default: all members."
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
                description: >-
                  Number of peers in the default pool, which is called `peers`. 0 to 10000 peers,
                  in all pools together; default 3. When it is lowered, the last peers hand over
                  what they hold before they are removed.
                format: int32
                maximum: 10000.0
                minimum: 0.0
                type: integer
              resources:
                description: "Processor and memory of each peer of the default pool. Default: requests of 50m processor and 128Mi memory, no limits."
                nullable: true
                properties:
                  limits:
                    description: "What each peer may use at most. Default: no limit."
                    nullable: true
                    properties:
                      cpu:
                        description: "Processor, in cores: `500m` is half of one. Default: see the level above."
                        maxLength: 24
                        minimum: 0.0
                        nullable: true
                        pattern: ^[0-9]{1,15}(\.[0-9]{1,3})?(m|k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei|[eE][0-9]{1,2})?$
                        x-kubernetes-int-or-string: true
                      ephemeral-storage:
                        description: "Scratch space on the node's disk (logs), in bytes. Default: see the level above."
                        maxLength: 24
                        minimum: 0.0
                        nullable: true
                        pattern: ^[0-9]{1,15}(\.[0-9]{1,3})?(m|k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei|[eE][0-9]{1,2})?$
                        x-kubernetes-int-or-string: true
                      memory:
                        description: "Memory, in bytes, such as `256Mi`. Default: see the level above."
                        maxLength: 24
                        minimum: 0.0
                        nullable: true
                        pattern: ^[0-9]{1,15}(\.[0-9]{1,3})?(m|k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei|[eE][0-9]{1,2})?$
                        x-kubernetes-int-or-string: true
                    type: object
                  requests:
                    description: "What the scheduler reserves for each peer. Default: 50m processor and 128Mi memory, or the limit if that is lower."
                    nullable: true
                    properties:
                      cpu:
                        description: "Processor, in cores: `500m` is half of one. Default: see the level above."
                        maxLength: 24
                        minimum: 0.0
                        nullable: true
                        pattern: ^[0-9]{1,15}(\.[0-9]{1,3})?(m|k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei|[eE][0-9]{1,2})?$
                        x-kubernetes-int-or-string: true
                      ephemeral-storage:
                        description: "Scratch space on the node's disk (logs), in bytes. Default: see the level above."
                        maxLength: 24
                        minimum: 0.0
                        nullable: true
                        pattern: ^[0-9]{1,15}(\.[0-9]{1,3})?(m|k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei|[eE][0-9]{1,2})?$
                        x-kubernetes-int-or-string: true
                      memory:
                        description: "Memory, in bytes, such as `256Mi`. Default: see the level above."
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
                description: "How long peers keep transactions. A transaction that no other peer is known to hold always stays. Default: for ever; a full volume refuses new ones."
                properties:
                  age:
                    description: "Transactions published longer ago are removed, and no longer accepted from other peers. 1m to 87600h; default: none."
                    maxLength: 40
                    minLength: 1
                    nullable: true
                    pattern: >-
                      ^([0-9]{1,9}|([0-9]{1,9}([.][0-9]{1,9})?
                      ?(w|wks?|weeks?|d|days?|h|hrs?|hours?|m|mins?|minutes?|s|secs?|seconds?|ms|msecs?|milliseconds?)(, ?| )?)+)$
                    type: string
                    x-kubernetes-validations:
                    - message: spec.retention.age must be between 1m and 87600h.
                      rule: "self.matches('^[0-9]{1,9}d?$') ? int(self.replace('d', '')) * (self.endsWith('d') ? 86400 : 1) >= 60 && int(self.replace('d', '')) * (self.endsWith('d') ? 86400 : 1) <= 315360000 : self != '' && self.matches('^([0-9]{1,6}h)?([0-9]{1,7}m)?([0-9]{1,9}s)?([0-9]{1,9}ms)?$') ? duration(self) >= duration('1m') && duration(self) <= duration('87600h') : self.matches('^([0-9]{1,9}|([0-9]{1,9}([.][0-9]{1,9})? ?(w|wks?|weeks?|d|days?|h|hrs?|hours?|m|mins?|minutes?|s|secs?|seconds?|ms|msecs?|milliseconds?)(, ?| )?)+)$') && !self.matches('^[0-9]+[a-z]{1,2}$')"
                  bytes:
                    description: "While the transactions take more space in the store, indices included, the oldest is removed. A transaction that no other peer is known to hold stays, whatever `retention.age` and `retention.bytes` say. The volume needs half as much again. 1Mi to 64Ti in bytes; default: none."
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
                    description: >-
                      How long a submission with the same idempotency key is answered with the first
                      transaction. Longer than your applications may retry. 1m to 8760h; default 24h.
                    maxLength: 40
                    minLength: 1
                    nullable: true
                    pattern: >-
                      ^([0-9]{1,9}|([0-9]{1,9}([.][0-9]{1,9})?
                      ?(w|wks?|weeks?|d|days?|h|hrs?|hours?|m|mins?|minutes?|s|secs?|seconds?|ms|msecs?|milliseconds?)(, ?| )?)+)$
                    type: string
                    x-kubernetes-validations:
                    - message: spec.retention.idempotencyKeys must be between 1m and 8760h.
                      rule: "self.matches('^[0-9]{1,9}d?$') ? int(self.replace('d', '')) * (self.endsWith('d') ? 86400 : 1) >= 60 && int(self.replace('d', '')) * (self.endsWith('d') ? 86400 : 1) <= 31536000 : self != '' && self.matches('^([0-9]{1,6}h)?([0-9]{1,7}m)?([0-9]{1,9}s)?([0-9]{1,9}ms)?$') ? duration(self) >= duration('1m') && duration(self) <= duration('8760h') : self.matches('^([0-9]{1,9}|([0-9]{1,9}([.][0-9]{1,9})? ?(w|wks?|weeks?|d|days?|h|hrs?|hours?|m|mins?|minutes?|s|secs?|seconds?|ms|msecs?|milliseconds?)(, ?| )?)+)$') && !self.matches('^[0-9]+[a-z]{1,2}$')"
                type: object
              revoked:
                description: "Peers whose certificates are revoked, for links and for the transactions that they have signed, such as after a key was stolen. Their links end within seconds. At most 256; default: none."
                items:
                  description: A peer whose certificates are revoked.
                  properties:
                    issuedBefore:
                      description: "Revoke only certificates issued before this time, such as `2026-12-17T10:00:00Z` or `2026-12-17T11:00:00+01:00`; the operator then issues a new one to the peer. Default: all certificates, and the peer gets no new one."
                      maxLength: 40
                      minLength: 10
                      nullable: true
                      pattern: >-
                        ^[0-9]{4}-[0-9]{2}-[0-9]{2}([Tt ][0-9]{2}:[0-9]{2}(:[0-9]{2}(\.[0-9]+)?)?(
                        ?([Zz]|[+-][0-9]{2}:?[0-9]{2}))?)?$
                      type: string
                    peer:
                      description: Its name (`quickstart-peers-3`), or the SPIFFE URI of a peer of another network.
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
                description: "How peers stop. Default: see each field."
                properties:
                  deadline:
                    default: 10s
                    description: Longest time from the signal to the end of the peer. 1s to 10m; default 10s.
                    maxLength: 40
                    minLength: 1
                    pattern: >-
                      ^([0-9]{1,9}|([0-9]{1,9}([.][0-9]{1,9})?
                      ?(w|wks?|weeks?|d|days?|h|hrs?|hours?|m|mins?|minutes?|s|secs?|seconds?|ms|msecs?|milliseconds?)(, ?| )?)+)$
                    type: string
                    x-kubernetes-validations:
                    - message: spec.shutdown.deadline must be between 1s and 10m.
                      rule: "self.matches('^[0-9]{1,9}d?$') ? int(self.replace('d', '')) * (self.endsWith('d') ? 86400 : 1) >= 1 && int(self.replace('d', '')) * (self.endsWith('d') ? 86400 : 1) <= 600 : self != '' && self.matches('^([0-9]{1,6}h)?([0-9]{1,7}m)?([0-9]{1,9}s)?([0-9]{1,9}ms)?$') ? duration(self) >= duration('1s') && duration(self) <= duration('10m') : self.matches('^([0-9]{1,9}|([0-9]{1,9}([.][0-9]{1,9})? ?(w|wks?|weeks?|d|days?|h|hrs?|hours?|m|mins?|minutes?|s|secs?|seconds?|ms|msecs?|milliseconds?)(, ?| )?)+)$') && !self.matches('^[0-9]+[a-z]{1,2}$')"
                  drainDeadline:
                    default: 10m
                    description: >-
                      A peer that is removed or replaced first hands over what it holds. When this
                      takes longer than this time, the status reports it; the operator still waits. 10s
                      to 24h; default 10m.
                    maxLength: 40
                    minLength: 1
                    pattern: >-
                      ^([0-9]{1,9}|([0-9]{1,9}([.][0-9]{1,9})?
                      ?(w|wks?|weeks?|d|days?|h|hrs?|hours?|m|mins?|minutes?|s|secs?|seconds?|ms|msecs?|milliseconds?)(, ?| )?)+)$
                    type: string
                    x-kubernetes-validations:
                    - message: spec.shutdown.drainDeadline must be between 10s and 24h.
                      rule: "self.matches('^[0-9]{1,9}d?$') ? int(self.replace('d', '')) * (self.endsWith('d') ? 86400 : 1) >= 10 && int(self.replace('d', '')) * (self.endsWith('d') ? 86400 : 1) <= 86400 : self != '' && self.matches('^([0-9]{1,6}h)?([0-9]{1,7}m)?([0-9]{1,9}s)?([0-9]{1,9}ms)?$') ? duration(self) >= duration('10s') && duration(self) <= duration('24h') : self.matches('^([0-9]{1,9}|([0-9]{1,9}([.][0-9]{1,9})? ?(w|wks?|weeks?|d|days?|h|hrs?|hours?|m|mins?|minutes?|s|secs?|seconds?|ms|msecs?|milliseconds?)(, ?| )?)+)$') && !self.matches('^[0-9]+[a-z]{1,2}$')"
                type: object
              site:
                description: "A word for the peer's location, such as `edinburgh`. A transaction crosses to the peers of one site once, so they should be near each other and able to dial each other. At most 63 characters; default: none."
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
                description: "The volume on which each peer of the default pool stores its transactions. Default: 1Gi of the cluster's default class."
                properties:
                  className:
                    description: "StorageClass of each peer's volume. 1 to 253 characters; default: the cluster's default class. Cannot be changed."
                    maxLength: 253
                    minLength: 1
                    nullable: true
                    pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                    type: string
                  retain:
                    default:
                      onDelete: true
                      onScaleDown: true
                    description: "Which volumes are kept after their peer is removed. Default: all."
                    properties:
                      onDelete:
                        default: true
                        description: >-
                          Keep the volumes when the network is deleted or the pool is removed. Default
                          true.
                        type: boolean
                      onScaleDown:
                        default: true
                        description: >-
                          Keep the volume of a peer that is scaled down. The peer has handed over what it
                          held, and uses the volume again when the pool grows. Default true.
                        type: boolean
                    type: object
                  size:
                    default: 1Gi
                    description: >-
                      Size of each peer's volume, in bytes. 16Mi to 64Ti; default 1Gi. Can grow, not
                      shrink.
                    maxLength: 24
                    minimum: 0.0
                    pattern: ^[0-9]{1,15}(\.[0-9]{1,3})?(m|k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei|[eE][0-9]{1,2})?$
                    x-kubernetes-int-or-string: true
                    x-kubernetes-validations:
                    - message: storage.size must be between 16Mi and 64Ti.
                      rule: >-
                        isQuantity(string(self)) && [quantity(string(self))].all(size,
                        size.compareTo(quantity('16Mi')) >= 0 && size.compareTo(quantity('64Ti')) <= 0)
                    - message: "storage.size can grow but not shrink: the data of the peers would not fit any more."
                      rule: quantity(string(self)).compareTo(quantity(string(oldSelf))) >= 0
                type: object
                x-kubernetes-validations:
                - message: "storage.className cannot be changed: volumes keep the class they were made with. Make a new network instead."
                  rule: >-
                    has(self.className) == has(oldSelf.className) && (!has(self.className) ||
                    self.className == oldSelf.className)
              tls:
                default:
                  retainAuthority: true
                  trustDomain: sorcha.local
                description: "Certificates of the peers. Default: see each field."
                properties:
                  delivery:
                    description: "How peers get their certificates. `enrol`: each peer creates its own key, which never leaves its volume, and requests a certificate from the operator with its pod's token. `secret`: the operator creates the keys and stores them in a Secret for each pool, which limits a pool to some 900 peers. Default: unchanged where the network has peers, else enrol, or secret where the operator runs without enrolment."
                    enum:
                    - enrol
                    - secret
                    nullable: true
                    type: string
                  federated:
                    description: "Roots of other organisations, each as PEM: peers of their trust domains with the same `networkId` can join this network. A root is trusted for its own trust domain only. At most 16; default: none."
                    items:
                      maxLength: 4096
                      minLength: 64
                      pattern: ^-----BEGIN CERTIFICATE-----
                      type: string
                    maxItems: 16
                    type: array
                  issuer:
                    description: "Issuer of cert-manager that signs the certificate authority; it must be able to sign authorities (CA, Vault, ...). The key stays with the operator, and peers trust only this authority, not the issuer's. A change takes effect with the next root. Default: the authority is self-signed."
                    nullable: true
                    properties:
                      group:
                        default: cert-manager.io
                        description: Group of its API; default cert-manager.io.
                        maxLength: 253
                        minLength: 1
                        type: string
                      kind:
                        default: Issuer
                        description: "`Issuer` (in the namespace of the network), `ClusterIssuer`, or a kind of another group. Default Issuer."
                        maxLength: 63
                        minLength: 1
                        type: string
                      name:
                        description: Its name, 1 to 253 characters.
                        maxLength: 253
                        minLength: 1
                        type: string
                    required:
                    - name
                    type: object
                  retainAuthority:
                    default: true
                    description: >-
                      Keep the Secret with the certificate authority when the manifest is deleted, so
                      that a new network of the same name trusts the same peers. Default true.
                    type: boolean
                  rotateAuthorityAfter:
                    description: "The operator replaces its certificate authority when the root reaches this age, without interrupting links. 24h to 87600h; default: when a third of the root's lifetime of ten years is left."
                    maxLength: 40
                    minLength: 1
                    nullable: true
                    pattern: >-
                      ^([0-9]{1,9}|([0-9]{1,9}([.][0-9]{1,9})?
                      ?(w|wks?|weeks?|d|days?|h|hrs?|hours?|m|mins?|minutes?|s|secs?|seconds?|ms|msecs?|milliseconds?)(, ?| )?)+)$
                    type: string
                    x-kubernetes-validations:
                    - message: spec.tls.rotateAuthorityAfter must be between 24h and 87600h.
                      rule: "self.matches('^[0-9]{1,9}d?$') ? int(self.replace('d', '')) * (self.endsWith('d') ? 86400 : 1) >= 86400 && int(self.replace('d', '')) * (self.endsWith('d') ? 86400 : 1) <= 315360000 : self != '' && self.matches('^([0-9]{1,6}h)?([0-9]{1,7}m)?([0-9]{1,9}s)?([0-9]{1,9}ms)?$') ? duration(self) >= duration('24h') && duration(self) <= duration('87600h') : self.matches('^([0-9]{1,9}|([0-9]{1,9}([.][0-9]{1,9})? ?(w|wks?|weeks?|d|days?|h|hrs?|hours?|m|mins?|minutes?|s|secs?|seconds?|ms|msecs?|milliseconds?)(, ?| )?)+)$') && !self.matches('^[0-9]+[a-z]{1,2}$')"
                  trustDomain:
                    default: sorcha.local
                    description: >-
                      Trust domain of the network's own certificate authority, first part of every
                      peer's identity `spiffe://<trust domain>/<network id>/<peer>`. Organisations that
                      connect their networks each choose their own, such as their DNS domain. A DNS name
                      of 1 to 253 characters; default sorcha.local. Cannot be changed.
                    maxLength: 253
                    minLength: 1
                    pattern: ^[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?(\.[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?)*$
                    type: string
                    x-kubernetes-validations:
                    - message: "spec.tls.trustDomain cannot be changed: it is part of every peer's identity. Make a new network instead."
                      rule: self == oldSelf
                type: object
              traces:
                description: "Traces of transactions, sent to an OpenTelemetry collector. Default: none."
                nullable: true
                properties:
                  collector:
                    description: "OpenTelemetry collector that receives the way of transactions, by OTLP over HTTP: `http://host:port`, port 4318 where none is written (docs/operating/monitoring.md). At most 300 characters."
                    maxLength: 300
                    minLength: 8
                    pattern: >-
                      ^http://(\[[0-9A-Fa-f:.]{2,45}\]|[A-Za-z0-9]([-A-Za-z0-9.]*[A-Za-z0-9])?)(:[0-9]{1,5})?/?$
                    type: string
                  oneIn:
                    default: 100
                    description: >-
                      One in this many transactions is traced, the same one by every peer with the
                      same setting. 1 to 1000000 transactions; default 100.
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
            description: The last known state of the network.
            nullable: true
            properties:
              addresses:
                description: "Addresses at which peers outside the cluster can join, as `host:port`: that of the network's load balancer, and those of the first peers of each exposed pool."
                items:
                  maxLength: 261
                  type: string
                maxItems: 32
                type: array
              conditions:
                description: "Conditions: `Ready`, `Progressing`, `Degraded`, `CertificatesReady`, `Linked`; with private registers `RegistersDeclared`, with partners `PartnersLinked`, with a gateway or `perPeer` `Exposed`, with a backup `BackedUp` and `Restored`, and with doubtful values `Warnings`."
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
              observedGeneration:
                description: The generation of the manifest that this status describes.
                format: int64
                nullable: true
                type: integer
              partners:
                description: The partners of the manifest, as the peers report them.
                items:
                  description: The last known state of a partner, over all peers of this network.
                  properties:
                    behind:
                      description: >-
                        Transactions of open registers that this network holds beyond the count of the
                        partner's best peer. Missing if unknown.
                      format: int64
                      minimum: 0.0
                      nullable: true
                      type: integer
                    lastContact:
                      description: >-
                        When it was last linked, as RFC 3339. Missing while it is linked, and if it
                        never was.
                      maxLength: 63
                      nullable: true
                      type: string
                    linked:
                      default: false
                      description: Whether transactions pass between its peers and ours.
                      type: boolean
                    state:
                      default: ""
                      description: "`Linked`, `LinkedIndirectly` (through another partner), `NotLinked`, `RootNotTrusted`, `Retired` or `Unknown`."
                      maxLength: 63
                      type: string
                    trustDomain:
                      description: Its trust domain.
                      maxLength: 253
                      type: string
                  required:
                  - trustDomain
                  type: object
                maxItems: 32
                type: array
              peers:
                default: 0
                description: Peers that exist now, in all pools.
                format: int32
                minimum: 0.0
                type: integer
              peersReady:
                default: 0
                description: Peers that are ready, in all pools.
                format: int32
                minimum: 0.0
                type: integer
              pools:
                description: >-
                  The pools, the default one first; also one that was removed, until its last
                  peer is gone.
                items:
                  description: The last known state of one pool.
                  properties:
                    image:
                      description: Image that new peers of the pool are started with.
                      maxLength: 512
                      nullable: true
                      type: string
                    name:
                      description: Name of the pool.
                      maxLength: 63
                      type: string
                    readyReplicas:
                      default: 0
                      description: Peers that are ready.
                      format: int32
                      minimum: 0.0
                      type: integer
                    replicas:
                      default: 0
                      description: Peers that exist now.
                      format: int32
                      minimum: 0.0
                      type: integer
                    updatedReplicas:
                      default: 0
                      description: Peers that were started with the newest template.
                      format: int32
                      minimum: 0.0
                      type: integer
                    wanted:
                      default: 0
                      description: Peers that the manifest asks for.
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
              readyReplicas:
                default: 0
                description: "Peers of the default pool that are ready: store writable, local API serving, certificate valid."
                format: int32
                minimum: 0.0
                type: integer
              registers:
                description: The private registers of the manifest, as the peers report them.
                items:
                  description: The last known declaration of a private register.
                  properties:
                    members:
                      default: 0
                      description: Peers that hold and read it, of all organisations.
                      format: int32
                      minimum: 0.0
                      type: integer
                    name:
                      description: Its full name.
                      maxLength: 128
                      type: string
                    number:
                      default: 0
                      description: Number of its latest declaration; 0 while no peer reports one.
                      format: int64
                      minimum: 0.0
                      type: integer
                    writers:
                      default: 0
                      description: Members that may publish.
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
                  Peers of the default pool that exist now; `kubectl scale` and autoscalers
                  compare this with spec.replicas.
                format: int32
                minimum: 0.0
                type: integer
              selector:
                description: Label selector of the default pool's pods, for autoscalers and `kubectl scale`.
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
