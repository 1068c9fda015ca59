//! Takes over a cursor whose server lacks a private register that the cursor's pattern matches.
//!
//! For example, a subscriber asks for `acme/*`, and its server is no member of `acme/orders`. The server must
//! not learn of that register, so it cannot redirect the subscriber. The register's transactions are
//! *unserved*: they wait at the members, until one of them claims the cursor.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use sorcha_peer_core::types::{PeerId, Time};

use crate::effects::Context;
use crate::event::Notice;
use crate::keeper::Keeper;

/// How long transactions are unserved before this peer claims their cursor. If no peer is a member of all
/// registers, the peers take turns of at least this length. Guess: a new member has the register by then.
const CLAIM_AFTER: Duration = Duration::from_secs(10);

/// The cursors that have unserved transactions at this peer.
#[derive(Debug, Default)]
pub(crate) struct UnservedCursors {
    /// When each cursor was first reported with its present server.
    since: BTreeMap<(Arc<str>, PeerId), Time>,
}

impl UnservedCursors {
    /// Claims the cursors that have been unserved for `CLAIM_AFTER`. `reported` has the name and server of
    /// each cursor that is unserved now. It lists only cursors whose subscriber has asked for a pattern,
    /// because a subscriber that names its registers is redirected to a member.
    pub(crate) fn update(
        &mut self,
        cx: &mut Context<'_>,
        keeper: &mut Keeper,
        reported: Vec<(Arc<str>, PeerId)>,
    ) {
        let before = std::mem::take(&mut self.since);
        if !keeper.is_serving() {
            return;
        }
        let now = cx.now.time;
        for cursor in reported {
            let since = before.get(&cursor).copied().unwrap_or(now);
            if now.since(since) < CLAIM_AFTER {
                self.since.insert(cursor, since);
                continue;
            }
            let (name, server) = cursor;
            if let Some(replica) = cx.store.replica(&name)
                && replica.claim.is_some_and(|claim| claim.server == server)
                && keeper.takeovers.claim(cx, keeper.me, &name, &replica)
            {
                cx.notify(Notice::TookOver(name));
            }
        }
    }
}
