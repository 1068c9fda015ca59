//! The promise "available": while enough healthy peers remain for its `ack`, a submission succeeds in time.
//! No peer ends by itself.

use super::facts::{CLOCK_TOLERANCE_MS, CalmCheck, Facts, NOTICE_MS, Order, PeerFacts, Period, RECONNECT_MS};
use super::verdict::{Excuse, RELEASED, Verdict};
use crate::cast::{Peer, SUBMISSION_DEADLINE};
use crate::journal::{Ack, Entry, Event, Impairment, Outcome, Role, RoleChange};

const DEADLINE_MS: u64 = SUBMISSION_DEADLINE.as_millis() as u64;

/// How the submissions of the clients with failover have fared, without any excuse.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Availability {
    pub(crate) submitted: usize,
    pub(crate) in_time: usize,
}

/// Counts the submissions of the clients that have several peers.
pub(crate) fn availability(entries: &[Entry]) -> Availability {
    let mut counts = Availability::default();
    let facts = Facts::new(entries);
    for order in facts.orders.values().filter(|order| order.submission.peers.len() > 1) {
        counts.submitted += 1;
        counts.in_time += usize::from(succeeded_in_time(order));
    }
    counts
}

pub(super) fn check(facts: &Facts) -> Verdict {
    let mut verdict = Verdict::new("available", "submissions");
    check_crashes(facts, &mut verdict);
    for order in facts.orders.values() {
        if succeeded_in_time(order) {
            verdict.pass();
        } else if let Some(excuse) = excuse_failure(facts, order) {
            verdict.excuse(excuse);
        } else {
            let answer = match &order.submission.outcome {
                Outcome::Acknowledged { .. } => "acknowledged",
                Outcome::Pending { .. } => "pending",
                Outcome::Refused { message } | Outcome::Unavailable { message } => message.as_str(),
            };
            let took_ms = order.call.length_ms();
            verdict.fail(
                order.call.to_ms,
                &format!(
                    "Enough peers were healthy for {order}, but its answer after {took_ms} ms was: {answer}"
                ),
            );
        }
    }
    verdict
}

fn succeeded_in_time(order: &Order) -> bool {
    order.is_acknowledged() && order.call.length_ms() <= DEADLINE_MS
}

fn excuse_failure(facts: &Facts, order: &Order) -> Option<Excuse> {
    let call = order.life_until(order.call.to_ms.min(order.call.from_ms + DEADLINE_MS));
    let recently = call.with_lead(NOTICE_MS);
    let mut writers = facts
        .origins(order)
        .filter(|origin| knew_role(facts, origin, order, Role::Writer, recently))
        .peekable();
    let mut restricted = facts.restricted.during(recently);
    if writers.peek().is_none() {
        Some("no peer of the client was certainly a writer")
    } else if !writers.any(|writer| could_serve(facts, writer, order, recently)) {
        Some("too few healthy peers")
    } else if !order.is_acknowledged() && restricted.any(|name| name == order.submission.application) {
        Some("the application lacked a right")
    } else if facts.origins(order).any(|origin| origin.ran_release(recently)) {
        Some(RELEASED)
    } else if facts.stalled(recently) {
        Some("the machine stalled")
    } else {
        None
    }
}

/// Whether the writer could accept the order, and get the copies that the order asks for.
fn could_serve(facts: &Facts, writer: &PeerFacts, order: &Order, period: Period) -> bool {
    if order.further_copies() == 0 {
        let mut impairments = writer.impairments.during(period);
        return impairments.all(|had| {
            is_mild(had) || matches!(had, Impairment::Isolated | Impairment::LineDown | Impairment::Banned)
        });
    }
    let works = |peer: &PeerFacts| {
        peer.impairments.during(period).all(is_mild) && !awaits_bootstrap(facts, peer, period.from_ms)
            // A till that still has its neighbour redials at the usual pace.
            && !peer.had(Impairment::LineDown, period.with_lead(RECONNECT_MS))
    };
    let is_partitioned = |peer: &PeerFacts| peer.had(Impairment::Partitioned, period);
    let holders = facts.network(order.firm).filter(|peer| {
        let is_too_near = matches!(&order.submission.ack, Ack::OneOf(peers) if !peers.contains(peer.name));
        let is_beyond_cut = is_partitioned(writer) && is_partitioned(peer);
        peer.name != writer.name
            && works(peer)
            && !is_too_near
            && !is_beyond_cut
            && knew_role(facts, peer, order, Role::Member, period)
    });
    // Peers behind NATs need a reachable peer to find each other.
    let is_reachable = |peer: &PeerFacts| Peer::SHOPS.iter().all(|shop| shop.name() != peer.name);
    works(writer)
        && facts.network(order.firm).any(|peer| works(peer) && is_reachable(peer))
        && holders.count() >= order.further_copies()
}

/// Whether the peer is a shop that the office has invited, and the office has been down since the shop
/// started without its store. A shop of an earlier release has saved no fallback addresses
/// (docs/internals/discovery.md), and no other peer can dial it.
fn awaits_bootstrap(facts: &Facts, peer: &PeerFacts, at_ms: u64) -> bool {
    let Some(office) = facts.peers.get(Peer::Office.name()) else { return false };
    let is_down_since = |from_ms| {
        office.impairments.throughout(Period::new(from_ms, at_ms)).any(|had| had == Impairment::Down)
    };
    [Peer::Shop1, Peer::Shop2].iter().any(|shop| shop.name() == peer.name)
        && peer.periods_without_store().any(|empty| {
            peer.ran_release(Period::at(empty.from_ms)) && empty.to_ms <= at_ms && is_down_since(empty.to_ms)
        })
}

/// Whether a peer with this impairment still stores transactions and exchanges them with the peers that it
/// reaches.
fn is_mild(impairment: Impairment) -> bool {
    match impairment {
        Impairment::Partitioned => true,
        // Two clocks can be wrong in opposite directions.
        Impairment::Clock { ahead_ms } => ahead_ms.unsigned_abs() < CLOCK_TOLERANCE_MS / 2,
        _ => false,
    }
}

/// Whether the peer had a role, and certainly knew of it. All peers know their roles at the first order and
/// after a calm check. A later grant needs links to spread, and can be lost with a disk.
fn knew_role(facts: &Facts, peer: &PeerFacts, order: &Order, role: Role, period: Period) -> bool {
    let first_order_ms = facts.orders.values().next().map_or(0, |first| first.call.from_ms);
    let last_check = facts.calm_checks.iter().rfind(|calm| calm.survey.to_ms < order.call.from_ms);
    let since_calm = Period::new(last_check.map_or(first_order_ms, |calm| calm.survey.to_ms), period.to_ms);
    let is_old = facts.had_role(peer, order, role, since_calm)
        && !(facts.is_private(order) && peer.lost_data(since_calm));
    let has_spread =
        facts.network(order.firm).all(|other| other.was_healthy(period) && !other.lost_data(since_calm));
    facts.had_role(peer, order, role, period)
        && (is_old || has_spread)
        && !was_grant_overruled(facts, peer, order, role, since_calm)
        && !last_check.is_some_and(|calm| is_register_lost(facts, calm, order))
}

/// Whether a readmitted peer got its role back in the period while an owner may just have restarted, and the
/// role did not last. Each owner signs a removal from the network by itself, and a grant undoes only the
/// removals that its signer knew about (docs/internals/registers.md).
fn was_grant_overruled(facts: &Facts, peer: &PeerFacts, order: &Order, role: Role, period: Period) -> bool {
    let mut granted_ms: Option<u64> = None;
    let mut next_change: Option<RoleChange> = None;
    for Entry { at_ms, event } in facts.entries {
        let Event::Role { register, peer: name, role: changed, change } = event else { continue };
        if register.as_str() != order.register || name.as_str() != peer.name || *changed != role {
            continue;
        }
        if *at_ms > period.to_ms {
            next_change = Some(*change);
            break;
        }
        granted_ms = (*change == RoleChange::Granted).then_some(*at_ms);
    }
    let Some(granted_ms) = granted_ms else { return false };
    let until_grant = Period::new(period.from_ms, granted_ms);
    let just_before = Period::at(granted_ms).with_lead(NOTICE_MS);
    next_change == Some(RoleChange::Withdrawn)
        && peer.removals_ms.iter().any(|at_ms| until_grant.contains(*at_ms))
        && facts.network(order.firm).any(|other| other.had(Impairment::Down, just_before))
}

/// Whether all members of the order's private register had lost data before a calm check, and none had got
/// anything of the register back. An empty peer fetches a private register only from its other members
/// (docs/operating/restore.md).
fn is_register_lost(facts: &Facts, calm: &CalmCheck, order: &Order) -> bool {
    let mut members = facts
        .network(order.firm)
        .filter(|peer| facts.had_role(peer, order, Role::Member, calm.survey))
        .peekable();
    let holds_any = |peer: &PeerFacts| {
        facts
            .orders
            .values()
            .any(|other| other.register == order.register && calm.listed(peer.name, other).is_some())
    };
    facts.is_private(order)
        && members.peek().is_some()
        && members.all(|peer| peer.lost_data(Period::new(0, calm.survey.to_ms)) && !holds_any(peer))
}

fn check_crashes(facts: &Facts, verdict: &mut Verdict) {
    for Entry { at_ms, event } in facts.entries {
        let Event::PeerCrashed { peer: name, output } = event else { continue };
        let recently = Period::at(*at_ms).with_lead(NOTICE_MS);
        match facts.peers.get(name.as_str()) {
            Some(peer) if peer.ran_release(recently) => verdict.excuse(RELEASED),
            // A peer refuses to start if it cannot read its store (docs/runbooks.md#a-disk-is-damaged).
            Some(peer) if peer.had(Impairment::ReadErrors, recently) && !output.contains("panicked") => {
                verdict.excuse("the store was unreadable");
            }
            Some(peer) if lacks_reserve(peer, *at_ms) && output.contains("free some and start again") => {
                verdict.excuse("upgraded on a full disk");
            }
            _ => verdict.fail(*at_ms, &format!("{name} has ended by itself: {output}")),
        }
    }
}

/// Whether the disk was full from the peer's upgrade to its last start. An earlier release leaves no reserve
/// (docs/operating/upgrade.md).
fn lacks_reserve(peer: &PeerFacts, at_ms: u64) -> bool {
    let starts_ms = || peer.starts_ms.iter().copied().filter(|start_ms| *start_ms <= at_ms);
    let upgraded_ms = starts_ms().rfind(|start_ms| peer.ran_release(Period::at(*start_ms)));
    upgraded_ms.zip(starts_ms().next_back()).is_some_and(|(from_ms, to_ms)| {
        peer.impairments.throughout(Period::new(from_ms, to_ms)).any(|had| had == Impairment::DiskFull)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::script::{REGISTER, Script, acknowledged};

    fn submit_slowly(script: Script, peers: &[&str], ack: Ack) -> usize {
        script.submit_at(peers, ack, 11, acknowledged()).broken(check)
    }

    #[test]
    fn a_client_must_leave_a_peer_that_is_cut_off() {
        let cut = || Script::new().impair("a", Impairment::Isolated);
        assert_eq!(submit_slowly(cut(), &["a", "b"], Ack::Peers(1)), 1);
        assert_eq!(submit_slowly(cut(), &["a", "b"], Ack::Peers(2)), 0);
        assert_eq!(submit_slowly(cut(), &["a"], Ack::Peers(1)), 0);
        assert_eq!(submit_slowly(cut(), &["a"], Ack::Local), 1);
    }

    #[test]
    fn a_partition_excuses_only_the_copies_beyond_it() {
        let apart =
            || Script::new().impair("a", Impairment::Partitioned).impair("b", Impairment::Partitioned);
        assert_eq!(submit_slowly(apart(), &["a"], Ack::Peers(1)), 1);
        assert_eq!(submit_slowly(apart(), &["a"], Ack::Peers(2)), 0);
    }

    #[test]
    fn a_clock_within_the_tolerance_is_no_excuse() {
        let ahead = |ahead_ms| Script::new().impair("a", Impairment::Clock { ahead_ms });
        assert_eq!(submit_slowly(ahead(20_000), &["a"], Ack::Peers(1)), 1);
        assert_eq!(submit_slowly(ahead(600_000), &["a"], Ack::Peers(1)), 0);
    }

    #[test]
    fn a_peer_gets_time_to_recover() {
        let recovered = || {
            let impairment = Impairment::Down;
            Script::new().impair("a", impairment).then(Event::Recovered { peer: "a".into(), impairment })
        };
        assert_eq!(submit_slowly(recovered().wait(5), &["a"], Ack::Peers(1)), 0);
        assert_eq!(submit_slowly(recovered().wait(11), &["a"], Ack::Peers(1)), 1);
    }

    #[test]
    fn a_stall_is_an_excuse_but_counts_against_the_measured_share() {
        let script = Script::new()
            .submit_at(&["a", "b"], Ack::Local, 11, acknowledged())
            .then(Event::Stalled { began_ms: 0 });
        assert_eq!(script.broken(check), 0);
        assert_eq!(availability(&script.entries), Availability { submitted: 1, in_time: 0 });
    }

    #[test]
    fn a_peer_must_start_on_a_disk_that_has_filled_after_its_upgrade() {
        let start = |released| Event::PeerStarted { peer: "a".into(), firm: "acme".into(), released };
        let fill = || Event::Impaired { peer: "a".into(), impairment: Impairment::DiskFull };
        for (first, second, broken) in [(fill(), start(false), 0), (start(false), fill(), 1)] {
            let script = Script::new().then(start(true)).then(first).wait(1).then(second).wait(60);
            let exit = Event::PeerCrashed { peer: "a".into(), output: "free some and start again".into() };
            assert_eq!(script.then(start(false)).then(exit).broken(check), broken);
        }
    }

    #[test]
    fn a_calm_check_brings_a_register_back_only_if_a_member_has_kept_it() {
        let two_lost = || Script::new().lose_disk("a").lose_disk("b");
        assert_eq!(submit_slowly(two_lost().calm(&[]).wait(20), &["a"], Ack::Local), 1);
        assert_eq!(submit_slowly(two_lost().lose_disk("c").calm(&[]).wait(20), &["a"], Ack::Local), 0);
    }

    #[test]
    fn only_a_released_shop_without_its_store_depends_on_the_office() {
        let start = |released| Event::PeerStarted { peer: "shop1".into(), firm: "acme".into(), released };
        let awaits = |script: Script| {
            let script = script.then(start(false));
            let facts = Facts::new(&script.entries);
            awaits_bootstrap(&facts, &facts.peers["shop1"], 200_000)
        };
        let impairment = Impairment::Down;
        let down = || Script::new().then(start(true)).impair("office", impairment);
        assert!(!awaits(down().then(start(false)).wait(1).lose_disk("shop1")));
        assert!(awaits(down().lose_disk("shop1")));
        assert!(!awaits(down()));
        let back = Event::Recovered { peer: "office".into(), impairment };
        assert!(!awaits(down().lose_disk("shop1").then(back)));
    }

    #[test]
    fn a_removal_can_overrule_only_the_grant_of_an_owner_that_was_just_down() {
        let writer = |change: RoleChange| Event::Role {
            register: REGISTER.into(),
            peer: "a".into(),
            role: Role::Writer,
            change,
        };
        for (impairment, seconds, outcome, broken) in [
            (Impairment::Removed, 1, RoleChange::Withdrawn, 0),
            (Impairment::Removed, 11, RoleChange::Withdrawn, 1),
            (Impairment::Removed, 1, RoleChange::Granted, 1),
            (Impairment::Isolated, 1, RoleChange::Withdrawn, 1),
        ] {
            let script = Script::new()
                .calm(&[])
                .impair("a", impairment)
                .impair("b", Impairment::Down)
                .then(Event::Recovered { peer: "a".into(), impairment })
                .then(Event::Recovered { peer: "b".into(), impairment: Impairment::Down })
                .wait(seconds)
                .then(writer(RoleChange::Granted))
                .wait(20)
                .submit_at(&["a"], Ack::Local, 11, acknowledged())
                .then(writer(outcome));
            assert_eq!(script.broken(check), broken);
        }
    }

    #[test]
    fn a_crash_breaks_the_promise() {
        assert_eq!(
            Script::new().then(Event::PeerCrashed { peer: "a".into(), output: String::new() }).broken(check),
            1
        );
    }
}
