//! Tests which of two links to one peer is kept, and the delays that the table reports.

use super::*;
use crate::config::{Identity, ProtocolConfig};
use crate::context::StoreStatus;
use crate::event::{LinkOrigin, LinkUp};
use crate::message::LinkPeer;
use crate::network::path::LinkPath;
use crate::types::{Address, Now};

fn open(links: &mut Links, link: u64, peer: &str, dialled: bool, incarnation: u64) {
    let up = LinkUp {
        link: LinkId(link),
        opened: if dialled { LinkOrigin::Replacement } else { LinkOrigin::Accepted },
        peer: LinkPeer { id: PeerId::of_uri(peer), uri: peer.into() },
        address: Address::new("x:1"),
        transport: TransportKind::Stream,
        path: LinkPath::Direct,
        ends: None,
    };
    let mut session = Session::new(up, false, Now::default());
    session.incarnation = incarnation;
    links.insert(session);
}

#[test]
fn queues_lengthen_the_mean_delay_but_not_the_idle_round_trip() {
    let mut links = Links::default();
    open(&mut links, 1, "a", true, 1);
    let store = StoreStatus::new(0, WallTime::default());
    let mut ctx = Context::new(ProtocolConfig::default(), Identity::default(), 1, 1, store, Now::default());
    for rtt in [20, 900, 900].map(Duration::from_millis) {
        let sent = ctx.now.time;
        ctx.now.time = sent + rtt;
        links.record_pong(LinkId(1), sent, Some(rtt), None, &mut ctx);
    }
    assert!(links.mean_delay() > Duration::from_millis(50));
    assert_eq!(links.idle_round_trip(), Duration::from_millis(20));
}

#[test]
fn both_sides_keep_the_link_that_the_lower_id_dialled() {
    let a = "a";
    let b = "b";
    let (low, high) = if PeerId::of_uri(a) < PeerId::of_uri(b) { (a, b) } else { (b, a) };
    // Link 1 was dialled by the lower id, link 2 by the higher; each side may see them in either order.
    for (me, other, mine) in [(low, high, true), (high, low, false)] {
        for order in [[1, 2], [2, 1]] {
            let mut links = Links::default();
            open(&mut links, 1, other, mine, 1);
            open(&mut links, 2, other, !mine, 1);
            let me = PeerId::of_uri(me);
            assert_eq!(links.choose_active(&me, LinkId(order[0])), Some(LinkChoice::First));
            links.choose_active(&me, LinkId(order[1]));
            assert_eq!(
                links.active_link_to(&PeerId::of_uri(other)).map(|session| session.link),
                Some(LinkId(1))
            );
        }
    }
}

#[test]
fn both_sides_keep_the_link_on_the_better_transport() {
    let me = PeerId::of_uri("me");
    let other = PeerId::of_uri("other");
    for better_is_ours in [true, false] {
        for order in [[1, 2], [2, 1]] {
            let mut links = Links::default();
            open(&mut links, 1, "other", better_is_ours, 1);
            open(&mut links, 2, "other", !better_is_ours, 1);
            links.get_mut(LinkId(2)).expect("it is there").transport = TransportKind::Rest;
            for link in order {
                links.choose_active(&me, LinkId(link));
            }
            assert_eq!(links.active_link_to(&other).map(|session| session.link), Some(LinkId(1)));
        }
    }
}

#[test]
fn a_restarted_peer_replaces_its_old_link() {
    let mut links = Links::default();
    let me = PeerId::of_uri("me");
    for dialled in [true, false] {
        open(&mut links, 1, "other", true, 1);
        links.choose_active(&me, LinkId(1));
        open(&mut links, 2, "other", dialled, 2);
        assert_eq!(links.choose_active(&me, LinkId(2)), Some(LinkChoice::Replaces(LinkId(1))));
        links.remove(LinkId(1));
        assert!(links.is_linked(&PeerId::of_uri("other")));
        links.remove(LinkId(2));
        assert!(!links.is_linked(&PeerId::of_uri("other")));
    }
}
