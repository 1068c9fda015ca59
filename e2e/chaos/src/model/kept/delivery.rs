//! When the age of an order is no excuse. An origin must keep its order beyond the retention until a peer
//! that is meant to keep it has a copy (docs/operating/status.md#undelivered-transactions).

use super::case::OrderCase;
use crate::journal::Impairment;
use crate::model::facts::{NOTICE_MS, PeerFacts, Period, RECONNECT_MS};

/// The peers behind one line recover within this time of each other (guess).
const RECOVERY_SPREAD_MS: u64 = 1_000;

/// Whether the member keeps the order for ever, and every origin had to wait for that member.
pub(super) fn is_owed_to_archive(case: &OrderCase, member: &PeerFacts) -> bool {
    let OrderCase { facts, order, life, .. } = *case;
    facts.is_archived_by(member, order)
        && !member.lost_data(life)
        // A ban ends the wait.
        && facts.network(order.firm).all(|peer| !peer.had(Impairment::Banned, life))
        && facts.origins(order).all(|origin| could_wait(origin, life))
}

/// Whether the order has outlasted its retention behind a cut, and all peers were healthy afterwards. Its
/// origin has then given it a new date, and no peer can have missed it.
pub(super) fn is_owed_after_cut(case: &OrderCase) -> bool {
    let OrderCase { facts, order, life, .. } = *case;
    let Some(retention_ms) = facts.retention_ms(order, life.to_ms) else { return false };
    let ageing =
        Period::new(order.call.from_ms, order.call.to_ms + retention_ms + NOTICE_MS).with_lead(NOTICE_MS);
    let has_outlasted = |origin: &PeerFacts, cut: Impairment| {
        let Some(end_ms) = origin.impairments.find_end(cut, ageing).filter(|end_ms| *end_ms < life.to_ms)
        else {
            return false;
        };
        let recovery = Period::new(end_ms + RECOVERY_SPREAD_MS, end_ms + RECONNECT_MS + NOTICE_MS);
        // After a restart during the cut, the order may get its new date too early.
        let was_only_cut = |peer: &PeerFacts| {
            peer.impairments.during(Period::new(ageing.from_ms, recovery.from_ms)).all(|had| had == cut)
        };
        recovery.to_ms <= life.to_ms
            && !facts.stalled(recovery)
            && facts.network(order.firm).all(|peer| was_only_cut(peer) && peer.was_healthy(recovery))
    };
    !facts.is_private(order)
        && !facts.week_passed(life)
        && facts.restricted.during(life).next().is_none()
        && facts.network(order.firm).all(|peer| !peer.lost_data(life))
        && facts.origins(order).all(|origin| {
            could_wait(origin, life)
                && (has_outlasted(origin, Impairment::Isolated)
                    || has_outlasted(origin, Impairment::LineDown))
        })
}

/// Whether an origin was able to wait for the other peers. It forgets them when it loses its disk.
fn could_wait(origin: &PeerFacts, life: Period) -> bool {
    origin.was_in_network(life) && !origin.lost_data(Period::new(0, life.to_ms))
}

#[cfg(test)]
mod tests {
    use crate::journal::{Ack, Event, Impairment, Problem};
    use crate::model::kept::check;
    use crate::model::script::{OPEN_REGISTER, Script, set};

    fn with_retention() -> Script {
        let retention = Event::Retention { register: OPEN_REGISTER.into(), age_ms: Some(60_000) };
        Script::new().using(OPEN_REGISTER).then(retention)
    }

    #[test]
    fn an_archive_must_hold_an_order_of_any_age_unless_its_origin_could_not_wait() {
        let expired =
            || with_retention().then(Event::Archive { peer: "b".into() }).submit(Ack::Local).wait(200);
        assert_eq!(expired().calm(&["b"]).broken(check), 0);
        assert_eq!(expired().calm(&[]).broken(check), 1);
        assert_eq!(expired().lose_disk("a").calm(&[]).broken(check), 0);
        assert_eq!(expired().impair("b", Impairment::Banned).calm(&[]).broken(check), 0);
    }

    #[test]
    fn no_consumer_may_miss_an_order_that_has_outlasted_its_retention_behind_a_cut() {
        let broken = |cut_seconds: u64, quiet_seconds: u64| {
            let consumer = Event::ConsumerStarted {
                consumer: "billing".into(),
                registers: set(&[OPEN_REGISTER]),
                peers: set(&["b"]),
            };
            let missed =
                Problem { code: "TransactionsMissed".into(), subject: "b".into(), text: String::new() };
            let script = with_retention().then(consumer).impair("a", Impairment::LineDown).wait(20);
            let script = script.submit(Ack::Local).wait(cut_seconds);
            let script = script.then(Event::Recovered { peer: "a".into(), impairment: Impairment::LineDown });
            let script =
                script.then(Event::Problems { peer: "b".into(), began_ms: 0, problems: vec![missed] });
            script.wait(quiet_seconds).calm(&[]).broken(check)
        };
        assert_eq!(broken(100, 100), 1);
        assert_eq!(broken(50, 100), 0, "it may have expired just after its delivery");
        assert_eq!(broken(100, 20), 0, "the peers had no time to reconnect");
    }
}
