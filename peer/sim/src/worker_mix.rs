//! The part of a `soak` run's parameters that concerns *workers*: the programs that consume the cursors of
//! applications. A *cursor* is their stored progress. Several peers, the *keepers*, store a copy of it, so
//! that the workers can fail over between those peers.
//!
//! The scenario, the simulated workers and the checker all read these parameters.

use rand::RngExt;
use rand::seq::IndexedRandom;
use rand_chacha::ChaCha8Rng;
use serde::{Deserialize, Serialize};

use crate::random;
use crate::register_set::RegisterSet;

/// The keeper whose local API has the cursors that do not fail over.
pub const LOCAL_KEEPER: usize = 0;
/// The least `retention.age` that a peer applies.
pub const RETENTION_SECONDS_MIN: u64 = 60;

/// How the workers of a cursor get their events.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Style {
    /// Several workers have batches at the same time.
    Shared,
    /// Several workers take turns.
    Ordered,
    /// One worker reads a stream.
    Stream,
}

/// One cursor, and what its workers ask for.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct CursorMix {
    /// The stored name. The cursor fails over if the name has a slash.
    pub name: String,
    pub style: Style,
    /// The cursor is created at the latest transaction instead of the earliest.
    pub from_latest: bool,
    /// What the workers read at the beginning.
    pub first_registers: RegisterSet,
    /// What the workers read once the faults have ended.
    pub last_registers: RegisterSet,
    /// If false, the workers name no register, and get what their rights allow.
    pub names_registers: bool,
}

/// Whether the filter of the first cursor changes. The last two variants check that a cursor remembers an
/// earlier filter however much time passes, and however many transactions it passes meanwhile.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum FilterChanges {
    Never,
    Briefly,
    ForDays,
    WithBurst,
}

/// What happens to the keepers. The milder the faults are, the more is promised about repeated deliveries.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum KeeperFaults {
    /// Orderly stops and scaling, one at a time.
    Orderly,
    /// Also crashes and lost disks, one at a time.
    Crashes,
    /// One keeper is cut off from all other peers, and then each is. Nothing else fails.
    Isolation,
    /// All faults of processes, disks and the network, at any time.
    Any,
}

/// The transactions that are on all disks before the run begins.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Backlog {
    Small,
    /// They have more series of sequence numbers than fit into a message between keepers.
    SeveralMessages,
    /// They have more series than the plain encoding of a cursor takes, and fill many messages.
    TooManyStreams,
    /// They have more separate ranges in one series than a cursor remembers.
    TooManyRanges,
}

impl Backlog {
    /// Whether a cursor forgets some of its progress in this backlog, or needs long to share it.
    pub fn exceeds_bounds(self) -> bool {
        matches!(self, Self::TooManyStreams | Self::TooManyRanges)
    }
}

/// The parameters of a run that concentrates on failover. Its network has only the keepers and one more peer,
/// which never fails, and one private register whose members never change.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct FailoverMix {
    pub faults: KeeperFaults,
    pub backlog: Backlog,
    /// The keeper that is no member of the private register.
    pub outsider: Option<usize>,
    /// The keeper that holds only some open registers, and so numbers transactions within their register.
    pub partial: Option<usize>,
    pub has_erasures: bool,
    /// Transactions expire after [`RETENTION_SECONDS_MIN`], and the faults begin only then.
    pub has_retention: bool,
    /// Each clock differs from the true time by a constant of at most this size.
    pub clock_offset_ms_max: i64,
}

/// The keepers, the cursors and their workers.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct WorkerMix {
    /// So many of the first peers are keepers.
    pub keepers: usize,
    pub cursors: Vec<CursorMix>,
    pub filter_changes: FilterChanges,
    /// An administrator moves cursors now and then.
    pub has_moves: bool,
    /// An administrator deletes cursors now and then.
    pub has_deletions: bool,
    /// The attempts after which a failing transaction is parked. With 0, no transaction keeps failing.
    pub park_after: u32,
    /// Until the faults end, the workers stay this far behind the publishers, so that retention overtakes
    /// them.
    pub lag_seconds: u64,
    /// Share of the messages between keepers that is lost. As many are repeated, and as many are late.
    pub stray: f64,
    /// Present if the run concentrates on failover.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failover: Option<FailoverMix>,
}

impl WorkerMix {
    /// Workers for a run with the general faults of `soak`. The members of its private registers change, so
    /// the workers name only open ones. `retention_seconds` is 0 if nothing expires.
    pub fn beside_other_faults(seed: u64, keepers_max: usize, retention_seconds: u64) -> Self {
        let rng = &mut random::child(seed, "soak workers", 0);
        let filter_changes = if rng.random_bool(0.3) { FilterChanges::Briefly } else { FilterChanges::Never };
        let is_lagging = retention_seconds > 0 && rng.random_bool(0.7);
        Self {
            keepers: rng.random_range(2..=3).min(keepers_max),
            cursors: draw_cursors(rng, filter_changes, RegisterSet::OPEN),
            filter_changes,
            has_moves: rng.random_bool(0.2),
            has_deletions: rng.random_bool(0.2),
            park_after: rng.random_range(0..=3),
            lag_seconds: if is_lagging { draw_lag(rng, retention_seconds) } else { 0 },
            stray: draw_stray(rng),
            failover: None,
        }
    }

    /// The parameters of a run that concentrates on failover. `faults` and `filter_changes` override the
    /// choices of the seed.
    pub fn for_failover(
        seed: u64,
        faults: Option<KeeperFaults>,
        filter_changes: Option<FilterChanges>,
    ) -> Self {
        let rng = &mut random::child(seed, "soak failover", 0);
        let faults = faults.unwrap_or(match rng.random_range(0..10) {
            0..2 => KeeperFaults::Orderly,
            2..4 => KeeperFaults::Crashes,
            4 => KeeperFaults::Isolation,
            _ => KeeperFaults::Any,
        });
        let is_isolation = faults == KeeperFaults::Isolation;
        let backlog = match rng.random_range(0..500) {
            _ if is_isolation => Backlog::Small,
            0 => Backlog::TooManyStreams,
            1..3 => Backlog::TooManyRanges,
            3..20 => Backlog::SeveralMessages,
            _ => Backlog::Small,
        };
        // Messages grow with the square of the keepers, and most of the time goes into them.
        let keepers = *[2, 2, 2, 3, 3, 3, 3, 3, 4, 5].choose(rng).expect("there are some");
        let keepers = if backlog == Backlog::Small { keepers } else { keepers.min(3) };
        let keepers = if is_isolation { keepers.max(3) } else { keepers };
        let has_outsider = keepers > 2 && !backlog.exceeds_bounds() && rng.random_bool(0.4);
        let is_plain = is_isolation || backlog != Backlog::Small;
        let filter_changes = filter_changes.unwrap_or(match rng.random_range(0..100) {
            _ if is_plain => FilterChanges::Never,
            0 => FilterChanges::WithBurst,
            1..10 => FilterChanges::ForDays,
            10..40 => FilterChanges::Briefly,
            _ => FilterChanges::Never,
        });
        let may_expire = !is_plain && matches!(filter_changes, FilterChanges::Never | FilterChanges::Briefly);
        let has_retention = may_expire && rng.random_bool(0.5);
        // The retention age must be much larger than the difference between clocks.
        let offsets_ms = if has_retention { [0, 1_000, 6_000] } else { [0, 1_000, 120_000] };
        let mut cursors = draw_cursors(rng, filter_changes, RegisterSet::NAMED);
        cursors.retain(|cursor| !is_plain || cursor.name.contains('/'));
        // Only a subscriber that names a private register is sent to a member.
        for cursor in cursors.iter_mut().filter(|_| has_outsider) {
            cursor.names_registers = true;
            cursor.first_registers = cursor.first_registers.min(RegisterSet::NAMED);
            cursor.last_registers = RegisterSet::NAMED;
        }
        let failover = FailoverMix {
            faults,
            backlog,
            outsider: has_outsider.then(|| rng.random_range(LOCAL_KEEPER + 1..keepers)),
            partial: rng.random_bool(0.2).then(|| rng.random_range(0..keepers)),
            // A subscription repeats the erasures of one hour only.
            has_erasures: filter_changes != FilterChanges::ForDays && rng.random_bool(0.3),
            has_retention,
            clock_offset_ms_max: *offsets_ms.choose(rng).expect("there are some"),
        };
        let is_lagging = has_retention && rng.random_bool(0.7);
        Self {
            keepers,
            cursors,
            filter_changes,
            has_moves: !is_isolation && rng.random_bool(0.2),
            has_deletions: !is_isolation && rng.random_bool(0.2),
            park_after: if is_isolation { 0 } else { rng.random_range(0..=3) },
            lag_seconds: if is_lagging { draw_lag(rng, RETENTION_SECONDS_MIN) } else { 0 },
            stray: if faults == KeeperFaults::Any { draw_stray(rng) } else { 0.0 },
            failover: Some(failover),
        }
    }

    /// What happens to the keepers.
    pub fn faults(&self) -> KeeperFaults {
        self.failover.as_ref().map_or(KeeperFaults::Any, |failover| failover.faults)
    }

    /// The transactions that exist before the run.
    pub fn backlog(&self) -> Backlog {
        self.failover.as_ref().map_or(Backlog::Small, |failover| failover.backlog)
    }

    /// Whether a keeper is meant to stay outside the private register.
    pub fn is_outsider(&self, keeper: usize) -> bool {
        self.failover.as_ref().is_some_and(|failover| failover.outsider == Some(keeper))
    }

    /// Whether the run has so many transactions that workers need large batches.
    pub fn is_large(&self) -> bool {
        self.backlog() != Backlog::Small || self.filter_changes == FilterChanges::WithBurst
    }

    /// Whether nothing happens that could make a keeper doubt that a subscriber has got everything.
    pub fn is_lossless(&self) -> bool {
        let Some(failover) = &self.failover else { return false };
        // A partial keeper numbers transactions differently, and a new start may lie before what was removed.
        // A keeper outside the private register passes none of its transactions, so a filter that adds the
        // register starts with the oldest ones.
        let may_start_at_oldest = failover.outsider.is_some() && self.filter_changes != FilterChanges::Never;
        let is_retention_harmless = self.lag_seconds == 0
            && failover.partial.is_none()
            && !self.has_moves
            && !self.has_deletions
            && !may_start_at_oldest;
        failover.faults == KeeperFaults::Orderly && (!failover.has_retention || is_retention_harmless)
    }

    /// Whether the keepers reach each other unless one crashes, the workers reach them, and all workers of a
    /// cursor ask for the same.
    pub fn keeps_promises_to_workers(&self) -> bool {
        matches!(self.faults(), KeeperFaults::Orderly | KeeperFaults::Crashes)
            && self.filter_changes == FilterChanges::Never
    }

    /// A random set of the registers that the workers of this run may name.
    pub fn draw_registers(&self, rng: &mut ChaCha8Rng) -> RegisterSet {
        let nameable = if self.failover.is_some() { RegisterSet::NAMED } else { RegisterSet::OPEN };
        RegisterSet(rng.random_range(1..=nameable.0))
    }
}

/// One or two cursors, whose workers name at most the registers in `nameable`.
fn draw_cursors(
    rng: &mut ChaCha8Rng,
    filter_changes: FilterChanges,
    nameable: RegisterSet,
) -> Vec<CursorMix> {
    let names: &[&str] = match rng.random_range(0..20) {
        0..3 => &["shop/orders", "shop/audit"],
        3..5 => &["shop:local", "shop/orders"],
        _ => &["shop/orders"],
    };
    let draw_cursor = |(number, name): (usize, &&str)| {
        let names_registers = rng.random_bool(0.6);
        let last_registers = if names_registers { nameable } else { RegisterSet::ANY };
        let is_narrow = number == 0 && filter_changes != FilterChanges::Never && rng.random_bool(0.5);
        CursorMix {
            name: (*name).to_owned(),
            style: match rng.random_range(0..6) {
                0 => Style::Stream,
                1 => Style::Ordered,
                _ => Style::Shared,
            },
            from_latest: rng.random_bool(0.3),
            first_registers: if is_narrow {
                RegisterSet(rng.random_range(1..nameable.0))
            } else {
                last_registers
            },
            last_registers,
            names_registers,
        }
    };
    names.iter().enumerate().map(draw_cursor).collect()
}

/// A lag near the retention age, so that some transactions expire just before their turn and some just after.
fn draw_lag(rng: &mut ChaCha8Rng, retention_seconds: u64) -> u64 {
    rng.random_range(retention_seconds.saturating_sub(5)..=retention_seconds + 6)
}

fn draw_stray(rng: &mut ChaCha8Rng) -> f64 {
    *[0.0, 0.03, 0.2].choose(rng).expect("there are some")
}
