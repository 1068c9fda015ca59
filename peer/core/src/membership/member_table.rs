//! `MemberTable`: the newest verified record of every member, and a *tombstone* for each member that is gone,
//! which keeps its old record from adding it again. The table decides whether a received record changes
//! anything, and knows nothing of links.
//!
//! The table has a size limit. Members are grouped by their *introducer* (the peer that first sent their
//! record) and their address. A full table evicts from the largest group, so that no peer can flood it.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use super::eviction::{self, EvictionQuota};
use super::known_records::{KnownRecords, Member};
use super::marks::{MarkedRecord, short_id};
use super::tombstones::Tombstones;
use crate::data::envelope::{SignedRecord, mark};
use crate::message::{Marks, Missing};
use crate::types::bounds::{KNOWN_MEMBERS_MAX, MISSED_PER_FRAME_MAX};
use crate::types::{PeerId, Time};
use crate::view::Size;

/// What a record has changed in the table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Change {
    /// A member that was not known.
    Joined,
    /// A newer record of a known member.
    Renewed,
    /// The record says that its peer leaves. That peer need not be a member any more: this peer may have
    /// forgotten it as failed.
    Left,
    /// The record was not newer than the known one, or found no room.
    None,
}

/// A member whose record was not renewed for this many refresh intervals is forgotten, even if this peer
/// never dials it. A linked member is kept.
pub(super) const LEASE_REFRESHES: u32 = 4;

/// All members but this peer itself.
#[derive(Debug, Default)]
pub(crate) struct MemberTable {
    pub(super) known: KnownRecords,
    /// When this peer started. Records loaded from earlier runs count as received at this time.
    began: Time,
    pub(super) tombstones: Tombstones,
    /// Lower bound of the arrival times of all members' records, which saves `stale` most of its scans.
    oldest: Time,
    /// Decides which members to evict once the member table is full.
    quota: Option<Box<EvictionQuota>>,
}

impl MemberTable {
    pub(crate) fn sizes(&self) -> [Size; 2] {
        [Size { name: "members", len: self.known.len(), max: KNOWN_MEMBERS_MAX }, self.tombstones.size()]
    }

    /// Whether a record received from `from` would change anything and so should be verified.
    pub(crate) fn wants(&self, record: &SignedRecord, from: &PeerId) -> bool {
        if let Some(member) = self.known.get(&record.peer) {
            return record.record.is_newer_than(&member.record.record);
        }
        self.tombstones.yields_to(record, from).unwrap_or_else(|| {
            record.record.leaving || self.known.len() < KNOWN_MEMBERS_MAX || self.admits(record, from)
        })
    }

    /// Whether the full table would evict a member for this newcomer.
    fn admits(&self, record: &SignedRecord, from: &PeerId) -> bool {
        let introducer = eviction::introducer(&record.peer, from);
        self.quota.as_ref().is_some_and(|quota| quota.admits(introducer, record.record.addresses.first()))
    }

    /// If the member table is full, evicts a member for a newcomer: the one with the oldest record in the
    /// largest group, unless `is_kept`. Returns the evicted record. It gets no tombstone, so other peers may
    /// introduce it again.
    pub(crate) fn make_room(
        &mut self,
        record: &SignedRecord,
        is_kept: impl Fn(&PeerId) -> bool,
    ) -> Option<Arc<SignedRecord>> {
        let is_full = self.known.len() >= KNOWN_MEMBERS_MAX;
        if !is_full || record.record.leaving || self.known.get(&record.peer).is_some() {
            return None;
        }
        let quota = self.quota.as_ref()?;
        let is_evictable = |member: &Member| {
            let (introducer, address) = member.eviction_group();
            quota.is_evictable(introducer, address)
        };
        let evictable = self.known.members().filter(|(peer, member)| is_evictable(member) && !is_kept(peer));
        let (peer, _) = evictable.min_by_key(|(_, member)| member.received_at)?;
        let peer = *peer;
        self.known.remove(&peer).map(|member| member.record)
    }

    fn update_quota(&mut self) {
        let is_full = self.known.len() >= KNOWN_MEMBERS_MAX;
        let members = self.known.members().map(|(_, member)| member.eviction_group());
        self.quota = is_full.then(|| Box::new(EvictionQuota::of(members)));
    }

    /// Reports the peers that are gone, but whose exact record the remote peer still lists in `known`; at
    /// most one frame of them. A peer is gone if it has a tombstone, or is one of the unreachable members in
    /// `missed`. The remote peer has not received the earlier report, or learned of these peers later.
    pub(crate) fn gone_but_listed<'a>(
        &self,
        known: &Marks,
        missed: impl Iterator<Item = &'a PeerId>,
    ) -> Vec<Missing> {
        let forgotten = self.tombstones.reports();
        let members = missed.filter_map(|peer| self.known.get(peer));
        let members = members.map(|member| (member.mark, Missing::from(&*member.record)));
        let mut gone = forgotten.chain(members).peekable();
        if gone.peek().is_none() {
            return Vec::new();
        }
        let known: BTreeSet<&[u8; 8]> = known.marks.iter().collect();
        let gone = gone.filter(|(mark, _)| known.contains(mark)).map(|(_, missing)| missing);
        gone.take(MISSED_PER_FRAME_MAX).collect()
    }

    /// Fills an empty member table with the known records, except that of `me`.
    pub(crate) fn load(&mut self, known: &KnownRecords, me: &PeerId, now: Time) {
        self.known = known.without(me);
        self.began = now;
        self.oldest = now;
        self.update_quota();
    }

    /// Adds a verified record received from `from`. A full member table accepts no new member: see
    /// [`MemberTable::make_room`].
    pub(crate) fn apply(&mut self, record: Arc<SignedRecord>, from: &PeerId, now: Time) -> Change {
        let peer = record.peer;
        let has_room = self.known.len() < KNOWN_MEMBERS_MAX || self.known.get(&peer).is_some();
        if !self.wants(&record, from) || !has_room && !record.record.leaving {
            return Change::None;
        }
        let old = self.known.remove(&peer);
        if record.record.leaving {
            let mark = old.as_ref().map_or_else(|| short_id(&record), |old| old.mark);
            self.tombstones.add(&record, mark, now);
            return Change::Left;
        }
        self.tombstones.remove(&peer);
        let mut member = Member::new(record, eviction::introducer(&peer, from), now);
        let Some(old) = old else {
            self.known.insert(member);
            if self.known.len() >= KNOWN_MEMBERS_MAX {
                self.update_quota();
            }
            return Change::Joined;
        };
        member.introducer = old.introducer;
        let record = &member.record.record;
        // Addresses that did not work from here are still taken to fail, unless they have changed.
        let has_same_addresses = record.addresses == old.record.record.addresses;
        if old.is_out_of_reach() && record.is_partly_reachable && has_same_addresses {
            member.set_out_of_reach(true);
        }
        if old.record.certificate == member.record.certificate {
            member.certificate_since_s = old.certificate_since_s;
        }
        self.known.insert(member);
        Change::Renewed
    }

    /// Treats a member as one without an address, or ends that.
    pub(super) fn set_out_of_reach(&mut self, peer: &PeerId, is_out_of_reach: bool) {
        if let Some(mut member) = self.known.remove(peer) {
            member.set_out_of_reach(is_out_of_reach);
            self.known.insert(member);
        }
    }

    /// Forgets a member and leaves a tombstone.
    pub(crate) fn forget(&mut self, peer: &PeerId, now: Time) -> Option<Arc<SignedRecord>> {
        let member = self.known.remove(peer)?;
        self.tombstones.add(&member.record, member.mark, now);
        Some(member.record)
    }

    pub(crate) fn get(&self, peer: &PeerId) -> Option<&Member> {
        self.known.get(peer)
    }

    /// A member's certificate, and since when its records carry it, cut to whole seconds.
    pub(crate) fn certificate(&self, peer: &PeerId) -> Option<(Bytes, Time)> {
        let member = self.known.get(peer)?;
        let since = Time::from_micros(u64::from(member.certificate_since_s) * 1_000_000);
        Some((member.record.certificate.clone(), since.max(self.began)))
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&PeerId, &Member)> {
        self.known.members()
    }

    /// The members' records by id. If `part` is given, only those in its range of ids.
    pub(crate) fn records(&self, part: Option<&Marks>) -> impl Iterator<Item = MarkedRecord<'_>> {
        let all = PeerId::from_bytes([0; 32])..=PeerId::from_bytes([u8::MAX; 32]);
        self.known.range(part.map_or(all, Marks::covered)).map(|(_, member)| (member.mark, &member.record))
    }

    pub(crate) fn len(&self) -> usize {
        self.known.len()
    }

    /// Members whose record was not renewed within `lease`, directly or through other peers.
    pub(crate) fn stale(&mut self, now: Time, lease: Duration) -> Vec<PeerId> {
        if now.since(self.oldest) < lease {
            return Vec::new();
        }
        let received_at = |member: &Member| member.received_at.max(self.began);
        self.oldest = self.iter().map(|(_, member)| received_at(member)).min().unwrap_or(now);
        let stale = self.iter().filter(|(_, member)| now.since(received_at(member)) >= lease);
        stale.map(|(peer, _)| *peer).collect()
    }

    /// Order-independent digest of all records, including this peer's.
    pub(crate) fn digest(&self, own: Option<&SignedRecord>) -> [u8; 32] {
        let mut digest = self.known.digest;
        if let Some(own) = own {
            digest.add(&mark(&own.peer, &own.record));
        }
        digest.sum
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::record;

    const NOW: Time = Time::from_micros(1);
    const OTHER: PeerId = PeerId::from_bytes([7; 32]);

    #[test]
    fn newer_replaces_older_and_never_the_other_way() {
        let mut members = MemberTable::default();
        let table = [
            ((1, 5), Change::Joined),
            ((1, 5), Change::None),
            ((1, 4), Change::None),
            ((1, 6), Change::Renewed),
            ((2, 1), Change::Renewed),
            ((1, 9), Change::None),
        ];
        for ((incarnation, sequence), expected) in table {
            let change = members.apply(record("a", incarnation, sequence), &OTHER, NOW);
            assert_eq!(change, expected, "{incarnation}.{sequence}");
        }
        assert_eq!(members.len(), 1);
    }

    #[test]
    fn a_certificate_is_as_old_as_the_first_record_that_carried_it() {
        let mut members = MemberTable::default();
        let renewed = |sequence, certificate: &'static [u8]| {
            let certificate = Bytes::from_static(certificate);
            Arc::new(SignedRecord { certificate, ..(*record("a", 1, sequence)).clone() })
        };
        let mut since = Vec::new();
        for (s, certificate) in [(10, b"one"), (20, b"one"), (30, b"two"), (40, b"two")] {
            let record = renewed(s, certificate);
            members.apply(record.clone(), &OTHER, Time::from_micros(s * 1_000_000 + 5));
            since.extend(members.certificate(&record.peer).map(|(_, since)| since.as_micros() / 1_000_000));
        }
        assert_eq!(since, [10, 10, 30, 30]);
    }

    #[test]
    fn loading_records_equals_applying_them_one_by_one() {
        let records = [record("a", 1, 5), record("b", 1, 1), record("a", 1, 7), record("a", 1, 6)];
        let mut one = MemberTable::default();
        let mut other = MemberTable::default();
        one.load(&KnownRecords::from(records.to_vec()), &PeerId::of_uri("me"), NOW);
        for record in &records {
            other.apply(record.clone(), &OTHER, NOW);
        }
        assert_eq!((one.len(), one.digest(None)), (2, other.digest(None)));
        assert_eq!(one.get(&records[0].peer).map(|member| member.record.record.sequence), Some(7));
    }

    #[test]
    fn the_own_record_and_leaving_records_are_not_loaded() {
        let mut leaving = (*record("a", 1, 5)).clone();
        leaving.record.leaving = true;
        let stays = record("b", 1, 1);
        let me = record("me", 1, 1);
        let known = KnownRecords::from(vec![Arc::new(leaving), stays.clone(), me.clone()]);
        let mut one = MemberTable::default();
        let mut other = MemberTable::default();
        one.load(&known, &me.peer, NOW);
        other.apply(stays, &OTHER, NOW);
        assert_eq!((one.len(), one.digest(None)), (1, other.digest(None)));
    }

    #[test]
    fn a_forgotten_member_returns_with_a_newer_record_or_by_sending_its_own() {
        let mut members = MemberTable::default();
        let old = record("a", 1, 5);
        members.apply(old.clone(), &OTHER, NOW);
        assert!(members.forget(&old.peer, NOW).is_some());
        assert_eq!(members.apply(old.clone(), &OTHER, NOW), Change::None);
        assert_eq!(members.apply(old.clone(), &old.peer, NOW), Change::Joined);
        members.forget(&old.peer, NOW);
        assert_eq!(members.apply(record("a", 1, 6), &OTHER, NOW), Change::Joined);
    }

    #[test]
    fn a_leaving_record_removes_and_keeps_out() {
        let mut members = MemberTable::default();
        members.apply(record("a", 1, 5), &OTHER, NOW);
        let mut leaving = (*record("a", 1, 6)).clone();
        leaving.record.leaving = true;
        assert_eq!(members.apply(Arc::new(leaving), &OTHER, NOW), Change::Left);
        assert_eq!(members.apply(record("a", 1, 5), &record("a", 1, 5).peer, NOW), Change::None);
        assert_eq!(members.apply(record("a", 2, 1), &OTHER, NOW), Change::Joined);
    }

    #[test]
    fn the_digest_depends_only_on_the_current_records() {
        let mut one = MemberTable::default();
        let mut two = MemberTable::default();
        one.apply(record("a", 1, 1), &OTHER, NOW);
        one.apply(record("b", 1, 1), &OTHER, NOW);
        two.apply(record("b", 1, 1), &OTHER, NOW);
        two.apply(record("c", 1, 1), &OTHER, NOW);
        two.forget(&record("c", 1, 1).peer, NOW);
        assert_ne!(one.digest(None), two.digest(None));
        assert_eq!(one.digest(None), two.digest(Some(&record("a", 1, 1))));
    }

    #[test]
    fn forgotten_members_that_a_remote_peer_still_lists_are_reported() {
        let mut members = MemberTable::default();
        let known = ["dead", "left", "renewed", "alive"].map(|name| record(name, 1, 5));
        for record in &known {
            members.apply(record.clone(), &OTHER, NOW);
        }
        members.forget(&known[0].peer, NOW);
        let mut leaving = (*record("left", 1, 6)).clone();
        leaving.record.leaving = true;
        members.apply(Arc::new(leaving), &OTHER, NOW);
        members.forget(&known[2].peer, NOW);
        let theirs = [known[0].clone(), known[1].clone(), record("renewed", 1, 7), known[3].clone()];
        let marks = theirs.iter().map(|record| short_id(record)).collect();
        let missing = members.gone_but_listed(&Marks { part_bits: 0, part: 0, marks }, std::iter::empty());
        let mut expected = [(known[0].peer, 5), (known[1].peer, 6)];
        expected.sort();
        let found: Vec<_> = missing.iter().map(|missing| (missing.peer, missing.sequence)).collect();
        assert_eq!(found, expected);
    }

    #[test]
    fn a_full_table_admits_members_of_other_introducers_and_keeps_linked_ones() {
        let [liar, honest] = ["liar", "honest"].map(PeerId::of_uri);
        let mut members = MemberTable::default();
        for number in 0..KNOWN_MEMBERS_MAX as u64 {
            let at = Time::from_micros(number);
            assert_eq!(members.apply(record(&format!("s{number}"), 1, 1), &liar, at), Change::Joined);
        }
        let another = record("s", 1, 1);
        assert!(!members.wants(&another, &liar), "the liar has its share");
        let linked: Vec<PeerId> = (0..5).map(|number| record(&format!("s{number}"), 1, 1).peer).collect();
        for (number, from) in [honest, honest, PeerId::of_uri("h2")].into_iter().enumerate() {
            let new = record(&format!("h{number}"), 1, 1);
            assert!(members.wants(&new, &from));
            assert_eq!(
                members.apply(new.clone(), &from, NOW),
                Change::None,
                "a member must be evicted first"
            );
            let evicted = members.make_room(&new, |peer| linked.contains(peer)).expect("a member is evicted");
            assert_eq!(evicted.record.uri, format!("spiffe://test/test/s{}", 5 + number), "the oldest");
            assert_eq!(members.apply(new, &from, NOW), Change::Joined);
            assert_eq!(members.len(), KNOWN_MEMBERS_MAX);
            assert!(!members.wants(&evicted, &liar) && members.wants(&evicted, &honest));
        }
        assert!(linked.iter().all(|peer| members.get(peer).is_some()));
    }
}
