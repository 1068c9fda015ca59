//! Spreads membership changes by gossip. `Gossip` queues new records and reports of unreachable peers, and
//! forwards them in batches on `Timer::MembershipGossip`.
//!
//! Each peer forwards an item once, over a few of its links, so the item reaches all peers in a few hops. A
//! peer that misses a record gets it from the periodic comparison in `exchange.rs`.
//!
//! *News* are the records that wait to be forwarded.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use rand::seq::SliceRandom;

use super::directory::Directory;
use crate::context::Context;
use crate::context::timers::Timer;
use crate::data::envelope::SignedRecord;
use crate::event::SendPriority;
use crate::links::Links;
use crate::message::{Message, Missing};
use crate::types::bounds::{GRID_PEERS_MIN, MISSED_PER_FRAME_MAX, RECORDS_PER_FRAME_MAX};
use crate::types::{LinkId, PeerId, Time};
use crate::view::Size;

/// Fan-out of forwarded records in a large network; in a small one they go to all links. Guess: with 4 copies
/// push gossip misses 2 % of the peers (e^-4), which the periodic exchange repairs within seconds. With 8, a
/// starting network of 1,000 reads each record eight times.
const NEWS_FAN_OUT: usize = 4;
/// Fan-out of the records of leaving peers, which only a new link repairs. With 12 copies six peers in a
/// million are missed (e^-12; with 8 the soak test found one peer in 150 networks that missed one).
const LEAVING_FAN_OUT: usize = 12;
/// Replaces `LEAVING_FAN_OUT` in a network of several sites. There a peer may have only a few links, all to
/// peers that have many. With 12 the soak test found one peer in 400 networks that missed a record.
const LEAVING_FAN_OUT_SITES: usize = 48;
/// News waits this long to be batched into one frame. Guess.
const BATCH_DELAY: Duration = Duration::from_millis(10);
/// Batching delay for a record that only renews another and so is not urgent. By default a network of 1,000
/// produces one a second. Guess, well below the hour after which the previous record would expire.
const BATCH_DELAY_PERIODIC: Duration = Duration::from_secs(10);
/// Minimum interval between batches of news, so that many peers joining in a row cause few frames. Guess: the
/// five hops to a thousand peers then take about a second.
const BATCH_INTERVAL_MIN: Duration = Duration::from_millis(250);
/// Maximum number of records queued as news. Further ones are left to the periodic exchange.
const NEWS_MAX: usize = 1024;
/// Maximum number of missing members queued for reporting. Other peers detect the rest when they dial them.
const MISSED_MAX: usize = 1024;
/// Bytes of records in one frame, unless a single record is longer. A link's read buffer stays as large as
/// the longest frame it has read, and every link starts with records. Eight typical records make a frame as
/// long as the largest push.
const RECORD_BYTES_PER_FRAME_MAX: usize = 8 * 1024;

/// Records in lists that each fit a frame.
type Frames = Vec<Vec<Arc<SignedRecord>>>;

/// What waits to be forwarded.
#[derive(Debug, Default)]
pub(crate) struct Gossip {
    /// The newest queued record of each peer.
    news: BTreeMap<PeerId, Arc<SignedRecord>>,
    missed: BTreeSet<Missing>,
    next_batch_at: Time,
}

impl Gossip {
    pub(super) fn sizes(&self) -> [Size; 2] {
        [
            Size { name: "records to forward", len: self.news.len(), max: NEWS_MAX },
            Size { name: "missing members to report", len: self.missed.len(), max: MISSED_MAX },
        ]
    }

    /// Sends what is queued without delay, together with this peer's new record, if there is one to gossip.
    pub(super) fn publish_own(&mut self, record: Option<Arc<SignedRecord>>, ctx: &mut Context) {
        self.news.extend(record.map(|record| (record.peer, record)));
        ctx.wake_at(Timer::MembershipGossip, ctx.now.time);
    }

    /// Forwards another peer's record. `periodic`: the record only shows that its peer is still alive.
    pub(super) fn forward_record(&mut self, record: Arc<SignedRecord>, periodic: bool, ctx: &mut Context) {
        ctx.wake_at(Timer::MembershipGossip, self.add_news(record, periodic, ctx.now.time));
    }

    /// Reports a member missing: the first dial since its last link failed, or it cannot be dialled and has
    /// not reconnected.
    pub(super) fn report_missing(
        &mut self,
        peer: &PeerId,
        directory: &Directory,
        links: &Links,
        ctx: &mut Context,
    ) {
        if let Some(member) = directory.members.get(peer) {
            self.forward_missing(Missing::from(&*member.record), links, ctx);
        }
    }

    /// Queues a report of a missing member. A peer without a link to the wider network drops it, because that
    /// peer cannot tell which members have failed.
    pub(super) fn forward_missing(&mut self, missing: Missing, links: &Links, ctx: &mut Context) {
        if !links.is_cut_off() && self.missed.len() < MISSED_MAX {
            self.missed.insert(missing);
            ctx.wake_at(Timer::MembershipGossip, self.next_batch_at.max(ctx.now.time + BATCH_DELAY));
        }
    }

    /// Forwards queued records and reports of missing members.
    pub(crate) fn send_batch(&mut self, directory: &Directory, links: &mut Links, ctx: &mut Context) {
        let mut targets: Vec<LinkId> = links.active_links().iter().map(|(_, link)| *link).collect();
        // A shortcut carries news only if one of its ends is cut off from the wider network. A remote peer
        // shows that it is cut off by asking this peer to keep the heartbeat on the link (`is_watch_link`).
        if !links.is_cut_off() {
            for spare in links.shortcuts().filter(|session| !session.is_watch_link()) {
                targets.retain(|link| *link != spare.link);
            }
        }
        // A fan-out is the number of links that get an item. A small network uses all links.
        let mut leaving_fan_out = targets.len();
        let mut news_fan_out = targets.len();
        // A network is large once its peers are divided into rows, or into sites with enough peers for rows.
        // Its peers are then no longer all linked to each other.
        let is_large = directory.wanted_grid.rows > 1
            || ctx.sites.is_split() && directory.network_size() >= GRID_PEERS_MIN;
        if is_large && targets.len() > NEWS_FAN_OUT {
            let fan_out = if ctx.sites.is_split() { LEAVING_FAN_OUT_SITES } else { LEAVING_FAN_OUT };
            leaving_fan_out = leaving_fan_out.min(fan_out);
            news_fan_out = NEWS_FAN_OUT;
            // `partial_shuffle` puts the chosen links at the end, from where each fan-out below takes them.
            let _chosen = targets.partial_shuffle(&mut ctx.rng, leaving_fan_out);
        }
        let peers = self.take_missed();
        let missed_fan_out = if is_large { leaving_fan_out.min(LEAVING_FAN_OUT) } else { leaving_fan_out };
        let recipients = if peers.is_empty() { &[] } else { &targets[targets.len() - missed_fan_out..] };
        for link in recipients {
            links.send(*link, SendPriority::Control, Message::Missed { peers: peers.clone() }, ctx);
        }
        let (leaving, staying) = self.take_news(ctx.now.time);
        ctx.wake_at(Timer::MembershipGossip, (!self.missed.is_empty()).then_some(self.next_batch_at));
        for (frames, fan_out) in [(leaving, leaving_fan_out), (staying, news_fan_out)] {
            for records in frames {
                for link in &targets[targets.len() - fan_out..] {
                    let message = Message::Records { records: records.clone(), news: true, routed: false };
                    links.send(*link, SendPriority::Control, message, ctx);
                }
            }
        }
    }

    /// Queues a record for forwarding and returns when to send it. Returns `None` if the queue is full.
    fn add_news(&mut self, record: Arc<SignedRecord>, periodic: bool, now: Time) -> Option<Time> {
        if self.news.len() >= NEWS_MAX && !self.news.contains_key(&record.peer) {
            return None;
        }
        self.news.insert(record.peer, record);
        let wait = if periodic { BATCH_DELAY_PERIODIC } else { BATCH_DELAY };
        Some(self.next_batch_at.max(now + wait))
    }

    /// Takes at most one frame of missing members: an isolated peer finds all members missing, and each
    /// receiver dials those reported.
    fn take_missed(&mut self) -> Vec<Missing> {
        std::iter::from_fn(|| self.missed.pop_first()).take(MISSED_PER_FRAME_MAX).collect()
    }

    /// Takes all queued news, packed into frames: records of leaving peers, then all other records.
    fn take_news(&mut self, now: Time) -> (Frames, Frames) {
        self.next_batch_at = now + BATCH_INTERVAL_MIN;
        let news = std::mem::take(&mut self.news).into_values();
        let (leaving, staying): (Vec<_>, Vec<_>) = news.partition(|record| record.record.leaving);
        (pack(leaving.into_iter()), pack(staying.into_iter()))
    }
}

/// Packs records into lists that each fit a frame.
pub(crate) fn pack(records: impl Iterator<Item = Arc<SignedRecord>>) -> Frames {
    let mut frames = Frames::new();
    let mut bytes = 0;
    for record in records {
        // 16 bytes are an allowance for the encoding.
        let length = record.signed.len() + record.signature.len() + record.certificate.len() + 16;
        match frames.last_mut() {
            Some(frame)
                if frame.len() < RECORDS_PER_FRAME_MAX && bytes + length <= RECORD_BYTES_PER_FRAME_MAX =>
            {
                frame.push(record);
                bytes += length;
            }
            _ => {
                frames.push(vec![record]);
                bytes = length;
            }
        }
    }
    frames
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::record;

    #[test]
    fn records_that_arrive_in_a_row_are_forwarded_in_one_batch() {
        let mut gossip = Gossip::default();
        let at = |ms| Time::ZERO + Duration::from_millis(ms);
        assert_eq!(gossip.add_news(record("a", 1, 1), false, at(1000)), Some(at(1010)));
        assert_eq!(gossip.take_news(at(1010)).1.len(), 1);
        for (name, ms) in [("b", 1020), ("c", 1200)] {
            assert_eq!(gossip.add_news(record(name, 1, 1), false, at(ms)), Some(at(1260)));
        }
        assert_eq!(gossip.take_news(at(1260)).1[0].len(), 2);
        assert_eq!(gossip.add_news(record("d", 1, 1), false, at(9000)), Some(at(9010)));
        assert_eq!(gossip.add_news(record("e", 1, 1), true, at(9000)), Some(at(19_000)));
    }

    #[test]
    fn a_plain_renewal_is_distinguished_from_a_changed_record() {
        let old = record("a", 1, 1000);
        let new = record("a", 1, 2000);
        assert!(new.only_renews(&old, 1000));
        assert!(!new.only_renews(&old, 1001), "it comes sooner than by itself: its peer has a reason");
        assert!(!record("a", 2, 2000).only_renews(&old, 1000), "it was started again");
        let mut moved = (*new).clone();
        moved.record.addresses.push(crate::types::Address::new("b:1"));
        assert!(!moved.only_renews(&old, 1000));
    }

    #[test]
    fn packed_records_fit_their_frames() {
        let records = (0..100).map(|number| record(&number.to_string(), 1, 1));
        let frames = pack(records);
        assert_eq!(frames.iter().map(Vec::len).sum::<usize>(), 100);
        assert!(frames.iter().all(|frame| frame.len() <= RECORDS_PER_FRAME_MAX));
        let large = (0..8).map(|_| {
            let mut large = (*record("a", 1, 1)).clone();
            large.certificate = vec![0; 20 * 1024].into();
            Arc::new(large)
        });
        assert_eq!(pack(large).len(), 8, "one that is longer than the others travels alone");
    }
}
