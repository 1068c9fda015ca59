//! Names, identities, labels and ports of everything that belongs to a network.
//!
//! Each pool is run by one StatefulSet. A peer's ordinal is its number within its pool.

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use sha2::{Digest as _, Sha256};

/// Name of the default pool, whose size is `spec.replicas`.
pub const POOL: &str = "peers";
/// Value of `app.kubernetes.io/managed-by`, and the field manager of server-side apply.
pub const MANAGER: &str = "sorcha-operator";
/// Label that carries the network's name.
pub const LABEL_NETWORK: &str = "app.kubernetes.io/instance";
/// Label that carries the pool's name: on a pool's objects, its pods and their volume claims.
pub const LABEL_POOL: &str = "sorcha.org/pool";
/// Label of a declared application's ConfigMap, with the name of that application.
pub const LABEL_APPLICATION: &str = "sorcha.org/application";
/// Label of a pod whose peer is ready, whatever the state of the application beside it.
pub const LABEL_PEER_READY: &str = "sorcha.org/peer-ready";
/// Label of a pod whose peer has been a complete copy of its network's data. It stays as long as the pod.
pub const LABEL_COPY: &str = "sorcha.org/complete-copy";

/// Label in the selector of a backup's Deployment that has had a key. Stored Deployments have it, and their
/// selector is immutable.
pub const LABEL_ENCRYPTED: &str = "sorcha.org/encrypted";
/// Annotation of Secrets and volume claims: the [`crate::CommonMetadata`] that they were given, as JSON.
pub const ANNOTATION_COMMON_METADATA: &str = "sorcha.org/common-metadata";

/// Annotation of pods: hash of the configuration that they were started with.
pub const ANNOTATION_CONFIG: &str = "sorcha.org/config-hash";
/// Annotation of StatefulSets: [`crate::model::observed::RenderedPool`] as JSON.
pub const ANNOTATION_RENDERED: &str = "sorcha.org/rendered";
/// Annotation of StatefulSets: number of peers that the pool had when it was stopped. It is removed once all
/// of them have returned or handed over their transactions.
pub const ANNOTATION_STOPPED: &str = "sorcha.org/stopped-peers";
/// Annotation of volume claims whose peer has left: other peers hold all transactions on the volume.
pub const ANNOTATION_HANDED_OVER: &str = "sorcha.org/handed-over";
/// Annotation of volume claims whose peer cannot start: no peer had used the volume while its StatefulSet had
/// this resource version.
pub const ANNOTATION_UNUSED: &str = "sorcha.org/unused-at-version";
/// Annotation of volume claims: digest of the free nodes for which the operator has restarted the peer, so
/// that it does not try the same nodes again.
pub const ANNOTATION_MOVED: &str = "sorcha.org/moved-for-nodes";
/// Annotation of a manifest: a new value requests a rotation of the certificate authority.
pub const ANNOTATION_ROTATE: &str = "sorcha.org/rotate-authority";
/// Annotation of a manifest: names of peers and trust domains of partners, separated by commas, that a
/// rotation does not wait for. An entry may end with `@` and any text, which tells it from an entry of an
/// earlier rotation.
pub const ANNOTATION_ROTATE_WITHOUT: &str = "sorcha.org/rotate-authority-without";
/// Annotation of pods: digest of their directory for applications. Changing it makes the kubelet write that
/// directory at once.
pub const ANNOTATION_APPLICATIONS: &str = "sorcha.org/applications-digest";
/// Annotation of pods: digest of root certificates. A change replaces the backup's writer, and makes the
/// kubelet write a peer's roots at once.
pub const ANNOTATION_ROOTS: &str = "sorcha.org/roots-digest";
/// Annotation of the Deployment of the backup's writer: [`crate::backup::SourceRecord`] as JSON.
pub(crate) const ANNOTATION_BACKUP_SOURCE: &str = "sorcha.org/backup-source";
/// The volume with a peer's directory for applications.
pub const APPLICATIONS_VOLUME: &str = "sorcha-applications";
/// The peer's container in its pod.
pub const CONTAINER: &str = "peer";
/// Variable of that container with the peer's ordinal, for its address outside the cluster.
pub(crate) const ORDINAL_VARIABLE: &str = "PEER_ORDINAL";

/// What the name of a volume claim has before the name of its peer.
const CLAIM_PREFIX: &str = "state-";
/// Longest name of an application that peers accept.
const APPLICATION_NAME_CHARACTERS_MAX: usize = 63;
/// Hex digits of the hash in a shortened name of an application: 128 bits, so that no team can find another
/// name with the same hash.
const APPLICATION_HASH_CHARACTERS: usize = 32;

/// TLS for peers, over TCP.
pub const PORT_PEER: u16 = 7450;
/// Local API, on loopback only.
pub const PORT_API: u16 = 7451;
/// Metrics, health and dashboard.
pub const PORT_ADMIN: u16 = 7452;
/// TLS for applications.
pub const PORT_APPLICATIONS: u16 = 7453;
/// Dashboard of all networks, served by the operator.
pub const PORT_DASHBOARD: u16 = 7462;

/// Name of a pool's StatefulSet, headless Service and ConfigMap: `<network>-<pool>`.
pub fn pool(network: &str, pool: &str) -> String {
    format!("{network}-{pool}")
}

/// Name of a peer, its pod, its own Service and its folder in local mode: `<network>-<pool>-<ordinal>`.
pub fn peer(network: &str, pool: &str, ordinal: u32) -> String {
    format!("{network}-{pool}-{ordinal}")
}

/// The ordinal in a name of the form `<pool>-<ordinal>`, where `pool` is the name of the pool's objects;
/// `None` for other names.
pub(crate) fn ordinal(peer: &str, pool: &str) -> Option<u32> {
    peer.strip_prefix(pool)?.strip_prefix('-')?.parse().ok()
}

/// Name of the Secret with every certificate of a pool's peers: `<network>-<pool>-tls`. Keys: `ca.crt`,
/// perhaps `retired.crt`, and for each peer `<peer>.crt` and `<peer>.key`.
pub fn tls_secret(network: &str, pool: &str) -> String {
    format!("{network}-{pool}-tls")
}

/// Name of the Secret with the root's certificate and key: `<network>-ca`. Keys: `tls.crt`, `tls.key`; while
/// the root is changed `next.crt` with `next.key`, then `previous.crt`; after it `retired.crt`.
pub fn authority_secret(network: &str) -> String {
    format!("{network}-ca")
}

/// Name of the ConfigMap with the roots that peers trust: `<network>-trust`. Keys: `ca.crt`, and more if
/// peers enrol.
pub fn trust_bundle(network: &str) -> String {
    format!("{network}-trust")
}

/// Name of a pool's Service for applications, of its NetworkPolicy, and of the Secret with its peers'
/// directory: `<network>-<pool>-api`.
pub fn application_service(network: &str, pool: &str) -> String {
    format!("{network}-{pool}-api")
}

/// The URL by which applications in the cluster reach a pool.
pub fn application_address(namespace: &str, network: &str, pool: &str) -> String {
    format!("https://{}.{namespace}.svc:{PORT_APPLICATIONS}", application_service(network, pool))
}

/// The name by which peers know a declared application: `<namespace>.<name>`. A longer name than peers accept
/// ends in `_` and its hash instead. Both parts are DNS labels, as are the names in `spec.applications`, so
/// no two applications share a name, and with it cursors or idempotency keys.
pub fn declared_application(namespace: &str, name: &str) -> String {
    let full = format!("{namespace}.{name}");
    if full.len() <= APPLICATION_NAME_CHARACTERS_MAX {
        return full;
    }
    let kept = full.floor_char_boundary(APPLICATION_NAME_CHARACTERS_MAX - APPLICATION_HASH_CHARACTERS - 1);
    format!("{}_{}", &full[..kept], &hex::encode(Sha256::digest(&full))[..APPLICATION_HASH_CHARACTERS])
}

/// Whether a name in the peers' list is one of [`declared_application`].
pub(crate) fn is_declared(application: &str) -> bool {
    application.contains(['.', '_'])
}

/// Name of the ConfigMap beside a declared application: `<name>-sorcha`.
pub fn application_config_map(application: &str) -> String {
    format!("{application}-sorcha")
}

/// Name of the Secret with the root for applications: `<network>-applications-root`. Keys: `tls.crt`,
/// `tls.key`; while the root is being replaced also `next.crt` and `next.key`.
pub fn application_root_secret(network: &str) -> String {
    format!("{network}-applications-root")
}

/// Name of the ConfigMap with the roots that applications trust: `<network>-applications`. No pool has a name
/// that long.
pub fn application_trust(network: &str) -> String {
    format!("{network}-applications")
}

/// Name of the PodDisruptionBudget of the pods without [`LABEL_COPY`]: `<network>-copying`.
pub fn copying_budget(network: &str) -> String {
    format!("{network}-copying")
}

/// Name of the Deployment of the backup's writer: `<network>-backup`.
pub fn backup(network: &str) -> String {
    format!("{network}-backup")
}

/// Name of the Secret with the certificate of the backup's writer: `<network>-backup-identity`. Keys:
/// `tls.crt`, `tls.key`, `ca.crt`.
pub fn backup_secret(network: &str) -> String {
    format!("{network}-backup-identity")
}

/// The audience of the service-account tokens that a network's peers accept, so that they cannot use them
/// elsewhere.
pub fn audience(namespace: &str, network: &str) -> String {
    format!("sorcha.org/{namespace}/{network}")
}

/// Name of a peer's volume claim: `state-<peer>`.
pub fn claim(network: &str, pool: &str, ordinal: u32) -> String {
    claim_of_peer(&peer(network, pool, ordinal))
}

/// As [`claim`], from the peer's name.
pub fn claim_of_peer(peer: &str) -> String {
    format!("{CLAIM_PREFIX}{peer}")
}

pub(crate) fn peer_of_claim(claim: &str) -> &str {
    claim.strip_prefix(CLAIM_PREFIX).unwrap_or(claim)
}

/// A peer's name in a cluster's DNS: `<peer>.<network>-<pool>.<namespace>.svc`, which every pod's search list
/// completes.
pub fn host(peer: &str, network: &str, pool_name: &str, namespace: &str) -> String {
    format!("{peer}.{}.{namespace}.svc", pool(network, pool_name))
}

/// A peer's identity: `spiffe://<trust domain>/<network id>/<peer>`.
pub fn peer_uri(trust_domain: &str, network_id: &str, peer: &str) -> String {
    format!("spiffe://{trust_domain}/{network_id}/{peer}")
}

fn text_map<const N: usize>(pairs: [(&str, &str); N]) -> BTreeMap<String, String> {
    pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).into()
}

/// Labels that select all peer pods of a network.
pub fn selector(network: &str) -> BTreeMap<String, String> {
    text_map([("app.kubernetes.io/name", "sorcha-peer"), (LABEL_NETWORK, network)])
}

/// Labels that select the pods of one pool. They must never change, because a StatefulSet's selector is
/// immutable.
pub fn pool_selector(network: &str, pool: &str) -> BTreeMap<String, String> {
    let mut labels = selector(network);
    labels.insert(LABEL_POOL.to_owned(), pool.to_owned());
    labels
}

/// Labels as the text of a selector: `key=value`, joined by commas.
pub fn selector_text(labels: &BTreeMap<String, String>) -> String {
    let pairs: Vec<String> = labels.iter().map(|(key, value)| format!("{key}={value}")).collect();
    pairs.join(",")
}

/// Annotations of objects that stay when their network is deleted: the authority's Secret and volume claims.
/// Argo CD takes an object with [`LABEL_NETWORK`] for a part of the Application of that name. These
/// annotations keep Argo CD and Flux from pruning the object, from deleting it with the Application, and from
/// reporting the Application as out of sync.
pub fn keep_annotations() -> BTreeMap<String, String> {
    text_map([
        ("argocd.argoproj.io/compare-options", "IgnoreExtraneous"),
        ("argocd.argoproj.io/sync-options", "Prune=false,Delete=false"),
        ("kustomize.toolkit.fluxcd.io/prune", "disabled"),
    ])
}

/// Labels of every object of a network.
pub fn labels(network: &str) -> BTreeMap<String, String> {
    let mut labels = selector(network);
    labels.extend(text_map([
        ("app.kubernetes.io/part-of", "sorcha"),
        ("app.kubernetes.io/component", "peer"),
        ("app.kubernetes.io/managed-by", MANAGER),
    ]));
    labels
}

/// Labels of every object of a pool.
pub fn pool_labels(network: &str, pool: &str) -> BTreeMap<String, String> {
    let mut labels = labels(network);
    labels.insert(LABEL_POOL.to_owned(), pool.to_owned());
    labels
}

/// Labels that select the pod of the backup's writer. No selector of peers matches it.
pub fn backup_selector(network: &str) -> BTreeMap<String, String> {
    text_map([("app.kubernetes.io/name", "sorcha-backup"), (LABEL_NETWORK, network)])
}

/// Labels of the objects of the backup's writer.
pub fn backup_labels(network: &str) -> BTreeMap<String, String> {
    let mut labels = labels(network);
    labels.extend(backup_selector(network));
    labels.extend(text_map([("app.kubernetes.io/component", "backup")]));
    labels
}

/// The reference that makes the manifest with this UID the controller of an object.
pub fn owner_reference(network: &str, uid: &str) -> OwnerReference {
    OwnerReference {
        api_version: sorcha_crds::API_VERSION.to_owned(),
        kind: sorcha_crds::KIND.to_owned(),
        name: network.to_owned(),
        uid: uid.to_owned(),
        controller: Some(true),
        block_owner_deletion: Some(true),
    }
}
