//! The checker of the workers' cursors. It records what the simulated workers and administrators did with
//! each transaction, and checks the stored cursors, the deliveries and the messages against that record. It
//! shares no merging, numbering or routing logic with the code under test.
//!
//! A *cursor* is the workers' stored progress, and the peers that store it are its *keepers*. The keeper that
//! has made the last claim to serve it is its *server*.

mod account;
mod catalog;
mod progress;
mod repeats;
mod replicas;
mod tenure;
mod workers;

use std::collections::BTreeMap;
use std::sync::Arc;

use sorcha_peer_core::envelope::Envelope;
use sorcha_peer_core::erasure::SignedErasure;
use sorcha_peer_core::types::TxId;
use sorcha_peer_core::types::bounds::FRAME_BYTES_MAX;
use sorcha_peer_cursors::delivery::Run;
use sorcha_peer_cursors::failover::{Claim, ExchangeMessage, ParkedState};
use sorcha_peer_cursors::{CursorWrite, Event, GapCause, fails_over};

use self::account::{Account, Confirmation, FilterGap};
use self::catalog::Catalog;
use self::progress::{ProgressCheck, Snapshot};
pub use self::repeats::RepeatExcuses;
pub use self::tenure::{DiskId, Source, Tenure};
pub use self::workers::WorkerChecker;
use super::registers::Finding;
use crate::cursor_host::Duty;
use crate::disk::{Fate, Store};
use crate::peers::Machine;
use crate::property::Property;
use crate::queue::Micros;
use crate::register_set::RegisterSet;
use crate::worker_mix::{CursorMix, LOCAL_KEEPER, WorkerMix};

/// What a worker has settled once it has handled an event. Transactions are named by their order of signing.
#[derive(Debug)]
pub enum Receipt {
    Transaction {
        index: usize,
        signed_at: Micros,
    },
    /// A gap has reported that retention has removed these transactions.
    Removed(Vec<usize>),
    /// A gap has reported that the cursor has passed transactions under another filter.
    OtherFilter,
    /// The erasure with this mark.
    Erasure(u64),
    Nothing,
}

/// Watches the cursors of the workers during one run.
#[derive(Debug)]
pub struct CursorChecker {
    mix: WorkerMix,
    catalog: Catalog,
    /// By the name of the cursor.
    accounts: BTreeMap<String, Account>,
    /// For each keeper and cursor, what the keeper's disk had after its last commit.
    snapshots: Vec<BTreeMap<String, Snapshot>>,
    /// For each running keeper and cursor, the generation and the tenure of the last subscription.
    subscriptions: Vec<BTreeMap<String, (u64, Tenure)>>,
    /// What excuses a repeated delivery.
    pub repeats: RepeatExcuses,
    /// Watches the promises to named workers.
    pub workers: WorkerChecker,
    /// When a replica last changed, or a message with updates was sent.
    pub last_update: Micros,
    /// How often each thing has happened.
    pub counts: BTreeMap<&'static str, u64>,
}

impl CursorChecker {
    /// A checker for a run that has not begun.
    pub fn new(mix: WorkerMix) -> Self {
        Self {
            catalog: Catalog::default(),
            accounts: mix.cursors.iter().map(|cursor| (cursor.name.clone(), Account::default())).collect(),
            snapshots: vec![BTreeMap::new(); mix.keepers],
            subscriptions: vec![BTreeMap::new(); mix.keepers],
            repeats: RepeatExcuses::default(),
            workers: WorkerChecker::default(),
            last_update: 0,
            counts: BTreeMap::new(),
            mix,
        }
    }

    /// Adds one to a count.
    pub fn count(&mut self, what: &'static str) {
        *self.counts.entry(what).or_default() += 1;
    }

    /// A transaction exists from now on.
    pub fn on_signed(&mut self, at: Micros, envelope: &Arc<Envelope>) {
        self.catalog.add(at, envelope);
    }

    /// A peer has admitted an erasure.
    pub fn on_erasure(&mut self, signed: &SignedErasure) {
        self.catalog.add_erasure(signed);
    }

    /// Retention has removed these transactions at a peer.
    pub fn on_expired(&mut self, at: Micros, machine: &Machine, ids: &[TxId]) {
        for index in ids.iter().filter_map(|id| self.catalog.index_of(id)) {
            self.repeats.removals.insert((DiskId::of(machine), index), at);
        }
    }

    /// A peer is about to end. That counts as a crash unless it has begun to hand its cursors over.
    pub fn on_stop(&mut self, at: Micros, machine: &Machine) {
        let Some(subscriptions) = self.subscriptions.get_mut(machine.number) else { return };
        subscriptions.clear();
        if machine.cursors.as_ref().is_some_and(|host| host.duty == Duty::Serving) {
            self.repeats.crashes.push(at);
            self.workers.note_crash(at);
        }
    }

    /// A machine has got another disk.
    pub fn on_other_disk(&mut self, at: Micros, machine: &Machine) {
        if machine.number == LOCAL_KEEPER {
            for cursor in self.accounts.keys().filter(|cursor| !fails_over(cursor)) {
                self.workers.note_lost_cursor(at, cursor);
            }
        }
        let Some(snapshots) = self.snapshots.get_mut(machine.number) else { return };
        *snapshots = self
            .accounts
            .keys()
            .map(|name| (name.clone(), Snapshot::of(&machine.disk.store, name)))
            .collect();
    }

    /// A peer hands a write of a cursor to its disk. A keeper's first claim means that a client creates or
    /// moves the cursor there.
    pub fn on_write(&mut self, at: Micros, keeper: &Machine, name: &str, write: &CursorWrite) {
        let CursorWrite::Change(change) = write else { return };
        let Some(account) = self.accounts.get_mut(name) else { return };
        let identity = change.update.identity;
        let is_known =
            Tenure::in_store(&keeper.disk.store, name).is_some_and(|known| known.identity == identity);
        if change.update.claim == Some(Claim { number: 1, server: keeper.id }) && !is_known {
            let mut check = ProgressCheck { mix: &self.mix, catalog: &self.catalog, account, keeper, name };
            check.note_start(identity, keeper.now(at).wall);
        }
    }

    /// A peer's disk has committed a group of writes. Checks that no cursor has passed too much.
    pub fn check_commit(&mut self, at: Micros, peer: usize, machines: &[Machine]) -> Option<Finding> {
        let keeper = &machines[peer];
        let store = &keeper.disk.store;
        let snapshots = self.snapshots.get_mut(peer)?;
        for ((disk, index), arrival) in &mut self.repeats.late_arrivals {
            if arrival.is_none() && *disk == DiskId::of(keeper) && store.holds(&self.catalog.id(*index)) {
                *arrival = Some(at);
            }
        }
        let mut finding = None;
        let mut has_changed = false;
        for (name, account) in &mut self.accounts {
            let before = snapshots.entry(name.clone()).or_default();
            if before.is_current(store, name) {
                continue;
            }
            has_changed = true;
            if !before.has_same_replica(store, name) {
                self.last_update = at;
            }
            let mut check = ProgressCheck { mix: &self.mix, catalog: &self.catalog, account, keeper, name };
            if let Some(what) = check.check_commit(at, before) {
                let detail =
                    format!("keeper {peer} has stored {what} as done for {name}, but no worker has got it");
                finding = Some((Property::ProgressIsTrue, vec![peer], detail));
            }
            *before = Snapshot::of(store, name);
        }
        if has_changed {
            self.note_agreements(machines);
        }
        finding
    }

    /// A subscription may have begun at a peer. Its tenure is the one that the disk has now.
    pub fn on_subscription(&mut self, at: Micros, peer: usize, machines: &[Machine]) {
        let keeper = &machines[peer];
        let Some(subscriptions) = self.subscriptions.get_mut(peer) else { return };
        let Some(host) = &keeper.cursors else { return };
        let storage = keeper.cursor_storage(at);
        for name in self.accounts.keys() {
            let generation = host.service.status(name, storage.now.time, &storage).generation;
            if generation > subscriptions.get(name).map_or(0, |(known, _)| *known)
                && let Some(tenure) = Tenure::in_store(&keeper.disk.store, name)
            {
                subscriptions.insert(name.clone(), (generation, tenure));
            }
        }
        self.note_agreements(machines);
    }

    /// The subscription of a cursor that a keeper serves now, to a worker that has asked for these registers.
    pub fn source(&self, keeper: &Machine, name: &str, registers: RegisterSet) -> Source {
        let tenure = self.subscriptions[keeper.number].get(name).map_or_default(|(_, tenure)| *tenure);
        Source { disk: DiskId::of(keeper), tenure, registers }
    }

    /// What a worker settles by handling an event that comes from this store now.
    pub fn receipt_for(&self, event: &Event, store: &Store) -> Receipt {
        match event {
            Event::Transaction { stored, .. } => match self.catalog.index_of(&stored.envelope.id()) {
                Some(index) => Receipt::Transaction { index, signed_at: self.catalog.signed_at(index) },
                None => Receipt::Nothing,
            },
            Event::Gap(_, GapCause::OtherFilter) => Receipt::OtherFilter,
            Event::Gap(run, _) => Receipt::Removed(self.catalog.indices(store.log.removed_within(*run))),
            Event::Erasure(stored) => Receipt::Erasure(stored.signed.mark()),
            // Missing numbers must still be delivered when they arrive.
            Event::OriginGap(_) | Event::CaughtUp(_) => Receipt::Nothing,
        }
    }

    /// Checks an event that a keeper with this store gives to a worker.
    pub fn check_event(
        &mut self,
        at: Micros,
        name: &str,
        source: &Source,
        event: &Event,
        store: &Store,
    ) -> Option<Finding> {
        let keeper = source.disk.keeper;
        let (property, detail) = match event {
            Event::Transaction { stored, .. } => {
                self.count("deliveries");
                let id = stored.envelope.id();
                let index = self.catalog.index_of(&id)?;
                if stored
                    .envelope
                    .header()
                    .private
                    .is_some_and(|register| store.erasures.names(register, &id))
                {
                    (
                        Property::ErasuresApply,
                        format!("keeper {keeper} delivers the erased transaction {index}"),
                    )
                } else {
                    (Property::RepeatsAreBounded, self.find_wrong_repeat(at, name, source, index)?)
                }
            }
            Event::Gap(run, GapCause::Removed)
                if self.is_expired_retry(name, source, *run, store)
                    || self.are_expired_suspects(name, source, *run, store)
                    || self.has_expired_under_other_filter(name, source, *run, store) =>
            {
                self.count("gaps after retention");
                return None;
            }
            Event::Gap(_, cause) => {
                let is_of_filter = *cause == GapCause::OtherFilter;
                self.count(if is_of_filter { "gaps after another filter" } else { "gaps after retention" });
                let detail = || format!("keeper {keeper} reports {event:?} for {name}");
                // Only keepers that have created a cursor independently pass what another filter selects.
                let creations = self.accounts[name].creations.get(&source.tenure.identity.life);
                let is_false =
                    self.mix.is_lossless() || is_of_filter && creations.is_none_or(|count| *count < 2);
                (Property::NoFalseGaps, is_false.then(detail)?)
            }
            Event::Erasure(_) => {
                self.count("deliveries of erasures");
                return None;
            }
            Event::OriginGap(_) | Event::CaughtUp(_) => return None,
        };
        Some((property, vec![keeper], detail))
    }

    /// Whether a gap is exactly one parked transaction that an administrator has retried, and that retention
    /// has removed before a worker acknowledged it. This can happen even if the workers do not lag.
    fn is_expired_retry(&self, name: &str, source: &Source, (from, to): Run, store: &Store) -> bool {
        let account = &self.accounts[name];
        let Some(record) = account.identities.get(&source.tenure.identity) else { return false };
        let removed = self.catalog.indices(store.log.removed_within((from, to)));
        let replica = store.cursors.replica(name).unwrap_or_default();
        // A retry at another keeper can win against the success of an earlier retry.
        let is_retrying = |index: usize| {
            replica.parked.present().any(|(id, entry)| {
                entry.state == ParkedState::Retrying && self.catalog.index_of(id) == Some(index)
            })
        };
        let is_owed = |index: &usize| {
            account.retried.contains(index)
                && (!record.acknowledged.contains_key(index) || is_retrying(*index))
        };
        from == to && removed.first().is_some_and(is_owed)
    }

    /// Whether a gap consists of suspects that were neither acknowledged, parked nor dropped. Workers run
    /// them one at a time, so those of a large batch can outlast the retention.
    fn are_expired_suspects(&self, name: &str, source: &Source, (from, to): Run, store: &Store) -> bool {
        let account = &self.accounts[name];
        let Some(record) = account.identities.get(&source.tenure.identity) else { return false };
        let replica = store.cursors.replica(name).unwrap_or_default();
        let is_owed = |index: &usize| {
            account.suspects.contains(index)
                && !record.acknowledged.contains_key(index)
                && !account.dropped.contains(index)
                && !replica.parked.present().any(|(id, _)| self.catalog.index_of(id) == Some(*index))
        };
        let removed = self.catalog.indices(store.log.removed_within((from, to)));
        removed.len() as u64 == to - from + 1 && removed.iter().all(is_owed)
    }

    /// Whether retention has removed, in a gap or after it, a transaction that the workers ask for now and
    /// that another filter has excluded. This too can happen although the workers do not lag.
    fn has_expired_under_other_filter(
        &self,
        name: &str,
        source: &Source,
        (from, _): Run,
        store: &Store,
    ) -> bool {
        let account = &self.accounts[name];
        let identity = source.tenure.identity;
        let Some(record) = account.identities.get(&identity) else { return false };
        let is_owed = |index: &usize| {
            let register = &self.catalog.header(*index).register;
            source.registers.contains(register)
                && account.was_excluded(identity.life, register)
                && !record.acknowledged.contains_key(index)
                && !record.left_out.contains(index)
                && !record.before_earliest.contains(index)
        };
        self.catalog.indices(store.log.removed_within((from, store.log.head()))).iter().any(is_owed)
    }

    /// Describes a delivery if it repeats an acknowledged transaction without an excuse.
    fn find_wrong_repeat(&mut self, at: Micros, name: &str, source: &Source, index: usize) -> Option<String> {
        let account = &self.accounts[name];
        let record = &account.identities[&source.tenure.identity];
        let confirmation = record.acknowledged.get(&index).filter(|_| !account.retried.contains(&index))?;
        if let Some(excuse) = self.repeats.find_excuse(&self.mix, record, index, source.tenure.claim) {
            self.count(excuse);
            return None;
        }
        Some(format!(
            "keeper {} delivers transaction {index} of {name}, which keeper {} confirmed {:.3} s ago; \
             crashes at {:?} µs",
            source.disk.keeper,
            confirmation.disk.keeper,
            (at - confirmation.at) as f64 / 1e6,
            self.repeats.crashes
        ))
    }

    /// A worker has handled an event.
    pub fn note_handled(&mut self, name: &str, source: &Source, receipt: &Receipt) {
        let account = self.accounts.get_mut(name).expect("a cursor of the mix");
        let Source { tenure: Tenure { identity, .. }, registers, .. } = *source;
        match receipt {
            Receipt::Transaction { index, .. } => account.record(identity).settled.extend([*index]),
            Receipt::Removed(indices) => {
                let is_selected = |index: &&usize| registers.contains(&self.catalog.header(**index).register);
                account.record(identity).settled.extend(indices.iter().filter(is_selected));
            }
            Receipt::OtherFilter => {
                account.filter_gaps.push(FilterGap { life: identity.life, registers, end: None });
            }
            Receipt::Erasure(mark) => account.erasures.extend([*mark]),
            Receipt::Nothing => {}
        }
    }

    /// A keeper has confirmed a worker's acknowledgement. A batch that was resumed under a narrower filter
    /// acknowledges only what that filter selects.
    pub fn note_acknowledged(
        &mut self,
        at: Micros,
        name: &str,
        source: &Source,
        receipt: &Receipt,
        store: &Store,
    ) {
        if let Receipt::Transaction { index, .. } = receipt
            && source.registers.contains(&self.catalog.header(*index).register)
        {
            if !store.holds(&self.catalog.id(*index)) {
                self.repeats.late_arrivals.entry((source.disk, *index)).or_default();
            }
            let confirmation = Confirmation { at, disk: source.disk, claim: source.tenure.claim };
            self.account(name)
                .record(source.tenure.identity)
                .acknowledged
                .entry(*index)
                .or_insert(confirmation);
        }
    }

    /// An administrator drops a failing or parked transaction.
    pub fn note_dropped(&mut self, name: &str, id: &TxId) {
        let index = self.catalog.index_of(id);
        self.account(name).dropped.extend(index);
    }

    /// An administrator has a parked transaction delivered again.
    pub fn note_retried(&mut self, name: &str, id: &TxId) {
        let index = self.catalog.index_of(id);
        self.account(name).retried.extend(index);
    }

    /// A named worker stops renewing the lease of a transaction.
    pub fn note_suspect(&mut self, name: &str, id: &TxId) {
        let index = self.catalog.index_of(id);
        self.account(name).suspects.extend(index);
    }

    /// A keeper reports that the clocks have chosen between two starts of a cursor.
    pub fn note_created_twice(&mut self, name: &str) {
        self.account(name).is_start_reported = true;
    }

    fn account(&mut self, name: &str) -> &mut Account {
        self.accounts.get_mut(name).expect("a cursor of the mix")
    }

    /// Checks a message from one keeper to another. `frame` is its encoding.
    pub fn check_message(
        &mut self,
        at: Micros,
        [from, to]: [usize; 2],
        message: &ExchangeMessage,
        frame: &[u8],
        machines: &[Machine],
    ) -> Option<Finding> {
        self.count("messages");
        if frame.len() > FRAME_BYTES_MAX {
            return Some((
                Property::FramesFit,
                vec![from],
                format!("keeper {from} sends {} bytes", frame.len()),
            ));
        }
        if message.updates.is_empty() {
            return None;
        }
        self.last_update = at;
        if !message.is_complete {
            self.count("full messages");
        }
        if self.mix.is_outsider(to) {
            self.count("updates to a non-member");
        }
        let register_of = |id: &TxId| self.catalog.header(self.catalog.index_of(id)?).private;
        replicas::find_leak([from, to], message, frame, machines, register_of)
    }

    /// Whether the workers of a cursor have processed a transaction.
    pub fn has_processed(&self, name: &str, id: &TxId) -> bool {
        let mut records = self.accounts[name].identities.values();
        self.catalog.index_of(id).is_some_and(|index| records.any(|record| record.settled.contains(&index)))
    }

    /// The running keeper that has made the last claim of a cursor, as far as its own disk knows.
    pub fn find_server(&self, name: &str, machines: &[Machine]) -> Option<usize> {
        (0..self.mix.keepers).find(|keeper| {
            let stored = Tenure::in_store(&machines[*keeper].disk.store, name);
            self.subscriptions[*keeper].get(name).is_some_and(|(_, tenure)| stored == Some(*tenure))
        })
    }

    /// The server of a cursor with its tenure and its filter, if all keepers have stored that claim.
    fn find_agreement(&self, name: &str, machines: &[Machine]) -> Option<(usize, Tenure, RegisterSet)> {
        let server = self.find_server(name, machines)?;
        let store = &machines[server].disk.store;
        let tenure = Tenure::in_store(store, name)?;
        let filter = store.cursors.get(name)?.filter.as_ref()?;
        let disagrees = |keeper: &Machine| {
            let store = &keeper.disk.store;
            // A disk on which the peer has never run knows nothing.
            let is_keeper = store.log.head() > 0 && (fails_over(name) || keeper.number == LOCAL_KEEPER);
            // A keeper with a new disk can repeat the number of a claim.
            let own_filter = store.cursors.replicas().get(name).and_then(|replica| replica.filter.as_ref());
            let has_other_filter = own_filter.is_some_and(|own| own.encoded != *filter);
            is_keeper && (Tenure::in_store(store, name) != Some(tenure) || has_other_filter)
        };
        let is_agreed = !machines[..self.mix.keepers].iter().any(disagrees);
        is_agreed.then(|| (server, tenure, RegisterSet::decode(filter)))
    }

    /// Records from when on no keeper serves a cursor under an earlier filter.
    fn note_agreements(&mut self, machines: &[Machine]) {
        for cursor in &self.mix.cursors {
            if let Some((_, tenure, registers)) = self.find_agreement(&cursor.name, machines) {
                let account = self.accounts.get_mut(&cursor.name).expect("a cursor of the mix");
                account.note_agreement(tenure, registers, self.catalog.next_index());
            }
        }
    }

    /// The property that would be violated if the run ended now. Call it after the faults have ended and the
    /// stores have converged.
    pub fn find_unfinished(&self, machines: &[Machine]) -> Option<Finding> {
        self.mix.cursors.iter().find_map(|cursor| {
            let name = &cursor.name;
            let Some((server, tenure, registers)) = self.find_agreement(name, machines) else {
                let detail = format!("the keepers do not agree on the server of {name}");
                return Some((Property::OneServer, (0..self.mix.keepers).collect(), detail));
            };
            let (property, detail) = if registers != cursor.last_registers {
                (Property::OneServer, format!("the workers of {name} cannot change its filter"))
            } else if self.mix.is_outsider(server) {
                (
                    Property::OneServer,
                    format!("keeper {server} serves {name}, and lacks its private register"),
                )
            } else {
                self.find_outstanding(cursor, tenure, &machines[server].disk.store, machines)?
            };
            Some((property, vec![server], detail))
        })
    }

    /// What a cursor that is served from this store still owes its workers, with the property that demands
    /// it.
    fn find_outstanding(
        &self,
        cursor: &CursorMix,
        tenure: Tenure,
        store: &Store,
        machines: &[Machine],
    ) -> Option<(Property, String)> {
        let name = &cursor.name;
        let account = &self.accounts[name];
        let replica = store.cursors.replica(name).unwrap_or_default();
        let is_open = |index: &usize| {
            let id = self.catalog.id(*index);
            let header = self.catalog.header(*index);
            let is_usable = |disk: &DiskId| {
                let keeper = &machines[disk.keeper];
                disk.exists(machines) && header.private.is_none_or(|id| keeper.counts_as_member(keeper, &id))
            };
            let stays_listed = replica.parked.get(&id).is_some_and(|entry| match entry.state {
                ParkedState::Parked => true,
                ParkedState::Retrying => !store.holds(&id),
                ParkedState::Gone => false,
            });
            cursor.last_registers.contains(&header.register)
                && !stays_listed
                && !self.catalog.erased.contains(index)
                && !account.is_closed(tenure.identity, *index, &header.register, is_usable)
        };
        let record = &account.identities[&tenure.identity];
        let arrived = store.log.entries().iter().filter(|entry| {
            let index = self.catalog.index_of(&entry.id());
            entry.fate != Fate::Vacated && index.is_none_or(|index| !record.is_early_copy(index, entry))
        });
        if let Some(index) = self.catalog.indices(arrived).into_iter().find(is_open) {
            let detail = format!("{name} has not processed, parked or reported transaction {index}");
            return Some((Property::NothingSkipped, detail));
        }
        let mut wanted =
            store.erasures.all().filter(|signed| cursor.last_registers.contains(&signed.erasure.name));
        let missed = wanted.find(|signed| !account.erasures.contains(&signed.mark()))?;
        Some((
            Property::ErasuresApply,
            format!("no worker of {name} has got an erasure in {}", missed.erasure.name),
        ))
    }

    /// Finds a keeper whose replica of a cursor differs from that of the cursor's server.
    pub fn find_other_replica(&self, name: &str, machines: &[Machine]) -> Option<Finding> {
        replicas::find_difference(&self.mix, name, self.find_server(name, machines)?, machines)
    }
}
