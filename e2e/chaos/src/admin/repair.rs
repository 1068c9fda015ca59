//! Repairs the networks by doing what `status` and `register show` advise.

use std::collections::BTreeMap;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::Result;
use serde_json::Value;
use sorcha_e2e::client::{items, text};

use super::advice::{Remedy, read_next_step, read_warning};
use super::members::{HEAD_OFFICE, Members};
use super::terminal::{Terminal, describe_failure};
use super::{backup, erasures, manifest, registers, roles};
use crate::cast::{Peer, Register};
use crate::history::step::Role;
use crate::journal::{self, Event, Problem, RoleChange};

/// The pause between two looks at the problems. Limits count these rounds, so that a stalled machine does not
/// use them up.
const ROUND: Duration = Duration::from_secs(1);
/// A peer without links calls the others once a minute, and its roles may need as long again.
const ROUNDS_MAX: usize = 150;
/// An advice is followed again after so many rounds (guess).
const ROUNDS_PER_ATTEMPT: usize = 10;
/// So many rounds in a row must find nothing, because a peer that has just returned does not know its
/// problems yet. It asks its links for missed transactions in two steps of five seconds.
const QUIET_ROUNDS: usize = 12;
/// How long damaged transactions get to return from other peers, before their loss is accepted (guess).
const LOSS_PATIENCE: Duration = Duration::from_secs(30);

/// One repair, from its first look at the problems to its last.
pub(super) struct Repair<'a, 'w> {
    terminal: Terminal<'w>,
    members: &'a mut Members<'w>,
    began: Instant,
    /// The output of the last advised command, if it failed, by the peer, code and subject of a problem. A
    /// peer lists at most 512.
    failures: BTreeMap<(Peer, String, String), Option<String>>,
}

impl<'a, 'w> Repair<'a, 'w> {
    pub(super) fn new(terminal: Terminal<'w>, members: &'a mut Members<'w>) -> Self {
        Self { terminal, members, began: Instant::now(), failures: BTreeMap::new() }
    }

    /// Follows the advice of all peers until none is left, or the time is up. All mishaps must have ended.
    pub(super) fn follow_all_advice(&mut self) -> Result<()> {
        let mut quiet_rounds = 0;
        let mut next_attempt = 0;
        for round in 0..ROUNDS_MAX {
            self.restore_roles()?;
            let mut unsettled = self.members.list_present();
            unsettled.retain(|&peer| !self.is_settled(peer));
            quiet_rounds = if unsettled.is_empty() { quiet_rounds + 1 } else { 0 };
            if quiet_rounds == QUIET_ROUNDS {
                return Ok(());
            }
            if round >= next_attempt && !unsettled.is_empty() {
                next_attempt = round + ROUNDS_PER_ATTEMPT;
                self.terminal.journal.record(Event::Note(format!("The repair waits for {unsettled:?}.")));
                unsettled.into_iter().try_for_each(|peer| self.follow_advice(peer))?;
            }
            sleep(ROUND);
        }
        // A command may fail because its problem has just ended, so a failure counts only if the problem has
        // stayed.
        for peer in self.members.list_present() {
            for problem in self.list_problems(peer) {
                if let Some(failure @ Some(_)) = self.failures.remove(&identify(peer, &problem)) {
                    self.record_followed(peer, &problem, failure);
                }
            }
        }
        Ok(())
    }

    /// Does once what a peer advises.
    pub(super) fn follow_advice(&mut self, peer: Peer) -> Result<()> {
        let register_failure = self.apply_all(self.read_warnings(peer))?;
        for problem in self.list_problems(peer) {
            let [code, subject, step, command] =
                ["code", "subject", "nextStep", "command"].map(|field| text(&problem[field]));
            if command.ends_with("accept-loss") && self.began.elapsed() < LOSS_PATIENCE {
                continue;
            }
            let failure = if command.contains("register show") {
                register_failure.clone()
            } else {
                self.apply_all(read_next_step(peer, code, subject, step, command))?
            };
            self.failures.insert(identify(peer, &problem), failure);
            // Much advice is to end a mishap, which only the history does.
            if self.terminal.world.mishaps().is_empty() {
                self.record_followed(peer, &problem, None);
            }
        }
        Ok(())
    }

    /// Runs the commands that `readmit` lists, for the readmitted peers that have connected.
    pub(super) fn restore_roles(&mut self) -> Result<()> {
        let remedies = self.members.finish_readmissions()?;
        self.apply_all(remedies).map(drop)
    }

    /// Whether any peer shows a problem that the administrator wants to end.
    pub(super) fn finds_problem(&self) -> bool {
        self.members.list_present().into_iter().any(|peer| !self.list_problems(peer).is_empty())
    }

    fn is_settled(&self, peer: Peer) -> bool {
        let is_linked = || {
            let status = self.terminal.get(peer, "/v1/status");
            status["peersLinked"].as_u64() > Some(0) && status["confinedToLan"] != true
        };
        !self.members.is_returning(peer)
            && (self.find_other_peer(peer).is_none() || is_linked())
            && self.list_problems(peer).is_empty()
            && self.read_warnings(peer).is_empty()
            && erasures::has_confirmed_all(self.terminal, peer)
    }

    /// The problems of a peer that the administrator wants to end.
    fn list_problems(&self, peer: Peer) -> Vec<Value> {
        let list = self.terminal.get(peer, "/v1/problems");
        items(&list["problems"]).iter().filter(|problem| !self.is_intended(peer, problem)).cloned().collect()
    }

    /// Whether a problem shows what the run does on purpose: a short retention, an unencrypted backup,
    /// failing orders, removals.
    fn is_intended(&self, peer: Peer, problem: &Value) -> bool {
        let message = text(&problem["message"]);
        match text(&problem["code"]) {
            "ConfigFaulty" => {
                message.contains("keeps data for less than an hour") || message.contains("is not encrypted")
            }
            "CursorParked" => true,
            // Only time ends these problems.
            "ClockWrong" | "TransactionsNotDelivered"
                if message.contains("dated more than 5 minutes ahead") =>
            {
                true
            }
            "RegisterSingleHolder" => self.find_other_peer(peer).is_none(),
            // The depot stays in `failover.peers`, because the history may readmit it.
            "FewLinks" if message.contains("serve its applications") => {
                peer == HEAD_OFFICE && self.members.is_removed(Peer::Depot)
            }
            "TransactionsQuarantined" => self.members.has_removed_any(),
            "TransactionsNotDelivered" => {
                Register::named(text(&problem["subject"])).is_some_and(|register| {
                    roles::find_last_change(self.terminal, register, peer, journal::Role::Writer)
                        != Some(RoleChange::Granted)
                })
            }
            _ => false,
        }
    }

    /// What the warnings of a peer's registers ask for. `status` refers to them, but only after a minute.
    fn read_warnings(&self, peer: Peer) -> Vec<Remedy> {
        let list = self.terminal.get(peer, "/v1/registers");
        let mut remedies = Vec::new();
        for register in items(&list["registers"]) {
            for warning in items(&register["warnings"]).iter().map(text) {
                // A former member that a new owner has added becomes a member only with its consent.
                if register["isMember"] == true || warning.starts_with("claimed:") {
                    remedies.extend(read_warning(peer, warning));
                }
            }
        }
        remedies
    }

    /// Returns the output of the last command that failed.
    fn apply_all(&mut self, remedies: Vec<Remedy>) -> Result<Option<String>> {
        let terminal = self.terminal;
        let mut failure = None;
        for remedy in remedies {
            match remedy {
                Remedy::Command { at, line } if terminal.is_running(at) => {
                    failure = self.run_command(at, &line)?.or(failure);
                }
                Remedy::Restart(peer) if terminal.is_running(peer) => {
                    terminal.world.machine(peer).restart()?;
                }
                Remedy::JoinAgain(peer) if terminal.world.mishaps().is_empty() => {
                    self.members.invite(HEAD_OFFICE, peer)?;
                }
                Remedy::AddMember { at, register } => self.add_member(at, register)?,
                Remedy::MendBackup if terminal.world.mishaps().is_empty() => backup::mend(terminal)?,
                Remedy::RepeatRestore(peer) if terminal.world.mishaps().is_empty() => {
                    backup::restore(terminal, peer)?;
                }
                _ => terminal.journal.record(Event::Note(format!("{remedy:?} is not possible now"))),
            }
        }
        Ok(failure)
    }

    fn run_command(&mut self, at: Peer, line: &str) -> Result<Option<String>> {
        let output = if let Some(peer) = line.strip_prefix("sudo sorcha-peer readmit ").and_then(Peer::named)
        {
            // The issuer that a removed peer suggests may have been removed since.
            self.members.readmit(self.terminal, HEAD_OFFICE, peer)?
        } else if line.starts_with("sorcha-peer register add ") {
            registers::run_grant(self.terminal, at, line)?
        } else {
            self.terminal.run(at, line)?
        };
        // A person takes a moment to reach the next machine. Without it, every member would claim a register
        // that has no owner.
        sleep(ROUND);
        Ok(describe_failure(&output))
    }

    fn add_member(&self, at: Peer, register: Register) -> Result<()> {
        match self.find_other_peer(at) {
            Some(peer) if register == manifest::REGISTER => {
                manifest::grant(self.terminal, peer, Role::Member)
            }
            Some(peer) => registers::grant(self.terminal, at, register, peer, Role::Member),
            None => Ok(()),
        }
    }

    /// Another peer of the same network, unless all have been removed.
    fn find_other_peer(&self, peer: Peer) -> Option<Peer> {
        self.members.list_present().into_iter().find(|&other| other != peer && other.firm() == peer.firm())
    }

    fn record_followed(&self, peer: Peer, problem: &Value, failure: Option<String>) {
        let (_, code, subject) = identify(peer, problem);
        let sentences = ["message", "nextStep", "command"].map(|field| text(&problem[field])).join(" ");
        let problem = Problem { code, subject, text: sentences };
        self.terminal.journal.record(Event::AdviceFollowed { peer: peer.to_string(), problem, failure });
    }
}

fn identify(peer: Peer, problem: &Value) -> (Peer, String, String) {
    (peer, text(&problem["code"]).to_owned(), text(&problem["subject"]).to_owned())
}
