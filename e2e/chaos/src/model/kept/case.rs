//! What the journal says about the copies of one order at one calm check.

use crate::journal::Role;
use crate::model::facts::{CalmCheck, Facts, Listed, Order, PeerFacts, Period};

/// One order at one calm check.
pub(super) struct OrderCase<'a> {
    pub(super) facts: &'a Facts<'a>,
    pub(super) calm: &'a CalmCheck<'a>,
    pub(super) order: &'a Order<'a>,
    /// From the submission to the end of the check.
    pub(super) life: Period,
    /// The surveyed peers that should hold the order.
    pub(super) members: Vec<&'a PeerFacts<'a>>,
}

impl<'a> OrderCase<'a> {
    pub(super) fn new(facts: &'a Facts<'a>, calm: &'a CalmCheck<'a>, order: &'a Order<'a>) -> Self {
        let members = facts.peers.values().filter(|peer| {
            calm.holdings.contains_key(peer.name) && facts.had_role(peer, order, Role::Member, calm.period)
        });
        Self { facts, calm, order, life: order.life_until(calm.period.to_ms), members: members.collect() }
    }

    /// Whether the order's last attempt stayed pending at a removed writer, and the peer holds the
    /// transaction of another attempt.
    pub(super) fn holds_other_attempt(&self, peer: &PeerFacts) -> bool {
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

    /// Members keep the header of an erased transaction, and new members receive it
    /// (docs/guides/private-registers.md).
    pub(super) fn is_erased_at(&self, peer: &PeerFacts) -> bool {
        self.calm.listed(peer.name, self.order) == Some(Listed::Erased)
            && self.facts.may_be_erased(self.order, self.life.to_ms)
    }

    /// When a calm check first found the order at the peer, or a consumer got it from there.
    pub(super) fn first_seen_ms(&self, peer: &PeerFacts) -> Option<u64> {
        let Self { facts, order, life, .. } = *self;
        let checks = facts.calm_checks.iter().filter(|check| check.found(peer.name, order));
        let consumers = facts.consumers.values().filter(|consumer| consumer.peers.iter().eq([&peer.name]));
        let deliveries_ms =
            consumers.filter_map(|consumer| consumer.processed_ms.get(&order.submission.order).copied());
        checks.map(|check| check.period.to_ms).chain(deliveries_ms).filter(|at_ms| *at_ms < life.to_ms).min()
    }

    /// Whether the peer may be unable to pass on a copy that it had stored by this time.
    pub(super) fn is_copy_gone(&self, peer: &PeerFacts, stored_ms: u64) -> bool {
        self.may_have_lost_copy(peer, stored_ms, self.life)
            || self.is_former_writer(peer, self.life)
            || self.is_void_at(peer)
    }

    /// Whether the peer could hold the order, but in the period has lost what it had stored by `stored_ms`,
    /// or was not always a member.
    pub(super) fn may_have_lost_copy(&self, peer: &PeerFacts, stored_ms: u64, period: Period) -> bool {
        let Self { facts, order, .. } = *self;
        facts.may_hold(peer, order, period.to_ms)
            && (peer.lost_write(stored_ms, period) || !facts.had_role(peer, order, Role::Member, period))
    }

    /// Force voids only the copies of members that have not reported, and those members list them
    /// (docs/runbooks.md#a-member-never-returns).
    pub(super) fn is_void_at(&self, peer: &PeerFacts) -> bool {
        let Self { facts, calm, order, life, .. } = *self;
        facts.was_passed_over(peer, order, life.to_ms) && calm.listed(peer.name, order) == Some(Listed::Void)
    }

    /// A removed writer cannot pass on its own transactions, so its copy does not count
    /// (docs/runbooks.md#transactions-of-a-removed-writer-are-missing).
    pub(super) fn is_former_writer(&self, peer: &PeerFacts, period: Period) -> bool {
        self.order.submission.peers.contains(peer.name)
            && !self.facts.had_role(peer, self.order, Role::Writer, period)
    }

    /// Says in a sentence which peers list the order.
    pub(super) fn describe_holders(&self) -> String {
        let holders: Vec<&str> =
            self.calm.holdings.keys().copied().filter(|peer| self.calm.found(peer, self.order)).collect();
        if holders.is_empty() {
            "No peer lists it.".to_owned()
        } else {
            format!("It is listed at {}.", holders.join(", "))
        }
    }
}
