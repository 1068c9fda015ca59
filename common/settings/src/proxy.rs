//! The HTTP proxy through which a peer dials others, and the hosts that it dials directly.
//!
//! `HTTPS_PROXY` and `NO_PROXY` have the same meaning as for Go's `net/http` and curl, except that the
//! connection to the proxy has no TLS, and that user name and password are percent-encoded.

use std::fmt;
use std::net::IpAddr;
use std::path::PathBuf;

use sorcha_text::address::{is_host_name, without_http};
use sorcha_text::{IpNetwork, excerpt, parse_host_port, parse_network};

use crate::definition::{ENVIRONMENT, NONE};
use crate::origin::Origin;

/// The value of `proxy.url`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ProxyChoice {
    /// No proxy.
    None,
    /// The proxy of the environment, if any.
    Environment,
    /// The proxy at this `host:port`.
    At(String),
}

impl ProxyChoice {
    /// The error is a sentence about the text.
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        let text = text.trim();
        match text {
            _ if text.eq_ignore_ascii_case(NONE) => Ok(Self::None),
            _ if text.eq_ignore_ascii_case(ENVIRONMENT) => Ok(Self::Environment),
            _ if parts(text).1.is_some() => Err(format!(
                "the proxy at '{}' is given with a name or a password: other people can read the configuration, so put them in proxy.credentialsDirectory",
                excerpt(parts(text).2)
            )),
            _ => parse_url(text).map(|(address, _)| Self::At(address)),
        }
    }
}

/// An HTTP proxy.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Proxy {
    /// `host:port`.
    pub address: String,
    /// The user name and password for it.
    pub credentials: Credentials,
    /// Hosts that are dialled directly.
    pub except: Vec<Except>,
    /// Where the address comes from.
    pub origin: Origin,
}

impl Proxy {
    /// Whether `host:port` is dialled through the proxy. The local machine never is.
    pub fn is_for(&self, address: &str) -> bool {
        let Some((host, port)) = address.rsplit_once(':') else { return false };
        let host = host.trim_matches(['[', ']']).trim_end_matches('.').to_ascii_lowercase();
        let ip: Option<IpAddr> = host.parse().ok();
        let is_here = host == "localhost" || ip.is_some_and(|ip| ip.to_canonical().is_loopback());
        !is_here && !self.except.iter().any(|except| except.matches(&host, ip, port.parse().ok()))
    }
}

/// Name and password for a proxy.
#[derive(Clone, Default, PartialEq, Eq)]
pub enum Credentials {
    /// There are none.
    #[default]
    None,
    /// From the proxy's URL in the environment.
    Given {
        /// Without a colon.
        user: String,
        /// Never printed.
        password: String,
    },
    /// In the files `username` and `password` of this directory.
    Directory(PathBuf),
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::None => f.write_str("None"),
            Self::Given { user, .. } => f.debug_struct("Given").field("user", user).finish_non_exhaustive(),
            Self::Directory(directory) => f.debug_tuple("Directory").field(directory).finish(),
        }
    }
}

/// Hosts that are dialled directly.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Except {
    hosts: Hosts,
    port: Option<u16>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Hosts {
    All,
    Block(IpNetwork),
    /// This name and all below it.
    Domain(String),
    /// All names below this one.
    Below(String),
    /// All names without a dot.
    Undotted,
}

impl Except {
    /// Reads `*`, an address, an IP network (`10.0.0.0/8`, `192.168.*`), a domain with its subdomains
    /// (`example.org`), only the subdomains (`.example.org`, `*.example.org`), or all names without a dot
    /// (`<local>`); each with or without a port. The error is a sentence about the text.
    pub fn parse(text: &str) -> Result<Self, String> {
        let refused = |why: &str| Err(format!("'{}' {why}", excerpt(text)));
        let written = without_http(text.trim());
        if written.contains('/') {
            return Ok(Self { hosts: Hosts::Block(parse_network(written)?), port: None });
        }
        if let Some(hosts) = addresses(written) {
            return Ok(Self { hosts, port: None });
        }
        let (host, port) = match written.rsplit_once(':') {
            None => (written, None),
            Some((host, port)) => match port.parse() {
                Ok(port) if port > 0 => (host, Some(port)),
                _ => return refused("has a port that is not 1-65535"),
            },
        };
        if let Some(hosts) = addresses(host.trim_matches(['[', ']'])) {
            return Ok(Self { hosts, port });
        }
        let below = host.strip_prefix("*.").or(host.strip_prefix('.'));
        let name = below.unwrap_or(host).trim_end_matches('.').to_ascii_lowercase();
        if !is_host_name(&name) {
            return refused(
                "is not a host: write a host name, .domain for its subdomains, an IP address, or an IP range",
            );
        }
        Ok(Self { hosts: if below.is_some() { Hosts::Below(name) } else { Hosts::Domain(name) }, port })
    }

    /// Whether this entry covers the host. `host` must be in lower case.
    fn matches(&self, host: &str, ip: Option<IpAddr>, port: Option<u16>) -> bool {
        let is_below = |name: &str| host.strip_suffix(name).is_some_and(|rest| rest.ends_with('.'));
        let is_host = match &self.hosts {
            Hosts::All => true,
            Hosts::Block(block) => ip.is_some_and(|ip| block.contains(ip)),
            Hosts::Domain(name) => host == name || is_below(name),
            Hosts::Below(name) => is_below(name),
            Hosts::Undotted => ip.is_none() && !host.contains('.'),
        };
        is_host && self.port.is_none_or(|own| Some(own) == port)
    }
}

/// Parses what is not a name: `*`, an address, `192.168.*`, `<local>`.
fn addresses(text: &str) -> Option<Hosts> {
    match text {
        "*" => return Some(Hosts::All),
        "<local>" => return Some(Hosts::Undotted),
        _ => {}
    }
    if let Ok(block) = parse_network(text) {
        return Some(Hosts::Block(block));
    }
    let mut numbers: Vec<&str> = text.strip_suffix(".*")?.split('.').filter(|part| *part != "*").collect();
    let given = numbers.len();
    numbers.resize(4, "0");
    format!("{}/{}", numbers.join("."), 8 * given).parse().ok().filter(|_| given < 4).map(Hosts::Block)
}

/// Reads `http://host:port`, or `host:port` alone; with `name:password@` before the host or without. The port
/// is 80 where none is written. The error is a sentence about the text, without what may be a password.
pub fn parse_url(text: &str) -> Result<(String, Credentials), String> {
    let (scheme, user, host) = parts(text);
    let shown = excerpt(host);
    match scheme.to_ascii_lowercase().as_str() {
        "http" => {}
        "https" | "socks4" | "socks5" | "socks5h" => {
            return Err(format!(
                "the proxy at '{shown}' uses {scheme}, which is not supported: give one that speaks http://"
            ));
        }
        _ => return Err(format!("'{shown}' is not a valid proxy URL: write http://host:port")),
    }
    let address = parse_host_port(host, Some(80))
        .map_err(|error| format!("'{shown}' is not a valid proxy URL: {}", error.advice()))?
        .to_string();
    let Some(user) = user else { return Ok((address, Credentials::None)) };
    let (user, password) = user.split_once(':').unwrap_or((user, ""));
    match (decoded(user), decoded(password)) {
        (Some(user), Some(password)) if !user.is_empty() && !user.contains(':') => {
            Ok((address, Credentials::Given { user, password }))
        }
        _ => Err(format!(
            "the name or the password for the proxy at '{shown}' cannot be read: write name:password@, with characters other than letters and digits as %XX"
        )),
    }
}

/// Reads `http://host:port` of a collector of traces; the port is that of OTLP over HTTP where none is
/// written.
pub(crate) fn parse_collector(text: &str) -> Result<String, String> {
    let tls_advice = "; for a collector that needs TLS, run an agent beside the peer";
    parse_http_address(text, "collector", 4318, tls_advice)
}

/// Reads `http://host:port` of a service beside the program, without a slash at its end.
pub(crate) fn parse_service(text: &str) -> Result<String, String> {
    Ok(format!("http://{}", parse_http_address(text, "service", 80, "")?))
}

/// The `host:port` behind `http://`. `tls_advice` ends the error for a text with another scheme or with none.
fn parse_http_address(text: &str, kind: &str, port: u16, tls_advice: &str) -> Result<String, String> {
    let text = text.trim();
    let refused = |advice: &str| format!("'{}' is not a {kind} address: {advice}", excerpt(text));
    let host = without_http(text);
    if host == text {
        return Err(refused(&format!("write http://host:port{tls_advice}")));
    }
    Ok(parse_host_port(host, Some(port)).map_err(|error| refused(error.advice()))?.to_string())
}

/// Scheme, `name:password` and host with port.
fn parts(text: &str) -> (&str, Option<&str>, &str) {
    let (scheme, rest) = text.split_once("://").unwrap_or(("http", text));
    let rest = rest.strip_suffix('/').unwrap_or(rest);
    let (user, host) = rest.rsplit_once('@').map_or((None, rest), |(user, host)| (Some(user), host));
    (scheme, user, host)
}

/// Percent-decoded (RFC 3986 § 2.1), without control characters.
fn decoded(text: &str) -> Option<String> {
    let decoded = percent_encoding::percent_decode_str(text).decode_utf8().ok()?;
    (!decoded.contains(char::is_control)).then(|| decoded.into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn without(except: &[&str]) -> Proxy {
        let except = except.iter().map(|text| Except::parse(text).expect("it is one")).collect();
        Proxy { except, ..Proxy::default() }
    }

    #[test]
    fn this_machine_is_never_dialled_through_a_proxy() {
        let proxy = without(&[]);
        for here in
            ["localhost:1", "LOCALHOST:1", "127.0.0.1:1", "127.3.2.1:1", "[::1]:1", "[::ffff:127.0.0.1]:1"]
        {
            assert!(!proxy.is_for(here), "{here}");
        }
        assert!(
            proxy.is_for("bob.example:7450")
                && proxy.is_for("192.0.2.1:7450")
                && proxy.is_for("[2001:db8::1]:1")
        );
    }

    #[test]
    fn exceptions_are_names_domains_addresses_and_blocks_with_a_port_or_without() {
        for (except, inside, outside) in [
            ("*", "bob.example:1", ""),
            ("bob.example", "bob.example:1", "xbob.example:1"),
            ("bob.example", "eu.Bob.Example.:1", "bob.example.org:1"),
            (".example", "bob.example:1", "example:1"),
            ("*.example", "a.b.example:1", "example:1"),
            ("example:7450", "bob.example:7450", "bob.example:7451"),
            ("192.0.2.1", "192.0.2.1:1", "192.0.2.2:1"),
            ("192.0.2.1:80", "192.0.2.1:80", "192.0.2.1:81"),
            ("10.0.0.0/8", "10.255.0.1:1", "11.0.0.1:1"),
            ("0.0.0.0/0", "10.255.0.1:1", "[2001:db8::1]:1"),
            ("2001:db8::/32", "[2001:db8:1::1]:1", "[2001:db9::1]:1"),
            ("[2001:db8::1]:80", "[2001:db8::1]:80", "[2001:db8::1]:81"),
            ("2001:db8::1", "[2001:db8::1]:80", "[2001:db8::2]:80"),
            ("[2001:db8::1]", "[2001:db8::1]:80", "[2001:db8::2]:80"),
            ("192.168.*", "192.168.9.9:1", "192.169.0.1:1"),
            ("10.*.*.*", "10.255.0.1:1", "11.0.0.1:1"),
            ("<local>", "registry:1", "bob.example:1"),
            ("<local>", "registry:1", "192.0.2.1:1"),
            ("http://bob.example/", "bob.example:1", "ann.example:1"),
        ] {
            let proxy = without(&[except]);
            assert!(!proxy.is_for(inside), "{inside} is among {except}");
            assert!(outside.is_empty() || proxy.is_for(outside), "{outside} is not among {except}");
        }
    }

    #[test]
    fn an_invalid_proxy_exception_is_refused() {
        for (text, expected) in [
            ("", "is not a host"),
            ("a b", "is not a host"),
            ("bob:0", "port"),
            ("bob:x", "port"),
            ("10.0.0.0/33", "10.0.0.0/8"),
            ("x/8", "10.0.0.0/8"),
            ("/var/run/docker.sock", "10.0.0.0/8"),
            ("..", "is not a host"),
        ] {
            let refused = Except::parse(text).expect_err(text);
            assert!(refused.contains(expected) && refused.starts_with(&format!("'{text}'")), "{refused}");
        }
    }

    #[test]
    fn a_url_is_an_address_and_credentials() {
        let read = parse_url;
        for text in ["http://proxy.example:3128", "HTTP://proxy.example:3128/", "proxy.example:3128"] {
            assert_eq!(read(text), Ok(("proxy.example:3128".into(), Credentials::None)));
        }
        assert_eq!(read("http://proxy").expect("it is one").0, "proxy:80");
        assert_eq!(read("http://[2001:db8::1]").expect("it is one").0, "[2001:db8::1]:80");
        assert_eq!(read("http://[2001:db8::1]:8080").expect("it is one").0, "[2001:db8::1]:8080");
        let given = |user: &str, password: &str| {
            Ok(("p:1".into(), Credentials::Given { user: user.into(), password: password.into() }))
        };
        assert_eq!(read("http://alice:p%40ss%3a@p:1"), given("alice", "p@ss:"));
        assert_eq!(read("http://alice@p:1"), given("alice", ""));
        assert_eq!(read("http://a:b@c@p:1"), given("a", "b@c"));
    }

    #[test]
    fn a_wrong_url_is_refused_without_its_password() {
        for (text, expected) in [
            ("https://a:secret@p:1", "speaks http://"),
            ("socks5://p:1", "speaks http://"),
            ("ftp://p:1", "write http://host:port"),
            ("http://p:0", "the port must be 1-65535"),
            ("http://p:1/path", "write host:port and nothing after it"),
            ("http://", "is not a valid proxy URL"),
            ("http://a:%ff_secret@p:1", "as %XX"),
            ("http://a:%0a_secret@p:1", "as %XX"),
            ("http://:secret@p:1", "cannot be read"),
        ] {
            let refused = parse_url(text).expect_err(text);
            assert!(refused.contains(expected) && !refused.contains("secret"), "{text}: {refused}");
        }
        let refused = ProxyChoice::parse("http://a:secret@p:1").expect_err("it holds a password");
        assert!(refused.contains("proxy.credentialsDirectory") && !refused.contains("secret"), "{refused}");
    }

    #[test]
    fn a_password_is_not_printed() {
        let given = Credentials::Given { user: "alice".into(), password: "secret".into() };
        let shown = format!("{:?}", Proxy { credentials: given, ..Proxy::default() });
        assert!(shown.contains("alice") && !shown.contains("secret"), "{shown}");
    }
}
