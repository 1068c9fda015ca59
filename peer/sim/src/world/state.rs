//! The data of a simulated world, which scenarios read and the other files of this folder change, and the
//! scheduling of events.

use std::collections::VecDeque;

use sorcha_peer_core::event::Input;
use sorcha_peer_core::peer::Peer;
use sorcha_peer_core::types::PeerId;
use sorcha_peer_cursors::RequestId;

use super::events::{Happening, LifeEvent};
use super::settings::Settings;
use super::sockets::Sockets;
use crate::acquaintance::Acquaintance;
use crate::check::cursors::CursorChecker;
use crate::check::registers::Finding;
use crate::check::{Checker, ErasureChecker};
use crate::cursor_host::{Answer, ClientId};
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
    /// So many of the first machines are keepers: they share the cursors of applications.
    pub(super) keepers: usize,
    /// The answers of cursor services that their clients have not taken yet.
    pub(super) answers: VecDeque<(ClientId, RequestId, Answer)>,
    /// The number of the last request to any cursor service.
    pub(super) last_request: u64,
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
            keepers: 0,
            answers: VecDeque::new(),
            last_request: 0,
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

    pub(super) fn wake_client(&mut self, at: Micros, client: ClientId) {
        self.queue.push(at, Happening::WakeClient(client));
    }

    pub(super) fn keeper_ids(&self) -> Vec<PeerId> {
        self.machines[..self.keepers].iter().map(|machine| machine.id).collect()
    }

    /// The checker of the workers' cursors, if the run has workers.
    pub fn cursor_checker(&self) -> Option<&CursorChecker> {
        self.checker.as_ref()?.cursors.as_ref()
    }

    /// Tells the checker of the workers' cursors something, if there is one.
    pub(super) fn observe_cursors(&mut self, observe: impl FnOnce(&mut CursorChecker, &[Machine])) {
        if let Some(checker) = self.checker.as_mut().and_then(|checker| checker.cursors.as_mut()) {
            observe(checker, &self.machines);
        }
    }

    /// Runs a check of the workers' cursors, if there are any. Only the first violation of each property is
    /// recorded, because the others usually follow from it.
    pub(crate) fn check_cursors(
        &mut self,
        check: impl FnOnce(&mut CursorChecker, &[Machine]) -> Option<Finding>,
    ) {
        let Some(checker) = &mut self.checker else { return };
        let finding = checker.cursors.as_mut().and_then(|cursors| check(cursors, &self.machines));
        let is_new =
            |(property, ..): &Finding| checker.violations.iter().all(|known| known.property != *property);
        let finding = finding.filter(is_new);
        checker.record(self.now, finding);
    }

    /// Counts something that has happened to the workers or their cursors.
    pub fn count(&mut self, what: &'static str) {
        self.observe_cursors(|checker, _| checker.count(what));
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
