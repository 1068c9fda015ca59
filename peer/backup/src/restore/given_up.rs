//! What an administrator has accepted as lost. A restore still offers it to the peer, but does not fail if the peer refuses it.

use std::collections::BTreeSet;

use sorcha_peer_core::envelope::Envelope;
use sorcha_proto::v1::BackedUpRegister;

use crate::journal::ErasedIds;
use crate::loaded::LoadedSeries;
use crate::pack::mark_transaction;
use crate::verdict::mark_register;

/// The accepted losses of some series.
pub(super) struct GivenUp {
    marks: BTreeSet<u64>,
    /// The names of the registers that have no definition left.
    registers: BTreeSet<String>,
    /// If the loss of journal entries was accepted: the names of the registers whose definitions have survived it.
    surviving: Option<BTreeSet<String>>,
    /// The transactions whose erasures were given up.
    erased: ErasedIds,
}

impl GivenUp {
    pub(super) fn of(sources: &[&LoadedSeries]) -> Self {
        let journals = || sources.iter().map(|source| &source.journal);
        let marks: BTreeSet<u64> = journals().flat_map(|it| &it.accepted_items).copied().collect();
        let names = |is_lost: bool| -> BTreeSet<String> {
            let all = journals().flat_map(|it| it.registers.values());
            all.filter(|it| marks.contains(&mark_register(it)) == is_lost).map(|it| it.name.clone()).collect()
        };
        let registers = &names(true) - &names(false);
        let erasures = journals().flat_map(|it| &it.erasures).filter(|(mark, _)| marks.contains(*mark));
        let erased = ErasedIds::of(erasures.map(|(_, erasure)| erasure));
        let surviving = journals().any(|it| it.has_given_up_entries).then(|| names(false));
        Self { marks, registers, surviving, erased }
    }

    fn lacks_definition(&self, register: &str) -> bool {
        self.registers.contains(register)
            || self.surviving.as_ref().is_some_and(|names| !names.contains(register))
    }

    pub(super) fn has_register(&self, register: &BackedUpRegister) -> bool {
        self.marks.contains(&mark_register(register))
    }

    /// An erasure is also lost with its register.
    pub(super) fn has_erasure(&self, mark: u64, register: &str) -> bool {
        self.marks.contains(&mark) || self.lacks_definition(register)
    }

    /// A transaction is also lost with its register or its erasure.
    pub(super) fn has_transaction(&self, envelope: &Envelope) -> bool {
        self.marks.contains(&mark_transaction(envelope.id().as_bytes()))
            || envelope.header().private.is_some() && self.lacks_definition(&envelope.header().register)
            || self.erased.covers(envelope)
    }
}
