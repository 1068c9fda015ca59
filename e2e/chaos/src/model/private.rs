//! The promise "private": nothing of a private order is at a peer that never was a member, or that was known
//! to be removed before the order was submitted. No body is at a peer that has confirmed its erasure, or in
//! that peer's backup. An order counts as private even if its register's name was mistyped.

use std::collections::{BTreeMap, BTreeSet};

use super::facts::{Facts, Order, PeerFacts, Period, RECONNECT_MS};
use super::verdict::{Excuse, RELEASED, Verdict};
use crate::journal::{Entry, Event, Role};

/// A member starts to rewrite its files within a minute of an erasure (docs/guides/private-registers.md).
const REWRITE_MS: u64 = 60_000;

/// When each peer last confirmed the erasure of one transaction.
type Confirmations<'a> = BTreeMap<&'a str, u64>;

/// A search for markers in one place.
struct Search<'a> {
    peer: &'a str,
    place: String,
    period: Period,
    found: &'a BTreeSet<u64>,
}

pub(super) fn check(facts: &Facts) -> Verdict {
    let mut verdict = Verdict::new("private", "searches for a forbidden order");
    let mut erasures: BTreeMap<&str, Confirmations> = BTreeMap::new();
    let mut calm_checks = facts.calm_checks.iter();
    for Entry { at_ms, event } in facts.entries {
        match event {
            Event::ErasureConfirmed { ids, peers } => {
                for id in ids {
                    for peer in peers {
                        erasures.entry(id.as_str()).or_default().insert(peer.as_str(), *at_ms);
                    }
                }
            }
            Event::Markers { peer, place, began_ms, orders } => {
                let period = Period::new(*began_ms, *at_ms);
                let search = Search { peer, place: format!("its {place}"), period, found: orders };
                check_search(facts, &erasures, &search, &mut verdict);
            }
            Event::BackupMarkers { location, peer, began_ms, orders } => {
                let period = Period::new(*began_ms, *at_ms);
                let search = Search { peer, place: format!("the backup {location}"), period, found: orders };
                check_search(facts, &erasures, &search, &mut verdict);
            }
            Event::CalmEnded => {
                let Some(calm) = calm_checks.next() else { continue };
                for &peer in calm.holdings.keys() {
                    let listed = facts.orders.values().filter(|order| calm.found(peer, order));
                    let found: BTreeSet<u64> = listed.map(|order| order.submission.order).collect();
                    let search =
                        Search { peer, place: "its listing".to_owned(), period: calm.survey, found: &found };
                    check_search(facts, &erasures, &search, &mut verdict);
                }
            }
            _ => {}
        }
    }
    verdict
}

fn check_search(
    facts: &Facts,
    erasures: &BTreeMap<&str, Confirmations>,
    search: &Search,
    verdict: &mut Verdict,
) {
    let Search { peer: name, place, period, found } = search;
    let Some(peer) = facts.peers.get(*name) else { return };
    check_misaddressed(facts, peer, search, verdict);
    for order in
        facts.orders.values().filter(|order| facts.is_private(order) && order.call.from_ms < period.to_ms)
    {
        let confirmations = order.id().and_then(|id| erasures.get(id));
        let confirmations =
            confirmations.filter(|peers| peers.get(*name).is_some_and(|at_ms| *at_ms <= period.from_ms));
        let is_found = found.contains(&order.submission.order);
        if confirmations.is_none() && facts.may_hold(peer, order, period.to_ms) {
            if !peer.was_excluded(order.register, order.life_until(period.to_ms)) {
                continue;
            }
            // A removed peer that has not learnt of its removal still accepts submissions.
            if order.submission.peers.contains(*name) {
                if is_found {
                    verdict.excuse("submitted at the removed peer");
                }
                continue;
            }
        }
        if !is_found {
            verdict.pass();
        } else if let Some(confirmations) = confirmations {
            match excuse_erased_body(facts, peer, order, confirmations, *period) {
                Some(excuse) => verdict.excuse(excuse),
                None => verdict.fail(
                    period.to_ms,
                    &format!("{name} has confirmed the erasure of {order}, but has it in {place}."),
                ),
            }
        } else {
            verdict.fail(period.to_ms, &format!("{name} is not a member, but has {order} in {place}."));
        }
    }
}

fn check_misaddressed(facts: &Facts, peer: &PeerFacts, search: &Search, verdict: &mut Verdict) {
    let Search { peer: name, place, period, found } = search;
    for (order, register) in &facts.misaddressed {
        if peer.was_admitted(register, period.to_ms) {
            continue;
        }
        if found.contains(order) {
            let message = format!(
                "{name} is not a member of {register}, but has the misaddressed order {order} in {place}."
            );
            verdict.fail(period.to_ms, &message);
        } else {
            verdict.pass();
        }
    }
}

fn excuse_erased_body(
    facts: &Facts,
    peer: &PeerFacts,
    order: &Order,
    confirmations: &Confirmations,
    search: Period,
) -> Option<Excuse> {
    let remembers = |member: &PeerFacts| {
        confirmations
            .get(member.name)
            .is_some_and(|at_ms| !member.lost_write(*at_ms, Period::new(*at_ms, search.to_ms)))
    };
    // A member with an older disk repeats the erasure, once another member has sent it again.
    let repetition = search.with_lead(RECONNECT_MS + REWRITE_MS);
    let was_linked = |member: &PeerFacts| {
        member.was_healthy(repetition) && facts.had_role(member, order, Role::Member, repetition)
    };
    let has_repeated = was_linked(peer)
        && !peer.lost_data(repetition)
        && facts.peers.values().any(|other| remembers(other) && was_linked(other));
    if peer.ran_release(order.life_until(search.to_ms)) {
        Some(RELEASED)
    } else if !remembers(peer) && !has_repeated {
        Some("the erasure was lost with a disk")
    } else if has_second_transaction(facts, order) {
        Some("a retry made a second transaction")
    } else {
        None
    }
}

/// Whether a retry may have stored the body under a second id, which the erasure does not name. The client
/// must have had a reason to retry, and a peer must have listed an id that no client was told, unless that
/// transaction may have expired unseen.
fn has_second_transaction(facts: &Facts, order: &Order) -> bool {
    let could_fail_over = order.submission.peers.len() > 1
        && (facts.stalled(order.call) || facts.origins(order).any(|peer| !peer.was_healthy(order.call)));
    if !could_fail_over && !facts.origins(order).any(|peer| peer.lost_data(order.call)) {
        return false;
    }
    let known: BTreeSet<&str> = facts.orders.values().filter_map(Order::id).collect();
    facts.retention_ms(order, order.call.to_ms).is_some()
        || facts.entries.iter().any(|entry| match &entry.event {
            Event::Holdings { register, ids, .. } if register == order.register => {
                ids.iter().any(|id| !known.contains(id.as_str()))
            }
            _ => false,
        })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::journal::{Ack, Impairment};
    use crate::model::script::{REGISTER, Script, set};

    fn find_marker(script: Script, peer: &str) -> usize {
        let began_ms = script.now_ms;
        script
            .then(Event::Markers { peer: peer.into(), place: "log".into(), began_ms, orders: [1].into() })
            .broken(check)
    }

    fn erased_at_a_and_b() -> Script {
        Script::new()
            .submit(Ack::Local)
            .then(Event::ErasureRequested { ids: set(&["id"]) })
            .then(Event::ErasureConfirmed { ids: set(&["id"]), peers: set(&["a", "b"]) })
    }

    #[test]
    fn only_present_and_former_members_may_have_an_order() {
        assert_eq!(find_marker(Script::new().submit(Ack::Local), "outsider"), 1);
        assert_eq!(find_marker(Script::new().submit(Ack::Local).impair("b", Impairment::Removed), "b"), 0);
        assert_eq!(Script::new().submit(Ack::Local).calm(&["a", "outsider"]).broken(check), 1);
    }

    #[test]
    fn a_mistyped_register_name_gives_an_order_to_no_outsider() {
        let misaddressed = || Script::new().then(Event::Misaddressed { order: 1, register: REGISTER.into() });
        assert_eq!(find_marker(misaddressed(), "outsider"), 1);
        assert_eq!(find_marker(misaddressed(), "b"), 0);
    }

    #[test]
    fn a_body_is_gone_where_its_erasure_is_confirmed() {
        assert_eq!(find_marker(erased_at_a_and_b(), "a"), 1);
        assert_eq!(find_marker(erased_at_a_and_b(), "c"), 0);
    }

    #[test]
    fn a_member_with_another_disk_gets_time_to_repeat_an_erasure() {
        assert_eq!(find_marker(erased_at_a_and_b().lose_disk("a"), "a"), 0);
        assert_eq!(find_marker(erased_at_a_and_b().lose_disk("a").wait(180), "a"), 1);
    }

    #[test]
    fn a_former_member_gets_no_order_once_all_know_of_its_removal() {
        let removed = |members: &[&str]| {
            Script::new()
                .impair("b", Impairment::Removed)
                .then(Event::Members { register: REGISTER.into(), peers: set(members) })
                .submit(Ack::Local)
        };
        assert_eq!(find_marker(removed(&["a", "b", "c"]), "b"), 0);
        assert_eq!(find_marker(removed(&["a", "c"]), "b"), 1);
        assert_eq!(find_marker(removed(&["a", "c"]).lose_disk("c"), "b"), 0);
    }
}
