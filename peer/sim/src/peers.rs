//! One simulated machine: the real core (the protocol state machine) and the real cursor service of its peer,
//! its disk, its clocks, its uplink, and the faults that a scenario has given it. `World` keeps a `Machine`
//! for each peer.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use clap::ValueEnum;
use sorcha_peer_core::config::{Identity, ProtocolConfig, RetentionSection};
use sorcha_peer_core::event::{Input, LinkOrigin, LinkUp, TransportKind};
use sorcha_peer_core::message::{LinkPeer, Message};
use sorcha_peer_core::path::{LinkPath, TraversalConfig};
use sorcha_peer_core::peer::Peer;
use sorcha_peer_core::register::{Declaration, OpenRegisters, RegisterId, Role};
use sorcha_peer_core::types::{Address, LinkId, Now, OpId, PeerId, Time, WallTime};

use crate::absence_host::AbsenceHost;
use crate::adversary::Adversary;
use crate::clique::Clique;
use crate::cursor_host::{CursorHost, CursorStorage};
use crate::disk::Disk;
use crate::injected_fault::InjectedFault;
use crate::network::Item;
use crate::network::egress::Egress;
use crate::network::line::Line;
use crate::probe::Journal;
use crate::queue::Micros;
use crate::seal;

/// The wall clock at the start of the simulation: 2026-01-01T00:00:00Z.
pub const WALL_START_MS: u64 = 1_767_225_600_000;

/// The state of a machine and its peer process.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Power {
    Running,
    /// The process has stopped but the machine is up: connections are refused.
    #[default]
    Stopped,
    /// The machine is down: connections get no answer.
    Dead,
}

/// How a peer withholds transactions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Withholding {
    /// It announces transactions but does not send them.
    Lying,
    /// It neither announces nor sends them.
    Silent,
}

impl Withholding {
    /// Whether peer `me` drops this message: anything that would pass on other origins' transactions. It
    /// still pushes its own transactions and keeps its links, so that other peers do not notice.
    pub fn keeps_back(self, me: &PeerId, message: &Message) -> bool {
        match message {
            Message::Push(push) => push.envelope.header().origin != *me,
            Message::Chunk { .. } | Message::Unavailable { .. } => true,
            Message::Announce { .. } | Message::ChunkOffer { .. } => self == Self::Silent,
            _ => false,
        }
    }
}

/// Crash points: each lies between two steps that belong together.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Moment {
    /// A header has been signed, and the core does not know yet.
    Sealed,
    /// A write was handed to the disk, and is not committed.
    Written,
    /// A group was committed, and the core has not been notified.
    Committed,
    /// The core has answered a submission, and has not yet sent it to any peer.
    Answered,
    /// A transaction was put on the first link.
    Pushed,
    /// A link has come up.
    Linked,
    /// The store has summarised itself for a round of reconciliation.
    Inspected,
}

/// A machine with a peer.
#[derive(Debug, Default)]
pub struct Machine {
    /// Its number, from 0.
    pub number: usize,
    /// SHA-256 of its URI.
    pub id: PeerId,
    /// Name in the certificate.
    pub identity: Identity,
    /// Where it can be dialled.
    pub address: Address,
    /// Shared by all that it signs.
    pub certificate: Bytes,
    /// Numbers of its bootstrap machines.
    pub bootstrap: Vec<usize>,
    /// If set, it replaces the retention of the world's configuration.
    pub retention: Option<RetentionSection>,
    /// If set, its peer starts with exactly this configuration.
    pub config: Option<Box<ProtocolConfig>>,
    /// Empty unless the probe is recording.
    pub journal: Journal,
    /// It is behind a NAT: it dials, and cannot be dialled.
    pub behind_nat: bool,
    /// Whether it links in its LAN and through NATs; `None`: it acts as a version that can do neither.
    pub traversal: Option<TraversalConfig>,
    /// It has `discovery.lan` switched off.
    pub ignores_lan: bool,
    pub site: &'static str,
    /// The name by which its own region dials it, if it is in a cluster.
    pub cluster_name: Option<Address>,
    /// Whether `address` can be dialled.
    pub is_exposed: bool,
    /// If set, it receives transactions but relays none.
    pub withholds: Option<Withholding>,
    /// The origins whose transactions it does not trust.
    pub distrusted: Vec<PeerId>,
    /// The open registers that it holds.
    pub holds: OpenRegisters,
    /// The private registers as its running peer knows them.
    pub registers: BTreeMap<RegisterId, Arc<Declaration>>,
    /// Overrides the number of rows in its grid, the arrangement of peers by which transactions spread;
    /// `None`: derived from the members that it knows.
    pub rows: Option<u32>,
    /// When its peer was last started.
    pub started: Micros,
    /// Its malicious behaviour, if any.
    pub adversary: Option<Adversary>,
    /// The malicious clique that it belongs to, if any.
    pub clique: Option<Arc<Clique>>,
    /// It has left permanently.
    pub gone: bool,
    /// The crash point at which it will crash next.
    pub trap: Option<Moment>,
    /// Pending effects and their start times; tracked only if there is a checker.
    pub asked: BTreeMap<OpId, Micros>,
    /// The real cursor service, while the peer runs; only if there is a checker.
    pub cursors: Option<CursorHost>,
    /// The real ledger of missed transactions, while the peer runs; only if there is a checker.
    pub absences: Option<AbsenceHost>,
    /// The real core, while it runs.
    pub core: Option<Peer>,
    /// Whether it is running, stopped or dead.
    pub power: Power,
    /// Counts starts and stops, so that answers meant for an earlier run are dropped.
    pub epoch: u32,
    /// Its disk; survives the peer.
    pub disk: Disk,
    /// Replaces the bandwidths of the network's conditions. Once set, it must stay set, or frames would
    /// overtake each other.
    pub line: Option<Line>,
    /// Its uplink.
    pub egress: Egress,
    /// What waits for its downlink, with the link end that sent it. The first item is being downloaded.
    pub downloads: VecDeque<(LinkId, Item)>,
    /// The verifying thread is busy until then.
    pub verifying_until: Micros,
    /// The time of the last wake-up, and how often the peer was woken at that same time.
    pub ticked: (Micros, u32),
    /// The earliest wake-up that is planned.
    pub wake: Option<Micros>,
    /// How far its wall clock is ahead of the simulation's, ms.
    pub wall_ahead_ms: i64,
    /// The time that all wall clocks have skipped together, ms.
    pub skipped_ms: u64,
    /// Whether it has been on for long, see [`sorcha_peer_core::config::next_incarnation`].
    pub is_steady: bool,
    /// The value of its monotonic clock at the start of the simulation.
    monotonic_start: Micros,
}

impl Machine {
    /// A machine that does not run yet.
    pub fn new(seed: u64, number: usize, bootstrap: Vec<usize>, injected: Option<InjectedFault>) -> Self {
        let identity = Identity { uri: format!("spiffe://sim.test/sim/peer-{number:05}") };
        Self {
            number,
            id: identity.peer(),
            certificate: seal::certificate(seed, number, &identity.uri),
            identity,
            address: address_of(number),
            bootstrap,
            disk: Disk::new(injected),
            is_steady: true,
            is_exposed: true,
            // Different on every machine, so that one peer's monotonic time is meaningless to another.
            monotonic_start: 3_600_000_000 + number as u64 * 1_000_003,
            ..Self::default()
        }
    }

    /// Reads anew what its peer knows of private registers.
    pub(crate) fn read_registers(&mut self) {
        let views = self.core.iter().flat_map(|core| core.view().registers());
        self.registers = views.map(|view| (view.id, view.declaration)).collect();
    }

    /// Whether its peer takes `peer` for a member of a private register.
    pub fn counts_as_member(&self, peer: &Self, register: &RegisterId) -> bool {
        self.registers.get(register).is_some_and(|known| known.has(&peer.identity.uri, Role::Member))
    }

    /// The addresses that it advertises.
    pub fn advertised(&self) -> Vec<Address> {
        match &self.clique {
            _ if self.behind_nat => Vec::new(),
            Some(clique) => clique.advertised(self.number, &self.address),
            None => {
                self.cluster_name.iter().chain(self.is_exposed.then_some(&self.address)).cloned().collect()
            }
        }
    }

    /// The source address of its outgoing connections.
    pub fn source_address(&self) -> Address {
        Address::new(format!("{}.source", self.address))
    }

    /// The input that another peer gets when its link to this machine comes up.
    pub fn link_up(&self, link: LinkId, opened: LinkOrigin, address: Address) -> Input {
        let peer = LinkPeer { id: self.id, uri: self.identity.uri.clone() };
        let transport = TransportKind::Stream;
        let path = LinkPath::Direct;
        Input::LinkUp(LinkUp { link, opened, peer, address, transport, path, ends: None })
    }

    /// Both clocks as the peer reads them.
    pub fn now(&self, at: Micros) -> Now {
        let wall = (WALL_START_MS + self.skipped_ms + at / 1000).saturating_add_signed(self.wall_ahead_ms);
        Now { time: Time::from_micros(self.monotonic_start + at), wall: WallTime::from_unix_ms(wall) }
    }

    /// Tells the store the time with which it dates the next commit.
    pub(crate) fn set_store_clock(&mut self, at: Micros) {
        self.disk.store.now = self.now(at).wall;
        self.disk.store.time = at;
    }

    /// The store as the cursor service sees it.
    pub(crate) fn cursor_storage(&self, at: Micros) -> CursorStorage<'_> {
        CursorStorage { disk: &self.disk, core: self.core.as_ref(), now: self.now(at) }
    }

    /// The simulation's time of a point on the peer's monotonic clock.
    pub fn at(&self, time: Time) -> Micros {
        time.as_micros().saturating_sub(self.monotonic_start)
    }

    /// The core of its peer. Panics unless the peer runs.
    pub fn peer(&self) -> &Peer {
        self.core.as_ref().expect("the peer runs")
    }

    /// Whether the peer runs.
    pub fn runs(&self) -> bool {
        self.power == Power::Running
    }
}

/// Where machine `number` listens.
pub fn address_of(number: usize) -> Address {
    Address::new(format!("10.{}.{}.{}:7450", number >> 16 & 255, number >> 8 & 255, number & 255))
}

/// The name of a machine within its cluster.
pub fn cluster_name_of(number: usize) -> Address {
    Address::new(address_of(number).as_str().replace(':', ".svc:"))
}

/// The machine that an address belongs to, whether or not there is one of that number.
pub fn number_of(address: &Address) -> Option<usize> {
    let host = address.as_str().strip_prefix("10.")?.strip_suffix(":7450")?;
    let octets = host.strip_suffix(".svc").unwrap_or(host);
    octets.split('.').try_fold(0, |number, octet| Some(number << 8 | usize::from(octet.parse::<u8>().ok()?)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_names_its_machine() {
        for number in [0, 1, 255, 256, 9_999, 70_000] {
            assert_eq!(number_of(&address_of(number)), Some(number));
        }
        assert_eq!(number_of(&Address::new("elsewhere:7450")), None);
    }

    #[test]
    fn a_machine_reads_its_own_clocks() {
        let mut machine = Machine::new(1, 3, Vec::new(), None);
        machine.wall_ahead_ms = -5;
        let now = machine.now(2_000_000);
        assert_eq!(now.wall.as_unix_ms(), WALL_START_MS + 1_995);
        assert_eq!(machine.at(now.time), 2_000_000);
    }
}
