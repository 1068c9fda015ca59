//! Discovery scenarios: measure how fast peers learn of each other and forget dead ones, with many peers
//! starting together, under churn, and when malicious peers try to eclipse (isolate) newcomers.

pub mod file;
pub mod report;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Instant;

use clap::ValueEnum;
use rand::RngExt;
use rand::seq::SliceRandom;
use rand_chacha::ChaCha8Rng;
use sorcha_peer_core::KnownRecords;

pub use self::file::Discovery;
use self::report::{CellReport, DiscoveryReport, Fullest, Report, Traffic};
use super::matrix::side_by_side;
use super::turnover::{Turnover, audience};
use crate::acquaintance::{Acquaintance, Mistake, Verdict};
use crate::clique::Clique;
use crate::ledger::{Count, Kind};
use crate::network::Conditions;
use crate::network::delay::Delay;
use crate::peers::address_of;
use crate::queue::Micros;
use crate::random;
use crate::report::{Quantiles, memory_peak_bytes};
use crate::world::{Settings, World};

const SECOND: Micros = 1_000_000;
/// Interval between transactions.
const SUBMIT_EVERY: Micros = 5 * SECOND;
/// No transaction is submitted within this time before the end, which leaves two rounds of reconciliation.
const SUBMIT_BEFORE_END: Micros = 20 * SECOND;
/// Length of their bodies, bytes.
const BODY_BYTES: usize = 256;
/// Number of honest peers that submit transactions; they are never replaced or killed.
const ORIGINS: usize = 10;
/// Time that the initial peers get to link before newcomers start.
const LINKING_TIME: Micros = 30 * SECOND;
/// Delay from the last start until peers are killed; by then all peers know each other.
const KILLED_AFTER: Micros = 10 * SECOND;
/// Run time after churn ends: the time allowed for forgetting dead peers, plus some rounds of reconciliation.
const RUN_AFTER_CHURN: Micros = 90 * SECOND;
/// The first metric: how long a peer takes to know this many others, or all of them in a smaller network.
const FIRST_KNOWN: usize = 50;

/// A run under way.
struct Run<'a> {
    scenario: &'a Discovery,
    world: World,
    turnover: Turnover,
    /// The peers that collude to eclipse newcomers.
    liars: BTreeSet<usize>,
    bodies: ChaCha8Rng,
    origins: Vec<usize>,
    tokens: Vec<u64>,
    next_submission: Micros,
    fullest: BTreeMap<&'static str, Fullest>,
}

/// Runs all scenarios with all their seeds, `jobs` runs in parallel. Calls `on_report` after each run.
pub fn run(scenarios: &[Discovery], jobs: usize, on_report: &(dyn Fn(&DiscoveryReport) + Sync)) -> Report {
    let seeds = |scenario: &Discovery| scenario.seed..scenario.seed + scenario.seeds;
    let runs: Vec<Discovery> = scenarios
        .iter()
        .flat_map(|scenario| seeds(scenario).map(move |seed| Discovery { seed, ..scenario.clone() }))
        .collect();
    let mut done = side_by_side(&runs, jobs, |run| {
        let report = run.run();
        on_report(&report);
        report
    })
    .into_iter();
    let cell = |scenario: &Discovery| {
        let runs: Vec<DiscoveryReport> = done.by_ref().take(scenario.seeds as usize).collect();
        let missed = runs.iter().flat_map(|run| scenario.bars.missed(run)).collect();
        CellReport { name: scenario.name.clone(), bars: scenario.bars, missed, runs }
    };
    Report { cells: scenarios.iter().map(cell).collect() }
}

impl Discovery {
    /// Reads a scenario from a file's text; the error is a message for the user.
    pub fn read(text: &str) -> Result<Self, String> {
        file::parse(text)
    }

    /// Runs it with its seed.
    pub fn run(&self) -> DiscoveryReport {
        let began = Instant::now();
        let conditions = Conditions {
            delay: Delay { mean_ms: self.delay_ms, ..Conditions::default().delay },
            // Same as the real transport's connect timeout (`CONNECT_WITHIN`).
            dial_timeout: 3 * SECOND,
            ..Conditions::default()
        };
        let settings =
            Settings { seed: self.seed, conditions, has_routers: self.routers, ..self.settings.clone() };
        let mut world = World::new(settings);
        for number in 0..self.peers {
            world.add((0..self.addresses).filter(|other| *other != number).collect());
        }
        let mut turnover = Turnover::new(self.churn_per_minute, self.peers, self.addresses, self.seed);
        turnover.nat = self.nat;
        for number in self.addresses..self.peers {
            turnover.place(&mut world, number);
        }
        let liars = self.conspire(&mut world);
        let honest: Vec<usize> = (0..self.peers).filter(|peer| !liars.contains(peer)).collect();
        let others = honest.len() + self.newcomers - 1;
        let first_known = FIRST_KNOWN.min(others);
        let marks = vec![first_known, others - others / 100, others];
        world.state.acquaintance = Some(Acquaintance::new(marks));
        let origins: Vec<usize> = honest.iter().rev().take(ORIGINS).copied().collect();
        turnover.origins.extend(&origins);
        let mut run = Run {
            scenario: self,
            world,
            turnover,
            liars,
            bodies: random::child(self.seed, "bodies", 0),
            origins,
            tokens: Vec::new(),
            next_submission: Micros::MAX,
            fullest: BTreeMap::new(),
        };
        let new = run.start();
        let last_start = run.world.state.now;
        // Wait before submitting: a peer that has just started does not count as a receiver yet.
        run.next_submission = last_start + SUBMIT_EVERY;
        run.turnover.begin(last_start);
        if self.killed > 0.0 {
            run.run_until_with_submissions(last_start + KILLED_AFTER);
            run.kill();
        }
        let until = last_start + (self.watched_s * 1e6) as Micros;
        let end = if self.churn_per_minute > 0.0 { until + RUN_AFTER_CHURN } else { until };
        run.run_until_with_submissions(until.min(end - SUBMIT_BEFORE_END));
        run.turnover.end();
        run.next_submission = Micros::MAX;
        run.run_until_with_submissions(end);
        run.report(&new, first_known, last_start, began)
    }

    /// Makes the first bootstrap peers and a random share of the other peers malicious, and returns them.
    fn conspire(&self, world: &mut World) -> BTreeSet<usize> {
        let share = |of: usize, share: f64| (of as f64 * share).round() as usize;
        let mut rest: Vec<usize> = (self.addresses..self.peers).collect();
        rest.shuffle(&mut random::child(self.seed, "clique", 0));
        rest.truncate(share(rest.len(), self.malicious));
        let first = share(self.addresses, self.malicious_addresses);
        let liars: BTreeSet<usize> = (0..first).chain(rest).collect();
        let ids = liars.iter().map(|peer| world.state.machines[*peer].id).collect();
        let clique = Arc::new(Clique::new(ids, (first..self.addresses).map(address_of).collect()));
        for peer in &liars {
            world.add_to_clique(*peer, &clique);
        }
        liars
    }
}

impl Run<'_> {
    /// Starts all peers and returns the newcomers.
    fn start(&mut self) -> Vec<usize> {
        let scenario = self.scenario;
        let mut order: Vec<usize> = (0..scenario.peers).collect();
        if scenario.newcomers > 0 {
            let all = order.iter().map(|number| self.world.first_record(*number)).collect::<Vec<_>>().into();
            for number in &order {
                self.world.start(*number, &all);
            }
            self.run_until_with_submissions(LINKING_TIME);
            self.world.state.ledger.begin_stretch();
            let newcomers = 0..scenario.newcomers;
            order = newcomers.map(|_| self.world.add((0..scenario.addresses).collect())).collect();
        }
        order.shuffle(&mut random::child(scenario.seed, "order", 0));
        let from = self.world.state.now;
        let count = order.len() as u64;
        for (place, number) in order.iter().enumerate() {
            self.run_until_with_submissions(from + (scenario.start_s * 1e6) as Micros * place as u64 / count);
            self.world.start(*number, &KnownRecords::default());
        }
        order
    }

    /// Kills a share of the peers, except the origins of measured transactions.
    fn kill(&mut self) {
        let Discovery { peers, killed, seed, .. } = *self.scenario;
        let mut doomed: Vec<usize> =
            (0..peers).filter(|peer| !self.turnover.origins.contains(peer)).collect();
        doomed.shuffle(&mut random::child(seed, "killed", 0));
        doomed.truncate((peers as f64 * killed).round() as usize);
        for peer in doomed {
            self.world.crash(peer, false);
        }
    }

    /// Runs the simulation until `until`, sampling the sizes of all collections every second.
    fn run_until_with_submissions(&mut self, until: Micros) {
        while self.world.state.now < until {
            let next = until.min((self.world.state.now / SECOND + 1) * SECOND);
            self.turnover.run_until(&mut self.world, next);
            if next.is_multiple_of(SECOND) {
                self.sample_sizes();
            }
            if self.next_submission <= next {
                self.next_submission = next + SUBMIT_EVERY;
                let body = random::bytes(&mut self.bodies, BODY_BYTES);
                let origin = self.origins[self.bodies.random_range(0..self.origins.len())];
                self.tokens.extend(self.world.submit(origin, body, ""));
            }
        }
    }

    /// Records the peak sizes of the cores' collections.
    fn sample_sizes(&mut self) {
        let cores = self.world.state.machines.iter().filter_map(|machine| machine.core.as_ref());
        for size in cores.flat_map(|core| core.view().sizes()) {
            let now = Fullest { name: size.name, len: size.len, max: size.max };
            let fullest = self.fullest.entry(size.name).or_insert(now);
            if now.len * fullest.max > fullest.len * now.max {
                *fullest = now;
            }
        }
    }

    fn report(
        mut self,
        new: &[usize],
        first_known: usize,
        last_start: Micros,
        began: Instant,
    ) -> DiscoveryReport {
        let scenario = self.scenario;
        let liars = &self.liars;
        let acquaintance = self.world.state.acquaintance.take().expect("acquaintances are watched");
        let world = &self.world;
        let now = world.state.now;
        let machines = &world.state.machines;
        let ledger = &world.state.ledger;
        let honest_new: Vec<usize> = new.iter().copied().filter(|peer| !liars.contains(peer)).collect();
        let seconds = |time: Option<Micros>| time.map_or(f64::INFINITY, |time| time as f64 / 1e6);
        let first = |peer: &usize| {
            seconds(acquaintance.reached(*peer, 0).map(|at| at - acquaintance.started_at(*peer)))
        };
        let first_known_s = Quantiles::of(honest_new.iter().map(first).collect());
        // Time from the last start until every newcomer had reached this threshold.
        let last_to = |mark: usize| {
            let reached: Option<Vec<Micros>> =
                honest_new.iter().map(|peer| acquaintance.reached(*peer, mark)).collect();
            seconds(reached.and_then(|all| all.into_iter().max()).map(|at| at.saturating_sub(last_start)))
        };
        let most_known_s = last_to(1);
        let all_known_s = last_to(2);

        let journeys = self.tokens.iter().filter_map(|token| ledger.journey(*token));
        let missed: Vec<Vec<usize>> = journeys
            .map(|journey| {
                let mut missed = audience(world, journey.submitted);
                missed.retain(|peer| journey.time_to(*peer).is_none());
                missed
            })
            .collect();
        let is_eclipsed = |peer: usize| {
            // Only the initial peers must be known: an eclipsed newcomer is unknown to all honest peers.
            let mut stood =
                (0..scenario.peers).filter(|other| !liars.contains(other) && machines[*other].runs());
            missed.iter().any(|lacking| lacking.contains(&peer))
                || !stood.all(|other| peer == other || acquaintance.knows(peer, other))
        };
        let honest_links = |peer: &usize| {
            let others =
                world.state.network.open_ends(*peer).into_iter().map(|end| world.state.network.other(end));
            others.filter(|other| machines[*other].withholds.is_none()).count()
        };
        let running_new: Vec<usize> =
            honest_new.iter().copied().filter(|peer| machines[*peer].runs()).collect();

        let running = machines.iter().filter(|machine| machine.runs()).count() as f64;
        let measured_s = (now - if scenario.newcomers > 0 { LINKING_TIME } else { 0 }) as f64 / 1e6;
        let traffic = |name: &str, count: Count| Traffic {
            name: name.to_owned(),
            frames: count.frames as f64 / running,
            bytes: count.bytes as f64 / running,
            bytes_per_s: count.bytes as f64 / running / measured_s,
        };
        let mut all = Count::default();
        ledger.sent.values().for_each(|count| all.add(*count));
        let by_kind = |kind: &Kind| traffic(&kind.word(), ledger.sent.get(kind).copied().unwrap_or_default());
        let eclipsed = running_new.iter().filter(|peer| is_eclipsed(**peer)).count();
        let Verdict { forgotten, remembered, mut strangers } = acquaintance.finish(now);
        strangers.retain(|mistake| mistake.about.max(mistake.peer) >= scenario.peers);
        let lasted = |list: &[Mistake]| Quantiles::of(list.iter().map(|mistake| mistake.lasted_s).collect());
        DiscoveryReport {
            conditions: scenario.clone(),
            first_known,
            first_known_s,
            most_known_s,
            all_known_s,
            replaced: self.turnover.replaced,
            joined_s: lasted(&strangers),
            forgotten: forgotten.len(),
            forgotten_s: lasted(&forgotten),
            remembered_s: lasted(&remembered),
            accepted: missed.len(),
            refused: self.tokens.len() - missed.len(),
            missing: missed.iter().map(Vec::len).sum(),
            eclipsed,
            honest_links_min: running_new.iter().map(honest_links).min().unwrap_or(0),
            dials_per_peer: ledger.dials as f64 / running,
            traffic: traffic("all", all),
            kinds: Kind::value_variants().iter().map(by_kind).collect(),
            fullest: self.fullest.into_values().collect(),
            evidence: ledger.evidence.clone(),
            virtual_s: now as f64 / 1e6,
            real_s: began.elapsed().as_secs_f64(),
            memory_peak_bytes: memory_peak_bytes(),
            trace: world.state.trace.digest(),
        }
    }
}
