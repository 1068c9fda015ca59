//! Remembers the peers that have left the network, and those that this peer has *forgotten*: dropped from its
//! member table because they fell silent.
//!
//! Other peers may still gossip the last record of such a peer. A *tombstone* stops that record from adding
//! the peer again. The tombstone is removed when a newer record arrives, or when a dropped peer connects and
//! sends its record itself. Tombstones do not expire; only `TOMBSTONES_MAX` limits them.
//!
//! After a network partition, each side has dropped peers that are still alive. So a dropped peer is dialled
//! again when another peer still offers its record, and now and then by `Search`.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use crate::data::envelope::SignedRecord;
use crate::message::Missing;
use crate::network::site::Sites;
use crate::types::{Address, PeerId, Time};
use crate::view::Size;

/// Maximum number of tombstones. Beyond it the oldest is dropped, and a stale record may return until it is
/// forgotten again.
pub(super) const TOMBSTONES_MAX: usize = 4096;
/// The initial pause between two dials to a forgotten peer. It doubles with each dial. Guess: longer than a
/// dial takes to fail.
const RECHECK_PAUSE_MIN: Duration = Duration::from_secs(4);
/// The pause stops growing at about a quarter of an hour, in which a living peer renews its record.
const RECHECK_DOUBLINGS_MAX: u8 = 8;
/// How long `Search` looks for a forgotten peer. Its address may pass to another network or service, which
/// logs every dial. Guess.
const SEARCH_PERIOD: Duration = Duration::from_secs(7 * 24 * 3600);

#[derive(Debug)]
struct Tombstone {
    /// The peer's last record. Its version is the pair of its incarnation and its sequence.
    last: Arc<SignedRecord>,
    /// When the peer left or was forgotten.
    at: Time,
    /// Short id of the member's last known record, as used in records requests.
    mark: [u8; 8],
    /// The number of dials since the peer was forgotten.
    rechecks: u8,
    /// The earliest time for the next dial.
    recheck_from: Time,
}

impl Tombstone {
    /// The last record of a forgotten peer, for dialling it. `None` if the peer announced that it leaves.
    fn forgotten(&self) -> Option<&Arc<SignedRecord>> {
        (!self.last.record.leaving).then_some(&self.last)
    }
}

#[derive(Debug, Default)]
pub(super) struct Tombstones {
    all: BTreeMap<PeerId, Tombstone>,
}

impl Tombstones {
    pub(super) fn size(&self) -> Size {
        Size { name: "members forgotten", len: self.all.len(), max: TOMBSTONES_MAX }
    }

    /// Adds a tombstone for the peer of `record`. `mark` is the short id of the last record with which that
    /// peer was a member.
    pub(super) fn add(&mut self, record: &Arc<SignedRecord>, mark: [u8; 8], at: Time) {
        if self.all.len() >= TOMBSTONES_MAX
            && let Some(oldest) = self.all.iter().min_by_key(|(_, tombstone)| tombstone.at).map(|(id, _)| *id)
        {
            self.all.remove(&oldest);
        }
        self.all
            .insert(record.peer, Tombstone { last: record.clone(), at, mark, rechecks: 0, recheck_from: at });
    }

    pub(super) fn remove(&mut self, peer: &PeerId) {
        self.all.remove(peer);
    }

    /// Whether a record received from `from` overrides its peer's tombstone; `None` without a tombstone. A
    /// newer record does. From the peer itself, so does the same record, or one of another start.
    pub(super) fn yields_to(&self, record: &SignedRecord, from: &PeerId) -> Option<bool> {
        let last = &self.all.get(&record.peer)?.last.record;
        let received = (record.record.incarnation, record.record.sequence);
        let known = (last.incarnation, last.sequence);
        // Another start has a lower incarnation if the peer has lost its disk and its clock was set back.
        let is_current = received == known || record.record.incarnation != last.incarnation;
        let has_returned = record.peer == *from && is_current && !record.record.leaving;
        Some(received > known || has_returned)
    }

    /// The last record of a peer that was forgotten, and did not leave.
    pub(super) fn forgotten(&self, peer: &PeerId) -> Option<&Arc<SignedRecord>> {
        self.all.get(peer)?.forgotten()
    }

    /// The last record of a peer that has left after it signed this version of its record.
    pub(super) fn find_departure(&self, version: Missing) -> Option<&Arc<SignedRecord>> {
        let last = &self.all.get(&version.peer)?.last;
        let is_later =
            (last.record.incarnation, last.record.sequence) > (version.incarnation, version.sequence);
        (last.record.leaving && is_later).then_some(last)
    }

    /// When a peer was forgotten; `None` if it has no tombstone, or has left.
    pub(super) fn forgotten_at(&self, peer: &PeerId) -> Option<Time> {
        self.all.get(peer).filter(|tombstone| tombstone.forgotten().is_some()).map(|tombstone| tombstone.at)
    }

    /// The last records of the peers that have left at `since - margin` or later, the latest first.
    pub(super) fn list_departures(&self, since: Time, margin: Duration) -> Vec<&Arc<SignedRecord>> {
        let is_recent =
            |tombstone: &&Tombstone| tombstone.last.record.leaving && tombstone.at + margin >= since;
        let mut departed: Vec<&Tombstone> = self.all.values().filter(is_recent).collect();
        departed.sort_by_key(|tombstone| Reverse(tombstone.at));
        departed.into_iter().map(|tombstone| &tombstone.last).collect()
    }

    /// The last record of `peer`, if it is from a start with a higher incarnation.
    pub(super) fn find_later_start(&self, peer: &PeerId, incarnation: u64) -> Option<&Arc<SignedRecord>> {
        let last = &self.all.get(peer)?.last;
        (last.record.incarnation > incarnation).then_some(last)
    }

    /// The last record of each recently forgotten peer that can be dialled, and how long ago it was
    /// forgotten.
    pub(super) fn list_dialable(&self, sites: &Sites, now: Time) -> Vec<(&SignedRecord, Duration)> {
        self.all
            .values()
            .filter_map(|tombstone| Some((&**tombstone.forgotten()?, now.since(tombstone.at))))
            .filter(|(_, absence)| *absence < SEARCH_PERIOD)
            .filter(|(last, _)| sites.can_dial(last.record.location(), !last.record.addresses.is_empty()))
            .collect()
    }

    /// For each tombstone, the short id of the peer's last record, and the report that the peer is missing.
    pub(super) fn reports(&self) -> impl Iterator<Item = ([u8; 8], Missing)> {
        self.all.values().map(|tombstone| (tombstone.mark, Missing::from(&*tombstone.last)))
    }

    /// Handles a forgotten `peer` that another peer still lists. Returns the address to dial, unless `peer`
    /// cannot be dialled or was dialled a short while ago. The address comes from the verified record in the
    /// tombstone, not from the unverified one that was received.
    pub(super) fn begin_recheck(&mut self, peer: &PeerId, sites: &Sites, now: Time) -> Option<Address> {
        let tombstone = self.all.get_mut(peer).filter(|tombstone| tombstone.recheck_from <= now)?;
        let record = &tombstone.forgotten()?.record;
        let location = record.location();
        if !sites.can_dial(location, !record.addresses.is_empty()) {
            return None;
        }
        let addresses = sites.rank_addresses(location, &record.addresses);
        let address = addresses[usize::from(tombstone.rechecks) % addresses.len()].clone();
        tombstone.recheck_from =
            now + RECHECK_PAUSE_MIN * (1 << tombstone.rechecks.min(RECHECK_DOUBLINGS_MAX));
        tombstone.rechecks = tombstone.rechecks.wrapping_add(1);
        Some(address)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::record;

    fn at(seconds: u64) -> Time {
        Time::ZERO + Duration::from_secs(seconds)
    }

    fn with_addresses(name: &str, addresses: &[&str], leaving: bool) -> Arc<SignedRecord> {
        let mut signed = (*record(name, 1, 1)).clone();
        signed.record.addresses = addresses.iter().copied().map(Address::new).collect();
        signed.record.leaving = leaving;
        Arc::new(signed)
    }

    #[test]
    fn a_forgotten_peer_is_dialled_ever_less_often_and_at_each_address_in_turn() {
        let mut tombstones = Tombstones::default();
        let gone = with_addresses("a", &["a:1", "a:2"], false);
        tombstones.add(&gone, [0; 8], at(0));
        let mut recheck = |second| {
            let address = tombstones.begin_recheck(&gone.peer, &Sites::default(), at(second))?;
            Some(format!("{second} {address}"))
        };
        let dials: Vec<String> = (0..60).filter_map(&mut recheck).collect();
        assert_eq!(dials, ["0 a:1", "4 a:2", "12 a:1", "28 a:2"]);
    }

    #[test]
    fn a_peer_that_left_or_has_no_address_is_not_dialled() {
        for gone in [with_addresses("left", &["a:1"], true), with_addresses("behind NAT", &[], false)] {
            let mut tombstones = Tombstones::default();
            tombstones.add(&gone, [0; 8], at(0));
            assert_eq!(tombstones.begin_recheck(&gone.peer, &Sites::default(), at(1)), None);
            assert!(tombstones.list_dialable(&Sites::default(), at(1)).is_empty());
        }
    }

    #[test]
    fn the_search_for_a_forgotten_peer_ends_after_a_week() {
        let mut tombstones = Tombstones::default();
        tombstones.add(&with_addresses("a", &["a:1"], false), [0; 8], at(0));
        let count = |days: u64| tombstones.list_dialable(&Sites::default(), at(days * 24 * 3600)).len();
        assert_eq!([6, 7].map(count), [1, 0]);
    }

    #[test]
    fn tombstones_keep_under_their_bound() {
        let mut tombstones = Tombstones::default();
        for number in 0..TOMBSTONES_MAX + 10 {
            tombstones.add(&record(&number.to_string(), 1, 1), [0; 8], at(0));
        }
        assert_eq!(tombstones.all.len(), TOMBSTONES_MAX);
    }
}
