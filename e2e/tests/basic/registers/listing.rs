//! What a peer lists: its registers, and the members of the network.

use anyhow::ensure;
use sorcha_e2e::client::{SOON, await_answer, create_open, get, items, submit};
use sorcha_e2e::peers::{bootstrap, network, start_linked};
use sorcha_e2e::plain::Connection;

use crate::registers::harness::{ORDERS, create};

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
    let output = owner.cli(&["submit", "--register", "shop-79", "--text", "for all"])?;
    ensure!(output.code == Some(4) && output.err.contains("solo.test/shop-79"), "{output:?}");
    Ok(())
}

#[test]
fn open_registers_are_listed_with_their_look_alikes_and_apart_from_the_private_ones() -> anyhow::Result<()> {
    let [owner] = &network(["owner"])?;
    let _running = start_linked([owner])?;
    for register in ["orders", "orders", "orders "] {
        owner.cli(&["submit", "--register", register, "--text", "a"])?.ok()?;
    }
    let both = owner.cli(&["register", "list"])?.ok()?;
    assert_eq!(both.text().trim_end(), "there are no private registers here");
    let open = owner.cli(&["register", "list", "--open"])?.ok()?.text();
    ensure!(both.err.contains(&open), "{both:?}");
    ensure!(open.lines().any(|row| row.starts_with("\"orders \"") && row.ends_with(" orders")), "{open}");
    let json = owner.cli(&["register", "list", "-o", "json"])?.ok()?.json()?;
    ensure!(items(&json["registers"]).is_empty() && json["openRegisters"][0]["transactions"] == 2, "{json}");
    Ok(())
}

#[test]
fn neither_a_partial_peer_nor_one_outside_a_private_register_is_behind() -> anyhow::Result<()> {
    let [owner, outsider, shop] = &network(["owner", "outsider", "shop"])?;
    shop.configure(&format!("{}registers: {{hold: [news]}}\n", bootstrap([owner, outsider])))?;
    let _running = start_linked([owner, outsider, shop])?;
    create(owner, ORDERS, &[shop])?;
    create_open(&[owner], "news")?;
    create_open(&[owner], "weather")?;
    for register in [ORDERS, "news", "weather"] {
        submit(owner, register, b"text")?;
    }
    for peer in [owner, outsider, shop] {
        // By name: outsider, owner, shop.
        let answer = await_answer(peer, "/v1/members", |answer| {
            items(&answer["members"])
                .iter()
                .map(|member| member["transactions"].as_u64())
                .eq([2, 2, 1].map(Some))
        })?;
        for member in items(&answer["members"]) {
            assert_eq!(member["behind"], 0, "{answer}");
            assert_eq!(member["partial"], member["name"] == "shop", "{answer}");
        }
    }
    let table = owner.cli(&["members"])?.ok()?.text();
    ensure!(table.contains("partial"), "{table}");
    Ok(())
}

#[test]
fn being_in_sync_is_not_claimed_for_a_register_without_a_linked_member() -> anyhow::Result<()> {
    let [till, neighbour, office] = &network(["till", "neighbour", "office"])?;
    let [_till_runs, _neighbour_runs, office_runs] = start_linked([till, neighbour, office])?;
    create(office, ORDERS, &[till])?;
    till.cli(&["wait", "--synced", "--timeout", "1m"])?.ok()?;
    office_runs.stop()?;
    await_answer(till, "/v1/status", |status| status["peersLinked"] == 1)?;
    assert_eq!(
        till.cli(&["wait", "--synced", "--timeout", "1m"])?.ok()?.text(),
        "till is in sync with 1 linked peer, but has no link to another member of solo.test/orders\n"
    );
    Ok(())
}
