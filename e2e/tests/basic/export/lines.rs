//! `submit --each-line`: files as people save them, bad lines, and peers that are at a limit.

use anyhow::ensure;
use serde_json::json;
use sorcha_e2e::client::await_count;
use sorcha_e2e::peer::Solo;
use sorcha_e2e::released::Release;
use sorcha_e2e::released_programs;

use super::harness::{
    ensure_ends, export, export_texts, run_script, save_as_powershell, start_with_shop, write_numbered_lines,
};

const SUBMIT: &str = "sorcha-peer submit --register prices --each-line";

#[test]
fn equal_lines_stay_and_the_same_file_is_submitted_once_however_it_is_saved() -> anyhow::Result<()> {
    let peer = &Solo::launch("office")?;
    let text = "tea;3\ntea;3\n\ncaf\u{e9};4\n";
    std::fs::write(peer.path().join("unix.csv"), text)?;
    std::fs::write(peer.path().join("excel.csv"), format!("\u{feff}{}\r\n", text.replace('\n', "\r\n")))?;
    std::fs::write(peer.path().join("powershell.csv"), save_as_powershell(text))?;

    let dry_run = run_script(peer, &format!("{SUBMIT} unix.csv --dry-run"))?.ok()?.text();
    ensure!(
        dry_run.starts_with("This would publish up to 3 transactions to all peers, in the open register "),
        "{dry_run}"
    );
    let first = run_script(peer, &format!("{SUBMIT} powershell.csv --header kind:price"))?.ok()?;
    assert_eq!(first.text(), "submitted 3 transactions\n");
    for file in ["unix.csv", "excel.csv"] {
        ensure_ends(peer, &format!("{SUBMIT} {file}"), 4, "an earlier run has submitted every line")?;
    }
    assert_eq!(export_texts(peer, "")?, ["tea;3", "tea;3", "caf\u{e9};4"]);
    assert_eq!(export(peer, "")?[2]["headers"], json!({"kind": "price"}));

    run_script(peer, "sorcha-peer submit --register offers --each-line unix.csv")?.ok()?;
    for _ in 0..2 {
        run_script(peer, &format!("{SUBMIT} unix.csv --idempotency-key tuesday"))?.ok()?;
    }
    await_count(peer, 9)
}

#[test]
fn equal_input_from_a_pipe_is_new_in_each_run_unless_it_has_a_key() -> anyhow::Result<()> {
    let peer = &Solo::launch("office")?;
    let piped = format!("printf 'coffee\\ntea\\n' | {SUBMIT} -");
    for _ in 0..2 {
        assert_eq!(run_script(peer, &piped)?.ok()?.text(), "submitted 2 transactions\n");
    }
    // The run ends after its first line, and names the key that continues it.
    let stopped = run_script(peer, &format!("{piped} --ack 1 --wait 100ms"))?.err;
    let key = stopped.trim_end().trim_end_matches('.').rsplit(' ').next().unwrap_or_default();
    let resumed = run_script(peer, &format!("{piped} --idempotency-key {key}"))?.ok()?.text();
    assert_eq!(resumed, "submitted 1 transaction, and skipped 1 line that the peer had already\n");
    await_count(peer, 6)
}

#[test]
fn lines_that_are_checked_as_json_get_that_type() -> anyhow::Result<()> {
    let peer = &Solo::launch("office")?;
    run_script(peer, &format!("printf '{{}}\\n{{\\n' | {SUBMIT} - --yes"))?.ok()?;
    run_script(peer, &format!("echo '{{}}' | {SUBMIT} - --header Content-Type:application/ld+json"))?.ok()?;
    let types: Vec<_> =
        export(peer, "")?.iter().map(|line| line["headers"]["content-type"].clone()).collect();
    assert_eq!(json!(types), json!(["application/json", null, "application/ld+json"]));
    Ok(())
}

#[test]
fn a_file_that_an_earlier_release_has_half_submitted_is_stored_once() -> anyhow::Result<()> {
    let released = released_programs!(Release::Latest);
    let peer = &Solo::launch("office")?;
    std::fs::write(peer.path().join("prices.jsonl"), "[1]\n[2]\n")?;
    let earlier = SUBMIT.replace("sorcha-peer", &released.peer.display().to_string());
    ensure_ends(peer, &format!("{earlier} prices.jsonl --ack 1 --wait 100ms"), 5, "line 1 is accepted")?;
    run_script(peer, &format!("{SUBMIT} prices.jsonl"))?.ok()?;
    assert_eq!(export_texts(peer, "")?, ["[1]", "[2]"]);
    Ok(())
}

#[test]
fn empty_rows_are_skipped_and_a_missing_or_mistyped_register_is_refused() -> anyhow::Result<()> {
    let peer = &Solo::launch("office")?;
    std::fs::write(peer.path().join("rows.CSV"), "{tea};;3\r\n;;\r\n\"\",\"\"\r\n")?;
    for register in ["prices", "prices-eu", "prices-us", "till1", "till2"] {
        let script = format!("sorcha-peer submit --register {register} --each-line rows.CSV");
        let output = run_script(peer, &script)?.ok()?;
        assert_eq!((output.text().as_str(), output.err.as_str()), ("submitted 1 transaction\n", ""));
    }
    ensure_ends(peer, "sorcha-peer submit --register price --each-line rows.CSV", 4, "did you mean prices?")?;
    ensure_ends(peer, "sorcha-peer submit --each-line rows.CSV", 4, "add --register")
}

#[test]
fn a_bad_line_is_named_and_nothing_is_submitted() -> anyhow::Result<()> {
    let peer = &Solo::launch("office")?;
    let files: [(&str, &[u8], &str); 5] = [
        (
            "cells.csv",
            b"1;24\" screen\r\n2;\"a \"\"b\"\"\"\r\n3;\"Main St.\nBerlin\"\r\n",
            "line 3 ends within a quoted cell",
        ),
        ("prices.jsonl", b"1\n\n{\"tea\": 3\n", "prices.jsonl: line 3 is not JSON"),
        ("pretty.txt", b"{\n  \"tea\": 3\n}\n", "line 1 is not JSON"),
        ("ansi.csv", b"tea\r\ncaf\xe9\r\n", "line 2 is not UTF-8"),
        ("prices.gz", b"\x1f\x8b\x08\0\0\0", "compressed"),
    ];
    for (name, content, expected) in files {
        std::fs::write(peer.path().join(name), content)?;
        ensure_ends(peer, &format!("{SUBMIT} {name}"), 2, expected)?;
    }
    ensure_ends(peer, &format!("{SUBMIT} missing.txt"), 2, "missing.txt cannot be read")?;
    ensure_ends(peer, &format!("{SUBMIT} pretty.txt --yes --private"), 4, "line 1 is refused")?;
    ensure_ends(peer, &format!("{SUBMIT} /dev/null"), 0, "is empty")?;
    assert_eq!(export(peer, "")?.len(), 0);
    run_script(peer, &format!("{SUBMIT} prices.jsonl --yes"))?.ok()?;
    await_count(peer, 2)
}

#[test]
fn nothing_is_imported_if_the_peer_would_refuse_a_later_line() -> anyhow::Result<()> {
    let peer = &Solo::prepare("office")?;
    peer.configure("limits: {bodyBytesMax: 4Ki}\nregisters: {onlyListed: true, open: [orders]}\n")?;
    let _running = peer.start()?;
    // With different headers, the good lines take more than one call to check.
    let good = (0..1_500)
        .map(|number| json!({ "register": "orders", "text": "", "headers": { "n": number.to_string() } }));
    let good: Vec<String> = good.map(|line| line.to_string()).collect();
    for bad in [
        json!({ "register": "order", "text": "" }),
        json!({ "register": "orders", "text": "", "headers": { "a b": "" } }),
        json!({ "register": "orders", "text": "x".repeat(5_000) }),
    ] {
        std::fs::write(peer.path().join("export.jsonl"), format!("{}\n{bad}\n", good.join("\n")))?;
        for options in ["", "--dry-run"] {
            ensure_ends(
                peer,
                &format!("sorcha-peer submit --import export.jsonl {options}"),
                4,
                "line 1501 is refused",
            )?;
        }
    }
    assert_eq!(export(peer, "")?.len(), 0);
    Ok(())
}

#[test]
fn no_line_follows_one_that_the_peer_refuses_or_cannot_copy() -> anyhow::Result<()> {
    let peer = &Solo::prepare("office")?;
    peer.configure("limits: {bodyBytesMax: 4Ki}\n")?;
    let _running = peer.start()?;
    std::fs::write(peer.path().join("lines.txt"), format!("a\nb\n\n{}\nc\n", "x".repeat(5_000)))?;
    ensure_ends(peer, &format!("{SUBMIT} lines.txt"), 4, "line 4 is refused")?;
    assert_eq!(export_texts(peer, "")?, [""; 0]);
    let script = format!("printf 'd\\ne\\n' | {SUBMIT} - --ack 1 --wait 100ms");
    ensure_ends(peer, &script, 5, "line 1 is accepted and durable at this peer, but no other peers")?;
    assert_eq!(export_texts(peer, "")?, ["d"]);
    Ok(())
}

#[test]
fn a_busy_peer_gets_all_lines_in_order() -> anyhow::Result<()> {
    let peer = &Solo::prepare("office")?;
    peer.configure("limits: {submissionsMax: 20}\n")?;
    let _running = peer.start()?;
    let lines = write_numbered_lines(peer, 600, 8)?;
    run_script(peer, &format!("{SUBMIT} lines.txt"))?.ok()?;
    ensure!(export_texts(peer, "")? == lines);
    Ok(())
}

#[test]
fn an_application_submits_at_its_rate_and_exports_only_what_it_may_read() -> anyhow::Result<()> {
    let peer = &Solo::prepare("office")?;
    let _running = start_with_shop(peer, 20)?;
    let lines = write_numbered_lines(peer, 50, 8)?;
    run_script(peer, &format!("{SUBMIT} lines.txt --token-file shop.token"))?.ok()?;
    let import = r#"echo '{"text": "secret"}' | sorcha-peer --token-file shop.token submit --import -"#;
    run_script(peer, &format!("{import} --register wages"))?.ok()?;
    ensure_ends(peer, &format!("{import} --register news"), 4, "line 1 is refused")?;

    let exported = run_script(peer, "sorcha-peer export --token-file shop.token")?.ok()?;
    assert_eq!(exported.err, "exported 50 transactions\n");
    ensure!(export_texts(peer, "--token-file shop.token")? == lines);
    ensure_ends(peer, "sorcha-peer export --token-file shop.token --register wages", 4, "wages")
}

#[test]
fn a_failed_writer_or_an_unset_variable_submits_nothing() -> anyhow::Result<()> {
    let peer = &Solo::launch("office")?;
    let submit = "sorcha-peer submit - --register prices --idempotency-key";
    ensure_ends(peer, &format!("false | {submit} sale-1"), 4, "standard input is empty")?;
    ensure_ends(peer, &format!("printf tea | {submit} \"$UNSET\""), 2, "the key is empty")?;
    run_script(peer, &format!("printf tea | {submit} sale-1"))?.ok()?;
    ensure!(export_texts(peer, "")? == ["tea"]);
    Ok(())
}

#[test]
fn a_key_from_a_file_with_windows_line_ends_is_the_same_key() -> anyhow::Result<()> {
    let peer = &Solo::launch("office")?;
    for key in ["sale-1", "sale-1\r", " sale-1 "] {
        peer.cli(&["submit", "--text", "tea", "--register", "prices", "--idempotency-key", key])?.ok()?;
    }
    ensure!(export_texts(peer, "")? == ["tea"]);
    Ok(())
}

#[test]
fn a_file_that_grows_is_continued_under_its_key() -> anyhow::Result<()> {
    let peer = &Solo::launch("office")?;
    let submit = "sorcha-peer submit --register prices --each-line day.txt --idempotency-key monday";
    run_script(peer, &format!("echo tea > day.txt && {submit} && echo milk >> day.txt && {submit}"))?.ok()?;
    ensure!(export_texts(peer, "")? == ["tea", "milk"]);
    Ok(())
}

#[test]
fn a_key_with_other_lines_is_refused_and_nothing_is_stored_twice() -> anyhow::Result<()> {
    let peer = &Solo::launch("office")?;
    let submit = |lines: &str| format!("printf '{lines}' | {SUBMIT} - --idempotency-key monday");
    run_script(peer, &submit("tea\\nrum\\n"))?.ok()?;
    ensure_ends(peer, &submit("gin\\nrum\\n"), 4, "'monday' had other content at line 1")?;
    ensure_ends(peer, &submit("\\ntea\\ngin\\nale\\nsoda\\n"), 4, "'monday' had other content at line 3")?;
    assert_eq!(export_texts(peer, "")?, ["tea", "rum"]);
    run_script(peer, &submit("tea\\nrum\\nale\\n"))?.ok()?;
    assert_eq!(export_texts(peer, "")?, ["tea", "rum", "ale"]);
    Ok(())
}
