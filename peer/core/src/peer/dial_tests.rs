//! How a starting peer shares its dials between bootstrap addresses and known members.

use super::{Peer, Start};
use crate::config::{Identity, ProtocolConfig};
use crate::event::Output;
use crate::testing;
use crate::types::{Address, Now};

#[test]
fn dead_bootstrap_addresses_leave_a_dial_for_a_known_member() {
    let bootstrap = (0..40).map(|number| Address::new(format!("dead-{number}:7450"))).collect();
    let config = ProtocolConfig { bootstrap, ..ProtocolConfig::default() };
    let member = testing::record("member", 1, 1);
    let start = Start { incarnation: 1, known: vec![member.clone()].into(), ..Start::default() };
    let mut peer = Peer::new(config, Identity { uri: "spiffe://test/test/me".into() }, start, Now::default());
    let dialled: Vec<_> = std::iter::from_fn(|| peer.poll_output())
        .filter_map(|output| if let Output::Dial { expect, .. } = output { Some(expect) } else { None })
        .collect();
    assert_eq!(dialled, [None, None, None, None, Some(member.peer)]);
}
