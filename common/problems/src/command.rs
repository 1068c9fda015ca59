//! The command of a next step: its program, its peer and its arguments. `Display` words it for a POSIX shell,
//! and [`Command::parse`] reads one that has arrived as text.

use std::fmt;

use crate::wording::quote;

/// The program that a command runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Program {
    /// `sorcha-peer`.
    Peer,
    /// `sorcha-bridge`.
    Bridge,
    /// `kubectl sorcha`.
    Plugin,
    Kubectl,
    /// The first argument names the program, such as `sudo` or `tail`.
    Other,
}

impl Program {
    const fn words(self) -> &'static [&'static str] {
        match self {
            Self::Peer => &["sorcha-peer"],
            Self::Bridge => &["sorcha-bridge"],
            Self::Plugin => &["kubectl", "sorcha"],
            Self::Kubectl => &["kubectl"],
            Self::Other => &[],
        }
    }
}

/// A command that an administrator can paste into a shell.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Command {
    program: Program,
    peer: Option<String>,
    /// Each argument is quoted already, so that a parsed command keeps its spelling.
    arguments: Vec<String>,
}

impl Command {
    /// A command of any program.
    pub fn new(program: Program, arguments: impl IntoIterator<Item = impl Into<String>>) -> Self {
        let arguments = arguments.into_iter().map(|argument| quote_argument(argument.into())).collect();
        Self { program, peer: None, arguments }
    }

    /// `kubectl` with these arguments.
    pub fn kubectl(arguments: impl IntoIterator<Item = impl Into<String>>) -> Self {
        Self::new(Program::Kubectl, arguments)
    }

    /// `kubectl sorcha` with these arguments.
    pub fn plugin(arguments: impl IntoIterator<Item = impl Into<String>>) -> Self {
        Self::new(Program::Plugin, arguments)
    }

    /// `sorcha-peer` with these arguments.
    pub fn peer(arguments: impl IntoIterator<Item = impl Into<String>>) -> Self {
        Self::new(Program::Peer, arguments)
    }

    /// Reads a command line; `None` if it is empty. `Display` gives the same text again, so this makes no
    /// command safe to run: see [`accept_reported`](crate::accept_reported).
    pub fn parse(line: &str) -> Option<Self> {
        if line.is_empty() {
            return None;
        }
        let words = split_words(line);
        let program = [Program::Peer, Program::Bridge, Program::Plugin, Program::Kubectl]
            .into_iter()
            .find(|program| words.starts_with(program.words()))
            .unwrap_or(Program::Other);
        let arguments = words.into_iter().skip(program.words().len()).map(str::to_owned).collect();
        Some(Self { program, peer: None, arguments })
    }

    /// Sets the peer that the command is meant for. The command line does not change, because each reader
    /// reaches a peer in another way.
    #[must_use]
    pub fn on(self, peer: &str) -> Self {
        Self { peer: Some(peer.to_owned()), ..self }
    }

    /// Appends a name. Neither the shell nor the program takes the name for anything else.
    #[must_use]
    pub fn with_name(mut self, name: &str) -> Self {
        if name.starts_with('-') {
            self.arguments.push("--".to_owned());
        }
        self.arguments.push(quote(name));
        self
    }

    /// Adds options that select the peer, the bridge or the cluster, at the place where the program accepts
    /// them.
    #[must_use]
    pub fn with_options(mut self, options: &[(&str, impl AsRef<str>)]) -> Self {
        let position = match self.program {
            Program::Peer | Program::Plugin | Program::Kubectl => 0,
            // After the subcommand, and before a redirection.
            Program::Bridge | Program::Other => {
                self.arguments.iter().take_while(|word| !word.starts_with('>')).count()
            }
        };
        let words = options.iter().flat_map(|(flag, value)| [(*flag).to_owned(), quote(value.as_ref())]);
        self.arguments.splice(position..position, words);
        self
    }

    /// Appends the command's output to a file.
    #[must_use]
    pub fn appending_to(mut self, file: &str) -> Self {
        self.arguments.extend([">>".to_owned(), quote(file)]);
        self
    }

    /// Gives the arguments to another program, such as `kubectl exec POD -- sorcha-peer`.
    #[must_use]
    pub fn run_by(self, mut launcher: Self) -> Self {
        launcher.arguments.extend(self.arguments);
        launcher
    }

    /// Sets an environment variable for the command.
    #[must_use]
    pub fn with_variable(self, name: &str, value: &str) -> Self {
        let mut arguments = vec![format!("{name}={}", quote(value))];
        arguments.extend(self.words().map(str::to_owned));
        Self { program: Program::Other, peer: self.peer, arguments }
    }

    /// The program that the command runs.
    pub fn program(&self) -> Program {
        self.program
    }

    /// The peer that [`Self::on`] has set.
    pub fn target_peer(&self) -> Option<&str> {
        self.peer.as_deref()
    }

    /// Whether the arguments begin with these words, such as `["cursors", "show"]`.
    pub fn has_subcommand(&self, words: &[&str]) -> bool {
        self.arguments.get(..words.len()).is_some_and(|start| start == words)
    }

    /// Whether the program gets this option, such as `--namespace`.
    pub fn has_option(&self, flag: &str) -> bool {
        let mut own = self.arguments.iter().take_while(|word| *word != "--");
        own.any(|word| word.split('=').next() == Some(flag))
    }

    fn words(&self) -> impl Iterator<Item = &str> {
        let program: &[&str] = self.program.words();
        program.iter().copied().chain(self.arguments.iter().map(String::as_str))
    }
}

impl fmt::Display for Command {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.words().collect::<Vec<_>>().join(" "))
    }
}

/// Parses each command that a sentence has in backticks, and words it again as `adapt` returns it. Next steps
/// cross the APIs as sentences.
pub fn adapt_quoted_commands(sentence: &str, adapt: impl Fn(Command) -> Command) -> String {
    let mut parts: Vec<String> = sentence.split('`').map(str::to_owned).collect();
    for pair in parts[1..].chunks_mut(2) {
        if let [quoted, _following] = pair
            && let Some(command) = Command::parse(quoted)
        {
            *quoted = adapt(command).to_string();
        }
    }
    parts.join("`")
}

/// Lists and selectors, such as `deployments,pods` and `app=ledger`, need no quotes.
fn quote_argument(argument: String) -> String {
    if argument.split([',', '=']).all(|part| quote(part) == part) { argument } else { quote(&argument) }
}

/// Splits at the spaces outside single quotes. The words keep their quotes.
fn split_words(line: &str) -> Vec<&str> {
    let mut is_quoted = false;
    let mut is_escaped = false;
    let is_separator = |letter: char| {
        if std::mem::take(&mut is_escaped) {
            return false;
        }
        is_quoted ^= letter == '\'';
        is_escaped = !is_quoted && letter == '\\';
        !is_quoted && letter == ' '
    };
    line.split(is_separator).collect()
}
