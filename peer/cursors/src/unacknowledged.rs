//! Remembers the headers of each cursor's oldest unacknowledged transactions, so that the import does not pass them after retention has
//! removed them.
//!
//! Say that an order keeps failing at the serving keeper, and retention removes it here. The store then cannot tell its position from that
//! of a processed transaction. Its header can, so the position stays unacknowledged, and becomes a gap if this peer takes the cursor over.
//! Other empty positions are still passed, or else every keeper that was away would report a gap.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use sorcha_peer_core::delivery::{CursorState, LogItem, Series};
use sorcha_peer_core::envelope::Header;
use sorcha_peer_core::event::StoreFault;
use sorcha_peer_core::failover::{CursorIdentity, CursorReplica};
use sorcha_peer_core::headers::Headers;
use sorcha_peer_core::types::Time;
use sorcha_peer_core::types::bounds::PUBLISHED_AHEAD_MS_MAX;

use crate::effects::{Context, ReadPurpose};
use crate::hidden_registers::find_protected;
use crate::storage::{LogData, LogRead};

/// A transaction is read once it has stayed unacknowledged for so long, so consumers that keep up cause no reads.
const INTERVAL: Duration = Duration::from_secs(1);
/// Headers of one cursor, about 150 KiB. Retention removes the oldest first, and one of them is enough for a gap.
const HEADERS_MAX: usize = 512;
/// Transactions that are read for one cursor in an interval.
const READ_MAX: usize = 256;

/// The unacknowledged transactions of one cursor.
#[derive(Debug, Default)]
pub(crate) struct UnacknowledgedHeaders {
    identity: CursorIdentity,
    by_position: BTreeMap<u64, Header>,
    read_to: u64,
    /// When the log was last looked at, and its last position then.
    last_look: (Time, u64),
    pub(crate) is_reading: bool,
}

impl UnacknowledgedHeaders {
    /// Forgets what is acknowledged, and reads further headers if that is due.
    pub(crate) fn refresh(&mut self, cx: &mut Context<'_>, name: &str) {
        let is_due = !self.is_reading && cx.now.time >= self.last_look.0 + INTERVAL;
        let Some(cursor) = is_due.then(|| cx.store.replicated_cursor(name)).flatten() else { return };
        if self.identity != cursor.replica.identity {
            *self = Self { identity: cursor.replica.identity, last_look: self.last_look, ..Self::default() };
        }
        self.by_position.retain(|position, _| !cursor.state.has(*position));
        let (_, head) = std::mem::replace(&mut self.last_look, (cx.now.time, cx.store.head()));
        let limit = HEADERS_MAX.saturating_sub(self.by_position.len()).min(READ_MAX);
        if limit > 0
            && let Some((first, _)) = cursor.state.lacks((self.read_to + 1, head)).first()
        {
            self.is_reading = true;
            cx.read(
                &Arc::from(name),
                LogRead::After { position: first - 1, limit, stretch: None },
                ReadPurpose::Unacknowledged,
            );
        }
    }

    /// After a failure, the next call of [`Self::refresh`] reads again.
    pub(crate) fn finish_read(&mut self, result: Result<LogData, StoreFault>) {
        self.is_reading = false;
        let Ok(LogData::Items(items)) = result else {
            self.last_look.0 = Time::ZERO;
            return;
        };
        for item in items {
            self.read_to = match item {
                LogItem::Transaction(stored) => {
                    let header = Header {
                        headers: Headers::default(),
                        shared_key: None,
                        ..stored.envelope.header().clone()
                    };
                    self.by_position.insert(stored.position, header);
                    stored.position
                }
                LogItem::Removed { to, .. } | LogItem::Unassigned { to, .. } => to,
            };
        }
    }

    /// The positions of the transactions that the cursor wants, and that no keeper has acknowledged.
    pub(crate) fn find_owed(&self, replica: &CursorReplica) -> CursorState {
        let (history, mut owed) = (&replica.history, CursorState::default());
        let Some(current) = history.current().filter(|_| self.identity == replica.identity) else {
            return owed;
        };
        let protected = find_protected(history);
        let existed_ms = history.uses.values().map(|filter| filter.adopted).fold(u64::MAX, u64::min);
        for (position, header) in &self.by_position {
            let is_selected = protected
                .iter()
                .chain([&current.selection])
                .any(|it| it.matches(&header.origin, &header.register));
            // The keeper that created the cursor may have removed an older transaction before that, so that it was never wanted.
            let is_after_start = header.published.as_unix_ms()
                >= existed_ms.saturating_sub(PUBLISHED_AHEAD_MS_MAX)
                || replica
                    .acknowledged
                    .last_before(header, header.private.map_or(Series::AllOpen, Series::Private))
                    .is_some();
            // A claim comes without its filter if that names a private register which one of the two keepers does not know.
            let may_be_selected = header.private.is_some() && replica.filter.is_none();
            if (is_selected || may_be_selected) && is_after_start && !replica.acknowledged.covers(header) {
                owed.add((*position, *position));
            }
        }
        owed
    }
}
