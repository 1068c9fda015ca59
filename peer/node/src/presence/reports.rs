//! Asks linked peers for a report of their state (transactions, outbox, certificate, problem), and answers their requests, so that any peer
//! can list the members of the whole network. One request to all linked peers is a round; its result is cached briefly.
//!
//! Any peer of the network may ask, so an answer holds nothing that changes with the transactions or members of private registers.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use futures::future::join_all;
use prost::Message as _;
use sorcha_peer_core::presence::PresenceRules;
use sorcha_peer_core::view::{PeerView, StatusView};
use sorcha_peer_identity::tls::TlsState;
use sorcha_peer_net::transport::{ReportRequest, Transport, printable};
use sorcha_peer_system::clock::wall_now;
use sorcha_proto::v1;
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};
use tokio_stream::wrappers::BroadcastStream;

use crate::handle::{NodeHandle, Stopped};
use crate::telemetry::readiness::Readiness;

/// How long the answers of other peers are reused. It bounds the requests that this peer sends, however often it is asked.
const REUSE_TIME: Duration = Duration::from_millis(400);
/// How long a peer may take to answer, beyond two round trips; twice as long if it asks others first. Guess.
const ANSWER_TIMEOUT: Duration = Duration::from_millis(400);
/// Requests that are answered at a time; further ones wait or are dropped. Guess.
const ANSWERS_MAX: usize = 16;
/// Bytes of an answer after which no further report is added: half a frame.
const ANSWER_BYTES_MAX: usize = 32 * 1024;

/// Collects and gives reports.
#[derive(Debug)]
pub struct Reports {
    node: NodeHandle,
    transport: Transport,
    readiness: Readiness,
    admin_address: String,
    heartbeat: Duration,
    tls: Option<Arc<TlsState>>,
    /// The cached round for `collect(false)` and for `collect(true)`.
    rounds: [Mutex<Option<Arc<Round>>>; 2],
}

/// The answers to one round of requests.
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
        Self { node, transport, readiness, admin_address, heartbeat, tls: None, rounds: Default::default() }
    }

    /// Makes reports name the trusted roots, which a partner's operator waits for before it replaces its own.
    #[must_use]
    pub fn with_roots(self, tls: Arc<TlsState>) -> Self {
        Self { tls: Some(tls), ..self }
    }

    /// The known peers, and the rules that decide which of them are connected.
    pub async fn peers(&self) -> Result<(Vec<PeerView>, PresenceRules), Stopped> {
        let status = self.node.status().await?;
        let peers = self.node.peers().await?.into_iter().map(|known| known.peer).collect();
        Ok((peers, self.rules(&status)))
    }

    fn rules(&self, status: &StatusView) -> PresenceRules {
        PresenceRules::new(status, self.heartbeat, wall_now())
    }

    /// Asks the linked peers. With `indirect`, those of a small network also report on peers to which this one has no link.
    pub async fn collect(&self, indirect: bool) -> Result<Arc<Round>, Stopped> {
        let mut last = self.rounds[usize::from(indirect)].lock().await;
        if let Some(round) = last.as_ref().filter(|round| round.ended.elapsed() < REUSE_TIME) {
            return Ok(Arc::clone(round));
        }
        let own = self.own_report(self.node.status().await?);
        let (peers, rules) = self.peers().await?;
        let of_linked_peers = indirect && rules.is_full_mesh && peers.iter().any(|peer| peer.link.is_none());
        let asked = peers.iter().filter(|peer| rules.is_responsive(peer));
        let answers = join_all(asked.map(|peer| ask_peer(&self.transport, peer, of_linked_peers))).await;
        let (mut others, mut forwarded) = (BTreeMap::new(), BTreeMap::new());
        for (uri, reports) in answers.into_iter().flatten() {
            others.extend(reports.own.map(|report| (uri, report)));
            forwarded.extend(reports.linked);
        }
        for peer in peers.iter().filter(|peer| of_linked_peers && peer.link.is_none()) {
            others.extend(forwarded.remove_entry(&peer.uri));
        }
        for report in others.values_mut() {
            report.problem = printable(&report.problem);
            report.admin_address = printable(&report.admin_address);
        }
        let round = Arc::new(Round { own, others, ended: Instant::now() });
        *last = Some(Arc::clone(&round));
        Ok(round)
    }

    fn own_report(&self, status: StatusView) -> v1::Report {
        let store = self.node.store().stats();
        let problem = status.store_fault.or(status.duplicate).or(status.clock.fault);
        let credentials = self.tls.as_ref().map(|tls| tls.current());
        let roots = credentials.iter().flat_map(|it| it.bundle.roots());
        v1::Report {
            transactions: store.open_transactions,
            floor_unix_ms: store.floor.as_unix_ms(),
            outbox: status.outbox,
            certificate_not_after_unix_ms: self
                .readiness
                .certificate()
                .map_or(0, |it| it.not_after.as_unix_ms()),
            problem: problem.or_else(|| self.readiness.certificate_fault(wall_now())).unwrap_or_default(),
            admin_address: self.admin_address.clone(),
            root_digests: roots.map(|root| root.sha256().to_vec().into()).collect(),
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
        let peers = self.node.peers().await?;
        if !peers.iter().any(|known| known.peer.link.as_ref().is_some_and(|it| it.link == link)) {
            return Ok(());
        }
        let mut status = self.node.status().await?;
        let rules = self.rules(&status);
        if rules.has_private_registers {
            // The outbox counts private transactions too, and the store's error may name one.
            status.outbox = status.outbox_open;
            status.store_fault = status.store_fault.map(|_| "its store refuses transactions".to_owned());
        }
        let mut answer = v1::Reports { own: Some(self.own_report(status)), ..v1::Reports::default() };
        if request.of_linked_peers {
            let revealed = peers.iter().map(|known| &known.peer).filter(|peer| rules.may_reveal_link(peer));
            let revealed: BTreeSet<&String> = revealed.map(|peer| &peer.uri).collect();
            let round = self.collect(false).await?;
            for (uri, report) in round.others.iter().filter(|(uri, _)| revealed.contains(uri)) {
                if answer.encoded_len() > ANSWER_BYTES_MAX {
                    break;
                }
                answer.linked.insert(uri.clone(), report.clone());
            }
        }
        self.transport.send_reports(link, answer);
        Ok(())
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
