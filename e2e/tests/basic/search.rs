//! `sorcha-peer search` with real peers, also in private registers.

use anyhow::ensure;
use serde_json::Value;
use sorcha_e2e::client::{SOON, await_register, run_register_command, submit};
use sorcha_e2e::peer::Solo;
use sorcha_e2e::peers::{network, start_linked};
use sorcha_e2e::wait;

/// The matches of `search` with these arguments.
fn search(peer: &Solo, args: &[&str]) -> anyhow::Result<Vec<Value>> {
    let output = peer.cli(&[&["search", "-o", "json"], args].concat())?.ok()?;
    output.json_lines()
}

#[test]
fn an_order_is_found_and_traced_to_its_cursors() -> anyhow::Result<()> {
    let peer = Solo::launch("alice")?;
    let id = submit(&peer, "orders", b"{\"order\":1001}\n\x1b[2J")?;
    submit(&peer, "orders", b"{\"order\":1002}")?;
    let output = peer.cli(&["search", "order", "1001", "--register", "orders", "--from", "1h"])?.ok()?;
    let line = format!("{}  {}", &id[..8], r#"{"order":1001}\n\u{1b}[2J"#);
    ensure!(output.text().lines().count() == 1 && output.text().contains(&line), "{}", output.text());
    ensure!(output.err.starts_with("found 1 in 2 transactions"), "{}", output.err);
    let oldest = search(&peer, &["--count", "1", "--oldest-first"])?;
    ensure!(oldest.len() == 1 && oldest[0]["transaction"]["id"] == id.as_str(), "{oldest:?}");
    ensure!(search(&peer, &["1001", "--until", "1h"])?.is_empty());

    submit(&peer, "scans", b"\x00\xff\xfeparcel 7\x01\x02end")?;
    let binary = peer.cli(&["search", "parcel"])?.ok()?.text();
    ensure!(binary.ends_with("  parcel 7.end\n"), "{binary}");

    peer.cli(&["tail", "--cursor", "billing", "--yes", "--count", "1"])?.ok()?;
    let trace = peer.cli(&["trace", &id[..8]])?.ok()?.text();
    ensure!(trace.contains("billing (passed)"), "{trace}");
    Ok(())
}

#[test]
fn a_search_names_a_mistyped_register_or_time() -> anyhow::Result<()> {
    let peer = Solo::launch("alice")?;
    submit(&peer, "orders", b"1001")?;
    for register in ["news", "", "o"] {
        submit(&peer, register, b"nothing")?;
    }
    let mistakes: [(&[&str], i32, &str); 4] = [
        (&["search", "1001", "--register", "ordrs"], 0, "did you mean orders?"),
        (&["search", "1001", "--register", "news", "--register", "ordrs"], 0, "did you mean orders?"),
        (&["search", "1001", "--from", "2026"], 2, "write a day"),
        (&["search", "1001", "--from", "2027-01-04", "--until", "2027-01-04"], 2, "give the next day"),
    ];
    for (arguments, code, message) in mistakes {
        let output = peer.cli(arguments)?;
        ensure!(output.code == Some(code) && output.err.contains(message), "{arguments:?}: {output:?}");
    }
    Ok(())
}

#[test]
fn a_search_and_an_export_that_find_nothing_say_how_to_find_an_id_or_a_header() -> anyhow::Result<()> {
    let peer = Solo::launch("alice")?;
    let id = submit(&peer, "orders&header=order-id:1001&header=batch:b1", b"tea")?;
    let trace = format!("trace {}", &id[..8]);
    let mistakes: [(&[&str], &str); 6] = [
        (&[id.as_str()], trace.as_str()),
        (&[&id[..8]], trace.as_str()),
        (&["order-id: 1001"], "write --header order-id:1001"),
        (&["order-id:", "1001"], "write --header order-id:1001"),
        (&["--header", "order-id:1001, batch:b1"], "--header order-id:1001 --header batch:b1"),
        (&["orders"], "write --register orders"),
    ];
    for command in ["search", "export"] {
        for (terms, hint) in mistakes {
            let output = peer.cli(&[&[command][..], terms].concat())?;
            let code = if command == "export" && terms == ["orders"] { 4 } else { 0 };
            ensure!(output.code == Some(code), "{command} {terms:?}: {output:?}");
            ensure!(output.out.is_empty() && output.err.contains(hint), "{command} {terms:?}: {output:?}");
        }
        let output = peer.cli(&[command, "20270104"])?.ok()?;
        ensure!(!output.err.contains("warning"), "{output:?}");
    }
    Ok(())
}

#[test]
fn a_search_and_an_export_name_every_register_that_the_peer_lacks() -> anyhow::Result<()> {
    let peer = Solo::launch("alice")?;
    submit(&peer, "orders", b"1001")?;
    submit(&peer, "north,south", b"1002")?;
    let mistakes: [(&[&str], &str); 4] = [
        (&["--register", "orders,prices"], "repeat --register"),
        (&["--register", "payroll"], "no transaction in register payroll"),
        (&["--register", "payroll", "--register-pattern", "ord*"], "no transaction in register payroll"),
        (&["--register", "payroll", "--register", "solo.test/wages"], "no transaction in register payroll"),
    ];
    for command in ["search", "export"] {
        for (options, warning) in mistakes {
            let output = peer.cli(&[&[command][..], options].concat())?;
            assert_eq!(output.code, Some(if command == "export" { 4 } else { 0 }));
            ensure!(output.err.contains(warning), "{command} {options:?}: {}", output.err);
        }
        let output = peer.cli(&[command, "--register", "north,south"])?.ok()?;
        ensure!(output.text().contains("1002") && !output.err.contains("warning"), "{output:?}");
    }
    Ok(())
}

#[test]
fn a_private_body_is_found_only_at_members_and_until_it_is_erased() -> anyhow::Result<()> {
    const WAGES: &str = "solo.test/wages";
    let [owner, member, other] = &network(["owner", "member", "other"])?;
    let _running = start_linked([owner, member, other])?;
    run_register_command(owner, &["create", "wages", "--members", &member.uri()])?;
    await_register(member, WAGES, |known| known["isMember"] == true)?;
    let small = submit(owner, &format!("{WAGES}&ack=1&header=month:january"), b"wage of Alice")?;
    let large = submit(owner, &format!("{WAGES}&ack=1"), "wage of Alice".repeat(1_000).as_bytes())?;
    submit(owner, &format!("{WAGES}&ack=1"), b"wage of Bob")?;
    ensure!(search(member, &["alice", "--register", WAGES])?.len() == 2);
    ensure!(search(other, &["wage"])?.is_empty());

    run_register_command(owner, &["erase", WAGES, &small, &large, "--reason=request 1"])?;
    ensure!(search(owner, &["alice"])?.is_empty());
    wait::until("the erasure at the member", SOON, || search(member, &["alice"]).ok().filter(Vec::is_empty))?;
    let by_header = search(member, &["january"])?;
    ensure!(by_header[0]["transaction"]["erased"] == true && by_header[0]["excerpt"] == "", "{by_header:?}");

    ensure!(search(member, &["bob"])?.len() == 1);
    run_register_command(member, &["leave", WAGES])?;
    wait::until("that the copy is discarded", SOON, || search(member, &["bob"]).ok().filter(Vec::is_empty))?;
    Ok(())
}
