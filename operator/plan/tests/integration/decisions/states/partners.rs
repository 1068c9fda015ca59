//! What the status says about a partner, and about another installation with the same trust domain.

use sorcha_operator_plan::observed::{FailedDial, ObservedPartner, OwnPeers, RootChange};

use super::{State, three_peers};

/// A network whose first peer reports on the partner.
fn reporting(change: impl FnOnce(&mut ObservedPartner)) -> State {
    let mut partner = ObservedPartner { trust_domain: "uk.example".into(), ..ObservedPartner::default() };
    change(&mut partner);
    let own = OwnPeers { known: 2, ..OwnPeers::default() };
    three_peers().with_partner().peer(0, |it| (it.own_peers, it.partners) = (Some(own), vec![partner]))
}

fn dial(address: &str, error: &str) -> FailedDial {
    FailedDial { address: address.into(), error: error.into(), untrusted_uri: None }
}

#[test]
fn the_condition_says_why_a_partner_is_not_linked() {
    let mut state = reporting(|_| {});
    state.shows("PartnersLinked", "its peers do not answer");
    state.peer(0, |it| it.partners.clear()).shows("PartnersLinked", "its roots have not reached the peers");
    state.network.spec.partners[0].addresses.clear();
    state.shows("PartnersLinked", "has no addresses");
    reporting(|it| it.trusted_roots = Some(Vec::new())).shows("PartnersLinked", "does not trust");
    for error in ["refused", "a:1: refused."] {
        let state = reporting(|it| it.failed_dial = Some(dial("a:1", error)));
        state.shows("PartnersLinked", "is not linked: a:1: refused. Check");
    }
}

#[test]
fn partners_are_polled_more_often_while_one_is_awaited() {
    assert_eq!(reporting(|_| {}).requeue_seconds(), 10);
    assert_eq!(reporting(|it| it.is_linked_indirectly = true).requeue_seconds(), 20);
    let linked = reporting(|it| it.is_linked = true);
    assert_eq!(linked.requeue_seconds(), 20);
    assert_eq!(linked.root(|it| it.change = RootChange::NextTrusted).requeue_seconds(), 10);
    assert_eq!(three_peers().root(|it| it.change = RootChange::NextTrusted).requeue_seconds(), 60);
}

#[test]
fn an_outside_peer_with_the_own_trust_domain_and_another_root_is_reported() {
    let state = reporting(|_| {});
    for (address, domain, fault, reason) in [
        ("uk.example:443", "sorcha.local", "unknown CA", "TrustDomainShared"),
        ("inside:7450", "sorcha.local", "unknown CA", "AsWanted"),
        ("uk.example:443", "uk.example", "unknown CA", "AsWanted"),
        ("uk.example:443", "sorcha.local", "expired", "AsWanted"),
    ] {
        let untrusted_uri = fault.contains("unknown CA").then(|| format!("spiffe://{domain}/net/a"));
        let failed = FailedDial { untrusted_uri, ..dial(address, fault) };
        state.peer(0, |it| it.failed_dials.push(failed)).shows("Degraded", reason);
    }
}

#[test]
fn the_own_entry_among_the_partners_lists_the_own_root_or_only_retired_ones() {
    let mut state = three_peers().with_partner();
    state.network.spec.partners[0].retired_roots.push("old".into());
    assert!(state.network.own_retired_roots().is_empty());
    state.network.spec.partners[0].trust_domain = "sorcha.local".into();
    assert_eq!(state.network.own_retired_roots(), ["old"]);
    state.shows("Degraded", "`kubectl sorcha -n here partner show net`");
    for roots in [vec!["1".to_owned()], Vec::new()] {
        state.network.spec.partners[0].roots = roots;
        state.shows("Degraded", "AsWanted");
    }
}

#[test]
fn quarantined_transactions_of_a_partner_count_only_at_a_peer_that_has_its_roots() {
    let state = reporting(|_| {});
    for (ordinal, reason) in [(0, "PartnerQuarantined"), (1, "AsWanted")] {
        let origin = "spiffe://uk.example/net/a".to_owned();
        state.peer(ordinal, |it| it.quarantined_origins.push(origin)).shows("Degraded", reason);
    }
}
