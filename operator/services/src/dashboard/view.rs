//! Produces the data for the dashboard's HTTP handlers. Polls the peers of a network while a page is open and
//! combines their reports as JSON; also publishes test transactions and finds out when they reach each peer.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::join_all;
use futures::stream::{self, StreamExt as _};
use jiff::Timestamp;
use parking_lot::Mutex;
use serde_json::{Value, json};
use sorcha_operator_plan::problems::{NetworkProblems, PeerAnswer, PeerAnswers};
use sorcha_pki::enrolment::NetworkRef;
use sorcha_proto::v1::operate_client::OperateClient;
use sorcha_proto::v1::{self, GetReportRequest, PeerReport, TestRequest};
use tokio::sync::{Semaphore, watch};
use tonic::transport::Channel;
use tonic::{Response, Status};

use super::{DashboardError, NetworkMember, NetworkMembers, NetworkSource};
use crate::error_chain;
use crate::peers::{Connections, read_problems};

/// A poll is reused for this long, plus `AGE_MAX_PER_PEER` for each peer (guess: a call costs 1 ms of
/// processor time).
const AGE_MAX: Duration = Duration::from_millis(700);
const AGE_MAX_PER_PEER: Duration = Duration::from_millis(5);
/// Longest wait for reports before the page is answered. Calls to silent peers have timed out by then.
const WAIT_MAX: Duration = Duration::from_millis(1_700);
/// The same for networks of more than [`POLLED_MAX`] peers, which cannot all answer soon (guess).
const WAIT_MAX_LARGE: Duration = Duration::from_millis(300);
/// Peers that are polled at the same time. Guess: more new connections at once would delay the page.
const POLLED_MAX: usize = 256;
/// Concurrent calls (guess: half of the controller's own limit).
const CALLS_MAX: usize = 32;
/// A peer that takes longer is shown as silent (guess: a page should update within 2 s).
const RESPONSE_TIMEOUT: Duration = Duration::from_millis(1_500);
/// Longest response: 4,096 links of 200 bytes.
const RESPONSE_BYTES_MAX: usize = 1024 * 1024;
/// Networks cached at most; beyond it the cache is cleared.
const NETWORKS_MAX: usize = 256;

/// The last report of each peer, or why it does not answer, by name.
type Answers = Arc<Mutex<BTreeMap<String, Arc<Result<PeerReport, String>>>>>;

/// A round of calls to all peers of a network. It continues when the request that started it has ended.
#[derive(Clone)]
struct Poll {
    began: Instant,
    members: Arc<NetworkMembers>,
    answers: Answers,
    /// Closed once all have answered.
    under_way: watch::Receiver<()>,
}

impl Poll {
    fn is_fresh(&self) -> bool {
        let is_under_way = self.under_way.has_changed().is_ok();
        is_under_way || self.began.elapsed() < AGE_MAX + AGE_MAX_PER_PEER * self.members.peers.len() as u32
    }

    fn collect_problems(&self) -> PeerAnswers {
        let answers = self.answers.lock();
        let peers = self.members.peers.iter().map(|NetworkMember { peer, .. }| {
            let answer = match answers.get(&peer.pod).map(|answer| &**answer) {
                Some(Ok(report)) => read_problems(&peer.pod, &report.health, &report.problems, &report.mutes)
                    .map_or(PeerAnswer::NoList, PeerAnswer::List),
                _ => PeerAnswer::Silence,
            };
            (peer.pod.clone(), answer)
        });
        peers.collect()
    }

    /// The response for the page. It has the previous result of a peer that has not answered yet.
    fn to_json(&self, network: &NetworkRef) -> Value {
        let answers = self.answers.lock().clone();
        let peers =
            self.members.peers.iter().map(|NetworkMember { pool, peer, local_admin_port, .. }| {
                // An empty `silent` without a `report` tells the page that the peer's first answer is still
                // awaited.
                let mut shown = json!({ "name": peer.pod, "pool": pool, "uri": peer.uri, "silent": "" });
                if let Some(port) = local_admin_port {
                    shown["dashboard"] = json!(format!("http://127.0.0.1:{port}/dashboard/"));
                }
                match answers.get(&peer.pod).map(|answer| &**answer) {
                    Some(Ok(report)) => shown["report"] = summarise_report(report),
                    Some(Err(why)) => shown["silent"] = json!(why),
                    None => {}
                }
                shown
            });
        let conditions = self.members.status.conditions.iter().map(
            |it| json!({ "type": it.type_, "status": it.status, "reason": it.reason, "message": it.message }),
        );
        let of_peers = self.collect_problems();
        let unknown_peers =
            of_peers.iter().filter(|(_, answer)| answer.list().is_none()).map(|(peer, _)| peer);
        let mutes = of_peers.iter().flat_map(|(peer, answer)| {
            answer.list().into_iter().flat_map(|list| &list.mutes).map(move |mute| {
                json!({ "code": mute.code, "subject": mute.subject, "untilUnixMs": mute.until_unix_ms, "peer": peer })
            })
        });
        let list = NetworkProblems::refresh(&self.members.status, &of_peers, &self.members.commands);
        json!({
            "namespace": network.namespace,
            "name": network.network,
            "atUnixMs": Timestamp::now().as_millisecond(),
            "health": list.health(),
            "problems": list.problems.into_iter().map(v1::Problem::from).collect::<Vec<_>>(),
            "mutes": mutes.collect::<Vec<_>>(),
            "unknownPeers": unknown_peers.collect::<Vec<_>>(),
            "conditions": conditions.collect::<Vec<_>>(),
            "partners": self.members.status.partners,
            "peers": peers.collect::<Vec<_>>(),
        })
    }
}

type CachedPoll = Arc<tokio::sync::Mutex<Option<Poll>>>;

/// Answers the requests of the pages.
pub(super) struct Dashboard {
    pub(super) source: Box<dyn NetworkSource>,
    /// Separate from the controller's connections, so that open pages do not delay its calls.
    connections: Connections,
    calls: Semaphore,
    cached: Mutex<BTreeMap<NetworkRef, CachedPoll>>,
}

impl Dashboard {
    pub(super) fn new(source: impl NetworkSource) -> Self {
        let connections = Connections::default();
        let calls = Semaphore::new(CALLS_MAX);
        Self { source: Box::new(source), connections, calls, cached: Mutex::default() }
    }

    /// The state of a network and its peers, as JSON. All open pages share one poll.
    pub(super) async fn network(self: &Arc<Self>, network: &NetworkRef) -> Result<Value, DashboardError> {
        let cached = {
            let mut cached = self.cached.lock();
            if cached.len() >= NETWORKS_MAX {
                cached.clear();
            }
            Arc::clone(cached.entry(network.clone()).or_default())
        };
        let mut poll = {
            let mut cached = cached.lock().await;
            if let Some(poll) = cached.clone().filter(Poll::is_fresh) {
                poll
            } else {
                let members = self.source.find(network).await?;
                let answers = cached.take().map_or_default(|poll| poll.answers);
                cached.insert(self.poll(members, answers)).clone()
            }
        };
        let wait = if poll.members.peers.len() > POLLED_MAX { WAIT_MAX_LARGE } else { WAIT_MAX };
        let _late = tokio::time::timeout(wait, poll.under_way.changed()).await;
        Ok(poll.to_json(network))
    }

    /// Starts to call all peers. `answers` are those of the previous poll.
    fn poll(self: &Arc<Self>, members: NetworkMembers, answers: Answers) -> Poll {
        let names: BTreeSet<&str> = members.peers.iter().map(|member| &*member.peer.pod).collect();
        answers.lock().retain(|name, _| names.contains(&**name));
        let (finished, under_way) = watch::channel(());
        let poll = Poll { began: Instant::now(), members: Arc::new(members), answers, under_way };
        let dashboard = Arc::clone(self);
        let spawned = poll.clone();
        tokio::spawn(async move {
            let Poll { members, answers, .. } = &spawned;
            let read = async |member| {
                let report = dashboard.read_report(members, member, &[]).await;
                answers.lock().insert(member.peer.pod.clone(), Arc::new(report));
            };
            stream::iter(&members.peers).for_each_concurrent(POLLED_MAX, read).await;
            drop(finished);
        });
        poll
    }

    /// Reads a peer's report. It has the peer's links, or if `arrival_of` is not empty, the arrival of that
    /// transaction.
    async fn read_report(
        &self,
        members: &NetworkMembers,
        member: &NetworkMember,
        arrival_of: &[u8],
    ) -> Result<PeerReport, String> {
        let request = GetReportRequest {
            links: arrival_of.is_empty(),
            arrival_of: arrival_of.to_vec().into(),
            partners: false,
        };
        self.call(members, member, async |mut client| client.get_report(request).await).await
    }

    /// Calls a peer. The error is a sentence.
    async fn call<T>(
        &self,
        members: &NetworkMembers,
        member: &NetworkMember,
        request: impl AsyncFnOnce(OperateClient<Channel>) -> Result<Response<T>, Status> + Clone,
    ) -> Result<T, String> {
        let port = member.port.ok_or("it does not run")?;
        let _permit = self.calls.acquire().await;
        let request = async |client: OperateClient<Channel>| {
            request(client.max_decoding_message_size(RESPONSE_BYTES_MAX)).await
        };
        let answer = self.connections.call(&member.peer, port, &members.identity, RESPONSE_TIMEOUT, request);
        answer.await.map_err(|error| error_chain(&error))
    }

    /// Makes a peer publish a test transaction and returns its id.
    pub(super) async fn test(&self, network: &NetworkRef, peer: &str) -> Result<String, DashboardError> {
        let members = self.source.find(network).await?;
        let member = members.peers.iter().find(|member| member.peer.pod == peer);
        let member = member
            .ok_or_else(|| DashboardError::Missing(format!("{} has no peer {peer}", network.network)))?;
        let published = self.call(&members, member, async |mut client| client.test(TestRequest {}).await);
        Ok(hex::encode(published.await.map_err(DashboardError::Unavailable)?.id))
    }

    /// When a transaction reached each peer: the time since its publication, by the clocks of both machines;
    /// none while it has not arrived.
    pub(super) async fn arrivals(
        &self,
        network: &NetworkRef,
        id: &str,
    ) -> Result<Vec<Value>, DashboardError> {
        let id = hex::decode(id).ok().filter(|id| id.len() == 32);
        let id = id.ok_or_else(|| DashboardError::Missing("an id has 64 hexadecimal digits".to_owned()))?;
        let members = self.source.find(network).await?;
        let arrivals = members.peers.iter().map(async |member| {
            let report = self.read_report(&members, member, &id).await;
            let arrival = report.ok().and_then(|report| report.arrival);
            let after_ms = arrival.map(|it| it.received_unix_ms.saturating_sub(it.published_unix_ms));
            json!({ "name": member.peer.pod, "afterMs": after_ms })
        });
        Ok(join_all(arrivals).await)
    }
}

fn summarise_report(report: &PeerReport) -> Value {
    // Enough to tell roots apart.
    let short = |digest: &[u8]| hex::encode(&digest[..digest.len().min(6)]);
    let links = report
        .links
        .iter()
        .map(|link| json!({ "uri": link.uri, "rttUs": link.rtt_us, "transport": link.transport }));
    json!({
        "state": report.state,
        "health": report.health,
        "software": report.software,
        "uptimeMs": report.uptime_ms,
        "site": report.site,
        "row": report.row,
        "rows": report.rows,
        "known": report.peers_known,
        "linked": report.peers_linked,
        "transactions": report.transactions_held,
        "privateTransactions": report.private_transactions,
        "partial": report.partial,
        "outbox": report.outbox,
        "caughtUp": report.caught_up,
        "storeFault": report.store_fault,
        "reloadFault": report.reload_fault,
        "certificateNotAfterUnixMs": report.certificate_not_after_unix_ms,
        "issuer": short(&report.issuer_digest),
        "bundle": short(&report.bundle_digest),
        "links": links.collect::<Vec<_>>(),
    })
}
