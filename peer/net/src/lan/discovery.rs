//! Sends this peer's beacons, and tells the core about the beacons of other peers and about this machine's
//! local addresses.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use sorcha_peer_core::Input;
use sorcha_peer_core::types::PeerId;
use sorcha_peer_identity::tls::TlsState;
use tokio::net::UdpSocket;
use tokio::sync::mpsc;
use tokio::time::sleep;

use super::beacon::{BEACON_BYTES, Beacon, BeaconKey};
use super::socket::{bind_all_interfaces, broadcast};
use super::subnets::{Subnet, list_subnets};
use crate::nat::interfaces::wait_for_other_list;

/// The UDP port of all beacons. It is not the number of the peer port, which differs between peers and
/// answers STUN.
const BEACON_PORT: u16 = 7449;
/// Between two checks for new addresses. Guess: DHCP itself takes about as long.
const INTERFACE_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The pause after each received datagram; the kernel drops the rest of a flood. Guess: 200 peers that start
/// at once take a second.
const RECEIVE_PAUSE: Duration = Duration::from_millis(5);

/// The beacons of one peer. It sends none until [`LanDiscovery::run`] has found a LAN.
#[derive(Debug)]
pub struct LanDiscovery {
    listen: SocketAddr,
    tls: Arc<TlsState>,
    /// Sending fails only after the driver has ended.
    inputs: mpsc::Sender<Input>,
    beacon_port: u16,
    subnets: ArcSwap<Vec<Subnet>>,
}

impl LanDiscovery {
    /// `listen` is the address of the peer port, and `inputs` leads to the core.
    pub fn new(listen: SocketAddr, tls: Arc<TlsState>, inputs: mpsc::Sender<Input>) -> Self {
        Self { listen, tls, inputs, beacon_port: BEACON_PORT, subnets: ArcSwap::default() }
    }

    /// Runs until it is dropped. Returns at once, without opening a socket, if the peer listens on loopback.
    ///
    /// Without `receives_beacons`, it only reports the local addresses. The core needs them to refuse a punch
    /// into its own LAN.
    pub async fn run(self: Arc<Self>, receives_beacons: bool) {
        if self.listen.ip().to_canonical().is_loopback() {
            return;
        }
        if !receives_beacons {
            return self.follow_interfaces().await;
        }
        match bind_all_interfaces(self.beacon_port) {
            Ok(socket) => _ = tokio::join!(self.follow_interfaces(), self.receive_beacons(socket)),
            Err(error) => {
                tracing::warn!(
                    "cannot listen for the peers of this LAN at UDP port {BEACON_PORT}: {error}; free the port, or set discovery.lan to false"
                );
                self.follow_interfaces().await;
            }
        }
    }

    /// Sends a beacon into each subnet. Never blocks.
    pub fn send_beacon(&self) {
        let own = self.tls.current();
        // Without a known root, the key would depend only on the network's name.
        let Some(root) = own.all_roots.roots().find(|root| *root.sha256() == own.issuer_sha256) else {
            return;
        };
        let key = BeaconKey::derive(own.uri.network(), root.sha256());
        let beacon = Beacon { peer: PeerId::of_uri(own.uri.as_str()), port: self.listen.port() };
        let subnets = self.subnets.load_full();
        for subnet in subnets.iter().filter(|subnet| subnet.carries_beacons(&subnets)) {
            if let Err(error) = broadcast(subnet, self.beacon_port, &key.seal(beacon, subnet.own_ip())) {
                tracing::debug!(from = %subnet.own_ip(), %error, "cannot send a beacon");
            }
        }
    }

    async fn follow_interfaces(&self) {
        let list = || list_subnets(self.listen);
        loop {
            let known = self.subnets.load_full();
            let subnets = wait_for_other_list(known.as_slice(), list, INTERFACE_CHECK_INTERVAL).await;
            let addresses = subnets.iter().map(|subnet| subnet.own).collect();
            self.subnets.store(Arc::new(subnets));
            let _ = self.inputs.send(Input::LocalAddresses(addresses)).await;
        }
    }

    async fn receive_beacons(&self, socket: UdpSocket) {
        let mut buffer = [0; BEACON_BYTES];
        loop {
            if let Ok((length, source)) = socket.recv_from(&mut buffer).await
                && let Some((peer, address)) = self.read_beacon(&buffer[..length], source)
            {
                let _ = self.inputs.send(Input::BeaconHeard { peer, address }).await;
            }
            sleep(RECEIVE_PAUSE).await;
        }
    }

    /// Returns the sender and the address of its peer port, if the datagram is the beacon of another peer in
    /// one of the subnets.
    fn read_beacon(&self, datagram: &[u8], source: SocketAddr) -> Option<(PeerId, SocketAddr)> {
        let source = source.ip().to_canonical();
        if !self.subnets.load().iter().any(|subnet| subnet.own.is_on_link(source)) {
            return None;
        }
        let own = self.tls.current();
        let mut keys = own.all_roots.roots().map(|root| BeaconKey::derive(own.uri.network(), root.sha256()));
        let Beacon { peer, port } = keys.find_map(|key| key.open(datagram, source))?;
        (peer != PeerId::of_uri(own.uri.as_str())).then_some((peer, SocketAddr::new(source, port)))
    }
}

#[cfg(test)]
mod tests {
    use jiff::Timestamp;
    use sorcha_peer_core::path::LocalAddress;
    use sorcha_pki::authority::ROOT_VALIDITY;
    use sorcha_pki::{Authority, IssueRequest, SpiffeId, files};
    use tokio::time::timeout;

    use super::*;
    use crate::lan::socket::bind_shared;

    fn generate_authority() -> Authority {
        Authority::generate("example.org", Timestamp::now(), ROOT_VALIDITY).unwrap()
    }

    /// A peer whose LAN is loopback. The first of `trusted` issues its certificate.
    fn create_peer(
        name: &str,
        trusted: &[&Authority],
        beacon_port: u16,
    ) -> (LanDiscovery, mpsc::Receiver<Input>) {
        let identity = SpiffeId::new("example.org", "net", name).unwrap();
        let now = Timestamp::now();
        let issued = trusted[0].issue(&IssueRequest::new(identity.clone(), now)).unwrap();
        let roots: String = trusted.iter().copied().map(Authority::certificate_pem).collect();
        let directory = tempfile::tempdir().unwrap();
        files::write_identity(directory.path(), &issued, &roots).unwrap();
        let tls = Arc::new(TlsState::load(directory.path(), identity, now).unwrap());
        let listen = SocketAddr::from(([127, 0, 0, 1], 7450));
        let (inputs, received) = mpsc::channel(8);
        let own = LocalAddress { address: listen, prefix: 8 };
        let subnets = ArcSwap::from_pointee(vec![Subnet { interface: 1, own }]);
        (LanDiscovery { listen, tls, inputs, beacon_port, subnets }, received)
    }

    #[tokio::test]
    async fn two_peers_on_one_machine_hear_only_each_other_while_their_ca_is_replaced() {
        let first = bind_shared(SocketAddr::from(([127, 255, 255, 255], 0))).unwrap();
        let at = first.local_addr().unwrap();
        let second = bind_shared(at).unwrap();
        let old = generate_authority();
        let new = generate_authority();
        let stranger = create_peer("stranger", &[&generate_authority()], at.port());
        let alice = create_peer("alice", &[&old, &new], at.port());
        let bob = create_peer("bob", &[&new, &old], at.port());
        for (discovery, _) in [&stranger, &alice, &bob] {
            discovery.send_beacon();
        }
        for ((discovery, mut inputs), socket, other) in [(alice, first, "bob"), (bob, second, "alice")] {
            tokio::spawn(async move { discovery.receive_beacons(socket).await });
            let input = timeout(Duration::from_secs(20), inputs.recv()).await.unwrap();
            let Some(Input::BeaconHeard { peer, address }) = input else { panic!("{input:?}") };
            assert_eq!(peer, PeerId::of_uri(&format!("spiffe://example.org/net/{other}")));
            assert_eq!(address.to_string(), "127.0.0.1:7450");
        }
    }

    #[test]
    fn a_beacon_from_outside_the_subnets_is_ignored() {
        let (alice, _inputs) = create_peer("alice", &[&generate_authority()], 0);
        let key = BeaconKey::derive("net", &alice.tls.current().issuer_sha256);
        for (source, is_heard) in [("127.0.0.2:1", true), ("192.0.2.7:1", false)] {
            let source: SocketAddr = source.parse().unwrap();
            let datagram = key.seal(Beacon { peer: PeerId::default(), port: 7450 }, source.ip());
            assert_eq!(alice.read_beacon(&datagram, source).is_some(), is_heard, "{source}");
        }
    }
}
