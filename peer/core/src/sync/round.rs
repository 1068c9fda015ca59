//! The state of one round of reconciliation, or of the download that continues it.
//!
//! The two peers first exchange messages until they have found their differences ([`Turn`]). The round then
//! waits for the transactions that it has requested ([`Transfer`]).

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::time::Duration;

use super::ranges::ListedRange;
use crate::data::register::{RegisterId, RegisterKind, Scope};
use crate::data::sequence::Counter;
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
/// Most ids in `Findings::missing_remotely`: a few frames with lists of `SYNC_IDS_MAX` ids.
pub(super) const MISSING_REMOTELY_MAX: usize = 8192;
/// Up to this many missing transactions in a round are attributed to lost pushes. More are a backlog. Guess.
pub(super) const STRAGGLERS_MAX: usize = 32;

/// Most entries in `Transfer::counters`. Further counters are ignored when two peers' backlogs are compared.
const COUNTERS_MAX: usize = 256;

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) enum Purpose {
    #[default]
    Ordinary,
    /// One step of a sweep, which compares the whole store range by range (`sweeps.rs`).
    SweepStep,
    /// The step has completed its sweep. `is_caught_up`: this peer holds or refuses all that the remote peer
    /// held.
    LastSweepStep { is_caught_up: bool },
    /// Fetches the backlog that an earlier round has found (`downloads.rs`).
    Download(Download),
}

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Download {
    /// When the latest transaction arrived. `ROUND_MAX` counts from then.
    pub(super) arrived_at: Time,
    /// The transactions that rounds had already requested when the download began. Its pages exclude them.
    pub(super) requested_by_id: Vec<TxId>,
    /// How many pages in a row were empty.
    pub(super) empty_pages: u32,
    /// The download ends without waiting for its outstanding transactions.
    pub(super) is_abandoned: bool,
}

/// Who acts next in the exchange of messages.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Turn {
    #[default]
    RemotePeer,
    /// A query of the store is pending. Messages of the remote peer are ignored meanwhile.
    Store,
    Ended,
}

impl Turn {
    /// The turn after a message: one without ranges ends the exchange.
    pub(super) fn after_message(has_ranges: bool) -> Self {
        if has_ranges { Self::RemotePeer } else { Self::Ended }
    }
}

/// The transactions that a round brings to this peer.
#[derive(Debug, Default)]
pub(crate) struct Transfer {
    /// The transactions that the round still waits for.
    pub(super) waiting: BTreeSet<TxId>,
    /// How many transactions the round has requested.
    pub(super) asked: usize,
    /// How many of the awaited transactions were stored.
    pub(super) received: u64,
    /// How many of the awaited transactions came as a push.
    pub(super) pushed: u64,
    /// How many requested transactions arrived and were not stored.
    pub(super) wasted: u64,
    /// The series of the requested transactions that have arrived. Two peers that send the same series are
    /// assumed to offer the same backlog.
    pub(super) counters: BTreeSet<Counter>,
}

impl Transfer {
    /// Whether the remote peer answers the requests: pushes alone do not explain what has arrived.
    pub(super) fn is_arriving(&self) -> bool {
        self.received > self.pushed
    }

    pub(super) fn note_counter(&mut self, counter: Counter) {
        if self.counters.len() < COUNTERS_MAX {
            self.counters.insert(counter);
        }
    }
}

/// What the exchange has shown about the two stores.
#[derive(Debug, Default)]
pub(crate) struct Findings {
    /// One of the peers left something out, for any reason, so the round does not prove that the other ranges
    /// are equal. For example, the remote peer was too busy to compare.
    pub(crate) is_partial: bool,
    /// The differences did not fit into the messages. Unlike `is_partial`, this shows that there are many.
    pub(super) is_truncated: bool,
    /// The remote peer has listed a transaction that this peer neither holds nor refuses.
    pub(super) has_found_missing: bool,
    /// The remote peer holds a transaction that this round will not bring: it was not requested, was dropped
    /// on arrival, or is left to another round or a download.
    pub(super) has_unsettled: bool,
    /// Where the first list with a missing transaction begins. In a download: where the next page begins.
    pub(super) missing_from: Option<SyncBound>,
    /// The registers in which the round has found many missing transactions that are too old to be on their
    /// way.
    pub(super) backlog: Option<RangeInclusive<RegisterId>>,
    /// Transactions that this peer holds and the remote peer is not known to hold.
    pub(crate) missing_remotely: Vec<TxId>,
}

/// One comparison of stored transactions with a linked peer. A download is also kept as a `Round`.
#[derive(Debug, Default)]
pub(crate) struct Round {
    pub(crate) peer: PeerId,
    /// A random number, chosen by the peer that opened the round, that identifies the round in messages.
    pub(crate) number: u64,
    pub(super) purpose: Purpose,
    pub(crate) scope: Scope,
    /// The registers that are compared, by id; empty with [`Scope::Open`].
    pub(crate) registers: Vec<RegisterId>,
    /// The remote peer accepts nothing published before this time. Private registers each have their own
    /// floor, so with [`Scope::Private`] this is instead the later of the two peers' current times. Both
    /// peers subtract each register's retention age from it.
    pub(crate) floor: WallTime,
    /// With [`Scope::Private`], transactions above this age are left out, because one of the peers does not
    /// keep them.
    pub(crate) age_max: Option<Duration>,
    pub(super) turn: Turn,
    pub(super) messages: u32,
    /// The ranges whose ids this peer listed in its last message.
    pub(crate) listed: Vec<ListedRange>,
    pub(crate) findings: Findings,
    pub(super) transfer: Transfer,
    /// How many transactions the remote peer has requested.
    pub(crate) sent: u64,
    /// This peer did not request the missing transactions, and expects them from a nearer peer
    /// (`crossing.rs`, `detours.rs`).
    pub(super) is_deferred: bool,
    /// When the round began. It covers what was stored at that time.
    pub(crate) began: Time,
    /// When the round last made progress. The idle timeout counts from here.
    pub(super) progress: Time,
    /// Timeout for the remote peer's next message.
    pub(super) timeout: Duration,
}

impl Round {
    pub(super) fn new(peer: PeerId, number: u64, now: Time) -> Self {
        Self { peer, number, began: now, progress: now, timeout: ANSWER_TIMEOUT_MAX, ..Self::default() }
    }

    pub(crate) fn is_private(&self) -> bool {
        self.scope == Scope::Private
    }

    pub(super) fn kind(&self) -> RegisterKind {
        self.scope.kind()
    }

    pub(super) fn is_sweep_step(&self) -> bool {
        matches!(self.purpose, Purpose::SweepStep | Purpose::LastSweepStep { .. })
    }

    /// Whether the round has completed a sweep, and so reports the result of the whole sweep.
    pub(crate) fn ends_sweep(&self) -> bool {
        matches!(self.purpose, Purpose::LastSweepStep { .. })
    }

    pub(super) fn download(&self) -> Option<&Download> {
        if let Purpose::Download(download) = &self.purpose { Some(download) } else { None }
    }

    pub(super) fn download_mut(&mut self) -> Option<&mut Download> {
        if let Purpose::Download(download) = &mut self.purpose { Some(download) } else { None }
    }

    pub(super) fn abandon(&mut self) {
        if let Some(download) = self.download_mut() {
            download.is_abandoned = true;
        }
    }

    pub(super) fn is_abandoned(&self) -> bool {
        self.download().is_some_and(|download| download.is_abandoned)
    }

    pub(super) fn is_exchanging(&self) -> bool {
        self.turn != Turn::Ended
    }

    pub(super) fn expects_message(&self) -> bool {
        self.turn == Turn::RemotePeer
    }

    /// Counts a message of the remote peer. Returns whether to process it: after `MESSAGES_MAX` the exchange
    /// ends.
    pub(crate) fn count_message(&mut self) -> bool {
        self.messages += 1;
        if self.messages > MESSAGES_MAX {
            self.turn = Turn::Ended;
            self.findings.is_partial = true;
        }
        self.is_exchanging()
    }

    /// The deadline for the next message or transaction. `served_at`: when the remote peer last served any
    /// request.
    pub(super) fn idle_deadline(&self, served_at: Time) -> Time {
        if self.expects_message() && self.download().is_none() {
            return self.progress + self.timeout;
        }
        let idle_max = if self.waits_for_few() { self.timeout } else { IDLE_MAX };
        self.progress.max(served_at) + idle_max
    }

    /// When the round ends even if the link makes progress.
    pub(super) fn time_limit(&self) -> Time {
        self.download().map_or(self.began, |download| download.arrived_at) + ROUND_MAX
    }

    /// Records that a requested transaction, or a part of it, has arrived.
    pub(super) fn note_arrival(&mut self, now: Time) {
        self.progress = now;
        if let Some(download) = self.download_mut() {
            download.arrived_at = now;
        }
    }

    /// The transactions received per second since the round began.
    pub(super) fn rate(&self, now: Time) -> f64 {
        self.transfer.received as f64 / now.since(self.began).as_secs_f64().max(1e-3)
    }

    /// Whether the exchange has ended with nothing left out. The remote peer then holds what was stored here
    /// when the round began, except `missing_remotely`.
    pub(crate) fn is_complete(&self) -> bool {
        !self.is_exchanging() && !self.findings.is_partial
    }

    /// Whether this peer now holds everything that the remote peer held, except what it refuses.
    pub(crate) fn is_caught_up(&self) -> bool {
        match self.purpose {
            Purpose::LastSweepStep { is_caught_up } => is_caught_up,
            Purpose::Ordinary | Purpose::SweepStep | Purpose::Download(_) => {
                self.is_complete() && self.transfer.waiting.is_empty() && !self.findings.has_unsettled
            }
        }
    }

    /// Whether the round has requested many transactions, and its messages had no room for all differences.
    pub(super) fn has_begun_backlog(&self) -> bool {
        self.findings.is_truncated && self.transfer.asked > STRAGGLERS_MAX
    }

    /// Whether the exchange has ended, and the round only waits for the first transactions of a backlog.
    pub(super) fn awaits_backlog(&self) -> bool {
        self.has_begun_backlog()
            && !self.is_exchanging()
            && !self.is_deferred
            && !self.transfer.waiting.is_empty()
    }

    /// Whether the round has brought many transactions that no push has brought.
    pub(super) fn has_brought_many(&self) -> bool {
        self.transfer.received > self.transfer.pushed + STRAGGLERS_MAX as u64
    }

    /// Whether transactions or their chunks have kept arriving for long, as on a slow link.
    pub(super) fn has_worked_long(&self) -> bool {
        self.progress.since(self.began) > IDLE_MAX
    }

    /// Whether the differences filled the messages although few transactions arrived. The next round would
    /// then meet the same differences and get no further.
    pub(super) fn is_obstructed(&self) -> bool {
        self.findings.is_truncated && !self.is_deferred && !self.has_brought_many()
    }

    /// The transactions that the round found but never received, if they are few.
    pub(crate) fn left_over(&self) -> impl Iterator<Item = &TxId> {
        self.transfer.waiting.iter().filter(|_| self.waits_for_few())
    }

    /// Whether the exchange has ended and few requested transactions are outstanding.
    fn waits_for_few(&self) -> bool {
        !self.is_exchanging() && self.transfer.waiting.len() <= OUTSTANDING_FEW_MAX
    }

    /// Whether a message or a transaction is still outstanding. For a round that has ended, this means that
    /// it timed out.
    pub(crate) fn has_timed_out(&self) -> bool {
        self.is_exchanging() || !self.transfer.waiting.is_empty()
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
