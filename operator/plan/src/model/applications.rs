//! What the planner knows of a network's applications beyond the manifest.
//!
//! The peers of a pool read their applications from a directory, which is mounted from one Secret: the list
//! with rights and token digests, the keys of the cluster, a server certificate, and the key that they share
//! for failover.

use std::collections::{BTreeMap, BTreeSet};

/// `jwks.json` until the keys of the cluster have been read.
pub(crate) const NO_KEYS: &str = r#"{"keys":[]}"#;

/// The Secrets and keys behind `spec.applications`. Empty for a network in which no pool serves applications.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ObservedApplications {
    /// The root by which applications trust the peers.
    pub root: ApplicationRootSecret,
    /// By pool: its directory, if the Secret exists.
    pub directories: BTreeMap<String, ObservedDirectory>,
    /// By the name of a `tokenSecret`: the SHA-256 of its token in hex, or why it has none, as the end of a
    /// sentence about the Secret.
    pub tokens: BTreeMap<String, Result<String, String>>,
    /// As `tokens`, for the Secrets that have the key `next-token`.
    pub next_tokens: BTreeMap<String, Result<String, String>>,
    /// The keys with which the API server signs tokens, as JSON, or why they could not be read. `None` if no
    /// application needs them.
    pub cluster_keys: Option<Result<String, String>>,
}

/// The Secret with the root for applications and its key.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum ApplicationRootSecret {
    #[default]
    Absent,
    /// It can sign.
    Usable {
        /// The roots that applications must trust, as PEM: this one, and the next while it is being replaced.
        bundle: String,
        not_after_unix_ms: i64,
    },
    /// It exists but cannot sign, for this reason. It is not overwritten.
    Unusable(String),
}

/// The Secret that a pool's peers mount.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ObservedDirectory {
    /// Changes with any of its files.
    pub digest: String,
    /// `applications.yaml`.
    pub list: String,
    /// `jwks.json`.
    pub cluster_keys: String,
    /// `tls.crt`; `None` if it or its key is missing or damaged.
    pub certificate: Option<ObservedServerCertificate>,
    /// Whether it has `failover.key`, the labels of its pool, and the manifest as its owner.
    pub is_complete: bool,
}

impl ObservedDirectory {
    /// Whether its peers can verify the tokens of service accounts.
    pub(crate) fn has_cluster_keys(&self) -> bool {
        !["", NO_KEYS].contains(&self.cluster_keys.as_str())
    }
}

/// The certificate of a pool's port for applications.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ObservedServerCertificate {
    /// Its DNS names and IP addresses.
    pub names: BTreeSet<String>,
    pub not_after_unix_ms: i64,
    /// The root that signs now has issued it.
    pub is_of_root: bool,
}
