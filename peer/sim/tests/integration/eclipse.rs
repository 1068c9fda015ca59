//! An eclipse attack on newcomers fails unless all bootstrap peers are malicious.

use sorcha_peer_sim::scenario::discovery::Discovery;
use sorcha_peer_sim::scenario::discovery::report::DiscoveryReport;

fn run(introducers: f64) -> DiscoveryReport {
    let text = format!(
        "name: x\npeers: 60\naddresses: 15\nmalicious: 0.3\nmaliciousAddresses: {introducers}\nnewcomers: 12\nstartS: 5\nwatchedS: 75\n"
    );
    Discovery::read(&text).expect("it is a scenario").run()
}

#[test]
fn newcomers_find_honest_peers_when_most_bootstrap_peers_collude() {
    // A higher share than the design requires, so that many newcomers meet only malicious peers at first.
    let report = run(0.8);
    assert_eq!((report.eclipsed, report.missing), (0, 0), "{report:?}");
    assert!(report.honest_links_min > 5, "{report:?}");
}

#[test]
fn newcomers_are_eclipsed_when_all_bootstrap_peers_are_malicious() {
    let report = run(1.0);
    assert_eq!((report.eclipsed, report.honest_links_min), (12, 0), "{report:?}");
}
