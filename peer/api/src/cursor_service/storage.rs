//! Reads and writes the peer's store for the cursor service, and for the readers of streams.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use prost::Message as _;
use sorcha_peer_core::event::StoreFault;
use sorcha_peer_core::register::RegisterId;
use sorcha_peer_core::types::{PeerId, TxId, WallTime};
use sorcha_peer_cursors::delivery::{StartWindow, is_ahead_of_clock, position_before_start};
use sorcha_peer_cursors::failover::{
    CursorReplica, RegisterLabel, Replicas, Selection, TrackId, TrackPositions,
};
use sorcha_peer_cursors::{CursorWrite, LogData, LogRead, RemovedRanges, Start, StoreView};
use sorcha_peer_node::handle::NodeHandle;
use sorcha_peer_store::{
    CURSORS_MAX, CursorFilter, CursorState, LogItem, ReplicatedCursor, Run, Store, StoredErasure,
    StoredTransaction,
};
use sorcha_peer_system::clock::wall_now;

use crate::store_reads::position_before_time;

/// Larger bodies are read only when they are sent, so that a subscription holds about 1 MiB for each read.
const KEPT_BODY_BYTES_MAX: usize = 4 * 1024;
/// Positions that are read together if they lie so close to each other.
const NEAR_POSITIONS: u64 = 256;
/// Stands for a private register that this peer does not know. No peer is a member of it, so none learns its
/// name.
const UNKNOWN_REGISTER: RegisterId = RegisterId([0; 16]);

/// The store as the cursor service sees it. Cheap to clone.
#[derive(Debug, Clone)]
pub(crate) struct CursorStorage(Arc<NodeHandle>);

impl CursorStorage {
    pub(super) fn new(node: NodeHandle) -> Self {
        Self(Arc::new(node))
    }

    /// Queues the write when the future is first polled.
    pub(super) async fn write(self, cursor: Arc<str>, write: CursorWrite) -> Result<bool, StoreFault> {
        let store = self.0.store();
        match write {
            CursorWrite::Change(change) => return store.change_cursor(&cursor, *change).await,
            CursorWrite::Open { position, filter } => {
                store.start_cursor(&cursor, position, decode_filter(filter)).await?;
            }
            CursorWrite::Acknowledge(positions) => store.advance_cursor(&cursor, positions).await?,
            CursorWrite::Delete => store.delete_cursor(&cursor).await.map(drop)?,
        }
        Ok(true)
    }

    /// Is ready at once for the latest transactions, which the store has in memory.
    pub(crate) async fn read(self, read: LogRead) -> Result<LogData, StoreFault> {
        if let LogRead::After { position, limit, stretch: None } = read
            && let Some(recent) = self.0.store().recent_log_after(position, limit)
        {
            return Ok(LogData::Items(trim_items(recent)));
        }
        let result = tokio::task::spawn_blocking(move || self.read_disk(read)).await;
        result.unwrap_or_else(|_| Err(StoreFault::Failed("a read ended early: try again".to_owned())))
    }

    fn read_disk(&self, read: LogRead) -> Result<LogData, StoreFault> {
        let store = self.0.store();
        Ok(match read {
            LogRead::Start(start) => {
                let (state, unassigned) = find_start(store, start)?;
                let position = match start {
                    Start::Time(time) => skip_restored_history(store, state.position, time)?,
                    _ => state.position,
                };
                LogData::Start(position, unassigned)
            }
            LogRead::Window(StartWindow { position, before, after }) => {
                LogData::Transactions(store.transactions_around(position, before, after)?)
            }
            LogRead::After { position, limit, stretch } => {
                // A peer that holds only some registers orders each by itself, and needs no numbers of the
                // others.
                if let Some((end_max, selection)) = stretch
                    && let Some(mut found) = store.filtered_log_after(
                        position,
                        end_max,
                        limit,
                        &CursorFilter::from(&*selection),
                        !self.is_partial(),
                    )?
                {
                    found.transactions.iter_mut().for_each(trim_body);
                    return Ok(LogData::Stretch(found));
                }
                LogData::Items(trim_items(store.log_after(position, limit)?))
            }
            LogRead::Positions(positions) => LogData::Transactions(read_positions(store, &positions)?),
            LogRead::Ids(ids) => {
                LogData::Transactions(store.transactions(&ids, 0)?.into_iter().flatten().collect())
            }
            LogRead::Numbers { runs, limit } => {
                LogData::Numbers(store.numbers_in(&runs, limit, self.is_partial())?)
            }
        })
    }

    pub(crate) fn to_selection(&self, filter: &CursorFilter) -> Selection {
        let names = filter.registers.iter().map(|name| {
            let private = self
                .private_id(name)
                .or_else(|| self.0.registers().is_private_name(name).then_some(UNKNOWN_REGISTER));
            (RegisterLabel::Name(name.clone()), private)
        });
        let patterns = filter.patterns.iter().cloned().map(RegisterLabel::Pattern);
        let patterns = patterns.chain(filter.matches_all_registers().then(RegisterLabel::all));
        Selection {
            labels: names.chain(patterns.map(|pattern| (pattern, None))).collect(),
            origins: filter.origins.iter().filter_map(|origin| PeerId::from_slice(origin)).collect(),
        }
    }
}

pub(crate) fn decode_filter(encoded: Bytes) -> CursorFilter {
    CursorFilter::decode(encoded).expect("this peer has encoded it")
}

fn trim_body(stored: &mut StoredTransaction) {
    stored.body.take_if(|body| body.len() > KEPT_BODY_BYTES_MAX);
}

fn trim_items(mut items: Vec<LogItem>) -> Vec<LogItem> {
    for item in &mut items {
        if let LogItem::Transaction(stored) = item {
            trim_body(stored);
        }
    }
    items
}

fn read_positions(store: &Store, mut positions: &[u64]) -> Result<Vec<StoredTransaction>, StoreFault> {
    let mut found = Vec::new();
    while let Some(&first) = positions.first() {
        let near = &positions[..positions.partition_point(|position| *position < first + NEAR_POSITIONS)];
        let mut read_to = first;
        for item in trim_items(store.log_after(first - 1, (near[near.len() - 1] - first + 1) as usize)?) {
            match item {
                LogItem::Transaction(stored) => {
                    read_to = stored.position;
                    found.extend(positions.binary_search(&read_to).map(|_| stored));
                }
                LogItem::Removed { to, .. } | LogItem::Unassigned { to, .. } => read_to = to,
            }
        }
        positions = &positions[positions.partition_point(|position| *position <= read_to.max(first))..];
    }
    Ok(found)
}

/// Where a subscription starts, and the positions that the client names and this store has never assigned.
type StartPosition = (CursorState, Option<Run>);

/// Blocks.
pub(crate) fn find_start(store: &Store, start: Start) -> Result<StartPosition, StoreFault> {
    let head = *store.head().borrow();
    let position = match start {
        Start::Earliest => store.position_before_first()?,
        Start::Latest => head,
        Start::Time(time) | Start::ReceivedFrom(time) => {
            position_before_time(store, time.as_unix_ms(), head)?
        }
        Start::Position(position) => return resume_at(store, CursorState::at(position)),
    };
    Ok((CursorState::at(position), None))
}

/// Moves a cursor's start past the first transactions of a store that is younger than `time`, while they were
/// published before that time. A restore or a catch-up has brought them, so their arrival here says nothing
/// about their age. Blocks.
fn skip_restored_history(store: &Store, mut position: u64, time: WallTime) -> Result<u64, StoreFault> {
    /// Index entries that are read at a time.
    const STEP: usize = 16_384;
    let head = *store.head().borrow();
    // Positions count from the time at which the store was opened.
    let oldest = store.transactions_after(0, 1)?.first().map_or(0, |stored| stored.position);
    if oldest <= position.max(position_before_start(0, time, 0)) {
        return Ok(position);
    }
    while position < head {
        let step = store.dated_numbers_in((position + 1, head), STEP)?;
        let earlier = step.iter().take_while(|(_, published)| *published < time).count();
        position = step[..earlier].last().map_or(position, |(numbered, _)| numbered.position);
        if earlier < STEP {
            break;
        }
    }
    Ok(position)
}

/// Continues at the client's position. If this store has never assigned it, because the peer has a new store,
/// the subscription starts at the earliest transaction: an error would end a browser's `EventSource` for
/// good. Blocks.
pub(crate) fn resume_at(store: &Store, state: CursorState) -> Result<StartPosition, StoreFault> {
    let head = *store.head().borrow();
    // After a wrong clock, a restored store may have later transactions below a position of its original.
    let is_comparable = |position| !is_ahead_of_clock(head, wall_now()) || store.has_assigned(position);
    let check = |state: CursorState| {
        if is_comparable(state.position) { Ok(state) } else { Err((state.position, state.position)) }
    };
    match state.resume(head).and_then(check) {
        Ok(state) => Ok((state, None)),
        Err(unassigned) => Ok((CursorState::at(store.position_before_oldest()?), Some(unassigned))),
    }
}

impl StoreView for CursorStorage {
    fn awaits_backlog(&self, origin: &PeerId) -> bool {
        self.0.sync().awaited_origins().contains(origin)
    }

    fn head(&self) -> u64 {
        *self.0.store().head().borrow()
    }

    fn is_partial(&self) -> bool {
        self.0.registers().is_partial()
    }

    fn cursors_max(&self) -> usize {
        CURSORS_MAX
    }

    fn cursor_names(&self) -> Result<Vec<String>, StoreFault> {
        Ok(self.0.store().cursor_states()?.into_iter().map(|(name, _)| name).collect())
    }

    fn cursor_positions(&self, name: &str) -> Result<Option<TrackPositions>, StoreFault> {
        self.0.store().cursor_positions(name)
    }

    fn cursor_filter(&self, name: &str) -> Option<(Selection, Bytes)> {
        self.0
            .store()
            .cursor_filter(name)
            .map(|filter| (self.to_selection(&filter), filter.encode_to_vec().into()))
    }

    fn replica(&self, name: &str) -> Option<Arc<CursorReplica>> {
        self.0.store().replica(name)
    }

    fn replicas(&self) -> Replicas {
        self.0.store().replicas()
    }

    fn replicated_cursor(&self, name: &str) -> Option<ReplicatedCursor> {
        self.0.store().replicated_cursor(name)
    }

    fn is_repeat_for(&self, cursor: &str, track: TrackId, position: u64) -> bool {
        self.0.store().is_repeat_for(cursor, track, position)
    }

    fn may_have_removed(&self, from: u64, selection: &Selection, except: &[&Selection]) -> bool {
        self.0.store().may_have_removed_except(from, &selection.into(), except).unwrap_or(true)
    }

    fn removed_ranges(&self) -> Arc<RemovedRanges> {
        self.0.store().removed_ranges()
    }

    fn last_unnumbered(&self) -> u64 {
        self.0.store().last_unnumbered()
    }

    fn kept_from(&self) -> BTreeMap<Option<RegisterId>, WallTime> {
        self.0.store().kept_from()
    }

    fn oldest_open(&self) -> Option<WallTime> {
        self.0.store().stats().oldest
    }

    fn private_id(&self, register: &str) -> Option<RegisterId> {
        self.0.store().private_id(register)
    }

    fn is_erased(&self, register: RegisterId, id: &TxId) -> bool {
        self.0.store().is_erased(register, id)
    }

    fn erasures_after(&self, skip: usize, limit: usize) -> Vec<StoredErasure> {
        self.0.store().erasures_after(skip, limit)
    }
}
