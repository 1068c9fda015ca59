//! Collects and prints the results of a `preflight` command, which checks the surroundings before a program
//! runs: one line per check, with advice if it fails.

use serde::Serialize;

use crate::console::{Cell, Console, Failure, Format, Tone};

/// The result of a check.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Verdict {
    Ok,
    /// The program will run, but may have problems later.
    Warning,
    /// The program will not run.
    Error,
}

/// A check with its result.
#[derive(Debug, Clone, Serialize)]
pub struct Check {
    pub check: String,
    pub verdict: Verdict,
    /// What was found, with advice if it is not ok.
    pub found: String,
}

/// All checks in order.
#[derive(Debug, Clone, Default, Serialize)]
pub struct Checks {
    checks: Vec<Check>,
}

impl Checks {
    /// Adds a check that passed.
    pub fn ok(&mut self, check: &str, found: impl Into<String>) {
        self.add(check, Verdict::Ok, found);
    }

    /// Adds a warning.
    pub fn warn(&mut self, check: &str, found: impl Into<String>) {
        self.add(check, Verdict::Warning, found);
    }

    /// Adds an error.
    pub fn fail(&mut self, check: &str, found: impl Into<String>) {
        self.add(check, Verdict::Error, found);
    }

    fn add(&mut self, check: &str, verdict: Verdict, found: impl Into<String>) {
        self.checks.push(Check { check: check.to_owned(), verdict, found: found.into() });
    }

    /// Prints all checks. Fails if one of them is an error.
    pub fn end(&self, format: Format, console: &mut Console<'_>) -> Result<(), Failure> {
        if format == Format::Table {
            let row = |check: &Check| {
                let verdict = match check.verdict {
                    Verdict::Ok => Cell::toned("ok", Tone::Good),
                    Verdict::Warning => Cell::toned("warning", Tone::Warning),
                    Verdict::Error => Cell::toned("error", Tone::Bad),
                };
                vec![verdict, Cell::new(&check.check), Cell::new(&check.found)]
            };
            console.table(&["", "CHECK", "FOUND"], self.checks.iter().map(row))?;
        } else {
            console.value(format, self)?;
        }
        match self.checks.iter().filter(|check| check.verdict == Verdict::Error).count() {
            0 => Ok(()),
            1 => Err(Failure::Failed("1 check failed: follow the advice in its line".to_owned())),
            more => Err(Failure::Failed(format!("{more} checks failed: follow the advice in their lines"))),
        }
    }
}
