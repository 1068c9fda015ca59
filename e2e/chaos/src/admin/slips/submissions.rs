//! Slips in submissions, which could publish a private body or drop one.

use std::collections::BTreeSet;

use anyhow::Result;

use super::{Seat, misspell, read_answer};
use crate::cast::Register;
use crate::journal::{Ack, Event, Mistake, Outcome, Submission};
use crate::marker;

/// The number of a new order, and a body that the consumers can read: the marker, how often to fail, and
/// padding.
pub(super) fn create_body() -> (u64, String) {
    let order = marker::next_order();
    (order, format!("{} 0 x", marker::format(order)))
}

/// Submits private bodies with a register name that is short, mistyped, empty or missing.
pub(super) fn misname_register(seat: Seat<'_>, register: Register) -> Result<()> {
    // A peer with a new disk cannot know that it is a member until it meets another one.
    if seat.terminal.get(seat.at, &format!("/v1/registers/{}", register.full_name()))["name"].is_null() {
        return Ok(());
    }
    let short = register.name();
    for option in [
        format!("--register {short}"),
        format!("--register {}", short.to_uppercase()),
        format!("--register {}", misspell(register)),
        format!("--register partner.example/{short}"),
        "--register ''".to_owned(),
        String::new(),
    ] {
        let (order, body) = create_body();
        seat.terminal.journal.record(Event::Misaddressed { order, register: register.full_name() });
        seat.mistype(&format!("sorcha-peer submit {option} --ack local --text '{body}'"))?;
    }
    Ok(())
}

/// Submits a body, and then uses its key for another body and for the open register.
pub(super) fn reuse_key(seat: Seat<'_>, register: Register) -> Result<()> {
    let Seat { terminal, at } = seat;
    let first_ms = terminal.journal.now_ms();
    let mut ids = BTreeSet::new();
    for target in [register, register, Register::Prices] {
        let began_ms = terminal.journal.now_ms();
        let (order, body) = create_body();
        let name = target.full_name();
        let line = format!(
            "sorcha-peer submit --register {name} --idempotency-key slip-{first_ms} --ack local --text '{body}'"
        );
        let output = terminal.run(at, &line)?;
        let id = (output.code == Some(0)).then(|| output.text().trim().to_owned());
        let new_id = id.filter(|id| !ids.contains(id));
        if !ids.is_empty() {
            let mistake = Mistake::ReusedKey { is_stored: new_id.is_some() };
            seat.record(first_ms, &line, mistake, read_answer(&output));
        }
        if let Some(id) = new_id {
            ids.insert(id.clone());
            terminal.journal.record(Event::Submitted(Submission {
                order,
                application: "administrator".to_owned(),
                register: name,
                ack: Ack::Local,
                peers: BTreeSet::from([at.to_string()]),
                began_ms,
                body_bytes: body.len() as u64,
                outcome: Outcome::Acknowledged { id },
            }));
        } else if ids.is_empty() {
            break;
        }
    }
    Ok(())
}
