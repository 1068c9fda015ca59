//! The map of all members except the local peer, each with its newest record. Digests and counts over the
//! members are updated with each change, so that two peers can compare their members without a scan.
//!
//! Peers that start with the same records share one map, copied on write. This matters only in the simulator,
//! where thousands of peers would otherwise each build and keep a map of thousands of members.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;

use super::marks::short_id;
use crate::data::envelope::{SignedRecord, mark};
use crate::message::Fingerprint;
use crate::network::grid;
use crate::network::site::{Location, Site, SiteId, Sites};
use crate::types::bounds::{KNOWN_MEMBERS_MAX, ROWS_MAX};
use crate::types::{Address, PeerId, Time};

/// One member of the network: its record and local metadata.
#[derive(Debug, Clone)]
pub(crate) struct Member {
    pub(crate) record: Arc<SignedRecord>,
    /// When this record arrived; zero if it was loaded at startup.
    pub(super) received_at: Time,
    /// Whether the record has an address, and the member is not out of reach from here. Cached, so that a
    /// scan of thousands of members reads no record.
    pub(crate) is_reachable: bool,
    /// The member's site, and whether other sites can dial it. Cached for the same reason.
    pub(crate) location: Location,
    /// One-byte hash of the peer that first sent its record; 0 if the member itself did.
    pub(super) introducer: u8,
    /// When the first record with this certificate arrived, in whole seconds; zero if it was loaded at
    /// startup.
    pub(super) certificate_since_s: u32,
    /// The record's short id in records requests: the first 8 bytes of the hash that the function `mark`
    /// returns.
    pub(super) mark: [u8; 8],
}

impl Member {
    pub(super) fn new(record: Arc<SignedRecord>, introducer: u8, received_at: Time) -> Self {
        let is_reachable = !record.record.addresses.is_empty();
        let certificate_since_s = (received_at.as_micros() / 1_000_000) as u32;
        let mark = short_id(&record);
        let location = record.record.location();
        Self { record, received_at, is_reachable, location, introducer, certificate_since_s, mark }
    }

    /// Whether the member has addresses, but none that works from here (see `out_of_reach.rs`).
    pub(crate) fn is_out_of_reach(&self) -> bool {
        !self.is_reachable && !self.record.record.addresses.is_empty()
    }

    /// Treats the member as one without an address, or ends that.
    pub(super) fn set_out_of_reach(&mut self, is_out_of_reach: bool) {
        let record = &self.record.record;
        self.is_reachable = !is_out_of_reach && !record.addresses.is_empty();
        self.location.is_exposed = !is_out_of_reach && record.location().is_exposed;
    }

    /// Whether this peer can expect to dial the member: it has an address, and one for other sites if it is
    /// in another site.
    pub(crate) fn is_dialable(&self, sites: &Sites) -> bool {
        sites.can_dial(self.location, self.is_reachable)
    }

    /// The introducer and address by which members are grouped. A full member table evicts a member of its
    /// largest group.
    pub(super) fn eviction_group(&self) -> (u8, Option<&Address>) {
        (self.introducer, self.record.record.addresses.first())
    }
}

/// The newest verified record of each peer that has not left, sorted by id, with digests and counts. The
/// initial set is built once and shared, so that thousands of simulated peers do not each sort and sum the
/// records.
#[derive(Debug, Clone, Default)]
pub struct KnownRecords {
    /// Shared by all peers that started with the same records.
    all: Arc<BTreeMap<PeerId, Member>>,
    /// The local peer, if the shared map contains it. Every read skips this entry.
    excluded: Option<PeerId>,
    /// Order-independent digest of the members' records. It changes with each new version of a record.
    /// Records requests carry it, with this peer's own record added.
    pub(crate) digest: Fingerprint,
    /// Wrapping sum of the members' id prefixes. It changes only when a member is added or removed. Pings
    /// carry it, with this peer's own id added.
    pub(crate) sum: u64,
    /// Number of members with an address in each of `ROWS_MAX` rows; empty until the first member is added.
    pub(crate) dialable: Vec<u16>,
    /// Number of members without an address.
    pub(crate) hidden: u16,
    /// Number of members that hold only some of the open registers.
    pub(crate) partial: u16,
    /// The sites that the members' records name, with their member counts.
    pub(crate) sites: BTreeMap<SiteId, Site>,
}

impl KnownRecords {
    /// The records by id.
    pub fn iter(&self) -> impl Iterator<Item = &Arc<SignedRecord>> {
        self.members().map(|(_, member)| &member.record)
    }

    /// A copy without `me`. Only one peer can be excluded; the member table calls this once, at startup.
    pub(crate) fn without(&self, me: &PeerId) -> Self {
        let mut others = self.clone();
        if let Some(own) = self.get(me) {
            // `false`: takes the own record out of the digests and counts. The shared map stays as it is.
            others.count(own, false);
            others.excluded = Some(*me);
        }
        others
    }

    pub(crate) fn get(&self, peer: &PeerId) -> Option<&Member> {
        self.all.get(peer).filter(|_| self.excluded.as_ref() != Some(peer))
    }

    pub(crate) fn len(&self) -> usize {
        self.all.len() - usize::from(self.excluded.is_some())
    }

    pub(crate) fn members(&self) -> impl Iterator<Item = (&PeerId, &Member)> + Clone {
        self.all.iter().filter(|(peer, _)| self.excluded.as_ref() != Some(*peer))
    }

    pub(crate) fn range(&self, ids: RangeInclusive<PeerId>) -> impl Iterator<Item = (&PeerId, &Member)> {
        self.all.range(ids).filter(|(peer, _)| self.excluded.as_ref() != Some(*peer))
    }

    /// Adds a member, which must not be present yet.
    pub(crate) fn insert(&mut self, member: Member) {
        self.count(&member, true);
        self.map_mut().insert(member.record.peer, member);
    }

    pub(crate) fn remove(&mut self, peer: &PeerId) -> Option<Member> {
        self.get(peer)?;
        let member = self.map_mut().remove(peer)?;
        self.count(&member, false);
        Some(member)
    }

    /// The map for writing; copied first if it is shared.
    fn map_mut(&mut self) -> &mut BTreeMap<PeerId, Member> {
        let all = Arc::make_mut(&mut self.all);
        if let Some(excluded) = self.excluded.take() {
            all.remove(&excluded);
        }
        all
    }

    /// Adds a member to the digests and counts, or removes it from them.
    fn count(&mut self, member: &Member, is_added: bool) {
        let peer = &member.record.peer;
        self.dialable.resize(ROWS_MAX as usize, 0);
        let row = &mut self.dialable[grid::row(peer, ROWS_MAX) as usize];
        let counter = if member.is_reachable { row } else { &mut self.hidden };
        let mark = mark(peer, &member.record.record);
        let partial = u16::from(member.record.record.is_partial);
        // What this member adds to the counts of its site.
        let share = Site::of_peer(member.location, member.is_reachable);
        let site = self.sites.entry(share.id).or_insert(Site { id: share.id, ..Site::default() });
        if is_added {
            site.add(&share);
            self.partial += partial;
            *counter += 1;
            self.digest.add(&mark);
            self.sum = self.sum.wrapping_add(peer.prefix());
        } else {
            site.subtract(&share);
            if site.members == 0 {
                self.sites.remove(&share.id);
            }
            self.partial -= partial;
            *counter -= 1;
            self.digest.remove(&mark);
            self.sum = self.sum.wrapping_sub(peer.prefix());
        }
    }
}

impl From<Vec<Arc<SignedRecord>>> for KnownRecords {
    /// Keeps the newest record of each peer, unless it says that the peer leaves. Drops records beyond
    /// `KNOWN_MEMBERS_MAX`.
    fn from(mut records: Vec<Arc<SignedRecord>>) -> Self {
        let version = |record: &Arc<SignedRecord>| (record.record.incarnation, record.record.sequence);
        records
            .sort_by(|one, other| one.peer.cmp(&other.peer).then_with(|| version(other).cmp(&version(one))));
        records.dedup_by_key(|record| record.peer);
        records.retain(|record| !record.record.leaving);
        records.truncate(KNOWN_MEMBERS_MAX);
        let mut known = Self::default();
        for record in records {
            // A record that is loaded at startup has no introducer and no arrival time, so both are zero.
            known.insert(Member::new(record, 0, Time::ZERO));
        }
        known
    }
}
