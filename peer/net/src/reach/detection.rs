//! The background task that finds the addresses at which other peers can dial this one. It asks remote peers
//! to connect back (dial-back), asks STUN servers for the kind of NAT, and has the router map the port; all
//! again when this machine's addresses change. It also answers the STUN requests of other peers.

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use futures::future::{BoxFuture, join_all, pending};
use sorcha_peer_core::address::{DialBackResults, Reachability};
use sorcha_peer_core::types::Address;
use sorcha_peer_core::view::PeerView;
use sorcha_settings::NatSection;
use tokio::net::UdpSocket;
use tokio::sync::{Notify, broadcast, watch};
use tokio::time::{sleep, sleep_until};
use tokio_util::sync::CancellationToken;

use super::handle::ReachHandle;
use crate::nat::interfaces::{self, LocalAddress};
use crate::nat::mapping::{self, Gateway, PortMapping};
use crate::nat::stun;
use crate::transport::Transport;

/// Pause before the next attempt while there is no peer to ask. Guess.
const RETRY_AFTER: Duration = Duration::from_secs(2);
/// Remote peers that serve as STUN servers if none are configured. Five keep a majority with two that are
/// wrong.
const STUN_PEERS_MAX: usize = 5;
/// Local addresses at which STUN requests are answered. Guess: only routers have more.
const STUN_ADDRESSES_MAX: usize = 16;
/// The kind of NAT rarely changes while the addresses of this machine do not.
const NAT_CHECK_INTERVAL: Duration = Duration::from_secs(3600);

/// From the peer's configuration.
#[derive(Debug, Clone)]
pub struct Settings {
    pub listen: SocketAddr,
    pub nat: NatSection,
    /// `state.directory`, for the nonce of the port mapping.
    pub state_directory: PathBuf,
    /// `discovery.refreshInterval`: between two dial-backs while nothing changes.
    pub refresh: Duration,
}

/// Returns the known peers. Linked ones serve as STUN servers.
pub type ListPeers = Box<dyn Fn() -> BoxFuture<'static, Vec<PeerView>> + Send + Sync>;

/// Runs until `stop`, and then releases the port mapping. `publish` gets each new list of addresses.
pub async fn detect(
    settings: Settings,
    handle: ReachHandle,
    transport: Transport,
    peers: ListPeers,
    publish: impl Fn(Vec<Address>) + Sync,
    stop: CancellationToken,
) {
    let detector = Detector { settings, handle, transport, peers, publish, changed: Notify::new() };
    let (mapping_changes, mappings) = watch::channel(PortMapping::default());
    let (firewall_changes, firewall) = watch::channel(PortMapping::default());
    let mapping = async {
        if detector.settings.nat.port_mapping {
            let port = detector.settings.listen.port();
            let state = detector.settings.state_directory.clone();
            let nonce = tokio::task::spawn_blocking(move || mapping::nonce::load_or_create(&state)).await;
            let nonce = nonce.unwrap_or_else(|_| mapping::nonce::new());
            tokio::join!(
                mapping::keep_mapped(Gateway::ipv4, port, nonce, mapping_changes, stop.clone()),
                mapping::keep_mapped(Gateway::ipv6, port, nonce, firewall_changes, stop.clone())
            );
        }
    };
    let detecting = stop.run_until_cancelled(async {
        tokio::join!(
            detector.receive_dialled_addresses(),
            detector.request_dial_backs(),
            detector.watch_interfaces(),
            detector.detect_nat(),
            answer_stun(&detector.settings),
            detector.watch_mapping(mappings, false),
            detector.watch_mapping(firewall, true),
        )
    });
    tokio::join!(detecting, mapping);
}

/// Answers STUN requests by UDP at the number of the peer port. Each address has its own socket, so that
/// answers come from the address that was asked.
async fn answer_stun(Settings { listen, nat, .. }: &Settings) {
    if !nat.answer_stun {
        return;
    }
    loop {
        let local = interfaces::local_addresses().unwrap_or_default();
        let addresses = match listen.ip() {
            IpAddr::V4(any) if any.is_unspecified() => {
                ip_addresses(&local).into_iter().filter(IpAddr::is_ipv4).collect()
            }
            any if any.is_unspecified() => ip_addresses(&local),
            address => vec![address],
        };
        let at = |address| answer_stun_at(SocketAddr::new(address, listen.port()));
        let answering = join_all(addresses.into_iter().take(STUN_ADDRESSES_MAX).map(at));
        tokio::select! {
            _ = futures::future::join(answering, pending::<()>()) => {}
            _ = interfaces::wait_for_change(&local) => {}
        }
    }
}

async fn answer_stun_at(address: SocketAddr) {
    match UdpSocket::bind(address).await {
        Ok(socket) => stun::server::serve(socket).await,
        Err(error) => {
            tracing::warn!(
                "cannot answer STUN requests at UDP {address}: {error}; nat.answerStun: false turns them off"
            );
        }
    }
}

struct Detector<P> {
    settings: Settings,
    handle: ReachHandle,
    transport: Transport,
    peers: ListPeers,
    publish: P,
    /// Notified when the addresses of this machine or the port mapping have changed.
    changed: Notify,
}

impl<P: Fn(Vec<Address>) + Sync> Detector<P> {
    fn is_enabled(&self) -> bool {
        self.settings.nat.detect && !self.handle.is_configured()
    }

    fn publish_changes(&self) {
        if let Some(addresses) = self.handle.changed_addresses() {
            (self.publish)(addresses);
        }
    }

    async fn receive_dialled_addresses(&self) {
        let mut results = self.transport.subscribe_dialled_addresses();
        loop {
            match results.recv().await {
                Ok(result) => self.handle.update_dial_backs(|dial_backs, now| dial_backs.add(result, now)),
                Err(broadcast::error::RecvError::Lagged(_)) => {}
                Err(broadcast::error::RecvError::Closed) => return pending().await,
            }
            self.publish_changes();
        }
    }

    async fn request_dial_backs(&self) {
        if !self.is_enabled() {
            return;
        }
        let Self { handle, settings, .. } = self;
        loop {
            let next = handle.next_request();
            tokio::select! {
                () = sleep_until(next.into()) => {}
                () = self.changed.notified() => continue,
                () = handle.wait_for_recheck() => continue,
                // Links break when the router gets a new public address, which no interface here shows.
                () = self.transport.wait_for_dialled_link() => {
                    handle.recheck();
                    continue;
                }
            }
            let port = handle.mapped_port().unwrap_or(settings.listen.port());
            let Some(result) = self.transport.request_dial_back(port).await else {
                sleep(RETRY_AFTER).await;
                continue;
            };
            let is_first = handle.reachability() == Reachability::Unknown;
            if let (true, Err(error)) = (is_first, &result.outcome) {
                tracing::info!(
                    by = result.uri,
                    "others cannot dial this peer; it takes part through the links that it dials: {error}"
                );
            }
            handle.update_dial_backs(|dial_backs, now| {
                dial_backs.add_answer(result, now);
                dial_backs.note_request(now, settings.refresh);
            });
            self.publish_changes();
        }
    }

    async fn watch_interfaces(&self) {
        let mut local = interfaces::local_addresses().unwrap_or_default();
        loop {
            if self.is_enabled() {
                let addresses = ip_addresses(&local);
                self.handle.update_dial_backs(|dial_backs, now| {
                    dial_backs.set_interfaces(addresses, now);
                });
                self.changed.notify_waiters();
                self.publish_changes();
            }
            local = interfaces::wait_for_change(&local).await;
            tracing::info!("the addresses of this machine have changed");
            self.transport.set_local_addresses(&ip_addresses(&local));
        }
    }

    async fn detect_nat(&self) {
        if !self.is_enabled() {
            return;
        }
        loop {
            let servers = self.stun_servers().await;
            if servers.is_empty() {
                sleep(RETRY_AFTER).await;
                continue;
            }
            let report = stun::detect_nat(&servers, stun::DETECTION_TIMEOUT).await;
            tracing::debug!(kind = report.kind().as_str(), "detected the kind of NAT");
            self.handle.set_nat(report.nat);
            tokio::select! {
                () = sleep(NAT_CHECK_INTERVAL) => {}
                () = self.changed.notified() => {}
            }
        }
    }

    /// The configured servers, or else remote peers, which answer at the number of their peer port.
    async fn stun_servers(&self) -> Vec<String> {
        if !self.settings.nat.stun_servers.is_empty() {
            return self.settings.nat.stun_servers.clone();
        }
        let peers = (self.peers)().await;
        let linked = peers.iter().filter(|peer| peer.link.is_some());
        let addresses = linked.filter_map(|peer| peer.addresses.first());
        addresses.take(STUN_PEERS_MAX).map(ToString::to_string).collect()
    }

    /// Has the addresses tested again when the router maps the port, or opens its IPv6 firewall. Only the
    /// mapping over IPv4 is shown.
    async fn watch_mapping(&self, mut mappings: watch::Receiver<PortMapping>, is_ipv6: bool) {
        let mut before = None;
        while mappings.changed().await.is_ok() {
            let mapping = mappings.borrow_and_update().clone();
            let is_same = std::mem::replace(&mut before, mapping.external) == mapping.external;
            match (&mapping.error, mapping.external) {
                (Some(error), _) if is_ipv6 => {
                    tracing::debug!("the router does not open its IPv6 firewall: {error}");
                }
                (None, Some(address)) if is_ipv6 && !is_same => {
                    tracing::info!(%address, "the router opened its IPv6 firewall for this peer");
                }
                _ => {}
            }
            // Before the restart, so that the next dial-back uses the new port.
            if !is_ipv6 {
                self.handle.set_mapping(mapping);
            }
            if !is_same {
                self.handle.update_dial_backs(DialBackResults::restart);
            }
            self.changed.notify_waiters();
            self.publish_changes();
        }
    }
}

fn ip_addresses(local: &[LocalAddress]) -> Vec<IpAddr> {
    local.iter().map(|local| local.address).collect()
}
