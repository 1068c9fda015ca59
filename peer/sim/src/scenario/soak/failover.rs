//! The parts of a `soak` run that concentrates on failover: its machines, and the faults that cannot be
//! scheduled in advance, because each waits until the network has recovered from the last.
//!
//! The *keepers* are the peers that store the workers' cursors. The one that serves a cursor is its *server*.

use std::sync::Arc;

use bytes::Bytes;
use rand::RngExt;
use rand::seq::{IndexedRandom, SliceRandom};
use rand_chacha::ChaCha8Rng;
use sorcha_peer_core::envelope::{Envelope, Header};
use sorcha_peer_core::headers::Headers;
use sorcha_peer_core::register::{OpenRegisters, RegisterId};
use sorcha_peer_core::tree::Body;
use sorcha_peer_core::types::{PeerId, WallTime};
use sorcha_peer_cursors::fails_over;

use super::mix::RegisterMix;
use super::plan::stop;
use super::registers;
use super::timeline::Timeline;
use super::workers::{RECOVERY_MAX, is_starting};
use crate::network::Conditions;
use crate::network::partition::Partition;
use crate::peers::WALL_START_MS;
use crate::property::Property;
use crate::queue::{MS, Micros, SECOND};
use crate::register_set::REGISTERS;
use crate::worker_mix::{Backlog, FailoverMix, KeeperFaults, RETENTION_SECONDS_MIN, WorkerMix};
use crate::world::{WorkerPhase, Workers, World};
use crate::{random, seal};

/// The promised time from a cut until workers get new transactions again.
const INTERRUPTION_MAX: Micros = 10 * SECOND;
/// The interval at which the scenario looks whether what it waits for has happened.
const LOOK_INTERVAL: Micros = 100 * MS;
/// The origin of the backlog, which does not run.
const RETIRED_URI: &str = "spiffe://a.test/sim/retired";

/// Gives the machines their roles, their clocks and the backlog. Call it before any is started.
pub(super) fn cast(world: &mut World, failover: &FailoverMix) {
    let seed = world.state.settings.seed;
    let rng = &mut random::child(seed, "soak backlog", 0);
    registers::cast(world, RegisterMix::default(), 0, seed);
    if let Some(machine) = failover.partial.and_then(|partial| world.state.machines.get_mut(partial)) {
        machine.holds = OpenRegisters::chosen(registers::OPEN.map(RegisterId::of_open));
    }
    let mut backlog = make_backlog(world, failover.backlog, rng);
    let offset_ms_max = failover.clock_offset_ms_max.abs();
    for peer in 0..world.state.machines.len() {
        world.set_wall_ahead(peer, rng.random_range(-offset_ms_max..=offset_ms_max));
        backlog.shuffle(rng);
        world.place(peer, &backlog);
    }
}

fn make_backlog(world: &World, backlog: Backlog, rng: &mut ChaCha8Rng) -> Vec<Arc<Envelope>> {
    // Each start of the origin has its own series of numbers. A step of 2 leaves a hole after each number.
    let (starts, length, step) = match backlog {
        Backlog::Small => (2, 10, 1),
        Backlog::SeveralMessages => (rng.random_range(650..1_200), 1, 1),
        Backlog::TooManyStreams => (8_400, 1, 1),
        Backlog::TooManyRanges => (1, 1_300, 2),
    };
    let certificate = seal::certificate(world.state.settings.seed, world.state.machines.len(), RETIRED_URI);
    let template = Header {
        network: world.state.settings.config.network.clone(),
        origin: PeerId::of_uri(RETIRED_URI),
        incarnation: 0,
        sequence: 0,
        register: REGISTERS[0].into(),
        private: None,
        register_sequence: 0,
        published: WallTime::from_unix_ms(WALL_START_MS),
        body_bytes: 0,
        body_root: Body::new(Bytes::new()).root(),
        shared_key: None,
        headers: Headers::default(),
    };
    let numbers = (0..starts).flat_map(|start| (0..length).map(move |index| (start, 1 + index * step)));
    let sign = |(start, sequence)| {
        let incarnation = WALL_START_MS - 100_000 + start;
        seal::envelope(
            Header { incarnation, sequence, register_sequence: sequence, ..template.clone() },
            &certificate,
        )
    };
    numbers.map(sign).collect()
}

/// Starts the workers, and injects the faults that are not in the timeline.
pub(super) fn play_faults(world: &mut World, timeline: &mut Timeline<'_>, mix: &WorkerMix) {
    let rng = random::child(world.state.settings.seed, "soak single faults", 0);
    let mut run = KeeperRun { world, timeline, mix, rng };
    if mix.faults() != KeeperFaults::Any {
        run.await_serving();
    }
    run.world.clients.start_workers(&mut run.world.state, mix);
    match mix.faults() {
        KeeperFaults::Any => {}
        KeeperFaults::Isolation => run.isolate_keepers(),
        KeeperFaults::Orderly | KeeperFaults::Crashes => run.inject_single_faults(),
    }
}

struct KeeperRun<'a, 'plan> {
    world: &'a mut World,
    timeline: &'a mut Timeline<'plan>,
    mix: &'a WorkerMix,
    rng: ChaCha8Rng,
}

impl KeeperRun<'_, '_> {
    fn pause(&mut self, range: std::ops::Range<Micros>) {
        self.timeline.run_for(self.world, self.rng.random_range(range));
    }

    fn running_keepers(&self) -> Vec<usize> {
        (0..self.mix.keepers).filter(|keeper| self.world.state.machines[*keeper].runs()).collect()
    }

    fn find_server(&self, cursor: &str) -> Option<usize> {
        self.world.state.cursor_checker()?.find_server(cursor, &self.world.state.machines)
    }

    /// A running keeper that has not received the declaration of a private register of which it is a member.
    /// With a new disk, it serves before then, but cannot send other keepers the progress in that register.
    fn find_keeper_without_register(&self) -> Option<usize> {
        let machines = &self.world.state.machines;
        self.running_keepers().into_iter().find(|number| {
            let keeper = &machines[*number];
            machines.iter().any(|other| {
                let mut unknown = other.registers.keys().filter(|id| !keeper.registers.contains_key(*id));
                unknown.any(|id| other.counts_as_member(keeper, id))
            })
        })
    }

    /// Waits until all running keepers serve, know their private registers, and have had a second to say so.
    fn await_serving(&mut self) {
        let until = self.world.state.now + RECOVERY_MAX;
        loop {
            let starting = self.world.state.machines.iter().position(is_starting);
            let Some(keeper) = starting.or_else(|| self.find_keeper_without_register()) else { break };
            if self.world.state.now > until {
                let detail = format!("keeper {keeper} does not begin to serve, or lacks a private register");
                return self.world.state.violated(Property::OneServer, &[keeper], detail);
            }
            if self.world.state.now > until - RECOVERY_MAX / 2 {
                self.end_shedding();
            }
            self.timeline.run_for(self.world, LOOK_INTERVAL);
        }
        self.timeline.run_for(self.world, SECOND);
    }

    /// The plan may have cut off or postponed the end of this fault. A keeper cannot be expected to catch up
    /// while up to half of all frames are dropped for minutes.
    fn end_shedding(&mut self) {
        let conditions = self.world.state.network.conditions;
        if conditions.drop > 0.0 {
            self.world.set_conditions(Conditions { drop: 0.0, ..conditions });
        }
    }

    fn inject_single_faults(&mut self) {
        if self.mix.failover.as_ref().is_some_and(|failover| failover.has_retention) {
            self.timeline.run_for(self.world, RETENTION_SECONDS_MIN * SECOND);
        }
        while !self.timeline.is_finished() {
            self.pause(100 * MS..2 * SECOND);
            if self.world.clients.workers.as_ref().map(Workers::phase) == Some(WorkerPhase::Resting) {
                continue;
            }
            let victim = self.choose_victim();
            if self.rng.random_bool(0.3) {
                self.scale(victim);
            } else {
                self.restart(victim);
            }
            self.await_serving();
        }
    }

    /// A running keeper: usually one that serves a cursor.
    fn choose_victim(&mut self) -> usize {
        let servers: Vec<usize> =
            self.mix.cursors.iter().filter_map(|cursor| self.find_server(&cursor.name)).collect();
        let is_aimed = !servers.is_empty() && self.rng.random_bool(0.7);
        let candidates = if is_aimed { servers } else { self.running_keepers() };
        *candidates.choose(&mut self.rng).expect("two keepers stay")
    }

    /// Stops or crashes a keeper, and starts it again later.
    fn restart(&mut self, victim: usize) {
        if self.mix.faults() == KeeperFaults::Crashes && self.rng.random_bool(0.7) {
            self.world.state.count("crashes");
            self.world.crash(victim, false);
            if self.rng.random_bool(0.3) {
                self.world.state.count("lost disks");
                self.world.replace_disk(victim, false);
            }
        } else {
            self.world.state.count("orderly stops");
            stop(self.world, victim);
        }
        self.pause(200 * MS..6 * SECOND);
        self.timeline.client.start_again(self.world, victim);
    }

    /// Adds a keeper, or removes one with its disk unless fewer than two members of the private register
    /// would stay.
    fn scale(&mut self, victim: usize) {
        let running = self.running_keepers();
        let staying =
            running.iter().filter(|keeper| **keeper != victim && !self.mix.is_outsider(**keeper)).count();
        if let Some(absent) = (0..self.mix.keepers).find(|keeper| !running.contains(keeper))
            && self.rng.random_bool(0.6)
        {
            self.world.state.count("scaled up");
            self.timeline.client.start_again(self.world, absent);
        } else if staying >= 2 {
            self.world.state.count("scaled down");
            stop(self.world, victim);
            self.world.replace_disk(victim, false);
        }
    }

    /// Cuts the server off from all other peers, and then every peer. The workers still reach all keepers,
    /// and must go on.
    fn isolate_keepers(&mut self) {
        self.pause(3 * SECOND..5 * SECOND);
        let Some(victim) = self.find_server(&self.mix.cursors[0].name) else {
            let detail = "no keeper serves the cursor although nothing has failed".to_owned();
            return self.world.state.violated(Property::OneServer, &[], detail);
        };
        self.world.cut_off(victim);
        let last = self.world.state.machines.len() - 1;
        if !self.is_processed_in_time(&[last], Some(victim)) {
            let detail = format!("workers have not gone on since keeper {victim} was cut off");
            self.world.state.violated(Property::WorkersLeaveLoneKeeper, &[victim], detail);
        }
        self.world.set_partition(Partition::new((0..=last as u8).collect(), false));
        self.pause(4 * SECOND..7 * SECOND);
        if !self.is_processed_in_time(&self.running_keepers(), None) {
            let detail = "workers get nothing while every keeper is alone".to_owned();
            self.world.state.violated(Property::LoneKeepersServe, &[], detail);
        }
    }

    /// Submits a transaction at each of the `origins`. Waits until each cursor that fails over has processed
    /// one of them, and all its workers are served by another keeper than `abandoned`.
    fn is_processed_in_time(&mut self, origins: &[usize], abandoned: Option<usize>) -> bool {
        let body = Bytes::copy_from_slice(&self.world.state.now.to_le_bytes());
        let tokens: Vec<u64> = origins
            .iter()
            .filter_map(|origin| self.world.submit_to(*origin, REGISTERS[0], body.clone(), ""))
            .collect();
        let is_served = |world: &World, cursor: &str| {
            let (Some(checker), Some(workers)) = (world.state.cursor_checker(), &world.clients.workers)
            else {
                return false;
            };
            let replies = tokens
                .iter()
                .filter_map(|token| world.state.ledger.submissions[*token as usize].reply.as_ref());
            let has_left =
                |server: Option<usize>| abandoned.is_none() || server.is_some() && server != abandoned;
            replies.flatten().any(|id| checker.has_processed(cursor, id))
                && workers.servers_of(cursor).all(has_left)
        };
        let until = self.world.state.now + INTERRUPTION_MAX;
        while self.world.state.now <= until {
            let mut shared = self.mix.cursors.iter().filter(|cursor| fails_over(&cursor.name));
            if shared.all(|cursor| is_served(self.world, &cursor.name)) {
                return true;
            }
            self.timeline.run_for(self.world, LOOK_INTERVAL);
        }
        false
    }
}
