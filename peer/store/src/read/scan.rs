//! Reads many transactions for a search, which looks at each of them and keeps few.
//!
//! Other reads compute the id of each transaction, and fetch its certificate and signature. A scan decodes
//! only the header.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use sorcha_peer_core::envelope::Header;
use sorcha_peer_core::types::{TxId, WallTime};
use sorcha_peer_cursors::delivery::Run;

use crate::error::StoreError;
use crate::filter::CursorFilter;
use crate::index::matching::{Direction, Matcher};
use crate::log::frame::Kind;
use crate::log::record::{Transaction, TransactionRecord};
use crate::log::segment::{Extent, Segment};
use crate::shared::Shared;

/// A transaction as a scan has read it. It may have been removed or erased since.
pub struct ScannedTransaction {
    pub header: Header,
    record: TransactionRecord,
    segment: Arc<Segment>,
    extent: Extent,
    /// The record as it lies in the segment.
    frame: Bytes,
}

impl fmt::Debug for ScannedTransaction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ScannedTransaction").field("position", &self.position()).finish_non_exhaustive()
    }
}

impl ScannedTransaction {
    fn decode(segment: &Arc<Segment>, extent: Extent, frame: Bytes) -> Result<Self, StoreError> {
        let offset = u64::from(extent.offset);
        let content = segment.content(offset, &frame, Kind::Transaction)?;
        let (record, header) = TransactionRecord::parse(content).ok_or_else(|| segment.damaged_at(offset))?;
        Ok(Self { header, record, segment: Arc::clone(segment), extent, frame })
    }

    /// Its place in the order of arrival.
    pub fn position(&self) -> u64 {
        self.record.position
    }

    /// When it arrived.
    pub fn received(&self) -> WallTime {
        WallTime::from_unix_ms(self.record.received_unix_ms)
    }

    /// Computes the id, which is a hash.
    pub fn id(&self) -> TxId {
        TxId::of_header(&self.record.signed)
    }

    /// Reads at most `length` bytes of the body from `start`. Returns `None` if the body is erased.
    pub(crate) fn read_body(&self, start: u64, length: usize) -> Result<Option<Bytes>, StoreError> {
        match &self.record.body {
            Some(body) if start == 0 && body.len() <= length => Ok(Some(body.clone())),
            _ => {
                Transaction::decode(&self.segment, self.extent, &self.frame)?.read_body(start, length as u64)
            }
        }
    }
}

/// The first `limit` transactions of a run of positions that may match a filter, in the given direction.
pub(crate) fn read_batch(
    shared: &Shared,
    run: Run,
    direction: Direction,
    filter: &CursorFilter,
    limit: usize,
) -> Result<Vec<ScannedTransaction>, StoreError> {
    let contents = shared.contents.lock();
    let view = contents.view.clone();
    let matcher = Matcher::wide(filter, |name| contents.state.registers.id_of(name));
    drop(contents);
    let mut positions = matcher.find(&view, run, limit, direction)?;
    positions.sort_unstable();
    let mut batch = view.read_with(&positions, ScannedTransaction::decode)?;
    if direction == Direction::Descending {
        batch.reverse();
    }
    Ok(batch)
}
