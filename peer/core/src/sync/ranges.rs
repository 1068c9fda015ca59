//! Computes one step of range-based set reconciliation (Meyer, "Range-Based Set Reconciliation", SRDS 2023).
//! It is called for each message of a round.
//!
//! The step is a pure function from the remote peer's ranges, and the store's summaries of them, to the next
//! message. If both peers have the same fingerprint, the range is done. Otherwise, the ids of a small range
//! are listed, and a large range is split.
//!
//! A list is answered with the ids that the receiver wants and the ids that the sender lacks. Each side thus
//! requests what it misses, and is not sent a transaction that a third peer is already sending. So
//! `SyncContent::Ids` has two meanings. In answer to a fingerprint, it is the whole list of a range. In
//! answer to a list, it is the *final* difference: only the ids that were not in that list.
//!
//! If the remote peer has little or nothing of a large range, as after time offline, the range's first ids
//! are listed instead of splitting further. Transactions are ordered by time, so a long gap fills from its
//! start.

use crate::event::{RangeDetail, RangeQuery, RangeView};
use crate::message::{SyncBound, SyncContent, SyncRange};
use crate::types::TxId;
use crate::types::bounds::{IDS_PER_FRAME_MAX, SYNC_IDS_MAX, SYNC_RANGES_MAX};

/// Ranges of at most this many ids are listed.
const LIST_IDS_MAX: u32 = 64;
/// A range with more ids is split into this many parts.
const PARTS_PER_RANGE: u32 = 16;

/// The store query for opening a round about a range: only its fingerprint.
pub(crate) fn opening_query(lower: SyncBound, upper: SyncBound) -> RangeQuery {
    RangeQuery { lower, upper, ids_max: 0, parts: 1, unless: None }
}

/// The store queries for the remote peer's ranges. There are three cases:
/// - The first range that the remote peer has listed or reported empty may begin a backlog, so it gets a long
///   list: up to `list_ids` ids more than the remote peer has listed.
/// - Of each later range that is empty at the remote peer, the first `LIST_IDS_MAX` ids are listed.
/// - Any other range is listed if it is small, and split otherwise.
pub(crate) fn queries(remote: &[SyncRange], list_ids: usize) -> Vec<RangeQuery> {
    let mut long_list = Some(list_ids as u32);
    remote
        .iter()
        .map(|range| {
            let unless = match &range.content {
                SyncContent::Fingerprint(remote) => Some(*remote),
                SyncContent::Ids(_) => None,
            };
            // With 0 parts, the store lists the first `ids_max` ids of a large range instead of splitting it.
            let (ids_max, parts) = match listed_ids(&range.content) {
                Some(ids) if ids.is_empty() || long_list.is_some() => (
                    long_list
                        .take()
                        .map_or(LIST_IDS_MAX, |long| (long + ids.len() as u32).min(SYNC_IDS_MAX as u32)),
                    0,
                ),
                _ => (LIST_IDS_MAX, PARTS_PER_RANGE),
            };
            RangeQuery { lower: range.lower, upper: range.upper, ids_max, parts, unless }
        })
        .collect()
}

/// The ids that the remote peer has listed for a range. A fingerprint with a count of 0 is an empty list.
fn listed_ids(content: &SyncContent) -> Option<&[TxId]> {
    match content {
        SyncContent::Ids(ids) => Some(ids),
        SyncContent::Fingerprint(remote) if remote.count == 0 => Some(&[]),
        SyncContent::Fingerprint(_) => None,
    }
}

/// Those of `ids` that are not among `others`.
pub(crate) fn without(mut ids: Vec<TxId>, others: &[TxId]) -> Vec<TxId> {
    if !others.is_empty() {
        let mut others = others.to_vec();
        others.sort_unstable();
        ids.retain(|id| others.binary_search(id).is_err());
    }
    ids
}

/// Whether one of the `listed` ranges contains all of `lower..upper`.
fn is_within(listed: &[ListedRange], lower: SyncBound, upper: SyncBound) -> bool {
    listed.iter().any(|(from, to)| *from <= lower && upper <= *to)
}

/// A range that was listed to the remote peer. That peer's next list for it is final, and is not answered by
/// another list.
pub(crate) type ListedRange = (SyncBound, SyncBound);

/// The next message of a round. Differences that do not fit are left to the next round.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Step {
    pub(crate) ranges: Vec<SyncRange>,
    /// Ids to request from the remote peer.
    pub(crate) want: Vec<TxId>,
    pub(crate) listed: Vec<ListedRange>,
    /// A range that differs did not fit into this message.
    pub(crate) partial: bool,
    /// Ids held here that the remote peer has not reported so far. The remote peer may still hold some of
    /// them. Only a later round or an acknowledgement can prove that.
    pub(crate) missing_remotely: Vec<TxId>,
    /// Ids that the remote peer holds and this peer lacks, whether requested or not.
    pub(crate) missing: Vec<TxId>,
    /// Where the first range with such an id begins.
    pub(crate) missing_from: Option<SyncBound>,
}

/// The first message of a round about `lower..upper`: a fingerprint. An empty answer means that the remote
/// peer holds all of it.
pub(crate) fn open(lower: SyncBound, upper: SyncBound, view: &RangeView) -> Step {
    let mut step = Step::default();
    step.add(SyncRange { lower, upper, content: SyncContent::Fingerprint(view.fingerprint) });
    step
}

/// Answers the remote peer's ranges `theirs`. `views` are the store's summaries of the same ranges, in the
/// same order. `listed` are the ranges that this peer listed in its previous message. No further list is
/// added once `list_ids` ids are listed.
///
/// The store describes a range by all its ids (`Ids`), by the fingerprints of its `Parts`, or by its `First`
/// ids only. In the last case the rest is left to a later round, so the step is partial.
///
/// `wants` decides whether to request an id that the remote peer has listed. Its second argument says whether
/// the store has shown that the id is absent.
pub(crate) fn answer(
    theirs: Vec<SyncRange>,
    views: Vec<RangeView>,
    listed: &[ListedRange],
    list_ids: usize,
    mut wants: impl FnMut(&TxId, bool) -> bool,
) -> Step {
    let mut step = Step::default();
    for (range, view) in theirs.into_iter().zip(views) {
        let lower = range.lower;
        let upper = range.upper;
        let is_first_missing = step.missing.is_empty();
        match (range.content, view.detail) {
            (SyncContent::Fingerprint(remote), _) if remote == view.fingerprint => {}
            (SyncContent::Ids(ids), RangeDetail::Parts(_) | RangeDetail::First { .. })
                if is_within(listed, lower, upper) =>
            {
                // The range has grown since it was listed, so the store's view has no full id list to compare
                // with. `false`: the store has therefore not shown that these ids are absent.
                step.note_missing(ids, false, &mut wants);
            }
            (content, RangeDetail::First { ids: ours, until }) => {
                step.partial = true;
                // The store has listed only the ids before `until`, so this peer offers those that the remote
                // peer lacks. It requests nothing, because it may hold that peer's ids beyond `until`.
                let extra = without(ours, listed_ids(&content).unwrap_or_default());
                if !extra.is_empty() {
                    step.list(lower, until, extra, list_ids);
                }
            }
            (SyncContent::Fingerprint(_), RangeDetail::Ids(ours)) => {
                step.missing_remotely.extend(&ours);
                step.list(lower, upper, ours, list_ids);
            }
            (SyncContent::Ids(ids), RangeDetail::Ids(ours)) => {
                // `true`: the store has listed the whole range, so these ids are certainly absent.
                step.note_missing(without(ids.clone(), &ours), true, &mut wants);
                let extra = without(ours, &ids);
                if !is_within(listed, lower, upper) && !extra.is_empty() {
                    step.missing_remotely.extend(&extra);
                    step.list(lower, upper, extra, list_ids);
                }
            }
            (_, RangeDetail::Parts(parts)) => {
                let mut from = lower;
                for (to, fingerprint) in parts {
                    step.add(SyncRange {
                        lower: from,
                        upper: to,
                        content: SyncContent::Fingerprint(fingerprint),
                    });
                    from = to;
                }
            }
        }
        if is_first_missing && !step.missing.is_empty() {
            step.missing_from = Some(lower);
        }
    }
    step
}

impl Step {
    /// The step that ends an exchange without claiming that any range is equal.
    pub(super) fn nothing_compared() -> Self {
        Self { partial: true, ..Self::default() }
    }

    fn add(&mut self, range: SyncRange) {
        if self.ranges.len() < SYNC_RANGES_MAX {
            self.ranges.push(range);
        } else {
            self.partial = true;
        }
    }

    pub(super) fn count_listed(&self) -> usize {
        self.ranges.iter().filter_map(|range| listed_ids(&range.content)).map(<[TxId]>::len).sum()
    }

    /// Adds a list of ids to the message, or marks the step as partial if the list does not fit.
    fn list(&mut self, lower: SyncBound, upper: SyncBound, ids: Vec<TxId>, list_ids: usize) {
        let listed = self.count_listed();
        let exceeds_frame = self.ranges.len() >= SYNC_RANGES_MAX || listed + ids.len() > SYNC_IDS_MAX;
        let has_listed_enough = listed >= list_ids && !ids.is_empty();
        if exceeds_frame || has_listed_enough {
            self.partial = true;
            return;
        }
        self.listed.push((lower, upper));
        self.ranges.push(SyncRange { lower, upper, content: SyncContent::Ids(ids) });
    }

    /// Records ids as missing here, and requests those that `wants` accepts, as far as one frame has room.
    fn note_missing(&mut self, ids: Vec<TxId>, is_absent: bool, wants: &mut impl FnMut(&TxId, bool) -> bool) {
        for id in &ids {
            if self.want.len() < IDS_PER_FRAME_MAX && wants(id, is_absent) {
                self.want.push(*id);
            }
        }
        self.missing.extend(ids);
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;
    use crate::message::Fingerprint;
    use crate::types::WallTime;

    type Set = BTreeSet<(u64, [u8; 32])>;

    fn bound((published, id): (u64, [u8; 32])) -> SyncBound {
        SyncBound::open(WallTime::from_unix_ms(published), id)
    }

    /// What a store answers.
    fn view(set: &Set, query: RangeQuery) -> RangeView {
        let inside: Vec<_> =
            set.iter().filter(|key| bound(**key) >= query.lower && bound(**key) < query.upper).collect();
        let sum = |keys: &[&(u64, [u8; 32])]| {
            let mut fingerprint = Fingerprint::default();
            for (_, id) in keys {
                fingerprint.add(&TxId::from_bytes(*id));
            }
            fingerprint
        };
        let ids = |keys: &[&(u64, [u8; 32])]| keys.iter().map(|(_, id)| TxId::from_bytes(*id)).collect();
        let ids_max = query.ids_max as usize;
        let detail = if query.unless == Some(sum(&inside)) {
            RangeDetail::Parts(Vec::new())
        } else if inside.len() <= ids_max {
            RangeDetail::Ids(ids(&inside))
        } else if query.parts == 0 {
            RangeDetail::First { ids: ids(&inside[..ids_max]), until: bound(*inside[ids_max]) }
        } else {
            let chunks: Vec<_> = inside.chunks(inside.len().div_ceil(query.parts as usize)).collect();
            let upper = |at: usize| chunks.get(at + 1).map_or(query.upper, |next| bound(*next[0]));
            RangeDetail::Parts(chunks.iter().enumerate().map(|(at, keys)| (upper(at), sum(keys))).collect())
        };
        RangeView { fingerprint: sum(&inside), detail }
    }

    /// Runs rounds until nothing is wanted; returns the number of messages.
    fn reconcile(one: &mut Set, two: &mut Set) -> usize {
        let mut messages = 0;
        loop {
            let moved = round(one, two, &mut messages);
            if moved == 0 {
                return messages;
            }
        }
    }

    fn round(one: &mut Set, two: &mut Set, messages: &mut usize) -> usize {
        let all = opening_query(SyncBound::MIN, SyncBound::MAX);
        let first = open(SyncBound::MIN, SyncBound::MAX, &view(one, all));
        let mut listed = [first.listed, Vec::new()];
        let mut ranges = first.ranges;
        let mut moved = Vec::new();
        for turn in 0.. {
            *messages += 1;
            let at = 1 - turn % 2;
            let set: &Set = if at == 0 { one } else { two };
            let views = queries(&ranges, SYNC_IDS_MAX).into_iter().map(|query| view(set, query)).collect();
            let step = answer(ranges, views, &listed[at], SYNC_IDS_MAX, |_, _| true);
            listed[at] = step.listed;
            assert!(step.ranges.len() <= SYNC_RANGES_MAX && step.want.len() <= IDS_PER_FRAME_MAX);
            moved.extend(step.want.into_iter().map(|id| (at, id)));
            ranges = step.ranges;
            if ranges.is_empty() {
                break;
            }
            assert!(turn < 50, "a round ends");
        }
        let both: Set = one.union(two).copied().collect();
        for (at, id) in &moved {
            let key =
                both.iter().find(|(_, other)| other == id.as_bytes()).expect("only real ids are wanted");
            let set = if *at == 0 { &mut *one } else { &mut *two };
            assert!(set.insert(*key), "nothing is wanted that is held");
        }
        moved.len()
    }

    fn keys(range: std::ops::Range<u64>) -> Set {
        range.map(|number| (number / 3, *TxId::of_header(&number.to_le_bytes()).as_bytes())).collect()
    }

    #[test]
    fn an_empty_side_gets_everything() {
        for swap in [false, true] {
            let mut one = keys(0..3000);
            let mut two = Set::new();
            if swap {
                std::mem::swap(&mut one, &mut two);
            }
            reconcile(&mut one, &mut two);
            assert_eq!(one.len(), 3000);
            assert_eq!(one, two);
        }
    }

    #[test]
    fn a_long_gap_fills_from_its_begin_in_few_messages() {
        for (held, opens) in [(0, true), (0, false), (5_000, true), (5_000, false)] {
            let mut behind = keys(0..held);
            let mut ahead = keys(0..30_000);
            let mut messages = 0;
            let moved = if opens {
                round(&mut behind, &mut ahead, &mut messages)
            } else {
                round(&mut ahead, &mut behind, &mut messages)
            };
            assert!(messages <= 8, "{held} held: {messages} messages");
            assert!(moved >= IDS_PER_FRAME_MAX, "{held} held: {moved} wanted");
            let gap: Vec<_> = ahead.iter().filter(|key| !behind.contains(*key)).collect();
            assert!(gap.len() < ahead.len() - held as usize);
        }
    }

    /// Some implementations answer a final list as if it were a first one.
    #[test]
    fn a_final_list_is_answered_by_no_other() {
        let ours = keys(0..40);
        let range =
            |ids| SyncRange { lower: SyncBound::MIN, upper: SyncBound::MAX, content: SyncContent::Ids(ids) };
        let theirs: Vec<TxId> = keys(30..50).iter().map(|(_, id)| TxId::from_bytes(*id)).collect();
        let mut listed = Vec::new();
        let mut answer_to = |ids: Vec<TxId>| {
            let ranges = vec![range(ids)];
            let views = queries(&ranges, SYNC_IDS_MAX).into_iter().map(|query| view(&ours, query)).collect();
            let step = answer(ranges, views, &listed, SYNC_IDS_MAX, |_, _| true);
            listed = step.listed;
            (step.want.len(), step.ranges.len())
        };
        assert_eq!(
            answer_to(theirs.clone()),
            (10, 1),
            "10 are wanted, and those that the other side lacks are listed"
        );
        assert_eq!(answer_to(theirs), (10, 0), "that list was final");
    }

    #[test]
    fn equal_stores_need_one_message() {
        let mut one = keys(0..1000);
        let mut two = keys(0..1000);
        assert_eq!(reconcile(&mut one, &mut two), 1);
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]
        #[test]
        fn any_two_sets_become_one(
            shared in 0_u64..400,
            left in 0_u64..300,
            right in 0_u64..300,
        ) {
            let mut one: Set = keys(0..shared).union(&keys(10_000..10_000 + left)).copied().collect();
            let mut two: Set = keys(0..shared).union(&keys(9_900..9_900 + right)).copied().collect();
            let all: Set = one.union(&two).copied().collect();
            reconcile(&mut one, &mut two);
            prop_assert_eq!(&one, &all);
            prop_assert_eq!(&two, &all);
        }
    }
}
