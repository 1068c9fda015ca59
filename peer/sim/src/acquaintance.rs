//! Tracks which peers know which, and since when, from the events that their cores (the protocol state
//! machines) report. The discovery scenarios use it to measure how long a peer is unknown, wrongly forgotten,
//! or still remembered after its end.
//!
//! `World` notifies the tracker when peers start, stop, learn of a peer or forget one; the tracker never
//! queries a core. It assumes that each machine starts only once: scenarios with restarts do not use it.

use std::collections::BTreeMap;

use sorcha_peer_core::types::PeerId;

use crate::queue::Micros;

/// Whether one peer knows another. Kept small, because there is one for every pair of thousands of peers.
#[derive(Debug, Clone, Copy, Default)]
struct Pair {
    /// Time of the last change, ms; meaningless if the peer never knew the other.
    since_ms: u32,
    knows: bool,
    ever: bool,
}

/// The period in which one machine runs.
#[derive(Debug, Clone, Copy, Default)]
struct Life {
    from: Micros,
    /// When it announced that it is leaving, or stopped.
    until: Option<Micros>,
    /// Whether it is evaluated: it has started and follows the protocol.
    counts: bool,
}

/// A stretch of time during which a peer was wrong about another.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Mistake {
    /// The peer that was wrong.
    pub peer: usize,
    /// The peer that it was wrong about.
    pub about: usize,
    /// Since when, s.
    pub since_s: f64,
    /// For how long, s.
    pub lasted_s: f64,
}

/// All mistakes of a run, by kind.
#[derive(Debug, Default)]
pub struct Verdict {
    /// Periods in which a live peer had forgotten another live peer.
    pub forgotten: Vec<Mistake>,
    /// Periods from the end of a peer until each live peer forgot it.
    pub remembered: Vec<Mistake>,
    /// Periods from when both peers ran until one first knew the other.
    pub strangers: Vec<Mistake>,
}

/// Which peers know which.
#[derive(Debug, Default)]
pub struct Acquaintance {
    numbers: BTreeMap<PeerId, usize>,
    lives: Vec<Life>,
    pairs: Vec<Vec<Pair>>,
    known: Vec<usize>,
    /// Thresholds for the number of known peers; `reached` holds when each peer first reached each.
    marks: Vec<usize>,
    reached: Vec<Vec<Option<Micros>>>,
    verdict: Verdict,
}

impl Acquaintance {
    /// `marks`: thresholds for the number of known peers. The time at which each peer first reaches each is
    /// recorded.
    pub fn new(marks: Vec<usize>) -> Self {
        Self { marks, ..Self::default() }
    }

    /// A peer starts and knows no other.
    pub(crate) fn started(&mut self, at: Micros, peer: usize, id: PeerId, counts: bool) {
        self.numbers.insert(id, peer);
        if self.lives.len() <= peer {
            self.lives.resize(peer + 1, Life::default());
            self.pairs.resize(peer + 1, Vec::new());
            self.known.resize(peer + 1, 0);
            self.reached.resize(peer + 1, vec![None; self.marks.len()]);
        }
        self.lives[peer] = Life { from: at, until: None, counts };
    }

    /// Records that a peer has announced that it is leaving, or has stopped.
    pub(crate) fn ended(&mut self, at: Micros, peer: usize) {
        if let Some(life) = self.lives.get_mut(peer) {
            life.until.get_or_insert(at);
        }
    }

    /// Records that `peer` has learned of `other`, or has forgotten it.
    pub(crate) fn set_known(&mut self, at: Micros, peer: usize, other: &PeerId, knows: bool) {
        let Some(other) = self.numbers.get(other).copied() else { return };
        let row = &mut self.pairs[peer];
        if row.len() <= other {
            row.resize(other + 1, Pair::default());
        }
        let before = row[other];
        row[other] = Pair { since_ms: (at / 1000) as u32, knows, ever: before.ever || knows };
        if before.knows == knows {
            return;
        }
        self.known[peer] = if knows { self.known[peer] + 1 } else { self.known[peer] - 1 };
        for (mark, reached) in self.marks.iter().zip(&mut self.reached[peer]) {
            if self.known[peer] >= *mark {
                reached.get_or_insert(at);
            }
        }
        self.judge(at, peer, other, before);
    }

    /// Records a mistake if what `peer` believed about `other` until now was wrong.
    fn judge(&mut self, at: Micros, peer: usize, other: usize, pair: Pair) {
        let mine = self.lives[peer];
        let theirs = self.lives[other];
        if !mine.counts || !theirs.counts || mine.from > at || theirs.from > at {
            return;
        }
        let both_from = mine.from.max(theirs.from);
        let until = mine.until.unwrap_or(at).min(at);
        let (list, since, until) = match (pair.knows, pair.ever) {
            (true, _) => {
                let Some(ended) = theirs.until else { return };
                (&mut self.verdict.remembered, ended.max(mine.from), until)
            }
            (false, true) => {
                let since = u64::from(pair.since_ms) * 1000;
                (&mut self.verdict.forgotten, since, until.min(theirs.until.unwrap_or(at)))
            }
            (false, false) => (&mut self.verdict.strangers, both_from, until.min(theirs.until.unwrap_or(at))),
        };
        if until > since {
            let since_s = since as f64 / 1e6;
            let lasted_s = (until - since) as f64 / 1e6;
            list.push(Mistake { peer, about: other, since_s, lasted_s });
        }
    }

    /// When a peer first reached the threshold with index `mark`.
    pub fn reached(&self, peer: usize, mark: usize) -> Option<Micros> {
        self.reached.get(peer)?.get(mark).copied().flatten()
    }

    /// When a peer started.
    pub fn started_at(&self, peer: usize) -> Micros {
        self.lives[peer].from
    }

    /// Whether `peer` knows `other` now.
    pub fn knows(&self, peer: usize, other: usize) -> bool {
        self.pairs[peer].get(other).is_some_and(|pair| pair.knows)
    }

    /// Closes the periods that are still open, and returns all mistakes.
    pub fn finish(mut self, at: Micros) -> Verdict {
        for peer in 0..self.lives.len() {
            for other in (0..self.lives.len()).filter(|other| *other != peer) {
                let pair = self.pairs[peer].get(other).copied().unwrap_or_default();
                self.judge(at, peer, other, pair);
            }
        }
        self.verdict
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const S: Micros = 1_000_000;

    #[test]
    fn a_wrong_view_of_a_peer_is_reported_with_start_and_duration() {
        let ids = ["a", "b", "c"].map(PeerId::of_uri);
        let mut all = Acquaintance::new(vec![1, 2]);
        for (peer, id) in ids.iter().enumerate() {
            all.started(peer as u64 * S, peer, *id, true);
        }
        // a knows b late, forgets it while it lives, learns of it again, and remembers it for 3 s after its
        // end.
        for (s, knows) in [(5, true), (7, false), (8, true), (23, false)] {
            if s == 23 {
                all.set_known(9 * S, 0, &ids[2], true);
                all.ended(20 * S, 1);
            }
            all.set_known(s * S, 0, &ids[1], knows);
        }
        assert_eq!((all.reached(0, 0), all.reached(0, 1)), (Some(5 * S), Some(9 * S)));
        assert!(all.knows(0, 2) && !all.knows(2, 0));
        let verdict = all.finish(30 * S);
        let of_a = |list: &[Mistake]| -> Vec<(usize, f64, f64)> {
            let of_a = list.iter().filter(|mistake| mistake.peer == 0);
            of_a.map(|mistake| (mistake.about, mistake.since_s, mistake.lasted_s)).collect()
        };
        assert_eq!(of_a(&verdict.strangers), [(1, 1.0, 4.0), (2, 2.0, 7.0)]);
        assert_eq!(of_a(&verdict.forgotten), [(1, 7.0, 1.0)]);
        assert_eq!(of_a(&verdict.remembered), [(1, 20.0, 3.0)]);
        // If a peer never learns of another, the mistake lasts until the run ends or one of the two stops.
        let of_c: Vec<f64> = verdict.strangers.iter().filter(|m| m.peer == 2).map(|m| m.lasted_s).collect();
        assert_eq!(of_c, [28.0, 18.0]);
    }
}
