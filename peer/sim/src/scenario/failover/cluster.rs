//! Starts and stops the peers of the failover simulation, delivers transactions and erasures to each of them
//! in a different order, and runs their retention. These peers are called *keepers*, because each keeps a
//! copy of the subscribers' progress.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use sorcha_peer_core::delivery::StoredErasure;
use sorcha_peer_cursors::{Input, StoreView, fails_over};

use super::disk::Disk;
use super::environment::Environment;
use super::executor::{MS, SECOND};
use super::filters::RegisterSet;
use super::mix::{Faults, LOCAL_KEEPER, Retention};
use super::origins::PRIVATE_ID;
use super::process::Process;
use crate::queue::Micros;

/// How long a peer that stops waits for its hand-over.
const HAND_OVER_MAX: Micros = 2 * SECOND;
/// How long each step of a recovery may take: more than a feed waits for a missing number during
/// reconciliation.
pub(super) const RECOVERY_MAX: Micros = 180 * SECOND;

pub(super) struct Cluster {
    pub(super) environment: Rc<Environment>,
    disks: RefCell<Vec<Rc<RefCell<Disk>>>>,
    processes: RefCell<Vec<Option<Rc<Process>>>>,
}

impl Cluster {
    pub(super) fn new(environment: Rc<Environment>) -> Self {
        let keepers = environment.mix.keepers;
        let disks =
            (0..keepers).map(|index| Rc::new(RefCell::new(Disk::new(&environment.mix, index, 0)))).collect();
        Self { environment, disks: RefCell::new(disks), processes: RefCell::new(vec![None; keepers]) }
    }

    pub(super) fn process(&self, index: usize) -> Option<Rc<Process>> {
        self.processes.borrow()[index].clone()
    }

    pub(super) fn running(&self) -> Vec<Rc<Process>> {
        self.processes.borrow().iter().flatten().cloned().collect()
    }

    /// The running keeper that has made the last claim of a cursor.
    pub(super) fn server(&self, name: &str) -> Option<Rc<Process>> {
        self.running().into_iter().find(|process| process.has_claimed(name))
    }

    /// Does nothing if the keeper runs.
    pub(super) fn start(&self, index: usize) {
        if self.process(index).is_none() {
            let process = Process::start(&self.environment, index, Rc::clone(&self.disks.borrow()[index]));
            self.processes.borrow_mut()[index] = Some(Rc::clone(&process));
            self.environment.executor.spawn(maintain_log(process));
        }
    }

    pub(super) fn kill(&self, index: usize) {
        if let Some(process) = self.processes.borrow_mut()[index].take() {
            process.kill();
        }
    }

    pub(super) fn wipe(&self, index: usize) {
        self.kill(index);
        let new = Rc::new(RefCell::new(Disk::new(&self.environment.mix, index, self.environment.now())));
        let old = std::mem::replace(&mut self.disks.borrow_mut()[index], new);
        self.environment.checker().lost_disks.insert(old.borrow().id);
    }

    /// Has a keeper hand its cursors over. Returns it if it still runs then.
    pub(super) async fn hand_over(&self, index: usize) -> Option<Rc<Process>> {
        let process = self.process(index)?;
        let until = self.environment.now() + HAND_OVER_MAX;
        process.has_handed_over.set(false);
        process.handle(Input::HandOver);
        while !process.has_handed_over.get() && self.environment.now() < until {
            self.environment.executor.sleep(10 * MS).await;
        }
        self.environment.pause(0..300 * MS).await;
        process.is_running.get().then_some(process)
    }

    /// Stops a keeper after its hand-over.
    pub(super) async fn stop(&self, index: usize) {
        if self.hand_over(index).await.is_some() {
            self.kill(index);
        }
    }

    /// Waits until all running keepers serve and have had a second to say so, as a rollout waits for its
    /// pods.
    pub(super) async fn await_serving(&self) {
        let environment = &self.environment;
        let until = environment.now() + RECOVERY_MAX;
        while !self.running().iter().all(|process| process.service.borrow().has_started()) {
            if environment.now() > until {
                return environment.violate("oneServer", "a keeper does not begin to serve");
            }
            environment.executor.sleep(100 * MS).await;
        }
        environment.executor.sleep(SECOND).await;
    }

    /// The server of a cursor, if all its keepers have stored that claim. The checker is told of such an
    /// agreement.
    pub(super) fn find_agreed_server(&self, name: &str) -> Option<Rc<Process>> {
        let server = self.server(name)?;
        let tenure = server.disk.borrow().tenure(name)?;
        let filter = server.disk.borrow().cursors[name].filter.clone()?;
        for (index, disk) in self.disks.borrow().iter().enumerate() {
            let disk = disk.borrow();
            let is_keeper = disk.incarnation > 0 && (fails_over(name) || index == LOCAL_KEEPER);
            // A keeper with a new disk can repeat the number of a claim.
            let has_other_filter = disk
                .replica(name)
                .is_some_and(|it| it.filter.as_ref().is_some_and(|own| own.encoded != filter));
            if is_keeper && (disk.tenure(name) != Some(tenure) || has_other_filter) {
                return None;
            }
        }
        let mut checker = self.environment.checker();
        let next = checker.published.len();
        checker.account(name).note_agreement(tenure, RegisterSet::decode(&filter), next);
        Some(server)
    }
}

/// Most transactions arrive at once, some seconds later, and a few only by reconciliation or after the faults
/// have ended.
async fn maintain_log(process: Rc<Process>) {
    let environment = &process.environment;
    let mut seen = 0;
    let mut under_way = BTreeMap::new();
    let is_member = environment.mix.is_member(process.index);
    while process.is_running.get() {
        let new = environment.checker().published[seen..].to_vec();
        seen += new.len();
        for transaction in new {
            let may_hold = transaction.header().private.is_none() || is_member;
            if may_hold && process.disk.borrow().log.find(&transaction.id()).is_none() {
                let delay_max = match environment.draw(0..100) {
                    0 if environment.mix.faults != Faults::Isolation => 60 * SECOND,
                    1..8 => 2 * SECOND,
                    _ => 100 * MS,
                };
                under_way.insert(
                    (environment.now() + environment.draw(0..delay_max), transaction.index),
                    transaction,
                );
            }
        }
        if environment.isolated.get() != Some(process.index) {
            let until = if environment.is_healed.get() { Micros::MAX } else { environment.now() };
            let mut has_grown = is_member && receive_erasure(&process);
            for (_, transaction) in under_way.extract_if(..(until, 0), |_, _| true) {
                process.disk.borrow_mut().log.append(transaction, process.now().wall, environment.now());
                has_grown = true;
            }
            if has_grown {
                process.handle(Input::LogGrew);
            }
        }
        apply_retention(&process);
        environment.pause(40 * MS..120 * MS).await;
    }
}

/// Returns whether an erasure has arrived.
fn receive_erasure(process: &Process) -> bool {
    let checker = process.environment.checker();
    let mut disk = process.disk.borrow_mut();
    if disk.erasures.len() == checker.erased.len() || process.environment.chance(0.7) {
        return false;
    }
    let missing = checker
        .erased
        .iter()
        .map(|index| &checker.published[*index])
        .find(|it| !disk.is_erased(PRIVATE_ID, &it.id()));
    disk.erasures
        .extend(missing.map(|it| StoredErasure { signed: it.to_erasure(), received: process.now().wall }));
    true
}

fn apply_retention(process: &Process) {
    let environment = &process.environment;
    let now = process.environment.now();
    let mut disk = process.disk.borrow_mut();
    while !environment.is_healed.get() {
        let is_due = match (&environment.mix.retention, disk.log.held()) {
            (Retention::Ages(ages), [oldest, ..]) => oldest.arrived_at + ages[process.index] <= now,
            (Retention::BehindCursors, [oldest, ..]) => {
                environment.checker().is_long_acknowledged(oldest.transaction.index, now)
            }
            _ => false,
        };
        if !is_due {
            return;
        }
        environment.checker().removals.insert((disk.id, disk.log.held()[0].transaction.index), now);
        let is_partial = disk.is_partial();
        disk.log.remove_oldest(now, is_partial);
        environment.count("transactions removed by retention");
    }
}
