//! The promise "kept": a stored order reaches every member and every consumer of its register, unless it has
//! expired, was erased, became void by force, or was lost with all its holders. Each calm check judges all
//! orders so far.

mod case;
mod delivery;
mod excuses;

use case::OrderCase;
use excuses::{excuse_copy, excuse_delivery, follows_expiry};

use super::facts::{ConsumerFacts, Facts, Gap, Order, Period};
use super::verdict::Verdict;
use crate::journal::Role;

pub(super) fn check(facts: &Facts) -> Verdict {
    let mut verdict = Verdict::new("kept", "copies and deliveries");
    for calm in &facts.calm_checks {
        for peer in facts.peers.values() {
            if peer.was_in_network(calm.period) && !calm.holdings.contains_key(peer.name) {
                let message =
                    format!("{} does not list its transactions, although all mishaps have ended.", peer.name);
                verdict.fail(calm.period.to_ms, &message);
            }
        }
        let mut gaps: Vec<_> = facts.consumers.values().map(|consumer| consumer.gaps.clone()).collect();
        for order in facts.stored_before(calm.period.from_ms) {
            let case = OrderCase::new(facts, calm, order);
            check_copies(&case, &mut verdict);
            for ((name, consumer), gaps) in facts.consumers.iter().zip(&mut gaps) {
                check_delivery(&case, name, consumer, gaps, &mut verdict);
            }
        }
    }
    verdict
}

fn check_copies(case: &OrderCase, verdict: &mut Verdict) {
    for peer in &case.members {
        if case.calm.found(peer.name, case.order) || case.holds_other_attempt(peer) {
            verdict.pass();
        } else if let Some(excuse) = excuse_copy(case, peer) {
            verdict.excuse(excuse);
        } else {
            verdict.fail(
                case.life.to_ms,
                &format!("{} lacks {}. {}", peer.name, case.order, case.describe_holders()),
            );
        }
    }
}

fn check_delivery(
    case: &OrderCase,
    name: &str,
    consumer: &ConsumerFacts,
    gaps: &mut [Gap],
    verdict: &mut Verdict,
) {
    let OrderCase { facts, calm, order, life, .. } = *case;
    if !is_owed(facts, consumer, order, calm.period) {
        return;
    }
    let id = order.id().unwrap_or_default();
    let is_processed =
        consumer.processed_ms.get(&order.submission.order).is_some_and(|at_ms| *at_ms <= life.to_ms);
    let is_parked = consumer.parked_ms.get(id).is_some_and(|at_ms| *at_ms >= calm.period.from_ms);
    if is_processed || is_parked {
        verdict.pass();
    } else if let Some(excuse) = excuse_delivery(case, consumer, gaps) {
        verdict.excuse(excuse);
    } else {
        let holders = case.describe_holders();
        verdict.fail(
            life.to_ms,
            &format!("{name} has neither processed nor parked {order}, and no gap explains that. {holders}"),
        );
    }
}

pub(super) fn count_outstanding(facts: &Facts, orders_before_ms: u64) -> usize {
    let now_ms = facts.entries.last().map_or(0, |entry| entry.at_ms);
    let mut outstanding = 0;
    for order in facts.stored_before(orders_before_ms) {
        let id = order.id().unwrap_or_default();
        for consumer in
            facts.consumers.values().filter(|consumer| is_owed(facts, consumer, order, Period::at(now_ms)))
        {
            let is_settled = consumer.processed_ms.contains_key(&order.submission.order)
                || consumer.parked_ms.contains_key(id)
                || facts.may_be_erased(order, now_ms)
                || consumer.gaps.iter().any(|gap| follows_expiry(facts, gap, order));
            outstanding += usize::from(!is_settled);
        }
    }
    outstanding
}

/// Whether the consumer should get the order. A cursor that names one register moves to a member. A cursor
/// for all registers gets only what its peer holds (docs/guides/failover.md).
fn is_owed(facts: &Facts, consumer: &ConsumerFacts, order: &Order, period: Period) -> bool {
    let needed = if consumer.registers.len() == 1 { 1 } else { consumer.peers.len() };
    let members = facts.serving(consumer).filter(|peer| facts.had_role(peer, order, Role::Member, period));
    consumer.registers.contains(order.register) && members.count() >= needed
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::journal::{Ack, Event, Impairment, Outcome};
    use crate::model::script::{OPEN_REGISTER, REGISTER, Script, set};

    fn gap(length: u64) -> Event {
        Event::Gap { consumer: "billing".into(), length: Some(length) }
    }

    fn listing(peer: &str, erased: &[&str], void: &[&str]) -> Event {
        Event::Holdings {
            peer: peer.into(),
            register: REGISTER.into(),
            ids: set(&[]),
            erased: set(erased),
            void: set(void),
        }
    }

    #[test]
    fn every_member_must_hold_an_order() {
        assert_eq!(Script::new().submit(Ack::Local).calm(&["a", "b", "c"]).broken(check), 0);
        assert_eq!(Script::new().submit(Ack::Local).calm(&["a", "b"]).broken(check), 1);
    }

    #[test]
    fn lost_disks_excuse_an_order_only_if_they_may_have_had_all_its_copies() {
        assert_eq!(Script::new().submit(Ack::Local).lose_disk("a").calm(&[]).broken(check), 0);
        assert_eq!(Script::new().submit(Ack::Local).lose_disk("b").calm(&[]).broken(check), 3);
        assert_eq!(Script::new().submit(Ack::Local).lose_disk("a").calm(&["b"]).broken(check), 2);
        assert_eq!(Script::new().submit(Ack::Peers(1)).lose_disk("a").calm(&[]).broken(check), 3);
        assert_eq!(
            Script::new().submit(Ack::Peers(1)).lose_disk("a").lose_disk("b").calm(&[]).broken(check),
            0
        );
        assert_eq!(
            Script::new().submit(Ack::Local).calm(&["a", "b", "c"]).lose_disk("a").calm(&[]).broken(check),
            3
        );
    }

    #[test]
    fn an_earlier_attempt_stands_for_a_retry_that_is_pending_at_a_removed_writer() {
        let broken = |outcome, holders: &[&str]| {
            let script = Script::new().start_consumer().impair("a", Impairment::Removed);
            let script = script.submit_at(&["a", "b"], Ack::Peers(2), 1, outcome).process("id");
            script.calm_with(holders, vec![listing("a", &[], &["retry"])]).broken(check)
        };
        assert_eq!(broken(Outcome::Pending { id: "retry".into() }, &["b", "c"]), 0);
        assert_eq!(broken(Outcome::Pending { id: "retry".into() }, &["b"]), 1);
        assert_eq!(broken(Outcome::Acknowledged { id: "retry".into() }, &["b", "c"]), 2);
    }

    #[test]
    fn a_cursor_owes_a_forbidden_order_even_if_it_began_without_the_right() {
        let forbid = || Event::Rights { application: "acme".into(), complete: false };
        let read =
            || Event::Processed { consumer: "audit".into(), order: 2, id: "other".into(), published_ms: 0 };
        for (first, second) in [(forbid(), read()), (read(), forbid())] {
            let registers = set(&[REGISTER, "prices"]);
            let peers = set(&["b"]);
            let script =
                Script::new().then(Event::ConsumerStarted { consumer: "audit".into(), registers, peers });
            let script = script.then(first).then(second).submit(Ack::Local);
            assert_eq!(script.calm(&["a", "b", "c"]).broken(check), 1);
        }
    }

    #[test]
    fn read_errors_excuse_nothing() {
        assert_eq!(
            Script::new().submit(Ack::Local).impair("a", Impairment::ReadErrors).calm(&[]).broken(check),
            3
        );
    }

    #[test]
    fn only_a_forced_removal_may_void_a_confirmed_order() {
        let removed = || Script::new().submit(Ack::Peers(1)).impair("a", Impairment::Removed);
        let forced = |reported: &[&str]| {
            removed().then(Event::RemovalForced {
                register: REGISTER.into(),
                writer: "a".into(),
                reported: set(reported),
            })
        };
        let void = || vec![listing("b", &[], &["id"])];
        assert_eq!(removed().calm_with(&["a"], void()).broken(check), 2);
        assert_eq!(forced(&["c"]).calm_with(&["a"], void()).broken(check), 0);
        assert_eq!(forced(&["b"]).calm_with(&["a"], void()).broken(check), 2);
        assert_eq!(forced(&["c"]).calm(&["a"]).broken(check), 2);
    }

    #[test]
    fn a_consumer_must_process_or_park_an_order() {
        let submitted = || Script::new().start_consumer().submit(Ack::Local);
        let all = ["a", "b", "c"];
        let parked = || Event::Parked { consumer: "billing".into(), ids: set(&["id"]) };
        assert_eq!(submitted().process("id").calm(&all).broken(check), 0);
        assert_eq!(submitted().calm_with(&all, vec![parked()]).broken(check), 0);
        assert_eq!(submitted().then(parked()).calm(&all).broken(check), 1);
        assert_eq!(submitted().then(gap(1)).calm(&all).broken(check), 1);
    }

    #[test]
    fn an_order_may_expire_only_at_its_age_and_with_a_gap() {
        let submitted = || {
            let retention = Event::Retention { register: REGISTER.into(), age_ms: Some(60_000) };
            Script::new().then(retention).start_consumer().submit(Ack::Local)
        };
        assert_eq!(submitted().process("id").calm(&[]).broken(check), 3);
        assert_eq!(submitted().wait(60).calm(&[]).broken(check), 1);
        assert_eq!(submitted().then(gap(1)).wait(60).calm(&[]).broken(check), 1);
        assert_eq!(submitted().wait(60).then(gap(0)).calm(&[]).broken(check), 1);
        assert_eq!(submitted().lose_disk("b").wait(60).calm(&[]).broken(check), 1);
        assert_eq!(submitted().wait(60).lose_disk("b").calm(&[]).broken(check), 0);
        assert_eq!(submitted().wait(60).then(gap(1)).calm(&[]).broken(check), 0);
    }

    #[test]
    fn a_restored_disk_loses_only_what_followed_its_copy() {
        for (copied_ms, broken) in [(50_000, 0), (105_000, 3)] {
            let restored = Event::DiskReplaced { peer: "a".into(), copied_ms: Some(copied_ms) };
            assert_eq!(
                Script::new().submit(Ack::Local).wait(10).then(restored).calm(&[]).broken(check),
                broken
            );
        }
    }

    #[test]
    fn a_delivery_and_an_ack_show_who_has_a_copy() {
        let delivered = Script::new().start_consumer().submit(Ack::Local).process("id");
        assert_eq!(delivered.lose_disk("a").calm(&[]).broken(check), 3);
        let at_other_site = Script::new().submit(Ack::OneOf(set(&["c"])));
        assert_eq!(at_other_site.lose_disk("a").lose_disk("b").calm(&[]).broken(check), 3);
    }

    #[test]
    fn a_member_must_list_an_erased_order() {
        let erased = || Script::new().submit(Ack::Local).then(Event::ErasureRequested { ids: set(&["id"]) });
        assert_eq!(erased().calm(&["a", "b"]).broken(check), 1);
        assert_eq!(erased().calm_with(&["a", "b"], vec![listing("c", &["id"], &[])]).broken(check), 0);
    }

    #[test]
    fn only_two_fast_clocks_excuse_an_early_deletion() {
        let fast = Impairment::Clock { ahead_ms: 86_400_000 };
        let retention = || Event::Retention { register: REGISTER.into(), age_ms: Some(60_000) };
        let submitted = || Script::new().then(retention()).submit(Ack::Local).wait(1).impair("b", fast);
        assert_eq!(submitted().calm(&["a", "c"]).broken(check), 1);
        assert_eq!(submitted().impair("c", fast).calm(&["a", "c"]).broken(check), 0);
    }

    #[test]
    fn a_peer_of_another_firm_excuses_no_wrong_time() {
        let fast = Impairment::Clock { ahead_ms: 600_000 };
        let with_bank = || {
            let started = Event::PeerStarted { peer: "bank".into(), firm: "bank".into(), released: false };
            Script::new().then(started).impair("bank", Impairment::Removed).impair("bank", fast)
        };
        let retention = Event::Retention { register: REGISTER.into(), age_ms: Some(60_000) };
        let deleted = with_bank().then(retention).submit(Ack::Local).wait(1).impair("b", fast);
        assert_eq!(deleted.calm(&["a", "c"]).broken(check), 1);
        let misdated = with_bank().impair("a", fast).wait(20).submit(Ack::Local);
        assert_eq!(misdated.show("b", "ClockWrong").calm(&["a"]).broken(check), 2);
    }

    #[test]
    fn an_origin_that_knows_of_its_fast_clock_dates_no_order_in_the_future() {
        let fast = || Script::new().impair("a", Impairment::Clock { ahead_ms: 600_000 }).wait(20);
        let broken =
            |script: Script| script.submit(Ack::Local).show("b", "ClockWrong").calm(&["a"]).broken(check);
        assert_eq!(broken(fast()), 2);
        assert_eq!(broken(fast().impair("a", Impairment::Isolated)), 0);
        assert_eq!(broken(fast().start_release("a")), 0);
    }

    #[test]
    fn a_future_date_must_be_reported_and_no_peer_with_a_correct_clock_may_list_the_order() {
        let submitted =
            || Script::new().impair("a", Impairment::Clock { ahead_ms: 600_000 }).submit(Ack::Local);
        assert_eq!(submitted().show("b", "ClockWrong").calm(&["a"]).broken(check), 0);
        assert_eq!(submitted().calm(&["a"]).broken(check), 2);
        assert_eq!(submitted().show("b", "ClockWrong").calm(&["a", "b"]).broken(check), 1);
    }

    #[test]
    fn a_removed_peer_must_say_that_its_orders_go_nowhere() {
        let submitted =
            || Script::new().using(OPEN_REGISTER).impair("a", Impairment::Removed).submit(Ack::Local);
        assert_eq!(submitted().show("a", "PeerRemoved").calm(&["a", "b"]).broken(check), 0);
        assert_eq!(submitted().calm(&["a", "b"]).broken(check), 2);
    }

    #[test]
    fn a_former_writer_must_report_the_orders_that_it_cannot_pass_on() {
        let stranded = || Script::new().submit(Ack::Local).impair("a", Impairment::Removed);
        assert_eq!(stranded().show("a", "TransactionsNotDelivered").calm(&["a"]).broken(check), 0);
        assert_eq!(stranded().calm(&["a"]).broken(check), 2);
    }

    #[test]
    fn a_backdated_removal_excuses_only_an_order_in_quarantine() {
        let removed = || {
            let script = Script::new().using(OPEN_REGISTER).submit(Ack::Local).wait(20);
            script.impair("b", Impairment::Clock { ahead_ms: -600_000 }).impair("a", Impairment::Removed)
        };
        assert_eq!(removed().show("c", "TransactionsQuarantined").calm(&["a", "b"]).broken(check), 0);
        assert_eq!(removed().calm(&["a", "b"]).broken(check), 2);
    }

    #[test]
    fn a_peer_of_the_latest_release_must_hold_and_deliver_every_order() {
        let submitted = || Script::new().start_release("b").start_consumer().submit(Ack::Local);
        assert_eq!(submitted().process("id").calm(&["a", "c"]).broken(check), 1);
        assert_eq!(submitted().calm(&["a", "b", "c"]).broken(check), 1);
    }

    #[test]
    fn a_cursor_that_has_survived_at_another_peer_must_report_an_expired_order() {
        let expired = || {
            let retention = Event::Retention { register: REGISTER.into(), age_ms: Some(60_000) };
            let registers = set(&[REGISTER]);
            let started =
                Event::ConsumerStarted { consumer: "billing".into(), registers, peers: set(&["b", "c"]) };
            Script::new().then(retention).then(started).submit(Ack::Local).wait(60).lose_disk("b")
        };
        assert_eq!(expired().calm(&[]).broken(check), 1);
        assert_eq!(expired().show("b", "TransactionsMissed").calm(&[]).broken(check), 0);
        assert_eq!(expired().lose_disk("c").calm(&[]).broken(check), 0);
    }
}
