//! What happened to one peer over time.

use std::collections::BTreeMap;
use std::mem::discriminant;

use super::period::{Period, Timeline};
use crate::journal::{Impairment, Role, RoleChange};

/// How long a peer takes to drain and stop when the operator restarts it (a guess).
const RESTART_MS: u64 = 10_000;

/// The programs, impairments, disks and roles that a peer has had.
#[derive(Default)]
pub(crate) struct PeerFacts<'a> {
    pub(crate) name: &'a str,
    /// Empty for a peer that never started.
    pub(crate) firm: &'a str,
    /// The peer keeps the open registers for ever.
    pub(super) is_archive: bool,
    pub(crate) impairments: Timeline<Impairment>,
    pub(crate) starts_ms: Vec<u64>,
    pub(crate) removals_ms: Vec<u64>,
    /// When the harness finished filling the disk.
    pub(crate) fills_ms: Vec<u64>,
    /// When a backup was restored into the peer.
    pub(crate) restores_ms: Vec<u64>,
    /// The periods whose writes were lost when the disk was replaced.
    pub(super) lost_writes: Vec<Period>,
    /// When the peer showed a problem, and the problem's code.
    pub(super) problems: Vec<(u64, &'a str)>,
    released: Timeline<bool>,
    roles: Timeline<(&'a str, Role)>,
    /// When each private register was first offered to the peer.
    admissions_ms: BTreeMap<&'a str, u64>,
    /// The registers in which the peer has lost its membership, and was not offered it again.
    withdrawals: Timeline<&'a str>,
    /// Those of them in which no other peer takes it for a member any more.
    pub(super) exclusions: Timeline<&'a str>,
}

impl<'a> PeerFacts<'a> {
    pub(super) fn new(name: &'a str) -> Self {
        Self { name, ..Self::default() }
    }

    pub(super) fn start(&mut self, at_ms: u64, firm: &'a str, released: bool) {
        // The journal does not announce the restarts that the operator makes.
        if self.had_started(at_ms) && !self.had(Impairment::Down, Period::at(at_ms)) {
            self.impair(at_ms.saturating_sub(RESTART_MS), Impairment::Down);
            self.recover(at_ms, Impairment::Down);
        }
        self.firm = firm;
        self.starts_ms.push(at_ms);
        self.released.end(at_ms, |before| before != released);
        self.released.begin(at_ms, released);
    }

    pub(super) fn impair(&mut self, at_ms: u64, impairment: Impairment) {
        self.impairments.begin(at_ms, impairment);
        if impairment == Impairment::Removed {
            self.removals_ms.push(at_ms);
            self.roles.end(at_ms, |_| true);
            for register in self.admissions_ms.keys() {
                self.withdrawals.begin(at_ms, register);
            }
        }
    }

    pub(super) fn recover(&mut self, at_ms: u64, impairment: Impairment) {
        self.impairments.end(at_ms, |had| discriminant(&had) == discriminant(&impairment));
    }

    pub(super) fn change_role(&mut self, at_ms: u64, register: &'a str, role: Role, change: RoleChange) {
        if change == RoleChange::Withdrawn {
            self.roles.end(at_ms, |(name, had)| name == register && (had == role || role == Role::Member));
            if role == Role::Member {
                self.withdrawals.begin(at_ms, register);
            }
            return;
        }
        self.withdrawals.end(at_ms, |name| name == register);
        self.exclusions.end(at_ms, |name| name == register);
        self.admissions_ms.entry(register).or_insert(at_ms);
        if change == RoleChange::Granted {
            self.roles.begin(at_ms, (register, role));
        }
    }

    /// Notes whether any other peer lists this one as a member.
    pub(super) fn note_listing(&mut self, at_ms: u64, register: &'a str, is_listed: bool) {
        if is_listed {
            self.exclusions.end(at_ms, |name| name == register);
        } else if self.withdrawals.during(Period::at(at_ms)).any(|name| name == register) {
            self.exclusions.begin(at_ms, register);
        }
    }

    /// Whether the peer had a role in a private register for the whole period.
    pub(crate) fn was_granted(&self, register: &str, role: Role, period: Period) -> bool {
        self.roles.throughout(period).any(|(name, had)| name == register && had == role)
    }

    /// Whether the peer was offered a role in the private register by this time.
    pub(crate) fn was_admitted(&self, register: &str, by_ms: u64) -> bool {
        self.admissions_ms.get(register).is_some_and(|at_ms| *at_ms <= by_ms)
    }

    /// Whether all other peers knew for the whole period that this one is no longer a member.
    pub(crate) fn was_excluded(&self, register: &str, period: Period) -> bool {
        self.exclusions.throughout(period).any(|name| name == register)
    }

    /// Whether the peer had this impairment at some moment of the period.
    pub(crate) fn had(&self, impairment: Impairment, period: Period) -> bool {
        self.impairments.during(period).any(|had| had == impairment)
    }

    /// Whether the peer had ever run by this time.
    pub(crate) fn had_started(&self, by_ms: u64) -> bool {
        self.starts_ms.first().is_some_and(|at_ms| *at_ms <= by_ms)
    }

    /// Whether the peer belonged to its network for the whole period.
    pub(crate) fn was_in_network(&self, period: Period) -> bool {
        self.had_started(period.from_ms) && !self.had(Impairment::Removed, period)
    }

    /// Whether the peer had no impairment in the period.
    pub(crate) fn was_healthy(&self, period: Period) -> bool {
        self.impairments.during(period).next().is_none()
    }

    /// Whether the peer had no other impairment in the period than a wrong clock.
    pub(crate) fn had_only_wrong_clock(&self, period: Period) -> bool {
        self.impairments.during(period).all(|had| matches!(had, Impairment::Clock { .. }))
    }

    /// Whether the peer ran an earlier release at some moment of the period.
    pub(crate) fn ran_release(&self, period: Period) -> bool {
        self.released.during(period).any(|released| released)
    }

    /// Whether the peer's disk was replaced in the period.
    pub(crate) fn lost_data(&self, period: Period) -> bool {
        self.lost_write(period.to_ms, period)
    }

    /// Whether the peer may have lost in the period what it had written by `written_ms`. A later copy of its
    /// disk has that data.
    pub(crate) fn lost_write(&self, written_ms: u64, period: Period) -> bool {
        self.lost_writes.iter().any(|lost| period.contains(lost.to_ms) && lost.from_ms <= written_ms)
    }

    /// The periods from each loss of the peer's whole store to its next start.
    pub(crate) fn periods_without_store(&self) -> impl Iterator<Item = Period> {
        self.lost_writes.iter().filter(|lost| lost.from_ms == 0).map(|lost| {
            let start_ms = self.starts_ms.iter().copied().find(|at_ms| *at_ms >= lost.to_ms);
            Period::new(lost.to_ms, start_ms.unwrap_or(u64::MAX))
        })
    }

    /// Whether the peer's first start after the loss of its whole store lies in the period.
    pub(crate) fn started_empty(&self, period: Period) -> bool {
        self.periods_without_store().any(|empty| period.contains(empty.to_ms))
    }

    /// Whether the peer showed one of these problems in the period.
    pub(crate) fn reported(&self, codes: &[&str], period: Period) -> bool {
        self.problems.iter().any(|(at_ms, code)| period.contains(*at_ms) && codes.contains(code))
    }

    /// The most that the peer's clock was ahead in the period.
    pub(crate) fn clock_ahead_ms(&self, period: Period) -> u64 {
        self.clock_offsets_ms(period).fold(0, i64::max).unsigned_abs()
    }

    /// Whether the peer's clock showed this time too early, because it was ahead.
    pub(crate) fn showed_early(&self, time_ms: u64) -> bool {
        self.impairments.during(Period::new(0, time_ms)).any(|had| match had {
            Impairment::Clock { ahead_ms: ahead_ms @ 1.. } => time_ms
                .checked_sub(ahead_ms.unsigned_abs())
                .is_some_and(|at_ms| self.had(had, Period::at(at_ms))),
            _ => false,
        })
    }

    /// The most that the peer's clock was behind in the period.
    pub(crate) fn clock_behind_ms(&self, period: Period) -> u64 {
        self.clock_offsets_ms(period).fold(0, i64::min).unsigned_abs()
    }

    /// Whether the peer's clock became wrong or was corrected in the period.
    pub(crate) fn clock_jumped(&self, period: Period) -> bool {
        let lasting =
            self.impairments.throughout(period).filter(|had| matches!(had, Impairment::Clock { .. }));
        self.clock_offsets_ms(period).count() > lasting.count()
    }

    fn clock_offsets_ms(&self, period: Period) -> impl Iterator<Item = i64> {
        self.impairments.during(period).filter_map(|impairment| match impairment {
            Impairment::Clock { ahead_ms } => Some(ahead_ms),
            _ => None,
        })
    }
}
