//! Turns a seed into the settings and the steps of one history.

use std::time::Duration;

use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;

use super::bucket::{Damage, Protection};
use super::connection::ConnectionFaults;
use super::network::{Change, REGISTERS};
use crate::options::DeletionArgs;
use crate::write::WriterOptions;

/// The peer that each writer backs up.
pub(super) const PEER_OF_WRITER: [usize; 3] = [0, 0, 1];
const HOUR: Duration = Duration::from_secs(3600);
/// Enough journal entries to make a writer merge them.
const BUSY_RUNS: usize = 10;

/// What stays the same throughout a history.
#[derive(Debug)]
pub(super) struct Setup {
    pub(super) protection: Protection,
    /// All have the same retention and erasure delay.
    pub(super) writers: Vec<WriterOptions>,
    pub(super) starts_with_key: bool,
    pub(super) batch_max: usize,
    /// Either the checkpoints or the receipts are never destroyed, because no verdict can notice the loss of
    /// both.
    pub(super) spared_folder: &'static str,
}

/// One run of a writer.
#[derive(Debug, Clone, Default)]
pub(super) struct Run {
    pub(super) writer: usize,
    pub(super) faults: ConnectionFaults,
    /// Whether a following writer's process ends with this run.
    pub(super) is_killed: bool,
}

/// One event of a history.
#[derive(Debug)]
pub(super) enum Step {
    Change(Change),
    Wait {
        minutes: u64,
    },
    Run(Run),
    /// While the first writer runs, the network changes, and then the second writer and a restore begin.
    Race {
        first: Run,
        after_ms: u64,
        change: Change,
        second: Run,
    },
    /// Damages one of the objects whose path contains `folder`, or without a choice all of them.
    Damage {
        damage: Damage,
        folder: &'static str,
        choice: Option<usize>,
    },
    Undelete,
    /// A new key is put first in the key file.
    AddKey,
    /// The administrator follows the advice for a backup that is not whole, and accepts what stays lost.
    Repair,
    /// Verifies and restores. A first restore may be interrupted at some request.
    Check {
        interrupted_at: Option<u64>,
    },
    /// Checks a copy that lacks the objects which the bits of this number choose.
    CopyPartly {
        omitted: u64,
    },
    /// Checks a copy that lacks a whole series.
    CopyWithoutSeries,
}

/// A seed or a count from the environment.
pub(super) fn read_variable(name: &str, default: u64) -> u64 {
    std::env::var(name).map_or(default, |text| text.parse().unwrap_or_else(|_| panic!("{name} is no number")))
}

/// The history of this seed.
pub(super) fn generate(seed: u64) -> (Setup, Vec<Step>) {
    let mut generator = Generator { random: ChaCha8Rng::seed_from_u64(seed), steps: Vec::new() };
    let setup = generator.choose_setup();
    let may_destroy = generator.one_in(2);
    for _ in 0..generator.pick(&[2, 4, 6, 10]) {
        generator.add_round(&setup, may_destroy);
    }
    (setup, generator.steps)
}

struct Generator {
    random: ChaCha8Rng,
    steps: Vec<Step>,
}

impl Generator {
    fn below(&mut self, end: usize) -> usize {
        self.random.random_range(0..end)
    }

    fn one_in(&mut self, count: usize) -> bool {
        self.below(count) == 0
    }

    fn pick<T: Copy>(&mut self, from: &[T]) -> T {
        from[self.below(from.len())]
    }

    fn choose_setup(&mut self) -> Setup {
        let retention = self.one_in(2).then_some(10 * HOUR);
        let deletion = DeletionArgs { retention, erasure_delay: self.pick(&[Duration::ZERO, HOUR]) };
        let count = 1 + self.below(PEER_OF_WRITER.len());
        // The operator backs up one peer at a time, and always with `--follow`.
        let is_of_operator = count < PEER_OF_WRITER.len() && self.one_in(3);
        let writers = (0..count).map(|_| WriterOptions {
            deletion,
            network_instance: is_of_operator.then(|| "production".to_owned()),
            every: (is_of_operator || self.one_in(2)).then_some(Duration::from_secs(60)),
        });
        Setup {
            writers: writers.collect(),
            protection: self.pick(&[Protection::Unversioned, Protection::Versioned, Protection::Locked]),
            starts_with_key: self.one_in(4),
            batch_max: self.pick(&[1, 1, 3, 4096]),
            spared_folder: self.pick(&["/checkpoints/", "/receipts/"]),
        }
    }

    /// In each round the network changes, writers run, and something may happen to the location.
    fn add_round(&mut self, setup: &Setup, may_destroy: bool) {
        for _ in 0..self.pick(&[0, 2, 3, 4]) {
            let change = self.choose_change();
            self.steps.push(Step::Change(change));
        }
        if self.one_in(40) {
            for _ in 0..BUSY_RUNS {
                self.steps.extend([Step::Change(Change::EditRegister(0)), Step::Run(Run::default())]);
            }
        }
        let minutes = self.pick(&[0, 1, 1, 6, 90, 300, 660]);
        let writing = self.choose_writing(setup);
        let check = self.choose_check();
        let incident = self.choose_incident(setup.protection, may_destroy);
        let second_check = incident.as_ref().and_then(|_| self.choose_check());
        self.steps.extend([Step::Wait { minutes }, writing]);
        self.steps.extend([check, incident, second_check].into_iter().flatten());
    }

    fn choose_change(&mut self) -> Change {
        match self.below(20) {
            0..7 => Change::Publish(self.pick(&[1, 2, 5])),
            7..10 => Change::Erase(self.pick(&[0, 0, 2, 7])),
            10..13 => Change::Remove { one_in: self.pick(&[1, 2, 3]) },
            13..15 => Change::EditRegister(self.below(REGISTERS)),
            15..17 => Change::Park,
            17 => Change::RotateRoot,
            18 => Change::Restart,
            _ => Change::ReplaceDisk { catches_up: self.one_in(2) },
        }
    }

    fn choose_writing(&mut self, setup: &Setup) -> Step {
        let writer = self.below(setup.writers.len());
        let rival = (writer + 1) % setup.writers.len();
        let may_expire_rival = setup.writers[writer].deletion.retention.is_some()
            && PEER_OF_WRITER[writer] != PEER_OF_WRITER[rival];
        if rival == writer || may_expire_rival || !self.one_in(3) {
            let has_delays = self.one_in(4);
            return Step::Run(self.choose_run(writer, has_delays));
        }
        Step::Race {
            first: self.choose_run(writer, true),
            after_ms: self.pick(&[0, 20, 100, 200, 400]),
            change: self.pick(&[Change::Publish(0), Change::Publish(2), Change::Erase(0)]),
            second: self.choose_run(rival, true),
        }
    }

    /// A killed writer sends no further request. A throttled one gets a few errors.
    fn choose_run(&mut self, writer: usize, has_delays: bool) -> Run {
        let span = self.pick(&[8, 20, 60]);
        let first = self.below(span) as u64;
        let (failing, is_killed) = match self.below(8) {
            0 | 1 => (first..u64::MAX, true),
            2 => (first..first + self.pick(&[1_u64, 4]), false),
            _ => (0..0, false),
        };
        let delay_seed = has_delays.then(|| self.random.random());
        Run {
            writer,
            faults: ConnectionFaults { failing, loses_answer: self.one_in(2), delay_seed },
            is_killed,
        }
    }

    fn choose_incident(&mut self, protection: Protection, may_destroy: bool) -> Option<Step> {
        match self.below(20) {
            0..8 => {
                let overwrite = Damage::Overwrite { keeps_length: self.one_in(2) };
                let damage = self.pick(&[
                    Damage::Lose,
                    Damage::Lose,
                    Damage::Cut,
                    Damage::Corrupt,
                    Damage::Delete,
                    overwrite,
                ]);
                let folder = self.pick(&["/packs/", "/packs/", "/journal/", "/checkpoints/", "/"]);
                let choice = (!self.one_in(4)).then(|| self.below(100));
                (may_destroy || !damage.destroys(protection)).then_some(Step::Damage {
                    damage,
                    folder,
                    choice,
                })
            }
            8 | 9 => Some(Step::Undelete),
            10 => Some(Step::AddKey),
            11 => may_destroy.then_some(Step::Repair),
            _ => None,
        }
    }

    /// Checks are rare because they take most of the time.
    fn choose_check(&mut self) -> Option<Step> {
        match self.below(40) {
            0..4 => Some(Step::Check { interrupted_at: None }),
            4 | 5 => Some(Step::Check { interrupted_at: Some(4 + self.below(20) as u64) }),
            6 => Some(Step::CopyPartly {
                omitted: (0..6).fold(0, |bits: u64, _| bits | (1_u64 << self.below(64))),
            }),
            7 => Some(Step::CopyWithoutSeries),
            _ => None,
        }
    }
}
