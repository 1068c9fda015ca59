//! When a network counts as linked or degraded, and how soon it is reconciled again.

use sorcha_operator_plan::GRID_PEERS_MIN;
use sorcha_operator_plan::observed::{ForeignObject, ForeignOwner, OwnPeers, PeerState, RefusedObject};
use sorcha_operator_plan::registers::RegistersState;
use sorcha_operator_plan::status::status_blocked;

use super::{
    DAY_MS, NOW_MS, State, crashing, failure, object, outdated, silent, terminating, three_peers, unready,
    unstarted,
};

#[test]
fn only_below_the_size_of_a_grid_does_a_peer_need_a_link_to_every_other() {
    for (peers, with_one_link) in [(GRID_PEERS_MIN - 1, "PeersApart"), (GRID_PEERS_MIN, "AllLinked")] {
        let state = State::at_rest(&format!("replicas: {peers}")).peer(0, |it| it.peers_linked = 1);
        state.shows("Linked", with_one_link);
        state.peer(0, |it| it.peers_known -= 1).shows("Linked", "PeersApart");
        state.peer(0, |it| it.state = PeerState::Degraded).shows("Linked", "PeersApart");

        let known = peers as u32 - 1;
        let own = OwnPeers { known, linked: 1, reachable: known, is_full_mesh: true, outbox_open: 0 };
        let with_partners = state.peer(0, |it| (it.peers_known, it.own_peers) = (known + 1, Some(own)));
        with_partners.shows("Linked", with_one_link);
        with_partners.peer(0, |it| it.peers_linked = 0).shows("Linked", "PeersApart");
        let fewer = OwnPeers { reachable: known - 1, ..own };
        with_partners.peer(0, |it| it.own_peers = Some(fewer)).shows("Linked", "PeersApart");
    }
}

#[test]
fn own_peers_are_counted_apart_only_beside_partners_and_a_single_peer_needs_no_link() {
    let own = OwnPeers { known: 2, ..OwnPeers::default() };
    three_peers().peer(0, |it| it.own_peers = Some(own)).shows("Linked", "AllLinked");
    let single = State::at_rest("replicas: 1").peer(0, |it| it.own_peers = Some(OwnPeers::default()));
    single.peer(0, |it| it.peers_known = 3).shows("Linked", "AllLinked");
}

#[test]
fn each_problem_of_a_pod_has_its_time_before_it_is_reported() {
    let state = three_peers();
    let starting = state.pod(0, unready);
    starting.degrades_after(120_000, "PeerNotReady: Peer net-peers-0 does not run");
    starting.pod(1, unready).degrades_after(120_000, "2 peers do not run");
    let pending = starting.pod(0, |it| it.trouble = Some(failure("Unschedulable", "Too many pods")));
    pending.degrades_after(14_999, "Make room on the nodes");
    state.pod(0, silent).degrades_after(30_000, "PeersSilent");
    state.pod(0, crashing).shows("Degraded", "CrashLoopBackOff");

    let deleted = state.pod(0, terminating).pod(0, silent);
    deleted.after(DAY_MS).shows("Degraded", "AsWanted");
    deleted.pod(0, crashing).shows("Degraded", "AsWanted");
    let ended = deleted.pod(0, |it| it.ends_unix_ms = Some(NOW_MS));
    ended.degrades_after(30_000, "The pod of peer net-peers-0 was deleted");
}

#[test]
fn a_failure_of_the_stateful_set_counts_only_while_a_pod_is_missing() {
    let state = three_peers().pool(|it| it.trouble = Some(failure("FailedCreate", "no")));
    state.shows("Degraded", "AsWanted");
    state.spec("replicas: 4").shows("Degraded", "AsWanted");
    state.without_pod(2).shows("Degraded", "FailedCreate");
}

#[test]
fn each_refusal_of_the_api_server_has_its_remedy() {
    let state = three_peers();
    for (reason, message, words) in [
        ("Forbidden", "exceeded quota", "QuotaExceeded"),
        ("Forbidden", "no", "ObjectForbidden"),
        ("Invalid", "loadBalancerClass: may not change", "Put expose.loadBalancerClass back"),
        ("Invalid", "loadBalancerClass: too long", "Correct the reported field"),
        ("Invalid", "clusterIP: may not change", "Correct the reported field"),
        ("Conflict", "no", "ObjectRefused"),
    ] {
        let refused = RefusedObject {
            object: object("Service", "net"),
            reason: reason.into(),
            message: message.into(),
        };
        let state = state.with(|it| it.refused.push(refused));
        state.shows("Degraded", words);
        state.shows("Ready", "False ObjectsMissing");
        assert_eq!(state.without_pod(2).requeue_seconds(), 30);
    }
    for (reason, message, expected) in [
        ("Forbidden", "exceeded quota", "QuotaExceeded"),
        ("Forbidden", "no", "RequestForbidden"),
        ("Timeout", "no", "ReconcileFailed"),
    ] {
        let failure = failure(reason, message);
        assert_eq!(status_blocked(&failure, None, NOW_MS, None).conditions[0].reason, expected);
        state.with(|it| it.failure = Some(failure)).shows("Degraded", expected);
    }
}

#[test]
fn the_operator_polls_quickly_only_while_something_can_start() {
    let state = three_peers();
    assert_eq!(state.requeue_seconds(), 60);
    assert_eq!(state.pod(0, unready).after(119_999).requeue_seconds(), 3);
    assert_eq!(state.pod(0, unready).after(120_000).requeue_seconds(), 30);
    assert_eq!(state.pod(0, outdated).requeue_seconds(), 2);
    assert_eq!(state.with(|it| it.pending_root = "no answer".into()).requeue_seconds(), 30);

    let missing = state.without_pod(2);
    let foreign =
        ForeignObject { object: object("Service", "net"), owner: ForeignOwner::Other("Helm".into()) };
    assert_eq!(missing.requeue_seconds(), 3);
    assert_eq!(missing.with(|it| it.foreign.push(foreign)).requeue_seconds(), 30);
    assert_eq!(missing.pool(|it| it.trouble = Some(failure("FailedCreate", "no"))).requeue_seconds(), 30);

    let declaring = state.with(|it| it.registers = Some(RegistersState::pending("Soon.".into())));
    declaring.shows("RegistersDeclared", "False DeclarationPending: Soon.");
    assert_eq!(declaring.requeue_seconds(), 3);
    assert_eq!(declaring.paused().requeue_seconds(), 60);
    assert_eq!(declaring.spec("replicas: 0").requeue_seconds(), 60);
}

#[test]
fn the_status_counts_ready_and_updated_pods() {
    let state = three_peers().pod(0, unready).pod(1, outdated).pod(2, outdated);
    let status = state.status();
    assert_eq!((status.replicas, status.ready_replicas, status.pools[0].updated_replicas), (3, 2, 1));
    assert_eq!(status.pools[0].image.as_deref(), Some("sorcha-peer:1"));
    let selector = "app.kubernetes.io/instance=net,app.kubernetes.io/name=sorcha-peer,sorcha.org/pool=peers";
    assert_eq!(status.selector.as_deref(), Some(selector));
    state.pod(1, terminating).shows("Ready", "1 of 3 peers are ready");
    state.pod(0, |it| it.is_ready = true).shows("Ready", "2 of them do not run the newest template");
}

#[test]
fn only_started_pods_with_an_address_are_called() {
    let state = three_peers();
    let is_called = |state: &State| state.observed.pools["peers"].pods[&0].can_be_called();
    assert!(is_called(&state));
    assert!(!is_called(&state.pod(0, unstarted)));
    assert!(!is_called(&state.pod(0, terminating)));
    assert!(!is_called(&state.pod(0, |it| it.address = None)));
}

#[test]
fn an_image_that_a_webhook_has_rewritten_is_no_change_of_the_image() {
    let state = three_peers().pod(0, |it| it.image = Some("mirror/peer:1".into()));
    assert!(state.status().condition("Warnings").is_none());
    state.pod(0, outdated).shows("Warnings", "from mirror/peer:1 to sorcha-peer:1");
    state.pool(|it| it.is_settled = false).shows("Warnings", "ImageChanges");
}

#[test]
fn in_a_large_network_the_neighbours_of_a_hung_peer_do_not_block_its_replacement() {
    let state = State::at_rest(&format!("replicas: {}", GRID_PEERS_MIN + 1));
    let hung = state.pod(0, unready).pod(0, outdated).peer(1, |it| it.state = PeerState::Degraded);
    assert_eq!(hung.after(120_001).steps(), "replace 0");
}

#[test]
fn a_register_is_reported_only_if_the_manifest_has_removed_all_its_owners() {
    let state = State::at_rest("replicas: 3\npools: [{name: old, replicas: 1}]").spec("replicas: 3");
    let with_absent = |owners: &[&str]| {
        state.peer(1, |peer| peer.absent_owners = vec![owners.iter().map(ToString::to_string).collect()])
    };
    for owner in ["net-peers-3", "net-old-0"] {
        let removed = with_absent(&[owner, "net-peers-4"]);
        removed.shows("Warnings", "True OwnerRemoved");
        removed.shows(
            "Warnings",
            &format!("Put {owner} back, run `sorcha-peer register add NAME net-peers-1 --owner`"),
        );
    }
    for returning in ["net-peers-2", "laptop", "net-shop-1"] {
        assert!(
            with_absent(&["net-peers-3", returning]).status().condition("Warnings").is_none(),
            "{returning}"
        );
    }
}
