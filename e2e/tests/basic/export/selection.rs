//! Which transactions `export` selects, and how it fails if they may be fewer than the user expects.

use anyhow::ensure;
use serde_json::Value;
use sorcha_e2e::client::{await_answer, await_count, await_empty_outbox, submit};
use sorcha_e2e::clock::Clock;
use sorcha_e2e::peer::Solo;
use sorcha_e2e::peers::{certify, configure, network, start_linked};

use super::harness::{ensure_ends, export, export_texts, run_script, write_numbered_lines};

#[test]
fn slips_that_would_skip_or_repeat_everything_are_named() -> anyhow::Result<()> {
    let peer = &Solo::launch("office")?;
    submit(peer, "orders", b"first")?;
    let tail = "sorcha-peer tail --no-follow --raw >> read.txt --cursor";
    ensure_ends(peer, &format!("{tail} \"$UNSET\""), 2, "the name is empty")?;
    ensure_ends(peer, &format!("{tail} billing --from 2999-09-01"), 4, "is in the future")?;
    run_script(peer, &format!("{tail} billing && {tail} billing --from 2999-09-01"))?.ok()?;
    assert_eq!(std::fs::read_to_string(peer.path().join("read.txt"))?, "first");
    ensure_ends(peer, "sorcha-peer export --register orders january.jsonl", 0, "add > january.jsonl")
}

#[test]
fn times_are_those_of_publication_also_at_a_peer_that_has_received_everything_late() -> anyhow::Result<()> {
    let clock = Clock::new()?;
    let [office, late] = network(["office", "late"])?.map(|peer| peer.with_clock(&clock));
    let office = &office;
    let late = &late;
    configure(&[office, late], "")?;
    clock.set(-3600)?;
    certify(&clock, &[office, late])?;
    let _office_running = office.start()?;
    submit(office, "orders", b"old")?;
    let late_running = late.start()?;
    await_count(late, 1)?;
    await_empty_outbox(office)?;
    late_running.stop()?;
    std::fs::remove_dir_all(late.state())?;
    clock.set(0)?;
    submit(office, "orders", b"new")?;

    // With its new disk, this peer receives both transactions now.
    let _late_running = late.start()?;
    await_count(late, 2)?;
    for peer in [office, late] {
        run_script(peer, "sorcha-peer wait --synced")?.ok()?;
        assert_eq!(export_texts(peer, "--from 30m")?, ["new"]);
        assert_eq!(export_texts(peer, "--from 2020-01-01 --until 30m")?, ["old"]);
        for (period, found, left_out) in [("--from", "  new\n", "  old\n"), ("--until", "  old\n", "  new\n")]
        {
            let matches = peer.cli(&["search", period, "30m"])?.ok()?.text();
            ensure!(matches.contains(found) && !matches.contains(left_out), "{period}: {matches}");
        }
    }
    ensure_ends(office, "sorcha-peer export --from 2027", 2, "write a day")?;
    ensure_ends(office, "sorcha-peer export --from 2027-01-01 --until 2027-01-01", 2, "the next day")
}

#[test]
fn an_export_at_a_peer_without_its_network_fails_unless_that_is_allowed() -> anyhow::Result<()> {
    let [office, till] = network(["office", "till"])?;
    let [_office_running, till_running] = start_linked([&office, &till])?;
    write_numbered_lines(&office, 100, 8)?;
    run_script(&office, "sorcha-peer submit --register prices --each-line lines.txt --ack 1")?.ok()?;
    run_script(&till, "sorcha-peer wait --synced")?.ok()?;
    assert_eq!(export_texts(&till, "")?.len(), 100);
    till_running.stop()?;
    await_answer(&office, "/v1/status", |status| status["state"] == "offline")?;
    ensure_ends(&office, "sorcha-peer export", 1, "the peer is offline")?;
    assert_eq!(export_texts(&office, "--allow-incomplete")?.len(), 100);
    Ok(())
}

#[test]
fn an_export_of_a_short_or_mistyped_name_fails_and_writes_nothing() -> anyhow::Result<()> {
    let peer = &Solo::launch("office")?;
    submit(peer, "orders", b"order")?;
    peer.cli(&["register", "create", "sales.berlin"])?.ok()?;
    for (options, hint) in [
        ("--register sales.berlin", "did you mean solo.test/sales.berlin?"),
        ("--register ordrs", "did you mean orders?"),
        ("--register-pattern 'sales.*'", "did you mean 'solo.test/sales.*'?"),
    ] {
        let output = run_script(peer, &format!("sorcha-peer export --register orders {options}"))?;
        ensure!(output.code == Some(4) && output.out.is_empty() && output.err.contains(hint), "{output:?}");
    }
    for empty in [
        "--register solo.test/sales.berlin",
        "--register-pattern 'solo.test/*'",
        "--register orders --until 1h",
    ] {
        assert_eq!(export(peer, empty)?.len(), 0);
    }
    Ok(())
}

#[test]
fn a_pattern_without_quotes_or_in_the_place_of_a_name_gets_a_hint() -> anyhow::Result<()> {
    let peer = &Solo::launch("office")?;
    for register in ["sales.berlin", "news", "odd*"] {
        submit(peer, register, register.as_bytes())?;
    }
    run_script(peer, "touch sales.csv news notes.txt")?.ok()?;
    assert_eq!(export_texts(peer, "--register-pattern 'sales.*' --register news")?, ["sales.berlin", "news"]);
    for (command, unknown) in [("sorcha-peer export", 4), ("sorcha-peer tail --no-follow", 0)] {
        for (options, code, hint) in [
            ("--register 'sales.*'", unknown, "--register-pattern 'sales.*', with the quotes"),
            ("--register sales.*", unknown, "in quotes, as in --register-pattern"),
            (
                "--register-pattern sales.*",
                unknown,
                "sales.csv is no register of this peer, but the name of a file",
            ),
            ("--register-pattern n*", 2, "in quotes, as in --register-pattern"),
        ] {
            ensure_ends(peer, &format!("{command} {options}"), code, hint)?;
        }
        let literal = run_script(peer, &format!("{command} --register news --register 'odd*'"))?.ok()?;
        ensure!(literal.text().lines().count() == 2 && !literal.err.contains("warning"), "{}", literal.err);
    }
    ensure_ends(peer, "sorcha-peer tail --no-follow news.today", 2, "name each register with --register")?;
    ensure_ends(peer, "sorcha-peer export news", 4, "write --register news")?;
    ensure_ends(peer, "sorcha-peer search --register-pattern n*", 2, "in quotes, as in --register-pattern")
}

#[test]
fn an_export_has_the_transactions_that_a_search_finds() -> anyhow::Result<()> {
    let peer = &Solo::launch("office")?;
    submit(peer, "orders&header=batch:b1", br#"{"order":1001,"customer":"Zo\u00eb"}"#)?;
    submit(peer, "orders&header=batch:b1&header=order-id:1001", b"refund")?;
    submit(peer, "orders&header=batch:b2", b"order 1002")?;
    // The text lies across the border between the parts that are searched at a time.
    submit(peer, "scans", format!("{}1001", "x".repeat((1 << 20) - 2)).as_bytes())?;
    for (terms, count) in [
        ("1001", 3),
        ("ZO\u{cb}", 1),
        ("1001 REFUND", 1),
        ("--header batch:b1", 2),
        ("order --header Batch", 2),
        ("--header batch:b1 --header order-id", 1),
        ("--header batch:B1", 0),
    ] {
        let found = run_script(peer, &format!("sorcha-peer search -o json --oldest-first {terms}"))?.ok()?;
        let found = found.json_lines()?;
        let found: Vec<&Value> = found.iter().map(|line| &line["transaction"]["id"]).collect();
        let exported = export(peer, terms)?;
        let exported: Vec<&Value> = exported.iter().map(|line| &line["id"]).collect();
        ensure!(exported == found && found.len() == count, "{terms}: {exported:?} {found:?}");
    }
    ensure_ends(peer, "sorcha-peer export --header 'batch b1'", 4, "not the name of a header")?;
    ensure_ends(peer, "sorcha-peer export ''", 2, "TEXT")
}
