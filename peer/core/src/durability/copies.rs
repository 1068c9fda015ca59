//! Gathers the facts about another peer that decide whether its copies of transactions count, and asks the
//! register's retention window, which has the rule (`RetentionWindow::counts_as_copy`). A copy that *counts*
//! proves that the transaction is delivered, so that this peer need not keep it. The *retention window* is
//! the range of publication times that this peer keeps.

use std::time::Duration;

use super::holders::Holder;
use crate::clock_trust::TimeBounds;
use crate::context::Context;
use crate::data::register::RegisterId;
use crate::links::{Links, Session};
use crate::retention::{CopyHolder, CopyValue};
use crate::types::{PeerId, WallTime};

/// Judges the copies that one other peer holds. It keeps the current time, so it is valid only while one
/// input is handled.
#[derive(Debug)]
pub(super) struct CopyJudge {
    pub(super) holder: Holder,
    /// The other peer stores transactions durably. That is assumed if it is no longer linked.
    is_durable: bool,
    /// The earliest and the latest that the true time may be.
    time: TimeBounds,
}

impl CopyJudge {
    /// The judge for the copies at `peer`, which need not be linked any more.
    pub(super) fn new(peer: &PeerId, links: &Links, ctx: &Context) -> Self {
        let session = links.active_link_to(peer);
        let apart = session.map(|session| session.apart).unwrap_or_default();
        // This runs for every acknowledgement, so the clocks are compared only if a window may depend on
        // them.
        let time = if ctx.config.retention.age.is_none() && ctx.registers.is_empty() {
            TimeBounds::new(ctx.now.wall, ctx.now.wall, Duration::ZERO)
        } else {
            links.clocks(ctx.now).refresh_latest(ctx.time_bounds())
        };
        Self {
            holder: Holder { peer: *peer, apart },
            is_durable: session.is_none_or(|session| session.capabilities.keeps),
            time,
        }
    }

    /// The value of a copy in the `private` register, or in an open register if that is `None`. `published`
    /// is the publication time, if the transaction waits in the outbox, the list of this peer's undelivered
    /// transactions.
    pub(super) fn judge(
        &self,
        private: Option<RegisterId>,
        published: Option<WallTime>,
        ctx: &Context,
    ) -> CopyValue {
        let holder = describe_holder(&self.holder.peer, self.is_durable, private, ctx);
        ctx.retention_window(private).counts_as_copy(holder, published, &self.time)
    }

    /// Whether any copy in this register can count.
    pub(super) fn may_count(&self, private: Option<RegisterId>, ctx: &Context) -> bool {
        self.judge(private, None, ctx) == CopyValue::Counts
    }
}

/// Whether it is worth asking a linked peer about the `private` register, or about the open registers if that
/// is `None`, because its copies can count.
pub(super) fn is_worth_asking(session: &Session, private: Option<RegisterId>, ctx: &Context) -> bool {
    let holder = describe_holder(&session.peer.id, session.capabilities.keeps, private, ctx);
    // Without a publication time, the answer does not depend on the time.
    let value = ctx.retention_window(private).counts_as_copy(holder, None, &TimeBounds::default());
    value == CopyValue::Counts && session.may_know(private, ctx)
}

fn describe_holder(
    peer: &PeerId,
    is_durable: bool,
    private: Option<RegisterId>,
    ctx: &Context,
) -> CopyHolder {
    CopyHolder { is_durable, shares_register: ctx.registers.may_disclose(private, peer) }
}
