//! Holds received records while the driver verifies their signatures and certificates. Gossip brings several
//! copies of each record, so a copy that arrives meanwhile is dropped.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::context::{Context, Operations};
use crate::data::envelope::SignedRecord;
use crate::event::{Output, Verifiable};
use crate::types::{OpId, PeerId};
use crate::view::Size;

/// Maximum number of peers whose records are being verified. Further records are dropped and arrive again
/// later.
const VERIFICATIONS_MAX: usize = 4096;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RecordSource {
    /// In the answer to a request.
    Response,
    /// Forwarded by gossip, or in the hello that opens a link.
    Gossip,
    /// As a periodic renewal, sent to one peer of each row and relayed within the row; see `renewals.rs`.
    Routed,
}

impl RecordSource {
    /// Reads the source from the flags of [`Message::Records`].
    pub(crate) fn of(news: bool, routed: bool) -> Self {
        match (news, routed) {
            (false, _) => Self::Response,
            (true, false) => Self::Gossip,
            (true, true) => Self::Routed,
        }
    }
}

/// A record, and how it has reached this peer.
#[derive(Debug)]
pub(crate) struct ReceivedRecord {
    pub(crate) record: Arc<SignedRecord>,
    pub(crate) from: PeerId,
    pub(crate) source: RecordSource,
}

#[derive(Debug, Default)]
pub(crate) struct RecordVerifications {
    /// Incarnation and sequence of the newest record of each peer that is being verified.
    newest: BTreeMap<PeerId, (u64, u64)>,
    pub(crate) operations: Operations<ReceivedRecord>,
}

impl RecordVerifications {
    pub(super) fn size(&self) -> Size {
        Size { name: "records being verified", len: self.newest.len(), max: VERIFICATIONS_MAX }
    }

    /// Requests the verification of a record, unless it or a newer one is already being verified, or too many
    /// are.
    pub(super) fn begin(&mut self, received: ReceivedRecord, ctx: &mut Context) {
        let record = received.record.clone();
        if self.newest.get(&record.peer).is_some_and(|newest| *newest >= version(&record))
            || self.newest.len() >= VERIFICATIONS_MAX
        {
            return;
        }
        self.newest.insert(record.peer, version(&record));
        let op = self.operations.begin(received, ctx);
        ctx.output(Output::Verify { op, item: Verifiable::Record(record) });
    }

    pub(super) fn end(&mut self, op: OpId) -> Option<ReceivedRecord> {
        let received = self.operations.end(op)?;
        if self.newest.get(&received.record.peer) == Some(&version(&received.record)) {
            self.newest.remove(&received.record.peer);
        }
        Some(received)
    }
}

/// The order of one peer's records: a higher value is newer.
fn version(record: &SignedRecord) -> (u64, u64) {
    (record.record.incarnation, record.record.sequence)
}
