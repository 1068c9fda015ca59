//! Protects the local APIs from web pages of other origins, also from those whose host name was rebound to
//! this machine (DNS rebinding).

use http::{HeaderMap, Uri, header};
use sorcha_text::excerpt;
use sorcha_web::{is_own_origin, is_this_machine};

use crate::error::ApiError;
use crate::listen::{BoundAddress, Caller};

/// Checks the Host and Origin headers of requests.
#[derive(Debug, Clone, Copy)]
pub(crate) struct BrowserGuard {
    bound: BoundAddress,
    /// Accepts any host when listening beyond loopback, where the names of this machine are unknown.
    any_host_beyond_loopback: bool,
}

impl BrowserGuard {
    /// For the local API: accepts loopback names and the listening address.
    pub(crate) const fn local(bound: BoundAddress) -> Self {
        Self { bound, any_host_beyond_loopback: false }
    }

    /// For the admin port, which probes and Prometheus reach by other names.
    pub(crate) const fn admin(bound: BoundAddress) -> Self {
        Self { bound, any_host_beyond_loopback: true }
    }

    /// Fails if a request with these headers is refused. A caller with the token may use any host name,
    /// because a rebound page does not have it.
    pub(crate) fn check(&self, caller: Caller, uri: &Uri, headers: &HeaderMap) -> Result<(), ApiError> {
        let BoundAddress::Tcp(listen) = self.bound else { return Ok(()) };
        let host = match (uri.authority(), headers.get(header::HOST)) {
            (Some(authority), _) => authority.as_str().to_owned(),
            (None, Some(value)) => String::from_utf8_lossy(value.as_bytes()).into_owned(),
            (None, None) => {
                return Err(ApiError::forbidden("Host", "the request has no Host header: add one"));
            }
        };
        let beyond = self.any_host_beyond_loopback && !listen.ip().is_loopback();
        let any = beyond || caller == Caller::Authenticated;
        if !any && !is_this_machine(&host, listen.ip()) {
            let shown = excerpt(&host);
            let message = format!(
                "host '{shown}' is not this machine: use 127.0.0.1, localhost or the listening IP address"
            );
            return Err(ApiError::forbidden("Host", message));
        }
        for value in headers.get_all(header::ORIGIN) {
            let origin = String::from_utf8_lossy(value.as_bytes());
            if !is_own_origin(&origin, &host) {
                let message = format!(
                    "pages of origin '{}' may not use this API: call it from a program, or through your own server",
                    excerpt(&origin)
                );
                return Err(ApiError::forbidden("Origin", message));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn passes(guard: BrowserGuard, host: Option<&str>, origin: Option<&str>) -> bool {
        let mut headers = HeaderMap::new();
        if let Some(host) = host {
            headers.insert(header::HOST, host.parse().expect("a header value"));
        }
        if let Some(origin) = origin {
            headers.insert(header::ORIGIN, origin.parse().expect("a header value"));
        }
        guard.check(Caller::Local, &Uri::from_static("/v1/status"), &headers).is_ok()
    }

    fn tcp(address: &str) -> BoundAddress {
        BoundAddress::Tcp(address.parse().expect("an address"))
    }

    #[test]
    fn only_local_host_names_and_the_own_origin_are_accepted() {
        let check = |listen: &str, host: Option<&str>, origin: Option<&str>, expected: bool| {
            let got = passes(BrowserGuard::local(tcp(listen)), host, origin);
            assert_eq!(got, expected, "listen {listen}, host {host:?}, origin {origin:?}");
        };
        let listen = "127.0.0.1:7451";
        check(listen, Some("127.0.0.1:7451"), None, true);
        check(listen, Some("localhost:7451"), None, true);
        check(listen, Some("LOCALHOST"), None, true);
        check(listen, Some("[::1]:7451"), None, true);
        check(listen, Some("127.0.0.1:7451"), Some("http://127.0.0.1:7451"), true);
        check(listen, Some("127.0.0.1:7451"), Some("http://127.0.0.1:8080"), false);
        check(listen, Some("127.0.0.1:7451"), Some("https://evil.example"), false);
        check(listen, Some("127.0.0.1:7451"), Some("null"), false);
        check(listen, Some("evil.example:7451"), Some("http://evil.example:7451"), false);
        check(listen, Some("localhost.evil.example"), None, false);
        check(listen, Some("10.0.0.1:7451"), None, false);
        check(listen, None, None, false);
        check("10.0.0.1:7451", Some("10.0.0.1:7451"), None, true);
        check("0.0.0.0:7451", Some("10.0.0.1:7451"), None, true);
        check("0.0.0.0:7451", Some("evil.example:7451"), None, false);
    }

    #[test]
    fn the_admin_port_of_a_pod_accepts_any_host_but_no_foreign_origin() {
        let beyond = BrowserGuard::admin(tcp("0.0.0.0:7452"));
        assert!(passes(beyond, Some("peer-0.peers.default.svc:7452"), None));
        assert!(!passes(beyond, Some("peer-0.peers.default.svc:7452"), Some("https://evil.example")));
        assert!(!passes(BrowserGuard::admin(tcp("127.0.0.1:7452")), Some("evil.example:7452"), None));
    }

    #[test]
    fn a_unix_socket_needs_no_host_header() {
        assert!(passes(BrowserGuard::local(BoundAddress::Unix), None, None));
    }
}
