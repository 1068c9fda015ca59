//! The result of the ledger: the sequence numbers of the transactions that retention removed from all peers
//! before this peer got them. The status shows their count, and subscriptions use them to explain a gap.

use std::collections::BTreeMap;

use sorcha_peer_core::sequence::Stream;

use crate::delivery::{Run, RunSet};

/// The missed numbers of each stream.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MissedNumbers {
    /// The gaps between signed transactions.
    gaps: BTreeMap<Stream, RunSet>,
    /// The numbers that other peers have reported as removed, which no signature proves. They may overlap the
    /// gaps.
    reported: BTreeMap<Stream, RunSet>,
    count: u64,
}

impl MissedNumbers {
    /// The number of missed transactions.
    pub fn count(&self) -> u64 {
        self.count
    }

    /// Whether all these numbers are missed, and later transactions of their origin prove that they existed.
    /// Only then is a subscriber's gap marked as `removed`.
    pub fn is_proven(&self, stream: &Stream, numbers: Run) -> bool {
        self.gaps.get(stream).is_some_and(|gaps| gaps.covers(numbers))
    }

    /// All missed numbers, proven or reported. The number 0 stands for at least one transaction in an open
    /// register whose number is unknown.
    pub fn iter(&self) -> impl Iterator<Item = (Stream, RunSet)> + use<> {
        let mut all = self.reported.clone();
        for (stream, gaps) in &self.gaps {
            all.entry(*stream).or_default().extend(gaps.iter().copied());
        }
        all.into_iter()
    }

    /// A copy with these gaps. The reported numbers stay as they are if `reported` is `None`.
    pub(super) fn updated(
        &self,
        gaps: BTreeMap<Stream, RunSet>,
        reported: Option<BTreeMap<Stream, Vec<Run>>>,
    ) -> Self {
        let reported = match reported {
            Some(new) => new.into_iter().map(|(stream, runs)| (stream, RunSet::from_iter(runs))).collect(),
            None => self.reported.clone(),
        };
        let mut missed = Self { gaps, reported, count: 0 };
        missed.count = missed.iter().map(|(_, runs)| runs.count_numbers()).fold(0, u64::saturating_add);
        missed
    }
}

#[cfg(test)]
mod tests {
    use sorcha_peer_core::sequence::Series;
    use sorcha_peer_core::types::PeerId;

    use super::*;

    #[test]
    fn what_other_peers_report_is_counted_once_and_does_not_reach_subscribers() {
        let stream = Stream { incarnation: 100, origin: PeerId::of_uri("origin"), series: Series::AllOpen };
        let gaps = BTreeMap::from([(stream, RunSet::from([(2, 3)]))]);
        let reported = BTreeMap::from([(stream, vec![(3, 5), (4, 4)])]);
        let missed = MissedNumbers::default().updated(gaps.clone(), Some(reported));
        assert_eq!(missed.count(), 4);
        assert!(missed.is_proven(&stream, (2, 3)) && !missed.is_proven(&stream, (4, 5)));
        assert_eq!(missed.updated(gaps, None), missed, "a check without reports keeps the earlier ones");
    }
}
