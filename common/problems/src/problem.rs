//! One problem, with its next step.

use crate::code::{Code, Severity};
use crate::command::{Command, Program, adapt_quoted_commands};

/// The subject of problems with the backup that the operator runs.
pub const OPERATOR_BACKUP: &str = "spec.backup";

/// The commands in the sentence of a step that are meant for the peer with the problem. Others, such as
/// `unban`, run elsewhere.
const OWN_SUBCOMMANDS: [&str; 3] = ["cursors", "members", "register"];

/// Something that needs an administrator. The code and the subject together identify it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Problem {
    /// The name of a [`Code`]. It is text because a peer of a later version may know more codes.
    pub code: String,
    pub severity: Severity,
    /// The name of what the problem is about, such as a peer, a cursor or a register.
    pub subject: String,
    /// When the problem began; 0: unknown.
    pub since_unix_ms: u64,
    /// What is wrong, as a sentence that is also understood in the list of a whole network.
    pub message: String,
    /// What to do. It ends with a colon if there is a command. The next step never destroys anything.
    pub next_step: String,
    pub command: Option<Command>,
    /// The peers that report the problem. The first one wrote the sentences.
    pub seen_by: Vec<String>,
    /// 0: not muted. The reporting peer resets this when the mute ends.
    pub muted_until_unix_ms: u64,
    /// Whether it reveals something about a private register. See [`public_forms`](crate::public_forms).
    pub private: bool,
    /// Matters only if the problem is private. The APIs do not carry it.
    pub owner_view: OwnerView,
}

/// What another peer learns of a private problem, if it owns private registers of the peer with the problem.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum OwnerView {
    /// No more than any other peer.
    #[default]
    Nothing,
    /// The code, if it owns a register that matches one of these patterns. The subject and the sentences may
    /// name other registers.
    Code(Vec<String>),
    /// The whole problem, if it owns all of these registers.
    Whole(Vec<String>),
}

impl OwnerView {
    /// The code, for the owner of any register.
    pub fn code_for_any() -> Self {
        Self::Code(vec!["*".to_owned()])
    }

    /// The whole problem, for the owners of the register with this full name.
    pub fn whole_for(register: &str) -> Self {
        Self::Whole(vec![register.to_owned()])
    }
}

impl Problem {
    /// A problem with the usual severity of its code.
    pub fn new(code: Code, subject: impl Into<String>, message: impl Into<String>) -> Self {
        Self {
            code: code.as_str().to_owned(),
            severity: code.severity(),
            subject: subject.into(),
            message: message.into(),
            ..Self::default()
        }
    }

    /// The problem of a peer that cannot be reached, with its next step.
    pub fn peer_away(name: impl Into<String>, message: impl Into<String>) -> Self {
        Self::new(Code::PeerAway, name, message)
            .with_command("Check that it is on and connected, and run there:", Command::peer(["status"]))
    }

    /// Sets a next step that has no command.
    #[must_use]
    pub fn with_step(self, next_step: impl Into<String>) -> Self {
        Self { next_step: next_step.into(), command: None, ..self }
    }

    /// Sets the next step and its command.
    #[must_use]
    pub fn with_command(self, next_step: impl Into<String>, command: Command) -> Self {
        Self { next_step: next_step.into(), command: Some(command), ..self }
    }

    /// Replaces the usual severity.
    #[must_use]
    pub fn with_severity(self, severity: Severity) -> Self {
        Self { severity, ..self }
    }

    /// Makes the problem an error if `is_error` is true.
    #[must_use]
    pub fn error_if(self, is_error: bool) -> Self {
        if is_error { self.with_severity(Severity::Error) } else { self }
    }

    /// Sets when the problem began.
    #[must_use]
    pub fn since(self, since_unix_ms: u64) -> Self {
        Self { since_unix_ms, ..self }
    }

    /// Sets whether the problem reveals something about a private register.
    #[must_use]
    pub fn private_if(self, private: bool) -> Self {
        Self { private, ..self }
    }

    /// Sets what the owners of private registers learn of the problem.
    #[must_use]
    pub fn for_owners(self, owner_view: OwnerView) -> Self {
        Self { owner_view, ..self }
    }

    /// Whether the problem has this code.
    pub fn is(&self, code: Code) -> bool {
        self.code == code.as_str()
    }

    /// Whether an administrator has said that the problem is expected.
    pub fn is_muted(&self) -> bool {
        self.muted_until_unix_ms > 0
    }

    /// The next step and its command, as people read them.
    pub fn advice(&self) -> String {
        format!("{} {}", self.next_step, self.command_line()).trim().to_owned()
    }

    /// The command as the APIs carry it; empty if there is none.
    pub fn command_line(&self) -> String {
        self.command.as_ref().map_or_default(Command::to_string)
    }

    /// The peer on which to run the command. The APIs do not carry it, so for a problem of a peer it follows
    /// from the code.
    pub fn command_peer(&self) -> Option<&str> {
        let usual = if self.is(Code::PeerAway) { Some(&self.subject) } else { self.seen_by.first() };
        self.command.as_ref().and_then(Command::target_peer).or(usual.map(String::as_str))
    }

    /// Adapts the command, and those that the sentence of the step has in backticks.
    pub fn adapt_commands(&mut self, adapt: impl Fn(Command) -> Command) {
        self.next_step = adapt_quoted_commands(&self.next_step, &adapt);
        self.command = self.command.take().map(adapt);
    }

    /// Adds the options with which the reader's `sorcha-peer` reaches [`Self::command_peer`].
    pub fn select_peer(&mut self, options: &[(&str, impl AsRef<str>)]) {
        let select = |command: Command| {
            if command.program() == Program::Peer { command.with_options(options) } else { command }
        };
        self.next_step = adapt_quoted_commands(&self.next_step, |command| {
            let is_own = OWN_SUBCOMMANDS.into_iter().any(|name| command.has_subcommand(&[name]));
            if is_own { select(command) } else { command }
        });
        self.command = self.command.take().map(select);
    }

    /// For a reader who cannot reach [`Self::command_peer`]: says where to run the command, unless the step
    /// says so already.
    pub fn name_machine(&mut self) {
        let Some(peer) = self.command_peer() else { return };
        if self.command.is_some() && !self.is(Code::PeerAway) && !self.next_step.contains(peer) {
            self.next_step = format!("{} (on {peer}):", self.next_step.trim_end_matches(':'));
        }
    }
}
