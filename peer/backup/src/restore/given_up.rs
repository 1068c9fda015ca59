//! What an administrator has accepted as lost. A restore still offers it to the peer, but does not fail if
//! the peer refuses it.

use std::collections::{BTreeMap, BTreeSet};

use sorcha_peer_core::envelope::{Envelope, Header};
use sorcha_peer_core::types::PeerId;
use sorcha_proto::v1::BackedUpRegister;
use sorcha_registers::{Declaration, Erasure, RegisterId, Role};

use super::definitions::merge_definitions;
use crate::journal::ErasedIds;
use crate::loaded::LoadedSeries;
use crate::pack::mark_transaction;
use crate::verdict::mark_register;

/// The accepted losses of some series.
pub(super) struct GivenUp {
    marks: BTreeSet<u64>,
    definitions: DefinitionLosses,
    /// The transactions whose erasures were given up.
    erased: ErasedIds,
}

impl GivenUp {
    pub(super) fn of(sources: &[&LoadedSeries]) -> Self {
        let journals = || sources.iter().map(|source| &source.journal);
        let mut marks: BTreeSet<u64> = journals().flat_map(|it| &it.accepted_items).copied().collect();
        let definitions = DefinitionLosses::of(sources, &marks);
        let erasures = journals().flat_map(|it| &it.erasures);
        let lost: BTreeMap<_, _> = erasures
            .filter(|(mark, it)| marks.contains(*mark) || definitions.has_lost_owner(&it.signed.erasure))
            .collect();
        marks.extend(lost.keys().map(|mark| **mark));
        Self { marks, definitions, erased: ErasedIds::of(lost.into_values()) }
    }

    pub(super) fn has_register(&self, register: &BackedUpRegister) -> bool {
        self.marks.contains(&mark_register(register))
    }

    /// An erasure is also lost with the definition that made its signer an owner.
    pub(super) fn has_erasure(&self, mark: u64) -> bool {
        self.marks.contains(&mark)
    }

    /// A transaction is also lost with its erasure, or with the definition that made its origin a writer.
    pub(super) fn has_transaction(&self, envelope: &Envelope) -> bool {
        self.marks.contains(&mark_transaction(envelope.id().as_bytes()))
            || self.definitions.has_lost_writer(envelope.header())
            || self.erased.covers(envelope)
    }
}

/// Finds the roles that only a lost definition of a private register has granted. An earlier definition may
/// have survived.
struct DefinitionLosses {
    /// The names of the registers of which a definition was given up.
    names: BTreeSet<String>,
    /// Journal entries were given up, which may have defined any register.
    affects_all: bool,
    surviving: BTreeMap<RegisterId, Declaration>,
    /// The present and former writers in the surviving definitions.
    writers: BTreeSet<(RegisterId, PeerId)>,
}

impl DefinitionLosses {
    fn of(sources: &[&LoadedSeries], marks: &BTreeSet<u64>) -> Self {
        let all = sources.iter().flat_map(|source| source.journal.registers.values());
        let (lost, kept): (Vec<&BackedUpRegister>, Vec<&BackedUpRegister>) =
            all.partition(|register| marks.contains(&mark_register(register)));
        let surviving = merge_definitions(kept);
        let mut writers = BTreeSet::new();
        for (id, register) in &surviving {
            let uris = register.peers().filter(|uri| !register.changes(uri, Role::Writer).is_empty());
            writers.extend(uris.map(|uri| (*id, PeerId::of_uri(uri))));
        }
        Self {
            names: lost.iter().map(|register| register.name.clone()).collect(),
            affects_all: sources.iter().any(|source| source.journal.has_given_up_entries),
            surviving,
            writers,
        }
    }

    fn affects(&self, name: &str) -> bool {
        self.affects_all || self.names.contains(name)
    }

    fn has_lost_writer(&self, header: &Header) -> bool {
        self.affects(&header.register)
            && header.private.is_some_and(|id| !self.writers.contains(&(id, header.origin)))
    }

    fn has_lost_owner(&self, erasure: &Erasure) -> bool {
        let surviving = self.surviving.get(&erasure.register);
        self.affects(&erasure.name) && surviving.is_none_or(|it| !erasure.is_of_present_or_former_owner(it))
    }
}
