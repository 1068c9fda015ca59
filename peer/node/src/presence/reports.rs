//! Asks linked peers for a report of their state, and answers their requests, so that any peer can list the
//! members of the whole network.
//!
//! A peer asks only while a person or a program looks. [`Reports::collect`] serves commands and dashboards,
//! and [`Reports::poll`] serves the metrics. Both keep the last report of each peer.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use futures::future::join_all;
use prost::Message as _;
use sorcha_peer_core::presence::{PresenceRules, name_of};
use sorcha_peer_core::types::{LinkId, WallTime};
use sorcha_peer_core::view::{PeerView, StatusView};
use sorcha_peer_net::transport::{ReportRequest, Transport};
use sorcha_peer_system::clock::wall_now;
use sorcha_proto::v1::{self, ReportForm};
use sorcha_registers::trust_domain_of;
use tokio::sync::Mutex;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, timeout};
use tokio_stream::wrappers::BroadcastStream;

use super::lag::{Baseline, ReportedLag};
use super::own_report::{OwnReport, STORE_WAIT};
use super::reported_problems::{
    abridge, has_problem_list, remove_problem_list, restrict_to_partner, sanitize,
};
use super::shared_registers::SharedRegisters;
use crate::handle::{NodeHandle, Stopped};
use crate::telemetry::readiness::Readiness;

/// How long the answers of other peers are reused. It bounds the requests that this peer sends, however often
/// it is asked.
const REUSE_TIME: Duration = Duration::from_millis(400);
/// How long a peer may take to answer, beyond two round trips; twice as long if it asks others first. Guess.
const ANSWER_TIMEOUT: Duration = Duration::from_millis(400);
/// How long an answer waits for a new check for problems: a small part of `ANSWER_TIMEOUT`.
const CHECK_WAIT: Duration = Duration::from_millis(100);
/// How often one request is sent: once for each form that other requests on the link may have.
const ATTEMPTS_MAX: usize = 3;
/// Requests that are answered at a time; further ones wait or are dropped. Guess.
const ANSWERS_MAX: usize = 16;
/// Bytes of the reports in an answer: three quarters of a frame.
const ANSWER_BYTES_MAX: usize = 48 * 1024;
/// Between two polls of one peer. The polls of two offices then add less than 5 % to the traffic of an idle
/// shop (docs/internals/benchmarks.md).
const POLL_INTERVAL: Duration = Duration::from_secs(120);
/// How long a polled peer may take to answer. Guess: enough for a slow line that carries a backlog.
const POLL_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a scrape waits for the polled peers; the next scrape shows later answers. Guess.
const POLL_WAIT: Duration = Duration::from_millis(250);

/// Collects and gives reports.
#[derive(Debug)]
pub struct Reports {
    node: NodeHandle,
    transport: Transport,
    own: OwnReport,
    heartbeat: Duration,
    /// The cached rounds: for this peer, and for the peers that ask it about its linked peers.
    full_round: Mutex<Option<Arc<Round>>>,
    public_round: Mutex<Option<Arc<Round>>>,
    /// When each open link was last polled. Locked while a poll runs.
    polled: Arc<Mutex<BTreeMap<LinkId, Instant>>>,
    /// By SPIFFE URI, for the known peers and the members of the roster.
    last: parking_lot::Mutex<BTreeMap<String, Arc<LastReport>>>,
}

/// The answers to one *round*, in which this peer sends one request to each linked peer.
#[derive(Debug)]
pub struct Round {
    /// By SPIFFE URI.
    pub others: BTreeMap<String, v1::Report>,
    ended: Instant,
}

/// What another peer has last reported. It may be brief.
#[derive(Debug)]
pub struct LastReport {
    pub report: v1::Report,
    pub received: WallTime,
    pub lag: ReportedLag,
    /// Its program and version. The core forgets those of a peer that is away.
    pub software: String,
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
        Self {
            own: OwnReport { node: node.clone(), readiness, admin_address },
            node,
            transport,
            heartbeat,
            full_round: Mutex::default(),
            public_round: Mutex::default(),
            polled: Arc::default(),
            last: parking_lot::Mutex::default(),
        }
    }

    /// The known peers, and the rules that decide which of them are connected.
    pub async fn peers(&self) -> Result<(Vec<PeerView>, PresenceRules), Stopped> {
        let status = self.node.status().await?;
        Ok((self.node.network().peer_views().await?, self.rules(&status)))
    }

    fn rules(&self, status: &StatusView) -> PresenceRules {
        PresenceRules::new(status, self.heartbeat, wall_now())
    }

    /// This peer's own report, with its private problems and counts.
    pub async fn own_report(&self, peers: &[PeerView]) -> Result<v1::Report, Stopped> {
        self.own.for_administrator(peers).await
    }

    /// The last report of each peer that has sent one since this peer started, by SPIFFE URI.
    pub fn last_reports(&self) -> BTreeMap<String, Arc<LastReport>> {
        self.last.lock().clone()
    }

    /// Asks the linked peers now. Those of a small network also report on peers to which this one has no
    /// link.
    pub async fn collect(&self) -> Result<Arc<Round>, Stopped> {
        self.ask_all(ReportForm::Full).await
    }

    /// Asks the linked peers of this trust domain for a brief report, each at most once in `POLL_INTERVAL`.
    pub async fn poll(self: &Arc<Self>) {
        let Ok(mut polled) = Arc::clone(&self.polled).try_lock_owned() else { return };
        let reports = Arc::clone(self);
        let polling = tokio::spawn(async move { reports.ask_due(&mut polled).await });
        let _late = timeout(POLL_WAIT, polling).await;
    }

    async fn ask_due(&self, polled: &mut BTreeMap<LinkId, Instant>) -> Result<(), Stopped> {
        let (peers, rules) = self.peers().await?;
        polled.retain(|_, at| at.elapsed() < POLL_INTERVAL);
        let asked = peers.iter().filter(|peer| rules.is_responsive(peer) && !self.is_partner(&peer.uri));
        let linked = asked.filter_map(|peer| Some((peer, peer.link.as_ref()?.link)));
        let due: Vec<(&PeerView, LinkId)> = linked.filter(|(_, link)| !polled.contains_key(link)).collect();
        if due.is_empty() {
            return Ok(());
        }
        polled.extend(due.iter().map(|(_, link)| (*link, Instant::now())));
        self.forget_unknown(&peers);
        let baseline = &self.take_baseline().await?;
        let ask = |(peer, link): (&PeerView, LinkId)| {
            let uri = peer.uri.clone();
            let software = peer.software.clone();
            async move {
                let request = v1::ReportRequest { of_linked_peers: false, form: ReportForm::Brief.into() };
                let answer = timeout(POLL_TIMEOUT, await_answer(&self.transport, link, request)).await;
                if let Some(mut report) = answer.ok().flatten().and_then(|answer| answer.own) {
                    sanitize(&mut report, name_of(&uri));
                    self.remember(vec![(uri, software, report)], baseline.clone()).await;
                }
            }
        };
        let asking: Vec<_> = due.into_iter().map(ask).collect();
        join_all(asking).await;
        Ok(())
    }

    async fn take_baseline(&self) -> Result<Baseline, Stopped> {
        let cutoffs = self.node.registers().cutoffs().await?;
        let open_transactions = self.node.store().stats().open_transactions;
        Ok(Baseline { asked_at: wall_now(), open_transactions, cutoffs })
    }

    /// Compares reports with the store, and keeps them. Each comes with its peer's URI and software.
    async fn remember(&self, reports: Vec<(String, String, v1::Report)>, baseline: Baseline) {
        let store = self.node.store().clone();
        let received = wall_now();
        let compare = move |(uri, software, report): (String, String, v1::Report)| {
            // A store that cannot be read is a problem of this peer, which must not hide those of the others.
            let lag = baseline.compare(&store, &report).unwrap_or_default();
            (uri, Arc::new(LastReport { report, received, lag, software }))
        };
        let compared = spawn_blocking(move || reports.into_iter().map(compare).collect::<Vec<_>>()).await;
        self.last.lock().extend(compared.unwrap_or_default());
    }

    fn forget_unknown(&self, peers: &[PeerView]) {
        let roster = self.node.network().members();
        let members = roster.members.iter().filter(|member| member.state != "removed");
        let known: BTreeSet<&String> =
            members.map(|member| &member.uri).chain(peers.iter().map(|peer| &peer.uri)).collect();
        self.last.lock().retain(|uri, _| known.contains(uri));
    }

    /// `form`: `Public` for reports that this peer passes on, and `Full` for its own use.
    async fn ask_all(&self, form: ReportForm) -> Result<Arc<Round>, Stopped> {
        let is_full = form == ReportForm::Full;
        let mut last = if is_full { &self.full_round } else { &self.public_round }.lock().await;
        if let Some(round) = last.as_ref().filter(|round| round.ended.elapsed() < REUSE_TIME) {
            return Ok(Arc::clone(round));
        }
        let (peers, rules) = self.peers().await?;
        let baseline = self.take_baseline().await?;
        let of_linked_peers = is_full && rules.is_full_mesh && peers.iter().any(|peer| peer.link.is_none());
        let request = v1::ReportRequest { of_linked_peers, form: form.into() };
        let asked = peers.iter().filter(|peer| rules.is_responsive(peer));
        let answers = join_all(asked.map(|peer| ask_peer(&self.transport, peer, request))).await;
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
        if is_full {
            let reported = peers.iter().filter_map(|peer| {
                Some((peer.uri.clone(), peer.software.clone(), others.get(&peer.uri)?.clone()))
            });
            let reported = reported.collect();
            self.forget_unknown(&peers);
            self.remember(reported, baseline).await;
        }
        let round = Arc::new(Round { others, ended: Instant::now() });
        *last = Some(Arc::clone(&round));
        Ok(round)
    }

    fn is_partner(&self, uri: &str) -> bool {
        trust_domain_of(uri) != trust_domain_of(&self.node.identity().uri)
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
        let status = self.node.status().await?;
        let rules = self.rules(&status);
        let form = if is_partner { ReportForm::Public } else { request.form() };
        let shared = match form {
            ReportForm::Full | ReportForm::Brief => SharedRegisters::with(&self.node, &asker.uri).await?,
            ReportForm::Public | ReportForm::Unspecified => SharedRegisters::default(),
        };
        // The answer to a poll stays in the metrics until the next poll, so it should be complete.
        let store_wait = if form == ReportForm::Brief { POLL_TIMEOUT / 2 } else { STORE_WAIT };
        let mut own = self.own.for_peer(shared, &status, &peers, store_wait).await?;
        if form == ReportForm::Brief {
            own = abridge(own, &self.node.identity().name);
        }
        let disclose = |report: v1::Report| if is_partner { restrict_to_partner(report) } else { report };
        let mut answer =
            v1::Reports { own: Some(disclose(own)), form: request.form, ..v1::Reports::default() };
        if request.of_linked_peers {
            let revealed = peers.iter().filter(|peer| rules.may_reveal_link(peer));
            let revealed: BTreeSet<&String> = revealed.map(|peer| &peer.uri).collect();
            let round = self.ask_all(ReportForm::Public).await?;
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
    request: v1::ReportRequest,
) -> Option<(String, v1::Reports)> {
    let link = peer.link.as_ref()?;
    let wait = ANSWER_TIMEOUT * (1 + u32::from(request.of_linked_peers)) + 2 * link.rtt.unwrap_or_default();
    Some((peer.uri.clone(), timeout(wait, await_answer(transport, link.link, request)).await.ok()??))
}

/// A link gives each answer to all requests that wait. An answer in another form may lack fields, or have
/// some that must not be passed on, so the request is repeated.
async fn await_answer(
    transport: &Transport,
    link: LinkId,
    request: v1::ReportRequest,
) -> Option<v1::Reports> {
    for _ in 0..ATTEMPTS_MAX {
        let answer = transport.request_reports(link, request).await?;
        if answer.form == request.form || answer.form == i32::from(ReportForm::Unspecified) {
            return Some(answer);
        }
    }
    None
}
