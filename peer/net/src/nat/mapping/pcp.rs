//! Encodes requests and parses answers of the Port Control Protocol (RFC 6887), as far as mapping a TCP port
//! needs it. `lease` sends them.

use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::time::Duration;

const VERSION: u8 = 2;
/// The opcode MAP (§ 11).
const MAP: u8 = 1;
/// Added to the opcode in an answer.
const RESPONSE_FLAG: u8 = 0x80;
/// The IP protocol number.
const TCP: u8 = 6;
const HEADER_BYTES: usize = 24;

/// Needed to renew or release a mapping.
pub type Nonce = [u8; 12];

/// A request for a mapping; a lifetime of 0 releases it. `external` is the previous or preferred address, or
/// all zeros, as for a release (§ 15.1). Over IPv6 it opens the router's firewall.
pub(super) fn request(
    nonce: Nonce,
    client: IpAddr,
    port: u16,
    external: SocketAddr,
    lifetime: Duration,
) -> Vec<u8> {
    let mut bytes = vec![VERSION, MAP, 0, 0];
    bytes.extend((lifetime.as_secs() as u32).to_be_bytes());
    bytes.extend(mapped_to_ipv6(client).octets());
    bytes.extend(nonce);
    bytes.extend([TCP, 0, 0, 0]);
    bytes.extend(port.to_be_bytes());
    bytes.extend(external.port().to_be_bytes());
    bytes.extend(mapped_to_ipv6(external.ip()).octets());
    bytes
}

/// External address and lifetime, or an error; `None` if this is the answer to another request.
pub(super) fn parse(bytes: &[u8], nonce: Nonce, port: u16) -> Option<Result<(SocketAddr, Duration), String>> {
    let [version, operation, _, code, lifetime @ ..] = bytes else { return None };
    if operation & RESPONSE_FLAG == 0 {
        return None;
    }
    // A router with NAT-PMP only answers in that format.
    if *version != VERSION {
        return Some(Err("it supports another version".to_owned()));
    }
    if *code != 0 {
        return Some(Err(result_code_text(*code)));
    }
    let map = bytes.get(HEADER_BYTES..HEADER_BYTES + 36)?;
    let is_ours = map[..12] == nonce && map[12] == TCP && map[16..18] == port.to_be_bytes();
    let external = Ipv6Addr::from(<[u8; 16]>::try_from(&map[20..36]).ok()?).to_canonical();
    let lifetime = u32::from_be_bytes(*lifetime.first_chunk()?);
    let external = SocketAddr::new(external, u16::from_be_bytes([map[18], map[19]]));
    is_ours.then_some(Ok((external, Duration::from_secs(lifetime.into()))))
}

fn mapped_to_ipv6(address: IpAddr) -> Ipv6Addr {
    match address {
        IpAddr::V4(address) => address.to_ipv6_mapped(),
        IpAddr::V6(address) => address,
    }
}

/// § 7.4.
fn result_code_text(code: u8) -> String {
    let why = match code {
        1 => "it supports another version",
        2 => "it does not allow mappings",
        7 => "it has no connection to the internet",
        8 => "it has no mappings left",
        9 => "it does not map TCP",
        10 => "this machine has the maximum number of mappings",
        11 => "the external port or address is not available",
        12 => "there is another NAT in between",
        _ => return format!("it refuses (code {code})"),
    };
    why.to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    const NONCE: Nonce = *b"a nonce of 1";

    fn answer(code: u8, port: u16) -> Vec<u8> {
        let external = "198.51.100.7:9000".parse().unwrap();
        let mut bytes = request(NONCE, [192, 168, 1, 2].into(), port, external, Duration::from_secs(600));
        bytes[1] |= RESPONSE_FLAG;
        bytes[3] = code;
        bytes
    }

    #[test]
    fn a_request_has_the_format_of_the_rfc() {
        let bytes =
            request(NONCE, [192, 168, 1, 2].into(), 7450, ([0; 4], 7450).into(), Duration::from_secs(1_200));
        // § 7.1 and § 11.1.
        let expected = [
            "02010000 000004b0 00000000000000000000ffffc0a80102",
            "61206e6f6e6365206f662031 06000000 1d1a 1d1a 00000000000000000000ffff00000000",
        ];
        assert_eq!(hex::encode(bytes), expected.concat().replace(' ', ""));
    }

    #[test]
    fn answers_to_other_requests_are_ignored() {
        let mapped = Some(Ok(("198.51.100.7:9000".parse().unwrap(), Duration::from_secs(600))));
        assert_eq!(parse(&answer(0, 7450), NONCE, 7450), mapped);
        assert_eq!(parse(&answer(0, 7450), *b"another one.", 7450), None);
        assert_eq!(parse(&answer(0, 7451), NONCE, 7450), None);
        assert_eq!(parse(&answer(0, 7450)[..50], NONCE, 7450), None);
        assert_eq!(parse(&[], NONCE, 7450), None);
        assert_eq!(parse(&answer(2, 7450), NONCE, 7450), Some(Err("it does not allow mappings".to_owned())));
        let nat_pmp = [0, 0x81, 0, 1, 0, 0, 0, 0];
        assert_eq!(parse(&nat_pmp, NONCE, 7450), Some(Err("it supports another version".to_owned())));
    }
}
