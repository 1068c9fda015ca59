//! Failure domains: groups of peers that can be lost together, such as a site or a zone. An application can
//! ask to wait until its transaction is stored outside the failure domain of its own peer.

use crate::config::ProtocolConfig;
use crate::data::envelope::Record;

/// A kind of failure domain.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FailureDomain {
    /// The peers with the same `site`.
    Site,
    /// The peers with the same `zone`.
    Zone,
}

impl FailureDomain {
    /// Both kinds.
    pub const ALL: [Self; 2] = [Self::Site, Self::Zone];

    /// The name of its setting, and of its acknowledgement level.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Site => "site",
            Self::Zone => "zone",
        }
    }
}

/// A set of kinds of failure domains.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct FailureDomains {
    /// Contains [`FailureDomain::Site`].
    pub site: bool,
    /// Contains [`FailureDomain::Zone`].
    pub zone: bool,
}

impl FailureDomains {
    /// The kinds of domain in which this peer and the other one are known to be apart. A peer that names no
    /// site or zone may be anywhere, so it does not count as apart.
    pub(crate) fn between(config: &ProtocolConfig, other: &Record) -> Self {
        let differ = |own: &str, other: &str| !own.is_empty() && !other.is_empty() && own != other;
        let site = differ(&config.site, &other.site);
        // Another site counts as another zone only if the other peer names no zone, because two organisations
        // may have their sites in one zone of a cloud.
        Self { site, zone: differ(&config.zone, &other.zone) || site && other.zone.is_empty() }
    }

    /// Whether the set has this kind.
    pub fn contains(self, domain: FailureDomain) -> bool {
        match domain {
            FailureDomain::Site => self.site,
            FailureDomain::Zone => self.zone,
        }
    }

    pub(crate) fn of(domain: FailureDomain) -> Self {
        Self { site: domain == FailureDomain::Site, zone: domain == FailureDomain::Zone }
    }

    pub(crate) fn union(self, other: Self) -> Self {
        Self { site: self.site || other.site, zone: self.zone || other.zone }
    }

    pub(crate) fn iter(self) -> impl Iterator<Item = FailureDomain> {
        FailureDomain::ALL.into_iter().filter(move |domain| self.contains(*domain))
    }
}
