//! A partner that shares only private registers neither reads nor writes the open ones.

use std::time::Duration;

use sorcha_peer_core::Input;
use sorcha_peer_core::message::Message;
use sorcha_peer_core::register::OpenRegisters;
use sorcha_peer_core::sharing::OpenSharing;

use super::Network;

const SECOND: Duration = Duration::from_secs(1);

fn share(is_shared: bool) -> OpenSharing {
    OpenSharing::with_domains([("sim.test".to_owned(), is_shared)].into())
}

/// Two peers, of which only the first restricts the other.
fn start_pair() -> Network {
    Network::with(2, |peer, config| config.sharing = share(peer != 0))
}

#[test]
fn a_restricted_peer_gets_nothing_even_if_it_ignores_the_hello_and_knows_an_id() {
    let mut network = start_pair();
    network.submit(0, 1, b"payroll".to_vec());
    network.submit(1, 1, b"forged prices".to_vec());
    let ids = [0, 1].map(|peer| network.accepted(peer, 1));
    let mut pings = 0;
    network.probe.tamper = Some(Box::new(move |from, _, frame| {
        match (from, &mut frame.message) {
            (0, Message::Hello(hello)) => hello.holds = OpenRegisters::All,
            (1, Message::Ping { .. } | Message::Pong { .. }) => {
                pings += 1;
                frame.message = match pings % 4 {
                    0 => Message::Fetch { ids: ids.to_vec(), salt: 0, short_ids: Vec::new(), whole: true },
                    1 => Message::HoldsRequest { ids: ids.to_vec() },
                    _ => return true,
                };
            }
            _ => {}
        }
        true
    }));
    network.run_for(120 * SECOND);

    assert_eq!(ids.map(|id| network.holders(&id)), [1, 1]);
    let sent_by = |peer| network.probe.sent.iter().filter(move |sent| sent.0 == peer).map(|sent| &sent.2);
    assert!(sent_by(1).any(|message| matches!(message, Message::Push(_))));
    assert!(sent_by(1).any(|message| matches!(message, Message::Fetch { .. })));
    assert!(sent_by(1).any(|message| matches!(message, Message::HoldsRequest { .. })));
    for message in sent_by(0) {
        match message {
            Message::Push(_) | Message::Announce { .. } => panic!("{message:?}"),
            Message::Holds { ids } => assert_eq!(ids, &[]),
            Message::Sync(sync) => assert_eq!(sync.ranges, []),
            _ => {}
        }
    }
}

#[test]
fn sharing_begins_and_ends_without_a_restart() {
    let mut network = start_pair();
    for (token, is_shared) in [(1, false), (2, true), (3, false)] {
        network.input(0, Input::TrustDomains { domains: Vec::new(), sharing: share(is_shared) });
        for peer in [0, 1] {
            network.submit(peer, token, b"a body".to_vec());
        }
        network.run_for(20 * SECOND);
        assert_eq!(network.linked(), [1, 1]);
        for peer in [0, 1] {
            let holders = network.holders(&network.accepted(peer, token));
            assert_eq!(holders, 1 + usize::from(is_shared), "submission {token} at {peer}");
            let undelivered = network.machines[peer].core.as_ref().unwrap().view().status().outbox;
            assert_eq!(undelivered, u64::from(!is_shared), "submission {token} at {peer}");
        }
    }
}
