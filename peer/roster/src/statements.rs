//! The signed statements of a roster: which of them a peer takes, and which it keeps.
//!
//! Changes accumulate. Of an issuer's lists the newest counts, and an earlier one stays while it says
//! something that nothing else does. Of a removed issuer only the removals stay.

use std::collections::BTreeMap;
use std::sync::Arc;

use prost::Message as _;
use prost::bytes::Bytes;
use sorcha_pki::files::FILE_BYTES_MAX;
use sorcha_proto::v1;

use crate::change::SignedChange;
use crate::error::RosterError;
use crate::history::{History, Sources};
use crate::issuer_entry::{IssuerEntry, Issuers, RootDigest, is_active};
use crate::member_list::{ListEntry, MemberList};

/// Most issuers of a network, including removed ones: as many roots as a peer can trust.
const ISSUERS_MAX: usize = 64;
/// Most changes of one issuer, of about 250 bytes each; further ones are ignored. Half of the longest file of
/// a roster.
pub(crate) const CHANGES_MAX: usize = 2_000;
/// Most earlier lists; those with removals stay first. Guess: an issuer repeats what they say within seconds,
/// so that there is seldom one.
const EARLIER_LISTS_MAX: usize = 8;
/// Most bytes of all statements with their framing: what a peer reads from a file, without the network key.
const BYTES_MAX: usize = FILE_BYTES_MAX as usize - 64;

/// The history of each name.
pub(crate) type Histories = BTreeMap<String, History>;

/// Statements with valid signatures.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Statements {
    pub(crate) issuers: Issuers,
    /// The newest list of each issuer that is not removed.
    pub(crate) lists: BTreeMap<RootDigest, Arc<MemberList>>,
    earlier_lists: Vec<Arc<MemberList>>,
    /// By signer and content.
    pub(crate) changes: BTreeMap<RootDigest, BTreeMap<Bytes, Arc<SignedChange>>>,
}

impl Statements {
    /// Checks every signature. [`Self::settle`] must follow.
    pub(crate) fn verify(roster: v1::Roster, network_key: &[u8; 32]) -> Result<Self, RosterError> {
        if roster.issuers.len().max(roster.member_lists.len()).max(roster.earlier_lists.len()) > ISSUERS_MAX {
            return Err(RosterError::TooLarge { what: "issuers", max: ISSUERS_MAX });
        }
        let mut statements = Self::default();
        for signed in roster.issuers {
            statements.add_issuer(&IssuerEntry::verify(signed, network_key)?)?;
        }
        for signed in roster.member_lists.into_iter().chain(roster.earlier_lists) {
            if let Some(list) = MemberList::verify(signed, &statements.issuers)? {
                statements.add_list(Arc::new(list));
            }
        }
        for signed in roster.changes {
            if let Some(change) = SignedChange::verify(signed, &statements.issuers)? {
                statements.add_change(&Arc::new(change));
            }
        }
        Ok(statements)
    }

    pub(crate) fn to_message(&self) -> v1::Roster {
        v1::Roster {
            issuers: self.issuers.values().map(|issuer| issuer.signed.clone()).collect(),
            member_lists: self.lists.values().map(|list| list.signed.clone()).collect(),
            changes: self.changes().map(|change| change.signed.clone()).collect(),
            earlier_lists: self.earlier_lists.iter().map(|list| list.signed.clone()).collect(),
            ..v1::Roster::default()
        }
    }

    fn changes(&self) -> impl Iterator<Item = &Arc<SignedChange>> {
        self.changes.values().flat_map(BTreeMap::values)
    }

    pub(crate) fn count_changes(&self, signer: &RootDigest) -> usize {
        self.changes.get(signer).map_or(0, BTreeMap::len)
    }

    pub(crate) fn has_change(&self, change: &SignedChange) -> bool {
        self.changes.get(&change.signer).is_some_and(|changes| changes.contains_key(&change.signed.content))
    }

    /// The removal of an issuer is final.
    pub(crate) fn add_issuer(&mut self, issuer: &IssuerEntry) -> Result<(), RosterError> {
        match self.issuers.get(&issuer.digest) {
            Some(known) if (known.is_removed, known.since) >= (issuer.is_removed, issuer.since) => {}
            None if self.issuers.len() >= ISSUERS_MAX => {
                return Err(RosterError::TooLarge { what: "issuers", max: ISSUERS_MAX });
            }
            _ => drop(self.issuers.insert(issuer.digest, issuer.clone())),
        }
        Ok(())
    }

    pub(crate) fn add_list(&mut self, list: Arc<MemberList>) {
        let earlier = match self.lists.get(&list.signer) {
            Some(known) if known.rank() == list.rank() => None,
            Some(known) if known.rank() > list.rank() => Some(list),
            _ => self.lists.insert(list.signer, list),
        };
        let is_new = |list: &Arc<MemberList>| self.earlier_lists.iter().all(|it| it.rank() != list.rank());
        let earlier = earlier.filter(is_new);
        self.earlier_lists.extend(earlier);
    }

    pub(crate) fn add_change(&mut self, change: &Arc<SignedChange>) {
        let changes = self.changes.entry(change.signer).or_default();
        // One content has many valid signatures; all peers keep the same one.
        let is_taken = match changes.get(&change.signed.content) {
            Some(known) => change.signed.signature < known.signed.signature,
            None => changes.len() < CHANGES_MAX,
        };
        if is_taken {
            changes.insert(change.signed.content.clone(), Arc::clone(change));
        }
    }

    /// Adds the statements of another peer. Those of a removed issuer are taken only if `is_vouched` accepts
    /// its root: a thief can still sign.
    pub(crate) fn add_all(
        &mut self,
        other: &Self,
        is_vouched: impl Fn(&RootDigest) -> bool,
    ) -> Result<(), RosterError> {
        for issuer in other.issuers.values() {
            self.add_issuer(issuer)?;
        }
        for list in other.lists.values().chain(&other.earlier_lists) {
            if is_vouched(&list.signer) || is_active(&self.issuers, &list.signer) {
                self.add_list(Arc::clone(list));
            }
        }
        for (signer, changes) in &other.changes {
            if is_vouched(signer) || is_active(&self.issuers, signer) {
                for change in changes.values() {
                    self.add_change(change);
                }
            }
        }
        Ok(())
    }

    /// Drops what is no longer needed, and returns what the rest says.
    pub(crate) fn settle(&mut self) -> Result<Histories, RosterError> {
        for (signer, _) in self.issuers.iter().filter(|(_, issuer)| issuer.is_removed) {
            self.earlier_lists.extend(self.lists.remove(signer));
            if let Some(changes) = self.changes.get_mut(signer) {
                changes.retain(|_, signed| signed.change.is_removal());
            }
        }
        self.changes.retain(|_, changes| !changes.is_empty());
        if !self.earlier_lists.is_empty() {
            self.earlier_lists = self.needed_earlier_lists();
        }
        while self.to_message().encoded_len() > BYTES_MAX {
            self.earlier_lists.pop().ok_or(RosterError::TooLarge { what: "bytes", max: BYTES_MAX })?;
        }
        Ok(self.histories(&self.earlier_lists))
    }

    fn histories(&self, earlier_lists: &[Arc<MemberList>]) -> Histories {
        let mut sources: BTreeMap<&str, Sources<'_>> = BTreeMap::new();
        for change in self.changes() {
            sources.entry(&change.name).or_default().changes.push(change);
        }
        for list in self.lists.values().chain(earlier_lists) {
            for (name, entry) in &list.entries {
                sources.entry(name).or_default().entries.push((list.signer, entry));
            }
        }
        sources.iter().map(|(name, it)| ((*name).to_owned(), History::new(it, &self.issuers))).collect()
    }

    /// For each removal in force, current admission and last certificate that only earlier lists have, the
    /// newest of those lists.
    fn needed_earlier_lists(&self) -> Vec<Arc<MemberList>> {
        let mut candidates = self.earlier_lists.clone();
        candidates.sort_by(|one, other| other.rank().cmp(&one.rank()));
        let histories = self.histories(&candidates);
        let mut needed: Vec<Arc<MemberList>> = Vec::new();
        let mut need = |name: &str, needs_active_signer: bool, is_it: &dyn Fn(&ListEntry) -> bool| {
            let has_it = |list: &&Arc<MemberList>| {
                list.entries.get(name).is_some_and(is_it)
                    && (!needs_active_signer || is_active(&self.issuers, &list.signer))
            };
            if !self.lists.values().chain(&needed).any(|list| has_it(&list)) {
                needed.extend(candidates.iter().find(has_it).cloned());
            }
        };
        for (name, history) in &histories {
            for removal in history.removals_in_force().filter(|it| it.is_from_list() && !it.is_signed) {
                need(name, removal.is_firm, &|it| it.rank() == (removal.generation, true, None));
            }
        }
        for (name, history) in &histories {
            if let Some(current) = history.current().filter(|it| it.listed_generation.is_none()) {
                need(name, true, &|it| it.rank() == (current.generation, false, Some(&current.terms.key)));
            }
            // An issuer whose clock is behind replaces certificates with ones that end sooner.
            if let Some(last) = history.current_certificates().max_by_key(|it| it.not_after) {
                need(name, true, &|entry| {
                    entry
                        .certificate
                        .as_ref()
                        .is_some_and(|it| it.key == last.key && it.not_after == last.not_after)
                });
            }
        }
        needed.truncate(EARLIER_LISTS_MAX);
        needed
    }
}
