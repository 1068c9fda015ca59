//! The promise "once": a consumer with a database processes no transaction twice, and drops a retry that has
//! overtaken its transaction.

use std::collections::BTreeMap;

use super::facts::{Facts, NOTICE_MS, Order};
use super::verdict::{Excuse, RELEASED, Verdict};
use crate::cast::IDEMPOTENCY_KEYS;
use crate::journal::{Entry, Event};

/// Two transactions with one key are one submission if they were submitted less than this apart
/// (docs/guides/failover.md).
const DUPLICATE_WINDOW_MS: u64 = IDEMPOTENCY_KEYS.as_millis() as u64 / 2;

pub(super) fn check(facts: &Facts) -> Verdict {
    let mut verdict = Verdict::new("once", "processed orders");
    // The ids of the transactions, by consumer and order.
    let mut processed: BTreeMap<(&str, u64), Vec<&str>> = BTreeMap::new();
    for Entry { at_ms, event } in facts.entries {
        let Event::Processed { consumer, order: number, id, .. } = event else { continue };
        let earlier = processed.entry((consumer.as_str(), *number)).or_default();
        if earlier.is_empty() {
            verdict.pass();
        } else if earlier.contains(&id.as_str()) {
            verdict.fail(
                *at_ms,
                &format!("{consumer} has processed transaction {id:.12} of order {number} twice."),
            );
        } else if let Some(excuse) =
            facts.orders.get(number).and_then(|order| excuse_retry(facts, order, consumer, *at_ms))
        {
            verdict.excuse(excuse);
        } else {
            verdict.fail(
                *at_ms,
                &format!("{consumer} has processed order {number} again, as transaction {id:.12}."),
            );
        }
        earlier.push(id.as_str());
    }
    verdict
}

fn excuse_retry(facts: &Facts, order: &Order, consumer: &str, at_ms: u64) -> Option<Excuse> {
    let consumer = facts.consumers.get(consumer)?;
    let stored_ms = *consumer.processed_ms.get(&order.submission.order)?;
    // The keys of the local API stay at their peer, and consumers do not see them.
    let is_local = order.submission.peers.len() == 1;
    let call = order.call.with_lead(NOTICE_MS);
    let clock_jumped = facts
        .origins(order)
        .filter(|peer| peer.clock_jumped(call))
        .any(|peer| peer.clock_ahead_ms(call) + peer.clock_behind_ms(call) >= DUPLICATE_WINDOW_MS);
    if order.call.length_ms() >= DUPLICATE_WINDOW_MS {
        Some("retried after the duplicate window")
    } else if is_local && (facts.week_passed(order.call) || clock_jumped) {
        Some("a jump of the clock made its key at the local API expire")
    } else if facts.serving(consumer).any(|peer| peer.ran_release(order.life_until(at_ms)))
        || (!is_local && facts.origins(order).any(|peer| peer.ran_release(order.call)))
    {
        Some(RELEASED)
    } else if is_local && facts.origins(order).any(|peer| peer.lost_write(stored_ms, order.call)) {
        Some("its idempotency key was lost with a disk")
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::journal::{Ack, Impairment};
    use crate::model::script::{Script, acknowledged};

    #[test]
    fn nothing_excuses_processing_a_transaction_twice() {
        assert_eq!(Script::new().submit(Ack::Local).process("id").broken(check), 0);
        assert_eq!(
            Script::new().submit(Ack::Local).process("id").lose_disk("a").process("id").broken(check),
            1
        );
    }

    #[test]
    fn a_retry_may_be_processed_only_after_the_duplicate_window() {
        for (seconds, broken) in [(1, 1), (IDEMPOTENCY_KEYS.as_secs(), 0)] {
            let script = Script::new().submit_at(&["a", "b"], Ack::Local, seconds, acknowledged());
            assert_eq!(script.process("id").wait(seconds).process("retry").broken(check), broken);
        }
    }

    #[test]
    fn a_clock_that_stays_wrong_excuses_no_retry() {
        let script = Script::new().impair("a", Impairment::Clock { ahead_ms: 600_000 }).wait(20);
        assert_eq!(script.submit(Ack::Local).process("id").process("retry").broken(check), 1);
    }

    #[test]
    fn a_wrong_clock_excuses_no_retry_at_another_peer() {
        for (peers, broken) in [(&["a", "b"][..], 1), (&["a"][..], 0)] {
            let script = Script::new().wait(20).impair("a", Impairment::Clock { ahead_ms: 600_000 });
            let script = script.submit_at(peers, Ack::Local, 1, acknowledged());
            assert_eq!(script.process("id").process("retry").broken(check), broken);
        }
    }
}
