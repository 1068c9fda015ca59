//! The result of a reconciliation round, as the outbox, the count of holders and a drain use it.

use super::retention;
use crate::context::Context;
use crate::data::register::{RegisterId, Scope};
use crate::types::{PeerId, Time, TxId, WallTime};

/// What a complete reconciliation round has shown another peer to hold.
#[derive(Debug)]
pub(crate) struct Coverage<'a> {
    pub(crate) peer: PeerId,
    /// Start of the round. The peer holds what was stored here at that time, with the two exceptions below.
    pub(crate) began: Time,
    /// Transactions published before this were not compared. With [`Scope::Private`]: the time from which each register's floor is
    /// computed.
    pub(crate) floor: WallTime,
    /// Transactions that the peer is not known to hold.
    pub(crate) uncovered: &'a [TxId],
    pub(crate) scope: Scope,
    /// The registers that were compared, by id, unless the scope is [`Scope::Open`].
    pub(crate) registers: &'a [RegisterId],
}

impl Coverage<'_> {
    /// The earliest publication time that the round compared, for open registers (`None`) or a private one; `None` if it did not compare
    /// them. The outbox does not know a transaction's open register, so a round about only some of them (`Scope::Chosen`) proves nothing.
    /// The result is no earlier than the floor at the time `wall`.
    pub(super) fn floor_of(
        &self,
        private: Option<RegisterId>,
        wall: WallTime,
        ctx: &Context,
    ) -> Option<WallTime> {
        match (private, self.scope) {
            (None, Scope::Open) => Some(self.floor.max(retention::coming_floor(wall, ctx))),
            (Some(id), Scope::Private) if self.registers.binary_search(&id).is_ok() => ctx
                .registers
                .get(&id)
                .filter(|register| register.is_shared_with(&self.peer))
                .map(|register| register.floor(self.floor.max(wall))),
            _ => None,
        }
    }
}
