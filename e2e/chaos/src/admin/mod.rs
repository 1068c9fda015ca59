//! The administrator of both firms: creates the registers, performs the actions of a history, and repairs by
//! following the product's advice. An error means that the harness has failed; what the product refuses goes
//! into the journal.

mod advice;
mod backup;
mod bans;
mod dry_runs;
mod erasures;
mod manifest;
mod members;
mod registers;
mod repair;
mod rights;
mod roles;
mod slips;
mod spare;
mod terminal;

use std::thread::sleep;
use std::time::Duration;

use anyhow::Result;

use self::bans::Bans;
use self::members::{HEAD_OFFICE, Members};
use self::repair::Repair;
use self::rights::Rights;
use self::terminal::Terminal;
use crate::applications::Typo;
use crate::cast::{Firm, Peer, Register, WEEK, WEEKS_MAX};
use crate::history::step::{Action, Role, Slip};
use crate::journal::{Event, Journal};
use crate::world::World;

/// A readmitted peer "reconnects within about a minute" (docs/operating/remove-access.md).
const RETURN_SECONDS_MAX: usize = 75;
/// The time in which an application publishes a few orders in each register (guess).
const PUBLISHING_TIME: Duration = Duration::from_secs(8);

/// The administrator, who does one thing at a time.
pub(crate) struct Admin<'a> {
    terminal: Terminal<'a>,
    members: Members<'a>,
    bans: Bans<'a>,
    rights: Rights<'a>,
    typo: Option<Typo>,
}

impl<'a> Admin<'a> {
    /// Creates the registers in a world that has just started.
    pub(crate) fn set_up(world: &'a World, journal: &'a Journal, typo: Option<Typo>) -> Result<Self> {
        let terminal = Terminal { world, journal, is_doubled: false };
        registers::set_up(terminal)?;
        Ok(Self {
            terminal,
            members: Members::new(terminal),
            bans: Bans::new(terminal),
            rights: Rights::new(terminal),
            typo,
        })
    }

    /// Performs an action, or records why it does not apply.
    pub(crate) fn act(&mut self, action: Action) -> Result<()> {
        self.act_on(self.terminal, action)
    }

    /// As [`Self::act`], but types the commands at both of Acme's issuers at the same moment, if both can be
    /// used.
    pub(crate) fn act_twice(&mut self, action: Action) -> Result<()> {
        let is_doubled = if matches!(action, Action::Remove { .. } | Action::Readmit { .. }) {
            // A readmission undoes only the removals that its issuer knows. The journal would not show that
            // another one stays in force.
            self.members.are_issuers_linked()
        } else {
            Peer::ISSUERS.into_iter().all(|at| !self.members.is_removed(at) && self.terminal.is_running(at))
        };
        self.act_on(Terminal { is_doubled, ..self.terminal }, action)
    }

    fn act_on(&mut self, terminal: Terminal<'_>, action: Action) -> Result<()> {
        self.follow_up()?;
        if let skipped @ Some(_) = self.find_obstacle(action) {
            terminal.journal.record(Event::Step { step: action.to_string(), skipped });
            return Ok(());
        }
        match action {
            Action::Invite { at, peer } => self.members.invite(at, peer),
            Action::Remove { at, peer } => self.members.remove(terminal, at, peer),
            Action::Readmit { at, peer } => self.members.readmit(terminal, at, peer).map(drop),
            Action::AwaitReturn { peer } => self.await_return(peer),
            Action::Ban { at, peer, seconds } => self.bans.ban_peer(at, peer, seconds),
            Action::Grant { register: manifest::REGISTER, peer, role, .. } => {
                manifest::grant(terminal, peer, role)
            }
            Action::Revoke { register: manifest::REGISTER, peer, role, .. } => {
                manifest::revoke(terminal, peer, role)
            }
            Action::Grant { at, register, peer, role } => {
                registers::grant(terminal, at, register, peer, role)
            }
            Action::Revoke { at, register, peer, role, force } => {
                registers::revoke(terminal, at, register, peer, role, force)
            }
            Action::Erase { at, register, pick } => erasures::erase(terminal, at, register, pick),
            Action::WithdrawRight { firm, register } => self.rights.withdraw(firm, register),
            Action::RestoreRight { firm, register } => self.rights.restore(firm, register),
            Action::Scale { peers } => manifest::scale(terminal, peers),
            Action::Rotate => manifest::rotate_authority(terminal),
            Action::Upgrade { peer } => terminal.world.machine(peer).upgrade(),
            Action::PassWeek => terminal.world.pass_week(),
            Action::Drill => backup::drill(terminal),
            Action::Restore { peer } => backup::restore(terminal, peer),
            Action::FollowAdvice { peer } => {
                Repair::new(self.terminal, &mut self.members).follow_advice(peer)
            }
            Action::Slip { at, register, slip } => slips::make(terminal, at, register, slip),
            Action::CorrectTypo => {
                self.correct_typo();
                Ok(())
            }
            Action::DryRun { at, register, pick } => dry_runs::try_dry_runs(terminal, at, register, pick),
        }
    }

    /// Lifts the bans, gives all rights back, and follows the advice until none is left. All mishaps must
    /// have ended.
    ///
    /// Removals stay in force. Undoing them would make void transactions valid again, and so hide their loss.
    pub(crate) fn repair(&mut self) -> Result<()> {
        let terminal = self.terminal;
        self.bans.lift_all()?;
        self.rights.restore_all()?;
        self.correct_typo();
        slips::drop_spare_registers(terminal)?;
        self.members.repeat_lost_removals()?;
        // The following writer would notice a lost file only after ten minutes.
        if backup::verify(terminal)?.code != Some(0) {
            backup::mend(terminal)?;
        }
        Repair::new(terminal, &mut self.members).follow_all_advice()?;

        let mut peers = self.members.list_present();
        peers.retain(|&peer| !self.members.is_returning(peer));
        for register in Register::PRIVATE {
            roles::record_outcome(terminal, register, &peers);
        }
        for peer in peers {
            erasures::record_confirmations(terminal, peer);
        }
        backup::search_markers(terminal)
    }

    /// Follows the advice again if a problem has appeared since [`Self::repair`].
    pub(crate) fn repair_late_problems(&mut self) -> Result<()> {
        let mut repair = Repair::new(self.terminal, &mut self.members);
        if repair.finds_problem() { repair.follow_all_advice() } else { Ok(()) }
    }

    /// Backs up now, so that the next drill owes all that a survey has just found.
    pub(crate) fn back_up(&self) -> Result<()> {
        backup::write_once(self.terminal).map(drop)
    }

    fn correct_typo(&self) {
        if let Some(typo) = &self.typo {
            typo.correct();
        }
    }

    fn await_return(&mut self, peer: Peer) -> Result<()> {
        for _ in 0..RETURN_SECONDS_MAX {
            if !self.members.is_returning(peer) {
                sleep(PUBLISHING_TIME);
                break;
            }
            sleep(Duration::from_secs(1));
            self.follow_up()?;
        }
        Ok(())
    }

    /// Looks at what has happened since the last action.
    fn follow_up(&mut self) -> Result<()> {
        self.bans.note_expired();
        backup::record_acknowledgement(self.terminal)?;
        Repair::new(self.terminal, &mut self.members).restore_roles()
    }

    /// Why an action does not apply now.
    fn find_obstacle(&self, action: Action) -> Option<String> {
        let terminal = self.terminal;
        let present = self.members.list_present();
        let absent = |peer: Peer| (!present.contains(&peer)).then(|| format!("{peer} is not in its network"));
        let unusable = |at: Peer| {
            absent(at).or_else(|| (!terminal.is_running(at)).then(|| format!("{at} does not run")))
        };
        match action {
            Action::Invite { peer, .. } if terminal.world.peers().contains(&peer) => {
                Some(format!("{peer} has joined already"))
            }
            Action::Remove { peer: HEAD_OFFICE, .. } => Some(format!("the run needs {HEAD_OFFICE}")),
            Action::Readmit { peer, .. } if !self.members.is_removed(peer) => {
                Some(format!("{peer} is not removed"))
            }
            Action::Upgrade { peer } if !terminal.can_upgrade(peer) => {
                Some(format!("{peer} does not run a release"))
            }
            Action::PassWeek if terminal.world.skipped_time() >= WEEK * WEEKS_MAX => {
                Some(format!("{WEEKS_MAX} weeks have passed"))
            }
            Action::PassWeek => Peer::ALL
                .into_iter()
                .find(|&peer| terminal.world.machine(peer).is_released())
                .map(|peer| format!("{peer} runs a release, whose clock the run cannot move")),
            Action::Scale { peers }
                if !(Firm::Bank.serving_peers().len()..=Firm::Bank.peers().count()).contains(&peers) =>
            {
                Some(format!("the bank cannot have {peers} peers"))
            }
            Action::Grant { register, peer, .. } | Action::Revoke { register, peer, .. }
                if register.firm() != Some(peer.firm()) =>
            {
                Some(format!("{peer} can have no role in {register}"))
            }
            Action::Grant { register: manifest::REGISTER, role: Role::Owner, .. }
            | Action::Revoke { register: manifest::REGISTER, role: Role::Owner, .. } => {
                Some("the operator is the only owner".to_owned())
            }
            Action::AwaitReturn { peer } | Action::Grant { register: manifest::REGISTER, peer, .. } => {
                absent(peer)
            }
            Action::Revoke { register: manifest::REGISTER, peer, .. } => {
                (!manifest::can_spare(terminal, peer)).then(|| format!("the register needs {peer}"))
            }
            Action::Remove { at, peer } | Action::Ban { at, peer, .. } | Action::Grant { at, peer, .. } => {
                unusable(at).or_else(|| absent(peer))
            }
            Action::Slip { at, register, slip } => {
                unusable(at).or_else(|| find_obstacle_to_slip(terminal, at, register, slip))
            }
            Action::Invite { at, .. }
            | Action::Readmit { at, .. }
            | Action::Revoke { at, .. }
            | Action::Erase { at, .. }
            | Action::DryRun { at, .. }
            | Action::Restore { peer: at }
            | Action::FollowAdvice { peer: at } => unusable(at),
            _ => None,
        }
    }
}

/// Why a slip does not apply at a peer that runs.
fn find_obstacle_to_slip(terminal: Terminal<'_>, at: Peer, register: Register, slip: Slip) -> Option<String> {
    if terminal.world.machine(at).is_released() {
        Some(format!("{at} runs a release, which accepts slips"))
    } else if !slip.is_possible_in(at.firm()) {
        Some(format!("{} cannot make this slip", at.firm()))
    } else if slip == Slip::MisnameRegister && !roles::was_always_member(terminal, register, at) {
        // A peer outside all private registers may begin any open register.
        Some(format!("{at} was not always a member of {register}"))
    } else {
        None
    }
}
