//! When a packet arrives: after its sender's uplink, a fixed delay and its receiver's downlink. Pure.

use std::collections::{BTreeMap, HashMap};
use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

/// Maximum bytes in flight. Further packets are dropped.
const QUEUED_BYTES_MAX: usize = 256 * 1024 * 1024;
/// A limited line drops a packet that would wait longer than this. Guess: the buffer of a home router.
const BACKLOG_MAX: Duration = Duration::from_millis(250);

/// What the network is like.
#[derive(Debug, Clone, Copy)]
pub struct Conditions {
    /// One-way delay.
    pub delay: Duration,
    /// The rate of every node's line in each direction, Mbit/s; `None`: unlimited.
    pub mbps: Option<u32>,
}

/// An IPv4 packet.
#[derive(Debug)]
pub struct Packet(pub Box<[u8]>);

impl Packet {
    /// The sender (RFC 791 § 3.1).
    pub fn source(&self) -> Ipv4Addr {
        self.address_at(12)
    }

    fn destination(&self) -> Ipv4Addr {
        self.address_at(16)
    }

    fn address_at(&self, offset: usize) -> Ipv4Addr {
        let octets = self.0.get(offset..).and_then(<[u8]>::first_chunk::<4>);
        octets.map_or(Ipv4Addr::UNSPECIFIED, |octets| Ipv4Addr::from(*octets))
    }
}

/// Where a packet is when its time has come.
#[derive(Debug)]
enum Stage {
    AtDownlink,
    AtReceiver,
}

/// One direction of all lines: until when each is busy.
#[derive(Debug, Default)]
struct Direction(HashMap<Ipv4Addr, Instant>);

impl Direction {
    /// When the packet has passed the line of `node`; `None` if the line drops it.
    fn pass(&mut self, node: Ipv4Addr, packet: &Packet, mbps: u32, at: Instant) -> Option<Instant> {
        let busy_until = self.0.entry(node).or_insert(at);
        if busy_until.saturating_duration_since(at) > BACKLOG_MAX {
            return None;
        }
        let sending = Duration::from_micros(8 * packet.0.len() as u64) / mbps;
        *busy_until = at.max(*busy_until) + sending;
        Some(*busy_until)
    }
}

/// All packets in flight.
#[derive(Debug)]
pub struct Lines {
    conditions: Conditions,
    uplinks: Direction,
    downlinks: Direction,
    /// By time, and then in the order in which they were queued.
    queue: BTreeMap<(Instant, u64), (Stage, Packet)>,
    queued: u64,
    bytes: usize,
    /// Packets dropped so far.
    pub dropped: u64,
}

impl Lines {
    /// Idle lines.
    pub fn new(conditions: Conditions) -> Self {
        let uplinks = Direction::default();
        let downlinks = Direction::default();
        Self { conditions, uplinks, downlinks, queue: BTreeMap::new(), queued: 0, bytes: 0, dropped: 0 }
    }

    /// Takes a packet from its sender.
    pub fn send(&mut self, packet: Packet, now: Instant) {
        let (left, stage) = match self.conditions.mbps {
            Some(mbps) => (self.uplinks.pass(packet.source(), &packet, mbps, now), Stage::AtDownlink),
            None => (Some(now), Stage::AtReceiver),
        };
        self.queue_or_drop(left.map(|left| left + self.conditions.delay), stage, packet);
    }

    fn queue_or_drop(&mut self, at: Option<Instant>, stage: Stage, packet: Packet) {
        let Some(at) = at.filter(|_| self.bytes + packet.0.len() <= QUEUED_BYTES_MAX) else {
            self.dropped += 1;
            return;
        };
        self.bytes += packet.0.len();
        self.queued += 1;
        self.queue.insert((at, self.queued), (stage, packet));
    }

    /// When to call [`Self::receive`].
    pub fn next(&self) -> Option<Instant> {
        self.queue.first_key_value().map(|((at, _), _)| *at)
    }

    /// The next packet that has reached its receiver, with the time at which it did.
    pub fn receive(&mut self, now: Instant) -> Option<(Instant, Packet)> {
        loop {
            let first = self.queue.first_entry().filter(|first| first.key().0 <= now)?;
            let ((at, _), (stage, packet)) = first.remove_entry();
            self.bytes -= packet.0.len();
            let (Stage::AtDownlink, Some(mbps)) = (stage, self.conditions.mbps) else {
                return Some((at, packet));
            };
            let passed = self.downlinks.pass(packet.destination(), &packet, mbps, at);
            self.queue_or_drop(passed, Stage::AtReceiver, packet);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Sends packets of 1,250 bytes at once, each from one node to another. Returns the times of arrival in
    /// ms, and the drops.
    fn arrivals(mbps: Option<u32>, packets: &[(u8, u8)]) -> (Vec<u128>, u64) {
        let mut lines = Lines::new(Conditions { delay: Duration::from_millis(20), mbps });
        let start = Instant::now();
        for (from, to) in packets {
            let mut bytes = vec![0; 1250];
            bytes[15] = *from;
            bytes[19] = *to;
            lines.send(Packet(bytes.into()), start);
        }
        assert!(lines.receive(start + Duration::from_millis(19)).is_none());
        let arrived = std::iter::from_fn(|| lines.receive(start + Duration::from_secs(9)));
        (arrived.map(|(at, _)| (at - start).as_millis()).collect(), lines.dropped)
    }

    #[test]
    fn packets_queue_at_a_shared_uplink_and_at_a_shared_downlink() {
        assert_eq!(arrivals(None, &[(1, 2), (1, 2)]).0, [20, 20]);
        assert_eq!(arrivals(Some(10), &[(1, 2), (3, 4)]).0, [22, 22]);
        assert_eq!(arrivals(Some(10), &[(1, 2), (1, 3)]).0, [22, 23]);
        assert_eq!(arrivals(Some(10), &[(1, 3), (2, 3)]).0, [22, 23]);
    }

    #[test]
    fn a_full_line_drops_packets() {
        let (times, dropped) = arrivals(Some(10), &[(1, 2); 300]);
        assert_eq!((times.len(), dropped), (251, 49));
    }
}
