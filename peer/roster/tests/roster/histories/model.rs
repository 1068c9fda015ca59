//! What a roster has to say, judged from who knew what when. The model has no lists, generations or
//! signatures.

use std::collections::BTreeSet;

use jiff::Timestamp;
use sorcha_pki::PublicKey;
use sorcha_roster::{InvitationId, Roster};

/// Index of an event.
pub(super) type EventId = usize;
/// Index of a root.
pub(super) type RootId = usize;

/// The events that a machine knows. It must know those in `sure`, and may know those in `possible`: an issuer
/// may repeat the removal by a removed issuer, which then travels without a member that vouches for it.
#[derive(Debug, Clone, Default)]
pub(super) struct Knowledge {
    pub(super) sure: BTreeSet<EventId>,
    pub(super) possible: BTreeSet<EventId>,
}

#[derive(Debug)]
pub(super) struct Admission {
    pub(super) name: &'static str,
    pub(super) key: PublicKey,
    pub(super) root: RootId,
    pub(super) at: Timestamp,
    /// What the person knew who decided it.
    pub(super) knew: Knowledge,
}

#[derive(Debug)]
pub(super) enum Event {
    Admission(Admission),
    Removal { name: &'static str, root: RootId },
    RootRemoval(RootId),
    InvitationEnd { id: InvitationId, root: RootId },
}

/// Everything that has happened.
#[derive(Debug, Default)]
pub(super) struct Model {
    events: Vec<Event>,
    /// Events that an issuer has known while it signed something.
    repeatable: BTreeSet<EventId>,
}

impl Model {
    pub(super) fn record(&mut self, event: Event, by: &mut Knowledge) {
        by.sure.insert(self.events.len());
        self.record_possible(event, by);
    }

    pub(super) fn record_possible(&mut self, event: Event, by: &mut Knowledge) {
        by.possible.insert(self.events.len());
        self.events.push(event);
    }

    /// An issuer signs, and may repeat the removals that it knows.
    pub(super) fn note_signing(&mut self, root: RootId, by: &Knowledge) {
        let is_of_other = |id: &&EventId| matches!(self.events[**id], Event::Removal { root: signer, .. } if signer != root);
        let repeatable: Vec<EventId> = by.possible.iter().filter(is_of_other).copied().collect();
        self.repeatable.extend(repeatable);
    }

    fn removed_roots(&self, known: &Knowledge) -> BTreeSet<RootId> {
        let root =
            |id: &EventId| if let Event::RootRemoval(root) = self.events[*id] { Some(root) } else { None };
        known.sure.iter().filter_map(root).collect()
    }

    /// One machine passes on what it knows.
    pub(super) fn pass_on(&self, from: &Knowledge, to: &mut Knowledge, is_from_member: bool) {
        let removed = &self.removed_roots(from) | &self.removed_roots(to);
        let counts = |id: &EventId| {
            is_from_member
                || !matches!(&self.events[*id], Event::Removal { root, .. } if removed.contains(root))
        };
        to.sure.extend(from.sure.iter().copied().filter(counts));
        to.possible.extend(from.possible.iter().filter(|id| counts(id) || self.repeatable.contains(id)));
    }

    /// The admissions of a name among these events whose issuer is not known to be removed.
    pub(super) fn admissions(
        &self,
        name: &str,
        among: &BTreeSet<EventId>,
        known: &Knowledge,
    ) -> Vec<(EventId, &Admission)> {
        let removed = self.removed_roots(known);
        let admission = |id: &EventId| match &self.events[*id] {
            Event::Admission(it) if it.name == name && !removed.contains(&it.root) => Some((*id, it)),
            _ => None,
        };
        among.iter().filter_map(admission).collect()
    }

    fn removals(&self, name: &str, among: &BTreeSet<EventId>) -> BTreeSet<EventId> {
        let is_removal =
            |id: &EventId| matches!(self.events[*id], Event::Removal { name: it, .. } if it == name);
        among.iter().copied().filter(is_removal).collect()
    }

    pub(super) fn has_ended(&self, invitation: InvitationId, known: &Knowledge) -> bool {
        let removed = self.removed_roots(known);
        known.sure.iter().any(|event| {
            matches!(&self.events[*event], Event::InvitationEnd { id, root } if *id == invitation && !removed.contains(root))
        })
    }

    /// Compares what a roster says about a name with what its machine knows.
    pub(super) fn check(&self, name: &str, roster: &Roster, known: &Knowledge) -> Result<(), String> {
        let sure = self.removals(name, &known.sure);
        let possible = self.removals(name, &known.possible);
        let mut binding = self.admissions(name, &known.sure, known);
        binding.retain(|(_, admission)| possible.is_subset(&admission.knew.sure));
        if let Some(key) = roster.key_of(name) {
            let mut grounds = self.admissions(name, &known.possible, known);
            grounds.retain(|(_, admission)| admission.key == *key);
            if grounds.is_empty() {
                return Err(format!("{name} is a member although no remaining issuer has admitted it"));
            }
            grounds.retain(|(_, admission)| sure.is_subset(&admission.knew.possible));
            if grounds.is_empty() {
                return Err(format!("a removal of {name} was undone without knowing of it"));
            }
            let is_replaced =
                |id: &EventId| binding.iter().any(|(_, it)| it.key != *key && it.knew.sure.contains(id));
            if grounds.iter().all(|(id, _)| is_replaced(id)) {
                return Err(format!("{name} has a key that was replaced"));
            }
        } else if !binding.is_empty() {
            return Err(format!("the admission of {name} is lost"));
        }
        let removed_roots = self.removed_roots(known);
        let is_firm = |id: &EventId| matches!(&self.events[*id], Event::Removal { root, .. } if !removed_roots.contains(root));
        match roster.last_removal(name) {
            Some(_) if possible.is_empty() => Err(format!("{name} loses its roles without a removal")),
            None if sure.iter().any(is_firm) => Err(format!("{name} keeps its roles after a removal")),
            _ => Ok(()),
        }
    }
}
