//! Fills a long gap in this peer's transactions, as after a day offline. It begins at the gap's oldest end
//! and uses one remote peer, pipelining id lists and requests. `Schedule` holds the `Gap`, and
//! `gap_messages.rs` sends its requests.
//!
//! A reconciliation round (one comparison with a remote peer) finds the start of the gap and requests one
//! message's worth of transactions. This peer holds nothing from there up to the transactions that have
//! arrived since it came back online, so no comparison is needed: the remote peer lists its ids, a few frames
//! at a time, ahead of the requests. The next round finds anything that was missed.
//!
//! This is the fallback for a remote peer that cannot send *pages*, which are runs of transactions that are
//! requested without their ids. With other peers, a download of pages fills the gap (`downloads.rs`).

use std::collections::VecDeque;
use std::time::Duration;

use super::ranges::Step;
use crate::message::{SyncBound, SyncContent, SyncRange};
use crate::types::bounds::{IDS_PER_FRAME_MAX, SYNC_IDS_MAX, SYNC_LISTS_MAX};
use crate::types::{LinkId, Time, TxId};
use crate::view::Size;

/// Most ids that may be requested and still outstanding, in all rounds together. `Schedule` enforces it.
pub(super) const WANTED_MAX: usize = 8192;
/// More lists are requested when at most this many listed ids are left to request.
const LISTED_LOW_WATERMARK: usize = 4096;
/// Most listed ids at a time: the remainder, plus one full batch of lists.
const LISTED_MAX: usize = LISTED_LOW_WATERMARK + SYNC_LISTS_MAX as usize * SYNC_IDS_MAX;

/// Transactions requested in one message: half of the frame's limit, so that fewer are queued here.
const IDS_PER_REQUEST: usize = IDS_PER_FRAME_MAX / 2;

/// Detects a gap: returns the upper bound of the first id list that is too long to request in one message.
pub(super) fn detect(remote: &[SyncRange]) -> Option<SyncBound> {
    let is_long =
        |range: &&SyncRange| matches!(&range.content, SyncContent::Ids(ids) if ids.len() > IDS_PER_FRAME_MAX);
    remote.iter().find(is_long).map(|range| range.upper)
}

/// The upper bound of the range, if the message has exactly one. A request for the lists of a gap has that
/// form, and the answering peer passes the bound to `rest`.
pub(super) fn single_range_upper(remote: &[SyncRange]) -> Option<SyncBound> {
    if let [range] = remote { Some(range.upper) } else { None }
}

/// The rest of a range that ends at `upper`, after the reply `step` has listed its first part. The answering
/// peer treats the result as a further request, whose empty list asks for all ids in the range.
pub(super) fn rest(upper: SyncBound, step: &Step) -> Option<SyncRange> {
    let [listed] = &step.ranges[..] else { return None };
    let goes_on = step.partial && matches!(listed.content, SyncContent::Ids(_)) && listed.upper < upper;
    goes_on.then(|| SyncRange { lower: listed.upper, upper, content: SyncContent::Ids(Vec::new()) })
}

/// A gap that is being filled over the link of a round that this peer opened.
#[derive(Debug, Default)]
pub(crate) struct Gap {
    pub(crate) link: LinkId,
    /// The gap is listed up to this bound.
    from: SyncBound,
    listed: VecDeque<TxId>,
    /// Listed ids that were already requested from other peers. Those that have not arrived are requested
    /// here at the end.
    requested_elsewhere: Vec<TxId>,
    lists: ListState,
    /// Number of transactions requested so far.
    asked: u64,
    timed: Option<TimedRequest>,
}

/// The request whose latency is being measured.
#[derive(Debug, Clone, Copy)]
struct TimedRequest {
    sent_at: Time,
    /// How many transactions were requested before it.
    asked_before: u64,
    /// How many transactions were in flight when it was sent, including its own.
    in_flight: usize,
}

/// What follows an id list of the remote peer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum AfterList {
    GapEnds,
    /// Another list follows without a new request.
    AnotherList,
    /// The gap continues, and further lists must be requested.
    NeedsRequest,
}

#[derive(Debug, PartialEq, Eq, Default)]
enum ListState {
    /// More lists are requested when there is room.
    #[default]
    Wanted,
    /// The local store is being asked where the gap ends.
    Measuring,
    /// Lists are requested: their round number, and how many frames may still arrive.
    Requested(u64, u32),
    /// The gap is listed to its end, or the remote peer has stopped listing.
    Ended,
}

impl Gap {
    /// A gap that is listed up to `from`. The ids in `listed` are not requested yet.
    pub(crate) fn new(link: LinkId, from: SyncBound, listed: Vec<TxId>) -> Self {
        Self { link, from, listed: listed.into(), ..Self::default() }
    }

    /// Current size and limit.
    pub(crate) fn size(gap: Option<&Self>) -> Size {
        let len = gap.map_or(0, |gap| gap.listed.len() + gap.requested_elsewhere.len());
        Size { name: "ids listed of a gap", len, max: LISTED_MAX + WANTED_MAX }
    }

    /// Whether the whole gap was listed and requested.
    pub(crate) fn is_over(&self) -> bool {
        self.lists == ListState::Ended && self.listed.is_empty() && self.requested_elsewhere.is_empty()
    }

    /// Once the first transaction of the timed request has arrived, returns how many were in flight when it
    /// was sent, and its latency.
    pub(crate) fn measure_arrivals(&mut self, in_flight: usize, now: Time) -> Option<(usize, Duration)> {
        let timed = self.timed?;
        let has_come = self.asked.saturating_sub(in_flight as u64) > timed.asked_before;
        has_come.then(|| {
            self.timed = None;
            (timed.in_flight, now.since(timed.sent_at))
        })
    }

    /// Returns the ids for the next request, unless that could put more than `in_flight_max` in flight.
    /// `in_flight`: how many are in flight now. `wants`: whether an id is still missing. `is_asked_for`:
    /// whether a round waits for it already.
    pub(crate) fn ask(
        &mut self,
        in_flight: usize,
        in_flight_max: usize,
        wants: impl Fn(&TxId) -> bool,
        is_asked_for: impl Fn(&TxId) -> bool,
        now: Time,
    ) -> Option<Vec<TxId>> {
        let mut ids = Vec::new();
        if in_flight + IDS_PER_REQUEST > in_flight_max {
            return None;
        }
        while ids.len() < IDS_PER_REQUEST
            && let Some(id) = self.listed.pop_front()
        {
            if !wants(&id) {
                continue;
            }
            if is_asked_for(&id) {
                self.requested_elsewhere.push(id);
            } else {
                ids.push(id);
            }
        }
        if self.lists == ListState::Ended && self.listed.is_empty() {
            let room = IDS_PER_REQUEST - ids.len();
            let last = self.requested_elsewhere.drain(..room.min(self.requested_elsewhere.len()));
            ids.extend(last.filter(wants));
        }
        if ids.is_empty() {
            return None;
        }
        let asked_before = self.asked.max(in_flight as u64);
        self.timed.get_or_insert(TimedRequest {
            sent_at: now,
            asked_before,
            in_flight: in_flight + ids.len(),
        });
        self.asked = asked_before + ids.len() as u64;
        Some(ids)
    }

    /// If more lists are needed, returns the bound from which to search the local store for the end of the
    /// gap.
    pub(crate) fn measure(&mut self) -> Option<SyncBound> {
        if self.lists != ListState::Wanted || self.listed.len() > LISTED_LOW_WATERMARK {
            return None;
        }
        self.lists = ListState::Measuring;
        Some(self.from)
    }

    /// Records the end of the gap, as found in the store. Returns the range to request lists for, under round
    /// number `number`.
    pub(crate) fn measured(&mut self, until: SyncBound, number: u64) -> Option<(SyncBound, SyncBound)> {
        if self.lists != ListState::Measuring || until <= self.from {
            self.lists = ListState::Ended;
            return None;
        }
        self.lists = ListState::Requested(number, SYNC_LISTS_MAX);
        Some((self.from, until))
    }

    /// Whether lists with this number are expected.
    pub(crate) fn awaits(&self, number: u64) -> bool {
        matches!(self.lists, ListState::Requested(awaited, _) if awaited == number)
    }

    /// Takes a frame with a list: the list's upper bound and its ids.
    pub(crate) fn receive_list(&mut self, list: Option<(SyncBound, Vec<TxId>)>, after: AfterList) {
        let ListState::Requested(number, left) = self.lists else { return };
        let Some((until, ids)) = list.filter(|(until, _)| *until > self.from) else {
            self.lists = ListState::Ended;
            return;
        };
        self.from = until;
        self.listed.extend(ids);
        self.lists = match after {
            AfterList::GapEnds => ListState::Ended,
            AfterList::AnotherList if left > 1 => ListState::Requested(number, left - 1),
            AfterList::AnotherList | AfterList::NeedsRequest => ListState::Wanted,
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::WallTime;

    fn ids(from: u64, count: u64) -> Vec<TxId> {
        (from..from + count).map(|number| TxId::of_header(&number.to_le_bytes())).collect()
    }

    fn bound(ms: u64) -> SyncBound {
        SyncBound::open(WallTime::from_unix_ms(ms), [0; 32])
    }

    const MOST: usize = 1024;

    #[test]
    fn lists_are_asked_for_ahead_and_no_more_than_there_is_room_for() {
        let mut gap = Gap::new(LinkId(1), bound(1), ids(0, 10));
        let mut at = 1;
        for number in 0..20 {
            let Some(from) = gap.measure() else { break };
            assert_eq!(from, bound(at));
            assert_eq!(gap.measured(bound(1_000), number), Some((bound(at), bound(1_000))));
            assert!(gap.awaits(number) && !gap.awaits(number + 1) && gap.measure().is_none());
            for left in (0..SYNC_LISTS_MAX).rev() {
                at += 1;
                let after = if left > 0 { AfterList::AnotherList } else { AfterList::NeedsRequest };
                gap.receive_list(Some((bound(at), ids(at * 10_000, SYNC_IDS_MAX as u64))), after);
            }
        }
        assert!(
            gap.listed.len() > LISTED_LOW_WATERMARK && gap.listed.len() <= LISTED_MAX,
            "{}",
            gap.listed.len()
        );
    }

    #[test]
    fn a_gap_ends_with_its_range_or_when_the_remote_peer_stops() {
        for list in [Some((bound(9), ids(0, 3))), Some((bound(1), ids(0, 3))), None] {
            let comes = list.as_ref().is_some_and(|(until, _)| *until > bound(1));
            let mut gap = Gap::new(LinkId(1), bound(1), Vec::new());
            gap.measure();
            gap.measured(bound(9), 7);
            gap.receive_list(list, AfterList::GapEnds);
            assert_eq!(gap.is_over(), !comes);
            let asked = gap.ask(0, MOST, |_| true, |_| false, Time::ZERO);
            assert_eq!(asked.map(|ids| ids.len()), comes.then_some(3));
            assert!(gap.is_over());
        }
        let mut gap = Gap::new(LinkId(1), bound(5), Vec::new());
        gap.measure();
        assert_eq!(gap.measured(bound(5), 7), None, "what is held begins there");
        assert!(gap.is_over());
    }

    #[test]
    fn ids_requested_from_other_peers_are_requested_last_if_still_missing() {
        let all = ids(0, 4);
        let mut gap = Gap::new(LinkId(1), bound(1), all.clone());
        let elsewhere = |id: &TxId| all[..2].contains(id);
        assert_eq!(gap.ask(0, MOST, |_| true, elsewhere, Time::ZERO), Some(all[2..].to_vec()));
        assert!(!gap.is_over());
        gap.measure();
        gap.measured(bound(0), 7);
        let has_not_come = |id: &TxId| *id != all[0];
        assert_eq!(gap.ask(2, MOST, has_not_come, elsewhere, Time::ZERO), Some(vec![all[1]]));
        assert!(gap.is_over());
    }

    #[test]
    fn the_first_arrival_of_a_request_measures_its_latency() {
        let mut gap = Gap::new(LinkId(1), bound(1), ids(0, 300));
        let at = |ms: u64| Time::from_micros(ms * 1000);
        assert_eq!(
            gap.ask(100, MOST, |_| true, |_| false, at(0)).map(|ids| ids.len()),
            Some(IDS_PER_REQUEST)
        );
        let in_flight = 100 + IDS_PER_REQUEST;
        assert_eq!(gap.measure_arrivals(in_flight - 100, at(5)), None, "those were asked for before");
        assert_eq!(gap.measure_arrivals(in_flight - 101, at(6)), Some((in_flight, Duration::from_millis(6))));
        assert_eq!(gap.ask(MOST, MOST, |_| true, |_| false, at(7)), None);
    }
}
