//! The configured bootstrap addresses, at which a starting peer finds its first peers. `Bootstrap` tells
//! `DialScheduler` which addresses are due for a dial.
//!
//! An address is dialled until a peer there is linked, and again when no known peer is at that address any
//! more. These links do not count towards those that a peer needs for spreading transactions, because
//! thousands of peers bootstrap from the same few addresses.
//!
//! A known peer may claim one of these addresses in its record. The claim postpones the dial but is not
//! trusted: colluding peers could claim every address of an honest peer and tell a newcomer only about each
//! other (an eclipse attack: Heilman et al., USENIX Security 2015). So after a start each address is dialled
//! once, or as many of them as it takes to be sure of meeting an honest peer.
//!
//! A service name resolves to many peers, and each dial picks one at random. It is therefore dialled as if it
//! were many addresses.

use std::collections::BTreeSet;
use std::time::Duration;

use rand::RngExt;
use rand::seq::SliceRandom;
use rand_chacha::ChaCha8Rng;

use super::backoff::{Retry, cut_off_wait_max};
use crate::event::DialFailure;
use crate::types::{Address, PeerId, Time};
use crate::view::BootstrapView;

/// Bootstrap addresses taken from the configuration; the rest is ignored.
const ADDRESSES_MAX: usize = 256;

/// Once this many peers have answered at bootstrap addresses, claims to the remaining addresses are trusted.
/// If 3 in 10 bootstrap peers collude, all 16 do with a probability of 0.3^16, or 4 in 10^9.
const PEERS_MET_MIN: usize = 16;
/// An address that a known peer claims is dialled within this time, but not in its first sixth, which a
/// starting network needs to link up. Guess.
const CLAIM_CHECK_DELAY_MAX: Duration = Duration::from_secs(60);
/// The wait of a peer that is cut off may grow by this much for each bootstrap address, so that many
/// addresses that time out leave room for other dials. Guess.
const CUT_OFF_WAIT_PER_ADDRESS: Duration = Duration::from_secs(2);

/// Which peer is at a bootstrap address.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
enum AddressOwner {
    #[default]
    Unknown,
    /// The peer is assumed to be at the address: its record claims the address, or it was one answer of a
    /// service name. A dial checks that from the given time on.
    Claimed(PeerId, Time),
    /// The given peer answered at the address.
    Peer(PeerId),
    /// The local peer's own address: never dialled again.
    Own,
}

#[derive(Debug, Default)]
struct BootstrapAddress {
    address: Address,
    owner: AddressOwner,
    dialling: bool,
    retry: Retry,
    /// How often a peer answered here. It is counted beyond 1 only for a service name.
    met: usize,
    /// How often the local peer reached itself here. A name may resolve to other peers as well.
    reached_self: usize,
    /// The incarnation of the remote peer that has closed its last link to this peer, in favour of another
    /// process with this peer's identity. 0 if that has not happened.
    superseded_by: u64,
    /// Error of the last dial; empty if it succeeded.
    last_error: DialFailure,
}

#[derive(Debug, Default)]
pub(crate) struct Bootstrap {
    entries: Vec<BootstrapAddress>,
}

impl Bootstrap {
    /// Replaces the list and shuffles it, so that peers do not all dial the same address first. Addresses
    /// that remain keep their state.
    pub(crate) fn replace(&mut self, mut addresses: Vec<Address>, rng: &mut ChaCha8Rng) {
        let mut old = std::mem::take(&mut self.entries);
        addresses.truncate(ADDRESSES_MAX);
        addresses.shuffle(rng);
        for address in addresses {
            if self.entries.iter().any(|entry| entry.address == address) {
                continue;
            }
            let known = old.iter().position(|entry| entry.address == address).map(|at| old.swap_remove(at));
            let new = || BootstrapAddress { address, ..BootstrapAddress::default() };
            self.entries.push(known.unwrap_or_else(new));
        }
    }

    /// Records that `peer` claims these addresses. The claim is assumed true for a while at addresses where
    /// no peer is known yet.
    pub(crate) fn claimed(&mut self, addresses: &[Address], peer: &PeerId, now: Time, rng: &mut ChaCha8Rng) {
        for entry in &mut self.entries {
            if entry.owner == AddressOwner::Unknown && addresses.contains(&entry.address) {
                entry.owner = AddressOwner::Claimed(*peer, next_claim_check(now, rng));
                // The address is not dialled for a while, so an error would outlast its cause.
                entry.last_error = DialFailure::default();
            }
        }
    }

    /// Returns at most `slots` addresses to dial now, and marks them as being dialled. `own` are the local
    /// peer's addresses. `settled` tells whether a peer needs no dial here, because it is linked, reachable
    /// at an address of its record, or banned.
    pub(crate) fn due(
        &mut self,
        now: Time,
        slots: usize,
        own: &[Address],
        settled: impl Fn(&PeerId) -> bool,
    ) -> Vec<Address> {
        let mut due = Vec::new();
        let answers = self.count_answers();
        for entry in &mut self.entries {
            if due.len() < slots && entry.next(own, answers, &settled).is_some_and(|next| next <= now) {
                entry.dialling = true;
                due.push(entry.address.clone());
            }
        }
        due
    }

    /// When the next address is to be dialled. The arguments are those of `due`.
    pub(crate) fn next(&self, own: &[Address], settled: impl Fn(&PeerId) -> bool) -> Option<Time> {
        let answers = self.count_answers();
        self.entries.iter().filter_map(|entry| entry.next(own, answers, &settled)).min()
    }

    fn count_answers(&self) -> usize {
        self.entries.iter().map(|entry| entry.met).sum()
    }

    /// Records that `peer` answered at the address.
    pub(crate) fn reached(
        &mut self,
        address: &Address,
        peer: PeerId,
        me: &PeerId,
        now: Time,
        rng: &mut ChaCha8Rng,
    ) {
        let Some(entry) = self.entry(address) else { return };
        entry.dialling = false;
        entry.last_error = DialFailure::default();
        if peer == *me {
            entry.reached_self += 1;
            if address.is_name() && entry.reached_self < PEERS_MET_MIN {
                // The name may resolve to other peers too.
                entry.retry.failed_with_short_waits(now, rng);
            } else {
                entry.owner = AddressOwner::Own;
            }
            return;
        }
        entry.retry.reset();
        let is_service = address.is_service();
        entry.met = if is_service { entry.met + 1 } else { 1 };
        entry.owner = if is_service && entry.met < PEERS_MET_MIN {
            AddressOwner::Claimed(peer, next_claim_check(now, rng))
        } else {
            AddressOwner::Peer(peer)
        };
    }

    /// Records a failed dial. Returns the number of consecutive failures.
    pub(crate) fn failed(
        &mut self,
        address: &Address,
        error: DialFailure,
        now: Time,
        rng: &mut ChaCha8Rng,
    ) -> u32 {
        self.entry(address).map_or(1, |entry| {
            entry.dialling = false;
            entry.last_error = error;
            entry.retry.failed_with_short_waits(now, rng);
            entry.retry.failures
        })
    }

    /// Shortens the backoff of an address that has not answered, because the local peer is cut off.
    pub(super) fn shorten_backoff(&mut self, address: &Address, network_size: usize, now: Time) {
        let for_addresses = CUT_OFF_WAIT_PER_ADDRESS * self.entries.len() as u32;
        if let Some(entry) = self.entry(address) {
            // 1: the wait is for a single address.
            entry.retry.shorten_backoff(cut_off_wait_max(network_size, 1).max(for_addresses), now);
        }
    }

    pub(super) fn retries_mut(&mut self) -> impl Iterator<Item = &mut Retry> {
        self.entries.iter_mut().map(|entry| &mut entry.retry)
    }

    /// Records that the peer at this address refused the link, and blocks dials until `next`. Returns the
    /// number of consecutive failures, or `None` if it is not a bootstrap address.
    pub(crate) fn refused(
        &mut self,
        address: &Address,
        error: DialFailure,
        now: Time,
        next: Time,
        rng: &mut ChaCha8Rng,
    ) -> Option<u32> {
        self.entry(address)?.owner = AddressOwner::Unknown;
        let failures = self.failed(address, error, now, rng);
        self.entry(address)?.retry.hold_until(next);
        Some(failures)
    }

    /// The link to `peer` was lost: blocks dials to its bootstrap addresses until `next`.
    pub(crate) fn lost(&mut self, peer: &PeerId, next: Time) {
        for entry in self.entries_of(*peer) {
            entry.retry.hold_until(next);
        }
    }

    /// Records that the process of `peer` with this incarnation prefers another process with the local peer's
    /// identity. Blocks dials to the addresses of `peer` until `next`.
    pub(crate) fn superseded(&mut self, peer: &PeerId, incarnation: u64, next: Time) {
        for entry in self.entries_of(*peer) {
            entry.superseded_by = incarnation;
            entry.retry.hold_until(next);
        }
    }

    /// Records a link to the process of `peer` with this incarnation.
    ///
    /// If a later process of `peer` has just closed a link in favour of a duplicate of the local peer, both
    /// identities run twice. The addresses of `peer` are then dialled again, or the four processes would form
    /// two pairs that never notice each other.
    pub(crate) fn linked(&mut self, peer: &PeerId, incarnation: u64) {
        for entry in self.entries_of(*peer) {
            if incarnation < std::mem::take(&mut entry.superseded_by) {
                entry.owner = AddressOwner::Claimed(*peer, entry.retry.next);
            }
        }
    }

    fn entries_of(&mut self, peer: PeerId) -> impl Iterator<Item = &mut BootstrapAddress> {
        self.entries.iter_mut().filter(move |entry| {
            matches!(entry.owner, AddressOwner::Claimed(owner, _) | AddressOwner::Peer(owner) if owner == peer)
        })
    }

    pub(crate) fn is_dialling(&self, address: &Address) -> bool {
        self.entries.iter().any(|entry| entry.dialling && entry.address == *address)
    }

    pub(super) fn count_dialling(&self) -> usize {
        self.entries.iter().filter(|entry| entry.dialling).count()
    }

    /// Whether every bootstrap address is this peer's own or that of one of `peers`, so that no other peer is
    /// expected.
    pub(crate) fn is_alone_except(&self, peers: &BTreeSet<PeerId>, own: &[Address]) -> bool {
        self.entries.iter().all(|entry| match &entry.owner {
            AddressOwner::Claimed(peer, _) | AddressOwner::Peer(peer) if peers.contains(peer) => true,
            _ => entry.leads_to_self() || own.contains(&entry.address),
        })
    }

    pub(crate) fn views(&self, me: &PeerId) -> Vec<BootstrapView> {
        let view = |entry: &BootstrapAddress| BootstrapView {
            address: entry.address.clone(),
            peer: match entry.owner {
                AddressOwner::Unknown if entry.leads_to_self() => Some(*me),
                AddressOwner::Unknown => None,
                AddressOwner::Claimed(peer, _) | AddressOwner::Peer(peer) => Some(peer),
                AddressOwner::Own => Some(*me),
            },
            failures: entry.retry.failures,
            last_error: entry.last_error.to_string(),
            first_error: entry.last_error.reason.clone(),
            untrusted_uri: entry.last_error.untrusted_uri.clone(),
            is_web_server: entry.last_error.is_web_server,
            refusal: entry.last_error.refusal,
        };
        self.entries.iter().map(view).collect()
    }

    fn entry(&mut self, address: &Address) -> Option<&mut BootstrapAddress> {
        self.entries.iter_mut().find(|entry| entry.address == *address)
    }
}

/// A random time for the dial that checks who is at a claimed address.
fn next_claim_check(now: Time, rng: &mut ChaCha8Rng) -> Time {
    let most = CLAIM_CHECK_DELAY_MAX.as_micros() as u64;
    now + Duration::from_micros(rng.random_range(most / 6..=most))
}

impl BootstrapAddress {
    /// Whether the address has led only to the local peer.
    fn leads_to_self(&self) -> bool {
        self.owner == AddressOwner::Own || self.owner == AddressOwner::Unknown && self.reached_self > 0
    }

    /// When to dial the address next, if at all. `answers` counts the answers at all bootstrap addresses.
    fn next(&self, own: &[Address], answers: usize, settled: impl Fn(&PeerId) -> bool) -> Option<Time> {
        if self.dialling || own.contains(&self.address) {
            return None;
        }
        match &self.owner {
            AddressOwner::Claimed(peer, check_at) if settled(peer) => {
                (answers < PEERS_MET_MIN).then(|| self.retry.next.max(*check_at))
            }
            AddressOwner::Peer(peer) if settled(peer) => None,
            AddressOwner::Own => None,
            _ => Some(self.retry.next),
        }
    }
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng;

    use super::*;

    #[test]
    fn an_error_ends_when_the_peer_of_that_address_becomes_known() {
        let mut bootstrap = Bootstrap::default();
        let mut rng = ChaCha8Rng::seed_from_u64(1);
        let addresses = [Address::new("10.0.0.1:1")];
        bootstrap.replace(addresses.to_vec(), &mut rng);
        bootstrap.failed(&addresses[0], "it refuses this peer's certificate".into(), Time::ZERO, &mut rng);
        bootstrap.claimed(&addresses, &PeerId::of_uri("other"), Time::ZERO, &mut rng);
        assert_eq!(bootstrap.views(&PeerId::of_uri("me"))[0].last_error, "");
    }

    #[test]
    fn an_address_is_dialled_until_a_peer_there_is_linked() {
        let mut rng = ChaCha8Rng::seed_from_u64(1);
        let me = PeerId::of_uri("me");
        let other = PeerId::of_uri("other");
        let mut bootstrap = Bootstrap::default();
        let addresses = ["10.0.0.1:1", "10.0.0.2:1", "10.0.0.3:1", "mine:1"].map(Address::new);
        bootstrap.replace(addresses.to_vec(), &mut rng);
        let own = [Address::new("mine:1")];
        let mut now = Time::ZERO;
        assert_eq!(sorted(bootstrap.due(now, 9, &own, |_| false)), addresses[..3]);
        assert!(bootstrap.due(now, 9, &own, |_| false).is_empty(), "they are being dialled");
        bootstrap.reached(&addresses[0], other, &me, now, &mut rng);
        bootstrap.failed(&addresses[1], "refused".into(), now, &mut rng);
        bootstrap.reached(&addresses[2], me, &me, now, &mut rng);
        let mut views = bootstrap.views(&me);
        views.sort_by_key(|view| addresses.iter().position(|address| *address == view.address));
        let shown = |at: usize| (views[at].peer, views[at].failures, views[at].last_error.as_str());
        assert_eq!(
            (shown(0), shown(1), shown(2)),
            ((Some(other), 0, ""), (None, 1, "refused"), (Some(me), 0, ""))
        );
        now = bootstrap.next(&own, |_| true).expect("b is tried again");
        assert_eq!(bootstrap.due(now, 9, &own, |peer| *peer == other), addresses[1..2]);
        bootstrap.failed(&addresses[1], "refused".into(), now, &mut rng);
        assert_eq!(bootstrap.due(now, 9, &own, |_| false), addresses[..1], "its peer is linked no longer");
    }

    #[test]
    fn the_wait_when_cut_off_stays_long_in_a_large_network_and_with_many_addresses() {
        for (peers, addresses, seconds) in [(1, 1, 2..=4), (10_000, 1, 15..=30), (1, 16, 15..=30)] {
            let mut bootstrap = Bootstrap::default();
            let mut rng = ChaCha8Rng::seed_from_u64(1);
            let all: Vec<_> = (0..addresses).map(|number| Address::new(format!("{number}:1"))).collect();
            bootstrap.replace(all.clone(), &mut rng);
            for _ in 0..30 {
                bootstrap.failed(&all[0], "refused".into(), Time::ZERO, &mut rng);
            }
            bootstrap.shorten_backoff(&all[0], peers, Time::ZERO);
            let wait = bootstrap.next(&all[1..], |_| false).expect("it is tried again").since(Time::ZERO);
            assert!(seconds.contains(&wait.as_secs()), "{peers} peers, {addresses} addresses: {wait:?}");
        }
    }

    #[test]
    fn peers_begin_with_different_addresses() {
        let addresses = ["a:1", "b:1", "c:1"].map(Address::new);
        let first = |entry| {
            let mut bootstrap = Bootstrap::default();
            bootstrap.replace(addresses.to_vec(), &mut ChaCha8Rng::seed_from_u64(entry));
            bootstrap.due(Time::ZERO, 1, &[], |_| false)
        };
        let firsts: BTreeSet<_> = (0..30).flat_map(first).collect();
        assert_eq!(firsts.len(), 3);
    }

    #[test]
    fn a_claim_to_an_address_postpones_its_dial_but_is_not_trusted() {
        let mut rng = ChaCha8Rng::seed_from_u64(1);
        let addresses: Vec<Address> = (0..40).map(|number| Address::new(format!("{number}:1"))).collect();
        let me = PeerId::of_uri("me");
        let liar = PeerId::of_uri("liar");
        let mut bootstrap = Bootstrap::default();
        bootstrap.replace(addresses.clone(), &mut rng);
        bootstrap.claimed(&addresses, &liar, Time::ZERO, &mut rng);
        assert_eq!(bootstrap.due(Time::ZERO, 99, &[], |peer| *peer == liar), []);
        let next = bootstrap.next(&[], |_| true).expect("they are visited");
        assert!(next >= Time::ZERO + CLAIM_CHECK_DELAY_MAX / 6);
        let mut visited = 0;
        for second in 1..=60 {
            let now = Time::ZERO + Duration::from_secs(second);
            for address in bootstrap.due(now, 1, &[], |_| true) {
                bootstrap.reached(&address, PeerId::of_uri(address.as_str()), &me, now, &mut rng);
                visited += 1;
            }
        }
        assert_eq!(visited, PEERS_MET_MIN);
        let later = Time::ZERO + CLAIM_CHECK_DELAY_MAX;
        assert_eq!(bootstrap.due(later, 99, &[], |_| false).len(), 40, "without a link all are ways in");
    }

    #[test]
    fn a_service_name_leads_to_many_peers_including_the_local_one() {
        let mut rng = ChaCha8Rng::seed_from_u64(1);
        let me = PeerId::of_uri("me");
        let service = Address::new("_sorcha._tcp.example.org");
        let mut bootstrap = Bootstrap::default();
        bootstrap.replace(vec![service.clone()], &mut rng);
        let mut visits = Vec::new();
        let mut now = Time::ZERO;
        while let Some(next) = bootstrap.next(&[], |_| true).filter(|_| visits.len() < 99) {
            now = next.max(now);
            assert_eq!(bootstrap.due(now, 9, &[], |_| true).len(), 1);
            let peer = if visits.len() < 3 { me } else { PeerId::of_uri(&visits.len().to_string()) };
            bootstrap.reached(&service, peer, &me, now, &mut rng);
            assert_eq!(bootstrap.is_alone_except(&BTreeSet::new(), &[]), visits.len() < 3);
            visits.push(now.since(Time::ZERO).as_secs());
        }
        assert_eq!(visits.len(), 3 + PEERS_MET_MIN);
        assert!(visits[3] <= 2, "a peer that reaches itself soon dials again: {visits:?}");
    }

    fn sorted(mut addresses: Vec<Address>) -> Vec<Address> {
        addresses.sort();
        addresses
    }
}
