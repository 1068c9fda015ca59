//! Private registers that a manifest declares, in local mode.

use std::time::Duration;

use sorcha_e2e::network::Network;
use sorcha_e2e::{plain, wait};

const SOON: Duration = Duration::from_secs(30);
const ORDERS: &str = "sorcha.local/orders";

fn manifest(members: &str) -> String {
    format!(
        "apiVersion: sorcha.org/v1alpha1\nkind: SorchaPeerNetwork\nmetadata:\n  name: trade\nspec:\n  replicas: 1\n  \
         pools: [{{name: office, replicas: 3}}]\n  registers: [{{name: orders, members: [{members}]}}]\n"
    )
}

fn await_members(network: &Network, count: u64) -> anyhow::Result<()> {
    wait::until(&format!("{count} declared members"), SOON, || {
        let last = network.events("registers").pop()?;
        (last["reason"] == "AllDeclared" && last["registers"][0]["members"] == count).then_some(())
    })
}

fn order(network: &Network, peer: &str, text: &str) -> anyhow::Result<String> {
    let output = network.cli(peer, &["submit", "--register", ORDERS, "--text", text])?.ok()?;
    Ok(output.text().trim().to_owned())
}

fn await_stored(network: &Network, peer: &str, id: &str) -> anyhow::Result<()> {
    wait::until(&format!("{id} at {peer}"), SOON, || {
        network.cli(peer, &["get", id]).ok()?.ok().ok().map(drop)
    })
}

#[test]
fn only_the_members_of_the_manifest_get_a_register() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    std::fs::write(directory.path().join("network.yaml"), manifest("trade-office-*"))?;
    let network = Network::start_in(directory)?;
    await_members(&network, 3)?;
    let first = order(&network, "office-0", "first")?;
    await_stored(&network, "office-1", &first)?;
    await_stored(&network, "office-2", &first)?;
    assert!(order(&network, "peers-0", "from another pool").is_err());

    std::fs::write(network.manifest_file(), manifest("trade-office-0, trade-office-1"))?;
    await_members(&network, 2)?;
    let second = order(&network, "office-0", "second")?;
    await_stored(&network, "office-1", &second)?;
    let removed = network.endpoint("office-2")?;
    wait::until("the removed peer knows of its removal", SOON, || {
        let known =
            plain::request(&removed.api, "GET", &format!("/v1/registers/{ORDERS}"), None, &[], SOON).ok()?;
        (known.json()["isMember"] != true).then_some(())
    })?;
    assert!(order(&network, "office-2", "after its removal").is_err());

    // An open transaction that is published later arrives, and the private one has not.
    network.cli("office-0", &["register", "create-open", ""])?.ok()?;
    let open = network.submit("office-0", "open")?;
    for (peer, private) in [("office-2", &second), ("peers-0", &first), ("peers-0", &second)] {
        await_stored(&network, peer, &open)?;
        assert!(network.cli(peer, &["get", private])?.ok().is_err(), "{peer} holds {private}");
    }
    assert!(!network.cli("peers-0", &["register", "list", "-o", "json"])?.ok()?.text().contains("orders"));
    assert_eq!(network.events("started").len(), 4, "no peer has restarted");
    Ok(())
}

#[test]
fn one_edit_that_replaces_all_members_hands_the_history_over() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    std::fs::write(directory.path().join("network.yaml"), manifest("trade-peers-0"))?;
    let network = Network::start_in(directory)?;
    let first =
        wait::until("the only member takes an order", SOON, || order(&network, "peers-0", "first").ok())?;
    std::fs::write(network.manifest_file(), manifest("trade-office-0, trade-office-1"))?;
    await_members(&network, 2)?;
    await_stored(&network, "office-0", &first)?;
    await_stored(&network, "office-1", &first)?;
    assert!(order(&network, "peers-0", "after its removal").is_err());
    Ok(())
}

#[test]
fn the_advice_after_the_loss_of_the_authority_works_without_kubectl() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    std::fs::write(directory.path().join("network.yaml"), manifest("trade-office-*"))?;
    let mut network = Network::start_in(directory)?;
    await_members(&network, 3)?;
    let state = network.path().join("state/trade");
    let root = wait::until("a peer keeps a copy of the root", SOON, || {
        let mut files = std::fs::read_dir(state.join("trade-office-0/state/kept-roots")).ok()?.flatten();
        let file = files.find(|file| file.path().extension().is_some_and(|extension| extension == "crt"))?;
        std::fs::read_to_string(file.path()).ok()
    })?;
    network.restart(|_| Ok(std::fs::remove_dir_all(state.join("ca"))?))?;

    for name in ["registers", "problems"] {
        let advice = wait::until(&format!("an event `{name}` with the advice"), SOON, || {
            network
                .events(name)
                .iter()
                .map(ToString::to_string)
                .find(|event| event.contains("former authority"))
        })?;
        assert!(advice.contains("retiredRoots") && !advice.contains("kubectl"), "{advice}");
    }
    let own = serde_json::json!({ "trustDomain": "sorcha.local", "retiredRoots": [root] });
    let corrected = format!("{}  partners: [{own}]\n", manifest("trade-office-0, trade-office-1"));
    std::fs::write(network.manifest_file(), corrected)?;
    await_members(&network, 2)
}
