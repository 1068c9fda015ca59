//! The second phase of `soak --sites`: peers with empty disks join a network and catch up, although they must
//! refuse some of its transactions.
//!
//! The network holds thousands of transactions, so that the refused ones fill several messages when two peers
//! compare their stores. The checks of the first phase would be too slow on stores of that size. This phase
//! therefore runs in a small, separate simulation, which [`History`] checks.

use std::ops::Range;
use std::sync::Arc;

use rand::RngExt;
use rand::seq::IndexedRandom;
use rand_chacha::ChaCha8Rng;
use sorcha_peer_core::KnownRecords;
use sorcha_peer_core::envelope::{Envelope, Header};
use sorcha_peer_core::event::Input;
use sorcha_peer_core::headers::Headers;
use sorcha_peer_core::register::{Declaration, OpenRegisters, RegisterId};
use sorcha_peer_core::tree::Body;
use sorcha_peer_core::types::{OpId, WallTime};
use sorcha_registers::{Edit, Roles};

use crate::check::Violation;
use crate::check::history::History;
use crate::check::registers::Finding;
use crate::disk::Write;
use crate::network::Conditions;
use crate::network::geography::Geography;
use crate::peers::{Machine, WALL_START_MS};
use crate::property::Property;
use crate::queue::{Micros, SECOND};
use crate::world::{Settings, World};
use crate::{random, seal};

/// Interval between two checks, and between two live transactions.
const STEP: Micros = SECOND / 5;
/// Live transactions are submitted for so long in each stage.
const TRAFFIC_LASTS: Micros = 20 * SECOND;
/// No frame is dropped for so long after a start: a peer that hears from no holder cannot know what it lacks.
const LINKING_LASTS: Micros = 3 * SECOND;
/// Each stage ends within this time: 50 intervals of reconciliation with random peers, and less than a
/// refusal is remembered.
const STAGE_MAX: Micros = 500 * SECOND;
const DAY_MS: u64 = 86_400_000;
const OPEN: [&str; 2] = ["sim", "news"];
const PRIVATE: &str = "sim.test/orders";

/// Runs the part. Returns the first violation of each property.
pub(super) fn play(settings: &Settings, seed: u64, has_registers: bool) -> Vec<Violation> {
    let mut run = NewcomerRun::new(settings, seed);
    if has_registers && run.rng.random_bool(0.4) {
        run.found_register();
    }
    run.write_history();
    if run.join() && run.spread_late_transactions() {
        if run.rng.random_bool(0.5) { run.restore_trust() } else { run.drain() }
    }
    run.violations
}

struct NewcomerRun {
    world: World,
    rng: ChaCha8Rng,
    /// The machines that have the history from the start.
    holders: Range<usize>,
    newcomers: Range<usize>,
    /// The machine whose certificate is revoked. It never runs.
    revoked: usize,
    /// The private register, if most of the history is in one.
    private: Option<RegisterId>,
    last_sequence: u64,
    history: History,
    violations: Vec<Violation>,
}

impl NewcomerRun {
    fn new(settings: &Settings, seed: u64) -> Self {
        let mut rng = random::child(seed, "soak newcomers", 0);
        let geography = Geography { regions: rng.random_range(1..=3), ..Geography::default() };
        let conditions = Conditions { geography, ..Conditions::default() };
        let mut settings = Settings { seed, conditions, through_wire: true, ..settings.clone() };
        settings.config.trust_domains.push("sim.test".to_owned());
        let mut world = World::new(settings);
        let holders = 0..rng.random_range(1..=2);
        let newcomers = holders.end..holders.end + rng.random_range(1..=3);
        for _ in 0..newcomers.end {
            world.add(vec![0, newcomers.start]);
        }
        let revoked = world.add(Vec::new());
        let revoked_id = world.state.machines[revoked].id;
        for machine in &mut world.state.machines {
            machine.distrusted.push(revoked_id);
            if newcomers.contains(&machine.number) && rng.random_bool(0.2) {
                machine.holds = OpenRegisters::chosen([RegisterId::of_open(OPEN[0])]);
            }
        }
        let history = History::default();
        let violations = Vec::new();
        Self { world, rng, holders, newcomers, revoked, private: None, last_sequence: 0, history, violations }
    }

    fn start_holders(&mut self) {
        for peer in self.holders.clone() {
            self.world.start(peer, &KnownRecords::default());
        }
        self.world.run_until(self.world.state.now + 5 * SECOND);
    }

    /// Puts a private register on the holders' disks, in which all machines may write.
    fn found_register(&mut self) {
        self.start_holders();
        let state = &self.world.state;
        let mut edit = Edit::default();
        for machine in &state.machines {
            let roles = Roles { is_writer: true, is_owner: machine.number == 0 };
            edit.members.insert(machine.identity.uri.clone(), roles);
        }
        let owner = &state.machines[0].identity.uri;
        let empty = Declaration::founded(&state.settings.config.network, PRIVATE, owner, self.rng.random());
        let declaration = empty.edited(&edit, owner, WALL_START_MS).expect("the founder may add members");
        self.private = Some(declaration.id());
        self.world.declare(0, declaration);
        self.world.run_until(self.world.state.now + 30 * SECOND);
        for peer in self.holders.clone() {
            self.world.crash(peer, false);
        }
    }

    /// Fills the holders' disks with stretches of which the revoked peer has signed nothing, a little, half
    /// or all.
    fn write_history(&mut self) {
        let mut published = WALL_START_MS - DAY_MS;
        for _ in 0..self.rng.random_range(2..=4) {
            let share = *[0.0, 0.03, 0.5, 0.5, 1.0].choose(&mut self.rng).expect("there are some");
            for _ in 0..self.rng.random_range(100..1_800) {
                published += self.rng.random_range(0..20);
                let origin = if self.rng.random_bool(share) { self.revoked } else { 0 };
                let envelope = self.store(origin, published, self.holders.clone());
                self.history.add(envelope);
            }
        }
        // Transactions of a clock that was ahead are owed to no peer yet, and are more than a peer holds
        // back.
        if self.rng.random_bool(0.1) {
            for number in 0..2_000 {
                self.store(0, WALL_START_MS + DAY_MS + number, self.holders.clone());
            }
        }
    }

    /// Puts a transaction on the disks of `peers`.
    fn store(&mut self, origin: usize, published: u64, peers: Range<usize>) -> Arc<Envelope> {
        self.last_sequence += 1;
        let body = Arc::new(Body::new(random::bytes(&mut self.rng, 8)));
        let private = self.private.filter(|_| self.rng.random_bool(0.9));
        let open = OPEN[usize::from(peers == self.holders && self.rng.random_bool(0.1))];
        let origin = &self.world.state.machines[origin];
        let header = Header {
            network: self.world.state.settings.config.network.clone(),
            origin: origin.id,
            incarnation: 1,
            sequence: self.last_sequence,
            register: if private.is_some() { PRIVATE } else { open }.into(),
            private,
            register_sequence: 0,
            shared_key: None,
            headers: Headers::default(),
            published: WallTime::from_unix_ms(published),
            body_bytes: 8,
            body_root: body.root(),
        };
        let envelope = seal::envelope(header, &origin.certificate);
        for machine in &mut self.world.state.machines[peers] {
            let envelope = envelope.clone();
            let body = body.clone();
            machine.disk.write(Write::Transaction { op: OpId(0), envelope, body, submitted: None });
            machine.disk.begin();
            machine.disk.commit();
        }
        envelope
    }

    /// The newcomers start together, and one may crash halfway. Returns whether all have caught up.
    fn join(&mut self) -> bool {
        self.start_holders();
        for peer in self.newcomers.clone() {
            self.world.start(peer, &KnownRecords::default());
        }
        if self.rng.random_bool(0.3) {
            let until = self.world.state.now + self.rng.random_range(0..4 * SECOND);
            self.run_until(true, |run| run.world.state.now >= until);
            self.world.crash(self.newcomers.start, false);
            self.world.start(self.newcomers.start, &KnownRecords::default());
        }
        let until = self.world.state.now + LINKING_LASTS;
        self.run_until(true, |run| run.world.state.now >= until);
        let calm = self.world.state.network.conditions;
        if self.rng.random_bool(0.3) {
            self.world.set_conditions(Conditions { drop: 0.03, ..calm });
        }
        let is_complete = self.await_history(true);
        self.world.set_conditions(calm);
        if is_complete && !self.run_until(false, |run| run.running().all(claims_all)) {
            let peers: Vec<usize> = self.running().filter(|it| !claims_all(it)).map(|it| it.number).collect();
            let detail =
                format!("peers {peers:?} hold all that they trust, and say that they have not caught up");
            self.record((Property::CaughtUpIsTrue, peers, detail));
        }
        is_complete
    }

    /// A holder and a newcomer return with transactions that lie among and behind the refused ones, and that
    /// no push brings.
    fn spread_late_transactions(&mut self) -> bool {
        for peer in [0, self.newcomers.start] {
            self.world.crash(peer, false);
            for _ in 0..3 {
                let published = WALL_START_MS - DAY_MS + self.rng.random_range(0..60_000);
                let envelope = self.store(peer, published, peer..peer + 1);
                self.history.add(envelope);
            }
            self.world.start(peer, &KnownRecords::default());
        }
        self.await_history(false)
    }

    /// The revocation is withdrawn, so the whole history is owed.
    fn restore_trust(&mut self) {
        for peer in 0..self.revoked {
            self.world.state.machines[peer].distrusted.clear();
            self.world.send_input(peer, Input::TrustChanged);
        }
        self.await_history(false);
    }

    /// A newcomer hands over to the holders, whose stores will never equal its own.
    fn drain(&mut self) {
        let leaving = self.world.state.machines[self.newcomers.clone()].iter().map(|it| it.id).collect();
        let peer = self.newcomers.start;
        self.world.send_input(peer, Input::Drain { leaving, leave: false });
        if !self.run_until(false, |run| run.world.has_drained(peer)) {
            self.record((Property::LeaverForgotten, vec![peer], format!("peer {peer} has not drained")));
        }
    }

    fn running(&self) -> impl Iterator<Item = &Machine> {
        self.world.state.machines.iter().filter(|machine| machine.runs())
    }

    /// Runs until every peer holds what it trusts. Returns whether that happened in time.
    fn await_history(&mut self, checks_claims: bool) -> bool {
        self.run_until(checks_claims, |run| run.running().all(|machine| run.history.is_complete_at(machine)));
        let missing = self.running().find_map(|machine| self.history.find_missing(machine));
        missing.map(|finding| self.record(finding)).is_none()
    }

    /// Runs under live traffic until `is_done`, or for `STAGE_MAX`. Returns whether it is done.
    fn run_until(&mut self, checks_claims: bool, is_done: impl Fn(&Self) -> bool) -> bool {
        let began = self.world.state.now;
        while !is_done(self) {
            let lasts = self.world.state.now - began;
            if lasts >= STAGE_MAX {
                return false;
            }
            if lasts < TRAFFIC_LASTS {
                let register = if self.private.is_some() && self.rng.random() { PRIVATE } else { OPEN[0] };
                self.world.submit_to(0, register, random::bytes(&mut self.rng, 8), "");
            }
            self.world.run_until(self.world.state.now + STEP.max(lasts / 20));
            let judged = self.running().filter(|it| checks_claims && self.newcomers.contains(&it.number));
            let false_claims = judged.filter_map(|machine| self.history.find_false_claim(machine));
            for finding in false_claims.chain(self.running().filter_map(find_oversized)).collect::<Vec<_>>() {
                self.record(finding);
            }
        }
        true
    }

    fn record(&mut self, (property, peers, detail): Finding) {
        if self.violations.iter().all(|known| known.property != property) {
            let detail = format!("in the network with newcomers, {detail}");
            self.violations.push(Violation { property, at: self.world.state.now, peers, detail });
        }
    }
}

/// Whether a peer says that it has caught up on all its registers.
fn claims_all(machine: &Machine) -> bool {
    machine.core.as_ref().is_some_and(|core| {
        core.view().status().caught_up && core.view().registers().iter().all(|register| register.is_caught_up)
    })
}

fn find_oversized(machine: &Machine) -> Option<Finding> {
    let size = machine.core.as_ref()?.view().sizes().into_iter().find(|size| size.len > size.max)?;
    let detail =
        format!("peer {} has {} {}, at most {} are allowed", machine.number, size.len, size.name, size.max);
    Some((Property::Bounded, vec![machine.number], detail))
}
