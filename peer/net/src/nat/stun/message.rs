//! Binding requests and their answers (RFC 8489, RFC 5780 § 7), encoded and decoded by `stun-rs`.

use std::net::SocketAddr;

use stun_rs::attributes::discovery::ChangeRequestFlags::{ChangeIp, ChangePort};
use stun_rs::attributes::discovery::{ChangeRequest, OtherAddress};
use stun_rs::attributes::stun::{ErrorCode, MappedAddress, UnknownAttributes, XorMappedAddress};
use stun_rs::methods::BINDING;
use stun_rs::{MessageClass, MessageDecoder, MessageEncoder, StunMessage, StunMessageBuilder, TransactionId};

/// The largest message that is read: passes everywhere without fragmentation (RFC 8489 § 6.1).
pub(super) const MESSAGE_BYTES_MAX: usize = 548;
/// Unknown attributes that an error names.
const UNKNOWN_MAX: usize = 8;
/// Attributes that authenticate the client, which this server does not need: USERNAME, MESSAGE-INTEGRITY,
/// REALM, NONCE and MESSAGE-INTEGRITY-SHA256.
const AUTHENTICATION_ATTRIBUTES: [u16; 5] = [0x0006, 0x0008, 0x0014, 0x0015, 0x001C];
/// "Unknown Attribute" (RFC 8489 § 14.8).
pub(super) const CODE_UNKNOWN_ATTRIBUTE: u16 = 420;

/// Random, so that only a machine that sees the request can answer it.
pub(super) type Id = [u8; 12];

/// The address that a request wants the answer to come from (RFC 5780 § 7.2).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum AnswerFrom {
    /// The one that the request is sent to.
    SameAddress,
    /// The server's same address, other port.
    OtherPort,
    /// The server's other address and other port.
    OtherAddress,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum StunAnswer {
    /// The source address of the request as the server saw it, and another address of the server.
    Mapped { mapped: SocketAddr, other: Option<SocketAddr> },
    /// An error code.
    Refused(u16),
}

pub(super) fn request(id: Id, from: AnswerFrom) -> Vec<u8> {
    let message = message_builder(MessageClass::Request, id);
    encode(&match from {
        AnswerFrom::SameAddress => message.build(),
        AnswerFrom::OtherPort => message.with_attribute(ChangeRequest::new(Some(ChangePort.into()))).build(),
        AnswerFrom::OtherAddress => {
            message.with_attribute(ChangeRequest::new(Some(ChangeIp | ChangePort))).build()
        }
    })
}

/// Returns the id of the request with the answer.
pub(super) fn parse_answer(bytes: &[u8]) -> Option<(Id, StunAnswer)> {
    let message = decode(bytes)?;
    let answer = match message.class() {
        MessageClass::SuccessResponse => {
            // Preferred, since some NATs rewrite plain addresses in packets.
            let xor_mapped = message.get::<XorMappedAddress>();
            let mapped = match xor_mapped.and_then(|attribute| attribute.as_xor_mapped_address().ok()) {
                Some(mapped) => *mapped.socket_address(),
                None => *message.get::<MappedAddress>()?.as_mapped_address().ok()?.socket_address(),
            };
            let other = message.get::<OtherAddress>().and_then(|other| other.as_other_address().ok());
            StunAnswer::Mapped { mapped, other: other.map(|other| *other.socket_address()) }
        }
        MessageClass::ErrorResponse => {
            StunAnswer::Refused(message.get::<ErrorCode>()?.as_error_code().ok()?.error_code().error_code())
        }
        _ => return None,
    };
    Some((*message.transaction_id().as_bytes(), answer))
}

/// The answer to a request from `source`; `None` if it is not a request. Without optional attributes, against
/// amplification: 32 bytes for 20 over IPv4, 44 over IPv6.
pub(super) fn answer_request(request: &[u8], source: SocketAddr) -> Option<Vec<u8>> {
    let request = decode(request).filter(|message| message.class() == MessageClass::Request)?;
    let id = *request.transaction_id().as_bytes();
    let kinds = request.attributes().iter().map(stun_rs::StunAttribute::attribute_type);
    let unknown: Vec<u16> = kinds
        .filter(|kind| {
            kind.is_comprehension_required() && !AUTHENTICATION_ATTRIBUTES.contains(&kind.as_u16())
        })
        .map(|kind| kind.as_u16())
        .take(UNKNOWN_MAX)
        .collect();
    if unknown.is_empty() {
        let message = message_builder(MessageClass::SuccessResponse, id);
        return Some(encode(&message.with_attribute(XorMappedAddress::from(source)).build()));
    }
    let code = stun_rs::ErrorCode::new(CODE_UNKNOWN_ATTRIBUTE, "").ok()?;
    let message = message_builder(MessageClass::ErrorResponse, id).with_attribute(ErrorCode::new(code));
    Some(encode(&message.with_attribute(UnknownAttributes::from(&unknown[..])).build()))
}

fn message_builder(class: MessageClass, id: Id) -> StunMessageBuilder {
    StunMessageBuilder::new(BINDING, class).with_transaction_id(TransactionId::from(id))
}

fn encode(message: &StunMessage) -> Vec<u8> {
    let mut bytes = vec![0; MESSAGE_BYTES_MAX];
    let length = MessageEncoder::default().encode(&mut bytes, message);
    bytes.truncate(length.expect("it has two attributes at most"));
    bytes
}

/// One complete Binding message.
fn decode(bytes: &[u8]) -> Option<StunMessage> {
    let (message, length) = MessageDecoder::default().decode(bytes).ok()?;
    (length == bytes.len() && message.method() == BINDING).then_some(message)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const ID: Id = *b"\xb7\xe7\xa7\x01\xbc\x34\xd6\x86\xfa\x87\xdf\xae";
    const HEADER_BYTES: usize = 20;

    fn bytes(hexadecimal: &str) -> Vec<u8> {
        hex::decode(hexadecimal.replace(char::is_whitespace, "")).unwrap()
    }

    #[test]
    fn the_answers_of_rfc_5769_are_parsed() {
        // § 2.2 and § 2.3: SOFTWARE, XOR-MAPPED-ADDRESS, MESSAGE-INTEGRITY, FINGERPRINT.
        let ipv4 = "0101003c 2112a442 b7e7a701bc34d686fa87dfae 8022000b 7465737420766563746f7220
            00200008 0001a147e112a643 00080014 2b91f599fd9e90c38c7489f92af9ba53f06be7d7 80280004 c07d4c96";
        let ipv6 = "01010048 2112a442 b7e7a701bc34d686fa87dfae 8022000b 7465737420766563746f7220
            00200014 0002a1470113a9faa5d3f179bc25f4b5bed2b9d9 00080014 a382954e4be67bf11784c97c8292c275bfe3ed41
            80280004 c8fb0b4c";
        for (message, mapped) in
            [(ipv4, "192.0.2.1:32853"), (ipv6, "[2001:db8:1234:5678:11:2233:4455:6677]:32853")]
        {
            let answer = StunAnswer::Mapped { mapped: mapped.parse().unwrap(), other: None };
            assert_eq!(parse_answer(&bytes(message)), Some((ID, answer)));
        }
    }

    #[test]
    fn requests_are_those_of_released_peers() {
        let header = "0001 LENG 2112a442 b7e7a701bc34d686fa87dfae";
        for (from, length, rest) in [
            (AnswerFrom::SameAddress, "0000", ""),
            (AnswerFrom::OtherPort, "0008", "0003 0004 00000002"),
            (AnswerFrom::OtherAddress, "0008", "0003 0004 00000006"),
        ] {
            assert_eq!(request(ID, from), bytes(&(header.replace("LENG", length) + rest)), "{from:?}");
        }
    }

    #[test]
    fn a_request_is_answered_with_its_source_address_only() {
        for (source, length) in [("192.0.2.7:40000", 32), ("[2001:db8::7]:40000", 44)] {
            let source = source.parse().unwrap();
            let answer = answer_request(&request(ID, AnswerFrom::SameAddress), source).unwrap();
            assert_eq!(answer.len(), length);
            assert_eq!(parse_answer(&answer), Some((ID, StunAnswer::Mapped { mapped: source, other: None })));
        }
    }

    #[test]
    fn unknown_required_attributes_are_refused_by_name() {
        let source = "192.0.2.7:40000".parse().unwrap();
        let answer = answer_request(&request(ID, AnswerFrom::OtherAddress), source).unwrap();
        assert_eq!(parse_answer(&answer), Some((ID, StunAnswer::Refused(CODE_UNKNOWN_ATTRIBUTE))));
        assert!(answer.ends_with(&bytes("000a0002 00030000")), "{}", hex::encode(&answer));
    }

    #[test]
    fn answers_are_not_answered() {
        let source = "192.0.2.7:40000".parse().unwrap();
        let first = answer_request(&request(ID, AnswerFrom::SameAddress), source).unwrap();
        assert_eq!(answer_request(&first, source), None);
        let mut indication = request(ID, AnswerFrom::SameAddress);
        indication[..2].copy_from_slice(&0x0011_u16.to_be_bytes());
        assert_eq!(answer_request(&indication, source), None);
    }

    #[test]
    fn a_plain_mapped_address_is_the_fallback() {
        let message =
            "01010018 2112a442 b7e7a701bc34d686fa87dfae 00010008 00011234c0000209 802c0008 00010d97c0000202";
        let mapped = "192.0.2.9:4660".parse().unwrap();
        let other = Some("192.0.2.2:3479".parse().unwrap());
        assert_eq!(parse_answer(&bytes(message)), Some((ID, StunAnswer::Mapped { mapped, other })));
    }

    proptest! {
        #[test]
        fn an_answer_is_little_longer_than_its_request(
            attributes in prop::collection::vec((any::<u16>(), prop::collection::vec(any::<u8>(), 0..24)), 0..20),
            ipv6: bool,
        ) {
            let mut message = request(ID, AnswerFrom::SameAddress);
            for (kind, value) in attributes {
                message.extend(kind.to_be_bytes());
                message.extend((value.len() as u16).to_be_bytes());
                message.extend(value);
                message.resize(message.len().next_multiple_of(4), 0);
            }
            let length = (message.len() - HEADER_BYTES) as u16;
            message[2..4].copy_from_slice(&length.to_be_bytes());
            let source = if ipv6 { "[2001:db8::7]:1" } else { "192.0.2.7:1" }.parse().unwrap();
            if let Some(answer) = answer_request(&message, source) {
                prop_assert!(answer.len() <= message.len() + if ipv6 { 24 } else { 12 }, "{} for {}", answer.len(), message.len());
            }
        }

        #[test]
        fn any_bytes_can_be_parsed(mut bytes in prop::collection::vec(any::<u8>(), 0..200), whole: bool) {
            if whole && bytes.len() >= HEADER_BYTES {
                let length = (bytes.len() - HEADER_BYTES) as u16;
                bytes[..2].copy_from_slice(&0x0101_u16.to_be_bytes());
                bytes[2..4].copy_from_slice(&length.to_be_bytes());
                bytes[4..8].copy_from_slice(&0x2112_A442_u32.to_be_bytes());
            }
            let _read = parse_answer(&bytes);
            let _answered = answer_request(&bytes, "192.0.2.7:1".parse().unwrap());
        }
    }
}
