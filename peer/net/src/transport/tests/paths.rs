//! Links over local addresses, and links by hole punching.

use std::net::SocketAddr;
use std::time::Duration;

use sorcha_peer_core::event::{DialError, LinkOrigin, SendPriority};
use sorcha_peer_core::path::{LinkPath, Punch};
use sorcha_peer_core::types::OpId;

use super::{Peer, TestAuthority, id, link, ping};

/// Starts a peer that dials `office` from its shared port. Also returns the address at which `office` sees
/// the peer.
async fn start_shop(authority: &TestAuthority, name: &str, office: &mut Peer) -> (Peer, SocketAddr) {
    let mut shop = authority.peer_with(name, |config| config.shares_port = true).await;
    let (at_shop, at_office) = link(&mut shop, office).await;
    let seen_at = at_office.ends.unwrap().remote;
    assert_eq!(at_shop.ends.unwrap().local, seen_at);
    (shop, seen_at)
}

/// Has paris, the client, and rome punch towards each other. Each expects the peer with the given name. Also
/// returns their introducer.
async fn punch(authority: &TestAuthority, paris_expects: &str, rome_expects: &str) -> [Peer; 3] {
    let mut office = authority.peer("office").await;
    let (paris, paris_at) = start_shop(authority, "paris", &mut office).await;
    let (rome, rome_at) = start_shop(authority, "rome", &mut office).await;
    let op = OpId(2);
    let after = Duration::ZERO;
    paris.transport.punch(Punch {
        op,
        peer: id(paris_expects),
        from: paris_at,
        to: rome_at,
        after,
        is_client: true,
    });
    rome.transport.punch(Punch {
        op,
        peer: id(rome_expects),
        from: rome_at,
        to: paris_at,
        after,
        is_client: false,
    });
    [paris, rome, office]
}

#[tokio::test]
async fn two_peers_link_from_the_ports_at_which_a_third_sees_them() {
    let [mut paris, mut rome, _office] = punch(&TestAuthority::new(), "rome", "paris").await;
    let mut dialled_addresses = rome.transport.subscribe_dialled_addresses();
    let at_paris = paris.up().await;
    let at_rome = rome.up().await;
    assert_eq!((at_paris.opened, at_paris.path), (LinkOrigin::Dialled(OpId(2)), LinkPath::Punched));
    assert_eq!((at_rome.opened, at_rome.path), (LinkOrigin::Accepted, LinkPath::Punched));
    rome.transport.send(at_rome.link, SendPriority::Control, &ping(1));
    assert_eq!(paris.frame().await.0, at_paris.link);
    assert!(dialled_addresses.try_recv().is_err(), "no other peer can dial this address");
}

#[tokio::test]
async fn each_side_of_a_punch_refuses_a_peer_that_was_not_introduced() {
    for (paris_expects, rome_expects) in [("oslo", "paris"), ("rome", "oslo")] {
        let [mut paris, rome, _office] = punch(&TestAuthority::new(), paris_expects, rome_expects).await;
        let error = paris.dial_failed().await;
        assert!(!matches!(error, DialError::Unreachable(_)), "{error}");
        assert_eq!((paris.transport.link_count(), rome.transport.link_count()), (1, 1));
    }
}

#[tokio::test]
async fn a_local_link_and_its_replacement_confirm_no_address() {
    let authority = TestAuthority::new();
    let mut alice = authority.peer("alice").await;
    let mut bob = authority.peer("bob").await;
    let mut dialled_addresses = bob.transport.subscribe_dialled_addresses();
    alice.transport.dial_local(OpId(1), bob.at, id("bob"));
    assert_eq!((alice.up().await.path, bob.up().await.path), (LinkPath::Local, LinkPath::Local));

    authority.renew(&alice, &[]);
    alice.transport.trust_changed();
    assert_eq!((alice.up().await.path, bob.up().await.path), (LinkPath::Local, LinkPath::Local));
    assert!(dialled_addresses.try_recv().is_err());
    assert!(alice.transport.request_dial_back(alice.at.port()).await.is_none());
}

#[tokio::test]
async fn a_peer_without_lan_discovery_refuses_only_local_dials() {
    let authority = TestAuthority::new();
    let mut bob = authority.peer_with("bob", |config| config.discovery.lan = false).await;
    let mut alice = authority.peer("alice").await;
    alice.transport.dial_local(OpId(2), bob.at, id("bob"));
    let error = alice.dial_failed().await;
    assert!(!matches!(error, DialError::Untrusted(_)), "{error}");
    let (_, at_bob) = link(&mut authority.peer("carol").await, &mut bob).await;
    assert_eq!(at_bob.path, LinkPath::Direct);
}

#[tokio::test]
async fn another_member_or_a_stranger_at_a_local_address_is_only_the_wrong_peer() {
    let authority = TestAuthority::new();
    let mut alice = authority.peer("alice").await;
    for mut wrong in [authority.peer("carol").await, TestAuthority::new().peer("bob").await] {
        alice.transport.dial_local(OpId(1), wrong.at, id("bob"));
        let error = alice.dial_failed().await;
        assert!(matches!(error, DialError::OtherPeer { .. }), "{error}");
        assert!(wrong.inputs.try_recv().is_err());
    }
}
