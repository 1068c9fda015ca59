//! Penalty points for misbehaving peers. A bad signature, body or frame adds points, which decay over time;
//! other evidence adds none. A peer with many points is first graylisted, then banned temporarily.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::event::EvidenceKind;
use crate::types::{PeerId, Time};
use crate::view::Size;

/// From this score on, a peer is treated like a silent one: it is the last choice for relaying a push, and is
/// handed no chunks to pass on. A publishing peer still pushes to it directly.
pub(crate) const GRAYLISTED: f64 = 50.0;
/// From this score on, a peer is banned temporarily.
pub(crate) const BANNED: f64 = 100.0;
/// Half-life of penalty points. Guess: a peer that has been fixed is trusted again within an hour.
const HALF_LIFE: Duration = Duration::from_secs(10 * 60);
/// Points deducted for each transaction that the peer delivers first. Guess: a thousand deliveries offset one
/// bad signature. Scores never go below zero.
const FIRST_DELIVERY: f64 = 0.04;
/// Length of the first ban for penalty points; each further one doubles, up to [`BAN_MAX`]. Guess: longer
/// than a restart takes.
pub(crate) const BAN_MIN: Duration = Duration::from_secs(5 * 60);
/// Length of the longest ban. Guess: an administrator has investigated by then.
pub(crate) const BAN_MAX: Duration = Duration::from_secs(24 * 3600);
/// Bans older than this do not lengthen the next one.
const BAN_HISTORY_TTL: Duration = Duration::from_secs(48 * 3600);
/// Maximum number of scored peers; beyond it the lowest score is dropped. Guess: the number of certificates
/// that one attacker holds.
const SCORED_MAX: usize = 1024;

/// The penalty points for one piece of evidence. Faults that an honest peer never commits cost most.
/// Documented in docs/operating/remove-access.md.
pub(crate) const fn points(kind: EvidenceKind) -> f64 {
    match kind {
        EvidenceKind::BadSignature => 40.0,
        EvidenceKind::BadBody => 25.0,
        EvidenceKind::Protocol => 10.0,
        EvidenceKind::OtherNetwork
        | EvidenceKind::ClockAhead
        | EvidenceKind::UntrustedSigner
        | EvidenceKind::Unanswered => 0.0,
    }
}

#[derive(Debug, Default)]
struct Score {
    /// The points at the time `at`. They have decayed since.
    points: f64,
    at: Time,
    /// How many bans count towards the length of the next one.
    bans: u32,
    banned_at: Time,
    banned_until: Time,
}

impl Score {
    fn decayed_points(&self, now: Time) -> f64 {
        let halves = now.since(self.at).as_secs_f64() / HALF_LIFE.as_secs_f64();
        self.points * (-halves).exp2()
    }
}

/// Peers with penalty points; usually there are none.
#[derive(Debug, Default)]
pub(crate) struct Reputation {
    scores: BTreeMap<PeerId, Score>,
}

impl Reputation {
    pub(crate) fn size(&self) -> Size {
        Size { name: "peers with points against them", len: self.scores.len(), max: SCORED_MAX }
    }

    pub(crate) fn of(&self, peer: &PeerId, now: Time) -> f64 {
        self.scores.get(peer).map_or(0.0, |score| score.decayed_points(now))
    }

    pub(crate) fn is_graylisted(&self, peer: &PeerId, now: Time) -> bool {
        !self.scores.is_empty() && self.of(peer, now) >= GRAYLISTED
    }

    /// Adds the points for one piece of evidence. Returns the length of the ban if the score reaches the
    /// threshold.
    pub(crate) fn charge(&mut self, peer: PeerId, kind: EvidenceKind, now: Time) -> Option<Duration> {
        if points(kind) <= 0.0 {
            return None;
        }
        self.make_room(&peer, now);
        let score = self.scores.entry(peer).or_default();
        if now < score.banned_until {
            // The evidence was in flight when the ban began, or was relayed by other peers. It does not
            // extend the ban.
            return None;
        }
        score.points = score.decayed_points(now) + points(kind);
        score.at = now;
        if score.points < BANNED {
            return None;
        }
        if score.bans > 0 && now.since(score.banned_at) > BAN_HISTORY_TTL {
            score.bans = 0;
        }
        let length = BAN_MIN.saturating_mul(2_u32.saturating_pow(score.bans)).min(BAN_MAX);
        // The peer keeps these points, which decay during the ban too, so that further misbehaviour is caught
        // sooner.
        score.points = GRAYLISTED;
        score.bans = score.bans.saturating_add(1);
        score.banned_at = now;
        score.banned_until = now + length;
        Some(length)
    }

    /// Credits a peer for being the first to deliver a transaction.
    pub(crate) fn credit(&mut self, peer: &PeerId) {
        if let Some(score) = self.scores.get_mut(peer) {
            score.points = (score.points - FIRST_DELIVERY).max(0.0);
        }
    }

    /// Clears a peer's points and ban history when its bans are lifted.
    pub(crate) fn forgive(&mut self, peer: &PeerId) {
        self.scores.remove(peer);
    }

    /// If the table is full and has no entry for `peer`, drops the lowest score.
    fn make_room(&mut self, peer: &PeerId, now: Time) {
        if self.scores.len() < SCORED_MAX || self.scores.contains_key(peer) {
            return;
        }
        let least = self
            .scores
            .iter()
            .min_by(|(_, one), (_, other)| one.decayed_points(now).total_cmp(&other.decayed_points(now)));
        if let Some(least) = least.map(|(peer, _)| *peer) {
            self.scores.remove(&least);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(minutes: u64) -> Time {
        Time::ZERO + Duration::from_secs(minutes * 60)
    }

    fn peer(number: u64) -> PeerId {
        PeerId::of_uri(&number.to_string())
    }

    #[test]
    fn bans_grow_and_are_forgotten_after_days() {
        let mut reputation = Reputation::default();
        let mut ban = |minutes| {
            (0..10).find_map(|_| reputation.charge(peer(1), EvidenceKind::BadSignature, at(minutes)))
        };
        assert_eq!(ban(0), Some(BAN_MIN));
        assert_eq!(ban(4), None, "what comes meanwhile makes it no longer");
        assert_eq!(ban(10), Some(BAN_MIN * 2));
        assert_eq!(ban(30), Some(BAN_MIN * 4));
        let mut minutes = 3 * 24 * 60;
        let mut lengths = Vec::new();
        for _ in 0..12 {
            lengths.push(ban(minutes).expect("the last one has ended"));
            minutes += lengths[lengths.len() - 1].as_secs() / 60;
        }
        assert_eq!((lengths[0], lengths[11]), (BAN_MIN, BAN_MAX), "two days later it began anew");
    }

    #[test]
    fn evidence_that_honest_peers_cause_costs_no_points() {
        let mut reputation = Reputation::default();
        for kind in [
            EvidenceKind::Unanswered,
            EvidenceKind::ClockAhead,
            EvidenceKind::UntrustedSigner,
            EvidenceKind::OtherNetwork,
        ] {
            assert!((0..1000).all(|_| reputation.charge(peer(1), kind, at(0)).is_none()), "{kind:?}");
        }
        assert!(reputation.scores.is_empty());
    }

    #[test]
    fn points_wear_off_with_time_and_service() {
        let mut reputation = Reputation::default();
        reputation.charge(peer(1), EvidenceKind::BadSignature, at(0));
        reputation.charge(peer(1), EvidenceKind::BadBody, at(0));
        assert!(reputation.is_graylisted(&peer(1), at(0)));
        assert!((reputation.of(&peer(1), at(10)) - 32.5).abs() < 0.01);
        assert!(!reputation.is_graylisted(&peer(1), at(10)));
        for _ in 0..2000 {
            reputation.credit(&peer(1));
        }
        assert!(reputation.of(&peer(1), at(0)) <= 0.0);
    }

    #[test]
    fn a_full_table_evicts_the_peer_with_the_fewest_points() {
        let mut reputation = Reputation::default();
        reputation.charge(peer(0), EvidenceKind::BadSignature, at(0));
        for number in 1..=SCORED_MAX as u64 {
            reputation.charge(peer(number), EvidenceKind::Protocol, at(0));
        }
        assert_eq!(reputation.scores.len(), SCORED_MAX);
        assert!(reputation.of(&peer(0), at(0)) > 39.0);
    }
}
