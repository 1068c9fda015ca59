//! One receiver's view of a swarm: the peers that exchange the chunks of one large body (docs/internals/dissemination.md).
//!
//! Each receiver sends its neighbours (linked peers) offers, which list the chunks that it has or expects. This file records the offers,
//! and decides which chunk to request from which neighbour and which neighbours get an offer. `receiver/offers.rs` calls it, in periodic
//! rounds and as offers and chunks arrive, and sends the messages.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::data::chunk_set::ChunkSet;
use crate::types::{PeerId, Time};

/// Most outstanding chunks per neighbour: 512 KiB fill 40 Mbit/s at 100 ms of round trip.
pub(crate) const WINDOW_CHUNKS: usize = 32;
/// Chunks in the first request to a neighbour. One chunk exceeds TCP's initial window (RFC 6928), and two take no more round trips.
const FIRST_REQUEST_CHUNKS: usize = 2;
/// Outstanding chunks of all neighbours together: 4 MiB fill 100 Mbit/s at 330 ms.
const CHUNKS_IN_FLIGHT_MAX: usize = 256;
/// Neighbours whose offers are kept; a peer in the largest network has about 400 links.
const NEIGHBOURS_MAX: usize = 512;
/// The rarest chunk is chosen among this many, which bounds the work for the largest bodies.
const CANDIDATES_MAX: usize = 256;
/// Shortest timeout for a chunk that only one peer is known to have: a holder serves other peers too.
pub(crate) const CHUNK_WAIT_MIN: Duration = Duration::from_secs(2);
/// Shortest timeout otherwise, however short the delays are: covers a busy processor or disk. Guess.
pub(crate) const OVERDUE_MIN: Duration = Duration::from_millis(100);
/// A chunk is overdue after this many times the usual latency (simulated: 3 saves up to 6 % of the copies, but takes a seventh longer
/// where peers withhold).
const OVERDUE_LATENCIES: u32 = 2;
/// A chunk is prompt if its latency is within this margin of its neighbour's lowest: the line has room (simulated).
const PROMPT_LATENCY_MAX: Duration = Duration::from_millis(30);
/// A chunk that takes this much longer than the fastest from its neighbour has waited in a queue. Guess: about a round trip of a WAN,
/// which a chunk may wait for TCP's window.
const QUEUED_LATENCY_MIN: Duration = Duration::from_millis(100);
/// Offers that a receiver sends in one round. Each names all its chunks, so few and frequent ones spread them fastest (simulated).
const OFFERS_PER_ROUND: usize = 6;
/// The pause between a body's offers grows by one step for each this many chunks of the body; a step is a round or a new chunk. That keeps
/// the bitmaps of the largest bodies below a tenth of their traffic.
const CHUNKS_PER_PAUSE: u32 = 1024;

/// How a neighbour's round-trip time compares with that of the others.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Distance {
    #[default]
    Near,
    /// Its chunks would arrive last, and near neighbours will soon have them too. So it is not asked while a near one is, until the swarm
    /// is `wait_max` old.
    Far { wait_max: Duration },
}

#[derive(Debug, Default)]
struct Neighbour {
    has: ChunkSet,
    distance: Distance,
    /// How many chunks may be outstanding; 0 counts as 1. Grows by one with each prompt chunk, just behind TCP's own window, so that
    /// requests and offers do not wait behind chunks.
    window: usize,
    /// The shortest time from a request to its chunk.
    fastest: Option<Duration>,
    delivered_at: Time,
    asked: usize,
    /// A request has timed out, and no chunk has come since.
    is_late: bool,
    /// It is the origin, and has named chunks that it sends unasked.
    has_promised: bool,
    /// `Swarm::revision` when this neighbour was last sent an offer.
    offered_revision: u32,
}

impl Neighbour {
    fn adapt_window(&mut self, took: Duration) {
        let fastest = *self.fastest.insert(self.fastest.map_or(took, |fastest| fastest.min(took)));
        if took > fastest + QUEUED_LATENCY_MIN {
            self.window = self.window.saturating_sub(1);
        } else if took < fastest + PROMPT_LATENCY_MAX {
            self.window = (self.window + 1).min(WINDOW_CHUNKS);
        }
    }

    /// Whether its outstanding chunks will probably arrive soon. A first request may wait for TCP's slow start, or go to a dead peer.
    fn is_reliable(&self) -> bool {
        !self.is_late && (self.fastest.is_some() || self.has_promised)
    }

    /// How many more chunks may be requested now.
    fn room(&self) -> usize {
        let is_untried = self.fastest.is_none() && !self.is_late;
        let window = if is_untried { FIRST_REQUEST_CHUNKS } else { self.window.max(1) };
        window.saturating_sub(self.asked)
    }
}

/// The exchange of one body's chunks, as one receiver sees it.
#[derive(Debug, Default)]
pub(crate) struct Swarm {
    pub(crate) held: ChunkSet,
    /// Grows whenever there is more to offer.
    revision: u32,
    /// Chunks that are neither held nor requested.
    open: ChunkSet,
    asked: BTreeMap<u32, (PeerId, Time)>,
    /// For each chunk, how many neighbours have offered it.
    offers: Vec<u16>,
    neighbours: BTreeMap<PeerId, Neighbour>,
    /// Smoothed time from a request to its chunk.
    latency: Option<Duration>,
    began: Time,
    /// When the swarm began, or last delivered a chunk.
    progress: Time,
    /// Rounds and new chunks since the last offers; `None` if all neighbours know of every chunk.
    steps_since_offer: Option<u32>,
    /// Makes peers choose differently among equally rare chunks.
    salt: u32,
}

impl Swarm {
    pub(crate) fn new(count: u32, held: ChunkSet, salt: u32, now: Time) -> Self {
        let open: ChunkSet = (0..count).filter(|index| !held.contains(*index)).collect();
        let revision = held.iter().count() as u32;
        Self {
            held,
            revision,
            open,
            offers: vec![0; count as usize],
            began: now,
            progress: now,
            salt,
            ..Self::default()
        }
    }

    /// Whether no neighbour has delivered anything for so long that the holders of the whole body are to be asked.
    pub(crate) fn is_stalled(&self, now: Time) -> bool {
        now.since(self.progress) >= CHUNK_WAIT_MIN
    }

    pub(crate) fn count(&self) -> u32 {
        self.offers.len() as u32
    }

    pub(crate) fn is_neighbour(&self, peer: &PeerId) -> bool {
        self.neighbours.contains_key(peer)
    }

    /// The neighbours that have a chunk which is not requested yet, each with whether it is late.
    pub(crate) fn sources(&self) -> impl Iterator<Item = (bool, PeerId)> {
        let useful =
            self.neighbours.iter().filter(|(_, it)| it.has.intersection(&self.open).next().is_some());
        useful.map(|(peer, neighbour)| (neighbour.is_late, *peer))
    }

    /// Records an offer. Returns whether to request from this neighbour at once. A late neighbour is asked only in the next round, for the
    /// chunks that the other neighbours leave.
    pub(crate) fn add_offer(&mut self, from: PeerId, chunks: &ChunkSet) -> bool {
        let count = self.count();
        let Some(neighbour) = entry(&mut self.neighbours, from) else { return false };
        for index in chunks.difference(&neighbour.has).take_while(|index| *index < count).collect::<Vec<_>>()
        {
            neighbour.has.insert(index);
            self.offers[index as usize] = self.offers[index as usize].saturating_add(1);
        }
        !neighbour.is_late
    }

    /// Records chunks that the origin sends unasked. They count as requested from it.
    pub(crate) fn add_promise(&mut self, origin: PeerId, mut chunks: Vec<u32>, now: Time) {
        chunks.retain(|index| self.open.contains(*index));
        chunks.truncate(CHUNKS_IN_FLIGHT_MAX - self.asked.len());
        if !chunks.is_empty()
            && let Some(neighbour) = entry(&mut self.neighbours, origin)
        {
            neighbour.has_promised = true;
            self.mark_asked(origin, &chunks, now);
        }
    }

    /// The chunks that are held, or on their way from a reliable neighbour. Offering the latter lets the offer and the request of the next
    /// hop travel meanwhile; a request that comes too early waits for the chunk.
    pub(crate) fn held_or_expected(&self) -> ChunkSet {
        let mut chunks = self.held.clone();
        for (index, (peer, _)) in &self.asked {
            if self.neighbours.get(peer).is_some_and(Neighbour::is_reliable) {
                chunks.insert(*index);
            }
        }
        chunks
    }

    /// Forgets a neighbour. Its outstanding chunks are requested from others.
    pub(crate) fn remove(&mut self, peer: &PeerId) {
        let Some(neighbour) = self.neighbours.remove(peer) else { return };
        for index in neighbour.has.difference(&self.held) {
            self.offers[index as usize] = self.offers[index as usize].saturating_sub(1);
        }
        for (index, _) in self.asked.extract_if(.., |_, (asked, _)| asked == peer) {
            self.open.insert(index);
        }
    }

    /// Records a verified chunk that was missing.
    pub(crate) fn add_chunk(&mut self, index: u32, from: &PeerId, now: Time) {
        self.held.insert(index);
        self.revision += 1;
        *self.steps_since_offer.get_or_insert(0) += 1;
        self.open.remove(index);
        if let Some((peer, at)) = self.asked.remove(&index)
            && let Some(neighbour) = self.neighbours.get_mut(&peer)
        {
            neighbour.asked -= 1;
            if peer == *from {
                let took = now.since(at);
                neighbour.adapt_window(took);
                self.latency = Some(self.latency.map_or(took, |latency| (latency * 7 + took) / 8));
            }
        }
        if let Some(neighbour) = self.neighbours.get_mut(from).filter(|it| it.has.contains(index)) {
            neighbour.delivered_at = now;
            neighbour.is_late = false;
            self.progress = now;
        }
    }

    /// Chooses the chunks to request from a neighbour now, the rarest first.
    pub(crate) fn choose_requests(&mut self, peer: &PeerId, distance: Distance, now: Time) -> Vec<u32> {
        if let Distance::Far { wait_max } = distance
            && now < self.began + wait_max
            && self.neighbours.values().any(|other| other.distance == Distance::Near && other.asked > 0)
        {
            return Vec::new();
        }
        let Some(neighbour) = self.neighbours.get_mut(peer) else { return Vec::new() };
        neighbour.distance = distance;
        let room = neighbour.room().min(CHUNKS_IN_FLIGHT_MAX - self.asked.len());
        if room == 0 {
            return Vec::new();
        }
        let mut chosen: Vec<u32> = neighbour.has.intersection(&self.open).take(CANDIDATES_MAX).collect();
        chosen.sort_unstable_by_key(|index| (self.offers[*index as usize], index ^ self.salt));
        chosen.truncate(room);
        chosen.sort_unstable();
        self.mark_asked(*peer, &chosen, now);
        chosen
    }

    fn mark_asked(&mut self, peer: PeerId, chunks: &[u32], now: Time) {
        let Some(neighbour) = self.neighbours.get_mut(&peer) else { return };
        neighbour.asked += chunks.len();
        for index in chunks {
            self.open.remove(*index);
            self.asked.insert(*index, (peer, now));
        }
        if neighbour.is_reliable() && !chunks.is_empty() {
            self.revision += 1;
            self.steps_since_offer.get_or_insert(0);
        }
    }

    /// Reopens the chunks whose neighbour has delivered nothing for too long. The timeout is short only if another neighbour has the chunk.
    pub(crate) fn expire(&mut self, now: Time) {
        let short =
            self.latency.map_or(CHUNK_WAIT_MIN, |latency| (latency * OVERDUE_LATENCIES).max(OVERDUE_MIN));
        self.asked.retain(|index, (peer, at)| {
            let Some(neighbour) = self.neighbours.get_mut(peer) else { return false };
            let wait = if self.offers[*index as usize] > 1 { short } else { short.max(CHUNK_WAIT_MIN) };
            let is_overdue = now.since(neighbour.delivered_at.max(*at)) >= wait;
            if is_overdue {
                neighbour.asked = neighbour.asked - 1;
                neighbour.window = 0;
                neighbour.is_late = true;
                self.open.insert(*index);
            }
            !is_overdue
        });
    }

    /// Chooses the peers to send an offer in this round: the first of `candidates` that were not offered the latest chunks, and may
    /// lack some.
    pub(crate) fn choose_recipients(&mut self, candidates: impl FnOnce() -> Vec<PeerId>) -> Vec<PeerId> {
        self.steps_since_offer = self.steps_since_offer.map(|steps_since_offer| steps_since_offer + 1);
        if self
            .steps_since_offer
            .is_none_or(|steps_since_offer| steps_since_offer < self.count() / CHUNKS_PER_PAUSE)
        {
            return Vec::new();
        }
        let offered = self.held_or_expected();
        let is_news = |peer: &PeerId| {
            entry(&mut self.neighbours, *peer).is_some_and(|neighbour| {
                std::mem::replace(&mut neighbour.offered_revision, self.revision) < self.revision
                    && offered.difference(&neighbour.has).next().is_some()
            })
        };
        let recipients: Vec<PeerId> =
            candidates().into_iter().filter(is_news).take(OFFERS_PER_ROUND).collect();
        self.steps_since_offer = (!recipients.is_empty()).then_some(0);
        recipients
    }
}

fn entry(neighbours: &mut BTreeMap<PeerId, Neighbour>, peer: PeerId) -> Option<&mut Neighbour> {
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
