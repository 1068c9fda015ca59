//! `World`, through which scenarios add machines, inject faults and run the event loop. The loop takes the
//! next event from the queue, hands it to a peer's core (the protocol state machine), and executes the
//! effects (I/O requests) that the core returns.
//!
//! All randomness comes from the seed and all timing from the queue. The real core implements the protocol;
//! this module does not interpret frames.
//!
//! The files of this folder are layers over the [`State`], and each calls only those below it:
//!
//! | files | do |
//! |---|---|
//! | `clients` | simulates the subscribers and workers that use the cursor services |
//! | `arrivals`, `warm` | bring links up, and hand frames to peers |
//! | `driver` | hands a core its inputs |
//! | `effects` | executes its outputs |
//! | `cursors`, `absences` | do both for the cursor service, and for the ledger of missed transactions |
//! | `frames`, `keeper_messages`, `storage`, `observations` | simulate sending and the disk; record events |
//! | `power` | boots and crashes peers |
//! | `shortcuts` | simulates beacons, dials within LANs, and connections through NATs |
//! | `transport` | puts items on connections |

mod absences;
mod arrivals;
mod clients;
mod cursors;
mod driver;
mod effects;
mod events;
mod frames;
mod keeper_messages;
mod observations;
mod power;
mod prying;
mod register_faults;
mod settings;
mod shortcuts;
mod sockets;
mod state;
mod storage;
mod transport;
mod warm;
mod warm_turn;

use std::sync::Arc;

use bytes::Bytes;
use sorcha_peer_core::config::next_incarnation;
use sorcha_peer_core::envelope::{Envelope, Record, SignedRecord};
use sorcha_peer_core::erasure::Erasure;
use sorcha_peer_core::event::{Input, Submit};
use sorcha_peer_core::headers::Headers;
use sorcha_peer_core::path::TraversalConfig;
use sorcha_peer_core::register::Declaration;
use sorcha_peer_core::tree::Body;
use sorcha_peer_core::types::bounds::PUSH_BODY_BYTES_MAX;
use sorcha_peer_core::types::{PeerId, TxId};
use sorcha_peer_core::{KnownRecords, sha256};

pub use self::clients::{Clients, WorkerPhase, Workers};
use self::events::{Happening, LifeEvent};
pub use self::settings::Settings;
pub use self::state::State;
use crate::adversary::Adversary;
use crate::check::counts;
use crate::check::cursors::CursorChecker;
use crate::clique::Clique;
use crate::cursor_host::Duty;
use crate::disk::Trouble;
use crate::injected_fault::InjectedFault;
use crate::ledger::Submission;
use crate::network::lans::Router;
use crate::network::line::Line;
use crate::network::partition::Partition;
use crate::network::{Conditions, Item};
use crate::peers::{Machine, Moment, Withholding};
use crate::queue::{MS, Micros, SECOND};
use crate::random::Purpose;
use crate::trace::Mark;
use crate::worker_mix::WorkerMix;
use crate::{remembered_hashes, seal};

/// How long a peer waits for the hand-over of its cursors before it stops or drains.
const HAND_OVER_MAX: Micros = 2 * SECOND;

/// A simulated network, and what a scenario can do to it.
#[derive(Debug)]
pub struct World {
    /// Machines, network, time and statistics.
    pub state: State,
    /// The programs that use the cursor services.
    pub clients: Clients,
    /// The last events before each violation, in the order of [`crate::check::Checker::violations`].
    pub last_events: Vec<Vec<String>>,
}

impl World {
    /// An empty world.
    pub fn new(settings: Settings) -> Self {
        sha256::install(remembered_hashes::sha256);
        Self { state: State::new(settings), clients: Clients::default(), last_events: Vec::new() }
    }

    /// Adds a machine with these bootstrap peers, without starting it. Returns its number.
    pub fn add(&mut self, bootstrap: Vec<usize>) -> usize {
        let number = self.state.machines.len();
        self.state.machines.push(Machine::new(
            self.state.settings.seed,
            number,
            bootstrap,
            self.state.settings.injected,
        ));
        let geography = self.state.settings.conditions.geography;
        let machine = &mut self.state.machines[number];
        machine.site = geography.label(number);
        machine.is_exposed = geography.is_exposed(number);
        machine.cluster_name = geography.has_clusters().then(|| crate::peers::cluster_name_of(number));
        machine.traversal = self.state.settings.has_routers.then_some(TraversalConfig { punches: true });
        number
    }

    /// Adds a machine that uses the same certificate as machine `of`. Returns its number.
    pub fn add_double(&mut self, of: usize, bootstrap: Vec<usize>) -> usize {
        let number = self.add(bootstrap);
        let original = &self.state.machines[of];
        let id = original.id;
        let identity = original.identity.clone();
        let certificate = original.certificate.clone();
        let double = &mut self.state.machines[number];
        double.id = id;
        double.identity = identity;
        double.certificate = certificate;
        number
    }

    /// The record that a machine's peer will sign at its first start, if it starts now.
    pub fn first_record(&self, peer: usize) -> Arc<SignedRecord> {
        let machine = &self.state.machines[peer];
        let wall = machine.now(self.state.now).wall;
        let entropy = self.state.draw_for_next_life(Purpose::Incarnation, peer);
        let record = Record {
            uri: machine.identity.uri.clone(),
            incarnation: next_incarnation(0, wall, machine.is_steady, entropy),
            sequence: wall.as_unix_ms(),
            addresses: machine.advertised(),
            site: machine.site.to_owned(),
            zone: String::new(),
            node: None,
            leaving: false,
            software: self.state.settings.config.software.clone(),
            is_partial: machine.holds.is_partial(),
            is_partly_reachable: false,
            keeping: Some(self.state.settings.config.keeping()),
        };
        seal::record(record, &machine.certificate)
    }

    /// Starts a machine's peer; it knows these records, and those that its disk kept.
    pub fn start(&mut self, peer: usize, known: &KnownRecords) {
        if self.state.machines[peer].runs() {
            return;
        }
        power::boot(&mut self.state, peer, known);
        // Connections from before the restart are reset as soon as the machine answers again.
        for end in self.state.network.half_open(peer) {
            transport::transmit(&mut self.state, end, Item::Down("connection reset".into()));
        }
        shortcuts::report_local_address(&mut self.state, peer);
        driver::execute_outputs(&mut self.state, peer);
        absences::schedule_wake(&mut self.state, peer);
        if peer < self.state.keepers {
            let mut others = self.state.keeper_ids();
            others.remove(peer);
            driver::handle(&mut self.state, peer, Input::CursorKeepers(others));
            cursors::start_keeper(&mut self.state, peer);
        }
        if self.state.machines[peer].cursors.is_some() {
            self.clients.start_subscriber(&mut self.state, peer);
        }
        self.clients.take_answers(&mut self.state);
    }

    /// Makes the first machines the keepers of the workers' cursors. Call it before any peer is started, in a
    /// world with a checker.
    pub fn set_keepers(&mut self, mix: &WorkerMix) {
        self.state.keepers = mix.keepers;
        self.state.checker.as_mut().expect("workers need a checker").cursors =
            Some(CursorChecker::new(mix.clone()));
    }

    /// Lets a keeper hand its cursors over to the others, and waits a moment for that. Other peers have
    /// nothing to hand over.
    pub fn hand_over(&mut self, peer: usize) {
        if peer >= self.state.keepers {
            return;
        }
        cursors::set_duty(&mut self.state, peer, Duty::Closing);
        self.clients.take_answers(&mut self.state);
        let until = self.state.now + HAND_OVER_MAX;
        let is_closing =
            |machine: &Machine| machine.cursors.as_ref().is_some_and(|host| host.duty == Duty::Closing);
        while is_closing(&self.state.machines[peer]) && self.state.now < until {
            self.run_until(self.state.now + 10 * MS);
        }
    }

    /// Ends a peer's drain, and lets it serve cursors again.
    pub fn resume(&mut self, peer: usize) {
        self.send_input(peer, Input::Resume);
        cursors::set_duty(&mut self.state, peer, Duty::Serving);
        self.clients.take_answers(&mut self.state);
    }

    /// Puts transactions with empty bodies on a peer's disk, without the knowledge of its core.
    pub fn place(&mut self, peer: usize, envelopes: &[Arc<Envelope>]) {
        let now = self.state.now;
        let body = Arc::new(Body::new(Bytes::new()));
        self.state.machines[peer].set_store_clock(now);
        for envelope in envelopes {
            self.state.observe_cursors(|checker, _| checker.on_signed(now, envelope));
            let machine = &mut self.state.machines[peer];
            machine.disk.store.is_partial = machine.holds.is_partial();
            machine.disk.store.insert((envelope.clone(), Some(body.clone())));
        }
        if let Some(checker) = &mut self.state.checker {
            checker.on_cursor(now, peer, &self.state.machines[peer].disk.store);
        }
        cursors::note_log_grew(&mut self.state, peer);
        self.clients.note_log_grew(&mut self.state, peer);
        self.clients.take_answers(&mut self.state);
    }

    /// Starts machines for the first time, each with its records, and lets them link at once: see `warm`.
    pub fn start_linked(&mut self, known: impl Fn(usize) -> KnownRecords) {
        for peer in 0..self.state.machines.len() {
            power::boot(&mut self.state, peer, &known(peer));
        }
        warm::link_at_once(&mut self.state);
    }

    /// Kills a machine's peer. With `silent` the whole machine goes down, so other peers get no connection
    /// reset.
    pub fn crash(&mut self, peer: usize, silent: bool) {
        power::crash(&mut self.state, peer, silent);
        self.clients.take_answers(&mut self.state);
    }

    /// Lets a peer ask one of its linked peers, chosen by `draw`, for private data in every way that the
    /// protocol has.
    pub fn pry(&mut self, peer: usize, draw: u64) {
        prying::pry(&mut self.state, peer, draw);
    }

    /// Tells a peer to stop; end it by [`World::crash`] some time later, as a supervisor does.
    pub fn shut_down(&mut self, peer: usize, leaving: bool) {
        if let Some(acquaintance) = &mut self.state.acquaintance {
            acquaintance.ended(self.state.now, peer);
        }
        driver::handle(&mut self.state, peer, Input::Shutdown { leaving });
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
        let machine = &self.state.machines[peer];
        if !machine.runs() {
            return None;
        }
        // Compress small bodies, as the real peer does on submission.
        let small = body.len() <= PUSH_BODY_BYTES_MAX;
        let body = Arc::new(if small { Body::of(sorcha_peer_wire::pack(body)) } else { Body::new(body) });
        let idempotency_key = idempotency_key.to_owned();
        let submission = Submission {
            peer,
            at: self.state.now,
            epoch: machine.epoch,
            idempotency_key: idempotency_key.clone(),
            reply: None,
        };
        let token = self.state.ledger.on_submit(submission, body.root());
        self.state.trace.add(self.state.now, Mark::Submit, peer, token);
        let submit = Submit {
            token,
            register: register.into(),
            body,
            idempotency_key,
            holders_wanted: 0,
            shared_key: None,
            headers: Headers::default(),
            is_ordered: false,
        };
        driver::handle(&mut self.state, peer, Input::Submit(submit));
        Some(token)
    }

    /// Overrides the number of rows in a peer's grid from its next start on; `None`: derived from the members
    /// that it knows.
    pub fn set_rows(&mut self, peer: usize, rows: Option<u32>) {
        if let Some(rows) = rows {
            self.state.trace.add(self.state.now, Mark::Weather, peer, 9 | u64::from(rows) << 8);
        }
        self.state.machines[peer].rows = rows;
    }

    /// Sets or heals a partition.
    pub fn set_partition(&mut self, partition: Partition) {
        self.state.trace.add(self.state.now, Mark::Weather, 0, 1);
        for (at, end) in self.state.network.set_partition(self.state.now, partition) {
            self.state.queue.push(at, Happening::Arrive(end));
        }
    }

    /// Changes the network conditions.
    pub fn set_conditions(&mut self, conditions: Conditions) {
        self.state.trace.add(self.state.now, Mark::Weather, 0, 2);
        self.state.network.conditions = conditions;
    }

    /// Puts a machine behind a line, or changes the rates of its line.
    pub fn set_line(&mut self, peer: usize, line: Line) {
        self.state.trace.add(self.state.now, Mark::Weather, peer, 0xe | line.up_bps << 8);
        self.state.machines[peer].line = Some(line);
    }

    /// Sets or clears the faults of a peer's disk.
    pub fn set_disk_faults(&mut self, peer: usize, trouble: Trouble) {
        let Trouble { full, writes_fail, reads_fail, is_flaky, slowness } = trouble;
        let bits = u64::from(full) | u64::from(writes_fail) << 1 | u64::from(reads_fail) << 2;
        let bits = bits | u64::from(is_flaky) << 3 | slowness << 4;
        self.state.trace.add(self.state.now, Mark::Weather, peer, 0x3 | bits << 8);
        self.state.machines[peer].disk.trouble = trouble;
    }

    /// Backs up a peer's durable data.
    pub fn back_up(&mut self, peer: usize) {
        let disk = &mut self.state.machines[peer].disk;
        disk.backup = Some(Box::new(disk.store.clone()));
    }

    /// Crashes a peer and replaces its disk with the last backup or with an empty one.
    pub fn replace_disk(&mut self, peer: usize, by_backup: bool) {
        self.crash(peer, false);
        self.state.trace.add(self.state.now, Mark::Weather, peer, 0xa | u64::from(by_backup) << 8);
        let old = self.state.machines[peer].disk.replace(by_backup);
        let elsewhere =
            |id: &TxId| self.state.machines.iter().any(|other| counts(other) && other.disk.store.holds(id));
        let nowhere_else = old.transactions.into_keys().chain(old.set_aside.into_keys());
        let nowhere_else = nowhere_else.filter(|id| !elsewhere(id)).collect();
        if let Some(checker) = &mut self.state.checker {
            checker.on_other_disk(peer, &self.state.machines[peer].disk.store, nowhere_else);
        }
        let now = self.state.now;
        self.state.observe_cursors(|checker, machines| checker.on_other_disk(now, &machines[peer]));
    }

    /// Cuts one peer off from all others.
    pub fn cut_off(&mut self, peer: usize) {
        let side = (0..self.state.machines.len()).map(|other| u8::from(other == peer)).collect();
        self.set_partition(Partition::new(side, false));
    }

    /// Puts a machine behind a NAT, before its peer is started. With [`Settings::has_routers`], the NAT is a
    /// home router.
    pub fn put_behind_nat(&mut self, peer: usize) {
        self.add_lan(Router::default(), &[peer]);
    }

    /// Puts machines behind one router, before their peers are started. Without [`Settings::has_routers`],
    /// that only blocks dials to them.
    pub fn add_lan(&mut self, router: Router, machines: &[usize]) {
        for &peer in machines {
            self.state.trace.add(self.state.now, Mark::Weather, peer, 6);
            self.state.machines[peer].behind_nat = true;
        }
        if self.state.settings.has_routers {
            self.state.network.lans.add(router, machines);
        }
    }

    /// Cuts the LAN of this machine off from all other machines.
    pub fn cut_line(&mut self, peer: usize) {
        let lans = &self.state.network.lans;
        let side =
            (0..self.state.machines.len()).map(|other| u8::from(lans.are_neighbours(peer, other))).collect();
        self.set_partition(Partition::new(side, false));
    }

    /// Gives a machine a new address in its LAN. Its connections fall silent.
    pub fn renumber(&mut self, peer: usize) {
        self.state.trace.add(self.state.now, Mark::Weather, peer, 13);
        let network = &mut self.state.network;
        network.lans.renumber(peer);
        for end in [network.open_ends(peer), network.half_open(peer)].concat() {
            network.sever(self.state.now, end);
        }
        shortcuts::report_local_address(&mut self.state, peer);
    }

    /// Moves a machine into another trust domain, before its peer is started.
    pub fn set_trust_domain(&mut self, peer: usize, domain: &str) {
        let machine = &mut self.state.machines[peer];
        machine.identity.uri = format!("spiffe://{domain}/sim/peer-{peer:05}");
        machine.id = machine.identity.peer();
        machine.certificate = seal::certificate(self.state.settings.seed, peer, &machine.identity.uri);
    }

    /// Signs a declaration as its signer, and hands it to a peer.
    pub fn declare(&mut self, peer: usize, declaration: Declaration) {
        if let Some(checker) = &mut self.state.checker {
            checker.holdings.writers.on_declared(&declaration);
        }
        let certificate = seal::certificate(self.state.settings.seed, peer, &declaration.signer);
        self.send_input(
            peer,
            Input::Declare { token: 0, declaration: seal::declaration(declaration, &certificate) },
        );
    }

    /// Signs an erasure as its signer, and hands it to a peer.
    pub fn erase(&mut self, peer: usize, erasure: Erasure) {
        let certificate = seal::certificate(self.state.settings.seed, peer, &erasure.signer);
        let erasure = seal::erasure(erasure, &certificate);
        self.send_input(peer, Input::Erase { token: erasure.mark(), erasure, is_restored: false });
    }

    /// Lets a peer sign an erasure and send it to its linked peers, past its own core.
    pub fn offer_erasure(&mut self, peer: usize, erasure: Erasure) {
        let signed = seal::erasure(erasure, &self.state.machines[peer].certificate);
        prying::offer_erasure(&mut self.state, peer, &signed);
    }

    /// Makes a peer receive transactions but relay none.
    pub fn set_withholding(&mut self, peer: usize, how: Withholding) {
        self.state.trace.add(self.state.now, Mark::Weather, peer, 7 + how as u64);
        self.state.machines[peer].withholds = Some(how);
    }

    /// Makes a peer a member of a malicious clique. Call before it is started.
    pub fn add_to_clique(&mut self, peer: usize, clique: &Arc<Clique>) {
        self.set_withholding(peer, Withholding::Silent);
        self.state.machines[peer].clique = Some(clique.clone());
    }

    /// Makes a peer malicious, before it is started.
    pub fn corrupt(&mut self, peer: usize, adversary: Adversary) {
        self.state.trace.add(self.state.now, Mark::Weather, peer, 11);
        self.state.machines[peer].adversary = Some(adversary);
    }

    /// Makes a running peer crash when it next reaches this moment.
    pub fn set_trap(&mut self, peer: usize, moment: Moment) {
        if self.state.machines[peer].runs() {
            self.state.machines[peer].trap = Some(moment);
        }
    }

    /// Sets how far a wall clock is ahead, ms.
    pub fn set_wall_ahead(&mut self, peer: usize, ahead_ms: i64) {
        self.state.trace.add(self.state.now, Mark::Weather, peer, 5);
        self.state.machines[peer].wall_ahead_ms = ahead_ms;
    }

    /// Simulates the boot of a machine without a hardware clock: its wall clock is `ahead_ms` ahead of the
    /// simulation's.
    pub fn switch_on(&mut self, peer: usize, ahead_ms: i64) {
        self.set_wall_ahead(peer, ahead_ms);
        self.state.machines[peer].is_steady = false;
    }

    /// Hands an input to a peer, as its operator or its driver would.
    pub fn send_input(&mut self, peer: usize, input: Input) {
        self.state.trace.add(self.state.now, Mark::Weather, peer, 12);
        driver::handle(&mut self.state, peer, input);
    }

    /// Lets a peer ping another. The round trip goes into the ledger.
    pub fn ping(&mut self, peer: usize, to: PeerId, token: u64) {
        driver::handle(&mut self.state, peer, Input::Ping { token, peer: to });
    }

    /// Whether a peer reports that its drain is complete.
    pub fn has_drained(&self, peer: usize) -> bool {
        let drain = self.state.machines[peer].core.as_ref().and_then(|core| core.view().status().drain);
        let at_once = self.state.settings.injected == Some(InjectedFault::DrainDoneAtOnce);
        drain.is_some_and(|drain| drain.drained || at_once)
    }

    /// Resets the links for whose two machines `is_reset` is true. Their frames in flight are lost.
    pub fn reset_links(&mut self, is_reset: impl Fn((usize, usize)) -> bool) {
        for peer in 0..self.state.machines.len() {
            for end in self.state.network.open_ends(peer) {
                if is_reset((peer, self.state.network.other(end))) {
                    transport::close_end(&mut self.state, end);
                    let after = self.state.network.delay(self.state.network.other(end), peer);
                    self.state.answer(
                        peer,
                        after,
                        Input::LinkDown { link: end, reason: "connection reset".into() },
                    );
                }
            }
        }
    }

    /// Ends [`crate::disk::Disk::is_stalled`], and begins to commit the writes that have waited.
    pub fn resume_disk(&mut self, peer: usize) {
        self.state.machines[peer].disk.is_stalled = false;
        storage::begin_group(&mut self.state, peer);
    }

    /// Processes all events up to and including `until`.
    pub fn run_until(&mut self, until: Micros) {
        while self.step(until) {}
        self.state.now = self.state.now.max(until);
    }

    /// Processes the next event. Returns false if there is none up to and including `until`.
    pub fn step(&mut self, until: Micros) -> bool {
        // A scenario's last action may have crashed a peer at a trap.
        self.clients.take_answers(&mut self.state);
        let Some((at, happening)) = self.state.queue.pop_until(until) else { return false };
        self.state.now = at;
        self.process(happening);
        self.clients.take_answers(&mut self.state);
        self.note_last_events();
        true
    }

    /// Checks the properties that must hold at all times, see [`crate::check::Checker::watch`].
    pub fn watch(&mut self) {
        if let Some(checker) = &mut self.state.checker {
            checker.watch(self.state.now, &self.state.machines, &self.state.network);
        }
    }

    /// Runs the final checks, see [`crate::check::Checker::finish`].
    pub fn finish(&mut self) {
        if let Some(checker) = &mut self.state.checker {
            checker.finish(self.state.now, &self.state.machines, &self.state.network, &self.state.ledger);
        }
        self.note_last_events();
    }

    fn process(&mut self, happening: Happening) {
        let (peer, event) = match happening {
            Happening::Arrive(end) => return arrivals::arrive(&mut self.state, end),
            Happening::Downloaded(peer) => return arrivals::finish_download(&mut self.state, peer),
            Happening::RelayLost(end) => return arrivals::lose_relay(&mut self.state, end),
            Happening::Wake { peer } => return driver::wake(&mut self.state, peer),
            Happening::StrayMessage { from, to, frame } => {
                return arrivals::receive_keeper_message(&mut self.state, from, to, *frame);
            }
            Happening::WakeClient(client) => return self.clients.wake(&mut self.state, client),
            Happening::InLife { peer, epoch, .. } if self.state.machines[peer].epoch != epoch => return,
            Happening::InLife { peer, event, .. } => (peer, event),
        };
        match event {
            LifeEvent::Answer(input) => {
                self.state.trace.add(self.state.now, Mark::Answer, peer, 0);
                driver::handle(&mut self.state, peer, *input);
            }
            LifeEvent::Commit => {
                driver::commit(&mut self.state, peer);
                self.clients.note_log_grew(&mut self.state, peer);
            }
            LifeEvent::Purged { op, ids } => storage::finish_purge(&mut self.state, peer, op, &ids),
            LifeEvent::Dialled(dial) => arrivals::dialled(&mut self.state, peer, *dial),
            LifeEvent::DialledThrough { op, relay, target } => {
                arrivals::dialled_through(&mut self.state, peer, op, relay, target);
            }
            LifeEvent::Punched { op, server } => arrivals::punched(&mut self.state, peer, op, server),
            LifeEvent::PunchTimeout(op) => shortcuts::time_out_punch(&mut self.state, peer, op),
            LifeEvent::WindowOpen(urgency, departure) => {
                transport::put_on_uplink(&mut self.state, peer, urgency, *departure);
            }
            LifeEvent::LineFree => transport::depart(&mut self.state, peer),
            LifeEvent::AbsenceCheck => absences::wake(&mut self.state, peer),
            LifeEvent::AbsenceInput(input) => absences::handle(&mut self.state, peer, *input),
            LifeEvent::Cursors(event) => cursors::process(&mut self.state, peer, *event),
        }
    }

    fn note_last_events(&mut self) {
        let Some(checker) = &self.state.checker else { return };
        for violation in &checker.violations[self.last_events.len()..] {
            self.last_events.push(self.state.trace.last_events(&violation.peers));
        }
    }
}
