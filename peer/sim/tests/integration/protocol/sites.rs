//! Networks of several sites: a body crosses to each once, and a caller can wait for a holder in another site
//! or zone.

use std::time::Duration;

use sorcha_peer_core::event::Input;
use sorcha_peer_core::failure_domain::FailureDomain;
use sorcha_peer_core::message::Message;
use sorcha_peer_core::types::TxId;

use super::Network;

const SECOND: Duration = Duration::from_secs(1);

/// A linked network with a site and a zone for each peer. Only pushes and announcements spread in it: it
/// reconciles once an hour.
fn labelled(labels: &[(&str, &str)]) -> Network {
    let mut network = Network::with(labels.len(), |at, config| {
        config.site = labels[at].0.into();
        config.zone = labels[at].1.into();
        config.sync_interval = 3600 * SECOND;
    });
    network.run_for(60 * SECOND);
    network
}

fn publish(network: &mut Network, origin: usize, token: u64) -> TxId {
    network.submit(origin, token, token.to_le_bytes().to_vec());
    network.accepted(origin, token)
}

/// The answer to a wait of five seconds at peer 0, and when it came.
fn await_outside(network: &mut Network, token: u64, domain: FailureDomain) -> (u32, Duration) {
    let id = publish(network, 0, token);
    network.input(0, Input::AwaitHolderOutside { token, id, domain, wait: 5 * SECOND });
    let answer = |network: &Network| {
        network.machines[0].journal.holders_replies.iter().find(|(of, _)| *of == token).copied()
    };
    let took = network.run_until(6 * SECOND, "the caller is answered", |network| answer(network).is_some());
    (answer(network).expect("answered").1, took)
}

#[test]
fn a_body_crosses_to_each_site_once() {
    let labels: Vec<_> = (0..15).map(|at| (["us", "uk", "asia"][at / 5], "")).collect();
    let mut network = labelled(&labels);
    network.probe.sent.clear();
    for origin in 0..15 {
        let id = publish(&mut network, origin, origin as u64);
        network.run_until(SECOND / 20, "all hold it", |network| network.holders(&id) == 15);
        network.run_for(SECOND);
    }
    let crosses = |(from, to, message): &&(usize, usize, Message)| {
        from / 5 != to / 5 && matches!(message, Message::Push(push) if push.body.is_some())
    };
    assert_eq!(network.probe.sent.iter().filter(crosses).count(), 2 * 15);
}

#[test]
fn only_a_holder_with_another_label_counts_as_outside() {
    // Peers 1 to 3 answer at once: in the same zone, without a zone, and without any label.
    let mut network = labelled(&[("us", "a"), ("us", "a"), ("us", ""), ("", ""), ("us", "b"), ("uk", "a")]);
    let (holders, took) = await_outside(&mut network, 1, FailureDomain::Site);
    assert!(holders == 1 && took <= 4 * network.delay(), "{holders} after {took:?}");

    network.machines[5].disk.is_stalled = true;
    assert_eq!(await_outside(&mut network, 2, FailureDomain::Site), (0, 5 * SECOND));
    assert_eq!(await_outside(&mut network, 3, FailureDomain::Zone).0, 1);
    network.machines[4].disk.is_stalled = true;
    assert_eq!(await_outside(&mut network, 4, FailureDomain::Zone), (0, 5 * SECOND));
}

#[test]
fn another_site_is_another_zone_unless_it_names_the_same() {
    for (zone, holders) in [("", 1), ("a", 0), ("b", 1)] {
        let mut network = labelled(&[("acme", "a"), ("acme", "a"), ("bank", zone)]);
        assert_eq!(await_outside(&mut network, 1, FailureDomain::Zone).0, holders, "'{zone}'");
    }
}
