//! How soon a peer without links dials again after many failures.

use std::time::Duration;

use sorcha_peer_core::Input;

use super::Network;

const SECOND: Duration = Duration::from_secs(1);
const OFFICE: usize = 0;
const SHOP: usize = 1;

/// The shop is behind a NAT and has never met the office, its bootstrap peer, which has just returned.
fn after_outage(seconds: u32) -> Network {
    let mut network = Network::with(2, |at, config| {
        if at == SHOP {
            config.advertise.clear();
        }
    });
    network.kill(OFFICE);
    network.run_for(seconds * SECOND);
    network.start(OFFICE);
    network
}

fn is_linked(network: &Network) -> bool {
    network.linked()[SHOP] == 1
}

#[test]
fn a_peer_that_knows_no_other_links_within_seconds_when_its_bootstrap_peer_returns() {
    for seconds in [60, 70, 80, 600] {
        after_outage(seconds).run_until(5 * SECOND, "the shop is linked", is_linked);
    }
}

#[test]
fn a_new_certificate_ends_the_backoff() {
    for seconds in 60..64 {
        let mut network = after_outage(seconds);
        network.input(SHOP, Input::CertificateChanged);
        network.run_until(SECOND, "the shop is linked", is_linked);
    }
}

#[test]
fn the_loss_of_the_last_link_shortens_a_backoff_that_began_earlier() {
    const DEPOT: usize = 2;
    for seconds in [600, 610, 620] {
        let mut network = Network::new(3);
        network.run_for(5 * SECOND);
        network.kill(OFFICE);
        network.run_for(seconds * SECOND);
        network.kill(DEPOT);
        let failures =
            |network: &Network| network.machines[SHOP].peer().view().status().bootstrap[0].failures;
        let before = failures(&network);
        network.run_until(5 * SECOND, "the shop dials the office", |network| failures(network) > before);
    }
}
