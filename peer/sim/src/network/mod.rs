//! Simulated links between peers: an item sent at one end arrives at the other in order, after a delay, or is
//! lost.
//!
//! The network inspects frames only to decide on shedding. The world tracks which peers are alive and
//! interprets the frames.

pub mod delay;
pub mod egress;
pub mod geography;
pub mod lans;
pub mod line;
pub mod loss;
pub mod partition;
mod slow_start;

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use sorcha_peer_core::message::Frame;
use sorcha_peer_core::types::LinkId;
use sorcha_peer_cursors::ledger::ExpiredRange;

use self::delay::Delay;
use self::geography::Geography;
use self::lans::Lans;
use self::partition::Partition;
use self::slow_start::CongestionWindow;
use crate::queue::Micros;
use crate::random::{Purpose, unit};

/// After a partition a stalled connection sends again within this time. Guess: a few doublings of TCP's
/// timer.
const WAKE_AFTER_PARTITION_MAX: Micros = 2_000_000;

/// What the network does to frames.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Conditions {
    /// One-way delays.
    pub delay: Delay,
    /// Regions, whose delays replace those.
    pub geography: Geography,
    /// If set, every frame takes exactly this long, whatever `delay` and `geography` say.
    pub exact_delay: Option<Micros>,
    /// Share of frames that are shed. Only `soak` sets it, to check that the peers converge although
    /// receivers discard frames. No scenario measures speed with it, because an open link loses no frame.
    pub drop: f64,
    /// Share of the messages between keepers of cursors that are lost. As many are repeated, and as many are
    /// late.
    pub stray: f64,
    /// Share of TCP segments that are lost and sent again.
    pub tcp_loss: f64,
    /// Bits per second that a peer can send; 0: unlimited.
    pub bandwidth_bps: u64,
    /// Bits per second that a peer can receive; 0: unlimited.
    pub download_bps: u64,
    /// Whether frames wait for TCP's congestion window before they wait for the uplink.
    pub slow_start: bool,
    /// If true, frames wait in the kernel's buffers, where urgent frames cannot overtake others; otherwise
    /// they wait in the peer's priority queues.
    pub buffered: bool,
    /// A dial that is not answered fails after this.
    pub dial_timeout: Micros,
}

impl Default for Conditions {
    fn default() -> Self {
        Self {
            delay: Delay { mean_ms: 60.0, sigma: 0.5 },
            geography: Geography::default(),
            exact_delay: None,
            drop: 0.0,
            stray: 0.0,
            tcp_loss: 0.0,
            bandwidth_bps: 0,
            download_bps: 0,
            slow_start: false,
            buffered: false,
            dial_timeout: 10_000_000,
        }
    }
}

/// What travels on a link.
#[derive(Debug)]
pub enum Item {
    /// Tells the accepting side that the handshake is complete.
    Up,
    /// A frame and its length on the wire.
    Frame(Box<Frame>, u32),
    /// An encoded frame for the cursor service, which the core does not see.
    KeeperMessage(Bytes),
    /// Asks what the receiver's retention has removed. The core does not see it either.
    ExpiredRequest,
    /// The answer to that request.
    ExpiredReport(Box<[ExpiredRange]>),
    /// Arbitrary bytes from a malicious peer.
    Garbage(Bytes),
    /// The other side is gone.
    Down(String),
}

/// One end of a link, and what is sent there.
#[derive(Debug)]
struct End {
    peer: usize,
    /// Whether the peer still has the link.
    is_open: bool,
    /// Delay to the other end, without jitter.
    delay: Micros,
    sent: u64,
    last_arrival: Micros,
    /// Items in flight, in order. Each has a scheduled arrival or is counted in `stalled`.
    flight: VecDeque<Item>,
    stalled: u32,
}

/// The two direct links that carry a relayed link: dialler to relay, and acceptor to relay.
#[derive(Debug)]
struct Carriers {
    /// The ends at the dialler and at the acceptor; their opposites are at the relay.
    ends: [LinkId; 2],
    is_broken: bool,
}

/// What a NAT with an idle timeout remembers of a link.
#[derive(Debug)]
struct Mapping {
    timeout: Micros,
    last_used: Option<Micros>,
}

/// All links of a run, including closed ones.
#[derive(Debug)]
pub struct Network {
    seed: u64,
    /// What it does to frames.
    pub conditions: Conditions,
    partition: Partition,
    pub lans: Lans,
    /// The links that a NAT may forget, by the dialler's end.
    mappings: BTreeMap<LinkId, Mapping>,
    /// Indexed by `LinkId`: for each link the dialler's end, then the acceptor's.
    ends: Vec<End>,
    /// The relayed links, by the dialler's end.
    relayed: BTreeMap<LinkId, Carriers>,
    /// All ends that a peer ever had.
    of_peer: Vec<Vec<LinkId>>,
    /// The congestion windows of the ends that have sent with `Conditions::slow_start`.
    windows: BTreeMap<LinkId, CongestionWindow>,
    /// Frames shed so far.
    pub shed: u64,
}

/// The other end of the same link.
pub fn opposite(end: LinkId) -> LinkId {
    LinkId(end.0 ^ 1)
}

impl Network {
    /// A network without links.
    pub fn new(seed: u64, conditions: Conditions) -> Self {
        let partition = Partition::none();
        Self {
            seed,
            conditions,
            partition,
            lans: Lans::default(),
            mappings: BTreeMap::new(),
            ends: Vec::new(),
            relayed: BTreeMap::new(),
            of_peer: Vec::new(),
            windows: BTreeMap::new(),
            shed: 0,
        }
    }

    /// Whether a dial between the two fails.
    pub fn is_cut(&self, a: usize, b: usize) -> bool {
        self.partition.blocks_either(a, b)
    }

    /// Round-trip time between two peers without jitter.
    pub fn round_trip(&self, a: usize, b: usize) -> Micros {
        self.delay(a, b) + self.delay(b, a)
    }

    /// The delay from one peer to another without jitter.
    pub fn delay(&self, from: usize, to: usize) -> Micros {
        let Conditions { delay, geography, exact_delay, .. } = &self.conditions;
        exact_delay
            .or_else(|| self.lans.are_neighbours(from, to).then_some(lans::DELAY))
            .or_else(|| geography.delay(self.seed, from, to))
            .unwrap_or_else(|| delay.base(self.seed, from, to))
    }

    /// Creates a link and returns the dialler's end, which is open. The acceptor's end opens when `Item::Up`
    /// arrives.
    pub fn link(&mut self, dialler: usize, acceptor: usize) -> LinkId {
        let number = self.ends.len() as u64;
        for (peer, other, is_open) in [(dialler, acceptor, true), (acceptor, dialler, false)] {
            if self.of_peer.len() <= peer {
                self.of_peer.resize(peer + 1, Vec::new());
            }
            self.of_peer[peer].push(LinkId(self.ends.len() as u64));
            self.ends.push(End {
                peer,
                is_open,
                delay: self.delay(peer, other),
                sent: 0,
                last_arrival: 0,
                flight: VecDeque::new(),
                stalled: 0,
            });
        }
        if let Some(timeout) = self.lans.idle_timeout(dialler, acceptor) {
            self.mappings.insert(LinkId(number), Mapping { timeout, last_used: None });
        }
        LinkId(number)
    }

    /// The end at `peer` of a direct link to `relay` that is open at both ends.
    pub fn carrier(&self, peer: usize, relay: usize) -> Option<LinkId> {
        self.ends_of(peer).find(|end| self.other(*end) == relay && self.can_carry(*end))
    }

    /// Whether a link is direct and open at both ends.
    pub fn can_carry(&self, end: LinkId) -> bool {
        self.is_open(end) && self.is_open(opposite(end)) && !self.is_relayed(end)
    }

    /// Creates a link over two links to one relay, given by their ends at the dialler and at the acceptor.
    /// See [`Network::link`].
    pub fn link_through(&mut self, ends: [LinkId; 2]) -> LinkId {
        let link = self.link(self.other(opposite(ends[0])), self.other(opposite(ends[1])));
        for (end, up, down) in [(link, ends[0], ends[1]), (opposite(link), ends[1], ends[0])] {
            let delay = self.ends[up.0 as usize].delay + self.ends[opposite(down).0 as usize].delay;
            self.ends[end.0 as usize].delay = delay;
        }
        self.relayed.insert(link, Carriers { ends, is_broken: false });
        link
    }

    /// Whether a link goes through a relay.
    pub fn is_relayed(&self, end: LinkId) -> bool {
        self.carriers(end).is_some()
    }

    fn carriers(&self, end: LinkId) -> Option<&Carriers> {
        self.relayed.get(&LinkId(end.0 & !1))
    }

    /// Breaks the relayed links that were carried by the link just closed at the end `closed`. Returns the
    /// relayed ends to notify, each with its delay: the end at the closing peer, or the far end if the
    /// closing peer is the relay and `is_running`.
    pub fn break_carried(&mut self, closed: LinkId, is_running: bool) -> Vec<(Micros, LinkId)> {
        let mut notifications = Vec::new();
        for (link, Carriers { ends, is_broken }) in &mut self.relayed {
            for (end, own, far) in [(*link, ends[0], ends[1]), (opposite(*link), ends[1], ends[0])] {
                if closed == own {
                    notifications.push((0, end));
                } else if closed == opposite(far) && is_running {
                    notifications.push((self.ends[opposite(own).0 as usize].delay, end));
                }
                *is_broken |= closed == own || closed == opposite(own);
            }
        }
        notifications
    }

    /// Whether the partition holds back what is sent at this end.
    fn is_blocked(&self, end: LinkId) -> bool {
        let from = self.other(opposite(end));
        let to = self.other(end);
        match self.carriers(end).map(|carriers| self.other(carriers.ends[0])) {
            Some(relay) => self.partition.blocks(from, relay) || self.partition.blocks(relay, to),
            None => self.partition.blocks(from, to),
        }
    }

    /// Whether this end is open.
    pub fn is_open(&self, end: LinkId) -> bool {
        self.ends.get(end.0 as usize).is_some_and(|end| end.is_open)
    }

    /// Opens or closes this end.
    pub fn set_open(&mut self, end: LinkId, open: bool) {
        self.ends[end.0 as usize].is_open = open;
    }

    /// The peer at the other end.
    pub fn other(&self, end: LinkId) -> usize {
        self.ends[opposite(end).0 as usize].peer
    }

    /// A peer's open link ends, in the order in which the links were created.
    pub fn open_ends(&self, peer: usize) -> Vec<LinkId> {
        self.ends_of(peer).filter(|end| self.is_open(*end)).collect()
    }

    /// A peer's link ends that are closed while the other end is still open.
    pub fn half_open(&self, peer: usize) -> Vec<LinkId> {
        self.ends_of(peer).filter(|end| !self.is_open(*end) && self.is_open(opposite(*end))).collect()
    }

    fn ends_of(&self, peer: usize) -> impl Iterator<Item = LinkId> {
        self.of_peer.get(peer).into_iter().flatten().copied()
    }

    /// Until when TCP holds back these bytes, which are written at a link end now; `None`: they may leave at
    /// once.
    pub fn held_until(&mut self, now: Micros, end: LinkId, bytes: u32) -> Option<Micros> {
        if !self.conditions.slow_start {
            return None;
        }
        let round_trip = self.ends[end.0 as usize].delay + self.ends[opposite(end).0 as usize].delay;
        let window = self.windows.entry(end).or_default();
        // Earlier bytes that are released at this very time may not have left yet.
        let is_behind = window.released >= now;
        Some(window.admit(now, bytes, round_trip)).filter(|at| is_behind || *at > now)
    }

    /// Restarts the idle timeouts of the NATs on a link's path. Returns false if a NAT has already forgotten
    /// the connection.
    fn refresh_mappings(&mut self, now: Micros, end: LinkId) -> bool {
        if let Some(ends) = self.carriers(end).map(|carriers| carriers.ends) {
            return ends.into_iter().all(|carrier| self.refresh_mappings(now, carrier));
        }
        let Some(mapping) = self.mappings.get_mut(&LinkId(end.0 & !1)) else { return true };
        let is_known = mapping.last_used.is_none_or(|at| now <= at + mapping.timeout);
        if is_known {
            mapping.last_used = Some(now);
        }
        is_known
    }

    /// Makes a link drop everything after `now`, without telling either end.
    pub fn sever(&mut self, now: Micros, end: LinkId) {
        // A link that has dropped a frame must never deliver a later one, not even in this moment.
        if self.refresh_mappings(now, end) {
            self.mappings.insert(LinkId(end.0 & !1), Mapping { timeout: 0, last_used: Some(now) });
        }
    }

    /// Sends an item from a link end. Returns its arrival time, or `None` if it was shed or a NAT drops it.
    pub fn send(&mut self, now: Micros, end: LinkId, item: Item) -> Option<Micros> {
        if !self.refresh_mappings(now, end) {
            return None;
        }
        let Conditions { drop, tcp_loss, exact_delay, .. } = self.conditions;
        let back = self.ends[opposite(end).0 as usize].delay;
        let from = &mut self.ends[end.0 as usize];
        let draw = from.sent;
        from.sent += 1;
        let mut late = 0;
        if let Item::Frame(frame, bytes) = &item {
            if loss::may_be_shed(&frame.message) && loss::is_shed(drop, self.seed, end.0, draw) {
                self.shed += 1;
                return None;
            }
            late = loss::retransmission(tcp_loss, *bytes, from.delay + back, self.seed, end.0, draw);
        } else if let Item::KeeperMessage(frame) = &item {
            late =
                loss::retransmission(tcp_loss, frame.len() as u32, from.delay + back, self.seed, end.0, draw);
        }
        let travel = exact_delay.unwrap_or_else(|| Delay::of_frame(from.delay, self.seed, end.0, draw));
        from.last_arrival = from.last_arrival.max(now + travel + late);
        from.flight.push_back(item);
        Some(from.last_arrival)
    }

    /// Takes the next item sent from `end` at its scheduled arrival. Returns `None` if a partition holds it
    /// back, or its relay no longer forwards it.
    pub fn arrive(&mut self, end: LinkId) -> Option<Item> {
        let is_blocked = self.is_blocked(end);
        let is_broken = self.carriers(end).is_some_and(|it| it.is_broken);
        let from = &mut self.ends[end.0 as usize];
        if is_blocked {
            from.stalled += 1;
            return None;
        }
        let item = from.flight.pop_front().expect("one arrival is planned for each item in flight");
        (!is_broken).then_some(item)
    }

    /// Sets or heals a partition. Returns the arrivals that the caller must schedule, as (time, link end).
    pub fn set_partition(&mut self, now: Micros, partition: Partition) -> Vec<(Micros, LinkId)> {
        self.partition = partition;
        let mut planned = Vec::new();
        for end in (0..self.ends.len() as u64).map(LinkId) {
            if self.ends[end.0 as usize].stalled == 0 || self.is_blocked(end) {
                continue;
            }
            let from = &mut self.ends[end.0 as usize];
            let draw = unit(self.seed, Purpose::Wake, end.0, 0, from.sent);
            let at = now + (draw * WAKE_AFTER_PARTITION_MAX as f64) as Micros;
            from.last_arrival = from.last_arrival.max(at);
            planned.extend((0..std::mem::take(&mut from.stalled)).map(|_| (at, end)));
        }
        planned
    }

    /// Number of links created so far.
    pub fn links_made(&self) -> usize {
        self.ends.len() / 2
    }
}

#[cfg(test)]
mod tests {
    use sorcha_peer_core::message::Message;

    use super::*;

    fn frame(nonce: u64, message: Option<Message>) -> Item {
        let message = message.unwrap_or(Message::Ping { nonce, members: 0, notice: None });
        Item::Frame(Box::new(Frame { sequence: nonce, ack: 0, ack_bits: 0, message }), 100)
    }

    fn number(arrival: Option<Item>) -> u64 {
        match arrival {
            Some(Item::Frame(frame, _)) => frame.sequence,
            other => panic!("no frame arrived: {other:?}"),
        }
    }

    #[test]
    fn a_link_keeps_the_order_of_its_frames_under_loss() {
        let conditions = Conditions { tcp_loss: 0.3, ..Conditions::default() };
        let mut network = Network::new(1, conditions);
        let end = network.link(0, 1);
        let at: Vec<Micros> =
            (0..500).map(|n| network.send(n * 100, end, frame(n, None)).expect("nothing is shed")).collect();
        assert!(at.is_sorted(), "a later frame must not arrive earlier");
        for n in 0..500 {
            assert_eq!(number(network.arrive(end)), n);
        }
    }

    #[test]
    fn shedding_keeps_to_its_rate_and_spares_the_frames_that_hold_the_link() {
        let mut network = Network::new(1, Conditions { drop: 0.2, ..Conditions::default() });
        let end = network.link(0, 1);
        let kept =
            (0..20_000).filter(|n| network.send(*n, end, frame(*n, Some(Message::Ack))).is_some()).count();
        assert!((15_700..16_300).contains(&kept), "{kept}");
        assert_eq!(network.shed, 20_000 - kept as u64);
        assert!((0..1_000).all(|n| network.send(n, end, frame(n, None)).is_some()));
    }

    #[test]
    fn a_partition_holds_frames_back_and_healing_delivers_them_in_order() {
        let mut network = Network::new(1, Conditions::default());
        let end = network.link(0, 1);
        assert!(network.set_partition(0, Partition::new(vec![0, 1], false)).is_empty());
        network.send(0, end, frame(1, None));
        network.send(5, end, frame(2, None));
        assert!(network.arrive(end).is_none());
        assert!(network.arrive(end).is_none());
        let planned = network.set_partition(1_000_000, Partition::none());
        assert_eq!(planned.len(), 2);
        assert!(network.send(1_000_001, end, frame(3, None)) >= Some(planned[1].0));
        assert_eq!([1, 2, 3].map(|_| number(network.arrive(end))), [1, 2, 3]);
    }

    #[test]
    fn a_nat_forgets_an_idle_link_for_good() {
        let mut network = Network::new(1, Conditions::default());
        network.lans.add(lans::Router { idle_timeout: Some(100), ..lans::Router::default() }, &[1]);
        let end = network.link(1, 0);
        let sends = [(500, end), (600, opposite(end)), (700, end), (801, end), (802, opposite(end))];
        let passed = sends.map(|(at, from)| network.send(at, from, frame(at, None)).is_some());
        assert_eq!(passed, [true, true, true, false, false]);
    }

    #[test]
    fn ends_open_and_close_on_their_own() {
        let mut network = Network::new(1, Conditions::default());
        let end = network.link(4, 7);
        let far = LinkId(end.0 ^ 1);
        assert!(network.is_open(end) && !network.is_open(far));
        network.set_open(far, true);
        assert_eq!((network.other(end), network.other(far)), (7, 4));
        assert_eq!(network.open_ends(7), [far]);
        network.set_open(end, false);
        assert_eq!(network.open_ends(4), []);
        assert!(!network.is_open(LinkId(99)));
    }
}
