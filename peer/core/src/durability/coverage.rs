//! The result of a reconciliation round: which of this peer's transactions the other peer holds. That
//! confirms the delivery of a transaction to the outbox, to callers that wait for copies, and to a drain.

use std::time::Duration;

use crate::context::Context;
use crate::data::register::{RegisterId, Scope};
use crate::types::{PeerId, Time, TxId, WallTime};

/// What a complete reconciliation round has shown another peer to hold.
#[derive(Debug)]
pub(crate) struct Coverage<'a> {
    pub(crate) peer: PeerId,
    /// When the round began. The other peer holds everything that was stored here at that time, except the
    /// transactions before `floor` and those in `missing_remotely`.
    pub(crate) began: Time,
    /// Transactions published before this were not compared. With [`Scope::Private`]: the time from which
    /// each register's floor is computed.
    pub(crate) floor: WallTime,
    /// Private transactions above this age were not compared, because one of the peers does not keep them.
    pub(crate) age_max: Option<Duration>,
    /// Transactions that the other peer is not known to hold.
    pub(crate) missing_remotely: &'a [TxId],
    pub(crate) scope: Scope,
    /// The registers that were compared, sorted by id, unless the scope is [`Scope::Open`].
    pub(crate) registers: &'a [RegisterId],
}

impl Coverage<'_> {
    /// The publication time from which this round has compared the `private` register, or the open registers
    /// if that is `None`.
    ///
    /// Returns `None` if the round did not compare these registers. A round about only some open registers
    /// (`Scope::Chosen`) proves nothing, because the outbox does not know which open register a transaction
    /// is in.
    pub(super) fn compared_from(&self, private: Option<RegisterId>, ctx: &Context) -> Option<WallTime> {
        match (private, self.scope) {
            (None, Scope::Open) => Some(self.floor),
            (Some(id), Scope::Private) if self.registers.binary_search(&id).is_ok() => ctx
                .registers
                .get(&id)
                .filter(|register| register.is_shared_with(&self.peer))
                .map(|register| register.retention.compared_from(self.floor, self.age_max)),
            _ => None,
        }
    }

    /// The publication time before which `age_max` has kept unexpired transactions of a private register out
    /// of this round; `None` if it has not.
    pub(super) fn left_out_before(&self, id: RegisterId, ctx: &Context) -> Option<WallTime> {
        let floor = ctx.retention_window(Some(id)).floor(self.floor);
        self.compared_from(Some(id), ctx).filter(|from| *from > floor)
    }
}
