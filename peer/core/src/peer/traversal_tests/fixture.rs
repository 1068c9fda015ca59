//! `TestPeer`: a peer at 192.168.1.11 whose linked peers answer pings and nothing else.

use core::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use crate::config::{Identity, ProtocolConfig};
use crate::context::{Context, StoreStatus};
use crate::data::envelope::SignedRecord;
use crate::event::{Input, LinkOrigin, LinkUp, Output};
use crate::links::handshake;
use crate::message::{Frame, Hello, LinkPeer, Message};
use crate::network::path::{LinkEnds, LinkPath, LocalAddress, TraversalConfig, TraversalMessage};
use crate::peer::{Peer, Start};
use crate::testing;
use crate::types::{Address, LinkId, Now, PeerId, TransportKind, WallTime};

pub(super) const LISTENER: &str = "192.168.1.11:7450";
/// Where the peer's links leave from, and how a NAT that preserves ports shows that.
pub(super) const SOURCE: &str = "192.168.1.11:40000";
pub(super) const PUBLIC: &str = "198.51.100.1:40000";
pub(super) fn all_enabled() -> ProtocolConfig {
    ProtocolConfig { traversal: Some(TraversalConfig { punches: true }), ..ProtocolConfig::default() }
}

pub(super) fn at(address: &str) -> SocketAddr {
    address.parse().unwrap()
}

fn uri(name: &str) -> String {
    format!("spiffe://test/test/{name}")
}

pub(super) fn id(name: &str) -> PeerId {
    PeerId::of_uri(&uri(name))
}

/// These names in the order of the ring, beginning after the peer under test.
pub(super) fn in_ring_order<const N: usize>(mut names: [&'static str; N]) -> [&'static str; N] {
    names.sort_by_key(|name| (id(name) < id("me"), id(name)));
    names
}

/// A link on a plain connection. Each name has one link id for each path.
pub(super) fn link(name: &str, path: LinkPath, remote: &str) -> LinkUp {
    LinkUp {
        link: LinkId(id(name).prefix() / 4 + path as u64),
        opened: LinkOrigin::Replacement,
        peer: LinkPeer { id: id(name), uri: uri(name) },
        address: Address::new(remote),
        transport: TransportKind::Stream,
        path,
        ends: Some(LinkEnds { local: at(SOURCE), remote: at(remote) }),
    }
}

pub(super) fn relayed_link(name: &str) -> LinkUp {
    let address = Address::new("via office");
    let transport = TransportKind::Relayed;
    LinkUp { address, transport, ends: None, ..link(name, LinkPath::Direct, PUBLIC) }
}

pub(super) struct TestPeer {
    pub(super) peer: Peer,
    pub(super) now: Now,
    /// What the next linked peer sends.
    pub(super) hello: Hello,
    outputs: Vec<Output>,
}

impl TestPeer {
    /// A peer that knows these members, none of which has an address.
    pub(super) fn new(members: &[&str]) -> Self {
        Self::start(all_enabled(), members, Vec::new())
    }

    pub(super) fn start(
        config: ProtocolConfig,
        members: &[&str],
        neighbours: Vec<(PeerId, SocketAddr)>,
    ) -> Self {
        let hidden = |name: &&str| {
            let mut signed = (*testing::record(name, 1, 1)).clone();
            signed.record.addresses.clear();
            Arc::new(signed)
        };
        Self::start_with_records(config, members.iter().map(hidden).collect(), neighbours)
    }

    pub(super) fn start_with_records(
        config: ProtocolConfig,
        records: Vec<Arc<SignedRecord>>,
        neighbours: Vec<(PeerId, SocketAddr)>,
    ) -> Self {
        let known = records.into();
        let now = Now { wall: WallTime::CLOCK_SET_MIN, ..Now::default() };
        let remote =
            Context::new(config.clone(), Identity::default(), 1, 1, StoreStatus::new(0, now.wall), now);
        let start = Start { incarnation: 1, known, neighbours, ..Start::default() };
        let peer = Peer::new(config, Identity { uri: uri("me") }, start, now);
        let mut test = Self { peer, now, hello: handshake::hello(1, None, &remote), outputs: Vec::new() };
        test.input(Input::LocalAddresses(vec![LocalAddress { address: at(LISTENER), prefix: 24 }]));
        test
    }

    pub(super) fn input(&mut self, input: Input) {
        self.peer.handle(self.now, input);
        while let Some(output) = self.peer.poll_output() {
            if let Output::Send { link, frame: Frame { message: Message::Ping { nonce, .. }, .. }, .. } =
                output
            {
                self.receive_message(link, Message::Pong { nonce, members: 0, clock: None, transactions: 0 });
            } else {
                self.outputs.push(output);
            }
        }
    }

    fn receive_message(&mut self, link: LinkId, message: Message) {
        self.input(Input::Frame {
            link,
            frame: Frame { sequence: 0, ack: 0, ack_bits: 0, message },
            bytes: 1,
        });
    }

    pub(super) fn receive(&mut self, link: LinkId, message: TraversalMessage) {
        self.receive_message(link, Message::Traversal(message));
    }

    pub(super) fn open(&mut self, up: LinkUp) -> LinkId {
        let link = up.link;
        self.input(Input::LinkUp(up));
        self.receive_message(link, Message::Hello(self.hello.clone()));
        link
    }

    pub(super) fn break_link(&mut self, link: LinkId) {
        self.input(Input::LinkDown { link, reason: "reset".into() });
    }

    /// Links to a peer that can be dialled, which reports after 3 s that it sees this peer at `seen`.
    pub(super) fn add_observer(&mut self, name: &str, seen: &str) -> LinkId {
        let observer = self.open(link(name, LinkPath::Direct, "203.0.113.2:7450"));
        self.run_for(3);
        self.receive(observer, TraversalMessage::Observed { address: at(seen), neighbours: Vec::new() });
        self.outputs.clear();
        observer
    }

    /// Fires the timers now, and after each of so many seconds.
    pub(super) fn run_for(&mut self, seconds: u32) {
        self.input(Input::Tick);
        for _ in 0..seconds {
            self.now.time = self.now.time + Duration::from_secs(1);
            self.input(Input::Tick);
        }
    }

    /// Removes the outputs that `select` maps to a value, and returns those values.
    pub(super) fn take<T>(&mut self, select: impl Fn(&Output) -> Option<T>) -> Vec<T> {
        let selected = self.outputs.iter().filter_map(&select).collect();
        self.outputs.retain(|output| select(output).is_none());
        selected
    }

    pub(super) fn count(&mut self, is_counted: impl Fn(&Output) -> bool) -> usize {
        self.take(|output| is_counted(output).then_some(())).len()
    }

    pub(super) fn take_sent(&mut self) -> Vec<(LinkId, TraversalMessage)> {
        self.take(|output| match output {
            Output::Send { link, frame: Frame { message: Message::Traversal(message), .. }, .. } => {
                Some((*link, message.clone()))
            }
            _ => None,
        })
    }
}
