//! Submissions wait while most other peers are behind, and only then.

use std::ops::Range;
use std::time::Duration;

use sorcha_peer_core::Input;
use sorcha_peer_core::tree::Body;

use super::Network;

const SECOND: Duration = Duration::from_secs(1);
/// The unacknowledged pushes from which submissions are delayed.
const WINDOW: usize = 1024;

/// Five linked peers, of which the first has filled its window, and the `slow` next ones write nothing to
/// their disks.
fn network_with_backlog(slow: usize) -> Network {
    let mut network = Network::new(5);
    network.run_until(3 * SECOND, "all are linked", |network| network.linked() == [4; 5]);
    network.run_for(SECOND);
    (1..=slow).for_each(|at| network.machines[at].disk.is_stalled = true);
    submit(&mut network, 0..WINDOW);
    assert_eq!(count_accepted(&network), WINDOW);
    network.run_for(SECOND / 10);
    network
}

fn submit(network: &mut Network, tokens: Range<usize>) {
    tokens.for_each(|token| network.submit(0, token as u64, vec![1]));
}

fn count_accepted(network: &Network) -> usize {
    network.machines[0].journal.replies.iter().filter(|(_, result)| result.is_ok()).count()
}

#[test]
fn submissions_slow_down_and_keep_their_order_until_most_peers_have_caught_up() {
    let mut network = network_with_backlog(3);
    submit(&mut network, WINDOW..3 * WINDOW);
    network.run_for(SECOND / 10);
    assert_eq!(count_accepted(&network), WINDOW + 50, "500 a second");

    network.flush(1);
    network.run_for(Duration::from_millis(7));
    submit(&mut network, 3 * WINDOW..3 * WINDOW + 1);
    network.run_until(SECOND / 5, "all are accepted", |network| count_accepted(network) > 3 * WINDOW);
    assert!(network.machines[0].journal.replies.iter().map(|(token, _)| token).is_sorted());
}

#[test]
fn half_of_the_peers_cannot_slow_submissions_down() {
    let mut network = network_with_backlog(2);
    submit(&mut network, WINDOW..WINDOW + 100);
    assert_eq!(count_accepted(&network), WINDOW + 100);
}

#[test]
fn peers_that_have_stopped_answering_delay_nothing() {
    let mut network = network_with_backlog(4);
    network.probe.tamper = Some(Box::new(|_, _, _| false));
    submit(&mut network, WINDOW..WINDOW + 10);
    network.run_for(3 * SECOND);
    assert_eq!(network.linked()[0], 4);
    submit(&mut network, WINDOW + 10..WINDOW + 100);
    assert_eq!(count_accepted(&network), WINDOW + 100);
}

#[test]
fn a_retry_of_a_delayed_submission_makes_no_second_transaction() {
    let mut network = network_with_backlog(4);
    for token in [9_001, 9_002] {
        network.submit_with(0, token, Body::new(vec![1].into()), "key");
    }
    assert_eq!(count_accepted(&network), WINDOW);
    network.run_for(SECOND / 10);
    assert_eq!(network.accepted(0, 9_001), network.accepted(0, 9_002));
}

#[test]
fn a_stopping_peer_answers_its_delayed_submissions() {
    let mut network = network_with_backlog(4);
    submit(&mut network, WINDOW..2 * WINDOW);
    network.input(0, Input::Shutdown { leaving: false });
    network.run_until(SECOND / 10, "all are accepted", |network| count_accepted(network) == 2 * WINDOW);
}
