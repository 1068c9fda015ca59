//! Holds announcements until they are due, and computes how many links get each
//! (docs/internals/dissemination.md). `Announcer` chooses the links and sends the frames.
//!
//! An announcement waits in one of three places:
//!
//! - The *usual* batch. Ids wait there briefly, so that one frame can carry several. The receiver
//!   acknowledges the frame.
//! - The *sparse* batch, whose frames are not acknowledged and so cost less. `sparse.rs` and `sites.rs` use
//!   it, only for open registers.
//! - The list of later *waves*. A wave is a group of links on which a transaction is announced at the same
//!   time. For example, a peer in a grid of 1,000 announces on 9 links at once, and on 3 further links a
//!   little later. When a later wave is due, its ids go into the usual batch.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::types::bounds::SHORT_IDS_PER_FRAME_MAX;
use crate::types::{LinkId, PeerId, Time, TxId};
use crate::view::Size;

/// How long an id normally waits for further ids that can share its frame. Guess, well below a WAN's delay.
pub(super) const BATCH_DELAY: Duration = Duration::from_millis(5);
/// The batching delay in a network too small for a grid, while few pushes are missed. Announcements are less
/// urgent there: the origin pushes to every peer, so they are needed only if the origin has died or lacks
/// a link. Also used on shortcuts, and in private registers with few members. Guess.
pub(super) const BATCH_DELAY_DIRECT: Duration = Duration::from_millis(25);
/// If this many ids wait for one link, the usual batch is sent early, together with a push. That saves a
/// socket write and a wake-up of the receiver. Guess: the ids then outweigh the frame's header.
const EARLY_SEND_IDS_MIN: usize = 4;
/// The batching delay of the sparse announcements to the next peers in this peer's row. It can be long,
/// because these announcements only repair a single lost push. A fetch still ends within the 3 s of
/// docs/internals/benchmarks.md.
pub(super) const BATCH_DELAY_SUCCESSORS: Duration = Duration::from_secs(1);
/// How many links `successor_links` picks. Each peer announces to the two peers with the next ids, so each
/// peer also gets two announcements.
const DIRECT_LINKS: usize = 2;
/// Transactions older than this are not announced: other peers may no longer have them among their recent
/// ids. Such transactions arrive by reconciliation.
pub(super) const AGE_MS_MAX: u64 = 60 * 1000;

/// The number of links in each later wave while few pushes are missed, see [`wave_links`]
/// (docs/internals/dissemination.md).
const WAVE_LINKS: usize = 3;
/// The number of links in each later wave while many pushes are missed, if this peer is not dialable.
const WAVE_LINKS_BEHIND_NAT: usize = 2;
/// The number of later waves while few pushes are missed (docs/internals/dissemination.md).
pub(super) const WAVES: usize = 1;
/// The number of later waves while many pushes are missed.
pub(super) const WAVES_LOSSY: usize = 4;
/// Most transactions that wait for a later wave. Further transactions get only the first wave. Enough for 4 s
/// at 2,000 transactions/s.
const WAVES_MAX: usize = 8192;
/// A peer with many links enlarges its first wave by at most this factor. The larger wave helps where peers
/// behind NAT depend on a few dialable peers. Simulated with 1,000 peers, four of five behind NAT, and a
/// fifth of all frames lost: 99.8 instead of 99.6 % of deliveries take at most 3 s, for 3 % more frames.
const FAN_OUT_FACTOR_MAX: usize = 4;

/// The short ids that wait, by link and salt. Each entry becomes one frame.
type Frames = BTreeMap<(LinkId, u64), Vec<[u8; 8]>>;

/// Announcements for any number of links. All are sent together, as soon as the earliest is due.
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
    usual: Batch,
    sparse: Batch,
    /// The later waves, by the time of a transaction's next wave and its id. The value has the number of
    /// links in one wave, and the links of all remaining waves.
    later: BTreeMap<(Time, TxId), (usize, Vec<LinkId>)>,
}

impl Announcements {
    pub(crate) fn size(&self) -> Size {
        Size { name: "announcements for a later wave", len: self.later.len(), max: WAVES_MAX }
    }

    /// Adds a short id to the usual batch, which is then sent by `due` at the latest.
    pub(crate) fn add(&mut self, link: LinkId, salt: u64, short: [u8; 8], due: Time) {
        self.usual.add(link, salt, short, due);
    }

    /// As [`Self::add`], unless the short id has just been queued for this link.
    pub(crate) fn add_once(&mut self, link: LinkId, salt: u64, short: [u8; 8], due: Time) {
        if self.usual.waiting.get(&(link, salt)).and_then(|ids| ids.last()) != Some(&short) {
            self.add(link, salt, short, due);
        }
    }

    /// Adds a short id to the sparse batch, which is then sent within `delay`. If the link's frame is half
    /// full, the batch is due at once.
    pub(crate) fn add_sparse(&mut self, link: LinkId, salt: u64, short: [u8; 8], now: Time, delay: Duration) {
        if self.sparse.add(link, salt, short, now + delay) >= SHORT_IDS_PER_FRAME_MAX / 2 {
            self.sparse.due = Some(now);
        }
    }

    /// Schedules the later waves of a transaction. Each wave takes the next `wave` of the `links`, and the
    /// first of them is due at `at`.
    pub(crate) fn add_later(&mut self, id: TxId, wave: usize, links: Vec<LinkId>, at: Time) {
        if !links.is_empty() && self.later.len() < WAVES_MAX {
            self.later.insert((at, id), (wave, links));
        }
    }

    /// Takes the waves that are due, each as a transaction and the links to announce it on. If a transaction
    /// has links left, its next wave is due after `interval`.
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

    /// Drops the short ids that wait in the usual batch for the links that `is_dropped` selects. The sparse
    /// batch and the later waves stay, because they contain nothing of private registers.
    pub(crate) fn drop_where(&mut self, is_dropped: impl Fn(LinkId) -> bool) {
        self.usual.waiting.retain(|(link, _), _| !is_dropped(*link));
    }

    /// Takes the usual batch, even if it is not due yet.
    pub(crate) fn take(&mut self) -> Frames {
        std::mem::take(&mut self.usual).waiting
    }

    /// Takes the sparse batch if it is due at or before `by`.
    pub(crate) fn take_sparse(&mut self, by: Time) -> Frames {
        let is_due = self.sparse.due.is_some_and(|due| due <= by);
        if is_due { std::mem::take(&mut self.sparse).waiting } else { Frames::new() }
    }

    /// Makes the usual batch due now if `EARLY_SEND_IDS_MIN` ids wait for one link. Returns whether it did.
    pub(crate) fn make_due_if_many(&mut self, now: Time) -> bool {
        let are_many = self.usual.waiting.values().any(|ids| ids.len() >= EARLY_SEND_IDS_MIN);
        if are_many {
            self.usual.due = Some(now);
        }
        are_many
    }

    /// When the next batch or wave is due.
    pub(crate) fn next(&self) -> Option<Time> {
        let wave = self.later.first_key_value().map(|((at, _), _)| *at);
        [self.usual.due, self.sparse.due, wave].into_iter().flatten().min()
    }
}

/// Picks from `pool` the links to the peers whose ids follow this peer's id. After the highest id comes the
/// lowest. Used instead of waves without a grid, and in private registers with few members.
pub(crate) fn successor_links<'a>(
    me: &PeerId,
    pool: impl Iterator<Item = (&'a PeerId, LinkId)>,
) -> Vec<LinkId> {
    let mut pool: Vec<(u64, LinkId)> =
        pool.map(|(peer, link)| (peer.prefix().wrapping_sub(me.prefix()), link)).collect();
    pool.sort_unstable();
    pool.into_iter().take(DIRECT_LINKS).map(|(_, link)| link).collect()
}

/// The number of links in each later wave. `first` is the number in the first wave, and `lossy` means that
/// many pushes are missed.
///
/// With many missed pushes, a dialable peer enlarges its later waves by the same factor as its first wave. A
/// peer that is not dialable makes them smaller, because its neighbours get announcements from many peers.
pub(crate) fn wave_links(peers: usize, first: usize, lossy: bool, is_dialable: bool) -> usize {
    match (lossy, is_dialable) {
        (false, _) => WAVE_LINKS,
        (true, true) => WAVE_LINKS * first / base_fan_out(peers),
        (true, false) => WAVE_LINKS_BEHIND_NAT,
    }
}

/// The number of links in the first wave: usually ceil(ln N) + 2 in a grid of N `peers`
/// (docs/internals/dissemination.md).
///
/// A peer that has twice the expected `links` announces on twice as many, and so on up to
/// `FAN_OUT_FACTOR_MAX`. Many neighbours of such a peer have few links, and depend on its announcements.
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
