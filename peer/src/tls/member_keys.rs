//! The keys of the members, where a roster lists them. A certificate for another key is refused, even though its root is trusted.

use std::collections::BTreeMap;

use sorcha_pki::{CheckError, PublicKey, SpiffeId, VerifiedChain};
use sorcha_roster::Roster;

/// By name; `None`: removed.
#[derive(Debug)]
pub(super) struct MemberKeys {
    own: SpiffeId,
    keys: BTreeMap<String, Option<PublicKey>>,
}

impl MemberKeys {
    /// The members of the network that `own` belongs to.
    pub(super) fn new(roster: &Roster, own: SpiffeId) -> Self {
        let keys = roster.members().into_iter().map(|(name, member)| {
            (name.to_owned(), member.certificate.as_ref().map(|certificate| certificate.key.clone()))
        });
        Self { own, keys: keys.collect() }
    }

    pub(super) fn removed(&self) -> impl Iterator<Item = SpiffeId> {
        let names = self.keys.iter().filter(|(_, key)| key.is_none()).map(|(name, _)| name);
        names.filter_map(|name| SpiffeId::new(self.own.trust_domain(), self.own.network(), name).ok())
    }

    /// A peer that is not listed may be newer than this roster, so its certificate decides.
    pub(super) fn check(&self, chain: &VerifiedChain) -> Result<(), CheckError> {
        let uri = &chain.uri;
        if (uri.trust_domain(), uri.network()) != (self.own.trust_domain(), self.own.network()) {
            return Ok(());
        }
        match self.keys.get(uri.peer()) {
            Some(None) => Err(CheckError::Revoked(format!("{uri} was removed from the network"))),
            Some(Some(key)) if *key != chain.key => {
                Err(CheckError::Revoked(format!("another machine is now {uri}")))
            }
            _ => Ok(()),
        }
    }
}
