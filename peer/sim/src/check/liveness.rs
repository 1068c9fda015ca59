//! Checks that a running peer neither gets stuck nor grows without limit. Every I/O request (effect) and
//! every submission must be answered, and every collection must stay within its bound.

use super::registers::Finding;
use crate::ledger::Ledger;
use crate::network::Network;
use crate::peers::Machine;
use crate::property::Property;
use crate::queue::Micros;

/// An effect is answered within this time; a dial takes longest (`Conditions::dial_timeout`), a slow disk
/// comes next.
pub const EFFECT_MAX: Micros = 30_000_000;

/// Finds effects that have waited too long, and collections above their bounds.
pub(super) fn find_stuck_or_oversized(at: Micros, machines: &[Machine], network: &Network) -> Vec<Finding> {
    let mut findings = Vec::new();
    for machine in machines.iter().filter(|machine| machine.adversary.is_none()) {
        let Some(core) = &machine.core else { continue };
        let peer = machine.number;
        let asked = &machine.asked;
        if let Some((op, since)) = asked.iter().find(|(_, since)| at >= **since + EFFECT_MAX) {
            let since = *since as f64 / 1e6;
            let detail = format!("peer {peer} has waited for its effect {} since {since:.6} s", op.0);
            findings.push((Property::EffectsAnswered, vec![peer], detail));
        }
        let waits = core.view().effects_under_way();
        let asked = asked.len();
        if waits > asked {
            let detail = format!("peer {peer} waits for {waits} effects, of which {asked} were asked for");
            findings.push((Property::EffectsAnswered, vec![peer], detail));
        }
        let open = network.open_ends(peer).len();
        for size in core.view().sizes() {
            let name = size.name;
            let len = size.len;
            let max = size.max;
            if name == "links" && len > open {
                let detail = format!("peer {peer} counts {len} links, but only {open} are open");
                findings.push((Property::EffectsAnswered, vec![peer], detail));
            }
            if len > max {
                let detail = format!("peer {peer} has {len} {name}, at most {max} are allowed");
                findings.push((Property::Bounded, vec![peer], detail));
            }
        }
    }
    findings
}

/// Finds submissions that a running peer has not answered.
pub(super) fn find_unanswered(machines: &[Machine], ledger: &Ledger) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (token, submission) in ledger.submissions.iter().enumerate() {
        let machine = &machines[submission.peer];
        if submission.reply.is_none() && machine.runs() && machine.epoch == submission.epoch {
            let detail = format!(
                "submission {token} at peer {}, made at {:.6} s, has no answer",
                submission.peer,
                submission.at as f64 / 1e6
            );
            findings.push((Property::AnsweredOnce, vec![submission.peer], detail));
        }
    }
    findings
}
