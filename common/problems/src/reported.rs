//! Checks the commands in a problem that another machine reports. An administrator pastes them, and that
//! machine may be in a thief's hands.

use crate::command::Command;
use crate::problem::Problem;
use crate::wording::is_plain_name;

/// Commands that lose no data, change no rights and contact no other host, on whichever peer they run.
const HARMLESS: [&str; 8] = [
    "sorcha-peer status",
    "sorcha-peer members",
    "sorcha-peer peers",
    "sorcha-peer bans",
    "sorcha-peer outbox list",
    "sorcha-peer quarantine",
    "sorcha-peer resume",
    "sudo timedatectl set-ntp true",
];
/// Such commands that end with one name.
const HARMLESS_WITH_NAME: [&str; 4] = [
    "sorcha-peer cursors show ",
    "sorcha-peer cursors parked ",
    "sorcha-peer cursors retry ",
    "sorcha-peer register show ",
];

/// The problem that `peer` has reported, as another machine may show it. If the next step has a command that
/// is not known to be harmless, also in backticks, the reader is sent to the status of that peer instead.
pub fn accept_reported(problem: Problem, peer: &str) -> Problem {
    let problem = Problem { seen_by: vec![peer.to_owned()], ..problem };
    let are_quoted_harmless = problem.next_step.split('`').skip(1).step_by(2).all(is_harmless);
    if are_quoted_harmless && (problem.command.is_none() || is_harmless(&problem.command_line())) {
        problem
    } else {
        problem.with_command(format!("See the next step on {peer}:"), Command::peer(["status"]))
    }
}

fn is_harmless(command: &str) -> bool {
    HARMLESS.contains(&command)
        || HARMLESS_WITH_NAME.iter().any(|start| command.strip_prefix(start).is_some_and(is_plain_name))
}
