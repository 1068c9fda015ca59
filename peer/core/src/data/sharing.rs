//! Says which organisations share the open registers with this peer.

use std::collections::BTreeMap;

use sorcha_registers::trust_domain_of;

use crate::data::envelope::Record;

/// The trust domains whose peers may read and write the open registers here. The peers of the other domains
/// are *restricted*: they share only private registers. On a link to such a peer, both ends appear to hold no
/// open register.
///
/// The default shares with every domain, for a peer that checks no certificates.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct OpenSharing {
    /// Each trusted domain, with whether it shares the open registers.
    domains: Option<BTreeMap<String, bool>>,
}

impl OpenSharing {
    /// From all trusted domains, each with whether it shares the open registers. Any other domain does not,
    /// because a link can open before the core learns of the domain's root.
    pub fn with_domains(domains: BTreeMap<String, bool>) -> Self {
        Self { domains: Some(domains) }
    }

    /// Whether the peer with this URI shares the open registers. `None` if its domain is not trusted.
    pub(crate) fn get(&self, uri: &str) -> Option<bool> {
        self.domains.as_ref().map_or(Some(true), |domains| domains.get(trust_domain_of(uri)).copied())
    }

    /// Whether the peer with this URI is restricted.
    pub(crate) fn excludes(&self, uri: &str) -> bool {
        self.get(uri) != Some(true)
    }

    /// Whether any trusted domain is restricted.
    pub(crate) fn has_restricted_domain(&self) -> bool {
        self.domains.iter().flatten().any(|(_, is_shared)| !is_shared)
    }

    /// Whether the peer of this record exchanges all open registers with this peer.
    pub(crate) fn is_full_holder(&self, record: &Record) -> bool {
        !record.is_partial && !self.excludes(&record.uri)
    }
}
