//! The data of a simulated world, which scenarios read and the other files of this folder change, and the
//! scheduling of events.

use sorcha_peer_core::event::Input;
use sorcha_peer_core::peer::Peer;

use super::events::{Happening, LifeEvent};
use super::settings::Settings;
use super::sockets::Sockets;
use crate::acquaintance::Acquaintance;
use crate::check::registers::Finding;
use crate::check::{Checker, ErasureChecker};
use crate::disk::shared_bodies::SharedBodies;
use crate::ledger::Ledger;
use crate::network::Network;
use crate::peers::Machine;
use crate::probe::Probe;
use crate::property::Property;
use crate::queue::{Micros, Queue};
use crate::random::{self, Purpose};
use crate::trace::Trace;

/// Peers, network and time.
#[derive(Debug)]
pub struct State {
    pub settings: Settings,
    /// Virtual time.
    pub now: Micros,
    pub(super) queue: Queue<Happening>,
    /// The trace so far.
    pub trace: Trace,
    /// Indexed by machine number.
    pub machines: Vec<Machine>,
    /// Links between them.
    pub network: Network,
    pub(super) sockets: Sockets,
    /// The large bodies on all disks.
    pub(super) bodies: SharedBodies,
    /// Statistics of the run.
    pub ledger: Ledger,
    /// The checker, if the settings enable it.
    pub checker: Option<Checker>,
    /// Tracks which peers know which, if a scenario enables it.
    pub acquaintance: Option<Acquaintance>,
    /// The hooks of a scripted test.
    pub probe: Probe,
    /// Number of crashes so far at crash points that a scenario chose with `set_trap`.
    pub trapped: u64,
}

impl State {
    pub(super) fn new(settings: Settings) -> Self {
        Self {
            network: Network::new(settings.seed, settings.conditions),
            checker: settings.checked.then(Checker::default),
            settings,
            now: 0,
            queue: Queue::new(),
            trace: Trace::default(),
            machines: Vec::new(),
            sockets: Sockets::default(),
            bodies: SharedBodies::default(),
            ledger: Ledger::default(),
            acquaintance: None,
            probe: Probe::default(),
            trapped: 0,
        }
    }

    /// A random value for a peer's next start.
    pub(super) fn draw_for_next_life(&self, purpose: Purpose, peer: usize) -> u64 {
        random::word(self.settings.seed, purpose, peer as u64, u64::from(self.machines[peer].epoch + 1), 0)
    }

    /// Schedules an event that is dropped if the peer stops first.
    pub(super) fn schedule(&mut self, at: Micros, peer: usize, event: LifeEvent) {
        let epoch = self.machines[peer].epoch;
        self.queue.push(at, Happening::InLife { peer, epoch, event });
    }

    pub(super) fn schedule_wake(&mut self, peer: usize) {
        let machine = &mut self.machines[peer];
        let Some((time, _)) = machine.core.as_ref().and_then(Peer::poll_deadline) else { return };
        let at = machine.at(time).max(self.now);
        if machine.wake.is_none_or(|planned| at < planned) {
            machine.wake = Some(at);
            self.queue.push(at, Happening::Wake { peer });
        }
    }

    pub(super) fn answer(&mut self, peer: usize, after: Micros, input: Input) {
        self.schedule(self.now + after, peer, LifeEvent::Answer(Box::new(input)));
    }

    /// The checker, if there is one and this peer is honest.
    pub(super) fn checker_of(&mut self, peer: usize) -> Option<&mut Checker> {
        self.checker.as_mut().filter(|_| self.machines[peer].adversary.is_none())
    }

    /// Runs a check of erasures on a peer, if there is a checker.
    pub(super) fn check_erasures(
        &mut self,
        peer: usize,
        check: impl FnOnce(&mut ErasureChecker, &Machine) -> Option<Finding>,
    ) {
        if let Some(checker) = &mut self.checker {
            let finding = check(&mut checker.erasures, &self.machines[peer]);
            checker.record(self.now, finding);
        }
    }

    /// Records a violation, if there is a checker.
    pub fn violated(&mut self, property: Property, peers: &[usize], detail: String) {
        if let Some(checker) = &mut self.checker {
            checker.violated(self.now, property, peers, detail);
        }
    }
}
