//! What the roster says about a certificate. `ChainCache` refuses the certificate of a removed member, and a
//! certificate for another key than the member's, even though its root is trusted.

use std::collections::BTreeMap;

use jiff::Timestamp;
use sorcha_pki::{CheckError, SpiffeId, VerifiedChain};
use sorcha_roster::Roster;

/// The members of one network.
#[derive(Debug)]
pub(super) struct MemberKeys {
    own: SpiffeId,
    pub(super) roster: Roster,
}

impl MemberKeys {
    /// The members of the network that `own` belongs to.
    pub(super) fn new(roster: &Roster, own: SpiffeId) -> Self {
        Self { own, roster: roster.clone() }
    }

    fn uri_of(&self, name: &str) -> Option<SpiffeId> {
        SpiffeId::new(self.own.trust_domain(), self.own.network(), name).ok()
    }

    /// The name of a peer of this network.
    fn name_of<'a>(&self, uri: &'a SpiffeId) -> Option<&'a str> {
        ((uri.trust_domain(), uri.network()) == (self.own.trust_domain(), self.own.network()))
            .then(|| uri.peer())
    }

    /// Without the members whose removal is doubtful: they lose nothing until a person has decided.
    pub(super) fn removed(&self) -> impl Iterator<Item = SpiffeId> {
        let removed =
            self.roster.members().filter(|member| member.key.is_none() && !member.is_removal_doubtful);
        removed.filter_map(|member| self.uri_of(&member.name))
    }

    /// When each name was last removed, by URI, in Unix milliseconds.
    pub(super) fn last_removals(&self) -> BTreeMap<String, u64> {
        let entry = |name: &str| {
            let unix_ms = self.roster.last_removal(name)?.as_millisecond().max(0) as u64;
            Some((self.uri_of(name)?.to_string(), unix_ms))
        };
        self.roster.members().filter_map(|member| entry(&member.name)).collect()
    }

    /// A peer that is not listed may be newer than this roster, so its certificate decides.
    pub(super) fn check(&self, chain: &VerifiedChain) -> Result<(), CheckError> {
        let uri = &chain.uri;
        match self.name_of(uri).and_then(|name| self.roster.member(name)).map(|member| &member.key) {
            Some(None) => Err(CheckError::Revoked(format!("{uri} was removed from the network"))),
            Some(Some(key)) if *key != chain.key => {
                Err(CheckError::Revoked(format!("another machine is now {uri}")))
            }
            _ => Ok(()),
        }
    }

    /// Whether only a removed issuer says that the certificate's key is that of the member.
    pub(super) fn rests_on_removed_issuer(&self, chain: &VerifiedChain) -> bool {
        let name = self.name_of(&chain.uri);
        name.and_then(|name| self.roster.certification_end(name, &chain.key, &chain.root_sha256)).is_some()
    }

    /// Refuses a signature that is dated after the removal of its key.
    pub(super) fn check_signed_at(&self, chain: &VerifiedChain, at: Timestamp) -> Result<(), CheckError> {
        let uri = &chain.uri;
        match self
            .name_of(uri)
            .and_then(|name| self.roster.signatures_end(name, &chain.key, &chain.root_sha256))
        {
            Some(end) if at > end => Err(CheckError::Revoked(format!(
                "{uri} signed it at {at:.0}, after it or its issuer was removed from the network at {end:.0}"
            ))),
            _ => Ok(()),
        }
    }
}
