//! What a peer lists: its private registers, and the members of the network.

use anyhow::ensure;
use sorcha_e2e::plain::Connection;

use crate::harness::{SOON, get, items, network, start_linked};

#[test]
fn registers_are_listed_by_name_up_to_a_limit_and_found_by_their_short_name() -> anyhow::Result<()> {
    let [owner] = &network(["owner"])?;
    let _running = start_linked([owner])?;
    let names: Vec<String> = (10..80).map(|number| format!("solo.test/shop-{number}")).collect();
    let mut connection = Connection::open(&owner.api(), SOON)?;
    for name in names.iter().rev() {
        let request = serde_json::json!({ "name": name, "members": ["owner"] }).to_string();
        let answer = connection.send(
            "POST",
            "/v1/registers",
            "content-type: application/json\r\n",
            request.as_bytes(),
        )?;
        ensure!(answer.code < 300, "{answer:?}");
    }
    for (path, count) in [("/v1/registers", names.len()), ("/v1/registers?limit=3", 3)] {
        let answer = get(owner, path)?;
        let listed: Vec<&str> =
            items(&answer["registers"]).iter().filter_map(|one| one["name"].as_str()).collect();
        assert_eq!(listed, names[..count]);
    }
    let said = owner.cli(&["submit", "--register", "shop-79", "--text", "for all"])?.ok()?;
    ensure!(said.err.contains("--register solo.test/shop-79"), "{said:?}");
    Ok(())
}
