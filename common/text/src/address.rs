//! Parses and checks addresses that users write: `host:port`, listen addresses, host names and IP
//! addresses.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use crate::{ValueError, plain_letters};

/// A host with a port.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HostPort {
    /// A DNS name, or an IP address without brackets.
    pub host: String,
    /// 1 to 65535.
    pub port: u16,
}

impl fmt::Display for HostPort {
    /// `host:port`, an IPv6 address in brackets.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.host.contains(':') {
            write!(f, "[{}]:{}", self.host, self.port)
        } else {
            write!(f, "{}:{}", self.host, self.port)
        }
    }
}

/// Reads `host:port`, also as the URL `http://host:port/`. The host is a DNS name or an IP address, IPv6 in
/// brackets. `port` is the default port; if it is `None`, the text must have a port.
pub fn parse_host_port(text: &str, port: Option<u16>) -> Result<HostPort, ValueError> {
    let refused = |advice: &str| ValueError::new(text, "host:port", advice);
    let plain = plain_letters(text);
    let written = without_http(plain.trim());
    if let Some((scheme, _)) = written.split_once("://") {
        let scheme = crate::excerpt(scheme);
        return Err(refused(&format!("write host:port without {scheme}://, such as example.org:7450")));
    }
    if written.contains(['/', '?', '#', '@']) {
        return Err(refused("write host:port and nothing after it, such as example.org:7450"));
    }
    let is_bare_ipv6 = written.parse::<Ipv6Addr>().is_ok();
    let (host, digits) = match written.rsplit_once(':') {
        _ if is_bare_ipv6 && port.is_some() => (written, None),
        // Its last group would be taken for a port.
        _ if is_bare_ipv6 => {
            return Err(refused("an IPv6 address must be in brackets, such as [2001:db8::1]:7450"));
        }
        Some((host, digits)) if !written.ends_with(']') => (host, Some(digits)),
        _ => (written, None),
    };
    let port = match (digits, port) {
        (Some(digits), _) => parse_port(digits).ok_or_else(|| refused("the port must be 1-65535"))?,
        (None, Some(port)) => port,
        (None, None) => {
            return Err(refused("the port is missing; write host:port, such as example.org:7450"));
        }
    };
    if let Some(inner) = host.strip_prefix('[') {
        let inside = inner.strip_suffix(']').unwrap_or_default();
        let is_address = inside.parse::<Ipv6Addr>().is_ok();
        return if is_address {
            Ok(HostPort { host: inside.to_owned(), port })
        } else {
            Err(refused("brackets hold an IPv6 address, such as [2001:db8::1]:7450"))
        };
    }
    if host.contains(':') && !is_bare_ipv6 {
        return Err(refused("an IPv6 address must be in brackets, such as [2001:db8::1]:7450"));
    }
    if !is_bare_ipv6 && !is_host_name(host) {
        return Err(refused("the host must be a DNS name or an IP address"));
    }
    Ok(HostPort { host: host.to_owned(), port })
}

/// Reads where to listen: an IP address with a port, which may be 0 for any free one. `:7450` and `*:7450`
/// are every address of this machine, `localhost` is 127.0.0.1; other names are not resolved.
pub fn parse_listen_address(text: &str) -> Result<SocketAddr, ValueError> {
    let plain = plain_letters(text);
    let written = without_http(plain.trim());
    if let Ok(address) = written.parse() {
        return Ok(address);
    }
    let (host, port) = written.rsplit_once(':').unwrap_or((written, ""));
    if let Ok(port) = port.parse() {
        match host {
            "" | "*" => return Ok((Ipv6Addr::UNSPECIFIED, port).into()),
            _ if host.eq_ignore_ascii_case("localhost") => return Ok((Ipv4Addr::LOCALHOST, port).into()),
            _ => {}
        }
    }
    let is_address = host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok();
    let why = if !written.contains(':') {
        "the port is missing; write address:port, such as 0.0.0.0:7450"
    } else if !is_address {
        "use an IP address of this machine, such as 0.0.0.0:7450 (names are not resolved here)"
    } else if host.contains(':') && !host.starts_with('[') {
        "an IPv6 address must be in brackets, such as [::]:7450"
    } else if port.parse::<u16>().is_ok() {
        "only an IPv6 address may be in brackets"
    } else {
        "the port must be 1-65535, or 0 for any free one"
    };
    Err(ValueError::new(text, "an address", why))
}

/// A port in digits, without a sign.
fn parse_port(digits: &str) -> Option<u16> {
    let is_number = digits.bytes().all(|byte| byte.is_ascii_digit());
    is_number.then(|| digits.parse().ok())?.filter(|port| *port > 0)
}

/// The address behind `http://`, without the slash at its end; any other text as it is.
pub fn without_http(text: &str) -> &str {
    let is_url = text.get(..7).is_some_and(|scheme| scheme.eq_ignore_ascii_case("http://"));
    if !is_url {
        return text;
    }
    let address = &text[7..];
    address.strip_suffix('/').unwrap_or(address)
}

/// Whether a text can name a host: labels of letters, digits, `-` and `_` (RFC 1123, and what people use).
pub fn is_host_name(host: &str) -> bool {
    let label = |label: &str| {
        (1..=63).contains(&label.len())
            && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
    };
    let name = host.strip_suffix('.').unwrap_or(host);
    name.len() <= 253 && name.split('.').all(label)
}

/// Whether a text has only lower-case letters, digits and the characters of `between`, and begins and ends
/// with a letter or digit.
pub fn is_lower_case_name(text: &str, between: &str) -> bool {
    let is_end = |letter: char| letter.is_ascii_lowercase() || letter.is_ascii_digit();
    let is_known = |letter: char| is_end(letter) || between.contains(letter);
    text.starts_with(is_end) && text.ends_with(is_end) && text.chars().all(is_known)
}

/// Whether a text is a DNS label in lower case (RFC 1123, 2.1), as the name of a namespace or a network id
/// must be.
pub fn is_dns_label(text: &str) -> bool {
    text.len() <= 63 && is_lower_case_name(text, "-")
}

/// Whether a text can only be meant as an address or a network, right or mistyped: `10.0.0.0/8`,
/// `192.0.2.300`, `10.0.0`, `2001:db8:::1`. The name of a peer may hold digits and dots, but does not look
/// like one.
pub fn looks_like_address(text: &str) -> bool {
    let text = plain_letters(text);
    let text = text.trim();
    if text.get(..9).is_some_and(|scheme| scheme.eq_ignore_ascii_case("spiffe://")) {
        return false;
    }
    if text.contains(['/', ':', '*', '[']) {
        return true;
    }
    let labels: Vec<&str> = text.split('.').collect();
    let is_number = |label: &&str| label.bytes().all(|byte| byte.is_ascii_digit());
    let others: Vec<&&str> = labels.iter().filter(|label| !is_number(label)).collect();
    match others.as_slice() {
        [] => labels.len() > 1 && text.len() > 1,
        // An IPv4 address with a typo in one of its four numbers: 192.168.1.l7, 10.0.0.x, 10.0.0.1-9.
        [slip] => {
            let begins = |letter: char| letter.is_ascii_digit() || "xXlIoO".contains(letter);
            labels.len() == 4 && slip.len() <= 7 && slip.starts_with(begins) && {
                slip.len() == 1 || slip.bytes().any(|byte| byte.is_ascii_digit())
            }
        }
        _ => false,
    }
}
