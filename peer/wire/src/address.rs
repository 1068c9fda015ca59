//! Validates peer addresses before they are passed on or dialled.

use std::net::Ipv6Addr;

use crate::error::FrameError;

/// Characters of an invalid text that the error message repeats.
const SHOWN_CHARS: usize = 80;

/// An address of a record is `host:port`: a DNS name, an IPv4 address, or an IPv6 address in brackets, and a
/// port of 1 to 65535.
pub(crate) fn check(address: &str) -> Result<(), FrameError> {
    fault(address).map_or(Ok(()), |rule| Err(FrameError::invalid("record.addresses", shown(address), rule)))
}

/// The beginning of an invalid text, escaped to fit on one line.
pub(crate) fn shown(text: &str) -> String {
    text.escape_debug().take(SHOWN_CHARS).collect()
}

/// The rule that an address breaks.
fn fault(address: &str) -> Option<&'static str> {
    let Some((host, port)) = address.rsplit_once(':') else {
        return Some("the port is missing, write host:port");
    };
    let is_port =
        port.bytes().all(|byte| byte.is_ascii_digit()) && port.parse::<u16>().is_ok_and(|port| port > 0);
    if !is_port {
        return Some("a port is a number from 1 to 65535");
    }
    if let Some(inside) = host.strip_prefix('[') {
        // The zone of a link-local address (RFC 4007 § 11) follows a percent sign.
        let address = inside.strip_suffix(']').map(|inside| inside.split('%').next().unwrap_or_default());
        let is_address = address.is_some_and(|address| address.parse::<Ipv6Addr>().is_ok());
        return (!is_address).then_some("brackets hold an IPv6 address");
    }
    if host.contains(':') {
        return Some("an IPv6 address must be in brackets, such as [2001:db8::1]:7450");
    }
    // RFC 1123 forbids underscores in host names, but they are common and so accepted.
    let is_name = !host.is_empty()
        && host.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_' | b'.'));
    (!is_name).then_some("the host is a DNS name or an IP address")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_is_a_host_and_a_port() {
        for good in [
            "10.0.0.1:7450",
            "peers-0.payments.svc:7450",
            "a_b.example.org.:1",
            "[2001:db8::1]:65535",
            "[fe80::1%3]:7450",
        ] {
            assert_eq!(check(good), Ok(()), "{good}");
        }
        for (wrong, expected) in [
            ("10.0.0.1", "the port is missing"),
            ("example.org", "the port is missing"),
            ("", "the port is missing"),
            ("10.0.0.1:", "a port is a number"),
            ("10.0.0.1:0", "a port is a number"),
            ("10.0.0.1:+80", "a port is a number"),
            ("10.0.0.1:65536", "a port is a number"),
            ("2001:db8::1:7450", "an IPv6 address must be in brackets"),
            ("[2001:db8::1:7450", "brackets hold an IPv6 address"),
            ("[example.org]:7450", "brackets hold an IPv6 address"),
            (":7450", "the host is a DNS name"),
            ("http://example.org:7450", "an IPv6 address must be in brackets"),
            ("two words:7450", "the host is a DNS name"),
            ("line\nbreak:7450", "the host is a DNS name"),
        ] {
            let error = check(wrong).expect_err(wrong).to_string();
            assert!(
                error.starts_with("record.addresses is '") && error.contains(expected),
                "{wrong}: {error}"
            );
        }
    }
}
