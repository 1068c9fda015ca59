//! The problems of a shared register, each with its next step. They have the form of a peer's problems, with
//! codes of their own. Users write alerts by these codes, so a code is never renamed;
//! docs/guides/sorcha.md lists them.
//!
//! A repair can take several commands. A problem names only the next one, and advises deleting dockets only
//! once they are saved.

use sorcha_problems::wording::{count, sentence};
use sorcha_problems::{Command, Problem, Program, Severity};

use super::agreement::Agreement;
use crate::network::messages::{Cause, Fork};

const REPAIR_SECTION: &str = "docs/guides/sorcha.md#repair-a-shared-register";
const FORK_SECTION: &str = "docs/guides/sorcha.md#the-register-has-forked";
const TWO_HOMES_SECTION: &str = "docs/guides/sorcha.md#the-register-has-two-homes";
const OUTSIDE_SECTION: &str = "docs/guides/sorcha.md#a-transaction-is-outside-the-dockets";
const ROUTES_SECTION: &str = "docs/guides/sorcha.md#send-every-submission-to-the-bridge";

/// A problem, and what is wrong as the fields `error` and `warnings` of the register's status say it.
pub(super) struct Finding {
    pub(super) text: String,
    pub(super) problem: Problem,
}

/// How far the repair of a forked copy has come.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RepairStage {
    Unsaved,
    /// The dockets are saved, but the home has a problem and may need this copy.
    AwaitsHome,
    Saved,
}

/// Which of two homes has replaced the other. The later home should stay.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Succession {
    /// This home is the later one, and the other could or could not subscribe to it.
    Successor {
        is_shared: bool,
    },
    /// The other home is the later one, and this installation could or could not subscribe to it.
    Replaced {
        is_offered: bool,
    },
    /// As `Replaced`, but the settings make this installation a home, and no command changes that.
    ReplacedButStated,
    Unknown,
}

impl Finding {
    fn new(code: &str, severity: Severity, id: &str, text: String) -> Self {
        let message = sentence(&format!("Register {id:.8}: {text}"));
        let problem = Problem {
            code: code.to_owned(),
            severity,
            subject: id.to_owned(),
            message,
            ..Problem::default()
        };
        Self { text, problem }
    }

    /// A register can have the same problem with several peers.
    fn with_peer(mut self, name: &str) -> Self {
        self.problem.subject = format!("{} at {name}", self.problem.subject);
        self
    }

    fn with_step(self, step: impl Into<String>) -> Self {
        Self { problem: self.problem.with_step(step), ..self }
    }

    fn with_command(self, step: impl Into<String>, arguments: &[&str]) -> Self {
        let command = Command::new(Program::Bridge, arguments.iter().copied());
        Self { problem: self.problem.with_command(step, command), ..self }
    }

    /// It appends, so that a second repair keeps the dockets of the first.
    fn with_save(self, step: impl Into<String>, id: &str) -> Self {
        let save =
            Command::new(Program::Bridge, ["save", id]).appending_to(&format!("dockets-{id:.8}.jsonl"));
        Self { problem: self.problem.with_command(step, save), ..self }
    }

    /// The text and the next step in one line.
    pub(super) fn line(&self) -> String {
        let Self { text, problem: Problem { next_step, command, .. } } = self;
        match command {
            Some(command) => format!("{text}. {next_step} `{command}`"),
            None => format!("{text}. {next_step}"),
        }
    }
}

fn name_docket(fork: Fork) -> String {
    format!("docket {}{}", fork.at, if fork.is_exact { "" } else { " or an earlier one" })
}

fn describe_fork(fork: Fork, cause: Cause, other_side: &str) -> String {
    let reason = match cause {
        Cause::OwnValidator => {
            ", because the copy's own validator has sealed transactions that bypassed its bridge"
        }
        Cause::OtherHome => ", because the copy has dockets from another home",
        Cause::HomeRestored => ", because the home has lost dockets and sealed others in their place",
        Cause::Unknown => "",
    };
    format!(
        "the register has forked: from {} on, this installation and {other_side} have different dockets{reason}",
        name_docket(fork)
    )
}

/// At a home that differs from `other_side`, and may be at fault itself.
pub(super) fn home_forked(id: &str, fork: Fork, cause: Cause, other_side: &str) -> Finding {
    Finding::new("RegisterForked", Severity::Error, id, describe_fork(fork, cause, other_side)).with_save(
        format!("Save the dockets on both sides, and then choose a side as {FORK_SECTION} says:"),
        id,
    )
}

/// At a home that differs from what it has published.
pub(super) fn home_rewritten(id: &str, fork: Fork) -> Finding {
    home_forked(id, fork, Cause::HomeRestored, "what it has published")
}

/// The error with which such a home stops publishing.
pub(crate) fn describe_rewritten_home(id: &str, fork: Fork) -> String {
    home_rewritten(id, fork).line()
}

/// At a home whose copy is at fault.
pub(super) fn copy_at_fault(id: &str, fork: Fork, cause: Cause, copy: &str) -> Finding {
    Finding::new(
        "CopyForked",
        Severity::Warning,
        id,
        describe_fork(fork, cause, &format!("the copy at {copy}")),
    )
    .with_peer(copy)
    .with_step(format!("This home needs no repair. Follow the bridge's `status` at {copy}."))
}

/// At a copy that differs from its home.
pub(super) fn copy_forked(id: &str, fork: Fork, cause: Cause, home: &str, stage: RepairStage) -> Finding {
    let code = if cause == Cause::OwnValidator { "CopySealedItself" } else { "RegisterForked" };
    let finding =
        Finding::new(code, Severity::Error, id, describe_fork(fork, cause, &format!("the home {home}")));
    match stage {
        RepairStage::Unsaved if cause == Cause::OwnValidator => finding.with_save(
            format!(
                "Route the submissions of Sorcha's gateway and services to the bridge, and send none to the validator's own port ({ROUTES_SECTION}). Then save the dockets that only this copy has:"
            ),
            id,
        ),
        RepairStage::Unsaved => finding.with_save("Save the dockets that only this copy has, and then read the status again:", id),
        RepairStage::AwaitsHome => {
            finding.with_step(format!("The dockets are saved. Keep this copy, and follow the bridge's `status` at {home}."))
        }
        RepairStage::Saved => finding.with_command(
            "The dockets are saved. To keep the home's side, copy the register again, and then repeat the saved actions in Sorcha:",
            &["recopy", id],
        ),
    }
}

/// At a home that has fewer dockets than a copy.
pub(super) fn home_behind(id: &str, height: u64, copy: &str, copy_height: u64) -> Finding {
    let text = format!("the copy at {copy} reports {copy_height} dockets, and this home has {height}");
    Finding::new("CopyAhead", Severity::Error, id, text).with_peer(copy).with_command(
        "If this home was restored or has replaced another, and you trust that copy, stop the validator until this command has fetched the dockets:",
        &["recover", id, "--from", copy],
    )
}

/// At a copy that has more dockets than its home.
pub(super) fn copy_ahead(id: &str, height: u64, home: &str, home_height: u64) -> Finding {
    let text = format!("this copy has {height} dockets, and its home {home} only {home_height}");
    Finding::new("CopyAhead", Severity::Error, id, text)
        .with_step(format!("Keep this copy, and follow the bridge's `status` at {home}."))
}

/// At each of two homes. `rival_height`: the number of dockets at the other one.
pub(super) fn two_homes(
    id: &str,
    rival: &str,
    rival_height: u64,
    agreement: Agreement,
    succession: Succession,
) -> Finding {
    let difference = match agreement {
        Agreement::Forked(fork, _) => format!("they differ from {} on", name_docket(fork)),
        Agreement::Equal => "they do not differ yet".to_owned(),
        Agreement::Behind => format!("only this one has dockets from docket {rival_height} on"),
        Agreement::Ahead => format!("{rival} is ahead with {}", count(rival_height, "docket")),
    };
    let text = format!("the register has two homes, this installation and {rival}, and {difference}");
    let finding = Finding::new("TwoHomes", Severity::Error, id, text).with_peer(rival);
    let claim = format!("{rival} claims to have replaced this home. If that is right,");
    match succession {
        Succession::Successor { is_shared: false } => finding.with_command(
            format!("This home has replaced {rival}. Let {rival} become a copy:"),
            &["share", id, "--with", rival],
        ),
        Succession::Successor { is_shared: true } => {
            finding.with_step(format!("Keep this home, which is the later one, and follow the bridge's `status` at {rival}."))
        }
        Succession::Replaced { is_offered: false } => {
            finding.with_step(format!("{claim} follow the bridge's `status` at {rival}, which must first share the register with this peer."))
        }
        Succession::Replaced { is_offered: true } => finding.with_command(
            format!("{claim} make this installation a copy, which deletes nothing, and then read the status again:"),
            &["subscribe", id, "--from", rival],
        ),
        Succession::ReplacedButStated => finding.with_step(format!(
            "{claim} remove the register from the settings `share` and `registers`, add {id}={rival} to `subscribe`, and restart the bridge."
        )),
        Succession::Unknown => finding.with_step(format!(
            "Decide which home stays, and run the bridge's `subscribe {id} --from HOME` at the other: see {TWO_HOMES_SECTION}."
        )),
    }
}

/// At a copy whose home has a rival.
pub(super) fn home_disputed(id: &str, home: &str) -> Finding {
    let text =
        format!("the register has two homes, {home} and another, so this copy may have to give up dockets");
    Finding::new("TwoHomes", Severity::Warning, id, text)
        .with_step(format!("Follow the bridge's `status` at {home}."))
}

/// At a copy whose home has stopped sharing, while another installation offers the register.
pub(super) fn home_moved(id: &str, home: &str, other: &str, is_stated: bool) -> Finding {
    let text = format!("{home} no longer shares this register with this peer, but {other} offers it");
    let finding = Finding::new("HomeMoved", Severity::Error, id, text);
    if is_stated {
        return finding.with_step(format!(
            "If {other} is the new home, write {id}={other} in the settings, and restart the bridge."
        ));
    }
    finding.with_command(
        format!("If {other} is the new home, copy from there:"),
        &["subscribe", id, "--from", other],
    )
}

/// At a copy whose home is silent. `text` says since when.
pub(super) fn home_unheard(id: &str, text: String, since_unix_ms: u64) -> Problem {
    Finding::new("HomeUnheard", Severity::Warning, id, text)
        .problem
        .with_command(
            "Check that the home's bridge runs, and that the peers are connected:",
            Command::peer(["status"]),
        )
        .since(since_unix_ms)
}

/// At the installation whose Sorcha has stored a transaction without its validator.
pub(super) fn outside_dockets(id: &str, transaction: &str) -> Finding {
    let text = format!(
        "Sorcha has stored transaction {transaction} outside the dockets, so no other installation gets it"
    );
    Finding::new("TransactionOutsideDockets", Severity::Warning, id, text).with_step(format!(
        "Stop using Sorcha's POST /api/actions on this register, and repeat the action: see {OUTSIDE_SECTION}."
    ))
}

/// Any other error of one register.
pub(super) fn register_failed(id: &str, error: &str) -> Problem {
    Finding::new("RegisterFailed", Severity::Error, id, error.to_owned())
        .problem
        .with_step(format!("See {REPAIR_SECTION}."))
}

/// An error that all registers have, so that it is listed once.
pub(super) fn bridge_failed(error: &str) -> Problem {
    let message = sentence(&format!("No register is exchanged: {error}"));
    Problem { code: "BridgeFailed".to_owned(), message, ..register_failed("bridge", error) }
}

/// Writes and reads problems in the JSON of a peer's API.
pub(super) mod json {
    use serde::{Deserialize as _, Deserializer, Serializer};
    use serde_json::Value;
    use sorcha_problems::{Command, Problem, Severity};
    use sorcha_proto::v1;

    pub(crate) fn serialize<S: Serializer>(problems: &[Problem], serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(problems.iter().cloned().map(v1::Problem::from))
    }

    /// Reads the fields that the command line prints.
    pub(crate) fn deserialize<'a, D: Deserializer<'a>>(deserializer: D) -> Result<Vec<Problem>, D::Error> {
        let read = |problem: &Value| {
            let text = |name: &str| problem[name].as_str().unwrap_or_default().to_owned();
            Problem {
                code: text("code"),
                severity: Severity::parse(&text("severity")).unwrap_or_default(),
                subject: text("subject"),
                message: text("message"),
                next_step: text("nextStep"),
                command: Command::parse(&text("command")),
                ..Problem::default()
            }
        };
        Ok(Vec::<Value>::deserialize(deserializer)?.iter().map(read).collect())
    }
}
