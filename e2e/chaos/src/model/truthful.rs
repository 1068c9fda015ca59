//! The promise "truthful": a peer shows the problems that the model knows of, following the advice ends each
//! problem, and what a peer answers is so. The codes and their delays are those of docs/runbooks.md.

use super::facts::{CLOCK_TOLERANCE_MS, Facts, NOTICE_MS, PeerFacts, Period, RECONNECT_MS};
use super::verdict::{Excuse, RELEASED, Verdict};
use crate::cast::RETENTION;
use crate::journal::{Entry, Event, Impairment, Outcome, Problem, Role};

/// A peer that cannot be dialled may be reported only after three minutes.
const AWAY_MS: u64 = 180_000;
/// A minute without links, after half a minute (a guess) for the links to time out.
const NO_LINKS_MS: u64 = 90_000;
/// An undelivered transaction is reported a minute after it has outlasted the retention.
const AWAITED_MS: u64 = RETENTION.as_millis() as u64 + 60_000 + NOTICE_MS;
/// A smaller error of a clock is no problem.
const CLOCK_ERROR_MS: u64 = 30_000;
/// A restarted peer has asked its links for missed transactions by then.
const MISSED_REQUEST_MS: u64 = 6_000;

pub(super) fn check(facts: &Facts) -> Verdict {
    let mut verdict = Verdict::new("truthful", "reports");
    for Entry { at_ms, event } in facts.entries {
        match event {
            Event::Problems { peer, began_ms, problems } => {
                let request = Period::new(*began_ms, *at_ms);
                let Some(peer) = facts.peers.get(peer.as_str()) else { continue };
                if peer.ran_release(request) {
                    verdict.excuse(RELEASED);
                    continue;
                }
                check_known_causes(facts, peer, request, problems, &mut verdict);
                if facts.calm_checks.iter().any(|calm| calm.survey.contains(*began_ms)) {
                    check_remaining(facts, peer, *at_ms, problems, &mut verdict);
                }
            }
            Event::AdviceFollowed { failure: None, .. } => verdict.pass(),
            Event::AdviceFollowed { peer, problem, failure: Some(failure) } => {
                let command = Period::at(*at_ms).with_lead(NOTICE_MS);
                if facts
                    .peers
                    .get(peer.as_str())
                    .is_some_and(|peer| facts.was_undisturbed(peer.firm, command))
                {
                    verdict
                        .fail(*at_ms, &format!("The advice of {peer} for {} fails: {failure}", problem.code));
                } else {
                    verdict.excuse("advice followed during a mishap");
                }
            }
            Event::BackupWritten { peer, as_of_ms, .. } => {
                if let Some(peer) = facts.peers.get(peer.as_str()) {
                    check_backup_time(peer, *as_of_ms, *at_ms, &mut verdict);
                }
            }
            _ => {}
        }
    }
    check_refusals(facts, &mut verdict);
    verdict
}

/// Checks the time as of which a peer says that its backup is complete.
fn check_backup_time(peer: &PeerFacts, as_of_ms: u64, at_ms: u64, verdict: &mut Verdict) {
    let was_cut_off = lasted(peer, Impairment::Isolated, Period::at(as_of_ms).with_lead(NO_LINKS_MS));
    if as_of_ms > at_ms + CLOCK_ERROR_MS && peer.clock_ahead_ms(Period::at(at_ms).with_lead(NOTICE_MS)) == 0 {
        verdict.fail(
            at_ms,
            &format!("{} dates its backup in the future, although its clock is right.", peer.name),
        );
    } else if was_cut_off && peer.showed_early(as_of_ms) {
        verdict.excuse("a fast clock may have dated the backup");
    } else if was_cut_off {
        verdict
            .fail(at_ms, &format!("The backup claims to be up to date, although {} is cut off.", peer.name));
    }
}

fn lasted(peer: &PeerFacts, impairment: Impairment, period: Period) -> bool {
    peer.impairments.throughout(period).any(|had| had == impairment)
}

/// Whether the disk had been filled before the period, and stayed full throughout it.
fn was_full(peer: &PeerFacts, period: Period) -> bool {
    let filled_ms = peer.fills_ms.iter().rfind(|at_ms| **at_ms <= period.from_ms);
    filled_ms.is_some_and(|at_ms| lasted(peer, Impairment::DiskFull, Period::new(*at_ms, period.to_ms)))
}

/// Whether the peer accepted an order that has a retention, shortly before this time.
fn accepted_expiring_order(facts: &Facts, peer: &PeerFacts, before_ms: u64) -> bool {
    facts.stored_before(before_ms).any(|order| {
        order.call.from_ms + NOTICE_MS >= before_ms
            && order.submission.peers.iter().eq([peer.name])
            && facts.retention_ms(order, before_ms).is_some()
    })
}

/// Checks that a list has a problem for each cause that the peer has had the time to notice.
fn check_known_causes(
    facts: &Facts,
    peer: &PeerFacts,
    request: Period,
    problems: &[Problem],
    verdict: &mut Verdict,
) {
    let mut expect = |cause: &str, codes: &[&str]| {
        if problems.iter().any(|problem| codes.contains(&problem.code.as_str())) {
            verdict.pass();
        } else {
            verdict.fail(
                request.to_ms,
                &format!("{} shows none of {}, although {cause}.", peer.name, codes.join(", ")),
            );
        }
    };
    let others = || facts.network(peer.firm).filter(|other| other.name != peer.name);
    let ran = |period: Period| {
        peer.was_in_network(period)
            && !facts.stalled(period)
            && !peer.starts_ms.iter().any(|at_ms| period.contains(*at_ms))
    };
    for impairment in peer.impairments.throughout(request) {
        // A second impairment may hide the first, or explain it.
        let was_alone_for = |delay_ms: u64| {
            let period = request.with_lead(delay_ms);
            ran(period) && lasted(peer, impairment, period) && peer.impairments.during(period).count() == 1
        };
        match impairment {
            Impairment::DiskFull
                if was_alone_for(NOTICE_MS) && was_full(peer, request.with_lead(NOTICE_MS)) =>
            {
                expect("its disk is full", &["StoreRefuses", "DiskNearlyFull"]);
            }
            Impairment::Isolated if was_alone_for(NO_LINKS_MS) => {
                expect("it is cut off", &["NoLinks", "PeerAway"]);
            }
            Impairment::LineDown
                if was_alone_for(AWAITED_MS + 2 * NOTICE_MS)
                    && others().all(|other| {
                        other
                            .impairments
                            .during(request.with_lead(AWAITED_MS + 2 * NOTICE_MS))
                            .all(|had| had == impairment)
                    })
                    && accepted_expiring_order(facts, peer, request.from_ms.saturating_sub(AWAITED_MS)) =>
            {
                expect("only its neighbour has its old orders", &["DeliveryAwaited"]);
            }
            Impairment::Clock { ahead_ms }
                if ahead_ms.unsigned_abs() > CLOCK_ERROR_MS
                    && was_alone_for(RECONNECT_MS)
                    && others().all(|other| other.was_healthy(request.with_lead(RECONNECT_MS))) =>
            {
                expect("its clock is wrong", &["ClockWrong", "CertificateInvalid"]);
            }
            _ => {}
        }
    }
    let absence = request.with_lead(AWAY_MS + NOTICE_MS);
    if ran(absence) && peer.was_healthy(absence) {
        for other in others().filter(|other| {
            lasted(other, Impairment::Down, absence) && other.impairments.during(absence).count() == 1
        }) {
            expect(&format!("{} is off", other.name), &["PeerAway", "NoLinks"]);
        }
    }
}

/// Checks that no problem is left after the administrator has followed all advice.
fn check_remaining(facts: &Facts, peer: &PeerFacts, at_ms: u64, problems: &[Problem], verdict: &mut Verdict) {
    let broken_before = verdict.broken;
    for problem in problems {
        let Problem { code, subject, text } = problem;
        // Retention at another peer reveals a loss at any time, so also between the repair and the survey.
        if code == "TransactionsMissed" && has_ended_by_later_advice(facts, peer.name, code, at_ms) {
            continue;
        }
        match excuse_remaining(facts, peer, at_ms, problem) {
            Some(excuse) => verdict.excuse(excuse),
            None => verdict.fail(
                at_ms,
                &format!("{} still shows {code} {subject} after all repairs: {text}", peer.name),
            ),
        }
    }
    if verdict.broken == broken_before {
        verdict.pass();
    }
}

/// Whether the advice was followed between `shown_ms` and the next step, and the problem then stayed away.
fn has_ended_by_later_advice(facts: &Facts, name: &str, code: &str, shown_ms: u64) -> bool {
    let mut followed_ms = None;
    let mut has_ended = false;
    for Entry { at_ms, event } in facts.entries.iter().skip_while(|entry| entry.at_ms <= shown_ms) {
        match event {
            Event::Step { .. } => break,
            Event::AdviceFollowed { peer, problem, .. } if peer == name && problem.code == code => {
                followed_ms = Some(*at_ms);
                has_ended = false;
            }
            Event::Problems { peer, began_ms, problems } if peer == name => {
                has_ended = followed_ms
                    .is_some_and(|followed_ms| followed_ms + MISSED_REQUEST_MS <= *began_ms)
                    && problems.iter().all(|problem| problem.code != code);
            }
            _ => {}
        }
    }
    has_ended
}

/// Names the cause of a problem, if the run leaves that cause in place.
fn excuse_remaining(facts: &Facts, peer: &PeerFacts, at_ms: u64, problem: &Problem) -> Option<Excuse> {
    let now = Period::at(at_ms);
    let so_far = Period::new(0, at_ms);
    let network = || facts.network(peer.firm);
    if !peer.was_in_network(now) {
        return Some("the peer is removed");
    }
    match problem.code.as_str() {
        "CursorParked" => Some("some orders always fail"),
        "ConfigFaulty" if problem.text.contains("less than an hour") && peer.ran_release(so_far) => {
            Some("the retention is short on purpose")
        }
        "ConfigFaulty" if problem.text.contains("is not encrypted") => {
            Some("the backup is searchable on purpose")
        }
        "RegisterSingleHolder"
            if network().all(|other| other.name == peer.name || other.had(Impairment::Removed, now)) =>
        {
            Some("all other peers are removed")
        }
        "FewLinks"
            if problem.text.contains("serve its applications")
                && network().any(|other| other.name == "depot" && other.had(Impairment::Removed, now)) =>
        {
            Some("the other serving peer is removed")
        }
        "TransactionsQuarantined" if network().any(|other| other.had(Impairment::Removed, now)) => {
            Some("a removed peer has published")
        }
        "TransactionsNotDelivered"
            if problem.subject != peer.name && !peer.was_granted(&problem.subject, Role::Writer, now) =>
        {
            Some("the peer is no writer any more")
        }
        "TransactionsNotDelivered" | "ClockWrong"
            if network().any(|other| other.clock_ahead_ms(so_far) > CLOCK_TOLERANCE_MS) =>
        {
            Some("transactions are dated in the future")
        }
        "RegisterNotShared" | "RegisterChangeBlocked" if network().any(|other| other.ran_release(now)) => {
            Some(RELEASED)
        }
        _ => None,
    }
}

/// A refused transaction "is not stored" (clients/README.md).
fn check_refusals(facts: &Facts, verdict: &mut Verdict) {
    for (number, order) in &facts.orders {
        let Outcome::Refused { message } = &order.submission.outcome else { continue };
        match facts.consumers.values().find_map(|consumer| consumer.processed_ms.get(number)) {
            Some(at_ms) => verdict.fail(
                *at_ms,
                &format!("A consumer has processed {order}, although it was refused: {message}"),
            ),
            None => verdict.pass(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::journal::Ack;
    use crate::model::script::{REGISTER, Script};

    fn problem(code: &str) -> Problem {
        Problem { code: code.into(), subject: String::new(), text: String::new() }
    }

    fn show(script: Script, codes: &[&str]) -> Script {
        let began_ms = script.now_ms;
        script.then(Event::Problems {
            peer: "a".into(),
            began_ms,
            problems: codes.iter().copied().map(problem).collect(),
        })
    }

    #[test]
    fn a_loss_that_the_survey_shows_first_must_end_with_its_advice() {
        let code = "TransactionsMissed";
        let shown = || {
            let survey = Script::new().then(Event::CalmBegan { orders_before_ms: 0 }).wait(1);
            show(survey, &[code]).wait(1).then(Event::CalmEnded).wait(1)
        };
        let followed = || {
            let problem = Problem { code: code.into(), subject: "a".into(), text: String::new() };
            shown().then(Event::AdviceFollowed { peer: "a".into(), problem, failure: None })
        };
        assert_eq!(show(followed().wait(10), &[]).broken(check), 0);
        assert_eq!(show(followed().wait(10), &[code]).broken(check), 1);
        assert_eq!(show(followed().wait(1), &[]).broken(check), 1, "it may still return");
        assert_eq!(show(shown().wait(10), &[]).broken(check), 1, "no advice was followed");
    }

    #[test]
    fn a_known_cause_must_show_after_its_delay() {
        let filling = || Script::new().impair("a", Impairment::DiskFull).wait(20);
        let full = || filling().then(Event::DiskFilled { peer: "a".into() });
        assert_eq!(show(filling(), &[]).broken(check), 0);
        assert_eq!(show(full(), &[]).broken(check), 0);
        assert_eq!(show(full().wait(20), &["CursorParked"]).broken(check), 1);
        assert_eq!(show(full().wait(20), &["StoreRefuses"]).broken(check), 0);
        assert_eq!(show(Script::new().impair("b", Impairment::Down).wait(200), &[]).broken(check), 1);
    }

    #[test]
    fn a_till_must_show_that_its_orders_wait_beyond_the_retention() {
        let waiting = |seconds: u64| {
            let retention = Event::Retention { register: REGISTER.into(), age_ms: Some(60_000) };
            let script = Script::new().then(retention).impair("a", Impairment::LineDown).wait(20);
            script.submit(Ack::Local).wait(seconds)
        };
        assert_eq!(show(waiting(100), &[]).broken(check), 0);
        assert_eq!(show(waiting(135), &["PeerAway"]).broken(check), 1);
        assert_eq!(show(waiting(135), &["DeliveryAwaited"]).broken(check), 0);
    }

    #[test]
    fn no_problem_outlasts_the_repairs() {
        for (code, broken) in [("StoreRefuses", 1), ("RegisterSingleHolder", 1), ("CursorParked", 0)] {
            let calm = Script::new().then(Event::CalmBegan { orders_before_ms: 0 });
            assert_eq!(show(calm, &[code]).then(Event::CalmEnded).broken(check), broken);
        }
    }

    #[test]
    fn advice_must_work_in_a_healthy_network() {
        let failed = || Event::AdviceFollowed {
            peer: "a".into(),
            problem: problem("PeerAway"),
            failure: Some("no".into()),
        };
        assert_eq!(Script::new().then(failed()).broken(check), 1);
        assert_eq!(Script::new().impair("b", Impairment::Down).then(failed()).broken(check), 0);
    }

    #[test]
    fn a_refused_order_is_never_delivered() {
        let refused = Outcome::Refused { message: "no".into() };
        assert_eq!(Script::new().submit_at(&["a"], Ack::Local, 0, refused).process("id").broken(check), 1);
    }
}
