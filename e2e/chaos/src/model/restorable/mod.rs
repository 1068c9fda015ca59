//! The promise "restorable": a backup that says "whole" restores without an error, and with all that its
//! writer has reported as written. A drill has the same result as a recovery.

mod refusals;

use self::refusals::{excuse_refusal, has_expected_refusal, is_dated_within};
use super::facts::{Facts, NOTICE_MS, Order, PeerFacts, Period};
use super::verdict::{Excuse, Verdict};
use crate::journal::{Entry, Event, Recovery, Restore, Role, RoleChange};

/// A certificate lasts 30 days and is renewed after 10, so only a clock that is this far ahead can find it
/// expired.
const CERTIFICATE_REST_MS: u64 = 20 * 86_400_000;

/// A run of the writer that has reported the backup as complete.
struct WriterRun<'a> {
    peer: &'a PeerFacts<'a>,
    period: Period,
    /// Whether the peer's clock was ahead when it first showed the reported time.
    may_be_misdated: bool,
    /// Whether losses were accepted afterwards. Later runs still answer for all that the peer holds.
    precedes_accepted_loss: bool,
    /// When losses were last accepted before this run.
    loss_accepted_ms: u64,
}

pub(super) fn check(facts: &Facts) -> Verdict {
    let mut verdict = Verdict::new("restorable", "restores and their orders");
    for Entry { at_ms, event } in facts.entries {
        let Event::Restored(restore) = event else { continue };
        match excuse_restore(facts, restore, *at_ms) {
            Some(excuse) => verdict.excuse(excuse),
            None => check_restore(facts, restore, *at_ms, &mut verdict),
        }
    }
    verdict
}

fn check_restore(facts: &Facts, restore: &Restore, ended_ms: u64, verdict: &mut Verdict) {
    let backup = format!("The backup {} says that it is whole", restore.location);
    if let Some(recovery) = &restore.recovery {
        compare_with_drill(facts, restore, recovery, ended_ms, verdict);
    }
    match &restore.failure {
        None => verdict.pass(),
        Some(_) if has_expected_refusal(facts, restore, ended_ms) => {
            verdict.excuse("a refusal, whose orders are judged one by one");
        }
        Some(failure) => {
            return verdict.fail(ended_ms, &format!("{backup}, but restoring it fails: {failure}"));
        }
    }
    let runs = list_writer_runs(facts, restore);
    let mut unlisted = 0;
    for order in facts.stored_before(restore.began_ms) {
        if restore
            .recovery
            .as_ref()
            .is_some_and(|recovery| recovery.refused_orders.contains(&order.submission.order))
        {
            match excuse_backed_up_order(facts, restore, order, ended_ms) {
                Some(excuse) => verdict.excuse(excuse),
                None => verdict.fail(ended_ms, &format!("{backup}, but a recovery refuses {order}.")),
            }
            continue;
        }
        let mut copying = runs.iter().rev().filter(|run| {
            facts.may_hold(run.peer, order, ended_ms) && held_during(facts, run.peer, order, run.period)
        });
        let Some(last_run) = copying.next() else { continue };
        if restore.ids.as_ref().zip(order.id()).is_some_and(|(ids, id)| ids.contains(id)) {
            verdict.pass();
        } else if let Some(excuse) = excuse_order(facts, restore, order, ended_ms) {
            verdict.excuse(excuse);
        } else if let Some(excuse) = excuse_run(facts, order, last_run, ended_ms)
            && copying.all(|run| excuse_run(facts, order, run, ended_ms).is_some())
        {
            verdict.excuse(excuse);
        } else if restore.ids.is_some() {
            verdict.fail(ended_ms, &format!("{backup}, but does not restore {order}."));
        } else {
            verdict.excuse("only counted, because no peer listed the restored ids");
            unlisted += 1;
        }
    }
    let restored = restore.summary.transactions;
    if restored < unlisted {
        verdict.fail(
            ended_ms,
            &format!("{backup}, but restores {restored} of at least {unlisted} transactions."),
        );
    }
}

fn compare_with_drill(
    facts: &Facts,
    restore: &Restore,
    recovery: &Recovery,
    ended_ms: u64,
    verdict: &mut Verdict,
) {
    let Recovery { drilled, recovered, .. } = recovery;
    let takes_role = |entry: &Entry| {
        entry.at_ms <= ended_ms
            && matches!(&entry.event, Event::Role { peer, change: RoleChange::Withdrawn, .. } if *peer == restore.peer)
    };
    let period = Period::new(restore.began_ms, ended_ms);
    if drilled == recovered {
        verdict.pass();
    } else if !recovered.refused.is_empty() && facts.entries.iter().any(takes_role) {
        // The drill then uses a second peer, and a recovery needs a second restore
        // (docs/operating/restore.md).
        verdict.excuse("the drill may have restored a register on another member");
    } else if facts.orders.values().any(|order| is_dated_within(facts, order, period)) {
        verdict.excuse("a fast clock dated an order between the drill and the recovery");
    } else {
        verdict
            .fail(ended_ms, &format!("A drill reports {drilled:?}, but a recovery reports {recovered:?}."));
    }
}

fn list_writer_runs<'a>(facts: &'a Facts<'a>, restore: &Restore) -> Vec<WriterRun<'a>> {
    let mut runs: Vec<WriterRun> = Vec::new();
    let mut loss_accepted_ms = 0;
    for Entry { at_ms, event } in facts.entries.iter().take_while(|entry| entry.at_ms <= restore.began_ms) {
        match event {
            Event::BackupWritten { location, peer, as_of_ms } if *location == restore.location => {
                runs.extend(facts.peers.get(peer.as_str()).map(|peer| WriterRun {
                    peer,
                    period: Period::new(*as_of_ms.min(at_ms), *at_ms),
                    may_be_misdated: peer.showed_early(*as_of_ms),
                    precedes_accepted_loss: false,
                    loss_accepted_ms,
                }));
            }
            Event::BackupLossAccepted { location } if *location == restore.location => {
                for run in &mut runs {
                    run.precedes_accepted_loss = true;
                }
                loss_accepted_ms = *at_ms;
            }
            _ => {}
        }
    }
    runs
}

/// Why the promise says nothing about this restore.
fn excuse_restore(facts: &Facts, restore: &Restore, ended_ms: u64) -> Option<Excuse> {
    let period = Period::new(restore.began_ms, ended_ms);
    let has_lost_disk = facts.peers.get(restore.peer.as_str()).is_some_and(|peer| peer.lost_data(period));
    if !restore.whole {
        Some("reported as not whole")
    } else if restore.had_mishap && restore.failure.is_some() {
        Some("reported as failed, at a peer that had a mishap")
    } else {
        (restore.had_mishap && has_lost_disk).then_some("the restored peer has lost its disk")
    }
}

/// Why a restore may lack an order that the writer has copied.
fn excuse_order(facts: &Facts, restore: &Restore, order: &Order, ended_ms: u64) -> Option<Excuse> {
    if facts.may_be_deleted(order, ended_ms) {
        Some("expired")
    } else if facts.may_be_erased(order, ended_ms) {
        Some("erased")
    } else {
        excuse_refusal(facts, restore, order, ended_ms)
    }
}

/// Why a recovery may lack an order whose body is in the backup. Expiry is no reason, because the spare peer
/// has no retention.
fn excuse_backed_up_order(facts: &Facts, restore: &Restore, order: &Order, ended_ms: u64) -> Option<Excuse> {
    let life = order.life_until(ended_ms);
    let accepts_loss =
        |entry: &Entry| life.contains(entry.at_ms) && matches!(entry.event, Event::BackupLossAccepted { .. });
    if facts.may_be_erased(order, ended_ms) {
        Some("erased")
    } else {
        excuse_refusal(facts, restore, order, ended_ms)
            .or_else(|| facts.entries.iter().any(accepts_loss).then_some("its loss was accepted"))
    }
}

/// Why this run of the writer does not answer for an order that its peer held.
fn excuse_run(facts: &Facts, order: &Order, run: &WriterRun, ended_ms: u64) -> Option<Excuse> {
    if !facts.had_role(run.peer, order, Role::Member, order.life_until(ended_ms)) {
        Some("the backed-up peer was not always a member")
    } else if run.may_be_misdated {
        Some("a fast clock may have dated the backup")
    } else if run.precedes_accepted_loss {
        Some("its loss was accepted")
    } else if order.call.from_ms < run.loss_accepted_ms && may_lack_valid_signature(run.peer, order) {
        Some("dated after its certificate, and its loss was accepted")
    } else {
        None
    }
}

/// Whether the peer may have dated the order after the end of its certificate. The backup reports that, and
/// never copies the order again once its loss is accepted (docs/operating/backup.md).
fn may_lack_valid_signature(peer: &PeerFacts, order: &Order) -> bool {
    order.submission.peers.contains(peer.name) && peer.clock_ahead_ms(order.call) >= CERTIFICATE_REST_MS
}

/// Whether the peer certainly held the order for the whole run of the writer.
fn held_during(facts: &Facts, peer: &PeerFacts, order: &Order, write: Period) -> bool {
    let kept_since = |at_ms: u64| at_ms < write.from_ms && !peer.lost_data(Period::new(at_ms, write.to_ms));
    let spreading = order.life_until(order.call.to_ms + NOTICE_MS);
    let was_accepted_here = facts.origins(order).all(|origin| origin.name == peer.name);
    let has_arrived = spreading.to_ms < write.from_ms
        && (was_accepted_here || facts.was_undisturbed(order.firm, spreading));
    (has_arrived && kept_since(order.call.from_ms))
        || facts.calm_checks.iter().any(|calm| calm.found(peer.name, order) && kept_since(calm.survey.to_ms))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::journal::{Ack, Impairment, RestoreSummary};
    use crate::model::script::{REGISTER, Script, set};

    fn back_up(script: Script) -> Script {
        let script = script.submit(Ack::Local).wait(20);
        let as_of_ms = script.now_ms;
        script.then(Event::BackupWritten { location: "vault".into(), peer: "b".into(), as_of_ms })
    }

    fn restore(script: Script, change: fn(&mut Restore)) -> usize {
        judge_restore(script, change).broken
    }

    fn judge_restore(script: Script, change: fn(&mut Restore)) -> Verdict {
        let began_ms = script.now_ms;
        let mut restore = Restore {
            location: "vault".into(),
            peer: "b".into(),
            began_ms,
            whole: true,
            failure: None,
            summary: RestoreSummary::default(),
            ids: None,
            had_mishap: false,
            recovery: None,
        };
        change(&mut restore);
        script.then(Event::Restored(restore)).judge(check)
    }

    fn refuse(result: &mut Restore, cause: &str) {
        result.failure = Some("exit code 4".into());
        result.summary = RestoreSummary {
            exit_code: Some(4),
            refused: [(cause.into(), 1)].into(),
            ..RestoreSummary::default()
        };
        result.ids = Some(set(&[]));
    }

    #[test]
    fn a_mishap_excuses_only_a_restore_that_reports_its_failure() {
        let lacks_order = |result: &mut Restore| {
            result.had_mishap = true;
            result.ids = Some(set(&[]));
        };
        assert_eq!(restore(back_up(Script::new()), lacks_order), 1);
        let fails = |result: &mut Restore| {
            result.had_mishap = true;
            result.failure = Some("the disk is full".into());
        };
        assert_eq!(restore(back_up(Script::new()), fails), 0);
    }

    #[test]
    fn one_fast_clock_deletes_nothing_from_a_backup() {
        let fast = Impairment::Clock { ahead_ms: 86_400_000 };
        let retention = || Event::Retention { register: REGISTER.into(), age_ms: Some(60_000) };
        let backed_up = || back_up(Script::new().then(retention())).impair("b", fast);
        let lacks_order = |result: &mut Restore| result.ids = Some(set(&[]));
        assert_eq!(restore(backed_up(), lacks_order), 1);
        assert_eq!(restore(backed_up().impair("c", fast), lacks_order), 0);
    }

    #[test]
    fn a_drill_must_report_what_the_recovery_reports() {
        assert_eq!(restore(Script::new(), |result| result.recovery = Some(Recovery::default())), 0);
        let differ = |result: &mut Restore| {
            let drilled = RestoreSummary { transactions: 4, ..RestoreSummary::default() };
            result.recovery = Some(Recovery { drilled, ..Recovery::default() });
        };
        assert_eq!(restore(Script::new(), differ), 1);
    }

    #[test]
    fn a_removal_excuses_no_refusal_of_confirmed_history() {
        let remove = |script: Script| script.impair("a", Impairment::Removed).wait(20);
        let untrusted = |result: &mut Restore| refuse(result, "untrusted");
        let holders = ["a", "b", "c"];
        assert_eq!(restore(remove(back_up(Script::new())).calm(&holders), untrusted), 1);
        assert_eq!(restore(remove(back_up(Script::new())).calm(&["a"]), untrusted), 0, "it is void");
        assert_eq!(restore(remove(back_up(Script::new())), untrusted), 0, "it may become void");
        assert_eq!(
            restore(back_up(remove(Script::new())).calm(&holders), untrusted),
            0,
            "it is dated too late"
        );
    }

    #[test]
    fn a_recovery_owes_an_expired_order_that_is_in_the_backup() {
        let retention = Event::Retention { register: REGISTER.into(), age_ms: Some(60_000) };
        let refuse_order = |result: &mut Restore| {
            result.recovery = Some(Recovery { refused_orders: [1].into(), ..Recovery::default() });
        };
        assert_eq!(restore(Script::new().then(retention).submit(Ack::Local).wait(100), refuse_order), 1);
    }

    #[test]
    fn a_refusal_for_retention_is_expected_only_after_a_clock_was_ahead() {
        for (ahead_ms, broken) in [(0, 1), (-60_000, 1), (60_000, 0)] {
            let script = Script::new().impair("c", Impairment::Clock { ahead_ms });
            assert_eq!(restore(script, |result| refuse(result, "retention")), broken);
        }
    }

    #[test]
    fn a_whole_backup_restores_what_its_peer_held() {
        assert_eq!(restore(back_up(Script::new()), |result| result.summary.transactions = 1), 0);
        assert_eq!(restore(back_up(Script::new()).lose_disk("b"), |_| {}), 1);
        assert_eq!(restore(back_up(Script::new()), |result| result.ids = Some(set(&["id"]))), 0);
        assert_eq!(restore(back_up(Script::new()), |result| result.ids = Some(set(&["other"]))), 1);
        assert_eq!(restore(Script::new(), |result| result.failure = Some("exit code 4".into())), 1);
    }

    #[test]
    fn an_order_dated_after_its_certificate_is_owed_until_its_loss_is_accepted() {
        for (days, location, broken) in [(400, "vault", 0), (400, "other", 1), (1, "vault", 1)] {
            let script = Script::new().impair("a", Impairment::Clock { ahead_ms: days * 86_400_000 });
            let accepted = Event::BackupLossAccepted { location: location.into() };
            let script = script.submit(Ack::Local).wait(20).then(accepted);
            let as_of_ms = script.now_ms;
            let written = Event::BackupWritten { location: "vault".into(), peer: "a".into(), as_of_ms };
            let verdict = judge_restore(script.then(written), |_| {});
            assert_eq!(verdict.broken, broken);
            assert_eq!(verdict.excused.keys().any(|excuse| excuse.contains("certificate")), broken == 0);
        }
    }

    #[test]
    fn an_excuse_is_counted_when_it_is_needed() {
        let count = |script, change| {
            let verdict = judge_restore(script, change);
            assert_eq!(verdict.broken, 0);
            verdict.excused.values().sum::<usize>()
        };
        let accepted = || back_up(Script::new()).then(Event::BackupLossAccepted { location: "vault".into() });
        assert_eq!(count(accepted(), |result| result.ids = Some(set(&["id"]))), 0);
        assert_eq!(count(accepted(), |result| result.ids = Some(set(&[]))), 1);
        assert_eq!(count(back_up(Script::new()), |result| result.summary.transactions = 1), 1);
        assert_eq!(count(back_up(Script::new()), |result| result.whole = false), 1);
    }

    #[test]
    fn a_backup_owes_neither_a_reported_loss_nor_what_its_peer_may_have_lacked() {
        let accepted = Event::BackupLossAccepted { location: "vault".into() };
        assert_eq!(restore(back_up(Script::new()), |result| result.whole = false), 0);
        assert_eq!(restore(back_up(Script::new()).then(accepted), |_| {}), 0);
        assert_eq!(restore(back_up(Script::new().impair("a", Impairment::Isolated)), |_| {}), 0);
    }
}
