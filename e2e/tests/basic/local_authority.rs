//! The replacement of a local network's certificate authority.

use std::time::Duration;

use anyhow::ensure;
use sorcha_e2e::network::{Network, manifest};
use sorcha_e2e::wait;

const SOON: Duration = Duration::from_secs(120);

#[test]
fn a_local_network_replaces_its_authority_and_a_later_peer_gets_the_history() -> anyhow::Result<()> {
    let network = Network::start("turn", 2)?;
    let read = |file: &str| std::fs::read_to_string(network.path().join("state/turn").join(file));
    let annotated = |replicas| {
        manifest("turn", replicas)
            .replace("metadata:\n", "metadata:\n  annotations: {sorcha.org/rotate-authority: first}\n")
    };
    let old_root = read("ca/ca.crt")?;
    let before = network.submit("peers-0", "under the old root")?;

    std::fs::write(network.manifest_file(), annotated(2))?;
    wait::until("the old root is retired", SOON, || {
        network.events("authority").pop().filter(|event| event["step"] == "retired")
    })?;
    ensure!(network.events("started").len() == 2, "a peer has restarted");
    ensure!(!read("turn-peers-1/tls/ca.crt")?.contains(&old_root));

    let after = network.submit("peers-1", "under the new root")?;
    std::fs::write(network.manifest_file(), annotated(3))?;
    network.await_held("peers-2", &[before, after], SOON)?;
    ensure!(network.events("authority").len() == 3, "one request starts one rotation");
    ensure!(network.events("problems").is_empty(), "{:?}", network.events("problems"));
    Ok(())
}
