//! Words the commands that change the members. They work on a peer's files, which they find through its
//! configuration file.

use sorcha_problems::{Command, Program};

use crate::problems::facts::Facts;

/// A command such as `promote`, without its arguments.
pub(super) struct MemberCommand {
    pub(super) line: Command,
    /// A remark about `--config` for the sentence of the step. It is empty, or starts with a space.
    pub(super) remark: String,
}

impl MemberCommand {
    /// A command to run on the machine of `peer`. Only the file of this peer is known, and naming it for
    /// another peer on the same machine would change the wrong one.
    pub(super) fn on_peer(facts: &Facts, peer: Option<&str>, verb: &str) -> Self {
        let line = Command::new(Program::Other, ["sudo", "sorcha-peer", verb]);
        let name = facts.status.name.as_str();
        match &facts.custom_config {
            None => Self { line, remark: String::new() },
            Some(file) if peer == Some(name) => Self {
                line: line.with_options(&[("--config", file.to_string_lossy())]),
                remark: format!(" (--config names the file of {name})"),
            },
            Some(_) => Self {
                line,
                remark: " (add --config FILE unless that peer uses the default file)".to_owned(),
            },
        }
    }

    /// A command to run on an issuer, which is this peer if possible.
    pub(super) fn on_issuer(facts: &Facts, verb: &str) -> Self {
        let name = facts.status.name.as_str();
        let is_issuer = facts.roster.members.iter().any(|member| member.issuer && member.name == name);
        Self::on_peer(facts, (is_issuer && !facts.status.removed).then_some(name), verb)
    }
}
