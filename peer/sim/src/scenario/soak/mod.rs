//! Injects random faults into a small network while the checker verifies that all properties hold.
//!
//! The plan of faults is derived from the seed and the [`mix`] before the run starts. Peers join late, crash
//! at chosen moments, are stopped and drained, lose their disks and restart. Some are malicious, and at the
//! end one may leave permanently. Meanwhile, workers consume cursors that fail over between the first peers.

mod client;
mod erasures;
mod failover;
pub mod mix;
mod newcomers;
mod plan;
mod play;
mod recovery;
mod registers;
pub mod report;
mod routers;
pub mod shops;
mod timeline;
mod worker_plan;
mod workers;

use std::collections::BTreeMap;
use std::fs::File;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, ValueEnum};
use rand::RngExt;
use sorcha_peer_core::config::ProtocolConfig;

use self::mix::{Mix, PEERS_WITH_REGISTERS};
use self::report::{SoakReport, SoakRun, ViolationReport};
use crate::check::Violation;
use crate::injected_fault::InjectedFault;
use crate::network::Conditions;
use crate::network::delay::Delay;
use crate::random;
use crate::scenario::files::{count, number};
use crate::trace::Trace;
use crate::worker_mix::{FilterChanges, KeeperFaults, WorkerMix};
use crate::world::{Settings, World};

/// One in this many peers acts as an older version that accepts only plain bodies.
const PLAIN_EVERY: usize = 5;

/// Certificates are sent by reference after this short time, so that a short run covers whole, known and
/// unknown certificates.
const REFERENCES_AFTER: Duration = Duration::from_secs(1);

/// The default share of the seeds that have LANs and routers.
const ROUTERS_SHARE: f64 = 0.4;

/// The default share of the seeds that concentrate on failover.
const FAILOVER_SHARE: f64 = 0.5;

/// The delay between the peers of a run that concentrates on failover: they are in one cluster.
const FAILOVER_DELAY: Delay = Delay { mean_ms: 2.0, sigma: 0.4 };

/// Which programs use the peers' cursors.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Cursors {
    /// Only one subscriber at each peer
    Local,
    /// Also workers, whose cursors fail over between the first peers
    Workers,
    /// Those workers in a small network, with faults that are aimed at their cursors
    Failover,
}

/// What to run.
#[derive(Debug, Clone, Args)]
pub struct Soak {
    /// How many seeds to run, one after another (1 to 1000000)
    #[arg(long, value_name = "N", default_value_t = 10, value_parser = clap::value_parser!(u64).range(1..=1_000_000))]
    pub seeds: u64,
    /// The first seed
    #[arg(long, value_name = "N", default_value_t = 1)]
    pub seed: u64,
    /// Peers (3 to 200); by default each seed chooses 8 to 30
    #[arg(long, value_name = "N", value_parser = count(3..=200))]
    pub peers: Option<usize>,
    /// Share of the peers that are malicious (0 to 0.33); by default each seed chooses
    #[arg(long, value_name = "SHARE", value_parser = number(0.0, 0.33), conflicts_with = "mix")]
    pub malicious: Option<f64>,
    /// Add private registers with changing members from three organisations, and peers that hold only some
    /// open registers. Each seed chooses 6 to 9 peers
    #[arg(long, conflicts_with_all = ["mix", "malicious"])]
    pub registers: bool,
    /// Like --registers, but owners also erase transactions. Some peers act as an older version without
    /// erasure
    #[arg(long, conflicts_with_all = ["mix", "malicious"])]
    pub erasures: bool,
    /// Group the peers into sites. Some sites can only dial out or go offline, and some peers lie about their
    /// site. Afterwards, new peers join and must refuse some of the existing transactions
    #[arg(long, conflicts_with = "mix")]
    pub sites: bool,
    /// Share of the seeds in which about half of the peers are in LANs behind NAT routers of all kinds (0 to
    /// 1; default: 0.4)
    #[arg(long, value_name = "SHARE", value_parser = number(0.0, 1.0), conflicts_with = "mix")]
    pub routers: Option<f64>,
    /// Which programs use the cursors. By default there are workers, and half of the seeds concentrate on
    /// their failover unless another flag describes the network
    #[arg(long, value_name = "KIND", value_enum, conflicts_with = "mix")]
    pub cursors: Option<Cursors>,
    /// How long faults are injected, virtual seconds (1 to 86400)
    #[arg(long, value_name = "S", default_value_t = 60, value_parser = clap::value_parser!(u64).range(1..=86_400))]
    pub seconds: u64,
    /// YAML file that sets which faults are injected and how often; by default each seed chooses
    #[arg(long = "file", value_name = "FILE", value_parser = Mix::read_file, conflicts_with_all = ["peers", "seconds"])]
    pub mix: Option<(PathBuf, Mix)>,
    /// Write every event of the run to a file; with several seeds, those of the last one
    #[arg(long, value_name = "FILE")]
    pub trace: Option<PathBuf>,
    /// Inject a known bug to test the checker; stops at the first seed that catches it
    #[arg(long = "plant", value_name = "FAULT", value_enum)]
    pub injected: Option<InjectedFault>,
    /// Settings of each world; the run's seed overrides theirs.
    #[arg(skip)]
    pub settings: Settings,
}

impl Soak {
    /// Runs all seeds; with an injected fault, until it is caught.
    pub fn run(&self) -> std::io::Result<SoakReport> {
        let seeds = self.seed..self.seed.saturating_add(self.seeds);
        SoakReport::collect(self.injected, seeds, |seed| self.run_one(seed))
    }

    /// The mix of a seed's run.
    pub fn mix_of(&self, seed: u64) -> Mix {
        if let Some((_, mix)) = &self.mix {
            return mix.clone();
        }
        match self.choose_cursors(seed) {
            Cursors::Local => self.general_mix(seed),
            Cursors::Workers => self.general_mix(seed).with_workers(seed),
            Cursors::Failover => {
                // An injected fault gets the situation in which it shows.
                let is_injected = |fault| self.injected == Some(fault);
                let needs_promises = is_injected(InjectedFault::WorkersNotListed)
                    || is_injected(InjectedFault::WorkerNamesDropped);
                let faults = is_injected(InjectedFault::AloneNotTold)
                    .then_some(KeeperFaults::Isolation)
                    .or(needs_promises.then_some(KeeperFaults::Orderly));
                let changes = is_injected(InjectedFault::FilterHistoryForgotten)
                    .then_some(FilterChanges::Briefly)
                    .or(needs_promises.then_some(FilterChanges::Never));
                Mix::for_failover(seed, self.seconds, WorkerMix::for_failover(seed, faults, changes))
            }
        }
    }

    /// Whether a flag describes the network, which a run that concentrates on failover would ignore.
    pub fn describes_network(&self) -> bool {
        let has_number = self.peers.is_some() || self.malicious.is_some() || self.routers.is_some();
        has_number || self.registers || self.erasures || self.sites || self.mix.is_some()
    }

    fn choose_cursors(&self, seed: u64) -> Cursors {
        let is_failover = || random::child(seed, "soak has failover", 0).random_bool(FAILOVER_SHARE);
        match (self.cursors, self.injected) {
            (Some(cursors), _) => cursors,
            (None, Some(injected)) if injected.shows_with_failover() => Cursors::Failover,
            (None, Some(_)) => Cursors::Local,
            (None, None) if !self.describes_network() && is_failover() => Cursors::Failover,
            (None, None) => Cursors::Workers,
        }
    }

    /// The mix of a seed with the general faults, and without workers.
    fn general_mix(&self, seed: u64) -> Mix {
        let has_erasures = self.erasures || self.injected.is_some_and(InjectedFault::shows_with_erasures);
        let has_registers =
            self.registers || has_erasures || self.injected.is_some_and(InjectedFault::shows_with_registers);
        let few =
            has_registers.then(|| random::child(seed, "soak peers", 0).random_range(PEERS_WITH_REGISTERS));
        let mut mix = Mix::of_seed(seed, self.peers.or(few), self.seconds);
        if mix.retention_seconds == 0 && self.injected.is_some_and(InjectedFault::shows_with_retention) {
            mix.forget(seed);
        }
        let mix = if self.sites { mix.with_sites(seed) } else { mix };
        let mix = match self.malicious {
            _ if has_erasures => mix.with_registers(seed).with_erasures(seed),
            _ if has_registers => mix.with_registers(seed),
            Some(share) => mix.with_malicious(seed, share),
            None => mix,
        };
        let share = self.routers.unwrap_or(ROUTERS_SHARE);
        if random::child(seed, "soak has routers", 0).random_bool(share) {
            mix.with_routers(seed)
        } else {
            mix
        }
    }

    fn run_one(&self, seed: u64) -> std::io::Result<SoakRun> {
        let mix = self.mix_of(seed);
        let mut plan = plan::plan(seed, &mix);
        if let Some(workers) = &mix.workers {
            worker_plan::add_acts(&mut plan, &mix, workers);
        }
        let mut plan = plan.acts;
        plan.sort_by_key(|act| act.at);
        let is_failover = mix.workers.as_ref().is_some_and(|workers| workers.failover.is_some());
        let bandwidth_bps = mix.bandwidth_mbps * 1_000_000;
        let references_after = Some(REFERENCES_AFTER);
        let mut config = ProtocolConfig { references_after, ..self.settings.config.clone() };
        config.retention.age =
            (mix.retention_seconds > 0).then(|| Duration::from_secs(mix.retention_seconds));
        // Let peers exchange chunks with each other (swarm) even for the small bodies of this scenario.
        config.swarm_chunks_min = Some(0);
        config.trust_domains.extend(registers::DOMAINS.map(str::to_owned));
        if self.injected == Some(InjectedFault::UndeclaredPublished) {
            config.registers.open.extend(registers::PRIVATE.map(|register| register.name.to_owned()));
        }
        let settings = Settings {
            config,
            seed,
            injected: self.injected,
            checked: true,
            through_wire: true,
            plain_every: PLAIN_EVERY,
            has_routers: mix.routers.is_some(),
            conditions: Conditions {
                bandwidth_bps,
                delay: if is_failover { FAILOVER_DELAY } else { self.settings.conditions.delay },
                stray: mix.workers.as_ref().map_or(0.0, |workers| workers.stray),
                geography: mix.sites.unwrap_or_default().geography,
                ..self.settings.conditions
            },
            ..self.settings.clone()
        };
        let file = self.trace.as_ref().map(File::create).transpose()?;
        let mut world = World::new(settings);
        world.state.trace = Trace::remembering(file);
        let mut of_newcomers = Vec::new();
        let played = catch_unwind(AssertUnwindSafe(|| {
            let times = play::play(&mut world, &mix, seed, &plan);
            if mix.sites.is_some() {
                of_newcomers = newcomers::play(&self.settings, seed, mix.registers.is_some());
            }
            times
        }));
        let checker = world.state.checker.take().unwrap_or_default();
        let mut violations = checker.violations;
        violations.extend(of_newcomers);
        let (healed, converged) = played.unwrap_or_else(|panic| {
            violations.push(Violation::of_panic(world.state.now, &*panic));
            (world.state.now, world.state.now)
        });
        let mut faults: BTreeMap<&'static str, u64> = BTreeMap::new();
        for kind in plan.iter().filter_map(|act| act.fault) {
            *faults.entry(kind).or_default() += 1;
        }
        faults.insert("crashes at chosen moments", world.state.trapped);
        faults.insert("frames shed", world.state.network.shed);
        faults.insert("malicious peers", mix.malicious.len() as u64);
        faults.insert("recovered registers", recovery::count_recovered(&world.state.machines));
        faults.insert("erasures admitted", checker.erasures.valid().len() as u64);
        faults.insert("warnings of missed transactions", world.state.ledger.missed_warnings);
        faults.retain(|_, count| *count > 0);
        Ok(SoakRun {
            seed,
            peers: mix.peers,
            submitted: world.state.ledger.submissions.len(),
            acknowledged: checker.holdings.acknowledged.len(),
            faults,
            workers: checker.cursors.map_or_default(|cursors| cursors.counts),
            local_links: world.state.ledger.local_links,
            punched_links: world.state.ledger.punched_links,
            converged_after_s: (converged - healed) as f64 / 1e6,
            virtual_s: world.state.now as f64 / 1e6,
            events: world.state.trace.events,
            trace: world.state.trace.digest(),
            violations: ViolationReport::list(&violations, world.last_events),
            evidence: world.state.ledger.evidence,
            reproduce: self.command(seed),
        })
    }

    fn command(&self, seed: u64) -> String {
        let mut words = vec![format!("sorcha-peer-sim soak --seed {seed} --seeds 1")];
        words.push(match &self.mix {
            Some((file, _)) => format!("--file {}", file.display()),
            None => format!("--seconds {}", self.seconds),
        });
        if let (Some(peers), None) = (self.peers, &self.mix) {
            words.push(format!("--peers {peers}"));
        }
        words.extend(self.registers.then(|| "--registers".to_owned()));
        words.extend(self.erasures.then(|| "--erasures".to_owned()));
        words.extend(self.sites.then(|| "--sites".to_owned()));
        words.extend(self.routers.filter(|_| self.mix.is_none()).map(|share| format!("--routers {share}")));
        let cursors =
            self.cursors.filter(|_| self.mix.is_none()).and_then(|cursors| cursors.to_possible_value());
        words.extend(cursors.map(|cursors| format!("--cursors {}", cursors.get_name())));
        words.extend(self.malicious.map(|share| format!("--malicious {share}")));
        words.extend(self.injected.map(|injected| format!("--plant {}", injected.name())));
        words.join(" ")
    }
}
