//! The schedule of a `soak` run: timed submissions, faults and recoveries, derived from the seed and the mix
//! (the rates of the faults) before the run starts. `play` executes it.

use clap::ValueEnum;
use rand::RngExt;
use rand::seq::IndexedRandom;
use rand_chacha::ChaCha8Rng;
use sorcha_peer_core::KnownRecords;
use sorcha_peer_core::event::Input;
use sorcha_peer_core::types::Address;

use super::client::{Client, Draft};
use super::mix::{BOOTSTRAP_PEERS, Mix};
use super::{erasures, registers};
use crate::disk::Trouble;
use crate::network::Conditions;
use crate::network::line::Line;
use crate::network::partition::Partition;
use crate::peers::{Moment, address_of};
use crate::queue::Micros;
use crate::random;
use crate::world::World;

/// A bootstrap address at which no peer is.
pub(super) const NOWHERE: &str = "10.255.255.255:7450";
/// A supervisor kills a peer this long after telling it to stop.
pub(super) const STOP_AFTER: Micros = 500_000;
/// Bodies in runs with private registers have at most five chunks, which keeps a run short.
const BYTES_WITH_REGISTERS_MAX: usize = 80_000;

/// The transactions of backlogs are numbered from here, far above all other submissions.
const FIRST_BACKLOG_NUMBER: u64 = 1 << 32;

/// The kind of fault, for reports; `None` if the action is not a fault.
type Fault = Option<&'static str>;

type Change = dyn Fn(&mut World, &mut Client);

/// One scheduled action on the world.
pub(super) struct Act {
    pub(super) at: Micros,
    pub(super) fault: Fault,
    pub(super) apply: Box<Change>,
}

/// The peers that join late: those with the highest numbers.
pub(super) fn late(mix: &Mix) -> std::ops::Range<usize> {
    mix.first_late()..mix.peers
}

/// The peers behind NATs: those that follow the bootstrap peers.
pub(super) fn hidden(mix: &Mix) -> std::ops::Range<usize> {
    BOOTSTRAP_PEERS..(BOOTSTRAP_PEERS + (mix.peers as f64 * mix.nat) as usize).min(late(mix).start)
}

/// Stops a peer as a supervisor does. A keeper of cursors first hands them over.
pub(super) fn stop(world: &mut World, peer: usize) {
    world.hand_over(peer);
    world.shut_down(peer, false);
    world.run_until(world.state.now + STOP_AFTER);
    world.crash(peer, false);
}

/// The submissions and the faults of a mix, except those that concern only its workers.
pub(super) fn plan(seed: u64, mix: &Mix) -> Plan {
    let failover = mix.workers.as_ref().filter(|workers| workers.failover.is_some());
    let peers = failover.map_or(mix.peers, |workers| workers.keepers);
    let mut plan = Plan { seed, peers, length: mix.seconds * 1_000_000, acts: Vec::new() };
    if failover.is_none() {
        plan.submissions(mix);
    }
    let mut joins = random::child(seed, "soak join", 0);
    for peer in late(mix) {
        let at = joins.random_range(0..plan.length);
        plan.act(at, Some("late joins"), move |world, _| world.start(peer, &KnownRecords::default()));
    }
    plan.processes(mix);
    plan.network(mix);
    plan.disks(mix);
    plan.clocks_and_operators(mix);
    plan.registers(mix);
    plan.sites(mix);
    plan.erasures(mix);
    plan.routers(mix);
    plan.lines(mix);
    plan
}

/// The actions of a run, in any order.
pub(super) struct Plan {
    pub(super) seed: u64,
    /// Faults hit so many of the first peers.
    pub(super) peers: usize,
    /// Faults begin before this time.
    pub(super) length: Micros,
    pub(super) acts: Vec<Act>,
}

impl Plan {
    /// Adds an action.
    pub(super) fn act(
        &mut self,
        at: Micros,
        fault: Fault,
        apply: impl Fn(&mut World, &mut Client) + 'static,
    ) {
        self.acts.push(Act { at, fault, apply: Box::new(apply) });
    }

    /// Schedules a restart of a peer, if it is not running at that time.
    pub(super) fn start_again(&mut self, at: Micros, peer: usize) {
        self.act(at, None, move |world, client| client.start_again(world, peer));
    }

    fn set_network(&mut self, at: Micros, fault: Fault, change: impl Fn(&mut Conditions) + 'static) {
        self.act(at, fault, move |world, _| {
            let mut conditions = world.state.network.conditions;
            change(&mut conditions);
            world.set_conditions(conditions);
        });
    }

    /// Schedules a change to the faults of a disk.
    pub(super) fn set_disk(
        &mut self,
        at: Micros,
        fault: Fault,
        peer: usize,
        change: impl Fn(&mut Trouble) + 'static,
    ) {
        self.act(at, fault, move |world, _| {
            let mut trouble = world.state.machines[peer].disk.trouble;
            change(&mut trouble);
            world.set_disk_faults(peer, trouble);
        });
    }

    /// Calls `add` at random times with this mean interval, each time for a random peer.
    pub(super) fn each(
        &mut self,
        kind: &str,
        every_seconds: f64,
        mut add: impl FnMut(&mut Self, &mut ChaCha8Rng, Micros, usize),
    ) {
        if every_seconds == 0.0 {
            return;
        }
        let rng = &mut random::child(self.seed, kind, 0);
        for at in times(rng, self.length, (every_seconds * 1e6) as Micros) {
            let peer = rng.random_range(0..self.peers);
            add(self, rng, at, peer);
        }
    }

    fn submissions(&mut self, mix: &Mix) {
        let mut number = 0;
        self.each("soak submit", mix.submit_every_seconds, |plan, rng, at, peer| {
            let bytes = match rng.random_range(0..10) {
                0 => 0,
                1 => rng.random_range(5_000..200_000),
                _ => rng.random_range(1..3_000),
            };
            number += 1;
            let draft = Draft { peer, number, bytes, keyed: rng.random_bool(0.4), register: "sim" };
            let draft = if mix.registers.is_some() {
                Draft {
                    register: registers::choose_register(rng),
                    bytes: bytes % BYTES_WITH_REGISTERS_MAX,
                    ..draft
                }
            } else {
                draft
            };
            plan.act(at, None, move |world, client| client.submit(world, draft));
        });
    }

    fn registers(&mut self, mix: &Mix) {
        let Some(rates) = mix.registers else { return };
        let retention_age_ms = (mix.retention_seconds > 0).then(|| mix.retention_seconds.max(60) * 1000);
        for register in registers::PRIVATE {
            // Repeated, because the founder may be down.
            for at in [500_000, self.length / 4, self.length / 2] {
                self.act(at, None, move |world, client| register.found(world, client, retention_age_ms));
            }
        }
        self.each("soak change", rates.change_every_seconds, |plan, rng, at, _| {
            let register = *registers::PRIVATE.choose(rng).expect("there are some");
            // Half of the changes coincide with another one.
            for _ in 0..rng.random_range(1..=2) {
                let at = at + rng.random_range(0..50_000);
                let draw = rng.random();
                plan.act(at, Some("changes of registers"), move |world, _| register.change(world, draw));
            }
        });
        self.each("soak cutoffs", rates.change_every_seconds / 2.0, |plan, rng, at, _| {
            let register = *registers::PRIVATE.choose(rng).expect("there are some");
            let draw = rng.random();
            plan.act(at, None, move |world, _| register.sign_cutoffs(world, draw));
        });
        self.each("soak pry", rates.pry_every_seconds, |plan, rng, at, peer| {
            let draw = rng.random();
            plan.act(at, Some("questions of non-members"), move |world, _| world.pry(peer, draw));
        });
    }

    fn erasures(&mut self, mix: &Mix) {
        let Some(rates) = mix.erasures else { return };
        let crashes = mix.moment_every_seconds > 0.0;
        self.each("soak erase", rates.erase_every_seconds, |plan, rng, at, peer| {
            let register = *registers::PRIVATE.choose(rng).expect("there are some");
            let draw = rng.random();
            plan.act(at, None, move |world, client| erasures::submit(world, client, register, draw));
            let at = at + rng.random_range(3_000..200_000);
            if crashes && rng.random_bool(0.3) {
                // Around the write of the erasure, or before its purge has ended.
                let moment = *[Moment::Written, Moment::Committed].choose(rng).expect("there are some");
                if rng.random_bool(0.5) {
                    plan.act(at, None, move |world, _| world.set_trap(peer, moment));
                } else {
                    plan.act(at + rng.random_range(0..2_500_000), Some("crashes"), move |world, _| {
                        world.crash(peer, false);
                    });
                }
                plan.start_again(at + rng.random_range(3_000_000..10_000_000), peer);
            }
            plan.act(at, Some("erasures"), move |world, _| erasures::erase(world, register, draw));
        });
        self.each("soak erase without right", 3.0 * rates.erase_every_seconds, |plan, rng, at, _| {
            let register = *registers::PRIVATE.choose(rng).expect("there are some");
            let draw = rng.random();
            plan.act(at, Some("erasures by non-owners"), move |world, _| {
                erasures::erase_without_right(world, register, draw);
            });
        });
    }

    fn processes(&mut self, mix: &Mix) {
        self.each("soak crash", mix.crash_every_seconds, |plan, rng, at, peer| {
            let back = at + rng.random_range(500_000..20_000_000);
            let silent = rng.random_bool(0.3);
            let fault = if silent { "machines lost" } else { "crashes" };
            plan.act(at, Some(fault), move |world, _| world.crash(peer, silent));
            plan.start_again(back, peer);
        });
        // Crashes a peer at a chosen point of its work.
        self.each("soak moment", mix.moment_every_seconds, |plan, rng, at, peer| {
            let moment = *Moment::value_variants().choose(rng).expect("there are some");
            plan.act(at, None, move |world, _| world.set_trap(peer, moment));
            plan.start_again(at + rng.random_range(500_000..10_000_000), peer);
        });
        self.each("soak stop", mix.stop_every_seconds, |plan, rng, at, peer| {
            plan.act(at, Some("stops"), move |world, _| stop(world, peer));
            plan.start_again(at + rng.random_range(1_000_000..10_000_000), peer);
        });
    }

    fn network(&mut self, mix: &Mix) {
        let heal = |world: &mut World, _: &mut Client| world.set_partition(Partition::none());
        self.each("soak partition", mix.partition_every_seconds, |plan, rng, at, _| {
            let draw: u64 = rng.random();
            let one_way: bool = rng.random_bool(0.2);
            let fault = if one_way { "one-way partitions" } else { "partitions" };
            plan.act(at, Some(fault), move |world, _| {
                let side =
                    (0..world.state.machines.len()).map(|peer| (draw >> (peer % 64) & 1) as u8).collect();
                world.set_partition(Partition::new(side, one_way));
            });
            plan.act(at + rng.random_range(1_000_000..30_000_000), None, heal);
        });
        self.each("soak away", mix.away_every_seconds, |plan, rng, at, peer| {
            plan.act(at, Some("peers cut off for minutes"), move |world, _| world.cut_off(peer));
            plan.act(at + rng.random_range(60_000_000..240_000_000), None, heal);
        });
        // Whole frames are dropped. "soak loss" loses packets, which TCP sends again.
        self.each("soak drop", mix.drop_every_seconds, |plan, rng, at, _| {
            let share = rng.random_range(0.05..0.5);
            let end = at + rng.random_range(1_000_000..10_000_000);
            plan.set_network(at, Some("times of shedding"), move |network| network.drop = share);
            plan.set_network(end, None, |network| network.drop = 0.0);
        });
        self.each("soak loss", mix.loss_every_seconds, |plan, rng, at, _| {
            let share = rng.random_range(0.01..0.2);
            let end = at + rng.random_range(1_000_000..10_000_000);
            plan.set_network(at, Some("times of TCP loss"), move |network| network.tcp_loss = share);
            plan.set_network(end, None, |network| network.tcp_loss = 0.0);
        });
    }

    fn lines(&mut self, mix: &Mix) {
        // Evenly spread on a logarithmic scale.
        let draw_rate = |rng: &mut ChaCha8Rng| (32e3 * (10e6_f64 / 32e3).powf(rng.random())) as u64;
        let mut number = FIRST_BACKLOG_NUMBER;
        self.each("soak throttle", mix.throttle_every_seconds, |plan, rng, mut at, peer| {
            if rng.random_bool(0.5) {
                plan.act(at, Some("backlogs"), move |world, _| world.cut_off(peer));
                // In about half of the cases, the links have timed out by then.
                at += rng.random_range(0..30_000_000);
                let register = if mix.registers.is_some() { registers::choose_register(rng) } else { "sim" };
                for _ in 0..rng.random_range(100..300) {
                    number += 1;
                    at += rng.random_range(0..10_000);
                    let draft =
                        Draft { peer, number, bytes: rng.random_range(8..400), keyed: false, register };
                    plan.act(at, None, move |world, client| client.submit(world, draft));
                }
                plan.act(at, None, |world, _| world.set_partition(Partition::none()));
            }
            for _ in 0..rng.random_range(1..=3) {
                let line = Line { up_bps: draw_rate(rng), down_bps: draw_rate(rng) };
                plan.act(at, Some("throttled lines"), move |world, _| world.set_line(peer, line));
                at += rng.random_range(2_000_000..15_000_000);
            }
            plan.act(at, None, move |world, _| world.set_line(peer, Line::FAST));
        });
    }

    fn sites(&mut self, mix: &Mix) {
        let Some(sites) = mix.sites else { return };
        let late = late(mix).start;
        self.each("soak site", sites.lose_every_seconds, |plan, rng, at, peer| {
            let is_lost = move |other: &usize| sites.geography.region(*other) == sites.geography.region(peer);
            let back = at + rng.random_range(5_000_000..120_000_000);
            if rng.random_bool(0.5) {
                plan.act(at, Some("sites cut off"), move |world, _| {
                    let side =
                        (0..world.state.machines.len()).map(|other| u8::from(is_lost(&other))).collect();
                    world.set_partition(Partition::new(side, false));
                });
                return plan.act(back, None, |world, _| world.set_partition(Partition::none()));
            }
            plan.act(at, Some("sites down"), move |world, _| {
                (0..late).filter(is_lost).for_each(|other| world.crash(other, true));
            });
            (0..late).filter(is_lost).for_each(|other| plan.start_again(back, other));
        });
    }

    fn routers(&mut self, mix: &Mix) {
        let hidden = hidden(mix);
        let Some(rates) = mix.routers.filter(|_| !hidden.is_empty()) else { return };
        self.each("soak renumber", rates.renumber_every_seconds, |plan, rng, at, _| {
            let peer = rng.random_range(hidden.clone());
            plan.act(at, Some("new local addresses"), move |world, _| world.renumber(peer));
        });
        self.each("soak line", rates.cut_every_seconds, |plan, rng, at, _| {
            let peer = rng.random_range(hidden.clone());
            plan.act(at, Some("LANs cut off"), move |world, _| world.cut_line(peer));
            let back = at + rng.random_range(1_000_000..60_000_000);
            plan.act(back, None, |world, _| world.set_partition(Partition::none()));
        });
        self.each("soak outage", rates.outage_every_seconds, |plan, rng, at, _| {
            let back = at + rng.random_range(5_000_000..90_000_000);
            for peer in (0..plan.peers).filter(|peer| !hidden.contains(peer)) {
                plan.act(at, Some("machines lost"), move |world, _| world.crash(peer, true));
                plan.start_again(back, peer);
            }
        });
    }

    fn disks(&mut self, mix: &Mix) {
        let after = |rng: &mut ChaCha8Rng| rng.random_range(1_000_000..15_000_000);
        self.each("soak full", mix.full_every_seconds, |plan, rng, at, peer| {
            plan.set_disk(at, Some("full disks"), peer, |disk| disk.full = true);
            plan.set_disk(at + after(rng), None, peer, |disk| disk.full = false);
        });
        self.each("soak slow", mix.slow_every_seconds, |plan, rng, at, peer| {
            let slowness = rng.random_range(10..200);
            plan.set_disk(at, Some("slow disks"), peer, move |disk| disk.slowness = slowness);
            plan.set_disk(at + after(rng), None, peer, |disk| disk.slowness = 1);
        });
        self.each("soak write errors", mix.write_errors_every_seconds, |plan, rng, at, peer| {
            plan.set_disk(at, Some("failing writes"), peer, |disk| disk.writes_fail = true);
            plan.set_disk(at + after(rng), None, peer, |disk| disk.writes_fail = false);
        });
        self.each("soak read errors", mix.read_errors_every_seconds, |plan, rng, at, peer| {
            plan.set_disk(at, Some("failing reads"), peer, |disk| disk.reads_fail = true);
            plan.set_disk(at + after(rng), None, peer, |disk| disk.reads_fail = false);
        });
        self.each("soak wipe", mix.wipe_every_seconds, |plan, _, at, peer| {
            plan.act(at, Some("disks wiped"), move |world, _| world.replace_disk(peer, false));
            plan.start_again(at + 1_000_000, peer);
        });
        let mut restored = Vec::new();
        self.each("soak restore", mix.restore_every_seconds, |plan, rng, at, peer| {
            let later = at + rng.random_range(2_000_000..20_000_000);
            plan.act(at, None, move |world, _| world.back_up(peer));
            plan.act(later, Some("disks restored"), move |world, _| world.replace_disk(peer, true));
            restored.push(peer);
        });
        for peer in restored {
            // Restart the peer at the end, unless another action already has.
            self.start_again(self.length, peer);
        }
    }

    fn clocks_and_operators(&mut self, mix: &Mix) {
        let stray = mix.clock_stray_seconds as i64 * 1000;
        self.each("soak clock", mix.clock_every_seconds, |plan, rng, at, peer| {
            let ahead_ms = rng.random_range(-stray..=stray);
            plan.act(at, Some("clock jumps"), move |world, _| world.set_wall_ahead(peer, ahead_ms));
        });
        self.each("soak drain", mix.drain_every_seconds, |plan, rng, at, peer| {
            plan.act(at, Some("drains"), move |world, _| {
                world.hand_over(peer);
                world.send_input(peer, Input::Drain { leaving: Vec::new(), leave: false });
            });
            let end = at + rng.random_range(1_000_000..10_000_000);
            plan.act(end, None, move |world, _| world.resume(peer));
        });
        self.each("soak bootstrap", mix.bootstrap_every_seconds, |plan, rng, at, peer| {
            let draw: u64 = rng.random();
            plan.act(at, Some("other bootstraps"), move |world, _| {
                // One address that exists, and one that does not.
                let existing = address_of((draw % world.state.machines.len() as u64) as usize);
                let addresses = vec![existing, Address::new(NOWHERE)];
                world.send_input(peer, Input::Bootstrap { addresses });
            });
        });
    }
}

/// The event times of a Poisson process with this mean interval.
fn times(rng: &mut ChaCha8Rng, length: Micros, mean: Micros) -> Vec<Micros> {
    let mut times = Vec::new();
    let mut at = 0;
    loop {
        let unit: f64 = rng.random();
        at += (-(1.0 - unit).ln() * mean as f64) as Micros + 1;
        if at >= length {
            return times;
        }
        times.push(at);
    }
}
