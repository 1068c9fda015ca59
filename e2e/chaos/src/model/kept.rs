//! The promise "kept": a stored order reaches every member and every consumer of its register, unless it has expired, was erased, became
//! void by force, or was lost with all its holders. Each calm check judges all orders so far.

use super::facts::{
    CLOCK_TOLERANCE_MS, CalmCheck, ConsumerFacts, Facts, Gap, Listed, NOTICE_MS, Order, PeerFacts, Period,
};
use super::verdict::{Excuse, RELEASED, Verdict};
use crate::journal::{Ack, Role};

/// The date of a removal may be rounded down to a second.
const REMOVAL_PRECISION_MS: u64 = 1_000;

pub(super) fn check(facts: &Facts) -> Verdict {
    let mut verdict = Verdict::new("kept", "copies and deliveries");
    for calm in &facts.calm_checks {
        for peer in facts.peers.values() {
            if peer.was_in_network(calm.period)
                && !peer.ran_release(calm.period)
                && !calm.holdings.contains_key(peer.name)
            {
                let message =
                    format!("{} does not list its transactions, although all mishaps have ended.", peer.name);
                verdict.fail(calm.period.to_ms, &message);
            }
        }
        let mut gaps: Vec<_> = facts.consumers.values().map(|consumer| consumer.gaps.clone()).collect();
        for order in facts.stored_before(calm.period.from_ms) {
            let members = facts.peers.values().filter(|peer| {
                calm.holdings.contains_key(peer.name)
                    && facts.had_role(peer, order, Role::Member, calm.period)
            });
            let case = OrderCheck {
                facts,
                calm,
                order,
                life: order.life_until(calm.period.to_ms),
                members: members.collect(),
            };
            case.check_copies(&mut verdict);
            for ((name, consumer), gaps) in facts.consumers.iter().zip(&mut gaps) {
                case.check_delivery(name, consumer, gaps, &mut verdict);
            }
        }
    }
    verdict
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

/// Whether the consumer should get the order. A cursor that names one register moves to a member. A cursor for all registers gets only
/// what its peer holds (docs/guides/failover.md).
fn is_owed(facts: &Facts, consumer: &ConsumerFacts, order: &Order, period: Period) -> bool {
    let needed = if consumer.registers.len() == 1 { 1 } else { consumer.peers.len() };
    let members = facts.serving(consumer).filter(|peer| facts.had_role(peer, order, Role::Member, period));
    consumer.registers.contains(order.register) && members.count() >= needed
}

fn follows_expiry(facts: &Facts, gap: &Gap, order: &Order) -> bool {
    gap.at_ms >= order.call.from_ms && facts.may_have_expired(order, gap.at_ms)
}

/// One order at one calm check.
struct OrderCheck<'a> {
    facts: &'a Facts<'a>,
    calm: &'a CalmCheck<'a>,
    order: &'a Order<'a>,
    /// From the submission to the end of the check.
    life: Period,
    /// The surveyed peers that should hold the order.
    members: Vec<&'a PeerFacts<'a>>,
}

impl OrderCheck<'_> {
    fn check_copies(&self, verdict: &mut Verdict) {
        for peer in &self.members {
            if self.calm.found(peer.name, self.order) || self.holds_other_attempt(peer) {
                verdict.pass();
            } else if self.facts.may_have_expired(self.order, self.life.to_ms) {
                verdict.excuse("expired");
            } else if self.is_erased_at(peer) {
                verdict.excuse("erased");
            } else if peer.ran_release(self.calm.period) {
                verdict.excuse(RELEASED);
            } else if let Some(excuse) = self.excuse_absence() {
                verdict.excuse(excuse);
            } else {
                verdict.fail(
                    self.life.to_ms,
                    &format!("{} lacks {}. {}", peer.name, self.order, self.describe_holders()),
                );
            }
        }
    }

    /// Whether the order's last attempt stayed pending at a removed writer, and the peer holds the transaction of another attempt.
    fn holds_other_attempt(&self, peer: &PeerFacts) -> bool {
        let Self { facts, calm, order, life, .. } = *self;
        let is_stranded_at = |origin: &PeerFacts| {
            self.is_former_writer(origin, life) && calm.listed(origin.name, order).is_some()
        };
        let mut attempts = facts.processed_ids.get(&order.submission.order).into_iter().flatten();
        !order.is_acknowledged()
            && facts.origins(order).any(is_stranded_at)
            && !self.members.iter().any(|member| calm.found(member.name, order))
            && attempts.any(|id| calm.listed_id(peer.name, order.register, id) == Some(Listed::WithBody))
    }

    fn check_delivery(&self, name: &str, consumer: &ConsumerFacts, gaps: &mut [Gap], verdict: &mut Verdict) {
        let Self { facts, calm, order, life, .. } = *self;
        if !is_owed(facts, consumer, order, calm.period) {
            return;
        }
        let id = order.id().unwrap_or_default();
        let is_processed =
            consumer.processed_ms.get(&order.submission.order).is_some_and(|at_ms| *at_ms <= life.to_ms);
        let is_parked = consumer.parked_ms.get(id).is_some_and(|at_ms| *at_ms >= calm.period.from_ms);
        if is_processed || is_parked {
            verdict.pass();
            return;
        }
        if let Some(excuse) = self.excuse_delivery(consumer, gaps) {
            verdict.excuse(excuse);
        } else {
            let holders = self.describe_holders();
            verdict.fail(
                life.to_ms,
                &format!(
                    "{name} has neither processed nor parked {order}, and no gap explains that. {holders}"
                ),
            );
        }
    }

    fn excuse_delivery(&self, consumer: &ConsumerFacts, gaps: &mut [Gap]) -> Option<Excuse> {
        let Self { facts, order, life, .. } = *self;
        let has_expired = facts.may_have_expired(order, life.to_ms);
        // Retention and lost disks also remove the marks of an erasure.
        let is_erased = facts.may_be_erased(order, life.to_ms)
            && (has_expired
                || facts.network(order.firm).any(|peer| self.is_erased_at(peer) || peer.lost_data(life)));
        if is_erased {
            Some("erased")
        } else if has_expired && consumer.parked_ms.contains_key(order.id()?) {
            Some("expired while parked")
        } else if facts.serving(consumer).any(|peer| peer.ran_release(life)) {
            Some(RELEASED)
        } else if let Some(excuse) = self.excuse_absence() {
            Some(excuse)
        } else if has_expired && facts.serving(consumer).any(|peer| self.may_have_missed(peer)) {
            Some("expired before the consumer's peer could fetch it")
        } else if self
            .cursor_starts_ms(consumer)
            .into_iter()
            .any(|at_ms| self.precedes_first_right(consumer, at_ms))
        {
            Some("its cursor began without the right to read it")
        } else {
            self.place_in_gap(consumer, gaps)
        }
    }

    /// When the cursor was new: at first, and whenever all its keepers had lost their stores (docs/guides/failover.md).
    fn cursor_starts_ms(&self, consumer: &ConsumerFacts) -> Vec<u64> {
        let keepers = || self.facts.serving(consumer);
        let are_all_empty =
            |at_ms| keepers().all(|peer| peer.periods_without_store().any(|empty| empty.contains(at_ms)));
        let starts_ms = keepers().flat_map(PeerFacts::periods_without_store).map(|empty| empty.to_ms);
        starts_ms.filter(|&at_ms| at_ms <= self.life.to_ms && are_all_empty(at_ms)).chain([0]).collect()
    }

    /// Whether a cursor for all registers began with restricted rights, and the order is older than its first delivery from the order's
    /// register. A cursor holds back only what an earlier filter has selected (docs/internals/failover.md).
    fn precedes_first_right(&self, consumer: &ConsumerFacts, start_ms: u64) -> bool {
        let Self { facts, order, .. } = *self;
        let follows_start = |at_ms: &&u64| **at_ms >= start_ms;
        let Some(&began_ms) = consumer.processed_ms.values().filter(follows_start).min() else {
            return false;
        };
        let is_restricted =
            |at_ms| facts.restricted.during(Period::at(at_ms)).any(|account| account == order.firm);
        let of_register = facts.orders.values().filter(|other| other.register == order.register);
        let first_ms = of_register
            .filter_map(|other| consumer.processed_ms.get(&other.submission.order))
            .filter(follows_start)
            .min();
        consumer.registers.len() > 1
            && is_restricted(began_ms)
            && first_ms.map_or_else(
                || is_restricted(order.call.from_ms.max(began_ms)),
                |at_ms| order.call.from_ms < *at_ms,
            )
    }

    /// Uses up a position of the first gap that can stand for the order.
    fn place_in_gap(&self, consumer: &ConsumerFacts, gaps: &mut [Gap]) -> Option<Excuse> {
        let Self { facts, order, life, .. } = *self;
        for gap in gaps.iter_mut().filter(|gap| life.contains(gap.at_ms) && gap.length != Some(0)) {
            // A gap may include what was held back for a lack of rights (docs/guides/subscribe.md).
            let mut restricted = facts.restricted.during(order.life_until(gap.at_ms).with_lead(NOTICE_MS));
            let was_held_back =
                consumer.registers.len() > 1 && restricted.any(|account| account == order.firm);
            let has_expired = follows_expiry(facts, gap, order);
            if has_expired || was_held_back {
                gap.length = gap.length.map(|length| length - 1);
                return Some(if has_expired {
                    "expired, and reported as a gap"
                } else {
                    "held back, and then in a gap"
                });
            }
        }
        None
    }

    /// Whether the order may have expired while the peer lacked it. A peer can report a gap only for what it has held. After a loss, it
    /// must fetch the order again if its network is healthy for the second half of the retention.
    fn may_have_missed(&self, peer: &PeerFacts) -> bool {
        let Self { facts, calm, order, life, .. } = *self;
        let Some(retention_ms) = facts.retention_ms(order, life.to_ms) else { return false };
        let last_chance = Period::at(life.from_ms + retention_ms - 1).with_lead(retention_ms / 2);
        let could_fetch = !facts.may_have_expired(order, last_chance.to_ms)
            && !facts.stalled(last_chance)
            && facts.network(order.firm).all(|other| other.was_healthy(last_chance))
            && !self.may_have_lost_copy(peer, life.to_ms, Period::new(last_chance.from_ms, life.to_ms));
        let had_loss = self.may_have_lost_copy(peer, life.to_ms, life) || peer.started_empty(life);
        !calm.found(peer.name, order) && (peer.reported_miss(life) || (had_loss && !could_fetch))
    }

    /// Members keep the header of an erased transaction, and new members receive it (docs/guides/erasure.md).
    fn is_erased_at(&self, peer: &PeerFacts) -> bool {
        self.calm.listed(peer.name, self.order) == Some(Listed::Erased)
            && self.facts.may_be_erased(self.order, self.life.to_ms)
    }

    /// Why the order may be missing at any peer, apart from its expiry and its erasure.
    fn excuse_absence(&self) -> Option<Excuse> {
        let Self { facts, calm, order, life, .. } = *self;
        let has_plausible_date = self.members.iter().any(|peer| {
            // A restore also brings back transactions from the future (docs/operating/backup.md).
            let was_restored = peer.restores_ms.iter().any(|at_ms| life.contains(*at_ms));
            calm.found(peer.name, order)
                && !was_restored
                && peer.clock_ahead_ms(life) == 0
                && !peer.ran_release(life)
        });
        for origin in facts.origins(order) {
            let latest_date_ms = order.call.to_ms + origin.clock_ahead_ms(order.call);
            if !has_plausible_date && latest_date_ms + NOTICE_MS > calm.period.from_ms + CLOCK_TOLERANCE_MS {
                return Some("dated in the future");
            }
            if facts.is_private(order) || origin.was_in_network(calm.period) {
                continue;
            }
            let dated_ms = latest_date_ms + REMOVAL_PRECISION_MS;
            if !origin.was_in_network(order.life_until(dated_ms)) {
                return Some("dated after its origin's removal");
            }
            // An issuer cannot always tell that its clock is behind (docs/internals/clocks.md).
            let is_backdated = |at_ms: u64| {
                let command = Period::new(at_ms, at_ms + NOTICE_MS);
                let mut issuers = facts.network(order.firm).filter(|peer| peer.name != origin.name);
                issuers.any(|peer| at_ms <= dated_ms + peer.clock_behind_ms(command))
            };
            if origin.removals_ms.iter().any(|at_ms| life.contains(*at_ms) && is_backdated(*at_ms)) {
                return Some("a slow clock may have backdated its origin's removal");
            }
        }
        let has_source = self.members.iter().any(|peer| {
            (calm.found(peer.name, order) || self.is_erased_at(peer))
                && !self.is_former_writer(peer, calm.period)
        });
        if has_source { None } else { self.excuse_loss() }
    }

    /// Why no member may have a copy left that it can pass on.
    fn excuse_loss(&self) -> Option<Excuse> {
        let Self { facts, order, life, .. } = *self;
        let origin_was_removed = facts.origins(order).any(|peer| self.is_former_writer(peer, life));
        let is_witness = |peer| self.first_seen_ms(peer).is_some_and(|at_ms| !self.is_copy_gone(peer, at_ms));
        // The answer says how many peers held the order by then.
        let answered_ms = order.call.to_ms;
        let gone: Vec<&PeerFacts> = facts
            .peers
            .values()
            .filter(|peer| {
                peer.had_started(answered_ms)
                    && facts.may_hold(peer, order, answered_ms)
                    && self.is_copy_gone(peer, answered_ms)
            })
            .collect();
        let are_further_copies_gone = !order.is_acknowledged()
            || match &order.submission.ack {
                Ack::OneOf(peers) => gone.iter().any(|peer| peers.contains(peer.name)),
                Ack::Local | Ack::Peers(_) => gone.len() > order.further_copies(),
            };
        if facts.peers.values().any(is_witness) {
            None
        } else if are_further_copies_gone
            && gone.iter().any(|peer| order.submission.peers.contains(peer.name))
        {
            let is_void = facts.peers.values().any(|peer| self.is_void_at(peer));
            Some(if is_void { "void by force" } else { "lost with all its holders" })
        } else if origin_was_removed && self.members.iter().any(|peer| peer.ran_release(life)) {
            Some(RELEASED)
        } else {
            None
        }
    }

    /// When a calm check first found the order at the peer, or a consumer got it from there.
    fn first_seen_ms(&self, peer: &PeerFacts) -> Option<u64> {
        let Self { facts, order, life, .. } = *self;
        let checks = facts.calm_checks.iter().filter(|check| check.found(peer.name, order));
        let consumers = facts.consumers.values().filter(|consumer| consumer.peers.iter().eq([&peer.name]));
        let deliveries_ms =
            consumers.filter_map(|consumer| consumer.processed_ms.get(&order.submission.order).copied());
        checks.map(|check| check.period.to_ms).chain(deliveries_ms).filter(|at_ms| *at_ms < life.to_ms).min()
    }

    /// Whether the peer may be unable to pass on a copy that it had stored by this time.
    fn is_copy_gone(&self, peer: &PeerFacts, stored_ms: u64) -> bool {
        self.may_have_lost_copy(peer, stored_ms, self.life)
            || self.is_former_writer(peer, self.life)
            || self.is_void_at(peer)
    }

    /// Whether the peer could hold the order, but in the period has lost what it had stored by `stored_ms`, or was not always a member.
    fn may_have_lost_copy(&self, peer: &PeerFacts, stored_ms: u64, period: Period) -> bool {
        let Self { facts, order, .. } = *self;
        facts.may_hold(peer, order, period.to_ms)
            && (peer.lost_write(stored_ms, period) || !facts.had_role(peer, order, Role::Member, period))
    }

    /// Force voids only the copies of members that have not reported, and those members list them (docs/operating/register-removal.md).
    fn is_void_at(&self, peer: &PeerFacts) -> bool {
        let Self { facts, calm, order, life, .. } = *self;
        facts.was_passed_over(peer, order, life.to_ms)
            && (calm.listed(peer.name, order) == Some(Listed::Void) || peer.ran_release(calm.period))
    }

    /// A removed writer cannot pass on its own transactions, so its copy does not count (docs/operating/register-removal.md).
    fn is_former_writer(&self, peer: &PeerFacts, period: Period) -> bool {
        self.order.submission.peers.contains(peer.name)
            && !self.facts.had_role(peer, self.order, Role::Writer, period)
    }

    fn describe_holders(&self) -> String {
        let holders: Vec<&str> =
            self.calm.holdings.keys().copied().filter(|peer| self.calm.found(peer, self.order)).collect();
        if holders.is_empty() {
            "No peer lists it.".to_owned()
        } else {
            format!("It is listed at {}.", holders.join(", "))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::journal::{Event, Impairment, Outcome};
    use crate::model::script::{REGISTER, Script, set};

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
    fn a_cursor_owes_a_forbidden_order_only_if_it_has_had_the_right() {
        let forbid = || Event::Rights { application: "acme".into(), complete: false };
        let read =
            || Event::Processed { consumer: "audit".into(), order: 2, id: "other".into(), published_ms: 0 };
        for (first, second, broken) in [(forbid(), read(), 0), (read(), forbid(), 1)] {
            let (registers, peers) = (set(&[REGISTER, "prices"]), set(&["b"]));
            let script =
                Script::new().then(Event::ConsumerStarted { consumer: "audit".into(), registers, peers });
            let script = script.then(first).then(second).submit(Ack::Local);
            assert_eq!(script.calm(&["a", "b", "c"]).broken(check), broken);
        }
    }

    #[test]
    fn a_cursor_forgets_its_earlier_right_only_with_the_disks_of_all_keepers() {
        let read =
            |order| Event::Processed { consumer: "audit".into(), order, id: "other".into(), published_ms: 0 };
        let start =
            |peer: &str| Event::PeerStarted { peer: peer.into(), firm: "acme".into(), released: false };
        let lose_c = || Event::DiskReplaced { peer: "c".into(), copied_ms: None };
        for (first, second, broken) in [(lose_c(), start("b"), 0), (start("b"), lose_c(), 1)] {
            let (registers, peers) = (set(&[REGISTER, "prices"]), set(&["b", "c"]));
            let script = Script::new()
                .then(Event::ConsumerStarted { consumer: "audit".into(), registers, peers })
                .then(read(2))
                .then(Event::Rights { application: "acme".into(), complete: false });
            let script = script.lose_disk("b").then(first).then(second).then(start("c")).then(read(3));
            assert_eq!(script.submit(Ack::Local).calm(&["a", "b", "c"]).broken(check), broken);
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
    fn an_order_is_not_from_the_future_if_a_peer_with_a_correct_clock_lists_it() {
        let submitted =
            || Script::new().impair("a", Impairment::Clock { ahead_ms: 600_000 }).submit(Ack::Local);
        assert_eq!(submitted().calm(&["a"]).broken(check), 0);
        assert_eq!(submitted().calm(&["a", "b"]).broken(check), 1);
    }
}
