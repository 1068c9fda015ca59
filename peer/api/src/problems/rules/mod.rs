//! The rules that turn the facts about a peer into its problems. They do no I/O and read no clock.
//!
//! Other peers and the operator show these problems too. A sentence therefore names this peer, and a problem
//! that may reveal anything about a private register is marked as private.

mod backups;
mod certificates;
mod cursors;
mod links;
mod member_command;
mod process;
mod registers;
mod senders;
mod store;
#[cfg(test)]
mod tests;
mod transactions;

use sorcha_peer_net::transport::printable;
use sorcha_problems::{Problem, merge};

pub(super) use self::process::peer_stuck;
use super::facts::Facts;

/// All problems whose cause exists now, the most urgent first. The caller applies the delays of their codes.
pub(super) fn find_problems(facts: &Facts) -> Vec<Problem> {
    let mut problems = merge([
        links::find(facts),
        process::find(facts),
        certificates::find(facts),
        store::find(facts),
        transactions::find(facts),
        senders::find(facts),
        cursors::find(facts),
        registers::find(facts),
        backups::find(facts),
    ]);
    // Messages quote errors of any length, some of them from other machines.
    for problem in &mut problems {
        problem.message = printable(&problem.message);
    }
    problems
}
