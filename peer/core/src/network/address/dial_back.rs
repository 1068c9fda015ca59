//! Decides which addresses this peer advertises. Other peers try to dial each candidate address (a
//! *dial-back*) and report which ones worked, as in libp2p's AutoNAT.
//!
//! Only these reports count. A STUN answer says nothing about TCP, and a network interface says nothing about
//! the router or firewall in front of it. A false report costs other peers just one dial, which fails when
//! they check the certificate at that address.

use core::net::{IpAddr, SocketAddr};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use super::scope::AddressScope;
use crate::types::{PeerId, Time};

/// How long a result counts. Guess: several times the interval at which results are renewed.
const RESULT_AGE_MAX: Duration = Duration::from_secs(3600);
/// Results kept; beyond it the oldest is dropped.
const RESULTS_MAX: usize = 64;
/// Peers asked in quick succession after a change, before the ordinary interval begins. Guess: one may be
/// wrong, two may disagree.
const QUICK_REQUESTS: usize = 3;
/// Pause between the first `QUICK_REQUESTS` requests.
const QUICK_INTERVAL: Duration = Duration::from_secs(2);
/// The least pause between a request and one that an event has caused. Guess.
const RECHECK_PAUSE: Duration = Duration::from_secs(15);
/// Addresses advertised at most: a record has room for eight, and a remote peer tries one after the other.
const ADVERTISED_MAX: usize = 4;

/// What one remote peer reports about one address of this peer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DialBackResult {
    pub peer: PeerId,
    /// Its SPIFFE URI, for display.
    pub uri: String,
    /// The address that it dialled, or from which it sees this peer connect.
    pub address: SocketAddr,
    /// Whether the dial succeeded; the error is a human-readable message.
    pub outcome: Result<(), String>,
}

/// Whether other peers can dial this one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reachability {
    /// No peer has tried yet.
    Unknown,
    /// At least one address works.
    Reachable,
    /// Every attempt failed, because of a NAT or a firewall. The peer takes part through the links that it
    /// dials itself.
    Unreachable,
}

impl Reachability {
    /// All values.
    pub const ALL: [Self; 3] = [Self::Unknown, Self::Reachable, Self::Unreachable];

    /// Name in status, metrics and logs.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Unknown => "unknown",
            Self::Reachable => "reachable",
            Self::Unreachable => "unreachable",
        }
    }
}

/// The dial-back results of one address.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AddressView {
    pub address: SocketAddr,
    /// Other peers are told to dial it.
    pub is_advertised: bool,
    /// Peers that connected to it, the latest first.
    pub came_through: Vec<String>,
    /// How many peers failed to connect to it.
    pub failed: u32,
    /// The latest error; empty if there is none.
    pub last_error: String,
    /// Time since the latest result.
    pub age: Duration,
}

/// How many peers have connected to one address, and how many have failed to.
#[derive(Debug, Default)]
struct DialCounts {
    connected: usize,
    failed: usize,
}

#[derive(Debug)]
struct DatedResult {
    result: DialBackResult,
    at: Time,
}

/// Collects dial-back results, and chooses the addresses to advertise.
#[derive(Debug, Default)]
pub struct DialBackResults {
    /// The latest result of each peer, so that a peer that lies adds one address at most.
    results: BTreeMap<PeerId, DatedResult>,
    /// Addresses of this machine.
    interfaces: Vec<IpAddr>,
    /// Peers asked since the last change.
    requests: usize,
    last_request: Time,
    next_request: Time,
}

impl DialBackResults {
    /// Sets the addresses of this machine. Returns whether they have changed; earlier results are then
    /// dropped.
    pub fn set_interfaces(&mut self, mut addresses: Vec<IpAddr>, now: Time) -> bool {
        addresses.sort_unstable();
        addresses.dedup();
        let has_changed = self.interfaces != addresses;
        if has_changed {
            self.interfaces = addresses;
            self.restart(now);
        }
        has_changed
    }

    /// Drops all results, because the path between this peer and others has changed.
    pub fn restart(&mut self, now: Time) {
        self.results.clear();
        self.requests = 0;
        self.next_request = now;
    }

    /// Brings the next request forward, because the public address or the router's settings may have changed.
    pub fn recheck(&mut self, now: Time) {
        self.next_request = self.next_request.min(now.max(self.last_request + RECHECK_PAUSE));
    }

    /// When to ask the next peer.
    pub fn next_request(&self) -> Time {
        self.next_request
    }

    /// Records that a peer was asked. `interval` is the pause once enough have answered.
    pub fn note_request(&mut self, now: Time, interval: Duration) {
        self.requests += 1;
        self.last_request = now;
        self.next_request = now + if self.requests < QUICK_REQUESTS { QUICK_INTERVAL } else { interval };
    }

    /// Records the answer to a request. If the peer's last result was different, further peers are asked
    /// soon. If it sees another public IP address than before, all results for the earlier one are dropped.
    pub fn add_answer(&mut self, result: DialBackResult, now: Time) {
        if let Some(earlier) = self.results.get(&result.peer).map(|received| received.result.clone()) {
            let addresses = [earlier.address, result.address];
            let has_moved = earlier.address.ip() != result.address.ip()
                && earlier.address.is_ipv4() == result.address.is_ipv4()
                && addresses
                    .iter()
                    .all(|address| AddressScope::of(address.ip()) == Some(AddressScope::Global));
            if has_moved {
                self.results.retain(|_, received| received.result.address.ip() != earlier.address.ip());
            }
            if has_moved || earlier.outcome.is_ok() != result.outcome.is_ok() {
                self.requests = 0;
            }
        }
        self.add(result, now);
    }

    /// Records one peer's result, which replaces that peer's earlier one.
    pub fn add(&mut self, result: DialBackResult, now: Time) {
        let ip = result.address.ip();
        // A link-local address is useless without its interface. Loopback serves several peers on one
        // machine.
        if AddressScope::of(ip).is_none() && !ip.is_loopback() {
            return;
        }
        self.results.retain(|_, received| now.since(received.at) < RESULT_AGE_MAX);
        if self.results.len() >= RESULTS_MAX && !self.results.contains_key(&result.peer) {
            let oldest = self.results.iter().min_by_key(|(_, received)| received.at).map(|(peer, _)| *peer);
            oldest.and_then(|oldest| self.results.remove(&oldest));
        }
        self.results.insert(result.peer, DatedResult { result, at: now });
    }

    /// The addresses to advertise: global ones first, then those that most peers connected to. An address
    /// counts if at least as many peers connected to it as failed to.
    ///
    /// A private address is advertised beside a global one, for neighbours whose router does not route back
    /// into the LAN. Behind a NAT it is not advertised alone: outside peers would dial another machine.
    pub fn advertised(&self) -> Vec<SocketAddr> {
        let mut usable: Vec<(bool, Reverse<usize>, SocketAddr)> = self
            .count_by_address()
            .into_iter()
            .filter(|(_, counts)| counts.connected > 0 && counts.connected >= counts.failed)
            .map(|(address, counts)| {
                let is_private = AddressScope::of(address.ip()) != Some(AddressScope::Global);
                (is_private, Reverse(counts.connected), address)
            })
            .collect();
        usable.sort_unstable();
        let connected = self.results.values().filter(|received| received.result.outcome.is_ok()).count();
        let have_most_failed = connected * 2 < self.results.len();
        let has_only_private = usable.first().is_some_and(|(is_private, ..)| *is_private);
        if have_most_failed || has_only_private && self.is_behind_nat() {
            usable.clear();
        }
        usable.into_iter().take(ADVERTISED_MAX).map(|(_, _, address)| address).collect()
    }

    /// Whether other peers can dial this one at all.
    pub fn reachability(&self) -> Reachability {
        match (self.results.is_empty(), self.advertised().is_empty()) {
            (true, _) => Reachability::Unknown,
            (_, false) => Reachability::Reachable,
            (_, true) => Reachability::Unreachable,
        }
    }

    /// The results by address, for display.
    pub fn views(&self, now: Time) -> Vec<AddressView> {
        let advertised = self.advertised();
        let view = |address: SocketAddr| {
            let mut results: Vec<&DatedResult> =
                self.results.values().filter(|received| received.result.address == address).collect();
            results.sort_by_key(|received| Reverse(received.at));
            let errors = results.iter().filter_map(|received| received.result.outcome.as_ref().err());
            let connected = results.iter().filter(|received| received.result.outcome.is_ok());
            AddressView {
                address,
                is_advertised: advertised.contains(&address),
                failed: errors.clone().count() as u32,
                last_error: errors.clone().next().cloned().unwrap_or_default(),
                came_through: connected.map(|received| received.result.uri.clone()).collect(),
                age: results.first().map_or(Duration::ZERO, |received| now.since(received.at)),
            }
        };
        self.count_by_address().into_keys().map(view).collect()
    }

    fn count_by_address(&self) -> BTreeMap<SocketAddr, DialCounts> {
        let mut counts: BTreeMap<SocketAddr, DialCounts> = BTreeMap::new();
        for DialBackResult { address, outcome, .. } in self.results.values().map(|received| &received.result)
        {
            let of_address = counts.entry(*address).or_default();
            if outcome.is_ok() {
                of_address.connected += 1;
            } else {
                of_address.failed += 1;
            }
        }
        counts
    }

    /// At least half of the peers see this one at addresses that its machine does not have.
    fn is_behind_nat(&self) -> bool {
        let is_own = |ip: IpAddr| ip.is_loopback() || self.interfaces.contains(&ip.to_canonical());
        let translated =
            self.results.values().filter(|received| !is_own(received.result.address.ip())).count();
        translated * 2 >= self.results.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OWN: &str = "192.168.1.5:7450";
    const ROUTER: &str = "203.0.113.9:7450";

    fn at(s: u64) -> Time {
        Time::from_micros(s * 1_000_000)
    }

    fn behind(words: &[(&str, &str, bool)]) -> DialBackResults {
        let mut dial_backs = DialBackResults::default();
        assert!(dial_backs.set_interfaces(vec!["192.168.1.5".parse().expect("an address")], at(0)));
        for (peer, address, through) in words {
            let outcome = if *through { Ok(()) } else { Err("timed out".to_owned()) };
            let address = address.parse().expect("an address");
            let result =
                DialBackResult { peer: PeerId::of_uri(peer), uri: (*peer).to_owned(), address, outcome };
            dial_backs.add(result, at(1));
        }
        dial_backs
    }

    #[test]
    fn an_address_is_advertised_once_a_peer_has_connected_to_it() {
        let table: [(&[_], &[&str], Reachability); 12] = [
            (&[], &[], Reachability::Unknown),
            (&[("a", ROUTER, false)], &[], Reachability::Unreachable),
            (&[("a", ROUTER, true)], &[ROUTER], Reachability::Reachable),
            (&[("a", ROUTER, true), ("b", ROUTER, false)], &[ROUTER], Reachability::Reachable),
            (
                &[("a", ROUTER, true), ("b", ROUTER, false), ("c", ROUTER, false)],
                &[],
                Reachability::Unreachable,
            ),
            // Only neighbours.
            (&[("a", OWN, true), ("b", OWN, true)], &[OWN], Reachability::Reachable),
            // A neighbour connects; all others see the router, which forwards nothing.
            (&[("a", OWN, true), ("b", ROUTER, false), ("c", ROUTER, false)], &[], Reachability::Unreachable),
            // The till next door has taken this address for the office's.
            (&[("till", OWN, true), ("office", ROUTER, false)], &[], Reachability::Unreachable),
            // One peer lies.
            (
                &[("a", ROUTER, false), ("b", ROUTER, false), ("c", "1.1.1.1:1", true)],
                &[],
                Reachability::Unreachable,
            ),
            // The router forwards: neighbours may still need the address of their own network.
            (&[("a", OWN, true), ("b", ROUTER, true)], &[ROUTER, OWN], Reachability::Reachable),
            (&[("a", "[fe80::1]:7450", true)], &[], Reachability::Unknown),
            (&[("a", "127.0.0.1:7450", true)], &["127.0.0.1:7450"], Reachability::Reachable),
        ];
        for (words, advertised, reach) in table {
            let dial_backs = behind(words);
            let found: Vec<String> = dial_backs.advertised().iter().map(ToString::to_string).collect();
            assert_eq!(
                (found, dial_backs.reachability()),
                (advertised.iter().map(ToString::to_string).collect(), reach),
                "{words:?}"
            );
        }
    }

    #[test]
    fn a_peer_that_lies_adds_one_address() {
        let lies = [("liar", "1.1.1.1:1", true), ("liar", "1.1.1.2:1", true), ("liar", "1.1.1.3:1", true)];
        let advertised = behind(&[&[("a", OWN, true), ("b", OWN, true)], &lies[..]].concat()).advertised();
        let advertised: Vec<String> = advertised.iter().map(ToString::to_string).collect();
        assert_eq!(advertised, ["1.1.1.3:1", OWN]);
    }

    #[test]
    fn a_machine_that_moves_asks_again() {
        let mut dial_backs = behind(&[("a", OWN, true)]);
        dial_backs.note_request(at(1), Duration::from_secs(900));
        assert_eq!(dial_backs.next_request(), at(3));
        dial_backs.note_request(at(3), Duration::from_secs(900));
        dial_backs.note_request(at(5), Duration::from_secs(900));
        assert_eq!(dial_backs.next_request(), at(905));
        assert!(!dial_backs.set_interfaces(vec!["192.168.1.5".parse().expect("an address")], at(6)));
        assert_eq!(dial_backs.reachability(), Reachability::Reachable);
        assert!(dial_backs.set_interfaces(vec!["10.0.0.7".parse().expect("an address")], at(7)));
        assert_eq!((dial_backs.reachability(), dial_backs.next_request()), (Reachability::Unknown, at(7)));
    }

    #[test]
    fn a_new_public_address_replaces_the_old_one_with_the_first_answer() {
        let mut dial_backs = behind(&[("a", ROUTER, true), ("b", ROUTER, true), ("c", ROUTER, true)]);
        for second in [1, 3, 5] {
            dial_backs.note_request(at(second), Duration::from_secs(900));
        }
        dial_backs.recheck(at(6));
        assert_eq!(dial_backs.next_request(), at(5) + RECHECK_PAUSE);
        let address = "203.0.113.77:7450".parse().expect("an address");
        let answer =
            DialBackResult { peer: PeerId::of_uri("a"), uri: "a".to_owned(), address, outcome: Ok(()) };
        dial_backs.add_answer(answer, at(20));
        dial_backs.note_request(at(20), Duration::from_secs(900));
        assert_eq!((dial_backs.advertised(), dial_backs.next_request()), (vec![address], at(22)));
    }

    #[test]
    fn old_results_and_those_beyond_the_limit_are_dropped() {
        let mut dial_backs = behind(&[("a", ROUTER, true)]);
        let result = |peer: &str| DialBackResult {
            peer: PeerId::of_uri(peer),
            uri: peer.to_owned(),
            address: OWN.parse().expect("an address"),
            outcome: Ok(()),
        };
        for number in 0..100 {
            dial_backs.add(result(&number.to_string()), at(2));
        }
        assert_eq!(dial_backs.results.len(), RESULTS_MAX);
        assert!(dial_backs.views(at(9)).iter().all(|view| view.address.to_string() == OWN));
        dial_backs.add(result("late"), at(2) + RESULT_AGE_MAX);
        assert_eq!(dial_backs.views(at(4000))[0].came_through, ["late"]);
    }
}
