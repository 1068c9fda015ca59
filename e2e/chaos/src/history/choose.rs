//! Chooses a history from a seed.
//!
//! Each seed enables only some kinds of steps, so that these meet often (swarm testing). The steps come in
//! *episodes*: a few mishaps that overlap, and actions while they last, most of them about one peer and one
//! register.

use clap::ValueEnum;
use sorcha_e2e::random::Random;

use super::forecast;
use super::step::{Action, Mishap, Role, Slip, Step};
use super::timeline::{History, ROUND_SECONDS, TimedStep};
use crate::cast::{Firm, Peer, RETENTION, Register};

/// The time before the first step, in which the applications publish something that could be lost.
const WARM_UP_SECONDS: u64 = 5;
/// How often a step is drawn, until one applies (guess).
const DRAWS_MAX: usize = 8;
const DAY_SECONDS: i64 = 86_400;
/// Errors of a clock, from one that peers tolerate to one at which all certificates have expired.
const CLOCK_OFFSETS: [i64; 8] =
    [-DAY_SECONDS, -600, -20, 20, 600, DAY_SECONDS, 20 * DAY_SECONDS, 400 * DAY_SECONDS];

/// A kind of step, as `--only` names it. A kind includes the step that undoes it: `remove` also readmits, and
/// `revoke` also grants.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub(crate) enum Kind {
    Kill,
    Stop,
    Freeze,
    Cut,
    Partition,
    FullDisk,
    LostDisk,
    RestoredDisk,
    ReadErrors,
    WrongClock,
    KillBackup,
    UnmountBackup,
    LostBackupFile,
    // The actions begin here.
    Invite,
    Remove,
    Turnover,
    Ban,
    Grant,
    Revoke,
    Erase,
    Rights,
    Scale,
    Rotate,
    Upgrade,
    Drill,
    Restore,
    FollowAdvice,
    Weeks,
    Slip,
    Twice,
}

impl Kind {
    fn is_mishap(self) -> bool {
        self < Self::Invite
    }
}

/// A history of overlapping mishaps and actions. If `only` is empty, the seed chooses the kinds.
pub(crate) fn episodes(seed: u64, seconds: u64, only: &[Kind]) -> History {
    let mut chooser = Chooser::new(seed, seconds);
    let kinds = if only.is_empty() { chooser.pick_kinds() } else { only.to_vec() };
    let (mishaps, actions): (Vec<Kind>, Vec<Kind>) = kinds.into_iter().partition(|kind| kind.is_mishap());
    while chooser.second < seconds {
        let firm = chooser.pick([Firm::Acme, Firm::Acme, Firm::Bank]);
        chooser.peer = chooser.pick(chooser.peers_of(firm));
        chooser.register =
            chooser.pick(Register::PRIVATE.into_iter().filter(|register| register.firm() == Some(firm)));
        chooser.add_a_few(&mishaps);
        chooser.add_a_few(&actions);
        chooser.second += chooser.between(2, 12);
    }
    chooser.finish()
}

/// A history in which one peer that serves applications fails each minute, and recovers within that minute.
pub(crate) fn one_fault_a_minute(seed: u64, seconds: u64) -> History {
    let mut chooser = Chooser::new(seed, seconds);
    while chooser.second < seconds {
        let peer = chooser.pick(Firm::ALL.into_iter().flat_map(Firm::serving_peers).copied());
        let mishap = chooser.pick([
            Mishap::Kill { peer },
            Mishap::Stop { peer },
            Mishap::Freeze { peer },
            Mishap::Cut { peer },
            Mishap::FullDisk { peer },
            Mishap::LostDisk { peer },
        ]);
        let step = Step::Mishap { mishap, seconds: chooser.between(15, 30) };
        chooser.push(0, step);
        chooser.second += 60;
    }
    chooser.finish()
}

/// A history in which shop1 and shop2 are the tills of one shop. Their line is down once in each round, for
/// more than twice the retention. In half of the seeds, the office has no retention, and peers fail too.
pub(crate) fn long_outages(seed: u64, seconds: u64) -> History {
    let mut chooser = Chooser::new(seed, seconds);
    let has_archive = seed % 2 == 1;
    chooser.history.shared_lan = true;
    chooser.history.archives.extend(has_archive.then_some(Peer::Office));
    while chooser.second < seconds {
        // The rest of the round is long enough for the tills to reconnect.
        let outage_seconds = chooser.between(130, 165);
        chooser.push(0, Step::Mishap { mishap: Mishap::LineDown, seconds: outage_seconds });
        // Without an archive, a failure could excuse the loss of an order.
        let failures = if has_archive { chooser.between(0, 4) } else { 0 };
        for _ in 0..failures {
            let peer = chooser.pick(chooser.peers_of(Firm::Acme));
            let mishap =
                chooser.pick([Mishap::Kill { peer }, Mishap::Stop { peer }, Mishap::Freeze { peer }]);
            let step = Step::Mishap { mishap, seconds: chooser.pick_duration() };
            let delay_seconds = chooser.between(0, outage_seconds + 30);
            chooser.push(delay_seconds, step);
        }
        chooser.second += ROUND_SECONDS;
    }
    chooser.finish()
}

struct Chooser {
    random: Random,
    history: History,
    /// The time of the next step.
    second: u64,
    /// The peers that have joined by then, if all steps succeed.
    joined: Vec<Peer>,
    /// The peer that the episode is about.
    peer: Peer,
    /// The private register that the episode is about. It belongs to the firm of `peer`.
    register: Register,
}

impl Chooser {
    fn new(seed: u64, seconds: u64) -> Self {
        Self {
            random: Random(seed),
            history: History { seed, seconds, ..History::default() },
            second: WARM_UP_SECONDS,
            joined: Peer::INITIAL.to_vec(),
            peer: Peer::Office,
            register: Register::Orders,
        }
    }

    fn finish(self) -> History {
        let mut history = self.history;
        history.steps.retain(|timed| timed.second < history.seconds);
        history.steps.sort_by_key(|timed| timed.second);
        history
    }

    /// Picks about a third of the kinds, with at least one mishap and one action.
    fn pick_kinds(&mut self) -> Vec<Kind> {
        loop {
            let mut kinds = Kind::value_variants().to_vec();
            kinds.retain(|_| self.one_in(3));
            if kinds.iter().any(|kind| kind.is_mishap()) && !kinds.iter().all(|kind| kind.is_mishap()) {
                return kinds;
            }
        }
    }

    fn add_a_few(&mut self, kinds: &[Kind]) {
        if kinds.is_empty() {
            return;
        }
        for _ in 0..self.between(1, 3) {
            self.add_one_that_applies(kinds);
            self.second += self.between(0, 3);
        }
    }

    fn add_one_that_applies(&mut self, kinds: &[Kind]) {
        let history = self.history.clone();
        let joined = self.joined.clone();
        for _ in 0..DRAWS_MAX {
            let kind = *self.pick(kinds);
            self.add(kind);
            if self
                .history
                .steps
                .get(history.steps.len())
                .is_some_and(|added| forecast::applies(*added, &history.steps))
            {
                return;
            }
            self.history = history.clone();
            self.joined.clone_from(&joined);
        }
    }

    fn add(&mut self, kind: Kind) {
        let firm = self.peer.firm();
        let register = self.register;
        let peer = self.pick_peer(&self.peers_of(firm));
        let owner = self.pick_peer(register.initial_owners());
        let role = self.pick([Role::Member, Role::Member, Role::Writer, Role::Writer, Role::Owner]);
        let pick = self.random.below(1_000);
        match kind {
            Kind::Kill => self.add_mishap(Mishap::Kill { peer }),
            Kind::Stop => self.add_mishap(Mishap::Stop { peer }),
            Kind::Freeze => self.add_mishap(Mishap::Freeze { peer }),
            Kind::Cut => self.add_mishap(Mishap::Cut { peer }),
            Kind::Partition => self.add_mishap(Mishap::Partition),
            Kind::FullDisk => self.add_mishap(Mishap::FullDisk { peer }),
            Kind::LostDisk => self.add_mishap(Mishap::LostDisk { peer }),
            Kind::RestoredDisk => self.add_mishap(Mishap::RestoredDisk { peer }),
            Kind::ReadErrors => self.add_mishap(Mishap::ReadErrors { peer }),
            Kind::WrongClock => {
                let offset_seconds = self.pick(CLOCK_OFFSETS);
                self.add_mishap(Mishap::WrongClock { peer, offset_seconds });
            }
            Kind::KillBackup => self.add_mishap(Mishap::KillBackup),
            Kind::UnmountBackup => self.add_mishap(Mishap::UnmountBackup),
            Kind::LostBackupFile => self.add_mishap(Mishap::LostBackupFile { pick: pick as usize }),
            Kind::Invite => self.add_invitation(),
            Kind::Remove => self.add_removal(),
            Kind::Turnover => self.add_turnover(),
            Kind::Ban => {
                let at = self.pick(self.peers_of(firm).into_iter().filter(|other| *other != peer));
                let seconds = self.pick_duration();
                self.add_action(Action::Ban { at, peer, seconds });
            }
            Kind::Grant => self.add_action(Action::Grant { at: owner, register, peer, role }),
            Kind::Revoke => {
                let force = self.one_in(3);
                self.add_action(Action::Revoke { at: owner, register, peer, role, force });
                // A removed member has lost the right to publish too.
                let role = role.max(Role::Writer);
                self.usually_undo(Action::Grant { at: owner, register, peer, role });
            }
            Kind::Erase => self.add_action(Action::Erase { at: owner, register, pick }),
            Kind::Rights => {
                self.add_action(Action::WithdrawRight { firm, register });
                self.usually_undo(Action::RestoreRight { firm, register });
            }
            Kind::Scale => self.add_scaling(),
            Kind::Rotate => self.add_action(Action::Rotate),
            Kind::Upgrade => self.add_upgrade(),
            Kind::Weeks => self.add_weeks(),
            Kind::Drill => self.add_action(Action::Drill),
            Kind::Restore => {
                let peer = self.pick_peer(&Peer::ISSUERS);
                self.add_action(Action::Restore { peer });
            }
            Kind::FollowAdvice => self.add_action(Action::FollowAdvice { peer }),
            Kind::Slip => self.add_slips(owner, pick),
            Kind::Twice => self.add_double_command(role, pick),
        }
    }

    /// Adds two slips, because there are many kinds of them, and now and then dry runs or the correction of a
    /// typo.
    fn add_slips(&mut self, owner: Peer, pick: u64) {
        let register = self.register;
        for _ in 0..2 {
            let at = self.pick_peer(register.initial_members());
            let slip = self.pick(Slip::ALL.into_iter().filter(|slip| slip.is_possible_in(at.firm())));
            self.add_action(Action::Slip { at, register, slip });
        }
        if self.one_in(3) {
            self.add_action(Action::DryRun { at: owner, register, pick });
        }
        if self.one_in(3) && !self.history.has_typo() {
            let delay = self.pick_duration();
            self.push(delay, Step::Action(Action::CorrectTypo));
        }
    }

    fn add_double_command(&mut self, role: Role, pick: u64) {
        let at = self.pick(Peer::ISSUERS);
        let peer = self.pick_peer(&Peer::SHOPS);
        let register = self.pick([Register::Orders, Register::Deals]);
        let grant = |role| Action::Grant { at, register, peer, role };
        let (action, undoing) = self.pick([
            (Action::Remove { at, peer }, Some(Action::Readmit { at, peer })),
            (Action::Revoke { at, register, peer, role, force: false }, Some(grant(role.max(Role::Writer)))),
            (grant(role), None),
            (Action::Erase { at, register, pick }, None),
        ]);
        self.push(0, Step::Twice(action));
        if let Some(undoing) = undoing {
            let delay = self.pick_duration();
            self.push(delay, Step::Twice(undoing));
        }
    }

    fn add_invitation(&mut self) {
        if let Some(peer) = Peer::SHOPS.into_iter().find(|shop| !self.joined.contains(shop)) {
            self.joined.push(peer);
            let at = self.pick_peer(&Peer::ISSUERS);
            self.add_action(Action::Invite { at, peer });
        }
    }

    fn add_removal(&mut self) {
        let (at, peer) = if self.one_in(6) {
            (Peer::Office, Peer::Depot)
        } else {
            (self.pick(Peer::ISSUERS), self.pick_peer(&Peer::SHOPS))
        };
        self.add_action(Action::Remove { at, peer });
        self.usually_undo(Action::Readmit { at, peer });
    }

    /// Gives a shop a second membership that rests on the depot, ends it, and removes the depot. The shop's
    /// history must stay valid.
    fn add_turnover(&mut self) {
        let peer = self.pick_peer(&[Peer::Shop1, Peer::Shop2]);
        let last_remover = self.pick(Peer::ISSUERS);
        let actions = [
            Action::Remove { at: Peer::Depot, peer },
            Action::Readmit { at: Peer::Depot, peer },
            Action::AwaitReturn { peer },
            Action::Remove { at: last_remover, peer },
            Action::Remove { at: Peer::Office, peer: Peer::Depot },
        ];
        for (delay_seconds, action) in [0, 3, 3, 4, 6].into_iter().zip(actions) {
            self.push(delay_seconds, Step::Action(action));
        }
    }

    fn add_scaling(&mut self) {
        if self.joined.contains(&Peer::Bank3) {
            self.joined.retain(|peer| *peer != Peer::Bank3);
        } else {
            self.joined.push(Peer::Bank3);
        }
        let peers = self.peers_of(Firm::Bank).len();
        self.add_action(Action::Scale { peers });
    }

    /// Upgrades a shop, which therefore starts with the latest release.
    fn add_upgrade(&mut self) {
        let peer = self.pick_peer(&[Peer::Shop1, Peer::Shop2]);
        if !self.history.released.contains(&peer) {
            self.history.released.push(peer);
            self.add_action(Action::Upgrade { peer });
        }
    }

    /// Lets five weeks pass, which no certificate outlasts. The clocks then run evenly for a while, because
    /// retention waits for that.
    fn add_weeks(&mut self) {
        let week = Step::Action(Action::PassWeek);
        let last = self.history.steps.iter().rfind(|timed| timed.step == week);
        if last.is_none_or(|last| last.second + 2 * RETENTION.as_secs() < self.second) {
            let pause_seconds = self.between(2, 6);
            for index in 0..5 {
                self.push(index * pause_seconds, week);
            }
        }
    }

    fn add_mishap(&mut self, mishap: Mishap) {
        let seconds = self.pick_duration();
        self.push(0, Step::Mishap { mishap, seconds });
    }

    fn add_action(&mut self, action: Action) {
        self.push(0, Step::Action(action));
    }

    fn usually_undo(&mut self, undoing: Action) {
        if !self.one_in(4) {
            let delay = self.pick_duration();
            self.push(delay, Step::Action(undoing));
        }
    }

    fn push(&mut self, delay_seconds: u64, step: Step) {
        self.history.steps.push(TimedStep { second: self.second + delay_seconds, step });
    }

    fn peers_of(&self, firm: Firm) -> Vec<Peer> {
        firm.peers().filter(|peer| self.joined.contains(peer)).collect()
    }

    /// Picks a candidate that has joined, and prefers the episode's peer.
    fn pick_peer(&mut self, candidates: &[Peer]) -> Peer {
        let mut candidates = candidates.to_vec();
        candidates.retain(|peer| self.joined.contains(peer));
        if candidates.contains(&self.peer) && self.one_in(2) { self.peer } else { self.pick(candidates) }
    }

    /// Picks some seconds, and now and then minutes, in which transactions expire and slow problems appear.
    fn pick_duration(&mut self) -> u64 {
        let retentions = if self.one_in(10) { self.between(1, 3) } else { 0 };
        self.between(2, 25) + retentions * RETENTION.as_secs()
    }

    fn pick<T>(&mut self, choices: impl IntoIterator<Item = T>) -> T {
        let mut choices: Vec<T> = choices.into_iter().collect();
        let index = self.random.below(choices.len() as u64);
        choices.swap_remove(index as usize)
    }

    fn between(&mut self, least: u64, most: u64) -> u64 {
        least + self.random.below(most - least + 1)
    }

    fn one_in(&mut self, cases: u64) -> bool {
        self.random.below(cases) == 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_seed_always_gives_the_same_history() {
        assert_eq!(episodes(1, 90, &[]), episodes(1, 90, &[]));
        assert_ne!(episodes(1, 90, &[]).steps, episodes(2, 90, &[]).steps);
    }

    #[test]
    fn every_kind_gives_steps_that_a_file_replays() {
        let file = tempfile::NamedTempFile::new().unwrap();
        for &kind in Kind::value_variants() {
            let history = episodes(1, 90, &[kind]);
            assert_eq!(matches!(history.steps[0].step, Step::Mishap { .. }), kind.is_mishap(), "{kind:?}");
            history.write(file.path()).unwrap();
            assert_eq!(History::read(file.path()).unwrap(), history);
        }
    }

    #[test]
    fn most_actions_happen_during_a_mishap() {
        let mut during = 0;
        let mut outside = 0;
        for seed in 0..50 {
            let mut mishaps_end = 0;
            for TimedStep { second, step } in episodes(seed, 90, &[]).steps {
                match step {
                    Step::Mishap { seconds, .. } => mishaps_end = u64::max(mishaps_end, second + seconds),
                    Step::Action(_) | Step::Twice(_) if second < mishaps_end => during += 1,
                    Step::Action(_) | Step::Twice(_) => outside += 1,
                }
            }
        }
        assert!(during > 2 * outside, "{during} during mishaps, {outside} outside");
    }

    #[test]
    fn each_round_of_a_shop_has_an_outage_of_more_than_twice_the_retention() {
        let is_long_outage = |timed: &TimedStep| matches!(timed.step, Step::Mishap { mishap: Mishap::LineDown, seconds } if seconds > 2 * RETENTION.as_secs());
        for seed in [1, 2] {
            let history = long_outages(seed, 2 * ROUND_SECONDS);
            assert!(history.rounds().all(|round| round.steps.iter().any(is_long_outage)), "{history}");
        }
    }

    #[test]
    fn ten_minutes_of_measuring_availability_have_ten_faults() {
        assert_eq!(one_fault_a_minute(1, 600).steps.len(), 10);
    }
}
