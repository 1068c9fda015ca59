//! Types for planning private registers: what peers report about them, and the state that the operator shows
//! in the network's status.
//!
//! The operator signs the declarations of the registers in `spec.registers`.

use std::collections::BTreeMap;
use std::sync::Arc;

use sorcha_crds::RegisterStatus;
use sorcha_problems::Command;
use sorcha_registers::{SignedDeclaration, TransactionNumber};

use crate::model::finding::{Finding, NextStep};
use crate::model::reason::Reason;

/// Problems that one message spells out.
const PROBLEMS_SHOWN_MAX: usize = 8;

/// A peer's answer to `Operate.ReportRegisters`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RegistersAnswer {
    Report(PeerRegisters),
    Silent,
}

/// What one peer knows about the private registers of its trust domain.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PeerRegisters {
    /// URIs of the peers of other trust domains that it knows.
    pub foreign_peers: Vec<String>,
    /// The operator's registers that it is or was a member of, by full name.
    pub held: BTreeMap<String, HeldRegister>,
    /// For each of its registers that a peer has founded instead of the operator: the founder's URI, by the
    /// register's full name.
    pub founded_by_peers: BTreeMap<String, String>,
    /// The earliest that the true time can be, by its clock and those of its linked peers.
    pub earliest_unix_ms: Option<u64>,
}

/// One of the operator's registers at one peer.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct HeldRegister {
    /// Its current declarations whose signatures the operator has verified as its own.
    pub declarations: Vec<VerifiedDeclaration>,
    /// It also has a declaration that the operator cannot verify.
    pub has_unverified: bool,
    /// Whether the peer considers itself a member.
    pub is_member: bool,
    /// At some time since its start, the peer has held every transaction that another member held.
    pub is_caught_up: bool,
    /// It has a link to another member.
    pub is_linked: bool,
    /// The last transaction of each writer that it knows of, by URI.
    pub last_numbers: BTreeMap<String, TransactionNumber>,
    /// Its encoded `sorcha_registers::PendingRemovals`.
    pub removal_reports: Vec<u8>,
    /// How many of the register's transactions it holds.
    pub transactions: u64,
}

/// A declaration that the operator has signed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VerifiedDeclaration {
    pub signed: Arc<SignedDeclaration>,
    /// Its certificate is of the root that signs now.
    pub is_of_signing_root: bool,
    /// Start of its certificate's validity, in milliseconds since the Unix epoch.
    pub not_before_unix_ms: i64,
}

/// How far the registers at the peers match the manifest.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RegistersState {
    /// The registers of the manifest, in its order.
    pub registers: Vec<RegisterStatus>,
    /// What is missing or risky, each with its facts as a sentence.
    pub problems: Vec<(RegisterProblem, String)>,
    /// A declaration is still signed under an earlier root certificate, so the rotation must not retire that
    /// root yet.
    pub awaits_signature: bool,
    /// The network runs in local mode, where a next step cannot use `kubectl`.
    pub is_local: bool,
}

/// What is wrong with a register, the gravest first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum RegisterProblem {
    /// A declaration cannot be made, or a peer refuses it.
    Refused,
    /// A peer holds a register of this name that this operator has not declared.
    Conflict,
    /// A peer holds a declaration under a certificate authority that the operator does not know.
    UnknownAuthority,
    /// The network is [held](crate::hold), and the manifest asks for more than removals.
    Held,
    /// A peer that the manifest has taken out stays a member, until another member has its transactions.
    HandingOver,
    /// A declaration has not reached the members yet.
    Pending,
    /// An entry of `members` names no peer. Only a warning.
    PatternWithoutMatch,
    /// The register has one member. Only a warning.
    SingleHolder,
    /// A removed writer is cut off, and a member has not reported what it holds of it. Only a warning.
    RemovalWaiting,
}

impl RegisterProblem {
    /// Whether it usually ends by itself within moments.
    pub fn is_passing(self) -> bool {
        matches!(self, Self::HandingOver | Self::Pending)
    }

    fn reason(self) -> &'static Reason {
        match self {
            Self::Refused => &Reason::DeclarationRefused,
            Self::Conflict | Self::UnknownAuthority => &Reason::RegisterConflict,
            Self::Held | Self::HandingOver | Self::Pending => &Reason::DeclarationPending,
            Self::PatternWithoutMatch => &Reason::PatternWithoutMatch,
            Self::SingleHolder => &Reason::SingleHolder,
            Self::RemovalWaiting => &Reason::RemovalWaiting,
        }
    }

    pub(crate) fn to_finding(self, facts: &str, is_local: bool) -> Finding {
        let advise = |step: &str| Finding::degraded(self.reason().clone(), facts, step);
        match self {
            Self::Refused => {
                advise("Correct the register in spec.registers, or read the log of the peer that refuses it.")
            }
            Self::Conflict => advise(
                "Take it out of spec.registers and keep changing it with commands, or choose another name.",
            ),
            Self::UnknownAuthority => {
                let step = if is_local {
                    NextStep::from(
                        "If it is the network's former authority, add an entry with the network's own trustDomain to spec.partners, and \
                         put the former root in its retiredRoots. Each peer has a copy in its folder kept-roots.",
                    )
                } else {
                    NextStep::run(
                        "If it is the network's former authority, name its root",
                        Command::plugin(["recover"]),
                    )
                };
                Finding::degraded(self.reason().clone(), facts, step)
                    .with_last_resort("Otherwise declare a register of another name.")
            }
            Self::Held => advise("Correct the manifest first; see Degraded."),
            Self::HandingOver => advise("If this lasts, check that the old and the new members run.")
                .with_last_resort(
                    "To remove a peer at once and give up what only it holds, list it in spec.bans.",
                ),
            Self::Pending => advise("If this lasts, check that the members run."),
            Self::PatternWithoutMatch => advise("Correct that entry of members, or start that peer."),
            Self::SingleHolder => advise("Add a member."),
            Self::RemovalWaiting => advise("Start each such member.")
                .with_last_resort("To give these transactions up, take it out of members."),
        }
    }
}

impl RegistersState {
    /// The state while no peer can be asked; `why` is a sentence.
    pub fn pending(why: String) -> Self {
        Self { problems: vec![(RegisterProblem::Pending, why)], ..Self::default() }
    }

    /// The gravest problem.
    pub fn problem(&self) -> Option<RegisterProblem> {
        self.problems.iter().map(|(problem, _)| *problem).min()
    }

    /// Whether a declaration waits for peers, so that the next reconcile should follow soon.
    pub fn is_pending(&self) -> bool {
        self.problems.iter().any(|(problem, _)| problem.is_passing())
    }

    /// Whether all registers are declared, with or without warnings.
    pub fn is_declared(&self) -> bool {
        self.problem().is_none_or(|problem| problem > RegisterProblem::Pending)
    }

    /// The reason of the condition `RegistersDeclared`.
    pub fn reason(&self) -> &'static str {
        self.problem().map_or("AllDeclared", |problem| problem.reason().as_str())
    }

    /// The message of that condition.
    pub fn message(&self) -> String {
        let mut problems: Vec<_> = self.problems.iter().collect();
        problems.sort();
        problems.dedup();
        let shown = problems.iter().take(PROBLEMS_SHOWN_MAX);
        let shown: Vec<String> =
            shown.map(|(problem, facts)| problem.to_finding(facts, self.is_local).message()).collect();
        match problems.len() - shown.len() {
            0 if shown.is_empty() => "Every register is declared as the manifest asks.".to_owned(),
            0 => shown.join(" "),
            more => format!("{} Further problems: {more}.", shown.join(" ")),
        }
    }
}
