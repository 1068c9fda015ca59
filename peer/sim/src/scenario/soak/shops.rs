//! The scenario `shops`: an office, and shops of several tills behind routers. The tills keep their sales for
//! less time than their lines are down. Meanwhile peers crash, are drained, and leave.
//!
//! A *destination* of a sale is a peer that is meant to keep it: the office if that keeps the register for
//! longer than the tills, and otherwise any holder of the register outside the shop.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, ValueEnum};
use rand::RngExt;
use rand::seq::IndexedRandom;
use rand_chacha::ChaCha8Rng;
use sorcha_peer_core::KnownRecords;
use sorcha_peer_core::config::RetentionSection;
use sorcha_peer_core::event::Input;
use sorcha_registers::{Declaration, Edit, RETENTION_AGE_MS_MIN, Roles};

use super::report::{SoakReport, SoakRun, ViolationReport};
use super::routers::choose_router;
use crate::check::Violation;
use crate::check::registers::Finding;
use crate::check::sales::{Sale, UndeliveredSales};
use crate::injected_fault::InjectedFault;
use crate::network::partition::Partition;
use crate::peers::Moment;
use crate::property::Property;
use crate::queue::{MS, Micros, SECOND};
use crate::random;
use crate::trace::Trace;
use crate::world::{Settings, World};

const OFFICE: usize = 0;
/// The retention of the tills: the shortest that a peer applies.
const RETENTION: Micros = RETENTION_AGE_MS_MIN * MS;
/// The retentions that the office can have in the open register; `None`: for ever.
const OFFICE_RETENTIONS: [Option<Micros>; 3] = [None, Some(1_000 * RETENTION), Some(RETENTION)];
const OPEN: &str = "sim";
/// The private register of all peers. Each shop also has one with the office alone.
const SHARED: &str = "sim.test/orders";
/// How long all peers get to link at the start, and then to learn of the private registers.
const WARM_UP: Micros = 60 * SECOND;
/// The random actions of a run. They take about a quarter of an hour.
const ACTIONS: usize = 24;
/// After healing, all sales are delivered within this time, and then deleted within as much again. A peer
/// redials within a minute, and a republished sale is kept for another retention.
const SETTLING_MAX: Micros = 300 * SECOND;

/// What to run.
#[derive(Debug, Clone, Args)]
pub struct Shops {
    /// How many seeds to run, one after another (1 to 1000000)
    #[arg(long, value_name = "N", default_value_t = 10, value_parser = clap::value_parser!(u64).range(1..=1_000_000))]
    pub seeds: u64,
    /// The first seed
    #[arg(long, value_name = "N", default_value_t = 1)]
    pub seed: u64,
    /// Write every event of the run to a file; with several seeds, those of the last one
    #[arg(long, value_name = "FILE")]
    pub trace: Option<PathBuf>,
    /// Inject a known bug to test the checker; stops at the first seed that catches it
    #[arg(long = "plant", value_name = "FAULT", value_enum)]
    pub injected: Option<InjectedFault>,
}

impl Shops {
    /// Runs all seeds; with an injected fault, until it is caught.
    pub fn run(&self) -> std::io::Result<SoakReport> {
        let seeds = self.seed..self.seed.saturating_add(self.seeds);
        SoakReport::collect(self.injected, seeds, |seed| self.run_one(seed))
    }

    fn run_one(&self, seed: u64) -> std::io::Result<SoakRun> {
        let mut run = ChainRun::new(seed, self.injected);
        run.world.state.trace = Trace::remembering(self.trace.as_ref().map(File::create).transpose()?);
        let played = catch_unwind(AssertUnwindSafe(|| run.play()));
        let ChainRun { world: World { mut state, last_events, .. }, faults, .. } = run;
        let mut checker = state.checker.take().unwrap_or_default();
        let delivery = played.unwrap_or_else(|panic| {
            checker.violations.push(Violation::of_panic(state.now, &*panic));
            0
        });
        let plant = self.injected.map_or_default(|injected| format!(" --plant {}", injected.name()));
        Ok(SoakRun {
            seed,
            peers: state.machines.len(),
            submitted: state.ledger.submissions.len(),
            acknowledged: checker.holdings.acknowledged.len(),
            faults,
            workers: BTreeMap::new(),
            local_links: state.ledger.local_links,
            punched_links: state.ledger.punched_links,
            converged_after_s: delivery as f64 / 1e6,
            virtual_s: state.now as f64 / 1e6,
            events: state.trace.events,
            trace: state.trace.digest(),
            violations: ViolationReport::list(&checker.violations, last_events),
            evidence: state.ledger.evidence,
            reproduce: format!("sorcha-peer-sim shops --seed {seed} --seeds 1{plant}"),
        })
    }
}

/// One run. A *site* is the office, which is site 0, or a shop.
struct ChainRun {
    world: World,
    rng: ChaCha8Rng,
    /// The site of each machine.
    sites: Vec<usize>,
    /// The office keeps the open register for longer than the tills.
    is_office_longer: bool,
    /// The private registers declare no retention, and the tills shorten it with `retention.privateAge`.
    do_tills_trim: bool,
    /// The sites whose line is down.
    cut_sites: BTreeSet<usize>,
    /// The tills that are scrapped as soon as they say that they are drained.
    leaving: BTreeSet<usize>,
    sales: UndeliveredSales,
    /// How many faults of each kind were injected.
    faults: BTreeMap<&'static str, u64>,
}

/// The private register of a shop and the office.
fn name_register(shop: usize) -> String {
    format!("sim.test/sales.{shop}")
}

impl ChainRun {
    fn new(seed: u64, injected: Option<InjectedFault>) -> Self {
        let mut rng = random::child(seed, "soak shops", 0);
        let mut settings = Settings {
            seed,
            injected,
            checked: true,
            through_wire: true,
            has_routers: true,
            ..Settings::default()
        };
        settings.config.retention.age = Some(Duration::from_micros(RETENTION));
        let do_tills_trim = rng.random_bool(0.5);
        settings.config.retention.private_age = do_tills_trim.then_some(Duration::from_micros(RETENTION));
        let mut world = World::new(settings);
        world.add(Vec::new());
        let office_retention = *OFFICE_RETENTIONS.choose(&mut rng).expect("there are some");
        let age = office_retention.map(Duration::from_micros);
        world.state.machines[OFFICE].retention =
            Some(RetentionSection { age, ..RetentionSection::default() });
        let mut sites = vec![OFFICE];
        let shops: usize = rng.random_range(1..=3);
        for shop in 1..=shops {
            let size: usize = rng.random_range(2..=3);
            let tills: Vec<usize> = (0..size).map(|_| world.add(vec![OFFICE])).collect();
            world.add_lan(choose_router(&mut rng), &tills);
            sites.extend(std::iter::repeat_n(shop, size));
        }
        Self {
            world,
            rng,
            sites,
            is_office_longer: office_retention != Some(RETENTION),
            do_tills_trim,
            cut_sites: BTreeSet::new(),
            leaving: BTreeSet::new(),
            sales: UndeliveredSales::default(),
            faults: BTreeMap::new(),
        }
    }

    /// Returns the time from healing until all sales were delivered.
    fn play(&mut self) -> Micros {
        self.heal();
        self.run_for(WARM_UP);
        self.found_registers();
        self.run_for(WARM_UP);
        self.play_outage();
        for _ in 0..ACTIONS {
            self.act();
            let pause_max = if self.rng.random_bool(0.2) { 3 * RETENTION } else { RETENTION / 2 };
            self.pause(pause_max);
        }
        self.heal();
        let healed = self.world.state.now;
        self.settle(|run| run.sales.find_waiting(&run.world.state.ledger));
        let delivery = self.world.state.now - healed;
        self.settle(Self::find_kept_sales);
        delivery
    }

    fn found_registers(&mut self) {
        let shops = self.sites.last().copied().unwrap_or_default();
        for shop in 1..=shops {
            self.found_register(&name_register(shop), &self.list_tills(shop));
        }
        let tills: Vec<usize> = (OFFICE + 1..self.sites.len()).collect();
        self.found_register(SHARED, &tills);
    }

    fn found_register(&mut self, name: &str, tills: &[usize]) {
        let state = &self.world.state;
        let office = &state.machines[OFFICE];
        let owner = &office.identity.uri;
        let retention_age_ms = (!self.do_tills_trim).then_some(RETENTION_AGE_MS_MIN);
        let mut edit = Edit { retention_age_ms, ..Edit::default() };
        for peer in tills.iter().copied().chain([OFFICE]) {
            let roles = Roles { is_writer: true, is_owner: peer == OFFICE };
            edit.members.insert(state.machines[peer].identity.uri.clone(), roles);
        }
        let empty = Declaration::founded(&state.settings.config.network, name, owner, self.rng.random());
        let now_ms = office.now(state.now).wall.as_unix_ms();
        let declaration = empty.edited(&edit, owner, now_ms).expect("the founder may add members");
        self.world.declare(OFFICE, declaration);
    }

    fn list_tills(&self, shop: usize) -> Vec<usize> {
        (0..self.sites.len()).filter(|peer| self.sites[*peer] == shop).collect()
    }

    fn choose_till(&mut self) -> usize {
        self.rng.random_range(OFFICE + 1..self.sites.len())
    }

    /// A shop sells while its line is down for longer than the retention. Its tills may restart meanwhile, or
    /// be drained one after another.
    fn play_outage(&mut self) {
        let till = self.choose_till();
        let tills = self.list_tills(self.sites[till]);
        self.cut_line(self.sites[till]);
        self.pause(RETENTION);
        for till in &tills {
            self.sell(*till);
        }
        self.pause(RETENTION);
        for till in tills {
            match self.rng.random_range(0..3) {
                0 => self.restart(till),
                1 => self.drain(till),
                _ => {}
            }
            self.pause(RETENTION / 4);
        }
        self.run_for(2 * RETENTION);
        self.pause(RETENTION);
        self.heal();
    }

    fn act(&mut self) {
        let peer = self.rng.random_range(0..self.sites.len());
        match self.rng.random_range(0..16) {
            0..3 => self.cut_line(self.sites[peer]),
            3 => self.crash(peer),
            4 => self.restart(peer),
            5 => {
                self.count("crashes at chosen moments");
                let moment = *Moment::value_variants().choose(&mut self.rng).expect("there are some");
                self.world.set_trap(peer, moment);
            }
            6 => self.drain(peer),
            7 => self.play_outage(),
            8 => self.mend_lines(),
            9 | 10 => self.heal(),
            _ => {
                let till = self.choose_till();
                self.sell(till);
            }
        }
    }

    /// Submits a sale in each register of a till, unless the till is off.
    fn sell(&mut self, till: usize) {
        let shop = self.sites[till];
        let outside: Vec<usize> = (0..self.sites.len()).filter(|peer| self.sites[*peer] != shop).collect();
        let of_open = if self.is_office_longer { vec![OFFICE] } else { outside.clone() };
        let of_shared = if self.do_tills_trim { vec![OFFICE] } else { outside };
        let own_register = name_register(shop);
        for (register, destinations) in
            [(OPEN, of_open), (SHARED, of_shared), (own_register.as_str(), vec![OFFICE])]
        {
            let body = format!("sale {}", self.world.state.ledger.submissions.len());
            if let Some(token) = self.world.submit_to(till, register, body.into(), "") {
                self.sales.add(Sale { token, destinations });
            }
        }
    }

    fn cut_line(&mut self, site: usize) {
        self.count("cut lines");
        self.cut_sites.insert(site);
        let side_of = |site: &usize| if self.cut_sites.contains(site) { *site as u8 + 1 } else { 0 };
        let sides = self.sites.iter().map(side_of).collect();
        self.world.set_partition(Partition::new(sides, false));
    }

    fn mend_lines(&mut self) {
        self.cut_sites.clear();
        self.world.set_partition(Partition::none());
    }

    fn crash(&mut self, peer: usize) {
        self.count("crashes");
        self.world.crash(peer, self.rng.random_bool(0.5));
    }

    fn restart(&mut self, peer: usize) {
        self.crash(peer);
        self.start(peer);
    }

    fn start(&mut self, peer: usize) {
        if !self.world.state.machines[peer].gone {
            self.world.start(peer, &KnownRecords::default());
        }
    }

    /// Begins a drain, which lasts until the next healing. Some tills leave for good.
    fn drain(&mut self, peer: usize) {
        self.count("drains");
        let leave = peer != OFFICE && self.rng.random_bool(0.3);
        self.leaving.extend(leave.then_some(peer));
        self.world.send_input(peer, Input::Drain { leaving: Vec::new(), leave });
    }

    /// Ends all faults and drains. The drains of tills that leave go on.
    fn heal(&mut self) {
        self.mend_lines();
        for peer in 0..self.sites.len() {
            self.world.state.machines[peer].trap = None;
            if !self.leaving.contains(&peer) {
                self.world.resume(peer);
            }
            self.start(peer);
        }
    }

    fn count(&mut self, fault: &'static str) {
        *self.faults.entry(fault).or_default() += 1;
    }

    /// Lets a random time pass.
    fn pause(&mut self, longest: Micros) {
        let duration = self.rng.random_range(0..longest);
        self.run_for(duration);
    }

    fn run_for(&mut self, duration: Micros) {
        let until = self.world.state.now + duration;
        while self.world.state.now < until {
            self.world.run_until(until.min(self.world.state.now + SECOND));
            self.check();
        }
    }

    /// Checks the sales, and scraps the leaving tills that are drained.
    fn check(&mut self) {
        self.world.watch();
        let drained: Vec<usize> =
            (0..self.sites.len()).filter(|peer| self.world.has_drained(*peer)).collect();
        let state = &mut self.world.state;
        for (property, peers, detail) in self.sales.check(&state.machines, &state.ledger, &drained) {
            state.violated(property, &peers, detail);
        }
        for till in drained {
            if self.leaving.remove(&till) {
                self.count("scrapped tills");
                self.world.crash(till, true);
                self.world.state.machines[till].gone = true;
            }
        }
    }

    /// Runs until `find` finds nothing, or reports its finding at the deadline.
    fn settle(&mut self, find: impl Fn(&Self) -> Option<Finding>) {
        let until = self.world.state.now + SETTLING_MAX;
        while let Some((property, peers, detail)) = find(self) {
            if self.world.state.now >= until {
                return self.world.state.violated(property, &peers, detail);
            }
            self.run_for(SECOND);
        }
    }

    /// Finds a till that still stores sales. All of them are older than the retention in the end.
    fn find_kept_sales(&self) -> Option<Finding> {
        let mut tills = self.world.state.machines.iter().filter(|machine| machine.number != OFFICE);
        let till = tills.find(|till| !till.gone && !till.disk.store.transactions.is_empty())?;
        let detail =
            format!("peer {} still stores {} sales", till.number, till.disk.store.transactions.len());
        Some((Property::SalesArrive, vec![till.number], detail))
    }
}
