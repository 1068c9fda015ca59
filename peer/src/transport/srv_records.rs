//! Resolves service names such as `_sorcha._tcp.example.org` by their SRV records (RFC 2782).

use std::io;
use std::time::Duration;

use hickory_resolver::TokioResolver;
use hickory_resolver::config::{ResolverConfig, ResolverOpts};
use hickory_resolver::net::runtime::TokioRuntimeProvider;
use hickory_resolver::proto::rr::{RData, rdata::SRV};
use hickory_resolver::system_conf::parse_resolv_conf;
use sorcha_peer_core::types::Address;
use tokio::time::timeout;

use super::connection_error::io_error_text;
use crate::random;

const RESOLV_CONF: &str = "/etc/resolv.conf";
/// One lookup, over all DNS servers and attempts: the default is two attempts of 5 s (resolv.conf(5)).
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(12);
/// Peers of one service that one dial tries; the next dial chooses again.
const TARGETS_MAX: usize = 4;

/// The addresses of a service's peers, in the order in which to try them.
pub(super) async fn resolve_service(name: &str) -> Result<Vec<Address>, String> {
    let failed = |why: &str| format!("resolve {name}: {why}");
    // Read for each lookup: the file may have changed, and few dials need it.
    let text = match std::fs::read(RESOLV_CONF) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            return Err(failed(&format!("cannot read {RESOLV_CONF}: {}", io_error_text(&error))));
        }
        text => text.unwrap_or_default(),
    };
    let (config, options) = resolver_config(&text).map_err(|why| failed(&why))?;
    let provider = TokioRuntimeProvider::default();
    let resolver = TokioResolver::builder_with_config(config, provider).with_options(options).build();
    let resolver = resolver.map_err(|error| failed(&error.to_string()))?;
    // An absolute name, so that the system's search domains are not tried too.
    let absolute = format!("{}.", name.trim_end_matches('.'));
    let found = timeout(LOOKUP_TIMEOUT, resolver.srv_lookup(absolute)).await;
    let late = |_| {
        let seconds = LOOKUP_TIMEOUT.as_secs();
        failed(&format!("no DNS server answered within {seconds} s; check {RESOLV_CONF}"))
    };
    let found = found.map_err(late)?.map_err(|error| failed(&error.to_string()))?;
    let records = found.answers().iter().filter_map(|record| match &record.data {
        RData::SRV(record) => Some(record.clone()),
        _ => None,
    });
    let ordered = order_targets(records.collect(), |below| random::number() % below);
    if ordered.is_empty() {
        return Err(failed("the domain does not offer this service"));
    }
    Ok(ordered)
}

/// Reads resolv.conf(5); without a server in it the local machine is asked. All servers are asked at once, so that one
/// that is down delays nothing.
fn resolver_config(text: &[u8]) -> Result<(ResolverConfig, ResolverOpts), String> {
    let read = parse_resolv_conf(text)
        .or_else(|_| parse_resolv_conf([text, b"\nnameserver 127.0.0.1\n"].concat()))
        .map_err(|error| format!("{RESOLV_CONF} is invalid: {error}"));
    let (config, mut options) = read?;
    options.num_concurrent_reqs = config.name_servers().len();
    Ok((config, options))
}

/// RFC 2782: the lowest priority first; within a priority at random, weighted. `random_below` returns a number below
/// its argument.
fn order_targets(mut records: Vec<SRV>, mut random_below: impl FnMut(u64) -> u64) -> Vec<Address> {
    // The target "." means that there is no such service.
    records.retain(|record| !record.target.is_root());
    let mut ordered = Vec::new();
    while let Some(priority) = records.iter().map(|record| record.priority).min()
        && ordered.len() < TARGETS_MAX
    {
        let equals = || records.iter().enumerate().filter(|(_, record)| record.priority == priority);
        // Plus one each, so that records without a weight are chosen too.
        let sum = equals().map(|(_, record)| u64::from(record.weight) + 1).sum();
        let mut random = random_below(sum);
        let chosen = equals().find(|(_, record)| {
            let weight = u64::from(record.weight) + 1;
            let is_it = random < weight;
            random = random.saturating_sub(weight);
            is_it
        });
        let Some(at) = chosen.map(|(at, _)| at) else { break };
        let SRV { target, port, .. } = records.swap_remove(at);
        let host = target.to_ascii();
        ordered.push(Address::new(format!("{}:{port}", host.trim_end_matches('.'))));
    }
    ordered
}

#[cfg(test)]
mod tests {
    use hickory_resolver::proto::rr::Name;

    use super::*;

    fn record(priority: u16, weight: u16, target: &str) -> SRV {
        SRV::new(priority, weight, 7450, Name::from_ascii(target).expect("a name"))
    }

    #[test]
    fn the_local_machine_is_asked_if_resolv_conf_has_no_server() {
        for (text, asked) in [
            ("", "127.0.0.1"),
            ("search example.org\noptions ndots:5", "127.0.0.1"),
            ("# nameserver 192.0.2.1\n", "127.0.0.1"),
            ("nameserver\n", "127.0.0.1"),
            ("nameserver 192.0.2.1\nnameserver 2001:db8::1\n", "192.0.2.1 2001:db8::1"),
        ] {
            let (config, options) = resolver_config(text.as_bytes()).expect(text);
            let servers: Vec<_> = config.name_servers().iter().map(|server| server.ip.to_string()).collect();
            assert_eq!(
                (servers.join(" ").as_str(), options.num_concurrent_reqs),
                (asked, servers.len()),
                "{text}"
            );
        }
    }

    #[test]
    fn targets_are_ordered_by_priority_and_then_by_weight() {
        let records =
            [record(20, 0, "backup.test."), record(10, 9, "heavy.test."), record(10, 0, "light.test.")];
        let order = |draws: [u64; 3]| {
            let mut draws = draws.into_iter();
            let found = order_targets(records.to_vec(), |_| draws.next().unwrap_or(0));
            found.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ")
        };
        assert_eq!(order([0, 0, 0]), "heavy.test:7450 light.test:7450 backup.test:7450");
        assert_eq!(order([10, 0, 0]), "light.test:7450 heavy.test:7450 backup.test:7450");
        assert!(order_targets(vec![record(0, 0, ".")], |_| 0).is_empty(), "there is no such service");
    }
}
