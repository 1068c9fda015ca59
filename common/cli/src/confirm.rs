//! The step before a command deletes or hides data, or gives access to it: show the effect, then stop, ask or
//! go on.
//!
//! A script inherits its terminal, so a question in every run would stop scripts. Commands ask only about
//! doubtful input. Without a terminal they refuse such input, unless `--yes` is given.

use std::io::{self, BufRead, IsTerminal as _};

use crate::{Console, Failure, escape};

/// What a command is about to do. The command works this out before it changes anything.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Effect {
    action: String,
    doubts: Vec<String>,
}

impl Effect {
    /// `action` completes the sentence "This would …", as in "delete 10 transactions at 3 members".
    pub fn new(action: impl Into<String>) -> Self {
        Self { action: action.into(), doubts: Vec::new() }
    }

    /// Adds reasons to think that the input is a mistake which loses or leaks data. Each is worded as a
    /// warning.
    #[must_use]
    pub fn with_doubts(mut self, doubts: impl IntoIterator<Item = String>) -> Self {
        self.doubts.extend(doubts);
        self
    }
}

/// Whether a command goes on. Doubtful input that is not confirmed ends it with [`Failure::Refused`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[must_use = "a dry run must change nothing"]
pub enum Decision {
    /// The effect has been printed, and the command ends successfully.
    DryRun,
    /// The input is not doubtful, or the user has confirmed it.
    Proceed,
}

impl Decision {
    /// Whether the command must end without a change.
    pub fn is_dry_run(self) -> bool {
        self == Self::DryRun
    }
}

/// The flags `--dry-run` and `--yes`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, clap::Args)]
#[command(about = None, long_about = None)]
pub struct ConfirmArgs {
    /// Show the effect, and change nothing
    #[arg(long)]
    pub dry_run: bool,
    /// Go on even if the input looks like a mistake
    #[arg(long)]
    pub yes: bool,
}

impl ConfirmArgs {
    /// Shows the effect and its doubts, and asks if there is a doubt. Refuses if it cannot ask.
    ///
    /// Only a dry run writes to standard output. Without a terminal and without a doubt, a real run prints
    /// nothing.
    pub fn confirm(self, console: &mut Console<'_>, effect: &Effect) -> Result<Decision, Failure> {
        if can_ask(console) {
            self.decide(console, effect, Some(&mut io::stdin().lock()))
        } else {
            self.decide(console, effect, None)
        }
    }

    /// As [`Self::confirm`], for an effect that took requests to work out. If they failed, a dry run fails
    /// too. A real run goes on, because the server checks the change itself.
    pub fn confirm_if_known(
        self,
        console: &mut Console<'_>,
        effect: Result<Effect, Failure>,
    ) -> Result<Decision, Failure> {
        match effect {
            Ok(effect) => self.confirm(console, &effect),
            Err(failure) if self.dry_run => Err(failure),
            Err(failure @ Failure::TimedOut(_)) if !self.yes && !can_ask(console) => Err(failure),
            Err(Failure::TimedOut(reason)) => {
                let doubt = format!("the effect of this command is unknown, because {reason}");
                self.confirm(console, &Effect::new("make the change anyway").with_doubts([doubt]))
            }
            Err(_) => Ok(Decision::Proceed),
        }
    }

    fn decide(
        self,
        console: &mut Console<'_>,
        effect: &Effect,
        terminal: Option<&mut dyn BufRead>,
    ) -> Result<Decision, Failure> {
        for doubt in &effect.doubts {
            console.warn(doubt);
        }
        let action = escape::text(&effect.action);
        if self.dry_run {
            writeln!(console.out, "This would {action}. Nothing was changed.")?;
            return Ok(Decision::DryRun);
        }
        let is_doubtful = !effect.doubts.is_empty();
        if is_doubtful || console.err_width.is_some() {
            // As with a warning, a closed stream does not stop the command.
            let _closed = writeln!(console.err, "This will {action}.");
        }
        if !is_doubtful || self.yes {
            return Ok(Decision::Proceed);
        }
        match terminal {
            Some(terminal) => ask(console, terminal).map(|()| Decision::Proceed),
            None => Err(Failure::Refused(
                "nothing was changed, because the input looks like a mistake: if it is right, add --yes"
                    .to_owned(),
            )),
        }
    }
}

/// Whether a user can see a question and answer it: standard input and standard error are terminals.
pub fn can_ask(console: &Console<'_>) -> bool {
    console.err_width.is_some() && io::stdin().is_terminal()
}

/// Asks in every case, for a command that has printed its own plan and never runs without consent.
pub fn require_consent(console: &mut Console<'_>) -> Result<(), Failure> {
    // The alternative is a refusal, so the question is also asked under `2>&1 | tee`.
    if !io::stdin().is_terminal() {
        return Err(Failure::Refused(
            "nothing was changed, because there is no terminal to ask on: add --yes".to_owned(),
        ));
    }
    ask(console, &mut io::stdin().lock())
}

fn ask(console: &mut Console<'_>, terminal: &mut dyn BufRead) -> Result<(), Failure> {
    console.out.flush()?;
    console.err.write_all(b"Continue? [y/N] ")?;
    console.err.flush()?;
    let mut answer = String::new();
    terminal.read_line(&mut answer).map_err(Failure::failed)?;
    if matches!(answer.trim().to_lowercase().as_str(), "y" | "yes") {
        Ok(())
    } else {
        Err(Failure::Refused("nothing was changed".to_owned()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NO_FLAGS: ConfirmArgs = ConfirmArgs { dry_run: false, yes: false };
    const WARNING: &str = "peer: warning: 60 means seconds\nThis will delete 10 transactions.\n";

    /// Returns the decision or the exit code, and both streams. `typed` is `None` without a terminal.
    fn run(flags: ConfirmArgs, is_doubtful: bool, typed: Option<&str>) -> (Result<Decision, u8>, String) {
        let doubt = is_doubtful.then(|| "60 means seconds".to_owned());
        let effect = Effect::new("delete 10 transactions").with_doubts(doubt);
        let mut out = Vec::new();
        let mut err = Vec::new();
        let mut console = Console::plain("peer", &mut out, &mut err);
        console.err_width = typed.map(|_| 80);
        let decision = match typed {
            Some(typed) => flags.decide(&mut console, &effect, Some(&mut typed.as_bytes())),
            None => flags.decide(&mut console, &effect, None),
        };
        assert_eq!(out.is_empty(), !flags.dry_run);
        (decision.map_err(|failure| failure.code()), String::from_utf8([err, out].concat()).unwrap())
    }

    #[test]
    fn ordinary_input_is_never_questioned() {
        assert_eq!(run(NO_FLAGS, false, None), (Ok(Decision::Proceed), String::new()));
        let shown = "This will delete 10 transactions.\n".to_owned();
        assert_eq!(run(NO_FLAGS, false, Some("n\n")), (Ok(Decision::Proceed), shown));
    }

    #[test]
    fn doubtful_input_needs_a_yes_on_a_terminal() {
        let question = format!("{WARNING}Continue? [y/N] ");
        assert_eq!(run(NO_FLAGS, true, Some(" Yes\n")), (Ok(Decision::Proceed), question));
        for typed in ["n\n", "\n", "", "yesterday\n"] {
            assert_eq!(run(NO_FLAGS, true, Some(typed)).0, Err(4), "{typed:?}");
        }
        let flags = ConfirmArgs { yes: true, ..NO_FLAGS };
        assert_eq!(run(flags, true, Some("n\n")), (Ok(Decision::Proceed), WARNING.to_owned()));
    }

    #[test]
    fn doubtful_input_needs_the_flag_in_a_script() {
        assert_eq!(run(NO_FLAGS, true, None), (Err(4), WARNING.to_owned()));
        let flags = ConfirmArgs { yes: true, ..NO_FLAGS };
        assert_eq!(run(flags, true, None), (Ok(Decision::Proceed), WARNING.to_owned()));
    }

    #[test]
    fn a_dry_run_stops_even_with_yes() {
        let shown = "This would delete 10 transactions. Nothing was changed.\n".to_owned();
        assert_eq!(run(ConfirmArgs { dry_run: true, yes: true }, false, None), (Ok(Decision::DryRun), shown));
    }
}
