//! The simulator's event loop. `World` owns all machines, the network and the virtual clock; scenarios drive it. It takes the next event
//! from the queue, hands it to a peer's core (the protocol state machine), and executes the effects (I/O requests) that the core returns.
//!
//! All randomness comes from the seed and all timing from the queue. The real core implements the protocol; this module does not interpret
//! frames.

mod links;
mod subscriptions;

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use sorcha_peer_core::config::{Config, next_incarnation};
use sorcha_peer_core::envelope::{Record, SignedRecord};
use sorcha_peer_core::event::{Input, Submit};
use sorcha_peer_core::payload::Codings;
use sorcha_peer_core::peer::Peer;
use sorcha_peer_core::sha256;
use sorcha_peer_core::tree::Body;
use sorcha_peer_core::types::bounds::PUSH_BODY_BYTES_MAX;
use sorcha_peer_core::types::{Address, Hash, LinkId, OpId, PeerId};
use sorcha_peer_core::{KnownRecords, Start};

use crate::acquaintance::Acquaintance;
use crate::check::{Checker, counts};
use crate::disk::Latency;
use crate::injected_fault::InjectedFault;
use crate::ledger::{Ledger, Submission};
use crate::network::egress::{Departure, Egress, Urgency};
use crate::network::partition::Partition;
use crate::network::{Conditions, Item, Network};
use crate::peers::{Machine, Power, address_of};
use crate::property::Property;
use crate::queue::{Micros, Queue};
use crate::random::{self, Purpose};
use crate::remembered_hashes;
use crate::trace::{Mark, Trace};

/// A peer woken this often at the same time makes no progress, which breaks an invariant of the core.
const TICKS_AT_ONE_TIME_MAX: u32 = 1_000;

/// The configuration of a world.
#[derive(Debug, Clone)]
pub struct Settings {
    /// The source of all randomness.
    pub seed: u64,
    /// The initial network conditions.
    pub conditions: Conditions,
    /// The latency of every disk.
    pub latency: Latency,
    /// Time to create or verify one signature. 0.1 ms: docs/internals/benchmarks.md.
    pub verify: Micros,
    /// The configuration of every peer; addresses are filled in for each.
    pub config: Config,
    /// Whether disks store the records that the core saves (at 10,000 peers there are too many).
    pub keep_records: bool,
    /// Whether records are sent only in hellos, so that each peer's view stays as it was at the start.
    pub records_frozen: bool,
    /// Whether every frame is encoded and decoded by `sorcha-peer-wire`; otherwise only its length is computed.
    pub through_wire: bool,
    /// One in this many peers accepts only plain bodies and no offers of chunks, like an older version; 0: none.
    pub plain_every: usize,
    /// Whether a checker watches.
    pub checked: bool,
    /// A fault injected to see the checker catch it.
    pub injected: Option<InjectedFault>,
}

impl Settings {
    /// For thousands of peers: their disks keep no records.
    pub fn without_records() -> Self {
        Self { keep_records: false, ..Self::default() }
    }
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            seed: 1,
            conditions: Conditions::default(),
            latency: Latency::default(),
            verify: 100,
            config: Config { network: "sim".into(), software: "sorcha-peer-sim".into(), ..Config::default() },
            keep_records: true,
            records_frozen: false,
            through_wire: false,
            plain_every: 0,
            checked: false,
            injected: None,
        }
    }
}

/// An event in the queue.
#[derive(Debug)]
pub(crate) enum Happening {
    /// What was sent at this end arrives at the other.
    Arrive(LinkId),
    /// What was sent at this end has passed the receiver's downlink.
    Downloaded(LinkId, Box<Item>),
    /// The relayed link with this end has lost one of the links that carry it.
    RelayLost(LinkId),
    /// A peer's deadline may be due.
    Wake { peer: usize },
    /// An event at a peer. It is dropped if the peer has ended since, even if it runs again.
    InLife { peer: usize, epoch: u32, event: LifeEvent },
}

/// An event that is valid only until its peer stops.
#[derive(Debug)]
pub(crate) enum LifeEvent {
    /// An effect is answered.
    Answer(Box<Input>),
    /// Its disk has synced a group.
    Commit,
    /// A handshake completes, if both sides are still running.
    Dialled(Box<Dial>),
    /// A handshake through a relay (the remote peer of the link `relay`) completes, if the relay is linked to the target.
    DialledThrough { op: OpId, relay: LinkId, target: usize },
    /// TCP's congestion window lets this leave.
    WindowOpen(Urgency, Box<Departure>),
    /// Its uplink is free again.
    LineFree,
    /// The subscriber's wait for missing predecessors may have timed out.
    Overdue,
}

/// A dial in progress.
#[derive(Debug)]
pub(crate) struct Dial {
    pub(crate) op: OpId,
    pub(crate) address: Address,
    pub(crate) target: usize,
    pub(crate) expect: Option<PeerId>,
}

/// Peers, network and time.
#[derive(Debug)]
pub struct World {
    /// The configuration.
    pub settings: Settings,
    /// Virtual time.
    pub now: Micros,
    pub(crate) queue: Queue<Happening>,
    /// The trace so far.
    pub trace: Trace,
    /// Indexed by machine number.
    pub machines: Vec<Machine>,
    /// Links between them.
    pub network: Network,
    /// The large bodies on all disks, by their first leaf.
    pub(crate) bodies: BTreeMap<Hash, Weak<Body>>,
    /// Statistics of the run.
    pub ledger: Ledger,
    /// The checker, if the settings enable it.
    pub checker: Option<Checker>,
    /// Tracks which peers know which, if a scenario enables it.
    pub acquaintance: Option<Acquaintance>,
    /// Number of crashes so far at crash points that a scenario chose with `set_trap`.
    pub trapped: u64,
    /// The last events before each violation, in the order of [`Checker::violations`].
    pub last_events: Vec<Vec<String>>,
}

impl World {
    /// An empty world.
    pub fn new(settings: Settings) -> Self {
        sha256::hash_by(remembered_hashes::sha256);
        Self {
            network: Network::new(settings.seed, settings.conditions),
            checker: settings.checked.then(Checker::default),
            settings,
            now: 0,
            queue: Queue::new(),
            trace: Trace::default(),
            machines: Vec::new(),
            bodies: BTreeMap::new(),
            ledger: Ledger::default(),
            acquaintance: None,
            trapped: 0,
            last_events: Vec::new(),
        }
    }

    /// Adds a machine with these bootstrap peers, without starting it. Returns its number.
    pub fn add(&mut self, bootstrap: Vec<usize>) -> usize {
        let number = self.machines.len();
        self.machines.push(Machine::new(self.settings.seed, number, bootstrap, self.settings.injected));
        number
    }

    /// Adds a machine that uses the same certificate as machine `of`. Returns its number.
    pub fn add_double(&mut self, of: usize, bootstrap: Vec<usize>) -> usize {
        let number = self.add(bootstrap);
        let original = &self.machines[of];
        let (id, identity, certificate) =
            (original.id, original.identity.clone(), original.certificate.clone());
        let double = &mut self.machines[number];
        (double.id, double.identity, double.certificate) = (id, identity, certificate);
        number
    }

    /// The record that a machine's peer will sign at its first start, if it starts now.
    pub fn first_record(&self, peer: usize) -> Arc<SignedRecord> {
        let machine = &self.machines[peer];
        let wall = machine.now(self.now).wall;
        let entropy = self.draw_for_next_life(Purpose::Incarnation, peer);
        let record = Record {
            uri: machine.identity.uri.clone(),
            incarnation: next_incarnation(0, wall, machine.is_steady, entropy),
            sequence: wall.as_unix_ms(),
            addresses: machine.advertised(),
            site: self.settings.config.site.clone(),
            leaving: false,
            software: self.settings.config.software.clone(),
            is_partial: machine.holds.is_partial(),
        };
        crate::seal::record(record, &machine.certificate)
    }

    /// A random value for a peer's next start.
    fn draw_for_next_life(&self, purpose: Purpose, peer: usize) -> u64 {
        random::word(self.settings.seed, purpose, peer as u64, u64::from(self.machines[peer].epoch + 1), 0)
    }

    /// Starts a machine's peer; it knows these records, and those that its disk kept.
    pub fn start(&mut self, peer: usize, known: &KnownRecords) {
        if self.machines[peer].runs() {
            return;
        }
        self.boot(peer, known);
        // Connections from before the restart are reset as soon as the machine answers again.
        for end in self.network.half_open(peer) {
            self.wire(end, Item::Down("connection reset".into()));
        }
        self.drain(peer);
        // The subscriber restarts too, and resumes from its cursor.
        self.subscribe(peer);
    }

    /// Starts machines for the first time, each with its records, and lets them link at once: see `warm`.
    pub fn start_linked(&mut self, known: impl Fn(usize) -> KnownRecords) {
        for peer in 0..self.machines.len() {
            self.boot(peer, &known(peer));
        }
        self.link_at_once();
    }

    /// Starts a machine's peer without executing its first outputs.
    fn boot(&mut self, peer: usize, known: &KnownRecords) {
        let entropy = self.draw_for_next_life(Purpose::Incarnation, peer);
        let seed = self.draw_for_next_life(Purpose::PeerSeed, peer);
        let machine = &mut self.machines[peer];
        let now = machine.now(self.now);
        machine.power = Power::Running;
        machine.epoch += 1;
        machine.asked.clear();
        machine.trap = None;
        machine.started = self.now;
        machine.wake = None;
        machine.verifying_until = self.now;
        let incarnation = machine.disk.begin_incarnation(now.wall, machine.is_steady, entropy);
        (machine.disk.store.peer, machine.disk.store.is_partial) = (machine.id, machine.holds.is_partial());
        let store = &machine.disk.store;
        let known = if store.records.is_empty() {
            known.clone()
        } else {
            store.records.values().chain(known.iter()).cloned().collect::<Vec<_>>().into()
        };
        let is_plain = self.settings.plain_every > 0 && (peer + 1).is_multiple_of(self.settings.plain_every);
        let config = Config {
            advertise: machine.advertised(),
            bootstrap: machine.bootstrap.iter().map(|number| address_of(*number)).collect(),
            rows: machine.rows,
            holds: machine.holds.clone(),
            codings: if is_plain { Codings::NONE } else { self.settings.config.codings },
            references_after: self.settings.config.references_after.filter(|_| !is_plain),
            swarm_chunks_min: self.settings.config.swarm_chunks_min.filter(|_| !is_plain && !machine.is_old),
            ..self.settings.config.clone()
        };
        let start = Start {
            incarnation,
            seed,
            known,
            held: store.transactions.len() as u64,
            outbox: machine.disk.outbox(0).len,
            floor: store.floor,
            bans: Vec::new(),
            registers: store.stored_registers(),
        };
        machine.core = Some(Peer::new(config, machine.identity.clone(), start, now));
        machine.read_registers();
        if let Some(acquaintance) = &mut self.acquaintance {
            acquaintance.started(self.now, peer, machine.id, machine.withholds.is_none());
        }
        self.trace.add(self.now, Mark::Start, peer, u64::from(machine.epoch));
    }

    /// Kills a machine's peer. With `silent` the whole machine goes down, so other peers get no connection reset.
    pub fn crash(&mut self, peer: usize, silent: bool) {
        let machine = &mut self.machines[peer];
        if !machine.runs() {
            return;
        }
        let landed = random::unit(self.settings.seed, Purpose::Landed, peer as u64, self.now, 0) < 0.5;
        machine.disk.store.now = machine.now(self.now).wall;
        machine.disk.crash(landed);
        machine.subscriber = None;
        machine.egress = Egress::default();
        machine.core = None;
        machine.registers.clear();
        machine.epoch += 1;
        machine.power = if silent { Power::Dead } else { Power::Stopped };
        self.trace.add(self.now, Mark::Stop, peer, u64::from(silent));
        if let Some(acquaintance) = &mut self.acquaintance {
            acquaintance.ended(self.now, peer);
        }
        if let Some(checker) = self.checker.as_mut().filter(|_| counts(&self.machines[peer])) {
            checker.on_crash(self.now, peer, &self.machines[peer].disk.store);
        }
        for end in self.network.open_ends(peer) {
            self.close_end(end);
            if !silent {
                self.wire(end, Item::Down("connection reset".into()));
            }
        }
    }

    /// Tells a peer to stop; end it by [`World::crash`] some time later, as a supervisor does.
    pub fn shut_down(&mut self, peer: usize, leaving: bool) {
        if let Some(acquaintance) = &mut self.acquaintance {
            acquaintance.ended(self.now, peer);
        }
        self.handle(peer, Input::Shutdown { leaving });
    }

    /// Submits a transaction. Returns the token of the submission, or `None` if the peer is not running.
    pub fn submit(&mut self, peer: usize, body: Bytes, idempotency_key: &str) -> Option<u64> {
        self.submit_to(peer, "sim", body, idempotency_key)
    }

    /// As [`World::submit`], to the register with this label or full name.
    pub fn submit_to(
        &mut self,
        peer: usize,
        register: &str,
        body: Bytes,
        idempotency_key: &str,
    ) -> Option<u64> {
        let machine = &self.machines[peer];
        if !machine.runs() {
            return None;
        }
        // Compress small bodies, as the real peer does on submission.
        let small = body.len() <= PUSH_BODY_BYTES_MAX;
        let body = Arc::new(if small { Body::of(sorcha_peer_wire::pack(body)) } else { Body::new(body) });
        let idempotency_key = idempotency_key.to_owned();
        let submission = Submission {
            peer,
            at: self.now,
            epoch: machine.epoch,
            idempotency_key: idempotency_key.clone(),
            reply: None,
        };
        let token = self.ledger.on_submit(submission, body.root());
        self.trace.add(self.now, Mark::Submit, peer, token);
        let submit = Submit { token, register: register.into(), body, idempotency_key, holders_wanted: 0 };
        self.handle(peer, Input::Submit(submit));
        Some(token)
    }

    /// Overrides the number of rows in a peer's grid from its next start on; `None`: derived from the members that it knows.
    pub fn let_see_rows(&mut self, peer: usize, rows: Option<u32>) {
        if let Some(rows) = rows {
            self.trace.add(self.now, Mark::Weather, peer, 9 | u64::from(rows) << 8);
        }
        self.machines[peer].rows = rows;
    }

    /// Sets or heals a partition.
    pub fn set_partition(&mut self, partition: Partition) {
        self.trace.add(self.now, Mark::Weather, 0, 1);
        for (at, end) in self.network.set_partition(self.now, partition) {
            self.queue.push(at, Happening::Arrive(end));
        }
    }

    /// Changes the network conditions.
    pub fn set_conditions(&mut self, conditions: Conditions) {
        self.trace.add(self.now, Mark::Weather, 0, 2);
        self.network.conditions = conditions;
    }

    /// Processes all events up to and including `until`.
    pub fn run_until(&mut self, until: Micros) {
        while let Some((at, happening)) = self.queue.pop_until(until) {
            self.now = at;
            self.happen(happening);
            self.note_last_events();
        }
        self.now = self.now.max(until);
    }

    /// Runs the final checks, see [`Checker::finish`].
    pub fn finish(&mut self) {
        if let Some(checker) = &mut self.checker {
            checker.finish(self.now, &self.machines, &self.network, &self.ledger);
        }
        self.note_last_events();
    }

    /// Hands an input to a running peer, executes its effects, and schedules its next wake-up.
    pub(crate) fn handle(&mut self, peer: usize, input: Input) {
        // With `StaleClock`, the core gets a time just before its deadline.
        let is_late =
            self.settings.injected == Some(InjectedFault::StaleClock) && matches!(input, Input::Tick);
        let machine = &mut self.machines[peer];
        let now = machine.now(self.now.saturating_sub(u64::from(is_late)));
        let Some(core) = &mut machine.core else { return };
        let Some(input) = InjectedFault::input(self.settings.injected, input) else { return };
        if let Some(checker) = &mut self.checker {
            checker.secrecy.on_input(peer, &input);
            input.op().and_then(|op| machine.asked.remove(&op));
        }
        core.handle(now, input);
        self.drain(peer);
    }

    pub(crate) fn drain(&mut self, peer: usize) {
        while let Some(output) = self.machines[peer].core.as_mut().and_then(Peer::poll_output) {
            if self.checker.is_some()
                && let Some(op) = output.op()
            {
                self.machines[peer].asked.insert(op, self.now);
            }
            if let Some(output) = InjectedFault::output(self.settings.injected, output) {
                self.effect(peer, output);
            }
        }
        self.plan_wake(peer);
    }

    pub(crate) fn plan_wake(&mut self, peer: usize) {
        let machine = &mut self.machines[peer];
        let Some((time, _)) = machine.core.as_ref().and_then(Peer::poll_deadline) else { return };
        let at = machine.at(time).max(self.now);
        if machine.wake.is_none_or(|planned| at < planned) {
            machine.wake = Some(at);
            self.queue.push(at, Happening::Wake { peer });
        }
    }

    /// Schedules an event that is dropped if the peer stops first.
    pub(crate) fn plan(&mut self, at: Micros, peer: usize, event: LifeEvent) {
        let epoch = self.machines[peer].epoch;
        self.queue.push(at, Happening::InLife { peer, epoch, event });
    }

    fn happen(&mut self, happening: Happening) {
        let (peer, event) = match happening {
            Happening::Arrive(end) => return self.arrive(end),
            Happening::Downloaded(end, item) => return self.receive(end, *item),
            Happening::RelayLost(end) => return self.lose_relay(end),
            Happening::Wake { peer } => return self.wake(peer),
            Happening::InLife { peer, epoch, .. } if self.machines[peer].epoch != epoch => return,
            Happening::InLife { peer, event, .. } => (peer, event),
        };
        match event {
            LifeEvent::Answer(input) => {
                self.trace.add(self.now, Mark::Answer, peer, 0);
                self.handle(peer, *input);
            }
            LifeEvent::Commit => self.commit(peer),
            LifeEvent::Dialled(dial) => self.dialled(peer, *dial),
            LifeEvent::DialledThrough { op, relay, target } => self.dialled_through(peer, op, relay, target),
            LifeEvent::WindowOpen(urgency, departure) => self.put_on_uplink(peer, urgency, *departure),
            LifeEvent::LineFree => self.depart(peer),
            LifeEvent::Overdue => self.deliver(peer),
        }
    }

    fn wake(&mut self, peer: usize) {
        let machine = &mut self.machines[peer];
        if machine.wake != Some(self.now) {
            return; // an earlier one has been planned since, or the peer has ended
        }
        machine.wake = None;
        let Some((time, why)) = machine.core.as_ref().and_then(Peer::poll_deadline) else { return };
        if machine.at(time) > self.now {
            return self.plan_wake(peer);
        }
        let (at, count) = machine.ticked;
        machine.ticked = if at == self.now { (at, count + 1) } else { (self.now, 1) };
        if machine.ticked.1 >= TICKS_AT_ONE_TIME_MAX {
            let detail = format!(
                "peer {peer} wants to be woken for {why:?} at {time:?} again and again, and a tick does not change that"
            );
            assert!(self.checker.is_some(), "{detail}");
            self.violated(Property::NoWakeLoop, &[peer], detail);
            return self.crash(peer, false);
        }
        self.trace.add(self.now, Mark::Wake, peer, why as u64);
        *self.ledger.wakes.entry(why).or_default() += 1;
        self.handle(peer, Input::Tick);
    }
}
