//! What a peer that can be dialled does for others.

use super::fixture::{PUBLIC, TestPeer, at, id, link};
use crate::event::{Input, LinkOrigin, LinkUp, Output};
use crate::network::path::TraversalMessage::{Introduce, Introduced, Observe, Observed};
use crate::network::path::{LinkPath, NatMapping, PunchRefusal, PunchStep};
use crate::types::{Address, LinkId};

fn office() -> TestPeer {
    let mut office = TestPeer::new(&["a", "b", "c"]);
    office.input(Input::Addresses { addresses: vec![Address::new("203.0.113.2:7450")] });
    office
}

fn accept(office: &mut TestPeer, name: &str, source: &str) -> LinkId {
    office.open(LinkUp { opened: LinkOrigin::Accepted, ..link(name, LinkPath::Direct, source) })
}

#[test]
fn a_peer_that_can_be_dialled_sends_nothing_unasked() {
    let mut office = office();
    office.open(link("branch", LinkPath::Direct, "203.0.113.3:7450"));
    office.run_for(60);
    assert_eq!(office.take_sent(), []);
    assert_eq!(office.count(|output| matches!(output, Output::SendBeacon)), 0);
}

#[test]
fn only_peers_at_one_address_that_look_for_neighbours_are_named_to_each_other() {
    let mut office = office();
    let beside = "198.51.100.1:40001";
    let [first, elsewhere, unwilling, second] =
        [("a", PUBLIC), ("b", "198.51.100.2:1"), ("c", "198.51.100.1:2"), ("d", beside)]
            .map(|(name, source)| accept(&mut office, name, source));
    for link in [first, elsewhere, unwilling] {
        office.receive(link, Observe { finds_neighbours: link != unwilling });
        assert_eq!(office.take_sent().len(), 1);
    }
    office.receive(second, Observe { finds_neighbours: true });
    let naming = |address, name| Observed { address: at(address), neighbours: vec![id(name)] };
    assert_eq!(office.take_sent(), [(second, naming(beside, "a")), (first, naming(PUBLIC, "d"))]);
}

#[test]
fn a_request_is_forwarded_with_its_source_at_a_limited_rate_and_never_to_an_older_version() {
    let mut office = office();
    let step = PunchStep::Request(NatMapping::Stable);
    let sender = accept(&mut office, "a", PUBLIC);
    let receiver = accept(&mut office, "b", "198.51.100.2:1");
    office.hello.traversal = false;
    accept(&mut office, "c", "198.51.100.3:1");
    for (name, refusal) in [("c", PunchRefusal::Unsupported), ("d", PunchRefusal::NotLinked)] {
        office.receive(sender, Introduce { to: id(name), step });
        assert_eq!(
            office.take_sent(),
            [(sender, Introduced { from: id(name), address: None, step: PunchStep::Refuse(refusal) })]
        );
    }
    office.run_for(2);
    for _ in 0..100 {
        office.receive(sender, Introduce { to: id("b"), step });
    }
    assert_eq!(
        office.take_sent(),
        vec![(receiver, Introduced { from: id("a"), address: Some(at(PUBLIC)), step }); 64]
    );
}
