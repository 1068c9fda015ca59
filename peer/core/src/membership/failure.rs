//! Failure detection for members: failed dials, lost links, and how long each member has been unreachable.
//! `Connector` records these in `Contacts`, and asks it when a member may be dialled again and when to forget
//! a member.
//!
//! A member that fails passes through three stages:
//!
//! - It is *suspected* after a lost link, a failed dial or a report, until its next sign of life.
//! - It is *gone* once a dial was not answered, or at once if it cannot be dialled.
//! - It is *forgotten* after it has been unreachable for about the configured time `forget_after`.
//!
//! A peer that cannot reach a member reports it to other peers as *missing*.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use rand::RngExt;
use rand_chacha::ChaCha8Rng;

use super::backoff::Retry;
use crate::event::DialFailure;
use crate::types::{PeerId, Time, WallTime};

/// Multiplier of `forget_after` for a member whose link was lost and that answers dials too slowly. Guess:
/// longer than a machine stays busy while a network starts.
const SLOW_MEMBER_FACTOR: u32 = 5;
/// Divisor of `forget_after` for a member that other peers also report missing. Guess: with 15 s until a
/// silent link is closed, plus the time for the report to spread, all peers forget it within a minute.
pub(crate) const REPORTED_MISSING_DIVISOR: u32 = 4;
/// Divisor of `forget_after`: the time that an undialable member has to reconnect before it is reported
/// missing. Guess: it redials within seconds. With 15 s until a silent link is closed, and 15 s after the
/// report (`REPORTED_MISSING_DIVISOR`), all peers forget it within a minute too.
pub(crate) const RECONNECT_DIVISOR: u32 = 8;

/// Backoff for dialling a member that prefers another process with this peer's identity; doubles up to
/// `SUPERSEDED_WAIT_MAX`. Dials continue because the other process may end. Guess.
const SUPERSEDED_WAIT_MIN: Duration = Duration::from_secs(2);
const SUPERSEDED_WAIT_MAX: Duration = Duration::from_secs(5 * 60);

/// When a network partition may have ended, gone members are not forgotten for this long. That is time for an
/// earlier dial to time out, and for two further addresses to be tried.
const GRACE_AFTER_PARTITION: Duration = Duration::from_secs(8);

/// Link duration after which a member is never evicted from a full member table. Guess.
pub(crate) const ANCHORED_AFTER: Duration = Duration::from_secs(10 * 60);

/// Dial and link history of one member.
#[derive(Debug, Default)]
pub(crate) struct Contact {
    pub(super) retry: Retry,
    /// The member once had a link for [`ANCHORED_AFTER`]. It is never evicted from a full member table, so
    /// that a flood of newcomers cannot displace all long-known members.
    pub(crate) is_anchor: bool,
    /// A dial has reached the member, or it has connected from a private address, since this machine's
    /// addresses last changed.
    pub(super) was_in_reach: bool,
    /// The index of the next address to dial, modulo the number of addresses in the member's record.
    address_index: usize,
    /// Since when the member has been suspected; `None` if it is not.
    pub(super) unreachable: Option<Time>,
    /// A dial since `unreachable` was not answered, or the member cannot be dialled at all.
    pub(super) is_gone: bool,
    /// The member cannot be dialled, its link was lost, and it has not been reported missing yet.
    awaits_reconnect: bool,
    /// How many times in a row the member closed a link in favour of another process with this peer's
    /// identity.
    superseded: u8,
    /// The member is not forgotten before this time. It is set once while the member is unreachable.
    grace_ends: Option<Time>,
    /// When another peer last reported the member missing.
    reported_at: Option<Time>,
    /// Boxed, because most members have none.
    pub(crate) last_error: Option<Box<DialFailure>>,
    /// When the last frame arrived on the member's last link.
    pub(crate) last_seen: Option<WallTime>,
}

impl Contact {
    /// A suspected member is dialled even if the grid needs no link to it.
    pub(crate) fn is_suspected(&self) -> bool {
        self.unreachable.is_some()
    }

    /// Whether this peer has reported the member missing, or another peer has at `time` or later.
    pub(super) fn is_reported_since(&self, time: Time) -> bool {
        let is_reported_here = self.is_gone && !self.awaits_reconnect;
        is_reported_here || self.reported_at.is_some_and(|at| at >= time)
    }

    fn failed(&mut self, error: DialFailure, now: Time, rng: &mut ChaCha8Rng) -> u32 {
        self.address_index = self.address_index.wrapping_add(1);
        self.last_error = Some(Box::new(error));
        self.retry.failed(now, rng);
        self.retry.failures
    }
}

/// Contacts of members, one for each that was ever tried or linked.
#[derive(Debug, Default)]
pub(crate) struct Contacts {
    pub(super) all: BTreeMap<PeerId, Contact>,
    /// Indexed separately, because suspected members are few and are checked before every dial.
    suspected: BTreeSet<PeerId>,
    /// Members being dialled; also few.
    pub(super) dialled: BTreeSet<PeerId>,
}

impl Contacts {
    pub(crate) fn get(&self, peer: &PeerId) -> Option<&Contact> {
        self.all.get(peer)
    }

    pub(crate) fn is_suspected(&self, peer: &PeerId) -> bool {
        self.get(peer).is_some_and(Contact::is_suspected)
    }

    pub(crate) fn suspected(&self) -> impl Iterator<Item = (&PeerId, &Contact)> {
        self.suspected.iter().filter_map(|peer| self.all.get_key_value(peer))
    }

    /// When the member may be dialled next; `None` while it is being dialled.
    pub(crate) fn next(&self, peer: &PeerId) -> Option<Time> {
        let next = || self.all.get(peer).map_or(Time::ZERO, |contact| contact.retry.next);
        (!self.dialled.contains(peer)).then(next)
    }

    /// Records the start of a dial to a member that has this number of `addresses`. Returns the index of the
    /// address to dial.
    pub(crate) fn dialling(&mut self, peer: PeerId, addresses: usize) -> usize {
        self.dialled.insert(peer);
        self.all.entry(peer).or_default().address_index % addresses.max(1)
    }

    /// Records a failed dial and moves on to the next address. Returns the number of consecutive failures.
    pub(crate) fn failed(
        &mut self,
        peer: &PeerId,
        error: DialFailure,
        now: Time,
        rng: &mut ChaCha8Rng,
    ) -> u32 {
        self.dialled.remove(peer);
        let Some(contact) = self.all.get_mut(peer) else { return 1 };
        contact.unreachable.get_or_insert(now);
        self.suspected.insert(*peer);
        contact.is_gone = true;
        contact.failed(error, now, rng)
    }

    /// Like [`Contacts::failed`], for a peer that is linked, or answered but did not finish the handshake in
    /// time. Does not mark it as gone.
    pub(crate) fn unfinished(
        &mut self,
        peer: &PeerId,
        error: DialFailure,
        now: Time,
        rng: &mut ChaCha8Rng,
    ) -> u32 {
        self.dialled.remove(peer);
        self.all.get_mut(peer).map_or(1, |contact| contact.failed(error, now, rng))
    }

    /// Backs off after a failed dial that was not expected to succeed. Unlike other unanswered dials, it does
    /// not make the member suspected or gone, and records no error.
    pub(crate) fn unanswered(&mut self, peer: &PeerId, now: Time, rng: &mut ChaCha8Rng) {
        self.dialled.remove(peer);
        if let Some(contact) = self.all.get_mut(peer) {
            contact.address_index = contact.address_index.wrapping_add(1);
            contact.retry.failed(now, rng);
        }
    }

    /// Records that the member cannot be dialled from here. It stays suspected only if another peer has
    /// reported it missing at `since` or later.
    pub(super) fn note_out_of_reach(&mut self, peer: &PeerId, since: Time) {
        let Some(contact) = self.all.get_mut(peer) else { return };
        contact.last_error = None;
        if contact.is_suspected() && contact.reported_at.is_some_and(|at| at >= since) {
            contact.is_gone = true;
        } else {
            self.note_alive(peer);
        }
    }

    /// Shortens the backoff after a failed dial to at most `most`.
    pub(super) fn shorten_backoff(&mut self, peer: &PeerId, most: Duration, now: Time) {
        if let Some(contact) = self.all.get_mut(peer) {
            contact.retry.shorten_backoff(most, now);
        }
    }

    pub(super) fn retries_mut(&mut self) -> impl Iterator<Item = &mut Retry> {
        self.all.values_mut().map(|contact| &mut contact.retry)
    }

    /// A dial opened a link whose hello has not arrived yet.
    pub(crate) fn answered(&mut self, peer: &PeerId) {
        self.dialled.remove(peer);
    }

    /// Records an established link. If the member seemed gone, a network partition may have ended, so the
    /// other gone members are dialled again at once.
    pub(crate) fn linked(&mut self, peer: PeerId, now: Time) {
        if self.get(&peer).is_some_and(|contact| contact.is_gone) {
            for other in &self.suspected {
                if let Some(contact) = self.all.get_mut(other).filter(|contact| contact.is_gone) {
                    contact.retry.end_backoff(now);
                    contact.grace_ends.get_or_insert(now + GRACE_AFTER_PARTITION);
                }
            }
        }
        self.note_alive(&peer);
        let contact = self.all.entry(peer).or_default();
        contact.retry.reset();
        contact.last_error = None;
    }

    pub(crate) fn note_link_duration(&mut self, peer: PeerId, duration: Duration) {
        if duration >= ANCHORED_AFTER {
            self.all.entry(peer).or_default().is_anchor = true;
        }
    }

    /// Records a lost link, whose last frame arrived at `seen`. Suspects the member, and blocks dials until
    /// `next`.
    pub(crate) fn lost(&mut self, peer: PeerId, seen: WallTime, now: Time, next: Time, can_be_dialled: bool) {
        self.suspected.insert(peer);
        let contact = self.all.entry(peer).or_default();
        contact.unreachable.get_or_insert(now);
        contact.is_gone |= !can_be_dialled;
        contact.awaits_reconnect = !can_be_dialled;
        contact.superseded = 0;
        contact.last_seen = Some(seen);
        contact.retry.hold_until(next);
    }

    /// Records a link closed by agreement, which does not count as a failure. Blocks dials until `next`.
    pub(crate) fn note_closed(&mut self, peer: PeerId, seen: WallTime, next: Time) {
        let contact = self.all.entry(peer).or_default();
        contact.last_seen = Some(seen);
        contact.retry.hold_until(next);
    }

    /// Records that the member closed a link in favour of another process with this peer's identity. Returns
    /// how many times in a row it has done so, and when to dial it again.
    pub(crate) fn superseded(
        &mut self,
        peer: PeerId,
        seen: WallTime,
        now: Time,
        rng: &mut ChaCha8Rng,
    ) -> (u8, Time) {
        let contact = self.all.entry(peer).or_default();
        let wait =
            SUPERSEDED_WAIT_MIN.saturating_mul(1 << contact.superseded.min(16)).min(SUPERSEDED_WAIT_MAX);
        contact.superseded = contact.superseded.saturating_add(1);
        contact.last_seen = Some(seen);
        let next = now + wait / 2 + Duration::from_micros(rng.random_range(0..=wait.as_micros() as u64));
        contact.retry.hold_until(next);
        (contact.superseded, next)
    }

    pub(crate) fn refused(&mut self, peer: &PeerId, why: DialFailure) {
        self.all.entry(*peer).or_default().last_error = Some(Box::new(why));
    }

    /// Resets the backoff and the address rotation, as after a newer record. Blocks dials until `next`,
    /// unless that is `Time::ZERO`.
    pub(crate) fn renewed(&mut self, peer: &PeerId, next: Time) {
        if let Some(contact) = self.all.get_mut(peer) {
            contact.retry.reset();
            contact.address_index = 0;
        }
        if next > Time::ZERO {
            self.all.entry(*peer).or_default().retry.hold_until(next);
        }
    }

    pub(crate) fn forget(&mut self, peer: &PeerId) {
        self.all.remove(peer);
        self.suspected.remove(peer);
        self.dialled.remove(peer);
    }

    /// Records a report that the member is missing. Returns `false` if the previous report was less than
    /// `again_after` ago.
    pub(crate) fn missed(&mut self, peer: PeerId, now: Time, again_after: Duration) -> bool {
        let contact = self.all.entry(peer).or_default();
        if contact.reported_at.is_some_and(|at| now.since(at) < again_after) {
            return false;
        }
        contact.reported_at = Some(now);
        true
    }

    /// Marks an unlinked member as suspected and blocks dials until `next`. Returns whether it was not
    /// suspected before.
    pub(crate) fn suspect(&mut self, peer: PeerId, now: Time, next: Time, can_be_dialled: bool) -> bool {
        let contact = self.all.entry(peer).or_default();
        let is_new = contact.unreachable.is_none();
        if is_new {
            contact.unreachable = Some(now);
            contact.is_gone = !can_be_dialled;
            self.suspected.insert(peer);
            contact.retry.hold_until(next);
        }
        is_new
    }

    /// Returns, once each, the undialable members that have not reconnected in time. Other peers may still
    /// have a link to them.
    pub(crate) fn take_not_reconnected(&mut self, now: Time, forget_after: Duration) -> Vec<PeerId> {
        let mut overdue = Vec::new();
        for peer in &self.suspected {
            let Some(contact) = self.all.get_mut(peer) else { continue };
            let is_late =
                contact.unreachable.is_some_and(|at| now.since(at) >= forget_after / RECONNECT_DIVISOR);
            if is_late && std::mem::take(&mut contact.awaits_reconnect) {
                overdue.push(*peer);
            }
        }
        overdue
    }

    /// Records a sign of life: a link, or a new record of a member that cannot be dialled.
    pub(crate) fn note_alive(&mut self, peer: &PeerId) {
        self.suspected.remove(peer);
        if let Some(contact) = self.all.get_mut(peer) {
            contact.unreachable = None;
            contact.is_gone = false;
            contact.awaits_reconnect = false;
            contact.grace_ends = None;
        }
    }

    /// Restarts the unreachable timers: this peer had no link at all, so that time does not count against
    /// other members.
    pub(crate) fn restart_after_isolation(&mut self, now: Time) {
        for peer in &self.suspected {
            if let Some(contact) = self.all.get_mut(peer) {
                contact.unreachable = Some(now);
            }
        }
    }

    /// The members to forget now, because they have been unreachable for `forget_after`. That time is divided
    /// by [`REPORTED_MISSING_DIVISOR`] for a gone member that other peers also report missing. It is
    /// multiplied by [`SLOW_MEMBER_FACTOR`] for a member that is not gone, because it answers dials, only too
    /// late.
    pub(crate) fn unreachable(&self, now: Time, forget_after: Duration) -> Vec<PeerId> {
        let expired = |contact: &Contact| {
            let Some(since) = contact.unreachable else { return false };
            // A report counts even if it came up to `forget_after` before this peer began to suspect the
            // member.
            let others_miss = contact.reported_at.is_some_and(|at| at + forget_after >= since);
            let after = match (contact.is_gone, others_miss) {
                (true, true) => forget_after / REPORTED_MISSING_DIVISOR,
                (true, false) => forget_after,
                (false, _) => forget_after * SLOW_MEMBER_FACTOR,
            };
            now.since(since) >= after && contact.grace_ends.is_none_or(|end| end <= now)
        };
        self.suspected().filter(|(_, contact)| expired(contact)).map(|(peer, _)| *peer).collect()
    }

    /// The earliest time since which a member has been unreachable.
    pub(crate) fn unreachable_since(&self) -> Option<Time> {
        self.suspected().filter_map(|(_, contact)| contact.unreachable).min()
    }
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng;

    use super::*;

    #[test]
    fn a_member_that_answers_slowly_is_not_forgotten() {
        let mut contacts = Contacts::default();
        let peer = PeerId::of_uri("a");
        let mut rng = ChaCha8Rng::seed_from_u64(1);
        let minute = Duration::from_secs(60);
        let now = Time::from_micros(1);
        contacts.dialling(peer, 1);
        assert_eq!(contacts.unfinished(&peer, "timed out".into(), now, &mut rng), 1);
        assert!(contacts.next(&peer).expect("not being dialled") > now, "it is left alone for a while");
        assert_eq!(contacts.unreachable(now + minute, minute), []);
        contacts.dialling(peer, 1);
        assert_eq!(contacts.failed(&peer, "refused".into(), now, &mut rng), 2);
        contacts.unfinished(&peer, "timed out".into(), now + minute / 2, &mut rng);
        assert_eq!(contacts.unreachable(now + minute, minute), [peer], "once it was not there");
    }

    #[test]
    fn a_dialable_member_is_not_forgotten_for_a_lost_link_alone() {
        let mut contacts = Contacts::default();
        let mut rng = ChaCha8Rng::seed_from_u64(1);
        let minute = Duration::from_secs(60);
        let at = |s: u64| Time::from_micros(s * 1_000_000);
        let peers = ["slow", "gone", "behind NAT"].map(PeerId::of_uri);
        for (peer, can_be_dialled) in peers.into_iter().zip([true, true, false]) {
            contacts.lost(peer, WallTime::default(), at(0), at(1), can_be_dialled);
            assert!(contacts.get(&peer).is_some_and(Contact::is_suspected));
        }
        assert_eq!(contacts.unreachable(at(60), minute), [peers[2]]);
        contacts.unfinished(&peers[0], "timed out".into(), at(61), &mut rng);
        contacts.failed(&peers[1], "refused".into(), at(61), &mut rng);
        let mut expected = [peers[1], peers[2]];
        expected.sort();
        assert_eq!(contacts.unreachable(at(62), minute), expected);
        assert_eq!(contacts.unreachable(at(300), minute).len(), 3);
        contacts.linked(peers[1], at(300));
        assert!(!contacts.get(&peers[1]).is_some_and(Contact::is_suspected));
    }

    #[test]
    fn a_link_to_a_member_that_seemed_gone_ends_the_backoff_of_the_others() {
        let mut contacts = Contacts::default();
        let mut rng = ChaCha8Rng::seed_from_u64(1);
        let [back, other, new] = ["back", "other", "new"].map(PeerId::of_uri);
        let now = Time::from_micros(1);
        for peer in [back, other] {
            contacts.dialling(peer, 1);
            contacts.failed(&peer, "no answer".into(), now, &mut rng);
        }
        contacts.linked(new, now);
        assert!(contacts.next(&other) > Some(now));
        contacts.linked(back, now);
        assert_eq!(contacts.next(&other), Some(now));
    }

    #[test]
    fn a_missing_report_speeds_up_forgetting_but_never_causes_it() {
        let mut contacts = Contacts::default();
        let mut rng = ChaCha8Rng::seed_from_u64(1);
        let minute = Duration::from_secs(60);
        let at = |s: u64| Time::from_micros(s * 1_000_000);
        let dead = PeerId::of_uri("dead");
        let alive = PeerId::of_uri("alive");
        for peer in [dead, alive] {
            assert!(contacts.missed(peer, at(1), minute));
            assert!(contacts.suspect(peer, at(1), at(2), true));
            assert!(!contacts.missed(peer, at(50), minute), "once a minute");
            assert_eq!(contacts.next(&peer), Some(at(2)));
            contacts.dialling(peer, 1);
        }
        contacts.failed(&dead, "refused".into(), at(2), &mut rng);
        contacts.linked(alive, Time::ZERO);
        assert_eq!(contacts.unreachable(at(15), minute), []);
        assert_eq!(contacts.unreachable(at(16), minute), [dead]);
        assert_eq!(contacts.unreachable(at(500), minute), [dead]);
        assert!(contacts.missed(alive, at(61), minute));
        assert!(contacts.suspect(alive, at(61), at(62), true));
        // The report arrives before the loss of the link is detected.
        let linked = PeerId::of_uri("linked");
        contacts.linked(linked, Time::ZERO);
        assert!(contacts.missed(linked, at(100), minute));
        contacts.lost(linked, WallTime::default(), at(102), at(103), true);
        contacts.failed(&linked, "refused".into(), at(103), &mut rng);
        assert!(contacts.unreachable(at(122), minute).contains(&linked));
    }

    #[test]
    fn an_undialable_member_is_reported_once_and_may_refute_the_report() {
        let mut contacts = Contacts::default();
        let minute = Duration::from_secs(60);
        let at = |s: u64| Time::from_micros(s * 1_000_000);
        let [hidden, open, reported] = ["hidden", "open", "reported"].map(PeerId::of_uri);
        contacts.lost(hidden, WallTime::default(), at(0), at(1), false);
        contacts.lost(open, WallTime::default(), at(0), at(1), true);
        assert_eq!(contacts.take_not_reconnected(at(7), minute), []);
        assert_eq!(
            contacts.take_not_reconnected(at(8), minute),
            [hidden],
            "a dialable member is dialled instead"
        );
        assert_eq!(contacts.take_not_reconnected(at(9), minute), []);
        // A peer without a link to the member receives the report and waits for a sign of life.
        assert!(contacts.missed(reported, at(8), minute) && contacts.suspect(reported, at(8), at(8), false));
        assert_eq!(contacts.take_not_reconnected(at(20), minute), []);
        assert_eq!(contacts.unreachable(at(22), minute), []);
        assert_eq!(contacts.unreachable(at(23), minute), [reported]);
        contacts.note_alive(&reported);
        assert_eq!(contacts.unreachable(at(59), minute), []);
        contacts.restart_after_isolation(at(59));
        assert_eq!(contacts.unreachable(at(60), minute), []);
        assert_eq!(contacts.unreachable(at(119), minute), [hidden]);
    }

    #[test]
    fn a_member_is_unreachable_since_the_first_failure_until_a_link_stands() {
        let mut rng = ChaCha8Rng::seed_from_u64(1);
        let mut contacts = Contacts::default();
        let peer = PeerId::of_uri("a");
        let at = |s: u64| Time::from_micros(s * 1_000_000);
        assert_eq!(contacts.dialling(peer, 2), 0);
        assert_eq!(contacts.next(&peer), None);
        assert_eq!(contacts.failed(&peer, "refused".into(), at(1), &mut rng), 1);
        assert_eq!(contacts.dialling(peer, 2), 1);
        assert_eq!(contacts.failed(&peer, "refused".into(), at(5), &mut rng), 2);
        assert_eq!(contacts.unreachable(at(60), Duration::from_secs(60)), []);
        assert_eq!(contacts.unreachable(at(61), Duration::from_secs(60)), [peer]);
        contacts.linked(peer, Time::ZERO);
        assert_eq!(contacts.unreachable(at(99), Duration::from_secs(60)), []);
        assert!(contacts.get(&peer).is_some_and(|contact| contact.last_error.is_none()));
    }
}
