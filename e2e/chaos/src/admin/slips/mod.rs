//! The slips of an administrator in a hurry. The journal has the product's answers and announces no effect,
//! so all promises must hold as before.

mod denied;
mod leaving;
mod submissions;

use anyhow::{Result, ensure};
use sorcha_e2e::client::{items, text};
use sorcha_e2e::plain;
use sorcha_e2e::programs::ProgramOutput;

pub(super) use self::leaving::drop_spare_registers;
use super::terminal::{Terminal, excerpt, is_refusal};
use crate::cast::{Firm, Peer, Register};
use crate::history::step::Slip;
use crate::journal::{Answer, Event, Mistake};

/// An address that no host of the lab has (RFC 5737).
const STRANGER: &str = "198.51.100.7";

/// Makes a slip at a member of the register.
pub(super) fn make(terminal: Terminal<'_>, at: Peer, register: Register, slip: Slip) -> Result<()> {
    let seat = Seat { terminal, at };
    match slip {
        Slip::OmitToken => {
            omit_token(seat, register);
            Ok(())
        }
        Slip::MisnameRegister => submissions::misname_register(seat, register),
        Slip::ReuseKey => submissions::reuse_key(seat, register),
        Slip::OmitUnit => omit_unit(seat, register),
        Slip::MisspellBan => denied::misspell_ban(seat),
        Slip::PipeCursor => {
            let name = register.full_name();
            seat.mistype(&format!("sorcha-peer tail --cursor report --register {name} --no-follow"))
        }
        Slip::LeaveTogether => leaving::leave_together(terminal),
        Slip::SkipConfirmation => skip_confirmation(seat, register),
        Slip::MisnameExport => misname_export(seat, register),
    }
}

/// The machine at which the administrator makes a slip.
#[derive(Clone, Copy)]
struct Seat<'a> {
    terminal: Terminal<'a>,
    at: Peer,
}

impl Seat<'_> {
    /// Types a command that the product must refuse.
    fn mistype(self, line: &str) -> Result<()> {
        self.type_line(Mistake::Invalid, line)
    }

    /// The command has no terminal, and its output goes into a pipe.
    fn type_line(self, mistake: Mistake, line: &str) -> Result<()> {
        let began_ms = self.terminal.journal.now_ms();
        let output = self.terminal.run(self.at, line)?;
        ensure!(!output.err.contains("Usage:"), "the program does not understand `{line}`: {}", output.err);
        self.record(began_ms, line, mistake, read_answer(&output));
        Ok(())
    }

    /// Sends a request that the peer must refuse with this status.
    fn request(self, call: &str, status: u16, send: impl FnOnce() -> Result<plain::Answer>) {
        let began_ms = self.terminal.journal.now_ms();
        let answer = match send() {
            Ok(answer) if answer.code == status => Answer::Refused,
            Ok(answer) if answer.code < 300 => Answer::Accepted,
            Ok(answer) => Answer::Failed { output: format!("status {}: {}", answer.code, answer.body) },
            Err(error) => Answer::Failed { output: format!("{error:#}") },
        };
        self.record(began_ms, call, Mistake::Invalid, answer);
    }

    fn record(self, began_ms: u64, command: &str, mistake: Mistake, answer: Answer) {
        let peer = self.at.to_string();
        let command = command.to_owned();
        self.terminal.journal.record(Event::Slipped { peer, began_ms, command, mistake, answer });
    }
}

fn read_answer(output: &ProgramOutput) -> Answer {
    if output.code == Some(0) {
        Answer::Accepted
    } else if is_refusal(output) {
        Answer::Refused
    } else {
        Answer::Failed { output: excerpt(output) }
    }
}

/// The register's full name with two letters swapped, such as `acme/ordesr`.
fn misspell(register: Register) -> String {
    let mut letters: Vec<char> = register.full_name().chars().collect();
    let last = letters.len() - 1;
    letters.swap(last - 1, last);
    letters.into_iter().collect()
}

/// Reads, publishes and bans from the peer's own machine, with no token and with a wrong one.
fn omit_token(seat: Seat<'_>, register: Register) {
    let machine = seat.terminal.world.machine(seat.at);
    let name = register.full_name();
    for (token, manner) in [(None, "without a token"), (Some("guessed"), "with a wrong token")] {
        for (method, path, body) in [
            ("GET", format!("/v1/transactions?register={name}"), String::new()),
            ("POST", format!("/v1/cursors/report/take?register={name}"), String::new()),
            ("POST", format!("/v1/transactions?register={name}"), submissions::create_body().1),
            ("POST", format!("/v1/bans?who={STRANGER}&duration=1s"), String::new()),
        ] {
            let send = || machine.request_with(token, method, &path, body.as_bytes());
            seat.request(&format!("{method} {path} {manner}"), 401, send);
        }
    }
}

/// Gives bare numbers as durations, and means days, minutes and seconds.
fn omit_unit(seat: Seat<'_>, register: Register) -> Result<()> {
    let machine = seat.terminal.world.machine(seat.at);
    let name = register.full_name();
    for path in [
        format!("/v1/cursors/report/take?register={name}&lease=600"),
        format!("/v1/bans?who={STRANGER}&duration=3600"),
    ] {
        seat.request(&format!("POST {path}"), 400, || machine.request("POST", &path, &[]));
    }
    seat.mistype(&format!("sorcha-peer register set {name} --retention-age 60"))?;
    seat.mistype(&format!("sorcha-peer ban {STRANGER} --for 24"))
}

/// Runs commands that look like mistakes from a script, and without `--yes`.
fn skip_confirmation(seat: Seat<'_>, register: Register) -> Result<()> {
    let Seat { terminal, at } = seat;
    let cursors = terminal.get(at, "/v1/cursors");
    let mut names = items(&cursors["cursors"]).iter().map(|cursor| text(&cursor["name"]));
    // No step takes the right to read this register, so its consumers keep asking.
    if let Some(cursor) = names.find(|name| name.ends_with(Register::Prices.name())) {
        seat.type_line(Mistake::InUse, &format!("sorcha-peer cursors delete {cursor}"))?;
    }
    if Peer::ISSUERS.contains(&at) {
        seat.type_line(Mistake::InUse, &format!("sudo sorcha-peer invite {}", Peer::Shop1))?;
    }
    // The operator manages the bank's register.
    if at.firm() == Firm::Acme {
        seat.mistype(&format!("sorcha-peer register set {} --retention-age 90s", register.full_name()))?;
    }
    Ok(())
}

/// Exports names that the peer does not have. An empty file would look like a register without transactions.
fn misname_export(seat: Seat<'_>, register: Register) -> Result<()> {
    seat.mistype(&format!("sorcha-peer export --register {register}"))?;
    seat.mistype(&format!("sorcha-peer export --register {}", misspell(register)))?;
    seat.mistype(&format!("sorcha-peer export --register-pattern '{register}*'"))
}
