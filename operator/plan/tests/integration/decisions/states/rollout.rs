//! Which peer is replaced or drained next, and how long the operator waits for it.

use sorcha_operator_plan::observed::OwnPeers;
use sorcha_operator_plan::observed::PeerState;
use sorcha_operator_plan::registers::{PeerStage, cluster_peers};

use super::{NOW_MS, State, crashing, outdated, silent, terminating, three_peers, unready, unstarted};

#[test]
fn a_rollout_waits_for_an_unhealthy_peer_and_then_stops() {
    let state = three_peers().pod(2, outdated);
    assert_eq!(state.steps(), "replace 2");
    for (state, words, wait_ms) in [
        (state.pod(0, crashing), "does not run: it exits", 15_000),
        (state.pod(0, silent), "does not answer: timed out", 30_000),
        (state.pod(0, unready), "is not ready", 300_000),
        (state.pod(0, terminating), "is being stopped", 300_000),
        (state.peer(0, |it| it.is_caught_up = false), "catches up", 300_000),
    ] {
        assert_eq!(state.steps(), "", "{words}");
        state.after(wait_ms).shows("Progressing", &format!("Peer net-peers-0 {words}"));
        state.after(wait_ms + 1).shows("Degraded", "RolloutStopped");
    }
}

#[test]
fn an_outdated_peer_gets_two_minutes_to_become_ready() {
    let state = three_peers().pod(2, outdated);
    let hanging = state.pod(2, unready);
    let pending = state.pod(2, unstarted);
    for state in [&hanging, &pending] {
        assert_eq!([120_000, 120_001].map(|ms| state.after(ms).steps()), ["", "replace 2"]);
        assert_eq!(state.pod(2, terminating).after(120_001).steps(), "");
    }
    assert_eq!(pending.pod(2, crashing).steps(), "replace 2");
    assert_eq!(state.pod(2, silent).after(120_001).steps(), "");
    state.pod(2, terminating).shows("Progressing", "ReplacingPeers");

    // A hanging peer waits for the other peers, and a stopped peer does not.
    assert_eq!(hanging.pod(0, unready).after(120_001).steps(), "");
    assert_eq!(pending.pod(0, unready).after(120_001).steps(), "replace 2");
    let answering = state.pod(2, |it| (it.is_ready, it.is_running) = (false, false));
    assert_eq!(answering.pod(0, unready).steps(), "");
}

#[test]
fn a_peer_whose_drain_has_begun_goes_first_and_has_until_the_deadline() {
    let state = three_peers().pod(1, outdated).pod(2, outdated).draining(1);
    assert_eq!(state.steps(), "drain 1");
    state.degrades_after(600_000, "RolloutStopped");
}

#[test]
fn a_leaving_peer_is_replaced_only_if_it_hangs_and_stops_a_rollout_only_if_it_crashes() {
    let state = three_peers().spec("replicas: 2");
    assert_eq!(state.pod(2, outdated).steps(), "drain 2");
    assert_eq!(state.pod(2, outdated).pod(2, unready).after(120_001).steps(), "replace 2");
    let state = state.pod(1, outdated);
    assert_eq!(state.pod(2, unready).steps(), "replace 1");
    let state = state.pod(2, crashing);
    assert_eq!(state.steps(), "");
    assert_eq!(state.pod(2, terminating).steps(), "replace 1");
    assert_eq!(state.pod(2, outdated).steps(), "replace 1");
    assert_eq!(state.pod(2, |it| it.node = None).steps(), "replace 1");
}

#[test]
fn private_transactions_are_left_for_a_partner_after_ten_seconds_of_draining() {
    let own = OwnPeers { known: 2, ..OwnPeers::default() };
    let alone = three_peers().pod(2, outdated).draining(2).peer(2, |it| it.own_peers = Some(own));
    assert_eq!(alone.after(10_000).steps(), "drain 2");
    let state = alone.with_partner();
    assert_eq!([9_999, 10_000].map(|ms| state.after(ms).steps()), ["drain 2", "replace 2"]);
    assert_eq!(state.peer(2, |it| it.state = PeerState::Online).after(10_000).steps(), "drain 2");
}

#[test]
fn a_needless_drain_is_cancelled_whether_the_operator_or_the_peer_knows_of_it() {
    let state = three_peers().draining(1);
    assert_eq!(state.pod(1, |it| it.drain = None).steps(), "resume 1");
    assert_eq!(state.pod(1, silent).steps(), "resume 1");
    state.spec("replicas: 1").degrades_after(600_000, "DrainStuck");
}

#[test]
fn a_pod_that_never_started_goes_at_once_only_if_its_volume_is_as_new() {
    let state = three_peers().spec("replicas: 2").pod(2, unstarted);
    let goes = |state: &State| state.plan().objects.pools[0].stateful_set["spec"]["replicas"] == 2;
    assert!(goes(&state.claim(2, |it| it.created_unix_ms = NOW_MS - 2_000)));
    assert!(!goes(&state.claim(2, |it| it.created_unix_ms = NOW_MS - 2_001)));
    assert!(goes(&state.claim(2, |it| it.capacity = None)));
}

#[test]
fn an_unused_claim_is_marked_only_while_its_peer_cannot_start() {
    let state = three_peers().pod(2, unstarted).claim(2, |it| it.is_unused = true);
    assert_eq!(state.steps(), "");
    let blocked = state.pod(2, crashing);
    assert_eq!(blocked.steps(), "mark state-2");
    assert_eq!(blocked.claim(2, |it| it.created_unix_ms = NOW_MS).steps(), "");
    assert_eq!(blocked.pool(|it| it.is_settled = false).steps(), "");
    assert_eq!(state.claim(0, |it| it.unused_at_version = Some("1".into())).steps(), "mark state-0");
}

#[test]
fn peers_are_asked_for_registers_only_if_the_manifest_or_a_peer_has_one() {
    let peers = |state: &State| cluster_peers(&state.network, &state.observed).unwrap_or_default();
    let state = three_peers();
    assert!(peers(&state).is_empty());
    assert_eq!(peers(&state.peer(0, |it| it.has_operator_registers = true)).len(), 3);

    let state = state.spec("replicas: 1\nregisters: [{name: a, members: [net-*]}]");
    let state = state.without_pod(1).pod(2, unstarted).claim(2, |it| it.is_unused = true);
    let found: Vec<_> = peers(&state).iter().map(|it| (it.stage, it.is_new, it.address.is_some())).collect();
    assert_eq!(
        found,
        [
            (PeerStage::Planned, false, true),
            (PeerStage::Draining, false, false),
            (PeerStage::Drained, true, false)
        ]
    );
}
