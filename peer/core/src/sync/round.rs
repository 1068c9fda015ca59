//! The state of one *round*: a comparison of stored transactions with a linked peer. A *sweep*, which compares the whole store
//! range by range, uses one round for each of its steps.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::time::Duration;

use super::ranges::ListedRange;
use crate::data::register::{RegisterId, Scope};
use crate::links::session::Series;
use crate::message::SyncBound;
use crate::types::{PeerId, Time, TxId, WallTime};

/// A round ends if none of its transactions arrives for this long.
const IDLE_MAX: Duration = Duration::from_secs(5);
/// A round with at most this many outstanding transactions times out as fast as an unanswered one: requesting so few again is as quick as
/// waiting for them. Guess.
pub(super) const OUTSTANDING_FEW_MAX: usize = 64;
/// Longest timeout for the remote peer's next message, regardless of the link's round trip. Guess: many round trips, and a read of a store.
pub(super) const ANSWER_TIMEOUT_MAX: Duration = Duration::from_secs(2);
/// A round ends after this time even if it makes progress: a peer that trickles transactions must not keep this peer from asking others.
/// Guess: many times what one message's worth of transactions takes over a slow link.
pub(super) const ROUND_MAX: Duration = Duration::from_secs(60);
/// Messages of the other side that are read in one round; one more ends it. A tree of 16 parts and 64 leaves over 16^8 transactions
/// takes 10.
const MESSAGES_MAX: u32 = 32;
/// Most ids in `Round::uncovered`: lists of `SYNC_IDS_MAX` in a few frames.
pub(super) const UNCOVERED_MAX: usize = 8192;
/// Up to this many transactions in a round are what lost pushes leave, and more are a backlog. Guess.
pub(super) const STRAGGLERS_MAX: usize = 32;

/// Series that a round remembers; further ones are not compared with those of other peers.
const SERIES_MAX: usize = 256;

/// One round, or the download that continues it.
#[derive(Debug, Default)]
pub(crate) struct Round {
    pub(crate) peer: PeerId,
    pub(crate) number: u64,
    pub(crate) scope: Scope,
    /// The registers that are compared, by id; empty with [`Scope::Open`].
    pub(crate) registers: Vec<RegisterId>,
    pub(crate) listed: Vec<ListedRange>,
    pub(crate) received: u64,
    /// Those of the received transactions that a push brought.
    pub(crate) pushed: u64,
    pub(crate) sent: u64,
    /// The two peers are still exchanging messages.
    pub(crate) is_exchanging: bool,
    /// Messages of the other side so far.
    pub(super) messages: u32,
    /// When the round began. It covers what was stored at that time.
    pub(crate) began: Time,
    /// One of the peers left something out, so the comparison is incomplete.
    pub(crate) partial: bool,
    /// The differences did not fit into the messages.
    pub(super) is_truncated: bool,
    /// This peer has left what it found to its own site.
    pub(super) is_deferred: bool,
    /// The round is a step of a sweep. The last step reports the result of the whole sweep.
    pub(crate) is_sweep: bool,
    /// Set in the last step of a sweep: whether this peer holds or refuses all that the remote peer held.
    pub(crate) sweep_result: Option<bool>,
    /// The remote peer has listed a transaction that this peer neither holds nor refuses.
    pub(super) has_found_missing: bool,
    /// The registers in which the round has found many missing transactions that are too old to be on their way.
    pub(super) backlog: Option<RangeInclusive<RegisterId>>,
    /// The remote peer accepts nothing published before this. With [`Scope::Private`]: the later of both peers' clock times.
    pub(crate) floor: WallTime,
    /// Transactions that this peer holds and the remote peer is not known to hold.
    pub(crate) uncovered: Vec<TxId>,
    /// A transaction that the remote peer holds has not arrived and is not in flight.
    pub(super) unsettled: bool,
    /// A store query is pending; messages of the remote peer are ignored until it is answered.
    pub(crate) asking: bool,
    pub(super) waiting: BTreeSet<TxId>,
    /// How many transactions the round has requested.
    pub(super) asked: usize,
    /// From when `ROUND_MAX` counts after substantial progress in a gap or a download, and the value of `received` then.
    pub(super) counted: (Time, u64),
    pub(super) progress: Time,
    /// Timeout for the remote peer's next message.
    pub(super) patience: Duration,
    /// Where the first list with a missing transaction begins. In a download: where the next page begins.
    pub(super) missing_from: Option<SyncBound>,
    /// The series of the requested transactions that have arrived.
    pub(super) series: BTreeSet<Series>,
    /// In a download: what rounds had requested when it began, and its pages leave out.
    pub(super) requested_by_id: Vec<TxId>,
    /// Requested transactions that arrived and were not stored.
    pub(super) wasted: u64,
    /// In a download: the latest pages in a row that were empty.
    pub(super) empty_pages: u32,
    /// It ends without waiting for what is outstanding.
    pub(super) is_abandoned: bool,
}

impl Round {
    pub(super) fn new(peer: PeerId, number: u64, now: Time) -> Self {
        Self {
            peer,
            number,
            is_exchanging: true,
            began: now,
            progress: now,
            patience: ANSWER_TIMEOUT_MAX,
            ..Self::default()
        }
    }

    /// Whether it is about private registers.
    pub(crate) fn is_private(&self) -> bool {
        self.scope == Scope::Private
    }

    /// Counts a message of the remote peer. Returns whether to process it: after `MESSAGES_MAX` the exchange ends.
    pub(crate) fn count_message(&mut self) -> bool {
        self.messages += 1;
        if self.messages > MESSAGES_MAX {
            self.is_exchanging = false;
            self.partial = true;
        }
        self.is_exchanging
    }

    /// The deadline for the next message or transaction. `served_at`: when the remote peer last served any request.
    pub(super) fn idle_deadline(&self, side: Side, served_at: Time) -> Time {
        if self.is_exchanging && !self.asking && !side.is_download() {
            return self.progress + self.patience;
        }
        self.progress.max(served_at) + if self.waits_for_few() { self.patience } else { IDLE_MAX }
    }

    /// When the round ends even if the link makes progress.
    pub(super) fn time_limit(&self) -> Time {
        self.began.max(self.counted.0) + ROUND_MAX
    }

    /// Records that a requested transaction, or a part of it, has arrived.
    pub(super) fn note_arrival(&mut self, side: Side, now: Time) {
        self.progress = now;
        if side.is_download() {
            self.counted.0 = now;
        }
    }

    pub(super) fn note_series(&mut self, series: Series) {
        if self.series.len() < SERIES_MAX {
            self.series.insert(series);
        }
    }

    /// The transactions that it has brought in a second.
    pub(super) fn rate(&self, now: Time) -> f64 {
        self.received as f64 / now.since(self.began).as_secs_f64().max(1e-3)
    }

    /// Whether the exchange has ended with nothing left out. The remote peer then holds what was stored here when the round began, except
    /// `uncovered`.
    pub(crate) fn is_complete(&self) -> bool {
        !self.is_exchanging && !self.partial
    }

    /// Whether this peer now holds everything that the remote peer held, except what it refuses.
    pub(crate) fn is_caught_up(&self) -> bool {
        self.sweep_result.unwrap_or(self.is_complete() && self.waiting.is_empty() && !self.unsettled)
    }

    /// Whether it has requested many transactions, and more are missing.
    pub(super) fn has_begun_backlog(&self) -> bool {
        self.is_truncated && self.asked > STRAGGLERS_MAX
    }

    /// Whether it only waits for the start of a backlog to arrive.
    pub(super) fn awaits_backlog(&self) -> bool {
        self.has_begun_backlog() && !self.is_exchanging && !self.is_deferred && !self.waiting.is_empty()
    }

    /// Whether the round has brought many transactions that no push has brought.
    pub(super) fn has_brought_many(&self) -> bool {
        self.received > self.pushed + STRAGGLERS_MAX as u64
    }

    /// Whether transactions or their chunks have kept arriving for long, as on a slow link.
    pub(super) fn has_worked_long(&self) -> bool {
        self.progress.since(self.began) > IDLE_MAX
    }

    /// Whether differences that remain have filled the messages, so that the next round would get no further.
    pub(super) fn is_obstructed(&self) -> bool {
        self.is_truncated && !self.is_deferred && !self.has_brought_many()
    }

    /// The transactions that the round found but never received, if they are few.
    pub(crate) fn left_over(&self) -> impl Iterator<Item = &TxId> {
        self.waiting.iter().filter(|_| self.waits_for_few())
    }

    /// Whether the exchange has ended and few requested transactions are outstanding.
    fn waits_for_few(&self) -> bool {
        !self.is_exchanging && self.waiting.len() <= OUTSTANDING_FEW_MAX
    }

    /// Whether a message or a transaction is still outstanding. For a round that has ended, this means that it timed out.
    pub(crate) fn has_timed_out(&self) -> bool {
        self.is_exchanging || !self.waiting.is_empty()
    }
}

/// Which side opened a round.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Side {
    /// This peer opened it.
    Own,
    /// The remote peer opened it, and this peer answers.
    Answer,
    /// It continues a round of either side that has found a backlog (`downloads.rs`).
    Download { is_private: bool },
}

impl Side {
    pub(super) fn is_download(self) -> bool {
        matches!(self, Self::Download { .. })
    }
}
