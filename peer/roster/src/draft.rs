//! One step of an issuer: it collects changes and entries of its list, and signs them together.
//!
//! Every entry that an issuer writes repeats a change that it has signed. So peers of format 1 follow the
//! lists, and other peers never take an entry for a decision of its own.

use std::collections::BTreeMap;
use std::sync::Arc;

use jiff::Timestamp;
use sorcha_pki::SigningKey;
use sorcha_pki::authority::LEAF_VALIDITY;

use crate::change::{Change, SignedChange};
use crate::error::{IssueError, RosterError};
use crate::issuer_entry::{IssuerEntry, RootDigest};
use crate::member_list::{ListEntry, MEMBERS_MAX, MemberCertificate, MemberList};
use crate::roster::Roster;
use crate::statements::CHANGES_MAX;

/// An issuer with this many changes admits no more members, so that it has room to remove each of them.
const ADMISSIONS_UP_TO: usize = CHANGES_MAX / 4 * 3;

/// What an issuer is about to sign.
pub(crate) struct Draft {
    /// The roster that it begins with.
    roster: Roster,
    issuer: IssuerEntry,
    entries: BTreeMap<String, ListEntry>,
    /// Each with its name and its generation in the list.
    changes: Vec<(String, u32, Change)>,
}

impl Draft {
    pub(crate) fn begin(roster: &Roster, root: &RootDigest) -> Result<Self, IssueError> {
        let statements = roster.statements();
        let issuer = statements.issuers.get(root).filter(|issuer| !issuer.is_removed);
        let issuer = issuer.ok_or(IssueError::NotAnIssuer)?.clone();
        let entries = statements.lists.get(root).map_or_default(|list| list.entries.clone());
        Ok(Self { roster: roster.clone(), issuer, entries, changes: Vec::new() })
    }

    pub(crate) fn issuer(&self) -> &IssuerEntry {
        &self.issuer
    }

    pub(crate) fn check_room(&self) -> Result<(), RosterError> {
        if self.roster.statements().count_changes(&self.issuer.digest) >= ADMISSIONS_UP_TO {
            return Err(RosterError::TooLarge { what: "changes by this issuer", max: ADMISSIONS_UP_TO });
        }
        Ok(())
    }

    /// Whether changes that only preserve history may be added. They must leave room for new members.
    pub(crate) fn has_spare_room(&self) -> bool {
        self.roster.statements().count_changes(&self.issuer.digest) + self.changes.len() < CHANGES_MAX / 2
    }

    /// Signs a change that the list does not show.
    pub(crate) fn state(&mut self, name: &str, change: Change) {
        self.changes.push((name.to_owned(), change.generation, change));
    }

    /// Whether the issuer's list may show this for a name. For its own name it lists only the key of its
    /// machine.
    pub(crate) fn may_list(&self, name: &str, change: &Change) -> bool {
        name != self.issuer.peer
            || self.roster.machine_key(&self.issuer).is_none_or(|own| Some(own) == change.admitted_key())
    }

    /// Signs a change, and lists it with a generation by which peers of format 1 follow it. A removal has no
    /// certificate.
    pub(crate) fn list(&mut self, name: &str, change: Change, certificate: Option<Arc<MemberCertificate>>) {
        if !self.may_list(name, &change) {
            return self.state(name, change);
        }
        // A removed issuer may have chosen a generation that leaves no room above it.
        let own = if self.roster.active_issuers().any(|it| it.digest == change.origin) {
            change.generation
        } else {
            0
        };
        let generation = match self.roster.entries(name).max_by_key(|entry| entry.rank()) {
            Some(top) if top.key() == change.admitted_key() => own.max(top.generation),
            Some(top) => own.max(top.generation.saturating_add(1)),
            None => own,
        };
        self.entries.insert(name.to_owned(), ListEntry { generation, since: change.since, certificate });
        self.changes.push((name.to_owned(), generation, change));
    }

    /// Returns the roster with everything signed.
    pub(crate) fn sign(self, key: &SigningKey, now: Timestamp) -> Result<Roster, IssueError> {
        let Self { mut roster, issuer, mut entries, changes } = self;
        let signer = (issuer.digest, key);
        let mut statements = roster.statements().clone();
        for (name, listed_generation, change) in changes {
            if statements.count_changes(&issuer.digest) >= CHANGES_MAX {
                return Err(RosterError::TooLarge { what: "changes by this issuer", max: CHANGES_MAX }.into());
            }
            let signed = SignedChange::sign(signer, name, listed_generation, change)?;
            if !statements.has_change(&signed) {
                statements.add_change(&Arc::new(signed));
            }
        }
        if entries.len() > MEMBERS_MAX {
            // The changes above may have signed a removal that stood only in a list.
            roster.replace_statements(statements.clone())?;
            drop_old_removals(&mut entries, &roster, now);
        }
        let before = statements.lists.get(&issuer.digest);
        if before.map_or(!entries.is_empty(), |list| list.entries != entries) {
            // The clock keeps the version above that of a list that was lost with the issuer's disk.
            let version = before.map_or(0, |list| list.version.saturating_add(1));
            let version = version.max(u64::try_from(now.as_millisecond()).unwrap_or(0));
            statements.add_list(Arc::new(MemberList::sign(signer, version, entries)?));
        }
        roster.replace_statements(statements)?;
        Ok(roster)
    }
}

/// Whether a removed name stays out without an entry in a list. Signed changes keep the removal. A peer of
/// format 1 reads only lists, so no list may still admit the name, and the name's certificates must have
/// expired.
pub(crate) fn needs_no_entry(roster: &Roster, name: &str, now: Timestamp) -> bool {
    let Some(history) = roster.histories().get(name) else { return false };
    history.current().is_none()
        && history.decisive_removal().is_some()
        && history
            .removals_in_force()
            .all(|removal| removal.is_signed && now.duration_since(removal.since) > LEAF_VALIDITY)
        && roster.entries(name).all(|entry| entry.certificate.is_none())
}

/// Shortens a list to `MEMBERS_MAX` if it can, the oldest removals first.
fn drop_old_removals(entries: &mut BTreeMap<String, ListEntry>, roster: &Roster, now: Timestamp) {
    let mut removals: Vec<(Timestamp, String)> = entries
        .iter()
        .filter(|(name, entry)| entry.certificate.is_none() && needs_no_entry(roster, name, now))
        .map(|(name, entry)| (entry.since, name.clone()))
        .collect();
    removals.sort();
    for (_, name) in removals.iter().take(entries.len().saturating_sub(MEMBERS_MAX)) {
        entries.remove(name);
    }
}
