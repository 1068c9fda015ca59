//! Derives the external address and the kind of NAT from the answers of STUN servers by majority; each server
//! has one vote.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};

use serde::Serialize;

use super::nat_behaviour::NatBehaviour;

/// The answer at one address of a server.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Observation {
    /// Index of the server among those that were given.
    pub(super) server: usize,
    pub(super) server_address: SocketAddr,
    /// The local address of the request.
    pub(super) local: SocketAddr,
    /// The address that the server saw.
    pub(super) mapped: SocketAddr,
    pub(super) mapping: Option<NatBehaviour>,
    pub(super) filtering: Option<NatBehaviour>,
}

/// The NAT or firewall in front of this machine, as far as UDP shows (RFC 4787, RFC 5780); the least
/// restrictive first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum NatKind {
    /// No NAT, and no firewall found.
    Open,
    /// No NAT, but a firewall that lets only answers in.
    Firewalled,
    /// A NAT that shows all hosts the same port of a socket.
    EndpointIndependent,
    /// A NAT that shows each host another port.
    AddressDependent,
    /// A NAT that shows each port of each host another port.
    AddressAndPortDependent,
    /// A NAT of unknown kind: only one server without a second address answered.
    Translated,
    /// No answer, or contradictory ones.
    Unknown,
}

impl NatKind {
    /// Its name in JSON output.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Open => "open",
            Self::Firewalled => "firewalled",
            Self::EndpointIndependent => NatBehaviour::EndpointIndependent.as_str(),
            Self::AddressDependent => NatBehaviour::AddressDependent.as_str(),
            Self::AddressAndPortDependent => NatBehaviour::AddressAndPortDependent.as_str(),
            Self::Translated => "translated",
            Self::Unknown => "unknown",
        }
    }
}

/// The NAT in front of this machine over IPv4, or over IPv6.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct NatInfo {
    /// The address that remote hosts see.
    pub address: IpAddr,
    /// The local address on the way there.
    pub local: IpAddr,
    /// What the visible port of a socket depends on.
    pub mapping: Option<NatBehaviour>,
    /// What the filtering of incoming packets depends on.
    pub filtering: Option<NatBehaviour>,
    /// The summary of `mapping` and `filtering`.
    pub kind: NatKind,
}

/// The majority's result from the observations of one address family; `None` without a majority.
pub(super) fn nat_info(observations: &[Observation]) -> Option<NatInfo> {
    let address = most_frequent(one_per_server(observations).map(|it| it.mapped.ip()))?;
    let majority: Vec<Observation> =
        observations.iter().filter(|it| it.mapped.ip() == address).copied().collect();
    let local = majority.first()?.local.ip();
    let untranslated = one_per_server(&majority).filter(|it| it.mapped == it.local).count();
    let is_translated = untranslated * 2 <= one_per_server(&majority).count();
    // The least strict result counts: an answer may be missing for other reasons, but one that arrived proves
    // that the filter let it in.
    let filtering = majority.iter().filter_map(|it| it.filtering).min();
    let mapping = if is_translated { mapping(&majority) } else { Some(NatBehaviour::EndpointIndependent) };
    let kind = match (is_translated, mapping, filtering) {
        (false, _, None | Some(NatBehaviour::EndpointIndependent)) => NatKind::Open,
        (false, ..) => NatKind::Firewalled,
        (true, Some(NatBehaviour::EndpointIndependent), _) => NatKind::EndpointIndependent,
        (true, Some(NatBehaviour::AddressDependent), _) => NatKind::AddressDependent,
        (true, Some(NatBehaviour::AddressAndPortDependent), _) => NatKind::AddressAndPortDependent,
        (true, None, _) => NatKind::Translated,
    };
    Some(NatInfo { address, local, mapping, filtering, kind })
}

/// The mapping behaviour, as tested with servers that have two addresses; otherwise from comparing what
/// several servers saw of one socket.
fn mapping(majority: &[Observation]) -> Option<NatBehaviour> {
    let mut tested: Vec<NatBehaviour> = one_per_server(majority).filter_map(|it| it.mapping).collect();
    if !tested.is_empty() {
        // The median; of two the stricter one.
        tested.sort_unstable();
        return tested.get(tested.len() / 2).copied();
    }
    let hosts: BTreeSet<IpAddr> = majority.iter().map(|it| it.server_address.ip()).collect();
    if hosts.len() < 2 {
        return None;
    }
    let mapped = most_frequent(one_per_server(majority).map(|it| it.mapped));
    let agreeing = majority.iter().filter(|it| Some(it.mapped) == mapped).count();
    // Only a second port of a server could show whether a mapping that depends on the address depends on the
    // port too.
    Some(if agreeing >= 2 {
        NatBehaviour::EndpointIndependent
    } else {
        NatBehaviour::AddressAndPortDependent
    })
}

/// The first observation of each server: a name has one vote whatever the number of its addresses, and so has
/// an address whatever the number of its names.
fn one_per_server(observations: &[Observation]) -> impl Iterator<Item = &Observation> {
    let mut servers = BTreeSet::new();
    let mut hosts = BTreeSet::new();
    observations.iter().filter(move |it| {
        let is_new_server = servers.insert(it.server);
        let is_new_host = hosts.insert(it.server_address.ip());
        is_new_server && is_new_host
    })
}

/// `None` if there is a tie.
fn most_frequent<T: Ord>(values: impl Iterator<Item = T>) -> Option<T> {
    let mut counts: BTreeMap<T, usize> = BTreeMap::new();
    for value in values {
        *counts.entry(value).or_default() += 1;
    }
    let largest = *counts.values().max()?;
    let mut winners = counts.into_iter().filter(|(_, count)| *count == largest);
    winners.next().filter(|_| winners.next().is_none()).map(|(value, _)| value)
}

#[cfg(test)]
mod tests {
    use super::NatBehaviour::{AddressAndPortDependent, AddressDependent, EndpointIndependent};
    use super::*;

    const HERE: &str = "192.168.1.2:5000";

    /// Index of the server, its address, the address that it saw.
    fn observation(server: usize, server_address: &str, mapped: &str) -> Observation {
        let [server_address, local, mapped] =
            [server_address, HERE, mapped].map(|address| address.parse().unwrap());
        Observation { server, server_address, local, mapped, mapping: None, filtering: None }
    }

    fn kind(observation: &[Observation]) -> NatKind {
        nat_info(observation).map_or(NatKind::Unknown, |info| info.kind)
    }

    #[test]
    fn a_server_with_a_wrong_answer_is_outvoted() {
        let found = nat_info(&[
            observation(0, "192.0.2.1:3478", "203.0.113.66:1"),
            observation(1, "192.0.2.2:3478", "198.51.100.1:5000"),
            observation(2, "192.0.2.3:3478", "198.51.100.1:5000"),
        ]);
        let found = found.unwrap();
        assert_eq!(found.address, IpAddr::from([198, 51, 100, 1]));
        assert_eq!(found.kind, NatKind::EndpointIndependent);
    }

    #[test]
    fn many_addresses_or_names_give_a_server_no_more_votes() {
        let correct = [
            observation(1, "192.0.2.2:3478", "198.51.100.1:5000"),
            observation(2, "192.0.2.3:3478", "198.51.100.1:5000"),
        ];
        let wrong_address = "203.0.113.66:1";
        let by_addresses =
            ["192.0.2.7:1", "192.0.2.8:1", "192.0.2.9:1"].map(|at| observation(0, at, wrong_address));
        let by_names = [3, 4, 5].map(|server| observation(server, "192.0.2.7:1", wrong_address));
        for wrong in [by_addresses, by_names] {
            let found = nat_info(&[&wrong[..], &correct].concat()).unwrap();
            assert_eq!(found.address, IpAddr::from([198, 51, 100, 1]), "{wrong:?}");
        }
    }

    #[test]
    fn a_tie_has_no_result() {
        let two = [
            observation(0, "192.0.2.1:1", "198.51.100.1:5"),
            observation(1, "192.0.2.2:1", "203.0.113.66:5"),
        ];
        assert_eq!(nat_info(&two), None);
        assert_eq!(nat_info(&[]), None);
    }

    #[test]
    fn ports_that_differ_by_server_show_a_dependent_mapping() {
        let seen_as = |ports: [u16; 3]| {
            let at = |number: usize| format!("192.0.2.{}:3478", number + 1);
            [0, 1, 2]
                .map(|number| observation(number, &at(number), &format!("198.51.100.1:{}", ports[number])))
        };
        assert_eq!(kind(&seen_as([7, 7, 7])), NatKind::EndpointIndependent);
        assert_eq!(kind(&seen_as([7, 8, 7])), NatKind::EndpointIndependent);
        assert_eq!(kind(&seen_as([7, 8, 9])), NatKind::AddressAndPortDependent);
        assert_eq!(kind(&seen_as([7, 8, 9])[..1]), NatKind::Translated);
    }

    #[test]
    fn without_a_nat_the_filtering_decides() {
        let with = |filtering| Observation { filtering, ..observation(0, "192.0.2.1:3478", HERE) };
        assert_eq!(kind(&[with(None)]), NatKind::Open);
        assert_eq!(kind(&[with(Some(EndpointIndependent))]), NatKind::Open);
        assert_eq!(kind(&[with(Some(AddressDependent))]), NatKind::Firewalled);
        // One answer got in, so the other is missing for another reason.
        let two = [
            with(Some(AddressAndPortDependent)),
            Observation { filtering: Some(EndpointIndependent), ..observation(1, "192.0.2.2:3478", HERE) },
        ];
        assert_eq!(kind(&two), NatKind::Open);
    }

    #[test]
    fn tests_with_two_addresses_take_precedence_over_comparisons() {
        let with = |server: usize, mapping| Observation {
            mapping: Some(mapping),
            ..observation(
                server,
                &format!("192.0.2.{}:3478", server + 1),
                &format!("198.51.100.1:{}", 7 + server),
            )
        };
        assert_eq!(kind(&[with(0, AddressDependent), with(1, AddressDependent)]), NatKind::AddressDependent);
        let three =
            [with(0, EndpointIndependent), with(1, AddressAndPortDependent), with(2, EndpointIndependent)];
        assert_eq!(kind(&three), NatKind::EndpointIndependent);
    }
}
