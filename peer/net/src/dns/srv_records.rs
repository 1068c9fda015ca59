//! Resolves service names such as `_sorcha._tcp.example.org` by their SRV records (RFC 2782).

use std::io;
use std::time::Duration;

use futures::stream::{FuturesOrdered, StreamExt as _};
use hickory_resolver::TokioResolver;
use hickory_resolver::config::{NameServerConfig, ResolverConfig, ResolverOpts};
use hickory_resolver::net::NetError;
use hickory_resolver::net::runtime::TokioRuntimeProvider;
use hickory_resolver::proto::rr::{RData, rdata::SRV};
use hickory_resolver::system_conf::parse_resolv_conf;
use sorcha_peer_core::types::Address;
use sorcha_peer_system::random;
use tokio::time::{Instant, sleep, timeout_at};

use crate::error_text::io_error_text;

const RESOLV_CONF: &str = "/etc/resolv.conf";
/// One lookup, over all DNS servers and attempts: the default is two attempts of 5 s (resolv.conf(5)).
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(12);
/// Between the queries to the first DNS servers. Guess: a working server has answered by then, so later ones
/// do not learn the name.
const SERVER_DELAY: Duration = Duration::from_secs(1);
/// Servers that are delayed so; further ones are asked with the last of them. glibc uses only three
/// (`MAXNS`).
const SERVERS_DELAYED_MAX: usize = 2;
/// Peers of one service that one dial tries; the next dial chooses again.
const TARGETS_MAX: usize = 4;

/// The addresses of a service's peers, in the order in which to try them.
pub(crate) async fn resolve_service(name: &str) -> Result<Vec<Address>, String> {
    let failed = |why: &str| format!("resolve {name}: {why}");
    // Read for each lookup: the file may have changed, and few dials need it.
    let text = match std::fs::read(RESOLV_CONF) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            return Err(failed(&format!("cannot read {RESOLV_CONF}: {}", io_error_text(&error))));
        }
        text => text.unwrap_or_default(),
    };
    let (config, options) = resolver_config(&text).map_err(|why| failed(&why))?;
    // An absolute name, so that the system's search domains are not tried too.
    let absolute = format!("{}.", name.trim_end_matches('.'));
    let records = query_servers_in_order(config.name_servers(), &options, &absolute)
        .await
        .map_err(|why| failed(&why))?;
    let ordered = order_targets(records, |below| random::number() % below);
    if ordered.is_empty() {
        return Err(failed("the domain does not offer this service"));
    }
    Ok(ordered)
}

/// The records of the first server in the list that has some (resolv.conf(5), `nameserver`), however fast
/// later ones answer: a company's server knows names that a public one denies or answers differently. The
/// queries overlap, so that the timeouts of dead servers do not add up.
async fn query_servers_in_order(
    servers: &[NameServerConfig],
    options: &ResolverOpts,
    name: &str,
) -> Result<Vec<SRV>, String> {
    let deadline = Instant::now() + LOOKUP_TIMEOUT;
    let ask = |position: usize| {
        let server = servers[position].clone();
        let is_last = position + 1 == servers.len();
        async move {
            sleep(SERVER_DELAY * position.min(SERVERS_DELAYED_MAX) as u32).await;
            let until =
                if is_last { deadline } else { Instant::now() + options.timeout.min(LOOKUP_TIMEOUT / 2) };
            timeout_at(until, query_server(server, options.clone(), name))
                .await
                .unwrap_or(Err(NetError::Timeout))
        }
    };
    let mut answers: FuturesOrdered<_> = (0..servers.len()).map(ask).collect();
    let mut first_error = None;
    while let Some(answer) = answers.next().await {
        match answer {
            Ok(records) => return Ok(records),
            Err(NetError::Timeout) => {}
            Err(error) => first_error = first_error.or(Some(error)),
        }
    }
    let seconds = LOOKUP_TIMEOUT.as_secs();
    let timed_out = || format!("no DNS server answered within {seconds} s; check {RESOLV_CONF}");
    Err(first_error.map_or_else(timed_out, |error| error.to_string()))
}

async fn query_server(
    server: NameServerConfig,
    options: ResolverOpts,
    name: &str,
) -> Result<Vec<SRV>, NetError> {
    let config = ResolverConfig::from_parts(None, Vec::new(), vec![server]);
    let builder = TokioResolver::builder_with_config(config, TokioRuntimeProvider::default());
    let found = builder.with_options(options).build()?.srv_lookup(name).await?;
    let records = found.answers().iter().filter_map(|record| match &record.data {
        RData::SRV(record) => Some(record.clone()),
        _ => None,
    });
    Ok(records.collect())
}

/// Reads resolv.conf(5); without a server in it the local machine is asked.
fn resolver_config(text: &[u8]) -> Result<(ResolverConfig, ResolverOpts), String> {
    parse_resolv_conf(text)
        .or_else(|_| parse_resolv_conf([text, b"\nnameserver 127.0.0.1\n"].concat()))
        .map_err(|error| format!("{RESOLV_CONF} is invalid: {error}"))
}

/// RFC 2782: the lowest priority first; within a priority at random, weighted. `random_below` returns a
/// number below its argument.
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
            let is_chosen = random < weight;
            random = random.saturating_sub(weight);
            is_chosen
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
            let (config, _) = resolver_config(text.as_bytes()).expect(text);
            let servers: Vec<_> = config.name_servers().iter().map(|server| server.ip.to_string()).collect();
            assert_eq!(servers.join(" "), asked, "{text}");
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
