//! When the backup's writer moves to another peer, and to which.

use sorcha_operator_plan::backup::{SourceRecord, WriterReport};

use super::{State, silent};

const BACKUP: &str = "backup: {unencrypted: true, to: s3://bucket, credentialsSecret: keys}";
const DELAY_MS: i64 = 300_000;

/// A network with this spec whose writer was applied. All peers have the same foreign registers.
fn with_writer(spec: &str) -> State {
    let state = State::at_rest(spec).with(|it| {
        let pods = it.pools.values_mut().flat_map(|pool| pool.pods.values_mut());
        for report in pods.filter_map(|pod| pod.peer.as_mut()?.as_mut().ok()) {
            report.foreign_registers_digest = "00".into();
        }
    });
    state.applied()
}

impl State {
    /// The planned Deployment exists.
    fn applied(&self) -> Self {
        let record = SourceRecord::of(&self.plan().backup.deployment.expect("it is planned"));
        self.with(|it| it.backup.source = record)
    }

    /// The operator has reconciled now, and again after the delay.
    fn settled(&self) -> Self {
        self.applied().after(DELAY_MS).applied()
    }

    /// The pods are as in `earlier` again.
    fn healed(&self, earlier: &Self) -> Self {
        self.with(|it| it.pools.clone_from(&earlier.observed.pools))
    }

    /// The peer in the planned writer's arguments.
    fn source(&self) -> String {
        let deployment = self.plan().backup.deployment.expect("it is planned").to_string();
        let (_, rest) = deployment.split_once("--peer-port=").expect("it names a peer");
        rest.split('=').next().unwrap_or_default().to_owned()
    }
}

#[test]
fn the_writer_leaves_a_peer_that_stays_away_and_does_not_return_with_it() {
    let healthy = with_writer(BACKUP);
    for away in [
        healthy.without_pod(0),
        healthy.pod(0, silent),
        healthy.peer(0, |it| it.peers_linked = 0),
        healthy.peer(0, |it| it.store_fault = Some("the disk is full".into())),
    ] {
        assert_eq!(away.applied().after(DELAY_MS - 1).source(), "net-peers-0");
        assert_eq!(away.settled().source(), "net-peers-1");
        assert_eq!(away.settled().healed(&healthy).settled().source(), "net-peers-1");
    }
}

#[test]
fn a_moved_writer_is_reported_and_does_not_wait_for_its_old_pod() {
    let moved = with_writer(BACKUP).without_pod(0).settled();
    assert_eq!(
        moved.plan().backup.deployment.expect("it is planned")["spec"]["strategy"]["type"],
        "RollingUpdate"
    );
    let completed_unix_ms = Some(moved.observed.now_unix_ms);
    let report =
        WriterReport { location: "s3://bucket".into(), completed_unix_ms, ..WriterReport::default() };
    let moved = moved.peer(1, |it| it.backup = Some(Box::new(report)));
    moved.shows("BackedUp", "True Current: The last backup of net-peers-1");
    moved.shows("BackedUp", "because net-peers-0 was unavailable");
}

#[test]
fn short_absences_and_outages_of_all_peers_do_not_add_up() {
    let healthy = with_writer(BACKUP);
    let returned = healthy.without_pod(0).applied().after(DELAY_MS - 1).healed(&healthy).applied();
    assert_eq!(returned.after(1).without_pod(0).source(), "net-peers-0");
    let outage = healthy.pool(|it| it.pods.clear()).settled();
    assert_eq!(outage.healed(&healthy).without_pod(0).source(), "net-peers-0");
}

#[test]
fn only_a_peer_that_is_caught_up_with_the_same_registers_takes_over() {
    let with = |lines: &str| with_writer(&format!("{BACKUP}\n{lines}")).without_pod(0);
    let away = with("replicas: 3");
    let behind = away.peer(1, |it| it.is_caught_up = false);
    for (state, expected) in [
        (with("registers: [{name: a, members: [net-peers-0, net-peers-2]}]"), "net-peers-2"),
        (with("registers: [{name: a, members: [net-peers-1, net-peers-2]}]"), "net-peers-0"),
        (with("replicas: 1\npools: [{name: a, replicas: 1, hold: [x]}, {name: b, replicas: 1}]"), "net-b-0"),
        (with("replicas: 2").peer(1, |it| it.peers_linked = 0), "net-peers-1"),
        (away.peer(1, |it| it.foreign_registers_digest = "11".into()), "net-peers-2"),
        (behind.without_pod(2), "net-peers-0"),
        (behind, "net-peers-2"),
    ] {
        assert_eq!(state.settled().source(), expected);
    }
}

#[test]
fn the_writer_returns_when_its_substitute_is_no_longer_one() {
    let healthy = with_writer(BACKUP);
    let moved = healthy.without_pod(0).settled().healed(&healthy);
    for state in [
        moved.spec(&format!("{BACKUP}\nreplicas: 1")),
        moved.spec(&format!("{BACKUP}\nregisters: [{{name: a, members: [net-peers-0]}}]")),
        moved.without_pod(1).settled(),
        moved.peer(0, |it| it.foreign_registers_digest = "11".into()).settled(),
    ] {
        assert_eq!(state.source(), "net-peers-0");
    }
    assert_eq!(
        moved.spec("backup: {unencrypted: true, claimName: a, peer: net-peers-2}").source(),
        "net-peers-2"
    );
}

#[test]
fn the_writer_stays_if_the_registers_are_unknown_or_it_only_restores() {
    let restore_only = with_writer("backup: {restore: {from: s3://bucket, credentialsSecret: keys}}");
    for state in [State::at_rest(BACKUP).without_pod(0).applied(), restore_only] {
        assert_eq!(state.without_pod(0).settled().source(), "net-peers-0");
    }
}
