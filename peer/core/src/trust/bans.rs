//! The table of active bans. A ban has a subject (a peer or an IP network) and an authority (evidence of
//! misbehaviour, a user, or the configuration).

use core::net::SocketAddr;
use std::collections::{BTreeMap, BTreeSet};

use crate::network::ban::{Ban, BannedBy, Subject};
use crate::types::bounds::BANS_MAX;
use crate::types::{Address, PeerId, WallTime};
use crate::view::Size;

/// At most one ban for each subject and authority.
#[derive(Debug, Default)]
pub(crate) struct Bans {
    bans: BTreeMap<(Subject, BannedBy), Ban>,
    /// How many of the bans are of IP networks. Without any, `of_address` skips its scan.
    networks: usize,
}

impl Bans {
    pub(crate) fn size(&self) -> Size {
        Size { name: "bans", len: self.bans.len(), max: BANS_MAX }
    }

    pub(crate) fn len(&self) -> usize {
        self.bans.len()
    }

    pub(crate) fn all(&self) -> Vec<Ban> {
        self.bans.values().cloned().collect()
    }

    pub(crate) fn peers(&self) -> BTreeSet<PeerId> {
        let peer = |(subject, _): &(Subject, BannedBy)| match subject {
            Subject::Peer(peer) => Some(*peer),
            Subject::Network(_) => None,
        };
        self.bans.keys().filter_map(peer).collect()
    }

    /// Returns the ban of this peer that lasts longest.
    pub(crate) fn of(&self, peer: &PeerId) -> Option<&Ban> {
        let subject = Subject::Peer(*peer);
        // The range covers every authority.
        let own = self.bans.range((subject, BannedBy::Evidence)..=(subject, BannedBy::Configuration));
        own.map(|(_, ban)| ban).max_by_key(|ban| ban.until.map_or(u64::MAX, WallTime::as_unix_ms))
    }

    /// Returns a ban of a network that contains this address. Host names never match.
    pub(crate) fn of_address(&self, address: &Address) -> Option<&Ban> {
        if self.networks == 0 {
            return None;
        }
        let address = address.as_str().parse::<SocketAddr>().ok()?.ip();
        self.bans
            .values()
            .find(|ban| matches!(&ban.subject, Subject::Network(network) if network.contains(address)))
    }

    /// Adds a ban, replacing one with the same subject and authority. If the table is full, evicts the
    /// evidence ban that ends first; if there is none, returns `false`.
    pub(crate) fn add(&mut self, ban: Ban) -> bool {
        let key = (ban.subject, ban.by);
        if self.bans.len() >= BANS_MAX && !self.bans.contains_key(&key) {
            let by_evidence = self.bans.iter().filter(|((_, by), _)| *by == BannedBy::Evidence);
            let Some(first) = by_evidence.min_by_key(|(_, ban)| ban.until).map(|(key, _)| *key) else {
                return false;
            };
            self.remove(&first);
        }
        self.remove(&key);
        self.networks += usize::from(matches!(ban.subject, Subject::Network(_)));
        self.bans.insert(key, ban);
        true
    }

    /// Lifts all bans of a subject except a configured one. Returns the lifted bans.
    pub(crate) fn lift(&mut self, subject: Subject) -> Vec<Ban> {
        [BannedBy::Evidence, BannedBy::Person].iter().filter_map(|by| self.remove(&(subject, *by))).collect()
    }

    /// Replaces the configured bans. Returns the added and the removed ones.
    pub(crate) fn configure(&mut self, bans: Vec<Ban>) -> (Vec<Ban>, Vec<Ban>) {
        let configured = self.bans.iter().filter(|((_, by), _)| *by == BannedBy::Configuration);
        let dropped_keys: Vec<_> = configured
            .filter(|((subject, _), _)| !bans.iter().any(|ban| ban.subject == *subject))
            .map(|(key, _)| *key)
            .collect();
        let removed = dropped_keys.iter().filter_map(|key| self.remove(key)).collect();
        let mut added = Vec::new();
        for ban in bans {
            let is_known = self.bans.contains_key(&(ban.subject, BannedBy::Configuration));
            if !is_known && self.add(ban.clone()) {
                added.push(ban);
            }
        }
        (added, removed)
    }

    /// Removes and returns the expired bans. The look-ups above do not check `until`, so a ban stays in force
    /// until this call removes it.
    pub(crate) fn ended(&mut self, now: WallTime) -> Vec<Ban> {
        let over = |ban: &Ban| ban.until.is_some_and(|until| until <= now);
        let ended: Vec<_> = self.bans.iter().filter(|(_, ban)| over(ban)).map(|(key, _)| *key).collect();
        ended.iter().filter_map(|key| self.remove(key)).collect()
    }

    pub(crate) fn next_end(&self) -> Option<WallTime> {
        self.bans.values().filter_map(|ban| ban.until).min()
    }

    fn remove(&mut self, key: &(Subject, BannedBy)) -> Option<Ban> {
        let ban = self.bans.remove(key)?;
        self.networks -= usize::from(matches!(ban.subject, Subject::Network(_)));
        Some(ban)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ban(subject: Subject, by: BannedBy, until: Option<u64>) -> Ban {
        let until = until.map(WallTime::from_unix_ms);
        Ban { subject, name: String::new(), by, reason: String::new(), since: WallTime::default(), until }
    }

    fn peer(number: usize) -> Subject {
        Subject::Peer(PeerId::of_uri(&number.to_string()))
    }

    #[test]
    fn only_the_configuration_lifts_a_configured_ban() {
        let mut bans = Bans::default();
        let network = Subject::Network("10.0.0.0/8".parse().expect("a network"));
        let configured = || vec![ban(network, BannedBy::Configuration, None)];
        assert_eq!(bans.configure(configured()).0.len(), 1);
        assert_eq!(bans.configure(configured()), (vec![], vec![]), "again");
        bans.add(ban(network, BannedBy::Person, None));
        assert_eq!(bans.lift(network).len(), 1);
        let inside = Address::new("10.1.2.3:7450");
        assert!(bans.of_address(&inside).is_some());
        assert_eq!(bans.configure(vec![]).1.len(), 1);
        assert!(bans.of_address(&inside).is_none() && bans.networks == 0);
    }

    #[test]
    fn bans_end_and_the_longest_counts() {
        let mut bans = Bans::default();
        let id = PeerId::of_uri("1");
        bans.add(ban(peer(1), BannedBy::Evidence, Some(10)));
        bans.add(ban(peer(1), BannedBy::Person, Some(20)));
        assert_eq!(bans.of(&id).and_then(|ban| ban.until), Some(WallTime::from_unix_ms(20)));
        assert_eq!(bans.next_end(), Some(WallTime::from_unix_ms(10)));
        assert_eq!(bans.ended(WallTime::from_unix_ms(10)).len(), 1);
        assert!(bans.of(&id).is_some());
        assert_eq!(bans.ended(WallTime::from_unix_ms(20)).len(), 1);
        assert!(bans.of(&id).is_none() && bans.next_end().is_none());
    }

    #[test]
    fn a_full_table_evicts_bans_by_evidence() {
        let mut bans = Bans::default();
        for number in 0..BANS_MAX - 1 {
            assert!(bans.add(ban(peer(number), BannedBy::Person, None)));
        }
        assert!(bans.add(ban(peer(BANS_MAX), BannedBy::Evidence, Some(5))));
        assert!(bans.add(ban(peer(BANS_MAX + 1), BannedBy::Person, None)));
        assert!(!bans.add(ban(peer(BANS_MAX + 2), BannedBy::Person, None)));
        assert_eq!(bans.bans.len(), BANS_MAX);
    }
}
