//! `Validated`: a `SorchaPeerNetwork` manifest that has passed validation, with its defaults resolved. All
//! planning starts from it.
//!
//! The top-level fields of the spec form the default pool. A pool's `hold` limits which open registers its
//! peers store.

use sorcha_crds::{Partner, Pool, Problem, SorchaPeerNetworkSpec};
use sorcha_text::RESTRICTED_ROOT_LABEL;

use crate::names;

/// The kubelet kills a pod this long after the peer's own deadline, in seconds (a guess: time to exit).
const GRACE_SECONDS: u64 = 5;

/// The last line of a certificate in PEM.
const PEM_END: &str = "-----END CERTIFICATE-----";

pub(crate) fn grace_seconds(spec: &SorchaPeerNetworkSpec) -> u64 {
    spec.shutdown.deadline.milliseconds().unwrap_or_default().div_ceil(1000) + GRACE_SECONDS
}

/// A manifest whose values have been checked. Only validation makes one.
#[derive(Debug, Clone, PartialEq)]
pub struct Validated {
    pub name: String,
    /// `metadata.namespace`, if the manifest has one.
    pub namespace: Option<String>,
    /// `metadata.uid`, if the manifest comes from an API server.
    pub uid: Option<String>,
    /// `metadata.generation`, if the manifest comes from an API server.
    pub generation: Option<i64>,
    /// Value of [`crate::names::ANNOTATION_ROTATE`]; empty if it is missing.
    pub rotate_authority: String,
    /// Peers and partners named by [`crate::names::ANNOTATION_ROTATE_WITHOUT`].
    pub rotate_without: Vec<String>,
    /// `spec.networkId`, by default the name.
    pub network_id: String,
    /// The default pool, then those of `spec.pools` in their order.
    pub pools: Vec<Pool>,
    pub shutdown_deadline_ms: u64,
    pub drain_deadline_ms: u64,
    /// The whole spec, for all other fields.
    pub spec: SorchaPeerNetworkSpec,
    /// Why the network is [held](crate::hold). Always empty after [`crate::validate()`].
    pub refusals: Vec<Problem>,
}

/// The default pool, then those of `spec.pools` in their order. A pool that holds all open registers has no
/// `hold`.
pub(crate) fn pools(spec: &SorchaPeerNetworkSpec) -> Vec<Pool> {
    let default = Pool {
        name: names::POOL.to_owned(),
        replicas: spec.replicas,
        resources: spec.resources.clone(),
        storage: spec.storage.clone(),
        placement: spec.placement.clone(),
        pod_template: spec.pod_template.clone(),
        expose: spec.expose.clone(),
        hold: spec.hold.clone(),
        retention: None,
    };
    let pools = std::iter::once(default).chain(spec.pools.iter().cloned());
    pools.map(|pool| Pool { hold: pool.hold.filter(|labels| *labels != ["*"]), ..pool }).collect()
}

/// Path of the fields of a pool, by its index in [`pools`].
pub(crate) fn pool_path(index: usize) -> String {
    index.checked_sub(1).map_or_else(|| "spec".to_owned(), |index| format!("spec.pools[{index}]"))
}

fn join_pem<'a>(roots: impl Iterator<Item = &'a String>) -> String {
    roots.flat_map(|pem| [pem.trim(), "\n"]).collect()
}

/// The Base64 of a PEM text that ends with one certificate, without white space.
fn read_pem_body(pem: &str) -> Option<String> {
    let (_, body) = pem.split_once(PEM_END)?.0.rsplit_once("-----")?;
    Some(body.split_whitespace().collect())
}

impl Validated {
    /// Whether the manifest has a [refusal](crate::hold).
    pub fn is_held(&self) -> bool {
        !self.refusals.is_empty()
    }

    /// Whether pods, Services and the backup follow the manifest: the network is neither paused nor held.
    pub fn applies_changes(&self) -> bool {
        !self.spec.paused && !self.is_held()
    }

    /// Fails with the refusals, if there are any.
    pub fn without_refusals(self) -> Result<Self, Invalid> {
        if self.is_held() { Err(Invalid { problems: self.refusals }) } else { Ok(self) }
    }

    /// The pool of this name.
    pub fn pool(&self, name: &str) -> Option<&Pool> {
        self.pools.iter().find(|pool| pool.name == name)
    }

    /// The pool and the ordinal in a peer's name; `None` for a peer that belongs to no pool.
    pub fn find_pool_of(&self, peer: &str) -> Option<(&Pool, u32)> {
        self.pools
            .iter()
            .find_map(|pool| Some((pool, names::ordinal(peer, &names::pool(&self.name, &pool.name))?)))
    }

    /// Whether this is the name of a peer of one of the pools, with an ordinal beyond the pool's replicas.
    pub fn is_scaled_away(&self, peer: &str) -> bool {
        self.find_pool_of(peer).is_some_and(|(pool, ordinal)| ordinal >= pool.peers())
    }

    pub(crate) fn peer_uri(&self, peer: &str) -> String {
        names::peer_uri(&self.spec.tls.trust_domain, &self.network_id, peer)
    }

    /// Whether this is the identity of one of the network's own peers, and `spec.revoked` does not list that
    /// peer.
    pub fn is_own_unrevoked_peer(&self, uri: &str) -> bool {
        let Some(name) = uri.strip_prefix(&self.peer_uri("")) else { return false };
        self.spec.revoked.iter().all(|revoked| revoked.peer != name && revoked.peer != uri)
    }

    /// The entries of `spec.partners`, without this network's own.
    pub fn partners(&self) -> impl Iterator<Item = &Partner> {
        self.spec.partners.iter().filter(|partner| partner.trust_domain != self.spec.tls.trust_domain)
    }

    /// The partners whose peers may link.
    pub fn active_partners(&self) -> impl Iterator<Item = &Partner> {
        self.partners().filter(|partner| !partner.is_retired())
    }

    /// The roots of `spec.tls.federated` and of the partners, as one PEM text. Those of a partner that shares
    /// no open registers have the [`RESTRICTED_ROOT_LABEL`]. A root that a partner's entry retires is left
    /// out of `spec.tls.federated`.
    pub fn federated_roots(&self) -> String {
        let retired = self.partners().flat_map(|partner| &partner.retired_roots);
        let retired: Vec<String> = retired.filter_map(|root| read_pem_body(root)).collect();
        let is_active = |root: &&str| read_pem_body(root).is_none_or(|body| !retired.contains(&body));
        let federated = self.spec.tls.federated.iter();
        let active: Vec<String> =
            federated.map(|roots| roots.split_inclusive(PEM_END).filter(is_active).collect()).collect();
        let mut pem = join_pem(active.iter().filter(|roots| !roots.trim().is_empty()));
        for partner in self.partners() {
            let label = if partner.is_private_only() { RESTRICTED_ROOT_LABEL } else { "CERTIFICATE" };
            pem += &join_pem(partner.roots.iter()).replace("CERTIFICATE-", &format!("{label}-"));
        }
        pem
    }

    /// The retired roots in `spec.partners`, as one PEM text. Those of this network's own entry count too: a
    /// site that was rebuilt has its former roots nowhere else.
    pub fn retired_partner_roots(&self) -> String {
        join_pem(self.spec.partners.iter().flat_map(|partner| &partner.retired_roots))
    }

    /// The retired roots of this network's own entry in `spec.partners`, each as PEM.
    pub fn own_retired_roots(&self) -> &[String] {
        let own = self.spec.partners.iter().find(|entry| entry.trust_domain == self.spec.tls.trust_domain);
        own.map_or(&[], |entry| &entry.retired_roots)
    }

    /// Whether the manifest asks for at least one peer that stores all open registers.
    pub(crate) fn has_full_peer(&self) -> bool {
        self.pools.iter().any(|pool| pool.replicas > 0 && pool.hold.is_none())
    }

    /// Number of wanted peers, in all pools.
    pub fn peers(&self) -> u32 {
        self.pools.iter().map(Pool::peers).sum()
    }

    /// The name of every peer that the manifest asks for, in its order.
    pub fn wanted_names(&self) -> impl Iterator<Item = String> {
        self.wanted_peers().map(|(pool, ordinal)| names::peer(&self.name, pool, ordinal))
    }

    /// Pool and ordinal of every peer that the manifest asks for, in its order.
    pub(crate) fn wanted_peers(&self) -> impl Iterator<Item = (&str, u32)> {
        self.pools.iter().flat_map(|pool| (0..pool.peers()).map(|ordinal| (pool.name.as_str(), ordinal)))
    }
}

/// Everything that is wrong with a manifest.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{}", Problem::list(problems))]
pub struct Invalid {
    /// In the order of fields; never empty.
    pub problems: Vec<Problem>,
}
