//! The queue of outgoing announcements, and how many links get each (docs/internals/dissemination.md).
//! `Announcer` chooses the links.
//!
//! An announcement lists the short ids (8-byte salted hashes) of stored transactions, so that a peer that
//! missed a push can fetch the transaction. It is sent in waves: to some links at once, and to further links
//! later. A sparse announcement is the cheaper form for times without loss. The grid is the arrangement of
//! peers in rows along which pushes travel; small networks have none.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::types::bounds::SHORT_IDS_PER_FRAME_MAX;
use crate::types::{LinkId, PeerId, Time, TxId};
use crate::view::Size;

/// How long an announcement waits to be batched with others into one frame. Guess, well below a WAN's delay.
pub(super) const BATCH_DELAY: Duration = Duration::from_millis(5);
/// The batching delay in a network too small for a grid, while few pushes are missed. There the origin pushes
/// to every peer and retries until acknowledged, so announcements only cover for an origin that died or lacks
/// a link. Guess.
pub(super) const BATCH_DELAY_DIRECT: Duration = Duration::from_millis(25);
/// A frame with this many ids is worth sending early, together with a push. That saves a socket write and a
/// wake-up of its receiver. Guess: the ids then outweigh the frame's header.
const EARLY_SEND_IDS_MIN: usize = 4;
/// The batching delay of announcements to the successors (the peers of this row with the next ids), which
/// only cover for a single lost push. With this delay a fetch still ends within the 3 s of
/// docs/internals/benchmarks.md.
pub(super) const BATCH_DELAY_SUCCESSORS: Duration = Duration::from_secs(1);
/// How many links get an announcement without a grid, while few pushes are missed. They lead to the peers
/// with the next ids, so each peer gets two announcements.
const DIRECT_LINKS: usize = 2;
/// Transactions older than this are not announced: other peers may no longer have them among their recent
/// ids. Such transactions arrive by reconciliation, the periodic comparison of two peers' stores.
pub(super) const AGE_MS_MAX: u64 = 60 * 1000;

/// Links of one later wave, see [`wave_links`] (docs/internals/dissemination.md).
const WAVE_LINKS: usize = 3;
/// Links of one later wave for a peer that cannot be dialled, while many pushes are missed.
const WAVE_LINKS_BEHIND_NAT: usize = 2;
/// The number of later waves while few pushes are missed (docs/internals/dissemination.md).
pub(super) const WAVES: usize = 1;
/// The number of later waves while many pushes are missed.
pub(super) const WAVES_LOSSY: usize = 4;
/// Most transactions with later waves pending; further ones get only the first wave. Enough for 4 s at 2,000
/// transactions/s.
const WAVES_MAX: usize = 8192;
/// A well-linked peer announces to at most this many times the usual number of links. If four of five peers
/// are behind NAT, they depend on the fifth (simulated, 1,000 such peers with a fifth of all frames lost:
/// 99.8 instead of 99.6 % within 3 s, 3 % more frames).
const FAN_OUT_FACTOR_MAX: usize = 4;

/// Short ids by link and salt: one frame each.
type Frames = BTreeMap<(LinkId, u64), Vec<[u8; 8]>>;

/// Announcements that are sent together, when the first of them is due.
#[derive(Debug, Default)]
struct Batch {
    waiting: Frames,
    due: Option<Time>,
}

impl Batch {
    /// Adds a short id to the frame for this link and salt, and returns how many ids that frame has. Ids that
    /// do not fit into the frame are left to reconciliation.
    fn add(&mut self, link: LinkId, salt: u64, short: [u8; 8], due: Time) -> usize {
        self.due = Some(self.due.map_or(due, |earlier| earlier.min(due)));
        let list = self.waiting.entry((link, salt)).or_default();
        if list.len() < SHORT_IDS_PER_FRAME_MAX {
            list.push(short);
        }
        list.len()
    }
}

/// Announcements waiting to be sent.
#[derive(Debug, Default)]
pub(crate) struct Announcements {
    /// The announcements that are not sparse. Their receivers acknowledge them.
    usual: Batch,
    /// Sparse announcements, which go to few peers and are not acknowledged.
    sparse: Batch,
    /// Wave size and remaining links of each transaction, by the time of its next wave.
    later: BTreeMap<(Time, TxId), (usize, Vec<LinkId>)>,
}

impl Announcements {
    /// Current size and limit.
    pub(crate) fn size(&self) -> Size {
        Size { name: "announcements for a later wave", len: self.later.len(), max: WAVES_MAX }
    }

    /// Queues a short id to be sent on a link by `due`.
    pub(crate) fn add(&mut self, link: LinkId, salt: u64, short: [u8; 8], due: Time) {
        self.usual.add(link, salt, short, due);
    }

    /// As [`Self::add`], unless the short id has just been queued for this link.
    pub(crate) fn add_once(&mut self, link: LinkId, salt: u64, short: [u8; 8], due: Time) {
        if self.usual.waiting.get(&(link, salt)).and_then(|ids| ids.last()) != Some(&short) {
            self.add(link, salt, short, due);
        }
    }

    /// Queues a sparse announcement to be sent within `delay`, or at once when a frame is half full.
    pub(crate) fn add_sparse(&mut self, link: LinkId, salt: u64, short: [u8; 8], now: Time, delay: Duration) {
        if self.sparse.add(link, salt, short, now + delay) >= SHORT_IDS_PER_FRAME_MAX / 2 {
            self.sparse.due = Some(now);
        }
    }

    /// Schedules announcements to these links in waves of `wave` links, starting at `at`.
    pub(crate) fn add_later(&mut self, id: TxId, wave: usize, links: Vec<LinkId>, at: Time) {
        if !links.is_empty() && self.later.len() < WAVES_MAX {
            self.later.insert((at, id), (wave, links));
        }
    }

    /// Takes the waves that are due, and schedules the following ones an `interval` later.
    pub(crate) fn due_waves(&mut self, now: Time, interval: Duration) -> Vec<(TxId, Vec<LinkId>)> {
        let mut waves = Vec::new();
        while let Some(entry) = self.later.first_entry()
            && entry.key().0 <= now
        {
            let ((_, id), (wave, mut links)) = entry.remove_entry();
            let rest = links.split_off(links.len().min(wave));
            self.add_later(id, wave, rest, now + interval.max(BATCH_DELAY));
            waves.push((id, links));
        }
        waves
    }

    /// Drops the short ids that wait in the usual batch for some links. Sparse announcements and later waves
    /// are kept: they are all of open registers, which any peer may know of.
    pub(crate) fn drop_where(&mut self, is_dropped: impl Fn(LinkId) -> bool) {
        self.usual.waiting.retain(|(link, _), _| !is_dropped(*link));
    }

    /// Takes all queued short ids, except the sparse ones.
    pub(crate) fn take(&mut self) -> Frames {
        std::mem::take(&mut self.usual).waiting
    }

    /// Takes the sparse announcements if they are due at or before `by`.
    pub(crate) fn take_sparse(&mut self, by: Time) -> Frames {
        let is_due = self.sparse.due.is_some_and(|due| due <= by);
        if is_due { std::mem::take(&mut self.sparse).waiting } else { Frames::new() }
    }

    /// Ends the batching delay if enough ids wait for one link. Returns whether it did.
    pub(crate) fn make_due_if_many(&mut self, now: Time) -> bool {
        let are_many = self.usual.waiting.values().any(|ids| ids.len() >= EARLY_SEND_IDS_MIN);
        if are_many {
            self.usual.due = Some(now);
        }
        are_many
    }

    /// When the next announcement is due.
    pub(crate) fn next(&self) -> Option<Time> {
        let wave = self.later.first_key_value().map(|((at, _), _)| *at);
        [self.usual.due, self.sparse.due, wave].into_iter().flatten().min()
    }
}

/// Without a grid: picks from `pool` the links to announce to, those of the peers whose ids follow this
/// peer's.
pub(crate) fn successor_links<'a>(
    me: &PeerId,
    pool: impl Iterator<Item = (&'a PeerId, LinkId)>,
) -> Vec<LinkId> {
    let mut pool: Vec<(u64, LinkId)> =
        pool.map(|(peer, link)| (peer.prefix().wrapping_sub(me.prefix()), link)).collect();
    pool.sort_unstable();
    pool.into_iter().take(DIRECT_LINKS).map(|(_, link)| link).collect()
}

/// Links per later wave. While many pushes are missed (`lossy`), the number scales with `first`, the size of
/// the first wave. A peer that cannot be dialled then uses fewer, because its neighbours get announcements
/// from many peers. (Simulated, four of five behind NAT, a fifth of all frames lost, 100 peers at 20 ms: p95
/// to the last 433 instead of 683 ms.)
pub(crate) fn wave_links(peers: usize, first: usize, lossy: bool, is_dialable: bool) -> usize {
    match (lossy, is_dialable) {
        (false, _) => WAVE_LINKS,
        (true, true) => WAVE_LINKS * first / base_fan_out(peers),
        (true, false) => WAVE_LINKS_BEHIND_NAT,
    }
}

/// Links in the first wave: ceil(ln N) + 2 for N `peers`, and proportionally more if this peer has more links
/// than the grid needs (docs/internals/dissemination.md). Such a peer is linked to many peers that have few
/// links.
pub(crate) fn first_links(peers: usize, links: usize, links_expected: usize) -> usize {
    let base = base_fan_out(peers);
    (base * links / links_expected.max(1)).clamp(base, base * FAN_OUT_FACTOR_MAX)
}

/// The usual number of links in the first wave, in a grid of this many peers.
fn base_fan_out(peers: usize) -> usize {
    (peers.max(1) as f64).ln().ceil() as usize + 2
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn announcements_go_out_together_within_a_frame() {
        let mut waiting = Announcements::default();
        waiting.add(LinkId(1), 7, [1; 8], Time::ZERO + BATCH_DELAY);
        waiting.add(LinkId(1), 7, [2; 8], Time::from_micros(9) + BATCH_DELAY);
        assert_eq!(waiting.next(), Some(Time::ZERO + BATCH_DELAY));
        for _ in 0..5000 {
            waiting.add(LinkId(2), 7, [3; 8], Time::ZERO + BATCH_DELAY);
        }
        waiting.add(LinkId(2), 8, [3; 8], Time::ZERO + BATCH_DELAY);
        let lengths: Vec<usize> = waiting.take().values().map(Vec::len).collect();
        assert_eq!(lengths, [2, SHORT_IDS_PER_FRAME_MAX, 1], "one frame for each link and salt");
        assert_eq!((waiting.take().len(), waiting.next()), (0, None));
    }

    #[test]
    fn sparse_announcements_wait_until_they_are_due_or_fill_half_a_frame() {
        let mut waiting = Announcements::default();
        let now = Time::ZERO;
        waiting.add_sparse(LinkId(1), 7, [1; 8], now, BATCH_DELAY_SUCCESSORS);
        waiting.add(LinkId(2), 7, [1; 8], now + BATCH_DELAY);
        assert_eq!((waiting.take().len(), waiting.take_sparse(now + BATCH_DELAY).len()), (1, 0));
        for _ in 1..SHORT_IDS_PER_FRAME_MAX / 2 {
            assert_eq!(waiting.next(), Some(now + BATCH_DELAY_SUCCESSORS));
            waiting.add_sparse(LinkId(1), 7, [2; 8], now, BATCH_DELAY_SUCCESSORS);
        }
        assert_eq!(waiting.next(), Some(now));
        assert_eq!((waiting.take_sparse(now).len(), waiting.next()), (1, None));
    }

    #[test]
    fn each_later_wave_goes_to_three_links() {
        let mut announcements = Announcements::default();
        let id = TxId::from_bytes([1; 32]);
        let wave = Duration::from_millis(90);
        let links: Vec<LinkId> = (0..7).map(LinkId).collect();
        announcements.add_later(id, WAVE_LINKS, links.clone(), Time::ZERO + wave);
        assert!(announcements.due_waves(Time::ZERO, wave).is_empty());
        let mut announced = Vec::new();
        while let Some(at) = announcements.next() {
            for (_, links) in announcements.due_waves(at, wave) {
                assert!(links.len() <= WAVE_LINKS);
                announced.push((at, links));
            }
        }
        assert_eq!(announced.iter().flat_map(|(_, links)| links.clone()).collect::<Vec<_>>(), links);
        assert_eq!(announced.last().map(|(at, _)| *at), Some(Time::ZERO + wave * 3));
        for number in 0..2 * WAVES_MAX as u64 {
            let id = TxId::of_header(&number.to_le_bytes());
            announcements.add_later(id, WAVE_LINKS, vec![LinkId(1)], Time::ZERO);
        }
        assert_eq!(announcements.later.len(), WAVES_MAX);
    }

    #[test]
    fn without_a_grid_each_peer_gets_two_announcements() {
        let peers: Vec<PeerId> = (0..7).map(|number| PeerId::of_uri(&format!("peer {number}"))).collect();
        let mut announced = BTreeMap::new();
        for me in &peers {
            let others = peers.iter().enumerate().filter(|(_, peer)| *peer != me);
            for link in successor_links(me, others.map(|(number, peer)| (peer, LinkId(number as u64)))) {
                *announced.entry(link).or_insert(0) += 1;
            }
        }
        assert_eq!(announced, (0..7).map(|number| (LinkId(number), 2)).collect());
        let mut waiting = Announcements::default();
        waiting.add(LinkId(1), 7, [1; 8], Time::ZERO + BATCH_DELAY_DIRECT);
        assert_eq!(waiting.next(), Some(Time::ZERO + BATCH_DELAY_DIRECT));
        waiting.add(LinkId(1), 7, [2; 8], Time::ZERO + BATCH_DELAY);
        assert_eq!(
            waiting.next(),
            Some(Time::ZERO + BATCH_DELAY),
            "the one in a hurry takes the others along"
        );
    }

    #[test]
    fn a_peer_with_more_links_announces_to_more() {
        for (links, expected) in [(10, 9), (100, 9), (150, 13), (300, 27), (900, 36)] {
            assert_eq!(first_links(1000, links, 100), expected, "{links} links");
            let waves = [(false, true), (true, true), (true, false)];
            let waves = waves.map(|(lossy, dialable)| wave_links(1000, expected, lossy, dialable));
            assert_eq!(waves, [3, expected / 3, 2]);
        }
    }
}
