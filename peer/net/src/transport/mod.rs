//! Links to other peers over TLS: listening, dialling, sending and receiving frames.
//!
//! It does not interpret frames: it sends them to the driver as [`Input`]s, between a `LinkUp` and a
//! `LinkDown`. One port serves gRPC (`PeerLink`) and REST; a peer is identified by its certificate.
//!
//! [`Transport`] is the handle to all of it. Each module imports only those in the rows below it:
//!
//! | module | job |
//! |---|---|
//! | `listen` | accepts connections, and serves their calls |
//! | `dial_back` | tests at which addresses remote peers reach this one |
//! | `dial` | opens links, chooses their transport, replaces them |
//! | `context` | the state that dialling and listening share |
//! | `link` | the open links: send queues, reading, rate limits |
//! | `relay` | carries a connection through a third peer |
//! | `connection` | one TLS connection, with the identity of its remote side |
//! | `tunnel` | carries a connection in single calls, where long-lived streams do not pass |
//! | `tcp`, `config`, `settings` | outgoing TCP, proxies and simultaneous opens; configured and fixed values |
//! | `progress` | timeouts that count only silence |
//!
//! A transport yields a byte stream for TLS; `tunnel` is an example. To add one:
//!
//! 1. Add a variant to `TransportKind` in `common/settings/src/types.rs`.
//! 2. Open its stream in `dial/attempt.rs` (`open_over`), and pass accepted streams to `listen/acceptor.rs`.
//! 3. Add its name and its variant to the setting `links.rungs` in `common/settings/src/table.rs`.
//!    `dial/selector.rs` chooses among the enabled ones.

mod config;
mod connection;
mod context;
mod dial;
mod dial_back;
#[cfg(feature = "fuzzing")]
pub mod fuzzing;
mod link;
mod listen;
mod progress;
mod relay;
mod settings;
mod tcp;
mod tunnel;

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use jiff::Timestamp;
use parking_lot::Mutex;
use sorcha_peer_core::Input;
use sorcha_peer_core::address::{AddressScope, DialBackResult};
use sorcha_peer_core::ban::{Ban, Subject};
use sorcha_peer_core::event::SendPriority;
use sorcha_peer_core::message::Frame;
use sorcha_peer_core::path::{FamilyProbe, LinkPath, Punch};
use sorcha_peer_core::types::{Address, LinkId, OpId, PeerId};
use sorcha_peer_identity::tls::TlsState;
use sorcha_proto::v1;
use sorcha_tasks::spawn_essential;
use tokio::sync::{broadcast, mpsc};
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout_at};

pub use crate::error_text::{call_error_text, printable};
pub use config::{Timeouts, TransportConfig};
pub use connection::{ConnectionError, PeerInfo};
pub use dial::{ProbedPeer, probe, server_name};
pub use link::{ByteCounts, KeeperMessage, ReportRequest, Traffic};
pub use relay::RelayStats;
pub use tcp::{connect, connect_directly};

use context::TransportContext;
use dial::{Dialer, PunchedConnection};
use dial_back::DialBackClient;
use relay::Forwarder;

/// The handle to the peer port and all links. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Transport {
    context: Arc<TransportContext>,
    dialer: Arc<Dialer>,
    /// The task that serves the peer port, until the shutdown takes it.
    server: Arc<Mutex<Option<JoinHandle<()>>>>,
    dial_back: Arc<DialBackClient>,
    to_listener: mpsc::Sender<PunchedConnection>,
}

impl Transport {
    /// Opens the peer port, and serves `rest` on it beside the links. Returns the address with the port.
    pub fn start(
        config: TransportConfig,
        tls: Arc<TlsState>,
        inputs: mpsc::Sender<Input>,
        rest: axum::Router,
    ) -> std::io::Result<(Self, SocketAddr)> {
        let (socket, bound) = listen::bind(config.listen.peer)?;
        let (incoming, relayed) = mpsc::channel(listen::CONNECTIONS_WAITING_MAX);
        let (to_listener, punched) = mpsc::channel(listen::CONNECTIONS_WAITING_MAX);
        let context = Arc::new(TransportContext::new(config, tls, inputs, Forwarder::new(incoming)));
        let dialer = Arc::new(Dialer::new(Arc::clone(&context)));
        let dial_back = Arc::new(DialBackClient::new());
        let serving =
            listen::serve(Arc::clone(&context), socket, relayed, punched, Arc::clone(&dial_back), rest);
        let server = Arc::new(Mutex::new(Some(spawn_essential("peer port", serving))));
        Ok((Self { context, dialer, server, dial_back, to_listener }, bound))
    }

    /// Opens a link in the background. `LinkUp` or `DialFailed` follows within the timeout of a dial.
    pub fn dial(&self, op: OpId, address: Address, expected: Option<PeerId>) {
        tokio::spawn(dial::dial_address(Arc::clone(&self.dialer), op, address, expected, LinkPath::Direct));
    }

    /// As [`Transport::dial`], for the address of `peer` on this machine's LAN. Neither side publishes an
    /// address because of this link.
    pub fn dial_local(&self, op: OpId, address: SocketAddr, peer: PeerId) {
        let address = Address::new(address.to_string());
        tokio::spawn(dial::dial_address(Arc::clone(&self.dialer), op, address, Some(peer), LinkPath::Local));
    }

    /// Opens a link through two NATs in the background. The client of TLS gets `LinkUp` or `DialFailed`. The
    /// server gets `DialFailed` if no connection opens, and otherwise accepts the link like any other.
    pub fn punch(&self, punch: Punch) {
        tokio::spawn(dial::punch_through_nats(Arc::clone(&self.dialer), punch, self.to_listener.clone()));
    }

    /// Finds out this peer's public address in one address family, in the background. `OtherFamilyObserved`
    /// follows on success.
    pub fn observe_other_family(&self, probe: FamilyProbe) {
        tokio::spawn(dial::observe_other_family(Arc::clone(&self.dialer), probe));
    }

    /// Waits until [`Transport::dial`] has opened a link since the last call. Only one task may wait.
    pub async fn wait_for_dialled_link(&self) {
        self.dialer.link_opened.notified().await;
    }

    /// Opens a link to `peer` in the background, through the peer at the other end of the link `relay`.
    /// `LinkUp` or `DialFailed` follows within the timeout of a handshake.
    pub fn dial_through(&self, op: OpId, relay: LinkId, peer: PeerId) {
        tokio::spawn(dial::dial_through_relay(Arc::clone(&self.dialer), op, relay, peer));
    }

    /// What this peer forwards for other peers.
    pub fn relay_stats(&self) -> RelayStats {
        self.context.links.forwarder.stats()
    }

    /// Queues a frame and returns the encoded bytes that it adds. A link whose queue is full is closed as too
    /// slow. A frame for a closed link is dropped. A frame that will be packed waits for
    /// [`Transport::flush`], and adds 0 bytes here: [`Transport::take_byte_counts`] has its size.
    pub fn send(&self, link: LinkId, class: SendPriority, frame: &Frame) -> Option<usize> {
        self.context.links.get(link)?.send(class, frame)
    }

    /// Whether a link spends processor time to send pushes and chunks in fewer bytes. Off at first.
    pub fn set_packing(&self, link: LinkId, is_on: bool) {
        if let Some(link) = self.context.links.get(link) {
            link.packing.set(is_on);
        }
    }

    /// Notes how long work waits for the processor at present. Links pack less while it is short.
    pub fn note_processor_wait(&self, wait: Duration) {
        self.context.links.shared.budget.note_processor_wait(wait);
    }

    /// Releases the frames that are to be packed. The driver calls this at the end of each turn, so that a
    /// burst is packed as a whole.
    pub fn flush(&self) {
        self.context.links.shared.end_turn();
    }

    /// The encoded bytes a second that a link has passed to its connection in the last 8 s. `None` if it is
    /// closed or younger than a second.
    pub fn send_rate(&self, link: LinkId) -> Option<u64> {
        self.context.links.get(link)?.send_rate()
    }

    /// The bytes that only the transport can count, since the last call.
    pub fn take_byte_counts(&self) -> ByteCounts {
        self.context.links.shared.counters.take()
    }

    /// Asks a linked peer for status reports, and waits for its answer. `None` if the link is closed or that
    /// peer gives none.
    pub async fn request_reports(&self, link: LinkId, request: v1::ReportRequest) -> Option<v1::Reports> {
        let link = self.context.links.get(link)?;
        link.request_reports(request).await
    }

    /// The requests for reports of all links. A slow subscriber misses the oldest.
    pub fn subscribe_report_requests(&self) -> broadcast::Receiver<ReportRequest> {
        self.context.links.report_requests.subscribe()
    }

    /// Answers a request for reports. The answer is dropped if the link is closed or too slow.
    pub fn send_reports(&self, link: LinkId, reports: v1::Reports) {
        if let Some(link) = self.context.links.get(link) {
            link.send_reports(reports);
        }
    }

    /// Asks a linked peer what its retention has removed. `None` if the link is closed or that peer does not
    /// tell.
    pub async fn request_expired(&self, link: LinkId) -> Option<Vec<v1::ExpiredRange>> {
        let link = self.context.links.get(link)?;
        link.request_expired().await
    }

    /// The links on which such requests arrive. A slow subscriber misses the oldest.
    pub fn subscribe_expired_requests(&self) -> broadcast::Receiver<LinkId> {
        self.context.links.expired_requests.subscribe()
    }

    /// Answers such a request. The answer is dropped if the link is closed or too slow.
    pub fn send_expired(&self, link: LinkId, ranges: Vec<v1::ExpiredRange>) {
        if let Some(link) = self.context.links.get(link) {
            link.send_expired(ranges);
        }
    }

    /// Keeps links to the peers that keep the same cursors, and passes their messages to `messages`.
    pub async fn set_cursor_keepers(&self, keepers: Vec<PeerId>, messages: mpsc::Sender<KeeperMessage>) {
        self.context.links.cursor_inbox.open(keepers.clone(), messages);
        // Fails only if the peer is stopping.
        let _ = self.context.inputs.send(Input::CursorKeepers(keepers)).await;
    }

    /// Sends a message to such a peer. It is dropped if there is no link, or the link is too slow.
    pub fn send_cursors(&self, keeper: &PeerId, message: v1::CursorExchange) {
        if let Some(link) = self.context.links.to_keeper(keeper) {
            link.send_cursors(message);
        }
    }

    /// The direct links that this side has dialled, each with the remote peer and the channel for further
    /// calls.
    pub fn dialled_links(&self) -> Vec<(LinkId, PeerInfo, tonic::transport::Channel)> {
        self.context.links.dialled()
    }

    /// Replaces the addresses that the core dials to find its first peers.
    pub async fn set_bootstrap(&self, addresses: Vec<Address>) {
        // Fails only if the peer is stopping.
        let _ = self.context.inputs.send(Input::Bootstrap { addresses }).await;
    }

    /// The bytes sent and received on a link; zeros for a closed link.
    pub fn traffic(&self, link: LinkId) -> Traffic {
        self.context.links.get(link).map_or_else(Traffic::default, |link| link.traffic())
    }

    /// Sends what is queued within a timeout, then closes the link; `LinkDown` follows.
    pub fn close(&self, link: LinkId, reason: String) {
        if let Some(link) = self.context.links.get(link) {
            link.close(reason);
        }
    }

    /// Asks one of the peers that this one has dialled, in round-robin order, to dial this peer at `port`.
    /// `None` if there is no such peer or it does not answer.
    pub async fn request_dial_back(&self, port: u16) -> Option<DialBackResult> {
        self.dial_back.ask_next_peer(&self.context.links, port).await
    }

    /// The addresses by which remote peers reach this one. A slow subscriber misses the oldest.
    pub fn subscribe_dialled_addresses(&self) -> broadcast::Receiver<DialBackResult> {
        self.dial_back.subscribe()
    }

    /// Closes links from addresses that this machine no longer has, so that they are dialled again.
    pub fn set_local_addresses(&self, addresses: &[IpAddr]) {
        self.context
            .links
            .close_without_address(|it| AddressScope::of(it).is_none() || addresses.contains(&it));
    }

    /// Refuses new connections from the networks among these bans.
    pub fn set_bans(&self, bans: &[Ban]) {
        let networks = bans.iter().filter_map(|ban| match ban.subject {
            Subject::Network(network) => Some(network),
            Subject::Peer(_) => None,
        });
        self.context.banned_networks.store(Arc::new(networks.collect()));
    }

    /// Certificates, roots or revocations were loaded: closes links to peers that are no longer trusted, and
    /// replaces those that were opened with another certificate of this peer.
    pub fn trust_changed(&self) {
        self.close_untrusted();
        let own_certificate = self.context.tls.current().certificate_sha256;
        for link in
            self.context.links.all().iter().filter(|link| link.own_certificate_sha256 != own_certificate)
        {
            link.outdated.notify_one();
        }
    }

    /// Closes links to peers whose certificate would be refused in a handshake now. After a load of the roots
    /// this checks a signature for each link: call it on a thread for blocking work.
    pub fn close_untrusted(&self) {
        let now = Timestamp::now();
        let chains = Arc::clone(&self.context.tls.current().chains);
        for link in self.context.links.all() {
            let Some((leaf, intermediates)) = link.info.chain.split_first() else { continue };
            if let Err(error) = chains.check_now(leaf, intermediates, now) {
                link.abort(format!("the remote peer is no longer trusted: {error}"));
            }
        }
    }

    /// Replaces a link if the remote peer's certificate is another one than when it was opened.
    pub fn certificate_seen(&self, link: LinkId, certificate: &[u8]) {
        let link = self.context.links.get(link);
        let is_other =
            |link: &Arc<link::Link>| link.info.chain.first().is_some_and(|shown| **shown != *certificate);
        if let Some(link) = link.filter(is_other) {
            link.outdated.notify_one();
        }
    }

    /// SHA-256 of the roots by which the remote peers of all links are trusted. If there is only one root,
    /// that one.
    pub fn roots_in_use(&self) -> BTreeSet<[u8; 32]> {
        let now = Timestamp::now();
        let credentials = self.context.tls.current();
        let mut roots = credentials.bundle.roots().map(|root| *root.sha256());
        if let (Some(only), None) = (roots.next(), roots.next()) {
            return BTreeSet::from([only]);
        }
        let links = self.context.links.all();
        let chains = links.iter().filter_map(|link| link.info.chain.split_first());
        let chains = chains.filter_map(|(leaf, rest)| credentials.chains.check_now(leaf, rest, now).ok());
        chains.map(|chain| chain.root_sha256).collect()
    }

    /// Refuses new links and dials nothing from now on. Open links stay open.
    pub fn stop_new_links(&self) {
        self.context.stopping.cancel();
    }

    /// Links that are open or being dialled. A link is removed after its last input.
    pub fn link_count(&self) -> usize {
        self.context.links.count()
    }

    /// Stops listening, closes all links, and cuts the rest at the deadline. Each link sends its `LinkDown`,
    /// so the driver has to take inputs meanwhile.
    pub async fn shutdown(&self, deadline: Duration) {
        let until = Instant::now() + deadline;
        self.stop_new_links();
        for link in self.context.links.all() {
            link.close("the peer is shutting down".into());
        }
        let _ = timeout_at(until, self.context.links.wait_until_empty()).await;
        self.context.connections.cancel();
        let Some(mut server) = self.server.lock().take() else { return };
        if timeout_at(until, &mut server).await.is_err() {
            server.abort();
        }
    }
}
