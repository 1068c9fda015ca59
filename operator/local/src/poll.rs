//! The background task that asks all peers of a local network for their reports, and hands each round to the
//! supervisor.

use std::time::Duration;

use futures::future::join_all;
use sorcha_operator_plan::observed::ObservedPeer;
use sorcha_operator_services::peers::{Connections, read_report};
use sorcha_proto::v1::GetReportRequest;
use tokio::sync::mpsc;

use crate::dashboard::LocalNetwork;

/// The pause between two rounds, and its part for each peer (guesses: a call may need a handshake of 2 ms).
const POLL_INTERVAL: Duration = Duration::from_secs(2);
const POLL_INTERVAL_PER_PEER: Duration = Duration::from_millis(50);
/// A peer waits up to 2 s for its partners before it answers.
const CALL_TIMEOUT: Duration = Duration::from_secs(5);

/// The name of each peer, with its report if it has answered.
pub(super) type PeerReports = Vec<(String, Option<ObservedPeer>)>;

/// Runs until the supervisor ends.
pub(super) async fn poll_peers(source: LocalNetwork, rounds: mpsc::Sender<PeerReports>) {
    let connections = Connections::default();
    loop {
        let peers = source.peers().len() as u32;
        tokio::time::sleep(POLL_INTERVAL + POLL_INTERVAL_PER_PEER * peers).await;
        if rounds.send(collect_reports(&connections, &source).await).await.is_err() {
            return;
        }
    }
}

async fn collect_reports(connections: &Connections, source: &LocalNetwork) -> PeerReports {
    let peers = source.peers();
    let identity = source.identity().ok();
    let identity = identity.as_ref();
    let calls = peers.iter().map(|member| async move {
        let request = GetReportRequest { partners: true, ..GetReportRequest::default() };
        let call =
            connections.call(&member.peer, member.port?, identity?, CALL_TIMEOUT, async |mut client| {
                client.get_report(request).await
            });
        read_report(&member.peer, &call.await.ok()?).ok()
    });
    let reports = join_all(calls).await;
    peers.iter().map(|member| member.peer.pod.clone()).zip(reports).collect()
}
