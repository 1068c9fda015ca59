//! The public key of each member, from the roster: the signed list of members of a network without an operator. `ChainCache` refuses a
//! certificate of a removed member, or for another key, even though its root is trusted.

use std::collections::BTreeMap;

use sorcha_pki::{CheckError, PublicKey, SpiffeId, VerifiedChain};
use sorcha_roster::Roster;

/// The key of each member by name; `None`: the member was removed.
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
