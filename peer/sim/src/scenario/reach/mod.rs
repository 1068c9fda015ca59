//! The `reach` scenario: how fast, and at what cost, transactions reach all peers. A run links the peers,
//! applies the faults, warms up, and then submits the measured transactions at fixed intervals. Its results
//! are in docs/internals/benchmarks.md.

mod faults;
pub mod report;
mod spread;

use std::time::{Duration, Instant};

use clap::builder::TypedValueParser;
use clap::{Args, ValueEnum};
use rand::seq::SliceRandom;
use rand::{Rng, RngExt};
use rand_chacha::ChaCha8Rng;
use serde::Serialize;
use sorcha_peer_core::KnownRecords;
use sorcha_registers::{Declaration, Edit, Roles};

pub use self::faults::Faults;
use self::report::{KindReport, ReachReport};
use self::spread::{REACH_BY, Spread, Stretches};
use super::files::{count, number};
use super::turnover::{BOOTSTRAP_PEERS, Turnover, audience};
use crate::ledger::{GOSSIP, Journey, Kind};
use crate::network::Conditions;
use crate::network::delay::Delay;
use crate::network::geography::Geography;
use crate::queue::Micros;
use crate::random;
use crate::report::{Quantiles, memory_peak_bytes};
use crate::world::{Settings, World};

/// A heartbeat interval longer than any run, so that dead peers stay undetected, as
/// docs/internals/benchmarks.md requires.
const HEARTBEAT_NEVER: Duration = Duration::from_secs(3600);
/// Links have settled when their number has not changed for this long.
const LINKS_STABLE_FOR: Micros = 3_000_000;
/// Longest wait for links to settle.
const SETTLING_MAX: Micros = 300_000_000;
/// Interval between warm-up transactions: long enough that each is answered, short enough to add little to
/// the run.
const WARM_UP_SPACING: Micros = 50_000;
/// Pause after the last warm-up transaction, so that the network becomes idle.
const IDLE_AFTER_WARM_UP: Micros = 3_000_000;
/// Newcomers join this long before the first transaction: just enough for a dial and a hello.
const NEWCOMERS_BEFORE: Micros = 1_000_000;
/// Most members of the private register; their declaration fits into a frame.
pub const MEMBERS_MAX: usize = 250;
/// The full name of the private register.
const PRIVATE: &str = "sim.test/private";
/// Time for the members to get the declaration and to link, also through relays.
const DECLARED_AFTER: Micros = 20_000_000;

/// What to measure, and under which conditions.
#[derive(Debug, Clone, Args, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Reach {
    /// Peers in the network (2 to 20000)
    #[arg(long, value_name = "N", default_value_t = 1000, value_parser = count(2..=20_000))]
    pub peers: usize,
    /// Transactions to be measured (1 to 10000)
    #[arg(long, value_name = "N", default_value_t = 20, value_parser = count(1..=10_000))]
    pub transactions: usize,
    /// Transactions sent before the measurement, to warm up the peers' estimates (0 to 10000)
    #[arg(long, value_name = "N", default_value_t = 100, value_parser = count(0..=10_000))]
    pub warm_up: usize,
    /// Length of each body in bytes (0 to 4194304); above 4096 bodies are fetched in chunks
    #[arg(long, value_name = "BYTES", default_value_t = 1024, value_parser = count(0..=4_194_304))]
    pub body_bytes: usize,
    /// Virtual time between two measured transactions, ms (10 to 600000)
    #[arg(long, value_name = "MS", default_value_t = 1000, value_parser = clap::value_parser!(u64).range(10..=600_000))]
    pub spacing_ms: u64,
    /// Rounds of reconciliation to wait for at the end, 10 s each on average (0 to 1000)
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u32).range(0..=1000))]
    pub repair_rounds: u32,
    /// Mean one-way delay, ms (0.1 to 10000)
    #[arg(long, value_name = "MS", default_value_t = 60.0, value_parser = number(0.1, 10_000.0))]
    pub delay_ms: f64,
    /// Spread of the delays: standard deviation of their logarithm (0 to 3)
    #[arg(long, value_name = "S", default_value_t = 0.5, value_parser = number(0.0, 3.0))]
    pub sigma: f64,
    /// Where the peers are.
    #[command(flatten)]
    #[serde(flatten)]
    pub geography: Geography,
    /// They begin once all peers are linked.
    #[command(flatten)]
    #[serde(flatten)]
    pub faults: Faults,
    /// Upload bandwidth of each peer, megabits per second (0 to 1000000); 0: unlimited
    #[arg(long = "bandwidth-mbps", value_name = "MBPS", default_value_t = 0, value_parser = megabits())]
    pub bandwidth_bps: u64,
    /// Download bandwidth of each peer, megabits per second (0 to 1000000); 0: unlimited
    #[arg(long = "download-mbps", value_name = "MBPS", default_value_t = 0, value_parser = megabits())]
    pub download_bps: u64,
    /// Model TCP's slow start, on new connections and after a pause
    #[arg(long)]
    pub slow_start: bool,
    /// Send frames first in, first out, as a router does. By default, urgent frames go first
    #[arg(long)]
    pub buffered: bool,
    /// Enable heartbeats, so that dead peers are detected (always with --churn-per-minute)
    #[arg(long)]
    pub heartbeat: bool,
    /// Start each peer knowing only three bootstrap peers instead of the whole network
    #[arg(long)]
    pub cold: bool,
    /// Start with the links between peers already established (not with --cold or --views)
    #[arg(long, conflicts_with_all = ["cold", "views", "routers"])]
    pub warm_start: bool,
    /// Submit to a private register with this many members, and measure delivery to those members (0 to 250).
    /// With 0, use an open register
    #[arg(long, value_name = "N", default_value_t = 0, value_parser = count(0..=MEMBERS_MAX as i64))]
    pub members: usize,
    /// Random seed. The same seed gives the same run
    #[arg(long, value_name = "N", default_value_t = 1)]
    pub seed: u64,
    /// Settings of the world; the fields above override its seed and conditions.
    #[arg(skip = Settings::without_records())]
    #[serde(skip)]
    pub settings: Settings,
}

fn megabits() -> impl TypedValueParser<Value = u64> {
    clap::value_parser!(u64).range(0..=1_000_000).map(|mbps| mbps * 1_000_000)
}

/// Submits random bodies at random origins.
struct Load<'a> {
    reach: &'a Reach,
    bodies: ChaCha8Rng,
    origins: ChaCha8Rng,
}

impl<'a> Load<'a> {
    fn new(reach: &'a Reach) -> Self {
        let child = |purpose| random::child(reach.seed, purpose, 0);
        Self { reach, bodies: child("bodies"), origins: child("origins") }
    }

    /// Submits at one of these peers. Returns that peer and the token.
    fn submit(&mut self, world: &mut World, from: &[usize]) -> (usize, u64) {
        let body = random::bytes(&mut self.bodies, self.reach.body_bytes);
        let origin = from[(self.origins.next_u32() as usize) % from.len()];
        let register = if self.reach.members == 0 { "sim" } else { PRIVATE };
        (origin, world.submit_to(origin, register, body, "").expect("live peers run"))
    }

    fn warm_up(&mut self, world: &mut World, from: &[usize]) {
        for _ in 0..self.reach.warm_up {
            self.submit(world, from);
            world.run_until(world.state.now + WARM_UP_SPACING);
        }
        world.run_until(world.state.now + IDLE_AFTER_WARM_UP);
    }
}

impl Reach {
    /// Runs it.
    pub fn run(&self) -> ReachReport {
        let began = Instant::now();
        let calm = Conditions {
            delay: Delay { mean_ms: self.delay_ms, sigma: self.sigma },
            geography: self.geography,
            bandwidth_bps: self.bandwidth_bps,
            download_bps: self.download_bps,
            slow_start: self.slow_start,
            buffered: self.buffered,
            ..Conditions::default()
        };
        let mut settings = Settings {
            seed: self.seed,
            conditions: calm,
            has_routers: self.faults.routers,
            records_frozen: self.faults.views > 0.0,
            ..self.settings.clone()
        };
        if !self.heartbeat && self.faults.churn_per_minute <= 0.0 {
            settings.config.discovery.heartbeat_interval = HEARTBEAT_NEVER;
        }
        // The longest time between two rounds of reconciliation: the core waits 0.5 to 1.5 times the
        // interval.
        let round = settings.config.sync_interval.as_micros() as Micros * 3 / 2;
        let mut world = World::new(settings);
        self.start(&mut world);
        let linked_after = if self.warm_start { world.state.now } else { settle(&mut world) };

        let members = self.declare(&mut world);
        let is_member = |peer: &usize| self.members == 0 || members.contains(peer);
        let mut load = Load::new(self);
        if self.faults.sudden {
            load.warm_up(&mut world, &(0..self.peers).filter(is_member).collect::<Vec<_>>());
        }
        let mut live = self.faults.kill(&mut world, self.seed);
        live.retain(is_member);
        world.set_conditions(Conditions { tcp_loss: self.faults.tcp_loss, ..calm });
        if !self.faults.sudden {
            load.warm_up(&mut world, &live);
        }
        let mut turnover =
            Turnover::new(self.faults.churn_per_minute, self.peers, BOOTSTRAP_PEERS, self.seed);
        let (tokens, stretches, links) = self.measure(&mut world, &mut load, &mut turnover, &live);
        let end = world.state.now + round * u64::from(self.repair_rounds) + REACH_BY;
        turnover.end();
        turnover.run_until(&mut world, end);

        let journeys: Vec<&Journey> =
            tokens.iter().filter_map(|token| world.state.ledger.journey(*token)).collect();
        let samples: Vec<(&Journey, Vec<usize>)> = journeys
            .iter()
            .map(|journey| {
                (*journey, audience(&world, journey.submitted).into_iter().filter(is_member).collect())
            })
            .collect();
        let spread = Spread::of(&samples);
        let outsiders = world
            .state
            .machines
            .iter()
            .filter(|machine| !is_member(&machine.number))
            .map(|machine| &machine.disk.store);
        let peers = live.len() as f64;
        let sum =
            |count: fn(&Journey) -> u64| journeys.iter().map(|journey| count(journey)).sum::<u64>() as f64;
        let copies = self.body_bytes.max(1) as f64 * spread.pairs;
        let bodies_bytes = (self.body_bytes.max(1) * journeys.len().max(1)) as f64;
        let links_sum: usize = links.iter().sum();
        // With flooding, the origin sends on all its links, and every other peer on all but the one it
        // received from.
        let flooding = links_sum as f64 - (peers - 1.0);
        let (gossip_frames, _) = stretches.per_transaction(&GOSSIP);
        let (notice_frames, notice_bytes) = stretches.per_transaction(&[Kind::Announce, Kind::Fetch]);
        let by_kind = |kind: &Kind| {
            let (frames, bytes) = stretches.per_transaction(&[*kind]);
            KindReport { kind: kind.word(), frames_per_peer: frames / peers, bytes_per_peer: bytes / peers }
        };
        // Wake-ups during a warm start are not counted.
        let awake = world.state.now - if self.warm_start { linked_after } else { 0 };
        let awake_s = (awake as f64 / 1e6).max(1e-6) * self.peers as f64;
        let wakes = world.state.ledger.wakes.iter();
        ReachReport {
            conditions: self.clone(),
            accepted: journeys.len(),
            linked_after_s: linked_after as f64 / 1e6,
            reach_90_ms: Quantiles::of(spread.most),
            direct_90_ms: Quantiles::of(
                samples.iter().map(|(journey, audience)| direct_90_ms(&world, journey, audience)).collect(),
            ),
            copies_between_regions: sum(|journey| journey.payload_between_regions) / bodies_bytes,
            reach_last_ms: Quantiles::of(spread.last),
            incomplete: spread.incomplete,
            outsiders_holding: outsiders
                .filter(|store| !store.transactions.is_empty() || !store.registers.is_empty())
                .count(),
            reach_3_s: spread.by_3_s,
            reach_repaired: spread.at_all,
            reach_over_time: spread.over_time,
            replaced: turnover.replaced,
            copies_sent: sum(|journey| journey.payload_sent) / copies,
            copies_arrived: sum(|journey| journey.payload_arrived) / copies,
            copies_of_origin: sum(|journey| journey.payload_of_origin) / bodies_bytes,
            notice_frames: notice_frames / peers,
            notice_bytes: notice_bytes / peers,
            wire_per_body_byte: stretches.wire_bytes() / (bodies_bytes * (peers - 1.0).max(1.0)),
            hops_mean: sum(|journey| journey.hops_sum) / sum(|journey| journey.hops_count).max(1.0),
            hops_max: journeys.iter().map(|journey| journey.hops_max).max().unwrap_or(0),
            links_mean: links_sum as f64 / peers,
            links_max: links.iter().copied().max().unwrap_or(0),
            egress_frames_max: stretches.egress_max,
            saved: 1.0 - gossip_frames / flooding.max(1.0),
            kinds: Kind::value_variants().iter().map(by_kind).collect(),
            evidence: world.state.ledger.evidence.clone(),
            wakes: wakes
                .map(|(why, count)| (format!("{why:?}").to_lowercase(), *count as f64 / awake_s))
                .collect(),
            events: world.state.trace.events,
            virtual_s: world.state.now as f64 / 1e6,
            real_s: began.elapsed().as_secs_f64(),
            memory_peak_bytes: memory_peak_bytes(),
            trace: world.state.trace.digest(),
        }
    }

    /// Starts newcomers and submits the measured transactions. Returns their tokens, the frame counts, and
    /// each live peer's number of links before the measurement.
    fn measure(
        &self,
        world: &mut World,
        load: &mut Load<'_>,
        turnover: &mut Turnover,
        live: &[usize],
    ) -> (Vec<u64>, Stretches, Vec<usize>) {
        let newcomers = (self.peers as f64 * self.faults.newcomers) as usize;
        let newcomers: Vec<usize> = (0..newcomers).map(|_| turnover.join(world)).collect();
        if !newcomers.is_empty() {
            world.run_until(world.state.now + NEWCOMERS_BEFORE);
        }
        turnover.begin(world.state.now);

        let links = live.iter().map(|peer| world.state.network.open_ends(*peer).len()).collect();
        let mut lots = random::child(self.seed, "lots", 0);
        let mut tokens = Vec::new();
        let mut stretches = Stretches::default();
        for _ in 0..self.transactions {
            world.state.ledger.begin_stretch();
            let is_newcomers = self.members == 0 && !newcomers.is_empty() && lots.random_bool(0.5);
            let mut from = if is_newcomers { newcomers.clone() } else { live.to_vec() };
            from.retain(|peer| world.state.machines[*peer].runs());
            let (origin, token) = load.submit(world, &from);
            turnover.origins.insert(origin);
            tokens.push(token);
            let next = world.state.now + self.spacing_ms * 1000;
            turnover.run_until(world, next);
            stretches.add(&world.state.ledger);
        }
        (tokens, stretches, links)
    }

    /// Creates the private register, if there is to be one. Returns its members, which are drawn at random.
    fn declare(&self, world: &mut World) -> Vec<usize> {
        let mut members: Vec<usize> = (0..self.peers).collect();
        members.shuffle(&mut random::child(self.seed, "members", 0));
        members.truncate(self.members);
        let Some(founder) = members.first().map(|founder| &world.state.machines[*founder]) else {
            return members;
        };
        let member = |peer: &usize| {
            (
                world.state.machines[*peer].identity.uri.clone(),
                Roles { is_writer: true, is_owner: *peer == founder.number },
            )
        };
        let edit = Edit { members: members.iter().map(member).collect(), ..Edit::default() };
        let uri = &founder.identity.uri;
        let now = founder.now(world.state.now).wall.as_unix_ms();
        let first = Declaration::founded(&world.state.settings.config.network, PRIVATE, uri, [0; 16])
            .edited(&edit, uri, now);
        world.declare(founder.number, first.expect("the founder may, and the members fit"));
        world.run_until(world.state.now + DECLARED_AFTER);
        members
    }

    fn start(&self, world: &mut World) {
        for number in 0..self.peers {
            let bootstrap = (0..BOOTSTRAP_PEERS.min(self.peers)).filter(|other| *other != number).collect();
            world.add(if self.cold || self.faults.churn_per_minute > 0.0 { bootstrap } else { Vec::new() });
        }
        self.faults.cast(world, self.seed);
        let all: Vec<_> = if self.cold {
            Vec::new()
        } else {
            (0..self.peers).map(|number| world.first_record(number)).collect()
        };
        let shared = KnownRecords::from(all.clone());
        let known = |number| {
            let differ = self.faults.views > 0.0;
            if differ { self.faults.known(number, &all, self.seed) } else { shared.clone() }
        };
        if self.warm_start {
            return world.start_linked(known);
        }
        for number in 0..self.peers {
            if number > 0 && self.faults.views > 0.0 {
                // The first peer has the correct row count.
                let rows = world.state.machines[0].core.as_ref().map_or(1, |core| core.view().status().rows);
                let rows = self.faults.rows(number, rows, self.seed);
                world.set_rows(number, rows);
            }
            world.start(number, &known(number));
        }
    }
}

/// The delay to 90 % of the audience if the origin sent to each over a link of its own, without any time in
/// peers or jitter.
fn direct_90_ms(world: &World, journey: &Journey, audience: &[usize]) -> f64 {
    let mut delays: Vec<Micros> =
        audience.iter().map(|peer| world.state.network.delay(journey.origin, *peer)).collect();
    delays.sort_unstable();
    delays.get((delays.len() * 9).div_ceil(10).saturating_sub(1)).map_or(0.0, |delay| *delay as f64 / 1e3)
}

/// Runs until the number of links is stable. Returns the time from the call until its last change.
fn settle(world: &mut World) -> Micros {
    let began = world.state.now;
    // Peers behind routers wait for some seconds before they link to each other.
    let stable_for = LINKS_STABLE_FOR * if world.state.settings.has_routers { 4 } else { 1 };
    let mut links = 0;
    let mut since = began;
    while world.state.now - began < SETTLING_MAX {
        world.run_until(world.state.now + LINKS_STABLE_FOR / 6);
        let now: usize =
            (0..world.state.machines.len()).map(|peer| world.state.network.open_ends(peer).len()).sum();
        if now != links {
            links = now;
            since = world.state.now;
        } else if world.state.now - since >= stable_for {
            break;
        }
    }
    since - began
}
