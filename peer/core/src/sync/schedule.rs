//! Decides with which peer to reconcile next, and tracks the [`Round`]s in progress and the transactions that
//! they wait for. `sync/mod.rs` exchanges their messages.
//!
//! Each link has at most one round for each `Side`:
//!
//! - An *own round* is one that this peer has opened. Only one runs at a time, so that after time offline
//!   this peer catches up from one peer and not from all at once. The peers for further own rounds wait in
//!   two queues, one for open and one for private registers.
//! - This peer *answers* the rounds that remote peers open, a few at a time.
//! - A download takes over from a round that has found a backlog or is slow. Many downloads can run at once.
//!
//! A transaction is *wanted* while a round waits for it. No other round requests a wanted transaction, so it
//! is not fetched from two peers.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use super::round::{
    ANSWER_TIMEOUT_MAX, Download, Findings, MISSING_REMOTELY_MAX, OUTSTANDING_FEW_MAX, Purpose, Round, Side,
    Transfer, Turn,
};
use crate::data::register::RegisterKind;
use crate::types::bounds::{IDS_PER_FRAME_MAX, SYNC_IDS_MAX};
use crate::types::{LinkId, PeerId, Time, TxId};
use crate::view::Size;

/// Most wanted transactions, in all rounds together.
const WANTED_MAX: usize = 8192;
/// Most rounds of other peers that are answered at once. A further one gets an empty, partial answer.
const ANSWERING_MAX: usize = 4;
/// Most downloads at a time. Further backlogs are fetched by ordinary rounds. Guess: the number of shops that
/// reconnect together after an outage of their office.
const DOWNLOADS_MAX: usize = 256;
/// Most peers queued for a round about open registers. Further peers are left to the periodic round. Guess: a
/// few peers reveal nearly all that this peer lacks, so a peer with hundreds of links gains nothing from
/// asking each.
const QUEUE_MAX: usize = 8;
/// Most peers queued for a round about private registers. It is higher than `QUEUE_MAX` because each peer may
/// share different registers with this one.
const PRIVATE_QUEUE_MAX: usize = 256;
/// Shortest timeout for the remote peer's next message. Guess: a read of a busy store.
const ANSWER_TIMEOUT_MIN: Duration = Duration::from_millis(300);
/// This many own rounds may time out in a row before the timeout grows, because lost frames explain them.
/// Each further one doubles the timeout, as the cause may be load. Guess.
const TIMEOUTS_WITHOUT_BACKOFF: u32 = 3;
/// Cap on `Schedule::timeouts_in_a_row`. At this count, the timeout has already reached `ANSWER_TIMEOUT_MAX`.
const TIMEOUTS_MAX: u32 = TIMEOUTS_WITHOUT_BACKOFF + 3;
/// While this peer catches up, it opens the next round early, once only this many transactions of the current
/// round are outstanding. The value is 7/8 of a full request, because the next round's comparison takes about
/// as long as those transactions take to arrive. The next round lists the outstanding transactions again, and
/// its list (`SYNC_IDS_MAX`) still has room for as many new ids.
const NEXT_ROUND_AT: usize = IDS_PER_FRAME_MAX / 8 * 7;

#[derive(Debug, Default)]
pub(crate) struct Schedule {
    queue: VecDeque<PeerId>,
    private_queue: VecDeque<PeerId>,
    /// What the last own round was about. The two queues take turns.
    last_kind: RegisterKind,
    rounds: BTreeMap<(LinkId, Side), Round>,
    /// Each wanted transaction, with the key of the round that waits for it.
    wanted: BTreeMap<TxId, (LinkId, Side)>,
    /// The transactions that the last timed-out round did not receive, and that were then requested with a
    /// `Fetch` message.
    pub(super) fetched_by_id: BTreeSet<TxId>,
    /// Counts own rounds only.
    timeouts_in_a_row: u32,
    /// The earliest time at which the last call of `finished` wanted to check a round again.
    check_at: Option<Time>,
}

impl Schedule {
    pub(crate) fn sizes(&self) -> [Size; 5] {
        [
            Size {
                name: "members waiting for a round",
                len: self.private_queue.len(),
                max: PRIVATE_QUEUE_MAX,
            },
            Size { name: "peers waiting for a round", len: self.queue.len(), max: QUEUE_MAX },
            Size { name: "rounds under way", len: self.rounds.len(), max: ANSWERING_MAX + DOWNLOADS_MAX + 1 },
            Size { name: "ids wanted", len: self.wanted.len(), max: WANTED_MAX + SYNC_IDS_MAX },
            Size { name: "ids asked for by name", len: self.fetched_by_id.len(), max: OUTSTANDING_FEW_MAX },
        ]
    }

    fn queue(&mut self, kind: RegisterKind) -> (&mut VecDeque<PeerId>, usize) {
        match kind {
            RegisterKind::Open => (&mut self.queue, QUEUE_MAX),
            RegisterKind::Private => (&mut self.private_queue, PRIVATE_QUEUE_MAX),
        }
    }

    /// Queues an own round with `peer`, unless the queue is full or already has that peer.
    pub(crate) fn enqueue(&mut self, peer: PeerId, kind: RegisterKind) {
        let (queue, max) = self.queue(kind);
        if queue.len() < max && !queue.contains(&peer) {
            queue.push_back(peer);
        }
    }

    /// As [`Schedule::enqueue`], but at the front of the queue, for a round that the caller waits for. A full
    /// queue drops its last peer.
    pub(crate) fn enqueue_first(&mut self, peer: PeerId, kind: RegisterKind) {
        let (queue, max) = self.queue(kind);
        queue.retain(|waiting| *waiting != peer);
        queue.truncate(max - 1);
        queue.push_front(peer);
    }

    pub(super) fn has_own_round(&self) -> bool {
        self.rounds.keys().any(|(_, side)| *side == Side::Own)
    }

    pub(super) fn rounds_mut(&mut self) -> impl Iterator<Item = &mut Round> {
        self.rounds.values_mut()
    }

    pub(super) fn rounds(&self) -> impl Iterator<Item = (LinkId, Side, &Round)> {
        self.rounds.iter().map(|((link, side), round)| (*link, *side, round))
    }

    pub(super) fn downloads(&self) -> impl Iterator<Item = (LinkId, &Round)> {
        self.rounds().filter(|(_, side, _)| side.is_download()).map(|(link, _, download)| (link, download))
    }

    pub(super) fn downloads_mut(&mut self) -> impl Iterator<Item = &mut Round> {
        self.rounds.iter_mut().filter(|((_, side), _)| side.is_download()).map(|(_, download)| download)
    }

    pub(super) fn queued_peers(&self) -> impl Iterator<Item = PeerId> {
        self.queue.iter().chain(&self.private_queue).copied()
    }

    /// Starts a download, which takes over the outstanding transactions of the round at `link` and `side`.
    /// That round then has nothing left to wait for. Returns `None` if the link already has a download for
    /// this kind of registers, or at `DOWNLOADS_MAX`.
    pub(super) fn begin_download(&mut self, link: LinkId, side: Side, now: Time) -> Option<&mut Round> {
        let kind = self.get(link, side)?.kind();
        let key = (link, Side::Download(kind));
        if self.rounds.contains_key(&key) || self.downloads().count() >= DOWNLOADS_MAX {
            return None;
        }
        let registers = self.get(link, side)?.registers.clone();
        // The download's page requests list the transactions that rounds already wait for, so that the pages
        // exclude them. For private registers, only the rounds on this link count. Another peer may have
        // listed ids of a private register that is not known here yet. The remote peer of this link need not
        // be a member of that register, and so must not see those ids.
        let visible =
            self.rounds.iter().filter(|((other, _), _)| kind == RegisterKind::Open || *other == link);
        let comparable = visible
            .map(|(_, round)| round)
            .filter(|round| round.kind() == kind && round.registers == registers);
        let requested_by_id = comparable
            .flat_map(|round| &round.transfer.waiting)
            .copied()
            .take(IDS_PER_FRAME_MAX * 2)
            .collect();
        let round = self.rounds.get_mut(&(link, side))?;
        round.findings.has_unsettled = true;
        let download = Round {
            purpose: Purpose::Download(Download { arrived_at: now, requested_by_id, ..Download::default() }),
            scope: round.scope,
            registers,
            floor: round.floor,
            age_max: round.age_max,
            turn: Turn::Ended,
            findings: Findings {
                is_partial: true,
                missing_from: round.findings.missing_from,
                backlog: round.findings.backlog.clone(),
                ..Findings::default()
            },
            transfer: Transfer {
                counters: round.transfer.counters.clone(),
                waiting: std::mem::take(&mut round.transfer.waiting),
                received: std::mem::take(&mut round.transfer.received),
                pushed: std::mem::take(&mut round.transfer.pushed),
                ..Transfer::default()
            },
            ..Round::new(round.peer, round.number, now)
        };
        self.wanted.extend(download.transfer.waiting.iter().map(|id| (*id, key)));
        Some(self.rounds.entry(key).or_insert(download))
    }

    pub(super) fn find_download(&mut self, link: LinkId, number: u64) -> Option<&mut Round> {
        let keys = (link, Side::Download(RegisterKind::Open))..=(link, Side::Download(RegisterKind::Private));
        self.rounds.range_mut(keys).map(|(_, download)| download).find(|download| download.number == number)
    }

    pub(super) fn get(&self, link: LinkId, side: Side) -> Option<&Round> {
        self.rounds.get(&(link, side))
    }

    pub(super) fn waiting_for(&mut self, id: &TxId) -> Option<&mut Round> {
        self.rounds.get_mut(self.wanted.get(id)?)
    }

    /// Takes the peer for the next own round from a queue, and returns it with the kind of registers to
    /// compare. Returns `None` while an own round is under way.
    pub(crate) fn next(&mut self) -> Option<(PeerId, RegisterKind)> {
        if self.has_own_round() {
            return None;
        }
        let is_private_next =
            !self.private_queue.is_empty() && (self.last_kind == RegisterKind::Open || self.queue.is_empty());
        let kind = if is_private_next { RegisterKind::Private } else { RegisterKind::Open };
        self.last_kind = kind;
        let (queue, _) = self.queue(kind);
        Some((queue.pop_front()?, kind))
    }

    /// Starts a round, which replaces any round of the same side on this link. Returns `false` if too many
    /// rounds are being answered, or if the round that it would replace waits for the store.
    pub(crate) fn start(&mut self, link: LinkId, side: Side, peer: PeerId, number: u64, now: Time) -> bool {
        if self.rounds.get(&(link, side)).is_some_and(|round| round.turn == Turn::Store) {
            return false;
        }
        let answering = self.rounds.keys().filter(|(_, side)| *side == Side::Answer).count();
        if side == Side::Answer && answering >= ANSWERING_MAX && !self.rounds.contains_key(&(link, side)) {
            return false;
        }
        if let Some(old) = self.rounds.insert((link, side), Round::new(peer, number, now)) {
            self.wanted.retain(|id, _| !old.transfer.waiting.contains(id));
        }
        true
    }

    /// Starts an own round, and returns whether it did. `link_timeout` is the link's timeout for an answer.
    /// The round allows twice that, so that the remote peer has time to read its store.
    pub(crate) fn open(
        &mut self,
        link: LinkId,
        peer: PeerId,
        number: u64,
        link_timeout: Duration,
        now: Time,
    ) -> bool {
        let is_started = self.start(link, Side::Own, peer, number, now);
        if let Some(round) = self.rounds.get_mut(&(link, Side::Own)).filter(|_| is_started) {
            let doublings = self.timeouts_in_a_row.saturating_sub(TIMEOUTS_WITHOUT_BACKOFF);
            let timeout = (link_timeout * 2).max(ANSWER_TIMEOUT_MIN) * 2_u32.pow(doublings);
            round.timeout = timeout.min(ANSWER_TIMEOUT_MAX);
        }
        is_started
    }

    /// Returns the link of the own round if the next round may already open (see `follow`). That is the case
    /// if the round has ended its exchange, has requested at least a full message of transactions, and still
    /// waits for at most `NEXT_ROUND_AT` of them.
    pub(crate) fn nearly_over(&self) -> Option<LinkId> {
        let is_nearly_over = |round: &Round| {
            !round.is_exchanging()
                && round.transfer.asked >= IDS_PER_FRAME_MAX
                && round.has_brought_many()
                && !round.is_sweep_step()
                && (1..=NEXT_ROUND_AT).contains(&round.transfer.waiting.len())
        };
        let found = self.rounds.iter().find(|((_, side), round)| *side == Side::Own && is_nearly_over(round));
        found.map(|((link, _), _)| *link)
    }

    /// Replaces the own round on this link with a new round, which takes over the outstanding transactions.
    /// Returns the replaced round, marked so that it does not count as caught up.
    pub(crate) fn follow(&mut self, link: LinkId, number: u64, now: Time) -> Option<Round> {
        let round = self.rounds.get_mut(&(link, Side::Own))?;
        let scope = round.scope;
        let registers = round.registers.clone();
        let next = Round {
            timeout: round.timeout,
            age_max: round.age_max,
            scope,
            registers,
            ..Round::new(round.peer, number, now)
        };
        let mut last = std::mem::replace(round, next);
        round.transfer.waiting = std::mem::take(&mut last.transfer.waiting);
        last.findings.has_unsettled = true;
        Some(last)
    }

    /// The own or answered round on this link with this number. For downloads, use `find_download`.
    pub(crate) fn find(&mut self, link: LinkId, number: u64) -> Option<(Side, &mut Round)> {
        let matches =
            |side| self.rounds.get(&(link, side)).is_some_and(|round: &Round| round.number == number);
        let side = [Side::Own, Side::Answer].into_iter().find(|side| matches(*side))?;
        self.rounds.get_mut(&(link, side)).map(|round| (side, round))
    }

    pub(crate) fn get_mut(&mut self, link: LinkId, side: Side) -> Option<&mut Round> {
        self.rounds.get_mut(&(link, side))
    }

    /// Records progress in the round, which resets its idle timeout.
    pub(crate) fn progress(&mut self, link: LinkId, side: Side, now: Time) -> Option<&mut Round> {
        let round = self.rounds.get_mut(&(link, side))?;
        round.progress = now;
        Some(round)
    }

    /// Whether an id may be requested: no round waits for it yet, and there is room.
    pub(crate) fn may_want(&self, id: &TxId) -> bool {
        self.wanted.len() < WANTED_MAX && !self.wanted.contains_key(id)
    }

    /// Whether a round waits for this id, which means that the store did not hold it when the round compared.
    pub(crate) fn is_wanted(&self, id: &TxId) -> bool {
        self.wanted.contains_key(id)
    }

    /// Whether a round waits for this id, or it was fetched by id after a round timed out.
    pub(crate) fn awaits(&self, id: &TxId) -> bool {
        self.is_wanted(id) || self.fetched_by_id.contains(id)
    }

    /// Records that a round has requested these transactions, which makes them wanted.
    pub(crate) fn want(&mut self, link: LinkId, side: Side, ids: &[TxId]) {
        if let Some(round) = self.rounds.get_mut(&(link, side)) {
            round.transfer.asked += ids.len();
            for id in ids {
                round.transfer.waiting.insert(*id);
                self.wanted.insert(*id, (link, side));
            }
        }
    }

    /// Records transactions that the remote peer holds, and that this peer lacks but has not requested. If
    /// such a transaction is already arriving and no other round waits for it, this round waits for it.
    /// Otherwise, the round cannot count as caught up.
    pub(crate) fn note_missing(
        &mut self,
        link: LinkId,
        side: Side,
        ids: &[TxId],
        is_arriving: impl Fn(&TxId) -> bool,
    ) {
        let Some(round) = self.rounds.get_mut(&(link, side)) else { return };
        for id in ids {
            if !is_arriving(id) || self.wanted.contains_key(id) || self.wanted.len() >= WANTED_MAX {
                round.findings.has_unsettled |= !round.transfer.waiting.contains(id);
            } else {
                round.transfer.waiting.insert(*id);
                self.wanted.insert(*id, (link, side));
            }
        }
    }

    /// Records ids held here that the remote peer has not reported. Beyond `MISSING_REMOTELY_MAX` the round
    /// becomes partial.
    pub(crate) fn note_missing_remotely(&mut self, link: LinkId, side: Side, ids: Vec<TxId>) {
        let Some(round) = self.rounds.get_mut(&(link, side)) else { return };
        if round.findings.missing_remotely.len() + ids.len() > MISSING_REMOTELY_MAX {
            round.findings.is_partial = true;
        } else {
            round.findings.missing_remotely.extend(ids);
        }
    }

    /// Records that a transaction has arrived, by any path. `kept`: the transaction is durable. Returns
    /// whether it was wanted or in `fetched_by_id`.
    pub(crate) fn arrived(&mut self, id: &TxId, kept: bool, now: Time) -> bool {
        let was_asked_for = self.fetched_by_id.remove(id);
        let Some((link, side)) = self.wanted.remove(id) else { return was_asked_for };
        if let Some(round) = self.rounds.get_mut(&(link, side)) {
            round.transfer.waiting.remove(id);
            round.transfer.received += u64::from(kept);
            round.findings.has_unsettled |= !kept;
            round.transfer.wasted += u64::from(!kept);
            round.note_arrival(now);
        }
        true
    }

    /// Records that a wanted transaction was on its way as a push.
    pub(crate) fn pushed(&mut self, id: &TxId) {
        if let Some(round) = self.waiting_for(id) {
            round.transfer.pushed += 1;
        }
    }

    /// Records that a part of a wanted transaction arrived.
    pub(crate) fn progressed(&mut self, id: &TxId, now: Time) {
        if let Some(round) = self.waiting_for(id) {
            round.note_arrival(now);
        }
    }

    pub(crate) fn remove_link(&mut self, link: LinkId) -> Vec<(Side, Round)> {
        let sides = [
            Side::Own,
            Side::Answer,
            Side::Download(RegisterKind::Open),
            Side::Download(RegisterKind::Private),
        ];
        sides.into_iter().filter_map(|side| Some((side, self.remove((link, side))?))).collect()
    }

    /// Removes and returns the rounds that are done or have timed out. `check_wait` returns when to check a
    /// waiting round again, or `None` if its wait has timed out.
    pub(crate) fn finished(
        &mut self,
        mut check_wait: impl FnMut(LinkId, &Round) -> Option<Time>,
        now: Time,
    ) -> Vec<(LinkId, Side, Round)> {
        let mut ended_keys = Vec::new();
        self.check_at = None;
        for (&(link, side), round) in &self.rounds {
            // For a round under way, `has_timed_out` only means that a message or a transaction is still
            // outstanding.
            let waits = round.has_timed_out() && !round.is_abandoned() && now < round.time_limit();
            match waits.then(|| check_wait(link, round)).flatten() {
                Some(at) => self.check_at = self.check_at.into_iter().chain([at, round.time_limit()]).min(),
                None => ended_keys.push((link, side)),
            }
        }
        let ended: Vec<_> = ended_keys
            .into_iter()
            .filter_map(|(link, side)| Some((link, side, self.remove((link, side))?)))
            .collect();
        for (.., round) in ended.iter().filter(|(_, side, _)| *side == Side::Own) {
            self.timeouts_in_a_row =
                if round.has_timed_out() { (self.timeouts_in_a_row + 1).min(TIMEOUTS_MAX) } else { 0 };
        }
        ended
    }

    fn remove(&mut self, (link, side): (LinkId, Side)) -> Option<Round> {
        let round = self.rounds.remove(&(link, side))?;
        self.wanted.retain(|id, _| !round.transfer.waiting.contains(id));
        Some(round)
    }

    /// When to call `finished` next: at the earliest deadline, or now if a download was abandoned.
    pub(crate) fn next_timeout(&self, now: Time) -> Option<Time> {
        let deadlines = self.rounds().map(|(.., round)| round.idle_deadline(Time::ZERO));
        deadlines
            .filter(|at| *at > now)
            .chain(self.check_at)
            .chain(self.downloads().any(|(_, download)| download.is_abandoned()).then_some(now))
            .min()
    }
}

#[cfg(test)]
mod tests;
