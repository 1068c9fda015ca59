//! Faults and actions that a scenario applies to machines besides start and stop: disk faults, malice, crash points, admin commands.

use std::sync::Arc;

use bytes::Bytes;
use sorcha_peer_core::event::Input;
use sorcha_peer_core::register::Declaration;
use sorcha_peer_core::types::{LinkId, TxId};

use crate::adversary::Adversary;
use crate::check::counts;
use crate::clique::Clique;
use crate::disk::Trouble;
use crate::injected_fault::InjectedFault;
use crate::network::partition::Partition;
use crate::peers::{Moment, Withholding};
use crate::property::Property;
use crate::seal;
use crate::trace::Mark;
use crate::world::World;

impl World {
    /// Sets or clears the faults of a peer's disk.
    pub fn set_trouble(&mut self, peer: usize, trouble: Trouble) {
        let Trouble { full, writes_fail, reads_fail, slowness } = trouble;
        let bits = u64::from(full) | u64::from(writes_fail) << 1 | u64::from(reads_fail) << 2 | slowness << 3;
        self.trace.add(self.now, Mark::Weather, peer, 0x3 | bits << 8);
        self.machines[peer].disk.trouble = trouble;
    }

    /// Backs up a peer's durable data.
    pub fn back_up(&mut self, peer: usize) {
        let disk = &mut self.machines[peer].disk;
        disk.backup = Some(Box::new(disk.store.clone()));
    }

    /// Crashes a peer and replaces its disk with the last backup or with an empty one.
    pub fn replace_disk(&mut self, peer: usize, by_backup: bool) {
        self.crash(peer, false);
        self.trace.add(self.now, Mark::Weather, peer, 0xa | u64::from(by_backup) << 8);
        let old = self.machines[peer].disk.replace(by_backup);
        let elsewhere =
            |id: &TxId| self.machines.iter().any(|other| counts(other) && other.disk.store.holds(id));
        let nowhere_else = old.transactions.into_keys().chain(old.set_aside.into_keys());
        let nowhere_else = nowhere_else.filter(|id| !elsewhere(id)).collect();
        if let Some(checker) = &mut self.checker {
            checker.on_other_disk(peer, &self.machines[peer].disk.store, nowhere_else);
        }
    }

    /// Cuts one peer off from all others.
    pub fn cut_off(&mut self, peer: usize) {
        let side = (0..self.machines.len()).map(|other| u8::from(other == peer)).collect();
        self.set_partition(Partition::new(side, false));
    }

    /// Puts a machine behind a NAT, before its peer is started.
    pub fn put_behind_nat(&mut self, peer: usize) {
        self.trace.add(self.now, Mark::Weather, peer, 6);
        self.machines[peer].behind_nat = true;
    }

    /// Moves a machine into another trust domain, before its peer is started.
    pub fn set_trust_domain(&mut self, peer: usize, domain: &str) {
        let machine = &mut self.machines[peer];
        machine.identity.uri = format!("spiffe://{domain}/sim/peer-{peer:05}");
        machine.id = machine.identity.peer();
        machine.certificate = seal::certificate(self.settings.seed, peer, &machine.identity.uri);
    }

    /// Signs a declaration as its signer, and hands it to a peer.
    pub fn declare(&mut self, peer: usize, declaration: Declaration) {
        let certificate = seal::certificate(self.settings.seed, peer, &declaration.signer);
        self.tell(
            peer,
            Input::Declare { token: 0, declaration: seal::declaration(declaration, &certificate) },
        );
    }

    /// Makes a peer receive transactions but relay none.
    pub fn let_withhold(&mut self, peer: usize, how: Withholding) {
        self.trace.add(self.now, Mark::Weather, peer, 7 + how as u64);
        self.machines[peer].withholds = Some(how);
    }

    /// Makes a peer a member of a malicious clique. Call before it is started.
    pub fn let_conspire(&mut self, peer: usize, clique: &Arc<Clique>) {
        self.let_withhold(peer, Withholding::Silent);
        self.machines[peer].clique = Some(clique.clone());
    }

    /// Makes a peer malicious, before it is started.
    pub fn corrupt(&mut self, peer: usize, adversary: Adversary) {
        self.trace.add(self.now, Mark::Weather, peer, 11);
        self.machines[peer].adversary = Some(adversary);
    }

    /// Makes a running peer crash when it next reaches this moment.
    pub fn set_trap(&mut self, peer: usize, moment: Moment) {
        if self.machines[peer].runs() {
            self.machines[peer].trap = Some(moment);
        }
    }

    /// Crashes the peer if its trap is set for this moment. Returns whether it crashed.
    pub(crate) fn springs(&mut self, peer: usize, moment: Moment) -> bool {
        let springs = self.machines[peer].trap == Some(moment);
        if springs {
            self.machines[peer].trap = None;
            self.trapped += 1;
            self.crash(peer, false);
        }
        springs
    }

    pub(crate) fn note_last_events(&mut self) {
        let Some(checker) = &self.checker else { return };
        for violation in &checker.violations[self.last_events.len()..] {
            self.last_events.push(self.trace.last_events(&violation.peers));
        }
    }

    /// Sets how far a wall clock is ahead, ms.
    pub fn set_wall_ahead(&mut self, peer: usize, ahead_ms: i64) {
        self.trace.add(self.now, Mark::Weather, peer, 5);
        self.machines[peer].wall_ahead_ms = ahead_ms;
    }

    /// Simulates the boot of a machine without a hardware clock: its wall clock is `ahead_ms` ahead of the simulation's.
    pub fn switch_on(&mut self, peer: usize, ahead_ms: i64) {
        self.set_wall_ahead(peer, ahead_ms);
        self.machines[peer].is_steady = false;
    }

    /// Hands an input to a peer, as its operator or its driver would.
    pub fn tell(&mut self, peer: usize, input: Input) {
        self.trace.add(self.now, Mark::Weather, peer, 12);
        self.handle(peer, input);
    }

    /// Whether a peer reports that its drain is complete.
    pub fn has_drained(&self, peer: usize) -> bool {
        let drain = self.machines[peer].core.as_ref().and_then(|core| core.status().drain);
        let at_once = self.settings.injected == Some(InjectedFault::DrainDoneAtOnce);
        drain.is_some_and(|drain| drain.drained || at_once)
    }

    /// Checks the properties that must hold at all times, see [`crate::check::Checker::watch`].
    pub fn watch(&mut self) {
        if let Some(checker) = &mut self.checker {
            checker.watch(self.now, &self.machines, &self.network);
        }
    }

    /// Records a violation that the scenario found.
    pub fn violated(&mut self, property: Property, peers: &[usize], detail: String) {
        if let Some(checker) = &mut self.checker {
            checker.violated(self.now, property, peers, detail);
        }
    }

    /// Delivers garbage bytes to a peer: as a bad frame, or as a frame if they happen to decode.
    pub(crate) fn garbage(&mut self, peer: usize, link: LinkId, bytes: Bytes) {
        let length = bytes.len() as u32;
        let input = match sorcha_peer_wire::decode_frame(bytes) {
            Ok(frame) => Input::Frame { link, frame, bytes: length },
            Err(error) => Input::BadFrame { link, error: error.to_string() },
        };
        self.handle(peer, input);
    }
}
