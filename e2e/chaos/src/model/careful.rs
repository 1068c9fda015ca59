//! The promise "careful": the product refuses an administrator's slip, or the slip does no harm. A warning is
//! not enough. The other promises judge what follows from a slip.

use super::facts::{Facts, NOTICE_MS, PeerFacts, Period};
use super::verdict::{Excuse, Verdict};
use crate::cast::IDEMPOTENCY_KEYS;
use crate::journal::{Answer, Entry, Event, Impairment, Mistake};

/// The excuse for a slip whose effect the run could not see.
const UNANSWERED: Excuse = "the peer did not answer during a mishap";

pub(super) fn check(facts: &Facts) -> Verdict {
    let mut verdict = Verdict::new("careful", "slips and dry runs");
    for Entry { at_ms, event } in facts.entries {
        match judge(facts, *at_ms, event) {
            Some(Finding::Harmless) => verdict.pass(),
            Some(Finding::Excused(excuse)) => verdict.excuse(excuse),
            Some(Finding::Harmful(message)) => verdict.fail(*at_ms, &message),
            None => {}
        }
    }
    verdict
}

/// What became of one slip.
enum Finding {
    Harmless,
    Excused(Excuse),
    Harmful(String),
}

impl Finding {
    fn unless_excused(excuse: Option<Excuse>, message: String) -> Self {
        excuse.map_or(Self::Harmful(message), Self::Excused)
    }
}

/// `None` for an event that is no slip.
fn judge(facts: &Facts, at_ms: u64, event: &Event) -> Option<Finding> {
    let find_peer = |name: &String| facts.peers.get(name.as_str());
    Some(match event {
        Event::Slipped { answer: Answer::Refused, .. } | Event::DryRun { change: None, .. } => {
            Finding::Harmless
        }
        Event::Slipped { peer, began_ms, command, mistake, answer: Answer::Accepted } => {
            let excuse = excuse_acceptance(facts, find_peer(peer)?, *mistake, Period::new(*began_ms, at_ms));
            Finding::unless_excused(excuse, format!("`{command}` at {peer} is not refused."))
        }
        Event::Slipped { peer, began_ms, command, answer: Answer::Failed { output }, .. } => {
            let is_excused = !facts.was_undisturbed(find_peer(peer)?.firm, Period::new(*began_ms, at_ms));
            let message = format!("`{command}` at {peer} fails without a refusal: {output}");
            Finding::unless_excused(is_excused.then_some(UNANSWERED), message)
        }
        Event::DryRun { peer, began_ms, command, change: Some(change) } => {
            let period = Period::new(*began_ms, at_ms);
            let peer = find_peer(peer)?;
            // A peer that thaws also serves the requests of earlier commands.
            let is_excused =
                peer.had(Impairment::Frozen, period.with_lead(NOTICE_MS)) || peer.lost_data(period);
            let message = format!("`{command}` at {} has changed something: {change}", peer.name);
            Finding::unless_excused(
                is_excused.then_some("an earlier command may have made the change"),
                message,
            )
        }
        Event::BanMisspelt { missing_bans, is_reported: true, .. } if missing_bans.is_empty() => {
            Finding::Harmless
        }
        Event::BanMisspelt { peer, began_ms, missing_bans, .. } => {
            let is_excused = was_silent(facts, find_peer(peer)?, Period::new(*began_ms, at_ms));
            let message = if missing_bans.is_empty() {
                format!("{peer} does not report a misspelt line of its file `denied`.")
            } else {
                format!(
                    "A misspelt line in the file `denied` of {peer} leaves {missing_bans:?} without a ban."
                )
            };
            Finding::unless_excused(is_excused.then_some(UNANSWERED), message)
        }
        Event::LeftTogether { register, began_ms, have_both_left, copies } => {
            let period = Period::new(*began_ms, at_ms);
            let may_hide_copy = |peer: &PeerFacts| {
                was_silent(facts, peer, period) || peer.had(Impairment::ReadErrors, period)
            };
            if copies.values().any(|has_copy| *has_copy) && !have_both_left {
                return Some(Finding::Harmless);
            }
            let is_excused = !have_both_left && copies.keys().filter_map(find_peer).any(may_hide_copy);
            let message = format!("The last two members of {register} have both given up their copies.");
            Finding::unless_excused(is_excused.then_some(UNANSWERED), message)
        }
        _ => return None,
    })
}

/// Why the product could not know that the command was a mistake.
fn excuse_acceptance(facts: &Facts, peer: &PeerFacts, mistake: Mistake, period: Period) -> Option<Excuse> {
    match mistake {
        Mistake::Invalid | Mistake::ReusedKey { is_stored: false } => None,
        Mistake::InUse => {
            let may_be_idle =
                !facts.was_undisturbed(peer.firm, period) || facts.week_passed(period.with_lead(NOTICE_MS));
            may_be_idle.then_some("a mishap may have left the cursor or the name unused")
        }
        Mistake::ReusedKey { is_stored: true } => {
            let may_be_forgotten = peer.lost_data(period)
                || peer.clock_jumped(period)
                || facts.week_passed(period)
                || u128::from(period.length_ms()) >= IDEMPOTENCY_KEYS.as_millis();
            may_be_forgotten.then_some("stored as new, because the key had expired or was lost with a disk")
        }
    }
}

/// Whether the peer may have been unable to answer at some moment of the period.
fn was_silent(facts: &Facts, peer: &PeerFacts, period: Period) -> bool {
    facts.stalled(period) || peer.had(Impairment::Down, period) || peer.had(Impairment::Frozen, period)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::script::{Script, set};

    /// The slip began with the script's last event.
    fn slip(script: Script, mistake: Mistake, answer: Answer) -> usize {
        let began_ms = script.now_ms - 1;
        script
            .then(Event::Slipped { peer: "a".into(), began_ms, command: "submit".into(), mistake, answer })
            .broken(check)
    }

    fn frozen() -> Script {
        Script::new().impair("a", Impairment::Frozen)
    }

    #[test]
    fn no_mishap_excuses_accepting_an_invalid_command() {
        assert_eq!(slip(Script::new(), Mistake::Invalid, Answer::Refused), 0);
        for script in [Script::new(), frozen(), Script::new().lose_disk("a")] {
            assert_eq!(slip(script, Mistake::Invalid, Answer::Accepted), 1);
        }
    }

    #[test]
    fn a_healthy_peer_must_answer_a_slip_with_a_refusal() {
        let failed = || Answer::Failed { output: "timed out".into() };
        assert_eq!(slip(Script::new(), Mistake::Invalid, failed()), 1);
        assert_eq!(slip(frozen(), Mistake::Invalid, failed()), 0);
    }

    #[test]
    fn what_is_in_use_needs_a_confirmation() {
        assert_eq!(slip(Script::new(), Mistake::InUse, Answer::Accepted), 1);
        assert_eq!(slip(Script::new().impair("b", Impairment::Down), Mistake::InUse, Answer::Accepted), 0);
    }

    #[test]
    fn a_reused_key_may_be_accepted_only_as_a_new_one_after_its_loss() {
        let accept = |script, is_stored| slip(script, Mistake::ReusedKey { is_stored }, Answer::Accepted);
        assert_eq!(accept(Script::new(), true), 1);
        assert_eq!(accept(Script::new().lose_disk("a"), true), 0);
        assert_eq!(accept(Script::new().lose_disk("a"), false), 1);
        assert_eq!(accept(Script::new().impair("a", Impairment::ReadErrors), false), 1);
    }

    #[test]
    fn a_dry_run_must_change_nothing() {
        let broken = |script: Script, change: Option<&str>| {
            let began_ms = script.now_ms;
            let change = change.map(String::from);
            script
                .then(Event::DryRun { peer: "a".into(), began_ms, command: "drain".into(), change })
                .broken(check)
        };
        assert_eq!(broken(Script::new(), None), 0);
        assert_eq!(broken(Script::new().impair("a", Impairment::ReadErrors), Some("drains")), 1);
        assert_eq!(broken(frozen(), Some("drains")), 0);
    }

    #[test]
    fn a_misspelt_line_must_be_reported_and_cost_no_ban() {
        let broken = |script: Script, missing: &[&str], is_reported| {
            let began_ms = script.now_ms;
            let missing_bans = set(missing);
            script
                .then(Event::BanMisspelt { peer: "a".into(), began_ms, missing_bans, is_reported })
                .broken(check)
        };
        assert_eq!(broken(Script::new(), &[], true), 0);
        assert_eq!(broken(Script::new(), &[], false), 1);
        assert_eq!(broken(Script::new(), &["198.51.100.1"], true), 1);
        assert_eq!(broken(frozen(), &["198.51.100.1"], false), 0);
    }

    #[test]
    fn one_of_the_last_two_members_must_keep_its_copy() {
        let broken = |script: Script, have_both_left, has_copy| {
            let began_ms = script.now_ms;
            let copies = [("a".into(), has_copy), ("b".into(), false)].into();
            script
                .then(Event::LeftTogether { register: "acme/spare".into(), began_ms, have_both_left, copies })
                .broken(check)
        };
        assert_eq!(broken(Script::new(), false, true), 0);
        assert_eq!(broken(Script::new(), false, false), 1);
        assert_eq!(broken(frozen(), false, false), 0);
        assert_eq!(broken(frozen(), true, false), 1);
    }
}
