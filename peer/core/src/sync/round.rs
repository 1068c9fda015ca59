//! The state of one *round*: a comparison of stored transactions with a linked peer. `Schedule` holds the
//! rounds in progress.
//!
//! The two peers first exchange messages until they have found their differences (the *exchange*). The round
//! then waits for the transactions that it has requested. A transaction may also arrive as a *push*, which
//! the remote peer sends without a request.
//!
//! `Round` also holds the state of a *download*, which continues a round that has found many missing
//! transactions (a *backlog*), and of each step of a *sweep*, which compares the whole store range by range.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::time::Duration;

use super::ranges::ListedRange;
use crate::data::register::{RegisterId, RegisterKind, Scope};
use crate::links::session::Series;
use crate::message::SyncBound;
use crate::types::{PeerId, Time, TxId, WallTime};

/// A round ends if none of its transactions arrives for this long.
const IDLE_MAX: Duration = Duration::from_secs(5);
/// A round with at most this many outstanding transactions times out as fast as an unanswered one: requesting
/// so few again is as quick as waiting for them. Guess.
pub(super) const OUTSTANDING_FEW_MAX: usize = 64;
/// Longest timeout for the remote peer's next message, regardless of the link's round trip. Guess: many round
/// trips, and a read of a store.
pub(super) const ANSWER_TIMEOUT_MAX: Duration = Duration::from_secs(2);
/// A round ends after this time even if it makes progress: a peer that trickles transactions must not keep
/// this peer from asking others. Guess: many times what one message's worth of transactions takes over a slow
/// link.
pub(super) const ROUND_MAX: Duration = Duration::from_secs(60);
/// Most messages of the remote peer that one round reads; one more ends the exchange. Splitting ranges into
/// 16 parts until 64 ids are left takes 10 messages for 16^8 transactions.
const MESSAGES_MAX: u32 = 32;
/// Most ids in `Round::missing_remotely`: a few frames with lists of `SYNC_IDS_MAX` ids.
pub(super) const MISSING_REMOTELY_MAX: usize = 8192;
/// Up to this many missing transactions in a round are attributed to lost pushes. More are a backlog. Guess.
pub(super) const STRAGGLERS_MAX: usize = 32;

/// Most entries in `Round::series`. Further series are ignored when two peers' backlogs are compared.
const SERIES_MAX: usize = 256;

/// Whether a round stands alone or belongs to a sweep.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) enum Purpose {
    #[default]
    Ordinary,
    SweepStep,
    /// The step has completed its sweep. `is_caught_up`: this peer holds or refuses all that the remote peer
    /// held.
    LastSweepStep {
        is_caught_up: bool,
    },
}

/// One round, or the download that continues it.
#[derive(Debug, Default)]
pub(crate) struct Round {
    pub(crate) peer: PeerId,
    /// A random number, chosen by the peer that opened the round, that identifies the round in messages.
    pub(crate) number: u64,
    pub(crate) scope: Scope,
    /// The registers that are compared, by id; empty with [`Scope::Open`].
    pub(crate) registers: Vec<RegisterId>,
    /// The ranges whose ids this peer listed in its last message.
    pub(crate) listed: Vec<ListedRange>,
    /// How many of the awaited transactions were stored.
    pub(crate) received: u64,
    /// How many of the awaited transactions came as a push.
    pub(crate) pushed: u64,
    /// How many transactions the remote peer has requested.
    pub(crate) sent: u64,
    /// The two peers are still exchanging messages.
    pub(crate) is_exchanging: bool,
    /// How many messages the remote peer has sent in this round.
    pub(super) messages: u32,
    /// When the round began. It covers what was stored at that time.
    pub(crate) began: Time,
    /// One of the peers left something out, so the comparison is incomplete.
    pub(crate) is_partial: bool,
    /// The differences did not fit into the messages.
    pub(super) is_truncated: bool,
    /// This peer did not request the missing transactions, and expects them from peers of its own site
    /// (`crossing.rs`).
    pub(super) is_deferred: bool,
    pub(super) purpose: Purpose,
    /// The remote peer has listed a transaction that this peer neither holds nor refuses.
    pub(super) has_found_missing: bool,
    /// The registers in which the round has found many missing transactions that are too old to be on their
    /// way.
    pub(super) backlog: Option<RangeInclusive<RegisterId>>,
    /// The remote peer accepts nothing published before this time. With [`Scope::Private`], this is instead
    /// the later of both peers' clock times, from which each register's limit is computed.
    pub(crate) floor: WallTime,
    /// With [`Scope::Private`], transactions above this age are left out, because one of the peers does not
    /// keep them.
    pub(crate) age_max: Option<Duration>,
    /// Transactions that this peer holds and the remote peer is not known to hold.
    pub(crate) missing_remotely: Vec<TxId>,
    /// A transaction that the remote peer holds has not arrived and is not in flight.
    pub(super) has_unsettled: bool,
    /// A store query is pending, so messages of the remote peer are ignored until it is answered.
    pub(crate) awaits_store: bool,
    /// The transactions that the round still waits for.
    pub(super) waiting: BTreeSet<TxId>,
    /// How many transactions the round has requested.
    pub(super) asked: usize,
    /// In a download: when its latest transaction arrived. `ROUND_MAX` counts from then.
    pub(super) arrived_at: Time,
    /// When the round last made progress. The idle timeout counts from here.
    pub(super) progress: Time,
    /// Timeout for the remote peer's next message.
    pub(super) timeout: Duration,
    /// Where the first list with a missing transaction begins. In a download: where the next page begins.
    pub(super) missing_from: Option<SyncBound>,
    /// The series of the requested transactions that have arrived. A *series* is an origin (publishing peer)
    /// together with its private register, if any. `sources.rs` recognises a backlog by them.
    pub(super) series: BTreeSet<Series>,
    /// In a download: the transactions that rounds had already requested when the download began. Its pages
    /// exclude them.
    pub(super) requested_by_id: Vec<TxId>,
    /// How many requested transactions arrived and were not stored.
    pub(super) wasted: u64,
    /// In a download: how many pages in a row were empty.
    pub(super) empty_pages: u32,
    /// The round ends without waiting for its outstanding transactions.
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
            timeout: ANSWER_TIMEOUT_MAX,
            ..Self::default()
        }
    }

    /// Whether the round compares private registers.
    pub(crate) fn is_private(&self) -> bool {
        self.scope == Scope::Private
    }

    pub(super) fn kind(&self) -> RegisterKind {
        self.scope.kind()
    }

    pub(super) fn is_sweep_step(&self) -> bool {
        self.purpose != Purpose::Ordinary
    }

    /// Whether the round has completed a sweep, and so reports the result of the whole sweep.
    pub(crate) fn ends_sweep(&self) -> bool {
        matches!(self.purpose, Purpose::LastSweepStep { .. })
    }

    /// Whether it is the remote peer's turn in the exchange.
    pub(super) fn expects_message(&self) -> bool {
        self.is_exchanging && !self.awaits_store
    }

    /// Counts a message of the remote peer. Returns whether to process it: after `MESSAGES_MAX` the exchange
    /// ends.
    pub(crate) fn count_message(&mut self) -> bool {
        self.messages += 1;
        if self.messages > MESSAGES_MAX {
            self.is_exchanging = false;
            self.is_partial = true;
        }
        self.is_exchanging
    }

    /// The deadline for the next message or transaction. `served_at`: when the remote peer last served any
    /// request.
    pub(super) fn idle_deadline(&self, side: Side, served_at: Time) -> Time {
        if self.expects_message() && !side.is_download() {
            return self.progress + self.timeout;
        }
        let idle_max = if self.waits_for_few() { self.timeout } else { IDLE_MAX };
        self.progress.max(served_at) + idle_max
    }

    /// When the round ends even if the link makes progress.
    pub(super) fn time_limit(&self) -> Time {
        self.began.max(self.arrived_at) + ROUND_MAX
    }

    /// Records that a requested transaction, or a part of it, has arrived.
    pub(super) fn note_arrival(&mut self, side: Side, now: Time) {
        self.progress = now;
        if side.is_download() {
            self.arrived_at = now;
        }
    }

    pub(super) fn note_series(&mut self, series: Series) {
        if self.series.len() < SERIES_MAX {
            self.series.insert(series);
        }
    }

    /// The transactions received per second since the round began.
    pub(super) fn rate(&self, now: Time) -> f64 {
        self.received as f64 / now.since(self.began).as_secs_f64().max(1e-3)
    }

    /// Whether the exchange has ended with nothing left out. The remote peer then holds what was stored here
    /// when the round began, except `missing_remotely`.
    pub(crate) fn is_complete(&self) -> bool {
        !self.is_exchanging && !self.is_partial
    }

    /// Whether this peer now holds everything that the remote peer held, except what it refuses.
    pub(crate) fn is_caught_up(&self) -> bool {
        match self.purpose {
            Purpose::LastSweepStep { is_caught_up } => is_caught_up,
            Purpose::Ordinary | Purpose::SweepStep => {
                self.is_complete() && self.waiting.is_empty() && !self.has_unsettled
            }
        }
    }

    /// Whether the round has requested many transactions, and its messages had no room for all differences.
    pub(super) fn has_begun_backlog(&self) -> bool {
        self.is_truncated && self.asked > STRAGGLERS_MAX
    }

    /// Whether the exchange has ended, and the round only waits for the first transactions of a backlog.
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

    /// Whether the differences filled the messages although few transactions arrived. The next round would
    /// then meet the same differences and get no further.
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

    /// Whether a message or a transaction is still outstanding. For a round that has ended, this means that
    /// it timed out.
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
    /// A download, which continues a round of either side that has found a backlog (`downloads.rs`).
    Download(RegisterKind),
}

impl Side {
    pub(super) fn is_download(self) -> bool {
        matches!(self, Self::Download(_))
    }
}
