//! The checker of the failover simulation. It records what the simulated consumers (workers) and
//! administrators did with each transaction, and checks the stored cursors, the deliveries and the frames
//! against that record.
//!
//! It shares no merging, numbering or routing logic with the code under test.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use sorcha_peer_core::delivery::{CursorState, Series};
use sorcha_peer_core::envelope::Header;
use sorcha_peer_core::failover::{
    AcknowledgedNumbers, CursorIdentity, CursorReplica, ExchangeMessage, ParkedState, Stream,
};
use sorcha_peer_core::types::bounds::{FRAME_BYTES_MAX, PUBLISHED_AHEAD_MS_MAX};
use sorcha_peer_core::types::{TxId, WallTime};
use sorcha_peer_cursors::{Event, GapCause, START_TIMES_ORIGIN, StoreView, fails_over};

use super::account::{Account, Confirmation, FilterGap};
use super::disk::{Disk, DiskId, StoredCursor, Tenure};
use super::executor::{MS, SECOND};
use super::filters::RegisterSet;
use super::log::LogEntry;
use super::mix::{Faults, FilterChanges, Mix};
use super::origins::{PRIVATE_ID, PRIVATE_NAME, Transaction};
use crate::queue::Micros;

/// A crash may repeat what was acknowledged so long before it.
const CRASH_REPEATS: Micros = SECOND;
/// Two claims so close in time were made before either keeper could learn of the other: two writes and a
/// message.
const CLAIMS_CROSS: Micros = 20 * MS;
/// A worker may find no server between two crashes that both lie within this time.
const CRASHES_IN_A_ROW: Micros = 12 * SECOND;

#[derive(Debug)]
pub(super) struct Checker {
    mix: Mix,
    pub(super) published: Vec<Rc<Transaction>>,
    by_number: BTreeMap<Stream, BTreeMap<u64, usize>>,
    by_id: BTreeMap<TxId, usize>,
    accounts: BTreeMap<&'static str, Account>,
    pub(super) erased: BTreeSet<usize>,
    pub(super) lost_disks: BTreeSet<DiskId>,
    /// When retention has removed a transaction from a disk.
    pub(super) removals: BTreeMap<(DiskId, usize), Micros>,
    /// When each keeper has crashed.
    crashes: Vec<Micros>,
    /// When workers have sent `takeOver=true` after two crashes in a row.
    forced_takeovers: Vec<Micros>,
    /// When a replica last changed, or a message with updates was sent.
    pub(super) last_update: Micros,
    pub(super) counts: BTreeMap<&'static str, u64>,
    /// The first violation of each property.
    pub(super) violations: BTreeMap<&'static str, String>,
}

impl Checker {
    pub(super) fn new(mix: Mix) -> Self {
        Self {
            accounts: mix.names().map(|name| (name, Account::default())).collect(),
            erased: BTreeSet::new(),
            lost_disks: BTreeSet::new(),
            removals: BTreeMap::new(),
            mix,
            published: Vec::new(),
            by_number: BTreeMap::new(),
            by_id: BTreeMap::new(),
            crashes: Vec::new(),
            forced_takeovers: Vec::new(),
            last_update: 0,
            counts: BTreeMap::new(),
            violations: BTreeMap::new(),
        }
    }

    pub(super) fn count(&mut self, what: &'static str) {
        *self.counts.entry(what).or_default() += 1;
    }

    pub(super) fn violate(&mut self, property: &'static str, now: Micros, detail: &str) {
        self.violations.entry(property).or_insert_with(|| format!("at {:.3} s: {detail}", now as f64 / 1e6));
    }

    pub(super) fn account(&mut self, name: &str) -> &mut Account {
        self.accounts.get_mut(name).expect("a cursor of the mix")
    }

    pub(super) fn find(&self, id: &TxId) -> &Transaction {
        &self.published[self.by_id[id]]
    }

    pub(super) fn publish(&mut self, header: Header, is_poison: bool) {
        let index = self.published.len();
        let Header { origin, incarnation, .. } = &header;
        let numbers = match header.private {
            Some(id) => vec![(Series::Private(id), header.sequence)],
            None => vec![
                (Series::AllOpen, header.sequence),
                (Series::Open(header.register_id()), header.register_sequence),
            ],
        };
        for (series, sequence) in numbers {
            let stream = Stream { incarnation: *incarnation, origin: *origin, series };
            self.by_number.entry(stream).or_default().insert(sequence, index);
        }
        let transaction = Transaction::new(index, header, is_poison);
        self.by_id.insert(transaction.id(), index);
        self.published.push(Rc::new(transaction));
        self.count("transactions");
    }

    pub(super) fn erase_latest_private(&mut self) {
        self.erased.extend(self.published.iter().rposition(|it| it.header().private.is_some()));
    }

    /// A worker that reads these registers has handled an event from this disk.
    pub(super) fn note_handled(
        &mut self,
        disk: &Disk,
        name: &str,
        identity: CursorIdentity,
        registers: RegisterSet,
        event: &Event,
    ) {
        let account = self.accounts.get_mut(name).expect("a cursor of the mix");
        match event {
            Event::Transaction { stored, .. } => {
                account.record(identity).settled.insert(self.by_id[&stored.envelope.id()]);
            }
            Event::Gap(_, GapCause::OtherFilter) => {
                account.filter_gaps.push(FilterGap { life: identity.life, registers, end: None });
            }
            Event::Gap(run, _) => {
                let removed =
                    disk.log.within(*run).iter().filter(|it| !it.is_held()).map(|it| &it.transaction);
                let selected = removed.filter(|it| registers.contains(&it.header().register));
                account.record(identity).settled.extend(selected.map(|it| it.index));
            }
            Event::Erasure(stored) => account
                .erasures
                .extend(stored.signed.erasure.ids.iter().map(|id| self.by_id[&TxId::from_bytes(*id)])),
            // Missing numbers must still be delivered when they arrive.
            Event::OriginGap(_) | Event::CaughtUp(_) => {}
        }
    }

    pub(super) fn note_dropped(&mut self, name: &str, id: &TxId) {
        let index = self.by_id[id];
        self.account(name).dropped.insert(index);
        self.count("dropped");
    }

    pub(super) fn note_acknowledged(
        &mut self,
        disk: DiskId,
        name: &str,
        (identity, claim): Tenure,
        id: &TxId,
        now: Micros,
    ) {
        let index = self.by_id[id];
        self.account(name).record(identity).acknowledged.entry(index).or_insert(Confirmation {
            at: now,
            disk,
            claim,
        });
    }

    /// Whether every cursor has acknowledged a transaction so long ago that its other keepers should know.
    pub(super) fn is_long_acknowledged(&self, index: usize, now: Micros) -> bool {
        self.accounts.values().all(|account| {
            let acknowledged =
                account.identities.values().next_back().and_then(|it| it.acknowledged.get(&index));
            acknowledged.is_some_and(|it| it.at + CRASH_REPEATS < now)
        })
    }

    pub(super) fn note_take_over(&mut self, now: Micros) {
        self.count("requests with takeOver");
        if matches!(self.crashes[..], [.., first, _] if now < first + CRASHES_IN_A_ROW) {
            self.forced_takeovers.push(now);
        }
    }

    pub(super) fn note_crash(&mut self, now: Micros) {
        self.crashes.push(now);
    }

    /// A keeper gives an event to a worker.
    pub(super) fn check_event(
        &mut self,
        disk: &Disk,
        name: &str,
        tenure: Tenure,
        event: &Event,
        now: Micros,
    ) {
        let keeper = disk.id.keeper;
        match event {
            Event::Transaction { stored, .. } => {
                let index = self.by_id[&stored.envelope.id()];
                if disk.is_erased(PRIVATE_ID, &stored.envelope.id()) {
                    self.violate(
                        "erasuresApply",
                        now,
                        &format!("keeper {keeper} delivers the erased transaction {index}"),
                    );
                }
                self.check_delivery(keeper, name, tenure, index, now);
            }
            Event::Gap(_, cause) => {
                self.count(if *cause == GapCause::OtherFilter {
                    "gaps after another filter"
                } else {
                    "gaps after retention"
                });
                if self.mix.is_lossless() {
                    self.violate(
                        "noFalseGaps",
                        now,
                        &format!("keeper {keeper} reports {event:?} for {name}"),
                    );
                }
            }
            Event::Erasure(_) => self.count("deliveries of erasures"),
            Event::OriginGap(_) | Event::CaughtUp(_) => {}
        }
    }

    fn check_delivery(
        &mut self,
        keeper: usize,
        name: &str,
        (identity, claim): Tenure,
        index: usize,
        now: Micros,
    ) {
        self.count("deliveries");
        let account = &self.accounts[name];
        let record = &account.identities[&identity];
        let Some(&Confirmation { at, disk, claim: earlier }) =
            record.acknowledged.get(&index).filter(|_| !account.retried.contains(&index))
        else {
            return;
        };
        let have_crossed =
            earlier != claim && record.claims[&earlier].abs_diff(record.claims[&claim]) < CLAIMS_CROSS;
        if matches!(self.mix.faults, Faults::All | Faults::Isolation) || self.mix.backlog.exceeds_bounds() {
            self.count("repeats with partitions or beyond the bounds");
        } else if self.crashes.iter().any(|crash| (at..=at + CRASH_REPEATS).contains(crash)) {
            self.count("repeats of the second before a crash");
        } else if self.removals.get(&(disk, index)).is_some_and(|removal| *removal <= at + CRASH_REPEATS) {
            self.count("repeats of what retention removed before the export");
        } else if !self.mix.is_member(disk.keeper)
            && earlier != claim
            && record.claims[&claim] <= at + CRASH_REPEATS
            && self.mix.filter_changes != FilterChanges::Never
        {
            self.count("repeats after a member took over for a new filter");
        } else if self.forced_takeovers.iter().any(|forced| forced.abs_diff(at) <= CRASH_REPEATS) {
            self.count("repeats after a worker took over");
        } else if have_crossed {
            self.count("repeats after claims that crossed");
        } else {
            let at = at as f64 / 1e6;
            let crashes = &self.crashes;
            let detail = format!(
                "keeper {keeper} delivers transaction {index} of {name}, acknowledged at {at:.3} s; crashes at {crashes:?} µs"
            );
            self.violate("repeatsAreBounded", now, &detail);
        }
    }

    /// A disk has applied a write to what was `old_cursor` and `old_replica`. If all other keepers vanished
    /// now, it must skip nothing.
    pub(super) fn check_write(
        &mut self,
        disk: &Disk,
        name: &str,
        old_cursor: Option<StoredCursor>,
        old_replica: Option<&CursorReplica>,
        now: Micros,
    ) {
        let changed =
            disk.replica(name).filter(|new| old_replica.is_none_or(|old| !std::ptr::eq(old, new.as_ref())));
        if changed.is_some() {
            self.last_update = now;
        }
        let Some(tenure @ (identity, _)) = disk.tenure(name) else { return };
        let old_state =
            old_cursor.filter(|old| old.created_at == disk.cursors[name].created_at).map(|old| old.state);
        if old_state.is_none() {
            self.note_creation(disk, name, identity);
        }
        self.note_claim(disk, name, tenure, now);
        let mut skipped = self.find_skipped_position(disk, name, identity, &old_state.unwrap_or_default());
        if let Some(replica) = changed {
            let old = old_replica.filter(|old| old.identity == replica.identity);
            skipped = skipped.or(self.find_skipped_in_replica(name, identity, &replica, old));
        }
        if let Some(what) = skipped {
            let keeper = disk.id.keeper;
            let detail =
                format!("keeper {keeper} has stored {what} as done for {name}, but no worker has got it");
            self.violate("progressIsTrue", now, &detail);
        }
    }

    /// A client creates or moves a cursor on this disk. The cursor does not want what retention has removed
    /// there. Nor does it want what the disk never had, if that is older than all that it holds, and either
    /// older than a removed transaction or long overdue.
    pub(super) fn note_start(&mut self, disk: &Disk, name: &str, identity: CursorIdentity, now: WallTime) {
        let removed = disk.log.within((1, disk.log.head)).iter().take_while(|entry| !entry.is_held());
        let overdue = WallTime::from_unix_ms(now.as_unix_ms() - PUBLISHED_AHEAD_MS_MAX);
        let expired = removed.map(|entry| entry.transaction.header().published).fold(overdue, WallTime::max);
        let early = self.published.iter().filter(|it| match (disk.log.find(&it.id()), it.header()) {
            (Some(entry), _) => !entry.is_held(),
            (None, Header { published, private, .. }) => {
                *published <= expired && *published < disk.log.find_oldest(*private)
            }
        });
        let early: Vec<usize> = early.map(|it| it.index).collect();
        self.account(name).record(identity).before_earliest.extend(early);
    }

    fn note_creation(&mut self, disk: &Disk, name: &str, identity: CursorIdentity) {
        let is_latest = self.mix.cursors.iter().any(|cursor| cursor.name == name && cursor.from_latest);
        let may_leave_out = is_latest || self.mix.has_moves && identity.life > 0;
        let started_ms = disk.replica(name).map_or(u64::MAX, |replica| replica.identity.started_unix_ms);
        let first = if may_leave_out && started_ms > 0 { self.published.len() } else { 0 };
        let record = self.account(name).record(identity);
        record.start.from.get_or_insert(first);
        record.start.disks.insert(disk.id);
        let passed = disk.log.within((1, disk.cursors[name].state.position)).iter();
        if !fails_over(name) {
            let removed = passed.clone().filter(|entry| !entry.is_held());
            record.before_earliest.extend(removed.map(|entry| entry.transaction.index));
        }
        let early = passed.filter(|entry| may_leave_out && entry.received.as_unix_ms() <= started_ms);
        record.left_out.extend(early.map(|entry| entry.transaction.index));
    }

    fn note_claim(&mut self, disk: &Disk, name: &str, tenure @ (identity, claim): Tenure, now: Micros) {
        let account = self.accounts.get_mut(name).expect("a cursor of the mix");
        let cursor = &disk.cursors[name];
        account.record(identity).claims.entry(claim).or_insert(now);
        let has_filter =
            !fails_over(name) || disk.replica(name).is_some_and(|replica| replica.filter.is_some());
        let Some(filter) = cursor.filter.as_ref().filter(|_| has_filter) else { return };
        let demand = account.filters.entry((tenure, RegisterSet::decode(filter))).or_default();
        // A keeper with a new disk can repeat a claim, which does not revive the demand that was lost with
        // the old disks.
        if demand.disks.is_subset(&self.lost_disks) {
            demand.from = None;
            demand.disks.clear();
        }
        // The filter with which a cursor is created has none before it.
        if demand.disks.is_empty() && cursor.created_at == now {
            demand.from = Some(0);
        }
        demand.disks.insert(disk.id);
    }

    /// Whether a keeper with this replica may pass a transaction now. If only a filter allows that, the end
    /// of the history decides.
    fn admit_passing(
        &mut self,
        name: &str,
        identity: CursorIdentity,
        replica: &CursorReplica,
        index: usize,
    ) -> bool {
        let account = &self.accounts[name];
        let transaction = &self.published[index];
        let record = &account.identities[&identity];
        if [&record.settled, &record.left_out, &record.before_earliest, &account.dropped, &self.erased]
            .iter()
            .any(|set| set.contains(&index))
            || replica.parked.get(&transaction.id()).is_some_and(|entry| entry.state != ParkedState::Gone)
        {
            return true;
        }
        let is_excluded = account.was_excluded(identity.life, transaction);
        self.account(name).record(identity).filtered.extend(is_excluded.then_some(index));
        is_excluded
    }

    fn find_skipped_position(
        &mut self,
        disk: &Disk,
        name: &str,
        identity: CursorIdentity,
        old: &CursorState,
    ) -> Option<String> {
        let StoredCursor { state, .. } = &disk.cursors[name];
        let replica = disk.replica(name).unwrap_or_default();
        let runs = [(1, state.position)].into_iter().chain(state.ahead.iter().copied());
        let changed = runs.filter(|run| old.ahead.binary_search(run).is_err());
        for entry in changed.flat_map(|run| old.lacks(run)).flat_map(|run| disk.log.within(run)) {
            let index = entry.transaction.index;
            if !self.admit_passing(name, identity, &replica, index) {
                return Some(format!("the position of transaction {index}"));
            }
        }
        None
    }

    fn find_skipped_in_replica(
        &mut self,
        name: &str,
        identity: CursorIdentity,
        replica: &CursorReplica,
        old: Option<&CursorReplica>,
    ) -> Option<String> {
        self.find_skipped_number(
            name,
            identity,
            replica,
            &replica.acknowledged,
            old.map(|old| &old.acknowledged),
        )
        .or_else(|| {
            self.find_skipped_number(name, identity, replica, &replica.missed, old.map(|old| &old.missed))
        })
        .or_else(|| self.find_skipped_parked(name, replica))
    }

    fn find_skipped_number(
        &mut self,
        name: &str,
        identity: CursorIdentity,
        replica: &CursorReplica,
        new: &AcknowledgedNumbers,
        old: Option<&AcknowledgedNumbers>,
    ) -> Option<String> {
        let mut old_streams = old.into_iter().flat_map(AcknowledgedNumbers::iter).peekable();
        for (stream, ranges) in new.iter().filter(|(it, _)| it.origin != START_TIMES_ORIGIN) {
            while old_streams.next_if(|(other, _)| *other < stream).is_some() {}
            let checked =
                old_streams.next_if(|(other, _)| *other == stream).map(|(_, it)| it).unwrap_or_default();
            let is_new = |number: &u64| {
                checked
                    .get(checked.partition_point(|(_, to)| to < number))
                    .is_none_or(|(from, _)| from > number)
            };
            let changed = ranges.iter().filter(|range| checked.binary_search(range).is_err());
            for number in changed.flat_map(|(from, to)| *from..=*to).filter(is_new) {
                let index = self.by_number.get(stream).and_then(|numbers| numbers.get(&number)).copied();
                if !index.is_some_and(|index| self.admit_passing(name, identity, replica, index)) {
                    return Some(format!("number {number} of {stream:?}"));
                }
            }
        }
        None
    }

    fn find_skipped_parked(&self, name: &str, replica: &CursorReplica) -> Option<String> {
        let account = &self.accounts[name];
        let is_done = |index: &usize| {
            let settled = account.identities.values().map(|record| &record.settled);
            settled.chain([&account.dropped, &self.erased]).any(|set| set.contains(index))
        };
        let unlisted = replica.parked.iter().filter(|(_, entry)| entry.state == ParkedState::Gone);
        unlisted
            .map(|(id, _)| self.by_id[id])
            .find(|index| !is_done(index))
            .map(|index| format!("parked transaction {index}"))
    }

    pub(super) fn check_frame(&mut self, to: usize, message: &ExchangeMessage, frame: &[u8], now: Micros) {
        self.count("messages");
        if frame.len() > FRAME_BYTES_MAX {
            self.violate("framesFit", now, &format!("a frame has {} bytes", frame.len()));
        }
        if message.updates.is_empty() {
            return;
        }
        self.last_update = now;
        if !message.is_complete {
            self.count("full messages");
        }
        if self.mix.is_member(to) {
            return;
        }
        self.count("updates to a non-member");
        let has =
            |part: &[u8]| frame.windows(part.len()).any(|window| window[0] == part[0] && window == part);
        let mut parked = message.updates.iter().flat_map(|(_, update)| update.parked.iter());
        let has_private_id = parked.any(|(id, _)| self.find(id).header().private.is_some());
        if has_private_id || has(&PRIVATE_ID.0) || has(PRIVATE_NAME.as_bytes()) {
            self.violate(
                "onlyMembersLearn",
                now,
                &format!("a frame to keeper {to} names the private register"),
            );
        }
    }

    /// What a cursor that is served from this disk still owes its subscribers, with the property that demands
    /// it.
    pub(super) fn find_outstanding(&self, disk: &Disk, name: &str) -> Option<(&'static str, String)> {
        let (identity, _) = disk.tenure(name).expect("the server has the cursor");
        let account = &self.accounts[name];
        let replica = disk.replica(name).unwrap_or_default();
        let is_open = |transaction: &&Rc<Transaction>| {
            let id = transaction.id();
            let is_private = transaction.header().private.is_some();
            let is_usable =
                |it: &DiskId| !self.lost_disks.contains(it) && (!is_private || self.mix.is_member(it.keeper));
            let stays_listed = replica.parked.get(&id).is_some_and(|entry| match entry.state {
                ParkedState::Parked => true,
                ParkedState::Retrying => !disk.log.find(&id).is_none_or(LogEntry::is_held),
                ParkedState::Gone => false,
            });
            !stays_listed
                && !self.erased.contains(&transaction.index)
                && !account.is_closed(identity, transaction, is_usable)
        };
        if let Some(first) = self.published.iter().find(is_open) {
            let Transaction { index, .. } = &**first;
            return Some((
                "nothingSkipped",
                format!("{name} has not processed, parked or reported transaction {index}"),
            ));
        }
        let index = self.erased.difference(&account.erasures).next()?;
        Some(("erasuresApply", format!("no worker of {name} has got the erasure of transaction {index}")))
    }
}
