//! Checks the certificates of remote peers against the trusted roots, and caches the results: a peer shows
//! the same certificate on each link, in its record and with its signatures. Each load of the credentials
//! creates a new cache.
//!
//! Handshakes accept only the current roots. Signatures of transactions may also have retired roots.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use jiff::Timestamp;
use parking_lot::Mutex;
use sorcha_peer_core::sha256::sha256;
use sorcha_pki::{CheckError, SpiffeId, TrustBundle, VerifiedChain};
use sorcha_roster::Roster;

use super::member_keys::MemberKeys;

/// Cached chains, about 300 bytes each. A full cache is cleared.
const CHAINS_MAX: usize = 4_096;

/// The roots of one load, and the certificates that were checked by them.
#[derive(Debug)]
pub struct ChainCache {
    current: Arc<TrustBundle>,
    history: TrustBundle,
    members: Option<MemberKeys>,
    /// By SHA-256 of the certificate (DER). Only certificates without intermediates are cached: the others
    /// are valid only together with their intermediates.
    chains: Mutex<HashMap<[u8; 32], Arc<VerifiedChain>>>,
}

impl ChainCache {
    /// `history`: the current and the retired roots. `members`: of a network without an operator.
    pub(super) fn new(current: Arc<TrustBundle>, history: TrustBundle, members: Option<MemberKeys>) -> Self {
        Self { current, history, members, chains: Mutex::default() }
    }

    /// Checks signers by these roots alone, without a roster or revocations.
    pub(crate) fn of_roots(roots: TrustBundle) -> Self {
        Self::new(Arc::default(), roots, None)
    }

    /// The trust domains of the current and the retired roots.
    pub(crate) fn trust_domains(&self) -> impl Iterator<Item = &str> {
        self.history.trust_domains()
    }

    /// Checks a certificate that a peer presents now, by the current roots.
    pub fn check_now(
        &self,
        leaf: &[u8],
        intermediates: &[impl AsRef<[u8]>],
        now: Timestamp,
    ) -> Result<Arc<VerifiedChain>, CheckError> {
        let digest = sha256(&[leaf]);
        let chain = match self.get(&digest, now) {
            _ if !intermediates.is_empty() => {
                self.current.check_chain(leaf, intermediates, now).map(Arc::new)?
            }
            Some(chain) if self.has_current_root(&chain) => chain,
            _ => self.insert(digest, self.current.check_chain(leaf, intermediates, now)?),
        };
        self.check_member(&chain)?;
        Ok(chain)
    }

    /// Refuses the certificate of a member that the roster lists as removed, or with another key.
    pub fn check_member(&self, chain: &VerifiedChain) -> Result<(), CheckError> {
        self.members.as_ref().map_or(Ok(()), |members| members.check(chain))
    }

    /// The roster by which certificates are checked, in a network without an operator.
    pub fn roster(&self) -> Option<&Roster> {
        self.members.as_ref().map(|members| &members.roster)
    }

    /// The members that the roster lists as removed.
    pub(super) fn removed_members(&self) -> Vec<SpiffeId> {
        self.members.iter().flat_map(MemberKeys::removed).collect()
    }

    /// When the roster last removed each name, by URI, in Unix milliseconds; also names that have returned.
    /// What a name was granted before is void. A reinstall without a removal is not listed.
    pub fn last_removals(&self) -> BTreeMap<String, u64> {
        self.members.as_ref().map_or_default(MemberKeys::last_removals)
    }

    /// Checks a certificate that signed something at that time, by all roots and by the roster's removals.
    /// `digest`: its SHA-256.
    pub fn check_signer(
        &self,
        leaf: &[u8],
        digest: [u8; 32],
        at: Timestamp,
    ) -> Result<Arc<VerifiedChain>, CheckError> {
        let chain = self.check_by_all_roots(leaf, digest, at)?;
        self.members.as_ref().map_or(Ok(()), |members| members.check_signed_at(&chain, at))?;
        Ok(chain)
    }

    /// As [`Self::check_signer`], for a transaction of a private register. If its writer was removed, the
    /// register decides by what its members had stored, and the date that the writer claims decides nothing.
    pub fn check_private_writer(
        &self,
        leaf: &[u8],
        digest: [u8; 32],
        at: Timestamp,
    ) -> Result<Arc<VerifiedChain>, CheckError> {
        let chain = self.check_by_all_roots(leaf, digest, at)?;
        let members = self.members.as_ref().filter(|members| members.rests_on_removed_issuer(&chain));
        members.map_or(Ok(()), |members| members.check_signed_at(&chain, at))?;
        Ok(chain)
    }

    fn check_by_all_roots(
        &self,
        leaf: &[u8],
        digest: [u8; 32],
        at: Timestamp,
    ) -> Result<Arc<VerifiedChain>, CheckError> {
        match self.get(&digest, at) {
            Some(chain) => Ok(chain),
            None => Ok(self.insert(digest, self.history.check_chain(leaf, &[] as &[&[u8]], at)?)),
        }
    }

    /// Whether its root is not retired.
    pub fn has_current_root(&self, chain: &VerifiedChain) -> bool {
        self.current.roots().any(|root| *root.sha256() == chain.root_sha256)
    }

    fn get(&self, digest: &[u8; 32], at: Timestamp) -> Option<Arc<VerifiedChain>> {
        let chain = self.chains.lock().get(digest).cloned()?;
        (chain.not_before..=chain.not_after).contains(&at).then_some(chain)
    }

    fn insert(&self, digest: [u8; 32], chain: VerifiedChain) -> Arc<VerifiedChain> {
        let chain = Arc::new(chain);
        let mut chains = self.chains.lock();
        if chains.len() >= CHAINS_MAX {
            chains.clear();
        }
        chains.insert(digest, Arc::clone(&chain));
        chain
    }
}
