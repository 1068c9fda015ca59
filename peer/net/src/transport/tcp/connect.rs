//! Connects to `host:port` by TCP: to all addresses of the name in parallel (Happy Eyeballs, RFC 8305),
//! through a proxy if there is one.
//!
//! Own code, because the connector of hyper-util tries the addresses of one family one after the other, and
//! reports the error of only one.

use std::net::SocketAddr;
use std::time::Duration;

use futures::stream::{FuturesUnordered, StreamExt as _};
use sorcha_config::proxy::Proxy;
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

use super::http_proxy;
use super::shared_port::SharedPort;
use crate::dns::Resolver;
use crate::error_text::io_error_text;

/// The system's resolver asks the next DNS server after 5 s (resolv.conf(5)): two of three may be down.
const RESOLVE_TIMEOUT: Duration = Duration::from_secs(15);
/// Timeout of the TCP connect to one address.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// Until the next address is tried in parallel (RFC 8305 § 8, "Connection Attempt Delay").
const ATTEMPT_DELAY: Duration = Duration::from_millis(250);
/// Addresses of one name that are tried. Guess: the last one starts after 4 s.
const ADDRESSES_MAX: usize = 16;
/// Errors in one message; further ones are counted.
const ERRORS_SHOWN_MAX: usize = 4;
/// A proxy may try several addresses itself.
const PROXY_TIMEOUT: Duration = Duration::from_secs(10);

/// Connects to `host:port`, through the proxy unless that excepts the address. Returns the remote address, or
/// behind a proxy the target if that is an IP address, otherwise the proxy's address.
pub async fn connect(proxy: Option<&Proxy>, address: &str) -> Result<(TcpStream, SocketAddr), String> {
    let Some(proxy) = proxy.filter(|proxy| proxy.is_for(address)) else {
        return connect_directly(address).await;
    };
    let failed = |error: &str| format!("connect to {address} through the proxy {}: {error}", proxy.address);
    let (mut tcp, at) = connect_directly(&proxy.address).await.map_err(|error| failed(&error))?;
    timeout(PROXY_TIMEOUT, http_proxy::open_tunnel(&mut tcp, address, proxy))
        .await
        .map_err(|_| failed(&format!("no answer within {} s", PROXY_TIMEOUT.as_secs())))?
        .map_err(|error| failed(&error))?;
    Ok((tcp, address.parse().unwrap_or(at)))
}

/// Connects to `host:port` without a proxy. Returns the address that accepted the connection.
pub async fn connect_directly(address: &str) -> Result<(TcpStream, SocketAddr), String> {
    connect_from(None, address).await
}

/// As [`connect_directly`], but from the shared port if one is given.
pub(crate) async fn connect_from(
    port: Option<&SharedPort>,
    address: &str,
) -> Result<(TcpStream, SocketAddr), String> {
    let resolver = Resolver::shared();
    let resolved = timeout(RESOLVE_TIMEOUT, resolver.addresses(address))
        .await
        .map_err(|_| {
            let seconds = RESOLVE_TIMEOUT.as_secs();
            format!("resolve {address}: no DNS server answered within {seconds} s; check /etc/resolv.conf")
        })?
        .map_err(|error| format!("resolve {address}: {error}"))?;
    if resolved.is_empty() {
        return Err(format!("resolve {address}: the name has no address"));
    }
    let connected = connect_to_first(port, resolved).await;
    if connected.is_err() {
        resolver.forget(address);
    }
    connected
}

async fn connect_to_first(
    port: Option<&SharedPort>,
    addresses: Vec<SocketAddr>,
) -> Result<(TcpStream, SocketAddr), String> {
    let mut waiting = interleave_families(addresses).into_iter().take(ADDRESSES_MAX);
    let mut attempts = FuturesUnordered::new();
    let mut errors = Vec::new();
    loop {
        // A failed attempt starts the next one at once.
        attempts.extend(waiting.next().map(|remote| connect_to_address(port, remote)));
        let has_more = waiting.len() > 0;
        tokio::select! {
            attempt = attempts.next() => match attempt {
                Some(Ok(connected)) => return Ok(connected),
                Some(Err(error)) => errors.push(error),
                None => return Err(join_errors(&errors)),
            },
            () = sleep(ATTEMPT_DELAY), if has_more => {}
        }
    }
}

async fn connect_to_address(
    port: Option<&SharedPort>,
    remote: SocketAddr,
) -> Result<(TcpStream, SocketAddr), String> {
    let connecting = async {
        let tcp = match port.and_then(|port| port.bind_for(remote).ok()) {
            Some(socket) => socket.connect(remote).await?,
            None => TcpStream::connect(remote).await?,
        };
        tcp.set_nodelay(true)?;
        Ok::<_, std::io::Error>(tcp)
    };
    match timeout(CONNECT_TIMEOUT, connecting).await {
        Ok(Ok(tcp)) => Ok((tcp, remote)),
        Ok(Err(error)) => Err(format!("connect to {remote}: {}", io_error_text(&error))),
        Err(_) => Err(format!("connect to {remote}: timed out after {} s", CONNECT_TIMEOUT.as_secs())),
    }
}

/// Alternates IPv6 and IPv4, starting with the family that the system prefers; within each the system's order
/// (RFC 8305 § 4).
fn interleave_families(addresses: Vec<SocketAddr>) -> Vec<SocketAddr> {
    let first_is_ipv4 = addresses.first().is_some_and(SocketAddr::is_ipv4);
    let (first, second): (Vec<_>, Vec<_>) =
        addresses.into_iter().partition(|address| address.is_ipv4() == first_is_ipv4);
    let pairs = (0..first.len().max(second.len())).map(|at| [first.get(at), second.get(at)]);
    pairs.flatten().flatten().copied().collect()
}

fn join_errors(errors: &[String]) -> String {
    let shown = errors[..errors.len().min(ERRORS_SHOWN_MAX)].join("; ");
    match errors.len().saturating_sub(ERRORS_SHOWN_MAX) {
        0 => shown,
        more => format!("{shown}; and {more} more addresses failed"),
    }
}

#[cfg(test)]
mod tests {
    use sorcha_stopwatch::Stopwatch;
    use tokio::net::TcpListener;

    use super::*;

    fn addresses(texts: &[&str]) -> Vec<SocketAddr> {
        texts.iter().map(|text| text.parse().expect("an address")).collect()
    }

    /// A listener whose backlog is full: further connections get no answer.
    async fn silent_listener(host: &str) -> (SocketAddr, Vec<TcpStream>, TcpListener) {
        let socket = if host.contains(':') {
            tokio::net::TcpSocket::new_v6()
        } else {
            tokio::net::TcpSocket::new_v4()
        };
        let socket = socket.expect("a socket");
        let host = host.parse().expect("an address of this machine");
        socket.bind(SocketAddr::new(host, 0)).expect("a free port");
        let listener = socket.listen(1).expect("it listens");
        let at = listener.local_addr().expect("it is bound");
        let mut waiting = Vec::new();
        while let Ok(Ok(stream)) = timeout(Duration::from_millis(200), TcpStream::connect(at)).await {
            waiting.push(stream);
        }
        (at, waiting, listener)
    }

    #[tokio::test]
    async fn dead_ipv6_addresses_do_not_delay_ipv4() {
        let (dead, _waiting, _listener) = silent_listener("::1").await;
        let alive = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let alive = alive.local_addr().expect("it is bound");
        for (candidates, within) in [
            (vec![dead, dead, dead, dead, alive], ATTEMPT_DELAY * 2),
            (vec![alive, dead], ATTEMPT_DELAY),
            // All of one family.
            (vec![dead, dead, dead, dead, dead, "[::1]:1".parse().unwrap(), alive], ATTEMPT_DELAY * 2),
        ] {
            let start = Stopwatch::start();
            let (_, at) = connect_to_first(None, candidates.clone()).await.expect("one of them answers");
            assert_eq!(at, alive);
            assert!(start.elapsed_without_load() < within, "{candidates:?}: {:?}", start.elapsed());
        }
    }

    #[tokio::test]
    async fn silent_addresses_of_one_family_are_tried_in_parallel() {
        let (dead, _waiting, _listener) = silent_listener("127.0.0.1").await;
        let alive = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let alive = alive.local_addr().expect("it is bound");
        let start = Stopwatch::start();
        let (_, at) =
            connect_to_first(None, vec![dead, dead, dead, alive]).await.expect("the last one answers");
        assert_eq!(at, alive);
        assert!(start.elapsed_without_load() < CONNECT_TIMEOUT / 2, "{:?}", start.elapsed());
    }

    #[tokio::test]
    async fn an_error_names_each_address_and_counts_the_rest_of_many() {
        let refused = connect_to_first(None, addresses(&["127.0.0.1:1", "[::1]:1"])).await.unwrap_err();
        assert!(refused.contains("127.0.0.1:1: connection refused"), "{refused}");
        assert!(refused.contains("[::1]:1: ") && !refused.contains("more"), "{refused}");
        let many = vec!["127.0.0.1:1".parse().unwrap(); 40];
        let refused = connect_to_first(None, many).await.unwrap_err();
        assert!(refused.ends_with("; and 12 more addresses failed"), "{refused}");
    }

    #[test]
    fn address_families_alternate_and_the_preferred_one_is_first() {
        let order = |texts: &[&str]| {
            let ordered = interleave_families(addresses(texts));
            ordered.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ")
        };
        assert_eq!(
            order(&["[::1]:1", "[::2]:1", "[::3]:1", "1.1.1.1:1"]),
            "[::1]:1 1.1.1.1:1 [::2]:1 [::3]:1"
        );
        assert_eq!(order(&["1.1.1.1:1", "[::1]:1", "1.1.1.2:1"]), "1.1.1.1:1 [::1]:1 1.1.1.2:1");
        assert_eq!(order(&[]), "");
    }
}
