//! Asks linked peers for a report of their state (transactions, outbox, certificate, problems), and answers
//! their requests, so that any peer can list the members of the whole network. The answers are cached briefly
//! (see `Round`).
//!
//! Any peer of the network may ask, so an answer neither names private registers nor counts their
//! transactions or members.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use futures::future::join_all;
use prost::Message as _;
use sorcha_peer_core::presence::{PresenceRules, name_of};
use sorcha_peer_core::types::PeerId;
use sorcha_peer_core::view::isolation::SparePaths;
use sorcha_peer_core::view::{PeerView, State, StatusView};
use sorcha_peer_net::transport::{ReportRequest, Transport};
use sorcha_peer_system::clock::wall_now;
use sorcha_proto::v1;
use sorcha_registers::trust_domain_of;
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};
use tokio_stream::wrappers::BroadcastStream;

use super::reported_problems::{
    has_problem_list, remove_problem_list, report_problems, restrict_to_partner, sanitize,
};
use crate::handle::{NodeHandle, Stopped};
use crate::telemetry::readiness::Readiness;

/// How long the answers of other peers are reused. It bounds the requests that this peer sends, however often
/// it is asked.
const REUSE_TIME: Duration = Duration::from_millis(400);
/// How long a peer may take to answer, beyond two round trips; twice as long if it asks others first. Guess.
const ANSWER_TIMEOUT: Duration = Duration::from_millis(400);
/// How long an answer waits for a new check for problems: a small part of `ANSWER_TIMEOUT`.
const CHECK_WAIT: Duration = Duration::from_millis(100);
/// Requests that are answered at a time; further ones wait or are dropped. Guess.
const ANSWERS_MAX: usize = 16;
/// Bytes of the reports in an answer: three quarters of a frame.
const ANSWER_BYTES_MAX: usize = 48 * 1024;

/// Collects and gives reports.
#[derive(Debug)]
pub struct Reports {
    node: NodeHandle,
    transport: Transport,
    readiness: Readiness,
    admin_address: String,
    heartbeat: Duration,
    /// The cached round for `collect(false)` and for `collect(true)`.
    rounds: [Mutex<Option<Arc<Round>>>; 2],
}

/// The answers to one *round*, in which this peer sends one request to each linked peer.
#[derive(Debug)]
pub struct Round {
    /// The report of this peer when the round began.
    pub own: v1::Report,
    /// By SPIFFE URI.
    pub others: BTreeMap<String, v1::Report>,
    ended: Instant,
}

impl Reports {
    /// `admin_address`: where the dashboard listens. `heartbeat`: `discovery.heartbeatInterval`.
    pub fn new(
        node: NodeHandle,
        transport: Transport,
        readiness: Readiness,
        admin_address: String,
        heartbeat: Duration,
    ) -> Self {
        Self { node, transport, readiness, admin_address, heartbeat, rounds: Default::default() }
    }

    /// The known peers, and the rules that decide which of them are connected.
    pub async fn peers(&self) -> Result<(Vec<PeerView>, PresenceRules), Stopped> {
        let status = self.node.status().await?;
        Ok((self.node.network().peer_views().await?, self.rules(&status)))
    }

    fn rules(&self, status: &StatusView) -> PresenceRules {
        PresenceRules::new(status, self.heartbeat, wall_now())
    }

    /// Asks the linked peers. With `indirect`, those of a small network also report on peers to which this
    /// one has no link.
    pub async fn collect(&self, indirect: bool) -> Result<Arc<Round>, Stopped> {
        let mut last = self.rounds[usize::from(indirect)].lock().await;
        if let Some(round) = last.as_ref().filter(|round| round.ended.elapsed() < REUSE_TIME) {
            return Ok(Arc::clone(round));
        }
        let (peers, rules) = self.peers().await?;
        let own = self.own_report(&self.node.status().await?, &peers);
        let of_linked_peers = indirect && rules.is_full_mesh && peers.iter().any(|peer| peer.link.is_none());
        let asked = peers.iter().filter(|peer| rules.is_responsive(peer));
        let answers = join_all(asked.map(|peer| ask_peer(&self.transport, peer, of_linked_peers))).await;
        let mut others = BTreeMap::<String, v1::Report>::new();
        let mut forwarded = BTreeMap::new();
        for (uri, reports) in answers.into_iter().flatten() {
            // A list has commands that an administrator may run, so a partner's peer cannot supply one.
            let is_partner = self.is_partner(&uri);
            let accept = |report: v1::Report| if is_partner { remove_problem_list(report) } else { report };
            others.extend(reports.own.map(|report| (uri, accept(report))));
            for (uri, report) in reports.linked {
                let kept: &mut v1::Report = forwarded.entry(uri).or_default();
                if !has_problem_list(kept) {
                    *kept = accept(report);
                }
            }
        }
        for peer in peers.iter().filter(|peer| of_linked_peers && peer.link.is_none()) {
            others.extend(forwarded.remove_entry(&peer.uri));
        }
        for (uri, report) in &mut others {
            sanitize(report, name_of(uri));
        }
        let round = Arc::new(Round { own, others, ended: Instant::now() });
        *last = Some(Arc::clone(&round));
        Ok(round)
    }

    fn is_partner(&self, uri: &str) -> bool {
        trust_domain_of(uri) != trust_domain_of(&self.node.identity().uri)
    }

    fn own_report(&self, status: &StatusView, peers: &[PeerView]) -> v1::Report {
        let SparePaths { has_punched_link, neighbours } =
            SparePaths::of(PeerId::of_uri(&self.node.identity().uri), peers);
        let store = self.node.store().stats();
        let problems = self.node.problems().latest();
        let credentials = self.node.registers().settings().tls.current();
        v1::Report {
            transactions: store.open_transactions,
            floor_unix_ms: store.floor.as_unix_ms(),
            outbox: status.outbox,
            certificate_not_after_unix_ms: self
                .readiness
                .certificate()
                .map_or(0, |it| it.not_after.as_unix_ms()),
            draining: status.state == State::Draining,
            spare_paths: Some(v1::SparePaths { has_punched_link, neighbours }),
            mutes: self.node.problems().shared_mutes(),
            admin_address: self.admin_address.clone(),
            // A partner's operator waits for these before it replaces its own root.
            root_digests: credentials.bundle.roots().map(|root| root.sha256().to_vec().into()).collect(),
            ..problems.map_or_default(|list| report_problems(&list, &self.node.identity().name))
        }
    }

    /// Answers the requests of linked peers until it is dropped.
    pub async fn serve(self: Arc<Self>) {
        let requests = BroadcastStream::new(self.transport.subscribe_report_requests());
        let reports = &*self;
        requests
            .for_each_concurrent(ANSWERS_MAX, |request| async move {
                // A dropped request is asked again by the next round.
                if let Ok(request) = request {
                    let _stopped = reports.answer(request).await;
                }
            })
            .await;
    }

    async fn answer(&self, (link, request): ReportRequest) -> Result<(), Stopped> {
        // The core lists only links whose Hello it has accepted.
        let peers = self.node.network().peer_views().await?;
        let asker = peers.iter().find(|peer| peer.link.as_ref().is_some_and(|it| it.link == link));
        let Some(asker) = asker else { return Ok(()) };
        let is_partner = self.is_partner(&asker.uri);
        if !is_partner {
            self.node.problems().refresh(CHECK_WAIT).await;
        }
        let mut status = self.node.status().await?;
        let rules = self.rules(&status);
        if rules.has_private_registers {
            // The outbox counts private transactions too.
            status.outbox = status.outbox_open;
        }
        let disclose = |report: v1::Report| if is_partner { restrict_to_partner(report) } else { report };
        let mut answer =
            v1::Reports { own: Some(disclose(self.own_report(&status, &peers))), ..v1::Reports::default() };
        if request.of_linked_peers {
            let revealed = peers.iter().filter(|peer| rules.may_reveal_link(peer));
            let revealed: BTreeSet<&String> = revealed.map(|peer| &peer.uri).collect();
            let round = self.collect(false).await?;
            let linked = round.others.iter().filter(|(uri, _)| revealed.contains(uri));
            add_linked(
                &mut answer,
                linked.map(|(uri, report)| (uri.clone(), disclose(report.clone()))).collect(),
            );
        }
        self.transport.send_reports(link, answer);
        Ok(())
    }
}

/// Adds the reports of linked peers as far as they fit. Their lists of problems get only the room that is
/// left, so that one long list does not displace other peers.
fn add_linked(answer: &mut v1::Reports, linked: Vec<(String, v1::Report)>) {
    let short: Vec<_> =
        linked.iter().map(|(uri, report)| (uri.clone(), remove_problem_list(report.clone()))).collect();
    for (uri, report) in short.into_iter().chain(linked) {
        if answer.encoded_len() + uri.len() + report.encoded_len() <= ANSWER_BYTES_MAX {
            answer.linked.insert(uri, report);
        }
    }
}

/// Asks a linked peer, and returns its URI with the answer. `None` if it does not answer in time.
pub(crate) async fn ask_peer(
    transport: &Transport,
    peer: &PeerView,
    of_linked_peers: bool,
) -> Option<(String, v1::Reports)> {
    let link = peer.link.as_ref()?;
    let wait = ANSWER_TIMEOUT * (1 + u32::from(of_linked_peers)) + 2 * link.rtt.unwrap_or_default();
    let asking = transport.request_reports(link.link, v1::ReportRequest { of_linked_peers });
    Some((peer.uri.clone(), timeout(wait, asking).await.ok()??))
}
