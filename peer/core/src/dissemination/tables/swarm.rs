//! One receiver's view of a swarm (docs/internals/dissemination.md).
//!
//! Each receiver offers its neighbours the chunks that it has or expects. This file records the offers, and
//! decides which chunk to request from which neighbour and which neighbours get an offer.
//! `receiver/offers.rs` calls it, in periodic rounds and as offers and chunks arrive, and sends the messages.
//!
//! A chunk is *outstanding* from its request until it arrives or times out.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::data::chunk_set::ChunkSet;
use crate::types::{PeerId, Time};

/// The largest *window*, which is the limit on the outstanding chunks of one neighbour: 512 KiB fill 40
/// Mbit/s at 100 ms of round trip.
pub(crate) const WINDOW_CHUNKS: usize = 32;
/// Chunks in the first request to a neighbour. One chunk exceeds TCP's initial window (RFC 6928), and two
/// take no more round trips.
const FIRST_REQUEST_CHUNKS: usize = 2;
/// Most outstanding chunks of all neighbours together: 4 MiB fill 100 Mbit/s at 330 ms.
const CHUNKS_IN_FLIGHT_MAX: usize = 256;
/// Most neighbours whose offers are kept; a peer in the largest network has about 400 links.
const NEIGHBOURS_MAX: usize = 512;
/// The rarest chunk is chosen among this many, which bounds the work for the largest bodies.
const CANDIDATES_MAX: usize = 256;
/// Shortest timeout for a chunk that only one peer is known to have: that peer serves other receivers too.
pub(crate) const CHUNK_WAIT_MIN: Duration = Duration::from_secs(2);
/// Shortest timeout for a chunk that several neighbours offer, however short the delays are: covers a busy
/// processor or disk. Guess.
pub(crate) const OVERDUE_MIN: Duration = Duration::from_millis(100);
/// A chunk is overdue after this many times the smoothed latency (simulated: 3 saves up to 6 % of the copies,
/// but the transfer takes a seventh longer where peers withhold chunks).
const OVERDUE_LATENCIES: u32 = 2;
/// A chunk is prompt if its latency is within this margin of its neighbour's lowest. That shows that the
/// network path has room, so the neighbour's window grows (simulated).
const PROMPT_LATENCY_MAX: Duration = Duration::from_millis(30);
/// A chunk that takes this much longer than the fastest from its neighbour has waited in a queue, so the
/// neighbour's window shrinks. Guess: about a round trip of a WAN, which a chunk may wait for TCP's window.
const QUEUED_LATENCY_MIN: Duration = Duration::from_millis(100);
/// Most offers that a receiver sends in one round. Each offer lists all chunks of its sender, so few and
/// frequent offers spread the chunks fastest (simulated).
const OFFERS_PER_ROUND: usize = 6;
/// Slows the offers of large bodies down. For example, a body of 4,096 chunks is offered only after four
/// steps, where a step is a round or a new chunk. That keeps the offers' bitmaps below a tenth of the traffic
/// of the largest bodies.
const CHUNKS_PER_PAUSE: u32 = 1024;

/// How a neighbour's round-trip time compares with that of the others.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Distance {
    #[default]
    Near,
    /// A far neighbour's chunks would arrive last, and near neighbours will soon have them too. So it is not
    /// asked while chunks of a near neighbour are outstanding, until the swarm is `wait_max` old.
    Far { wait_max: Duration },
}

/// What this peer knows of one other peer of the swarm.
#[derive(Debug, Default)]
struct Neighbour {
    /// The chunks that the neighbour has offered.
    has: ChunkSet,
    distance: Distance,
    /// How many chunks may be outstanding; 0 counts as 1. Grows by one with each prompt chunk, just behind
    /// TCP's own window, so that requests and offers do not wait behind chunks.
    window: usize,
    /// The shortest time from a request to its chunk.
    fastest: Option<Duration>,
    /// When the neighbour last delivered a chunk that it had offered.
    delivered_at: Time,
    outstanding: usize,
    /// A request has timed out, and no chunk has come since. The neighbour is then called *late*.
    is_late: bool,
    /// The neighbour is the origin, and has listed chunks that it sends without a request.
    has_promised: bool,
    /// `Swarm::revision` when this neighbour was last sent an offer.
    offered_revision: u32,
}

impl Neighbour {
    /// Adapts the window to a chunk that arrived `took` after its request.
    fn adapt_window(&mut self, took: Duration) {
        let fastest = *self.fastest.insert(self.fastest.map_or(took, |fastest| fastest.min(took)));
        if took > fastest + QUEUED_LATENCY_MIN {
            self.window = self.window.saturating_sub(1);
        } else if took < fastest + PROMPT_LATENCY_MAX {
            self.window = (self.window + 1).min(WINDOW_CHUNKS);
        }
    }

    /// Whether its outstanding chunks will probably arrive soon. A first request may wait for TCP's slow
    /// start, or go to a dead peer.
    fn is_reliable(&self) -> bool {
        !self.is_late && (self.fastest.is_some() || self.has_promised)
    }

    /// How many more chunks may be requested now.
    fn room(&self) -> usize {
        let is_untried = self.fastest.is_none() && !self.is_late;
        let window = if is_untried { FIRST_REQUEST_CHUNKS } else { self.window.max(1) };
        window.saturating_sub(self.outstanding)
    }
}

/// The exchange of one body's chunks, as one receiver sees it.
#[derive(Debug, Default)]
pub(crate) struct Swarm {
    /// The chunks that this peer has received and verified.
    pub(crate) held: ChunkSet,
    /// Grows whenever there is more to offer.
    revision: u32,
    /// Chunks that are neither held nor requested.
    unrequested: ChunkSet,
    /// The outstanding chunks by index, each with the neighbour that was asked and the time of the request.
    asked: BTreeMap<u32, (PeerId, Time)>,
    /// For each chunk, how many neighbours have offered it.
    offers: Vec<u16>,
    neighbours: BTreeMap<PeerId, Neighbour>,
    /// Smoothed time from a request to its chunk.
    latency: Option<Duration>,
    began: Time,
    /// When the swarm began, or last delivered a chunk.
    progress: Time,
    /// Rounds and new chunks since the last offers were sent; `None` if there is nothing new to offer.
    steps_since_offer: Option<u32>,
    /// Makes peers choose differently among equally rare chunks.
    salt: u32,
}

impl Swarm {
    /// Creates the swarm of a body of `count` chunks, of which this peer has `held`.
    pub(crate) fn new(count: u32, held: ChunkSet, salt: u32, now: Time) -> Self {
        let unrequested: ChunkSet = (0..count).filter(|index| !held.contains(*index)).collect();
        let revision = held.iter().count() as u32;
        Self {
            held,
            revision,
            unrequested,
            offers: vec![0; count as usize],
            began: now,
            progress: now,
            salt,
            ..Self::default()
        }
    }

    /// Whether no neighbour has delivered a chunk for `CHUNK_WAIT_MIN`. The caller then asks the peers that
    /// have the whole body.
    pub(crate) fn is_stalled(&self, now: Time) -> bool {
        now.since(self.progress) >= CHUNK_WAIT_MIN
    }

    /// The number of chunks in the body.
    pub(crate) fn count(&self) -> u32 {
        self.offers.len() as u32
    }

    pub(crate) fn is_neighbour(&self, peer: &PeerId) -> bool {
        self.neighbours.contains_key(peer)
    }

    /// The neighbours that have a chunk which is not requested yet, as `(is_late, peer)`.
    pub(crate) fn sources(&self) -> impl Iterator<Item = (bool, PeerId)> {
        let useful = self
            .neighbours
            .iter()
            .filter(|(_, neighbour)| neighbour.has.intersection(&self.unrequested).next().is_some());
        useful.map(|(peer, neighbour)| (neighbour.is_late, *peer))
    }

    /// Records an offer. Returns whether to request from this neighbour at once. A late neighbour is asked
    /// only in the next round, for the chunks that the other neighbours leave.
    pub(crate) fn add_offer(&mut self, from: PeerId, chunks: &ChunkSet) -> bool {
        let count = self.count();
        let Some(neighbour) = get_or_add_neighbour(&mut self.neighbours, from) else { return false };
        for index in chunks.difference(&neighbour.has).take_while(|index| *index < count).collect::<Vec<_>>()
        {
            neighbour.has.insert(index);
            self.offers[index as usize] = self.offers[index as usize].saturating_add(1);
        }
        !neighbour.is_late
    }

    /// Records chunks that the origin sends unasked. They count as requested from it.
    pub(crate) fn add_promise(&mut self, origin: PeerId, mut chunks: Vec<u32>, now: Time) {
        chunks.retain(|index| self.unrequested.contains(*index));
        chunks.truncate(CHUNKS_IN_FLIGHT_MAX - self.asked.len());
        if !chunks.is_empty()
            && let Some(neighbour) = get_or_add_neighbour(&mut self.neighbours, origin)
        {
            neighbour.has_promised = true;
            self.mark_asked(origin, &chunks, now);
        }
    }

    /// The chunks to offer: those that are held, or on their way from a reliable neighbour. Offering a chunk
    /// before it arrives saves time, because the offer and the next peer's request travel meanwhile. A
    /// request that comes too early waits for the chunk.
    pub(crate) fn held_or_expected(&self) -> ChunkSet {
        let mut chunks = self.held.clone();
        for (index, (peer, _)) in &self.asked {
            if self.neighbours.get(peer).is_some_and(Neighbour::is_reliable) {
                chunks.insert(*index);
            }
        }
        chunks
    }

    /// Forgets a neighbour. Its outstanding chunks can then be requested from other neighbours.
    pub(crate) fn remove(&mut self, peer: &PeerId) {
        let Some(neighbour) = self.neighbours.remove(peer) else { return };
        for index in neighbour.has.difference(&self.held) {
            self.offers[index as usize] = self.offers[index as usize].saturating_sub(1);
        }
        for (index, _) in self.asked.extract_if(.., |_, (asked, _)| asked == peer) {
            self.unrequested.insert(index);
        }
    }

    /// Records a verified chunk that was missing. Only a chunk that its sender had offered counts as progress
    /// for `is_stalled`.
    pub(crate) fn add_chunk(&mut self, index: u32, from: &PeerId, now: Time) {
        self.held.insert(index);
        self.revision += 1;
        *self.steps_since_offer.get_or_insert(0) += 1;
        self.unrequested.remove(index);
        if let Some((peer, at)) = self.asked.remove(&index)
            && let Some(neighbour) = self.neighbours.get_mut(&peer)
        {
            neighbour.outstanding -= 1;
            if peer == *from {
                let took = now.since(at);
                neighbour.adapt_window(took);
                // A moving average in which each sample has the weight 1/8.
                self.latency = Some(self.latency.map_or(took, |latency| (latency * 7 + took) / 8));
            }
        }
        if let Some(neighbour) =
            self.neighbours.get_mut(from).filter(|neighbour| neighbour.has.contains(index))
        {
            neighbour.delivered_at = now;
            neighbour.is_late = false;
            self.progress = now;
        }
    }

    /// Chooses the chunks to request from a neighbour now, and marks them as outstanding. Prefers the chunks
    /// that the fewest neighbours offer. Returns the indexes in ascending order.
    pub(crate) fn choose_requests(&mut self, peer: &PeerId, distance: Distance, now: Time) -> Vec<u32> {
        if let Distance::Far { wait_max } = distance
            && now < self.began + wait_max
            && self.neighbours.values().any(|other| other.distance == Distance::Near && other.outstanding > 0)
        {
            return Vec::new();
        }
        let Some(neighbour) = self.neighbours.get_mut(peer) else { return Vec::new() };
        neighbour.distance = distance;
        let room = neighbour.room().min(CHUNKS_IN_FLIGHT_MAX - self.asked.len());
        if room == 0 {
            return Vec::new();
        }
        let mut chosen: Vec<u32> =
            neighbour.has.intersection(&self.unrequested).take(CANDIDATES_MAX).collect();
        chosen.sort_unstable_by_key(|index| (self.offers[*index as usize], index ^ self.salt));
        chosen.truncate(room);
        chosen.sort_unstable();
        self.mark_asked(*peer, &chosen, now);
        chosen
    }

    fn mark_asked(&mut self, peer: PeerId, chunks: &[u32], now: Time) {
        let Some(neighbour) = self.neighbours.get_mut(&peer) else { return };
        neighbour.outstanding += chunks.len();
        for index in chunks {
            self.unrequested.remove(*index);
            self.asked.insert(*index, (peer, now));
        }
        // These chunks now count as expected, so there is more to offer.
        if neighbour.is_reliable() && !chunks.is_empty() {
            self.revision += 1;
            self.steps_since_offer.get_or_insert(0);
        }
    }

    /// Times out the outstanding chunks whose neighbour has delivered nothing for too long, so that they can
    /// be requested again. The timeout is short only if another neighbour has the chunk.
    pub(crate) fn expire(&mut self, now: Time) {
        let short_timeout =
            self.latency.map_or(CHUNK_WAIT_MIN, |latency| (latency * OVERDUE_LATENCIES).max(OVERDUE_MIN));
        self.asked.retain(|index, (peer, at)| {
            let Some(neighbour) = self.neighbours.get_mut(peer) else { return false };
            let wait = if self.offers[*index as usize] > 1 {
                short_timeout
            } else {
                short_timeout.max(CHUNK_WAIT_MIN)
            };
            let is_overdue = now.since(neighbour.delivered_at.max(*at)) >= wait;
            if is_overdue {
                neighbour.outstanding -= 1;
                neighbour.window = 0;
                neighbour.is_late = true;
                self.unrequested.insert(*index);
            }
            !is_overdue
        });
    }

    /// Chooses the peers to send an offer in this round: the first of `candidates` that were not offered the
    /// latest chunks, and may lack some.
    pub(crate) fn choose_recipients(&mut self, candidates: impl FnOnce() -> Vec<PeerId>) -> Vec<PeerId> {
        self.steps_since_offer = self.steps_since_offer.map(|steps| steps + 1);
        let pause_steps = self.count() / CHUNKS_PER_PAUSE;
        if self.steps_since_offer.is_none_or(|steps| steps < pause_steps) {
            return Vec::new();
        }
        let offered = self.held_or_expected();
        let needs_offer = |peer: &PeerId| {
            get_or_add_neighbour(&mut self.neighbours, *peer).is_some_and(|neighbour| {
                let last_offered = std::mem::replace(&mut neighbour.offered_revision, self.revision);
                last_offered < self.revision && offered.difference(&neighbour.has).next().is_some()
            })
        };
        let recipients: Vec<PeerId> =
            candidates().into_iter().filter(needs_offer).take(OFFERS_PER_ROUND).collect();
        self.steps_since_offer = (!recipients.is_empty()).then_some(0);
        recipients
    }
}

/// Returns a neighbour's state, adding the neighbour if it is new. `None` if it is new and `NEIGHBOURS_MAX`
/// is reached.
fn get_or_add_neighbour(
    neighbours: &mut BTreeMap<PeerId, Neighbour>,
    peer: PeerId,
) -> Option<&mut Neighbour> {
    let has_room = neighbours.len() < NEIGHBOURS_MAX || neighbours.contains_key(&peer);
    has_room.then(|| neighbours.entry(peer).or_default())
}

#[cfg(test)]
mod tests {
    use super::Distance::{Far, Near};
    use super::*;

    fn at(ms: u64) -> Time {
        Time::from_micros(ms * 1000)
    }

    fn swarm(count: u32, offers: &[(PeerId, std::ops::Range<u32>)]) -> Swarm {
        let mut swarm = Swarm::new(count, ChunkSet::default(), 0, at(0));
        for (peer, chunks) in offers {
            swarm.add_offer(*peer, &chunks.clone().collect());
        }
        swarm
    }

    #[test]
    fn the_rarest_chunk_is_requested_first_and_an_overdue_one_from_another_neighbour() {
        let [good, silent] = ["good", "silent"].map(PeerId::of_uri);
        let mut swarm = swarm(3, &[(good, 0..900), (silent, 0..1)]);
        assert_eq!(
            (swarm.choose_requests(&good, Near, at(0)), swarm.choose_requests(&silent, Near, at(0))),
            (vec![1, 2], vec![0])
        );
        swarm.add_chunk(1, &good, at(100));
        swarm.add_chunk(2, &good, at(100));
        swarm.expire(at(199));
        assert_eq!(swarm.sources().count(), 0);
        swarm.expire(at(200));
        assert_eq!(swarm.sources().min(), Some((false, good)));
        assert_eq!(swarm.choose_requests(&good, Near, at(200)), [0]);
    }

    #[test]
    fn a_far_neighbour_is_asked_once_the_near_ones_are_idle_or_take_too_long() {
        let [near, far] = ["near", "far"].map(PeerId::of_uri);
        let distance = Far { wait_max: Duration::from_secs(1) };
        let [mut idle, mut slow] = [(); 2].map(|()| {
            let mut swarm = swarm(2, &[(near, 0..1), (far, 0..2)]);
            assert_eq!(swarm.choose_requests(&near, Near, at(0)), [0]);
            assert!(swarm.choose_requests(&far, distance, at(40)).is_empty());
            swarm
        });
        idle.add_chunk(0, &near, at(50));
        assert_eq!(idle.choose_requests(&far, distance, at(50)), [1]);
        assert_eq!(slow.choose_requests(&far, distance, at(1000)), [1]);
    }

    #[test]
    fn a_window_grows_until_chunks_queue_up() {
        let peer = PeerId::of_uri("peer");
        let mut swarm = swarm(1000, &[(peer, 0..1000)]);
        let mut now = 0;
        let windows = [50, 50, 100, 50, 50, 50, 50, 50, 500].map(|took| {
            let asked = swarm.choose_requests(&peer, Near, at(now));
            now += took;
            for index in &asked {
                swarm.add_chunk(*index, &peer, at(now));
            }
            asked.len()
        });
        assert_eq!(windows, [2, 2, 4, 4, 8, 16, 32, 32, 32]);
        assert_eq!(swarm.choose_requests(&peer, Near, at(now)).len(), 1);
    }

    #[test]
    fn a_neighbour_gets_one_offer_and_only_if_it_may_lack_a_chunk() {
        let [source, other] = ["source", "other"].map(PeerId::of_uri);
        let mut swarm = swarm(9, &[(source, 0..9)]);
        assert_eq!(swarm.choose_recipients(|| vec![source, other]), []);
        swarm.add_chunk(3, &source, at(1));
        assert_eq!(swarm.choose_recipients(|| vec![source, other]), [other]);
        assert_eq!(swarm.choose_recipients(|| vec![source, other]), []);
    }

    #[test]
    fn requested_chunks_are_offered_only_while_their_neighbour_delivers() {
        let peer = PeerId::of_uri("peer");
        let mut swarm = swarm(2, &[(peer, 0..2)]);
        assert_eq!(swarm.choose_requests(&peer, Near, at(0)), [0, 1]);
        assert_eq!(swarm.held_or_expected().iter().count(), 0);
        swarm.add_chunk(0, &peer, at(100));
        assert_eq!(swarm.held_or_expected(), (0..2).collect());
        swarm.expire(at(2_100));
        assert_eq!(swarm.choose_requests(&peer, Near, at(2_100)), [1]);
        assert_eq!(swarm.held_or_expected(), (0..1).collect());
    }

    #[test]
    fn a_promised_chunk_is_offered_at_once_and_requested_elsewhere_only_when_overdue() {
        let [origin, source, other] = ["origin", "source", "other"].map(PeerId::of_uri);
        let mut swarm = swarm(1, &[(source, 0..1)]);
        swarm.add_promise(origin, vec![0, 900], at(0));
        assert_eq!(swarm.held_or_expected(), (0..1).collect());
        assert_eq!(swarm.choose_recipients(|| vec![other]), [other]);
        assert!(swarm.choose_requests(&source, Near, at(0)).is_empty());
        swarm.expire(at(2_000));
        assert_eq!(swarm.choose_requests(&source, Near, at(2_000)), [0]);
    }

    #[test]
    fn neighbours_and_requests_are_bounded() {
        let peers: Vec<_> = (0..600).map(|number| (PeerId::of_uri(&number.to_string()), 0..1000)).collect();
        let mut swarm = swarm(1000, &peers);
        let asked: usize = peers.iter().map(|(peer, _)| swarm.choose_requests(peer, Near, at(0)).len()).sum();
        assert_eq!((swarm.neighbours.len(), asked), (NEIGHBOURS_MAX, CHUNKS_IN_FLIGHT_MAX));
        swarm.add_promise(peers[0].0, vec![999], at(0));
        assert_eq!(swarm.asked.len(), CHUNKS_IN_FLIGHT_MAX);
    }
}
