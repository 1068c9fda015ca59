//! A peer's uplink ("line"): frames leave one after another at its bandwidth, the most urgent class first.

use std::collections::BTreeMap;

use sorcha_peer_core::event::SendPriority;
use sorcha_peer_core::types::LinkId;

use super::Item;
use crate::queue::Micros;

/// The send queue of an uplink, and whether the uplink is busy.
#[derive(Debug, Default)]
pub struct Egress {
    waiting: BTreeMap<(Urgency, u64), Departure>,
    next: u64,
    busy: bool,
    /// Bytes that wait for the line.
    pub bytes_waiting: u64,
    /// Bytes that have left.
    pub bytes_sent: u64,
}

/// Order of departure. A close leaves after all that was queued before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Urgency {
    /// A frame of this class.
    Frame(SendPriority),
    /// The end of a link.
    Close,
}

/// An item queued for the uplink.
#[derive(Debug)]
pub struct Departure {
    /// The link end from which it is sent.
    pub end: LinkId,
    /// The item to send.
    pub item: Item,
    /// Bytes on the line.
    pub bytes: u32,
}

impl Egress {
    /// Queues a departure. Returns true if the uplink was idle; the caller must then call [`Egress::depart`]
    /// at once.
    pub fn queue(&mut self, urgency: Urgency, departure: Departure) -> bool {
        self.bytes_waiting += u64::from(departure.bytes);
        self.waiting.insert((urgency, self.next), departure);
        self.next += 1;
        !self.busy
    }

    /// Takes the next departure from the queue, and returns it with its transmission time.
    pub fn depart(&mut self, bandwidth_bps: u64) -> Option<(Departure, Micros)> {
        let next = self.waiting.pop_first();
        self.busy = next.is_some();
        let (_, departure) = next?;
        self.bytes_waiting -= u64::from(departure.bytes);
        self.bytes_sent += u64::from(departure.bytes);
        let taken = u64::from(departure.bytes) * 8 * 1_000_000 / bandwidth_bps.max(1);
        Some((departure, taken))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urgent_frames_overtake_and_a_close_waits_for_all() {
        let mut egress = Egress::default();
        let departure = |number| Departure { end: LinkId(number), item: Item::Up, bytes: 1250 };
        assert!(egress.queue(Urgency::Close, departure(0)));
        egress.queue(Urgency::Frame(SendPriority::Bulk), departure(1));
        egress.queue(Urgency::Frame(SendPriority::Control), departure(2));
        egress.queue(Urgency::Frame(SendPriority::Bulk), departure(3));
        let mut order = Vec::new();
        while let Some((departure, taken)) = egress.depart(10_000_000) {
            assert_eq!(taken, 1_000);
            order.push(departure.end.0);
        }
        assert_eq!(order, [2, 1, 3, 0]);
    }
}
