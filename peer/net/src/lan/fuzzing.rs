//! Fuzz target for beacons.

use std::net::IpAddr;

use sorcha_peer_core::types::PeerId;

use super::beacon::{Beacon, BeaconKey};

/// Opens the input, and a real beacon whose bits the input flips. Only the unchanged beacon is valid.
pub fn beacon(input: &[u8]) {
    let key = BeaconKey::derive("net", &[1; 32]);
    let source = IpAddr::from([192, 0, 2, 7]);
    assert_eq!(key.open(input, source), None);
    let beacon = Beacon { peer: PeerId::from_bytes([2; 32]), port: 7450 };
    let sealed = key.seal(beacon, source);
    let changed: Vec<u8> = sealed.iter().zip(input).map(|(byte, flips)| byte ^ flips).collect();
    assert_eq!(key.open(&changed, source), (changed == sealed).then_some(beacon));
}
