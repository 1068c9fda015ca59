//! Problems of applications that read transactions through a cursor.

use sorcha_problems::wording::{count, span};
use sorcha_problems::{Code, Command, Problem};

use crate::problems::facts::{Backlog, CursorFacts, Facts, LARGE_BACKLOG};

/// How long a large backlog may fail to shrink, as in the alert `SorchaSubscriberBehind`.
const STALLED_MS_MAX: u64 = 15 * 60_000;
/// How long any transaction may stay unread. Guess: longer than a weekend.
const ABANDONED_AFTER_MS: u64 = 3 * 86_400_000;
/// How long one batch may hold a cursor back. Guess: few handlers take minutes.
const HELD_MS_MAX: u64 = 5 * 60_000;

pub(super) fn find(facts: &Facts) -> Vec<Problem> {
    let mut problems = Vec::new();
    for (name, cursor) in &facts.cursors {
        let found = [
            (cursor.parked > 0).then(|| parked(name, cursor)),
            cursor.is_stuck.then(|| stuck(facts, name, cursor)).or_else(|| hanging(facts, name, cursor)),
            cursor.backlog.and_then(|backlog| behind(facts, name, backlog)),
        ];
        let classify =
            |problem: Problem| problem.private_if(cursor.is_private).for_owners(cursor.owner_view.clone());
        problems.extend(found.into_iter().flatten().map(classify));
    }
    problems
}

fn parked(name: &str, cursor: &CursorFacts) -> Problem {
    let transactions = count(cursor.parked, "transaction");
    if cursor.awaits_retry {
        let message = format!("{name} has {transactions} waiting for the application to try again.");
        return Problem::new(Code::CursorParked, name, message).with_command(
            "Start an application that reads in batches: tail and other streams receive no retries. Or see how to process them by hand:",
            Command::peer(["cursors", "parked"]).with_name(name),
        );
    }
    let retry = Command::peer(["cursors", "retry"]).with_name(name);
    Problem::new(Code::CursorParked, name, format!("{name} has parked {transactions}.")).with_command(
        format!("Once the cause is fixed, run `{retry}`. See why:"),
        Command::peer(["cursors", "parked"]).with_name(name),
    )
}

fn stuck(facts: &Facts, name: &str, cursor: &CursorFacts) -> Problem {
    if cursor.are_consumers_failing {
        let message = format!("{name} cannot advance, because its consumers process nothing.");
        let step =
            format!("Read the application's log. See what its workers report on {}:", facts.status.name);
        return Problem::new(Code::CursorStuck, name, message)
            .with_command(step, Command::peer(["cursors", "show"]).with_name(name));
    }
    let step =
        format!("Fix the application, or set those transactions aside for later on {}:", facts.status.name);
    Problem::new(
        Code::CursorStuck,
        name,
        format!("{name} cannot advance, because transactions keep failing."),
    )
    .with_command(step, Command::peer(["cursors", "park", "--all"]).with_name(name))
}

/// A worker keeps extending its lease while its handler hangs, so nothing fails or expires.
fn hanging(facts: &Facts, name: &str, cursor: &CursorFacts) -> Option<Problem> {
    let held_ms = cursor.backlog?.unmoved_ms.min(cursor.oldest_lease.as_millis() as u64);
    (held_ms >= HELD_MS_MAX).then(|| {
        let message =
            format!("{name} has not advanced for {}, because a handler does not finish.", span(held_ms));
        let step = format!(
            "Find out what the handler waits for, and give it a timeout. See its worker on {}:",
            facts.status.name
        );
        Problem::new(Code::CursorStuck, name, message)
            .with_command(step, Command::peer(["cursors", "show"]).with_name(name))
    })
}

/// The sentences leave out the size of the backlog, which counts private transactions too.
fn behind(facts: &Facts, name: &str, backlog: Backlog) -> Option<Problem> {
    let time = span(backlog.stalled_ms);
    let message = if backlog.has_gap {
        format!("{name} has a gap: retention removed transactions that it had not read.")
    } else if backlog.transactions > LARGE_BACKLOG && backlog.stalled_ms >= STALLED_MS_MAX {
        let limit = count(LARGE_BACKLOG, "transaction");
        format!("{name} is more than {limit} behind, and has not been catching up for {time}.")
    } else if backlog.stalled_ms >= ABANDONED_AFTER_MS {
        format!("{name} has left its transactions unread for {time}.")
    } else {
        return None;
    };
    let step = format!(
        "Start the application, or give it more consumers. See its progress on {}:",
        facts.status.name
    );
    Some(
        Problem::new(Code::CursorBehind, name, message)
            .with_command(step, Command::peer(["cursors", "show"]).with_name(name)),
    )
}
