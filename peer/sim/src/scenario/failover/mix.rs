//! The parameters of one failover run, derived from its seed: the peers that take part (the *keepers*), the
//! load, and the kinds of faults.

use rand::Rng;

use super::executor::SECOND;
use super::filters::RegisterSet;
use crate::queue::Micros;
use crate::random;

/// The keeper whose local API has the cursor that does not fail over.
pub(super) const LOCAL_KEEPER: usize = 0;

/// Something that the simulated surroundings can withhold from the product, to show that the checker notices
/// the consequences.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Safeguard {
    /// Disks, and so messages, keep the earlier filters of a cursor.
    FilterHistory,
    /// Responses tell workers that a keeper is alone.
    AloneFlag,
}

/// How the workers of a cursor get their events.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Style {
    /// Several workers have batches at the same time.
    Shared,
    /// Several workers take turns.
    Ordered,
    /// One worker reads a stream.
    Stream,
}

/// One cursor, and what its workers ask for.
#[derive(Debug, Clone, Copy)]
pub(super) struct CursorMix {
    pub(super) name: &'static str,
    pub(super) style: Style,
    pub(super) from_latest: bool,
    /// At the beginning. In the end, all workers read all registers.
    pub(super) registers: RegisterSet,
    /// `false`: the workers get what their rights allow.
    pub(super) names_registers: bool,
}

/// Whether the filter of the first cursor changes, and which limit of holding transactions back it then
/// reaches.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum FilterChanges {
    Never,
    Briefly,
    ForDays,
    WithBurst,
}

/// What keepers remove from their logs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Retention {
    Unlimited,
    /// Only what all cursors have long acknowledged, as in ordinary operation.
    BehindCursors,
    /// Everything that each keeper has held for so long.
    Ages(Vec<Micros>),
}

/// Which faults happen. The milder they are, the more is promised about repeated deliveries.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Faults {
    /// Orderly stops and scaling, one at a time.
    Orderly,
    /// Also crashes and lost disks, one at a time.
    Crashes,
    /// All faults of processes, disks and the network, at any time.
    All,
    /// One keeper is cut off from the others, and then all are. Nothing else fails.
    Isolation,
}

/// The transactions that exist before the history begins.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Backlog {
    Small,
    /// More streams than fit into a message.
    SeveralMessages,
    /// More streams than a replica keeps.
    TooManyStreams,
    /// More ranges in one stream than a replica keeps.
    TooManyRanges,
}

impl Backlog {
    pub(super) fn exceeds_bounds(self) -> bool {
        matches!(self, Self::TooManyStreams | Self::TooManyRanges)
    }
}

#[derive(Debug, Clone)]
pub(super) struct Mix {
    pub(super) faults: Faults,
    pub(super) backlog: Backlog,
    pub(super) keepers: usize,
    /// The keeper that is no member of the private register.
    pub(super) outsider: Option<usize>,
    /// The keeper that numbers open transactions within their register, as a partial peer does.
    pub(super) partial: Option<usize>,
    pub(super) cursors: Vec<CursorMix>,
    pub(super) filter_changes: FilterChanges,
    pub(super) retention: Retention,
    pub(super) has_erasures: bool,
    pub(super) has_moves: bool,
    pub(super) has_deletions: bool,
    /// 0: nothing is parked, and no transaction keeps failing.
    pub(super) park_after: u32,
    /// Share of the messages that is lost. As many are repeated, and as many are late.
    pub(super) loss: f64,
    /// How far each keeper's clock is ahead.
    pub(super) clock_offsets_ms: Vec<u64>,
    pub(super) without: Option<Safeguard>,
}

impl Mix {
    pub(super) fn of_seed(seed: u64, without: Option<Safeguard>) -> Self {
        let mut rng = random::child(seed, "failover mix", 0);
        let faults = match rng.random_range(0..10) {
            0..2 => Faults::Orderly,
            2..4 => Faults::Crashes,
            4 => Faults::Isolation,
            _ => Faults::All,
        };
        let is_isolation = faults == Faults::Isolation;
        let backlog = match rng.random_range(0..500) {
            _ if is_isolation => Backlog::Small,
            0 => Backlog::TooManyStreams,
            1..3 => Backlog::TooManyRanges,
            3..20 => Backlog::SeveralMessages,
            _ => Backlog::Small,
        };
        // Messages grow with the square of the keepers, and most of the time goes into them.
        let keepers = [2, 2, 2, 3, 3, 3, 3, 3, 4, 5][rng.random_range(0..10)];
        let keepers = if backlog == Backlog::Small { keepers } else { keepers.min(3) };
        let keepers = if is_isolation { keepers.max(3) } else { keepers };
        let has_outsider = keepers > 2 && !backlog.exceeds_bounds() && rng.random_bool(0.4);
        let offset_max_ms = [0, 2_000, 240_000][rng.random_range(0..3)];
        let is_plain = is_isolation || backlog != Backlog::Small;
        let filter_changes = match rng.random_range(0..100) {
            _ if is_plain => FilterChanges::Never,
            0 => FilterChanges::WithBurst,
            1..15 => FilterChanges::ForDays,
            15..40 => FilterChanges::Briefly,
            _ => FilterChanges::Never,
        };
        let retention = match rng.random_range(0..10) {
            _ if is_plain || filter_changes == FilterChanges::WithBurst => Retention::Unlimited,
            0..2 => Retention::BehindCursors,
            2..6 if filter_changes != FilterChanges::ForDays => {
                Retention::Ages((0..keepers).map(|_| rng.random_range(2 * SECOND..15 * SECOND)).collect())
            }
            _ => Retention::Unlimited,
        };
        let names: &[&str] = match rng.random_range(0..20) {
            0..3 if !backlog.exceeds_bounds() => &["shop/orders", "shop/audit"],
            3..5 if !is_plain => &["shop:local", "shop/orders"],
            _ => &["shop/orders"],
        };
        let cursors = names.iter().enumerate().map(|(number, &name)| {
            let is_narrow = number == 0 && filter_changes != FilterChanges::Never && rng.random_bool(0.5);
            CursorMix {
                name,
                style: match rng.random_range(0..6) {
                    0 => Style::Stream,
                    1 => Style::Ordered,
                    _ => Style::Shared,
                },
                from_latest: rng.random_bool(0.3),
                registers: if is_narrow {
                    RegisterSet(rng.random_range(1..RegisterSet::ALL.0))
                } else {
                    RegisterSet::ALL
                },
                // Only a subscriber that names a private register is sent to a member.
                names_registers: has_outsider || rng.random_bool(0.6),
            }
        });
        let cursors = cursors.collect();
        Self {
            faults,
            backlog,
            keepers,
            outsider: has_outsider.then(|| rng.random_range(LOCAL_KEEPER + 1..keepers)),
            partial: rng.random_bool(0.2).then(|| rng.random_range(0..keepers)),
            cursors,
            filter_changes,
            retention,
            // A subscription repeats the erasures of one hour only.
            has_erasures: filter_changes != FilterChanges::ForDays && rng.random_bool(0.3),
            has_moves: !is_isolation && rng.random_bool(0.2),
            has_deletions: !is_isolation && rng.random_bool(0.2),
            park_after: if is_isolation { 0 } else { rng.random_range(0..=3) },
            loss: if faults == Faults::All { [0.0, 0.03, 0.2][rng.random_range(0..3)] } else { 0.0 },
            clock_offsets_ms: (0..keepers).map(|_| rng.random_range(0..=offset_max_ms)).collect(),
            without,
        }
    }

    pub(super) fn names(&self) -> impl Iterator<Item = &'static str> {
        self.cursors.iter().map(|cursor| cursor.name)
    }

    /// Whether the history has so many transactions that workers need large batches.
    pub(super) fn is_large(&self) -> bool {
        self.backlog != Backlog::Small || self.filter_changes == FilterChanges::WithBurst
    }

    /// Whether nothing happens that could make a keeper doubt that a subscriber has got everything.
    pub(super) fn is_lossless(&self) -> bool {
        let keeps_enough = match self.retention {
            Retention::Unlimited => true,
            // A partial keeper numbers transactions differently, and a new start may lie before what was
            // removed.
            Retention::BehindCursors => self.partial.is_none() && !self.has_moves && !self.has_deletions,
            Retention::Ages(_) => false,
        };
        self.faults == Faults::Orderly
            && keeps_enough
            && matches!(self.filter_changes, FilterChanges::Never | FilterChanges::Briefly)
    }

    pub(super) fn is_member(&self, keeper: usize) -> bool {
        self.outsider != Some(keeper)
    }
}
