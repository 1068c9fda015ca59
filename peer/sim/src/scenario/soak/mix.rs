//! The fault mix of a `soak` run: which faults are injected and how often. It is generated from a seed or
//! read from a YAML file; `plan` turns it into a schedule.

use std::path::PathBuf;

use rand::RngExt;
use serde::{Deserialize, Serialize};
use sorcha_peer_cursors::failover::KEEPERS_MAX;

use crate::adversary::Malice;
use crate::network::geography::{Geography, REGIONS_MAX};
use crate::random;
use crate::worker_mix::{FilterChanges, KeeperFaults, RETENTION_SECONDS_MIN, WorkerMix};

/// Number of bootstrap peers; they are honest and not behind a NAT.
pub(super) const BOOTSTRAP_PEERS: usize = 3;
/// Range of the number of peers, if the seed chooses it.
const PEERS: std::ops::RangeInclusive<usize> = 8..=30;
/// The same with private registers: two or three of each organisation.
pub(super) const PEERS_WITH_REGISTERS: std::ops::RangeInclusive<usize> = 6..=9;

/// What fails, and how often. Every `...EverySeconds` is the mean time between two faults of the kind
/// anywhere in the network; 0: never.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default = "Mix::calm", deny_unknown_fields)]
pub struct Mix {
    /// Peers, 3 to 200.
    pub peers: usize,
    /// How long faults are injected, virtual seconds, 1 to 86,400.
    pub seconds: u64,
    /// A transaction is submitted somewhere.
    pub submit_every_seconds: f64,
    /// A peer crashes; in three of ten cases its machine goes down too.
    pub crash_every_seconds: f64,
    /// A peer crashes at a chosen point, such as after a commit and before its answer.
    pub moment_every_seconds: f64,
    /// A peer is stopped as a supervisor does it.
    pub stop_every_seconds: f64,
    /// The network is partitioned; one in five partitions is one-way.
    pub partition_every_seconds: f64,
    /// Whole frames are dropped for a while.
    pub drop_every_seconds: f64,
    /// TCP segments are lost.
    pub loss_every_seconds: f64,
    /// A machine's line is throttled for a while, each direction to between 32 kbit/s and 10 Mbit/s. Half of
    /// these machines first collect a backlog while they are cut off.
    pub throttle_every_seconds: f64,
    /// A disk is full for a while.
    pub full_every_seconds: f64,
    /// A disk is 10 to 200 times as slow for a while.
    pub slow_every_seconds: f64,
    /// A disk refuses to write for a while.
    pub write_errors_every_seconds: f64,
    /// A disk refuses to read for a while.
    pub read_errors_every_seconds: f64,
    /// A disk is replaced by an empty one.
    pub wipe_every_seconds: f64,
    /// A disk is replaced by an older copy of itself.
    pub restore_every_seconds: f64,
    /// A wall clock jumps.
    pub clock_every_seconds: f64,
    /// Maximum offset of wall clocks from the true time. The core holds back transactions dated more than 300
    /// s ahead.
    pub clock_stray_seconds: u64,
    /// A peer is drained for a while.
    pub drain_every_seconds: f64,
    /// A peer is given other bootstrap addresses.
    pub bootstrap_every_seconds: f64,
    /// A peer is cut off for one to four minutes.
    pub away_every_seconds: f64,
    /// `retention.age` of all peers; 0: keep everything. Transactions younger than a minute are always kept.
    pub retention_seconds: u64,
    /// Share of the peers that join while faults are injected.
    pub late: f64,
    /// Share of the peers behind a NAT.
    pub nat: f64,
    /// What each peer can send, megabits per second; 0: unlimited.
    pub bandwidth_mbps: u64,
    /// One list of behaviours for each malicious peer.
    pub malicious: Vec<Vec<Malice>>,
    /// At the end one peer is drained and leaves.
    pub leave: bool,
    /// Private registers and partial peers; by default there are none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub registers: Option<RegisterMix>,
    /// Regions and their sites; by default there are none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sites: Option<SiteMix>,
    /// Erasures in the private registers; by default there are none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub erasures: Option<ErasureMix>,
    /// LANs and routers for the peers behind NATs. By default those peers cannot link to each other directly.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub routers: Option<RouterMix>,
    /// Workers whose cursors fail over between the first peers; by default there are none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub workers: Option<WorkerMix>,
}

/// LANs behind routers of all kinds.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
pub struct RouterMix {
    /// A machine in a LAN gets a new address.
    pub renumber_every_seconds: f64,
    /// A LAN loses its line to the internet for up to a minute.
    pub cut_every_seconds: f64,
    /// All machines that can be dialled go down for up to 90 s.
    pub outage_every_seconds: f64,
    /// Share of the peers that act as a version without links in LANs and through NATs.
    pub old: f64,
}

/// Owners that erase transactions.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
pub struct ErasureMix {
    /// An owner erases transactions. Other peers try it a third as often.
    pub erase_every_seconds: f64,
}

/// Peers in several regions.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
pub struct SiteMix {
    /// Where the peers are.
    pub geography: Geography,
    /// Share of the peers that name another site than theirs. Malicious peers always do.
    pub lying: f64,
    /// A whole region is cut off, or all its machines go down, for up to two minutes.
    pub lose_every_seconds: f64,
}

/// Three organisations with the private registers AB, BC and ABC.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
pub struct RegisterMix {
    /// Owners change a register.
    pub change_every_seconds: f64,
    /// A peer asks for everything of the registers that it is no member of.
    pub pry_every_seconds: f64,
    /// Share of the peers that hold only some open registers.
    pub partial: f64,
}

impl Mix {
    /// Without faults.
    pub fn calm() -> Self {
        Self {
            peers: 8,
            seconds: 60,
            submit_every_seconds: 0.25,
            clock_stray_seconds: 120,
            ..Self::default()
        }
    }

    /// Generates the mix for a seed: most kinds of faults, each at its own rate.
    pub fn of_seed(seed: u64, peers: Option<usize>, seconds: u64) -> Self {
        let rng = &mut random::child(seed, "soak mix", 0);
        let peers = peers.unwrap_or_else(|| random::child(seed, "soak peers", 0).random_range(PEERS));
        // Enable each kind with a probability of 0.7, so that every fault is also tested without the others.
        let mut every =
            |mean: f64| if rng.random_bool(0.7) { mean * rng.random_range(0.5..2.0) } else { 0.0 };
        let mut mix = Self {
            peers,
            seconds,
            crash_every_seconds: every(5.0),
            moment_every_seconds: every(4.0),
            stop_every_seconds: every(20.0),
            partition_every_seconds: every(20.0),
            drop_every_seconds: every(12.0),
            loss_every_seconds: every(15.0),
            full_every_seconds: every(8.0),
            slow_every_seconds: every(12.0),
            write_errors_every_seconds: every(20.0),
            read_errors_every_seconds: every(20.0),
            wipe_every_seconds: every(40.0),
            restore_every_seconds: every(30.0),
            clock_every_seconds: every(8.0),
            drain_every_seconds: every(25.0),
            bootstrap_every_seconds: every(30.0),
            ..Self::calm()
        };
        mix.late = if rng.random_bool(0.7) { 0.2 } else { 0.0 };
        mix.nat = if rng.random_bool(0.3) { rng.random_range(0.1..0.4) } else { 0.0 };
        mix.bandwidth_mbps = if rng.random_bool(0.2) { rng.random_range(5..50) } else { 0 };
        mix.clock_stray_seconds = if rng.random_bool(0.25) { 600 } else { 120 };
        mix.leave = rng.random_bool(0.3);
        if rng.random_bool(0.4) {
            let number = rng.random_range(1..=(peers / 6).max(1));
            mix.malicious = (0..number).map(|_| Malice::some(rng)).collect();
        }
        let lines = &mut random::child(seed, "soak lines", 0);
        if lines.random_bool(0.5) {
            mix.throttle_every_seconds = lines.random_range(10.0..40.0);
        }
        if random::child(seed, "soak forgets", 0).random_bool(0.1) {
            mix.forget(seed);
        }
        mix
    }

    /// A small network whose faults are aimed at the keepers of the workers' cursors. The faults last a
    /// quarter of `seconds`, and are much more frequent than otherwise.
    pub fn for_failover(seed: u64, seconds: u64, workers: WorkerMix) -> Self {
        let rng = &mut random::child(seed, "soak keeper faults", 0);
        let has_retention = workers.failover.as_ref().is_some_and(|failover| failover.has_retention);
        let is_long = has_retention || workers.filter_changes == FilterChanges::ForDays;
        let calm = Self {
            peers: workers.keepers + 1,
            seconds: seconds.div_ceil(if is_long { 3 } else { 4 }),
            submit_every_seconds: if has_retention { 0.25 } else { 0.125 },
            retention_seconds: if has_retention { RETENTION_SECONDS_MIN } else { 0 },
            ..Self::calm()
        };
        let mut every =
            |mean: f64| if rng.random_bool(0.8) { mean * rng.random_range(0.5..2.0) } else { 0.0 };
        let mix = match workers.faults() {
            KeeperFaults::Isolation => calm,
            // Shed frames give each keeper another order of arrival.
            KeeperFaults::Orderly | KeeperFaults::Crashes => Self { drop_every_seconds: every(5.0), ..calm },
            KeeperFaults::Any => Self {
                crash_every_seconds: every(5.0),
                moment_every_seconds: every(15.0),
                stop_every_seconds: every(8.0),
                partition_every_seconds: every(2.5),
                drop_every_seconds: every(6.0),
                full_every_seconds: every(40.0),
                slow_every_seconds: every(15.0),
                write_errors_every_seconds: every(30.0),
                read_errors_every_seconds: every(30.0),
                wipe_every_seconds: every(12.0),
                restore_every_seconds: every(20.0),
                drain_every_seconds: every(10.0),
                ..calm
            },
        };
        Self { workers: Some(workers), ..mix }
    }

    /// Adds workers. Call it last: the keepers of their cursors are the first peers that are not malicious.
    #[must_use]
    pub fn with_workers(self, seed: u64) -> Self {
        let workers = WorkerMix::beside_other_faults(seed, self.first_malicious(), self.retention_seconds);
        Self { workers: Some(workers), ..self }
    }

    /// The number of the first peer that joins late. So do all that follow it.
    pub(super) fn first_late(&self) -> usize {
        let late = (self.peers as f64 * self.late) as usize;
        (self.peers - late).max(BOOTSTRAP_PEERS.min(self.peers))
    }

    /// The malicious peers are those from this number up to the first late one.
    fn first_malicious(&self) -> usize {
        self.first_late().saturating_sub(self.malicious.len())
    }

    /// Adds private registers. Malicious peers are left out: delivery is not promised where a register's only
    /// other member is one.
    #[must_use]
    pub fn with_registers(self, seed: u64) -> Self {
        let rng = &mut random::child(seed, "soak registers", 0);
        let mut share =
            |of_seeds: f64| if rng.random_bool(of_seeds) { rng.random_range(0.2..0.6) } else { 0.0 };
        let partial = share(0.5);
        // Without this draw, the seeds that tests name would play other scenarios.
        share(0.3);
        let nat = share(0.6);
        let change_every_seconds =
            rng.random_range(1.0..4.0) * if self.retention_seconds > 0 { 4.0 } else { 1.0 };
        let registers = Some(RegisterMix { change_every_seconds, pry_every_seconds: 1.0, partial });
        Self { registers, nat, malicious: Vec::new(), ..self }
    }

    /// Adds erasures to a mix with private registers.
    #[must_use]
    pub fn with_erasures(self, seed: u64) -> Self {
        let rng = &mut random::child(seed, "soak erasures", 0);
        let erase_every_seconds =
            rng.random_range(0.5..4.0) * if self.retention_seconds > 0 { 4.0 } else { 1.0 };
        Self { erasures: Some(ErasureMix { erase_every_seconds }), ..self }
    }

    /// Spreads the peers over two to five regions.
    #[must_use]
    pub fn with_sites(self, seed: u64) -> Self {
        let rng = &mut random::child(seed, "soak sites", 0);
        let regions = rng.random_range(2..=5.min(self.peers as u8 / 2).max(2));
        let exposed = if rng.random_bool(0.6) { rng.random_range(1..=3) } else { 0 };
        // The first region stays open, because it has a bootstrap peer that is never malicious.
        let closed = if exposed > 0 { rng.random_range(0..regions.min(3)) } else { 0 };
        let lying = if rng.random_bool(0.4) { rng.random_range(0.05..0.3) } else { 0.0 };
        let lose_every_seconds = if rng.random_bool(0.7) && self.retention_seconds == 0 {
            rng.random_range(15.0..60.0)
        } else {
            0.0
        };
        let geography = Geography { regions, exposed, closed, unlabelled: false };
        Self { sites: Some(SiteMix { geography, lying, lose_every_seconds }), ..self }
    }

    /// Puts many peers into LANs behind routers.
    #[must_use]
    pub fn with_routers(self, seed: u64) -> Self {
        let rng = &mut random::child(seed, "soak routers", 0);
        let nat = rng.random_range(0.4..0.6);
        let old = if rng.random_bool(0.4) { rng.random_range(0.1..0.4) } else { 0.0 };
        // A run with retention has long absences of its own.
        let chance = if self.retention_seconds == 0 { 0.6 } else { 0.0 };
        let mut every =
            |mean: f64| if rng.random_bool(chance) { mean * rng.random_range(0.5..2.0) } else { 0.0 };
        let routers = Some(RouterMix {
            renumber_every_seconds: every(15.0),
            cut_every_seconds: every(30.0),
            outage_every_seconds: every(60.0),
            old,
        });
        Self { nat, routers, ..self }
    }

    /// Enables retention, and absences longer than the retention age. Such a run takes minutes, so other
    /// faults are made rarer.
    pub fn forget(&mut self, seed: u64) {
        self.retention_seconds = random::child(seed, "soak retention", 0).random_range(60..=120);
        self.away_every_seconds = 60.0;
        // The retention age must be larger than the difference between clocks.
        self.clock_stray_seconds = 10;
        self.seconds *= 6;
        self.submit_every_seconds *= 3.0;
        self.partition_every_seconds = 0.0;
        for every in [
            &mut self.crash_every_seconds,
            &mut self.moment_every_seconds,
            &mut self.full_every_seconds,
            &mut self.throttle_every_seconds,
            &mut self.wipe_every_seconds,
            &mut self.restore_every_seconds,
        ] {
            *every *= 3.0;
        }
    }

    /// Makes this share of the peers malicious, at most a third, each with one to three behaviours.
    #[must_use]
    pub fn with_malicious(self, seed: u64, share: f64) -> Self {
        let rng = &mut random::child(seed, "soak malice", 0);
        let number = ((self.peers as f64 * share).round() as usize).min(self.peers / 3);
        Self { malicious: (0..number).map(|_| Malice::some(rng)).collect(), ..self }
    }

    /// Reads a file's text; the error is a message.
    pub fn read(text: &str) -> Result<Self, String> {
        let mix: Self = serde_saphyr::from_str(text).map_err(|error| error.to_string())?;
        mix.check()?;
        Ok(mix)
    }

    /// Reads a file, and returns its path with the mix.
    pub fn read_file(path: &str) -> Result<(PathBuf, Self), String> {
        let text =
            std::fs::read_to_string(path).map_err(|error| format!("{path} cannot be read: {error}"))?;
        let mix = Self::read(&text).map_err(|error| format!("{path}: {error}"))?;
        Ok((path.into(), mix))
    }

    /// As text for a file.
    pub fn write(&self) -> String {
        serde_saphyr::to_string(self).expect("numbers, words and lists can be written")
    }

    /// Checks that all values are within their ranges.
    fn check(&self) -> Result<(), String> {
        if !(3..=200).contains(&self.peers) {
            return Err(format!("peers is {}; write 3 to 200", self.peers));
        }
        if !(1..=86_400).contains(&self.seconds) {
            return Err(format!("seconds is {}; write 1 to 86400", self.seconds));
        }
        if self.registers.is_some() && !self.malicious.is_empty() {
            return Err("malicious peers and registers cannot be combined; remove one of them".to_owned());
        }
        if self.erasures.is_some() && self.registers.is_none() {
            return Err("erasures need private registers; add the section registers".to_owned());
        }
        self.workers.as_ref().map_or(Ok(()), |workers| self.check_workers(workers))?;
        let erasures = self.erasures.unwrap_or_default();
        let routers = self.routers.unwrap_or_default();
        let registers = self.registers.unwrap_or_default();
        let sites = self.sites.unwrap_or_default();
        if usize::from(sites.geography.regions) > REGIONS_MAX {
            return Err(format!(
                "sites.geography.regions is {}; write 0 to {REGIONS_MAX}",
                sites.geography.regions
            ));
        }
        for (name, share) in [
            ("late", self.late),
            ("nat", self.nat),
            ("registers.partial", registers.partial),
            ("sites.lying", sites.lying),
            ("routers.old", routers.old),
        ] {
            if !(0.0..=0.9).contains(&share) {
                return Err(format!("{name} is {share}; write a share from 0 to 0.9"));
            }
        }
        if self.malicious.len() * 3 > self.peers {
            return Err(format!(
                "{} of {} peers are malicious; at most a third may be",
                self.malicious.len(),
                self.peers
            ));
        }
        let of_sections = [
            ("registers.changeEverySeconds".to_owned(), registers.change_every_seconds),
            ("registers.pryEverySeconds".to_owned(), registers.pry_every_seconds),
            ("erasures.eraseEverySeconds".to_owned(), erasures.erase_every_seconds),
            ("sites.loseEverySeconds".to_owned(), sites.lose_every_seconds),
            ("routers.renumberEverySeconds".to_owned(), routers.renumber_every_seconds),
            ("routers.cutEverySeconds".to_owned(), routers.cut_every_seconds),
            ("routers.outageEverySeconds".to_owned(), routers.outage_every_seconds),
        ];
        for (name, seconds) in self.rates().into_iter().chain(of_sections) {
            if seconds != 0.0 && !(0.01..=86_400.0).contains(&seconds) {
                return Err(format!("{name} is {seconds}; write 0 for never, or 0.01 to 86400"));
            }
        }
        Ok(())
    }

    fn check_workers(&self, workers: &WorkerMix) -> Result<(), String> {
        // A run that concentrates on failover needs one more peer, which never fails.
        let keepers_max =
            self.first_malicious().saturating_sub(workers.failover.iter().len()).min(KEEPERS_MAX);
        if !(2..=keepers_max).contains(&workers.keepers) {
            return Err(format!("workers.keepers is {}; write 2 to {keepers_max}", workers.keepers));
        }
        if !(0.0..=0.9).contains(&workers.stray) {
            return Err(format!("workers.stray is {}; write a share from 0 to 0.9", workers.stray));
        }
        if workers.cursors.is_empty() {
            return Err("workers.cursors is empty; add a cursor, or remove the section workers".to_owned());
        }
        Ok(())
    }

    /// The submissions and recurring faults, except those of registers, each with its field name in files and
    /// its mean interval in seconds.
    pub fn rates(&self) -> Vec<(String, f64)> {
        let fields = serde_json::to_value(self).expect("numbers, words and lists can be written");
        let fields =
            fields.as_object().into_iter().flatten().filter(|(name, _)| name.ends_with("EverySeconds"));
        // JSON writes NaN and infinity as null.
        fields.map(|(name, seconds)| (name.clone(), seconds.as_f64().unwrap_or(f64::NAN))).collect()
    }
}

#[cfg(test)]
mod tests {
    use clap::ValueEnum;

    use super::*;

    #[test]
    fn a_mix_is_read_as_it_was_written() {
        for seed in 0..50 {
            let mix = Mix::of_seed(seed, None, 60);
            let mix = if seed % 2 == 0 { mix } else { mix.with_registers(seed).with_erasures(seed) };
            let mix = if seed % 3 == 0 { mix.with_routers(seed) } else { mix };
            let failover = || Mix::for_failover(seed, 60, WorkerMix::for_failover(seed, None, None));
            let mix = if seed % 5 == 0 { failover() } else { mix.with_workers(seed) };
            assert_eq!(Mix::read(&mix.write()), Ok(mix.clone()), "{}", mix.write());
        }
    }

    #[test]
    fn a_bad_value_in_a_file_is_refused_with_its_name_and_range() {
        for (text, expected_error) in [
            ("peers: 2\n", "peers is 2; write 3 to 200"),
            ("late: 1.5\n", "late is 1.5"),
            ("crashEverySeconds: 0.001\n", "crashEverySeconds is 0.001"),
            ("crashEveryMinutes: 1\n", "crashEveryMinutes"),
            ("malicious: [[silence], [silence], [silence]]\n", "3 of 8 peers are malicious"),
            ("malicious: [[kindness]]\n", "kindness"),
        ] {
            let error = Mix::read(text).expect_err("it is wrong");
            assert!(error.contains(expected_error), "{error}");
        }
    }

    #[test]
    fn seeds_make_every_kind_of_fault() {
        let mixes: Vec<Mix> = (0..60).map(|seed| Mix::of_seed(seed, None, 60)).collect();
        for kind in 0..17 {
            assert!(mixes.iter().any(|mix| mix.rates()[kind].1 > 0.0));
        }
        for malice in Malice::value_variants() {
            assert!(mixes.iter().any(|mix| mix.malicious.iter().flatten().any(|known| known == malice)));
        }
        assert!(mixes.iter().any(|mix| mix.nat > 0.0 && mix.leave));
    }
}
