//! The format of a beacon.
//!
//! | bytes | content |
//! |---|---|
//! | 12 | a random nonce |
//! | 32 | the sender's id, encrypted |
//! | 2 | its peer port, big-endian, encrypted |
//! | 16 | the tag of ChaCha20-Poly1305 (RFC 8439), which also covers the sender's IP address |
//!
//! Without the key, every beacon looks like new random bytes. The key is derived from the network's name and
//! from the root of the sender's certificate. A receiver tries each root that it knows, so beacons keep
//! working while a CA is replaced.
//!
//! A beacon is only a hint: the TLS handshake proves who listens. It has no time, so wrong clocks do not
//! matter. A replay is valid only from the address of the original.

use std::net::IpAddr;

use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, MAX_TAG_LEN, NONCE_LEN, Nonce, UnboundKey};
use ring::hkdf::{HKDF_SHA256, Salt};
use sorcha_peer_core::types::PeerId;
use sorcha_peer_system::random;

/// The length of every beacon.
pub(super) const BEACON_BYTES: usize = NONCE_LEN + size_of::<PeerId>() + size_of::<u16>() + MAX_TAG_LEN;
/// Domain separation of the key. Another format needs another salt.
const KEY_SALT: &[u8] = b"sorcha-beacon-v1";

/// The content of a beacon.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Beacon {
    pub(super) peer: PeerId,
    pub(super) port: u16,
}

/// Encrypts and decrypts the beacons of the peers that have one network and one root.
pub(super) struct BeaconKey(LessSafeKey);

impl BeaconKey {
    pub(super) fn derive(network: &str, root_sha256: &[u8; 32]) -> Self {
        let secret = Salt::new(HKDF_SHA256, KEY_SALT).extract(root_sha256);
        let info = [network.as_bytes()];
        let key = secret.expand(&info, &CHACHA20_POLY1305).expect("HKDF can derive 32 bytes");
        Self(LessSafeKey::new(UnboundKey::from(key)))
    }

    /// Returns the datagram to send from the address `source`.
    pub(super) fn seal(&self, beacon: Beacon, source: IpAddr) -> Vec<u8> {
        let nonce: [u8; NONCE_LEN] = random::bytes();
        let mut content = [&beacon.peer.as_bytes()[..], &beacon.port.to_be_bytes()[..]].concat();
        self.0
            .seal_in_place_append_tag(
                Nonce::assume_unique_for_key(nonce),
                associated_data(source),
                &mut content,
            )
            .expect("a beacon is short enough to encrypt");
        [&nonce[..], &content[..]].concat()
    }

    /// `None` unless the datagram was sealed with this key for the address `source`.
    pub(super) fn open(&self, datagram: &[u8], source: IpAddr) -> Option<Beacon> {
        let (nonce, sealed) = datagram.split_first_chunk::<NONCE_LEN>()?;
        let nonce = Nonce::assume_unique_for_key(*nonce);
        let mut sealed = sealed.to_vec();
        let content = self.0.open_in_place(nonce, associated_data(source), &mut sealed).ok()?;
        let (peer, port) = content.split_first_chunk::<32>()?;
        Some(Beacon { peer: PeerId::from_bytes(*peer), port: u16::from_be_bytes(port.try_into().ok()?) })
    }
}

fn associated_data(source: IpAddr) -> Aad<[u8; 16]> {
    Aad::from(match source {
        IpAddr::V4(source) => source.to_ipv6_mapped().octets(),
        IpAddr::V6(source) => source.octets(),
    })
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    const SOURCE: IpAddr = IpAddr::V4(Ipv4Addr::new(192, 168, 1, 12));

    fn key_and_beacon() -> (BeaconKey, Beacon) {
        let peer = PeerId::of_uri("spiffe://acme/acme/till-2");
        (BeaconKey::derive("acme", &[1; 32]), Beacon { peer, port: 7450 })
    }

    #[test]
    fn a_beacon_opens_only_in_its_network_and_from_its_sender() {
        let (key, beacon) = key_and_beacon();
        let datagram = key.seal(beacon, SOURCE);
        assert_eq!(datagram.len(), BEACON_BYTES);
        assert_eq!(key.open(&datagram, SOURCE), Some(beacon));
        assert_eq!(key.open(&datagram, [192, 168, 1, 13].into()), None);
        assert_eq!(BeaconKey::derive("other", &[1; 32]).open(&datagram, SOURCE), None);
        assert_eq!(BeaconKey::derive("acme", &[2; 32]).open(&datagram, SOURCE), None);
    }

    #[test]
    fn a_changed_or_shortened_beacon_is_ignored() {
        let (key, beacon) = key_and_beacon();
        for index in 0..BEACON_BYTES {
            let mut datagram = key.seal(beacon, SOURCE);
            assert_eq!(key.open(&datagram[..index], SOURCE), None);
            datagram[index] ^= 1;
            assert_eq!(key.open(&datagram, SOURCE), None);
        }
    }

    #[test]
    fn the_beacons_of_a_peer_have_no_byte_in_common() {
        let (key, beacon) = key_and_beacon();
        let datagrams = [(); 8].map(|()| key.seal(beacon, SOURCE));
        for (index, byte) in datagrams[0].iter().enumerate() {
            assert!(datagrams.iter().any(|datagram| datagram[index] != *byte), "byte {index}");
        }
    }
}
