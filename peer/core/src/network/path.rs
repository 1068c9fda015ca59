//! The types with which peers that cannot be dialled link to each other (docs/internals/traversal.md).
//!
//! Such a link is a *shortcut*. It is either *local*, between two neighbours on one LAN, or *punched*: both
//! peers connect at the same time, so that each NAT takes the connection for an outgoing one. An introducer
//! arranges the punch.

use core::net::{IpAddr, SocketAddr};
use std::time::Duration;

use crate::types::{Address, OpId, PeerId, WallTime};

/// Neighbours that a peer keeps track of, and that one message names. A further one replaces a neighbour that
/// does not answer.
pub const NEIGHBOURS_MAX: usize = 32;
/// Local addresses in one message; the sender leaves out the rest.
pub const LOCAL_ADDRESSES_MAX: usize = 8;

/// Which shortcuts a peer opens, apart from the links to neighbours that `discovery.lan` turns on. The peer
/// introduces other peers in any case.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TraversalConfig {
    /// The peer asks for punches, and accepts such requests.
    pub punches: bool,
}

/// How a link was opened. Both ends see the same value. Of two links to one peer, the one that sorts first
/// stays.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub enum LinkPath {
    /// By a dial to an advertised or configured address. A relayed link has this value too.
    #[default]
    Direct,
    /// By a dial to the local address of a neighbour.
    Local,
    /// By both peers at the same time, through their NATs.
    Punched,
}

/// The addresses of a link's TCP connection, as its socket reports them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LinkEnds {
    pub local: SocketAddr,
    pub remote: SocketAddr,
}

/// An address of this machine at which the peer listens.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LocalAddress {
    pub address: SocketAddr,
    /// The length of the subnet's prefix, in bits.
    pub prefix: u8,
}

impl LocalAddress {
    /// Whether `ip` is in the same subnet.
    pub fn is_on_link(&self, ip: IpAddr) -> bool {
        let common_bits = match (self.address.ip(), ip.to_canonical()) {
            (IpAddr::V4(own), IpAddr::V4(other)) => (own.to_bits() ^ other.to_bits()).leading_zeros(),
            (IpAddr::V6(own), IpAddr::V6(other)) => (own.to_bits() ^ other.to_bits()).leading_zeros(),
            _ => return false,
        };
        common_bits >= u32::from(self.prefix)
    }
}

/// One side of a simultaneous open of TCP (RFC 9293 § 3.5).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Punch {
    /// At the side with `is_client`, the driver answers with `LinkUp` or `DialFailed`. At the other side the
    /// link counts as accepted, and a failure need not be reported.
    pub op: OpId,
    pub peer: PeerId,
    /// The local address to connect from.
    pub from: SocketAddr,
    /// The address of the remote peer's NAT.
    pub to: SocketAddr,
    /// How long to wait before connecting.
    pub after: Duration,
    /// This side is the client in TLS, and sends the first hello.
    pub is_client: bool,
}

/// The addresses and roles of the last punched link to a peer. With them, the two peers can punch again
/// without an introducer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PunchedPath {
    pub peer: PeerId,
    pub ends: LinkEnds,
    /// This side was the client in TLS.
    pub is_client: bool,
    /// How far this peer's wall clock was ahead of the remote peer's.
    pub clock_ahead_ms: i64,
    /// When the link opened, or once it has ended, when its last frame arrived.
    pub last_seen: WallTime,
}

/// A short connection to a linked peer over the address family (IPv4 or IPv6) that the link does not use.
/// From it, this peer learns its public address in that family.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FamilyProbe {
    pub peer: PeerId,
    /// Where it may be dialled, best first.
    pub addresses: Vec<Address>,
    /// Whether to connect over IPv4, or else over IPv6.
    pub is_ipv4: bool,
}

/// The source of a connection of this peer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ObservedSource {
    /// As its socket reports it.
    pub local: SocketAddr,
    /// As the remote peer sees it.
    pub public: SocketAddr,
}

/// How a NAT maps the port of outgoing TCP connections, judging by where other peers see them come from.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum NatMapping {
    /// No peer has reported an address.
    #[default]
    Unknown,
    /// The NAT preserves the port, or shows the same port to several peers.
    Stable,
    /// The only observer sees another port. Other peers may or may not see the same one.
    Translated,
    /// Each observer sees another port.
    Varying,
}

impl NatMapping {
    /// Whether the port may differ from the one that an introducer sees.
    pub(crate) fn changes_ports(self) -> bool {
        matches!(self, Self::Translated | Self::Varying)
    }
}

/// A message about shortcuts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TraversalMessage {
    /// Asks from which address the receiver sees this link come.
    Observe {
        /// The sender also wants to know the peers that come from the same IP address, and to be named to
        /// them.
        finds_neighbours: bool,
    },
    /// The response to `Observe`. It is repeated when a further neighbour appears.
    Observed { address: SocketAddr, neighbours: Vec<PeerId> },
    /// Where the sender listens on its LANs.
    LocalAddresses(Vec<SocketAddr>),
    /// Asks the receiver, as the introducer, to forward a step.
    Introduce { to: PeerId, step: PunchStep },
    /// A forwarded step, or the introducer's refusal to forward one to `from`.
    Introduced {
        from: PeerId,
        /// Where the introducer sees `from`; `None` in the introducer's own refusal.
        address: Option<SocketAddr>,
        step: PunchStep,
    },
}

/// What two peers tell each other before a punch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PunchStep {
    /// The sender, whose NAT has this mapping, wants a link.
    Request(NatMapping),
    /// The sender, whose NAT has this mapping, waits for `Start`.
    Accept(NatMapping),
    /// As `Request`, but the sender connects from this address, and not from where the introducer sees it.
    RequestAt(SocketAddr),
    /// As `Accept`, but the sender connects from this address.
    AcceptAt(SocketAddr),
    /// The receiver connects now. The sender connects half a round trip after it has sent this.
    Start,
    /// The negative response to `Request`.
    Refuse(PunchRefusal),
}

impl PunchStep {
    /// Whether the sender asks for a link, and waits for an answer.
    pub(crate) fn is_request(self) -> bool {
        matches!(self, Self::Request(_) | Self::RequestAt(_))
    }

    /// The address that the sender has named for itself, if any.
    pub fn own_address(self) -> Option<SocketAddr> {
        match self {
            Self::RequestAt(address) | Self::AcceptAt(address) => Some(address),
            _ => None,
        }
    }

    /// What the sender says about its NAT.
    pub(crate) fn mapping(self) -> NatMapping {
        match self {
            Self::Request(mapping) | Self::Accept(mapping) => mapping,
            _ => NatMapping::Unknown,
        }
    }
}

/// Why a request for a punch is refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PunchRefusal {
    /// A limit or a backoff forbids it for now. Also stands for a reason of a later version.
    Busy,
    /// The introducer has no suitable link to the peer.
    NotLinked,
    /// The peer's version cannot punch.
    Unsupported,
    /// The peer's settings or its proxy forbid it.
    Disabled,
    /// Both mappings are [`NatMapping::Varying`].
    PortsVary,
    /// The peer has no public address of the family (IPv4 or IPv6) that the request names.
    OtherFamily,
}

/// How a peer is reached if neither it nor the local peer can be dialled, and the two have no shortcut.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Detour {
    /// The name of the relay, or else of a linked peer that can be dialled and passes transactions on.
    pub via: Option<String>,
    pub obstacle: Obstacle,
}

/// Why two peers have no shortcut.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Obstacle {
    /// Neither peer has asked for one.
    NotNeeded,
    /// An attempt is under way.
    Connecting,
    /// A limit or a backoff of either peer delays the next attempt.
    Postponed,
    NoIntroducer,
    DisabledHere,
    DisabledThere,
    /// The remote peer's version cannot punch.
    Unsupported,
    BothChangePorts,
    OwnNatChangesPorts,
    RemoteNatChangesPorts,
    /// A punch has failed although neither NAT is known to change ports.
    Blocked,
    /// One peer has only IPv4, and the other only IPv6.
    NoCommonFamily,
    /// The remote peer seems to be on this peer's LAN, but does not answer at its local address.
    BlockedOnLan,
}

impl Obstacle {
    /// The reason and its fix, for users. `port`: the peer port.
    pub fn advice(self, port: u16) -> String {
        let with_fix = |reason: &str| format!("{reason}; forward TCP {port} at either NAT");
        match self {
            Self::NotNeeded => "no direct link is needed".to_owned(),
            Self::Connecting => "a direct link is being tried".to_owned(),
            Self::Postponed => "a direct link will be tried later".to_owned(),
            Self::NoIntroducer => "no linked peer can introduce the two".to_owned(),
            Self::DisabledHere => "this peer uses a proxy, or has nat.holePunching off".to_owned(),
            Self::DisabledThere => "that peer uses a proxy, or has nat.holePunching off".to_owned(),
            Self::Unsupported => "its version cannot link through NATs; upgrade it".to_owned(),
            Self::BothChangePorts => with_fix("both NATs change their ports"),
            Self::OwnNatChangesPorts => with_fix("this peer's NAT changes its ports"),
            Self::RemoteNatChangesPorts => with_fix("that peer's NAT changes its ports"),
            Self::Blocked => with_fix("the two NATs let no connection through"),
            Self::NoCommonFamily => {
                "one peer has only IPv4 and the other only IPv6; give one of them both".to_owned()
            }
            Self::BlockedOnLan => format!(
                "it does not answer at its LAN address; allow TCP {port} and UDP 7449 in both machines' firewalls"
            ),
        }
    }
}

impl From<PunchRefusal> for Obstacle {
    fn from(refusal: PunchRefusal) -> Self {
        match refusal {
            PunchRefusal::Busy => Self::Postponed,
            PunchRefusal::NotLinked => Self::NoIntroducer,
            PunchRefusal::Unsupported => Self::Unsupported,
            PunchRefusal::Disabled => Self::DisabledThere,
            PunchRefusal::PortsVary => Self::BothChangePorts,
            PunchRefusal::OtherFamily => Self::NoCommonFamily,
        }
    }
}
