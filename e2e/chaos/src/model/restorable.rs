//! The promise "restorable": a backup that says "whole" restores without an error, and with all that its writer has reported as written.

use super::facts::{Facts, NOTICE_MS, Order, PeerFacts, Period};
use super::verdict::Verdict;
use crate::journal::{Entry, Event, Restore, Role};

/// A certificate lasts 30 days and is renewed after 10, so only a clock that is this far ahead can find it expired.
const CERTIFICATE_REST_MS: u64 = 20 * 86_400_000;

pub(super) fn check(facts: &Facts) -> Verdict {
    let mut verdict = Verdict::new("restorable", "restores and their orders");
    for Entry { at_ms, event } in facts.entries {
        let Event::Restored(restore) = event else { continue };
        if !restore.whole {
            verdict.excuse("reported as not whole");
            continue;
        }
        let backup = format!("The backup {} says that it is whole", restore.location);
        if let Some(failure) = &restore.failure {
            verdict.fail(*at_ms, &format!("{backup}, but restoring it fails: {failure}"));
            continue;
        }
        verdict.pass();
        let owed = list_owed_orders(facts, restore, *at_ms);
        if let Some(ids) = &restore.ids {
            for order in owed {
                if order.id().is_some_and(|id| ids.contains(id)) {
                    verdict.pass();
                } else {
                    verdict.fail(*at_ms, &format!("{backup}, but does not restore {order}."));
                }
            }
        } else if restore.transactions < owed.len() as u64 {
            verdict.fail(
                *at_ms,
                &format!(
                    "{backup}, but restores {} of at least {} transactions.",
                    restore.transactions,
                    owed.len()
                ),
            );
        }
    }
    verdict
}

/// The orders that the restore must bring back.
fn list_owed_orders<'a>(facts: &'a Facts<'a>, restore: &Restore, ended_ms: u64) -> Vec<&'a Order<'a>> {
    let mut writes: Vec<(&PeerFacts, Period)> = Vec::new();
    let mut accepted_ms = 0;
    for Entry { at_ms, event } in facts.entries.iter().take_while(|entry| entry.at_ms <= restore.began_ms) {
        match event {
            Event::BackupWritten { location, peer, as_of_ms } if *location == restore.location => {
                let peer = facts.peers.get(peer.as_str()).filter(|peer| !peer.showed_early(*as_of_ms));
                writes.extend(peer.map(|peer| (peer, Period::new(*as_of_ms.min(at_ms), *at_ms))));
            }
            // Later runs of the writer still answer for all that the peer holds.
            Event::BackupLossAccepted { location } if *location == restore.location => {
                writes.clear();
                accepted_ms = *at_ms;
            }
            _ => {}
        }
    }
    let owed = facts.stored_before(restore.began_ms).filter(|order| {
        // A removal of its origin can make an order invalid, which the promise "kept" judges.
        let life = order.life_until(ended_ms);
        !facts.may_have_expired(order, ended_ms)
            && !facts.may_be_erased(order, ended_ms)
            && facts.origins(order).all(|peer| facts.had_role(peer, order, Role::Writer, life))
            && writes.iter().any(|(peer, write)| {
                facts.had_role(peer, order, Role::Member, life)
                    && held_during(facts, peer, order, *write)
                    && !(order.call.from_ms < accepted_ms && may_lack_valid_signature(peer, order))
            })
    });
    owed.collect()
}

/// Whether the peer may have dated the order after the end of its certificate. The backup reports that, and never copies the order
/// again once its loss is accepted (docs/operating/backup.md).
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
    use crate::journal::{Ack, Impairment};
    use crate::model::script::{Script, set};

    fn back_up(script: Script) -> Script {
        let script = script.submit(Ack::Local).wait(20);
        let as_of_ms = script.now_ms;
        script.then(Event::BackupWritten { location: "vault".into(), peer: "b".into(), as_of_ms })
    }

    fn restore(script: Script, change: fn(&mut Restore)) -> usize {
        let began_ms = script.now_ms;
        let mut restore = Restore {
            location: "vault".into(),
            began_ms,
            whole: true,
            failure: None,
            transactions: 0,
            ids: None,
        };
        change(&mut restore);
        script.then(Event::Restored(restore)).broken(check)
    }

    #[test]
    fn a_whole_backup_restores_what_its_peer_held() {
        assert_eq!(restore(back_up(Script::new()), |result| result.transactions = 1), 0);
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
            assert_eq!(restore(script.then(written), |_| {}), broken);
        }
    }

    #[test]
    fn a_backup_owes_neither_a_reported_loss_nor_what_its_peer_may_have_lacked() {
        let accepted = Event::BackupLossAccepted { location: "vault".into() };
        assert_eq!(restore(back_up(Script::new()), |result| result.whole = false), 0);
        assert_eq!(restore(back_up(Script::new()).then(accepted), |_| {}), 0);
        assert_eq!(restore(back_up(Script::new().impair("a", Impairment::Isolated)), |_| {}), 0);
    }
}
