//! What `export` writes, `submit --import` publishes again.

use anyhow::ensure;
use serde_json::{Value, json};
use sorcha_e2e::client::{await_count, create_open, run_register_command, submit, text};
use sorcha_e2e::peer::Solo;
use sorcha_e2e::released_programs;

use super::harness::{
    ensure_ends, export, export_texts, run_script, save_as_powershell, write_numbered_lines,
};

const WAGES: &str = "solo.test/wages";
const ARCHIVE: &str = "solo.test/archive";

#[test]
fn bodies_and_headers_reach_another_network_unchanged_also_through_powershell() -> anyhow::Result<()> {
    let source = &Solo::prepare("source")?;
    let target = &Solo::prepare_in("other.test", "target")?;
    let _running = [source.start()?, target.start()?];
    let large: Vec<u8> = (0..700_000_u32).map(|number| (number % 251) as u8).collect();
    let long_text = "Zo\u{eb} \u{1f600}\n".repeat(40_000);
    let bodies: [&[u8]; 6] = [b"same", b"same", b"", b"\xff\0\r\n", &large, long_text.as_bytes()];
    for body in bodies {
        submit(source, "orders", body)?;
    }
    source.cli(&["submit", "--register=news", "--header=author:M\u{fc}ller", "--text=hello"])?.ok()?;

    let exported = source.cli(&["export"])?.ok()?;
    assert_eq!(exported.err, "exported 7 transactions\n");
    ensure!(exported.out.is_ascii());
    std::fs::write(target.path().join("all.jsonl"), save_as_powershell(&exported.text()))?;
    let imported = run_script(target, "sorcha-peer submit --import all.jsonl")?.ok()?;
    assert_eq!((imported.text().as_str(), imported.err.as_str()), ("submitted 7 transactions\n", ""));

    let copies = export(target, "")?;
    assert_eq!(copies.len(), 7);
    for (copy, body) in copies.iter().zip(bodies) {
        assert_eq!(copy["register"], "orders");
        ensure!(target.cli(&["get", text(&copy["id"])])?.ok()?.out == body, "{}", copy["bodyBytes"]);
    }
    assert_eq!(copies[3]["body"], "/wANCg==");
    assert_eq!(copies[6]["register"], "news");
    assert_eq!(copies[6]["headers"], json!({"author": "M\u{fc}ller"}));

    // The ids show that these lines are not new, even in a pipe.
    ensure_ends(target, "cat all.jsonl | sorcha-peer submit --import -", 4, "an earlier run")?;
    let again =
        run_script(target, "sorcha-peer submit --import -o json --idempotency-key again all.jsonl")?.ok()?;
    assert_eq!(again.json()?, json!({"transactions": 7, "duplicates": 0, "erased": 0}));
    Ok(())
}

#[test]
fn private_lines_reach_only_private_registers_and_erased_ones_stay_erased() -> anyhow::Result<()> {
    let peer = &Solo::launch("office")?;
    for name in [WAGES, ARCHIVE] {
        run_register_command(peer, &["create", name, "--members", "office"])?;
    }
    create_open(&[peer], "news")?;
    submit(peer, "news", b"news")?;
    let erased_before = submit(peer, WAGES, b"erased before")?;
    let erased_after = submit(peer, WAGES, b"erased after")?;
    submit(peer, WAGES, b"kept")?;
    run_register_command(peer, &["erase", WAGES, &erased_before, "--reason=request"])?;
    run_script(peer, "sorcha-peer export > all.jsonl")?.ok()?;
    let marks: Vec<Value> = export(peer, "")?.iter().map(|line| line["private"].clone()).collect();
    assert_eq!(marks, [false, true, true]);
    run_register_command(peer, &["erase", WAGES, &erased_after, "--reason=request"])?;

    for register in ["open", "wages", "solo.test/missing"] {
        let script = format!("sorcha-peer submit --import all.jsonl --yes --register {register}");
        ensure_ends(peer, &script, 4, "line 2 is private")?;
    }
    for fields in [["id", "text"], ["register", "text"]] {
        let kept = export(peer, &format!("--register {WAGES}"))?.remove(0);
        let line: Value = fields.into_iter().map(|field| (field, kept[field].clone())).collect();
        std::fs::write(peer.path().join("filtered.jsonl"), line.to_string())?;
        ensure_ends(
            peer,
            "sorcha-peer submit --import filtered.jsonl --register news",
            4,
            "line 1 is private",
        )?;
    }
    ensure_ends(peer, "sorcha-peer submit --each-line all.jsonl --yes --register open", 2, "use --import")?;
    assert_eq!(export_texts(peer, "")?, ["news", "kept"]);

    let script = format!("sorcha-peer submit --import all.jsonl --register {ARCHIVE}");
    ensure_ends(peer, &script, 0, "leaving out 1 transaction erased since the export")?;
    assert_eq!(export_texts(peer, &format!("--register {ARCHIVE}"))?, ["news", "kept"]);
    Ok(())
}

#[test]
fn an_import_names_a_bad_line_and_makes_a_second_copy_only_with_yes() -> anyhow::Result<()> {
    let peer = &Solo::launch("office")?;
    submit(peer, "orders", b"first")?;
    submit(peer, "orders", b"second")?;
    for (source, expected) in [
        ("sorcha-peer export | head -c -9", "line 2 is not a line of an export"),
        ("sorcha-peer tail --no-follow -o json", "line 1 has no whole body"),
        ("sorcha-peer search first -o json", "`export`, which takes the same texts"),
        (r#"echo '{"price": 7}'"#, "use --each-line"),
        (r#"echo '{"body": "plain text"}'"#, "not base64"),
        (r#"echo '{"text": "a"}'"#, "names no register"),
    ] {
        ensure_ends(peer, &format!("{source} | sorcha-peer submit --import -"), 2, expected)?;
    }
    ensure_ends(peer, "sorcha-peer export | sorcha-peer submit --import --dry-run -", 0, "a second time")?;
    run_script(peer, "sorcha-peer export second > second.jsonl")?.ok()?;
    ensure_ends(peer, "sorcha-peer submit --import second.jsonl", 4, "add --yes")?;
    let behind_a_new_line = r#"echo '{"register": "news", "text": "a"}' | cat - second.jsonl"#;
    ensure_ends(peer, &format!("{behind_a_new_line} | sorcha-peer submit --import -"), 4, "line 2 already")?;
    assert_eq!(export_texts(peer, "")?, ["first", "second"]);
    ensure_ends(peer, "sorcha-peer submit --import second.jsonl --yes", 0, "a second time")?;
    await_count(peer, 3)
}

#[test]
fn lines_are_submitted_to_and_exported_from_a_released_peer() -> anyhow::Result<()> {
    let released = released_programs!();
    let peer = &Solo::prepare("office")?.by(&released.peer);
    let _running = peer.start()?;
    let lines = write_numbered_lines(peer, 200, 8)?;
    for code in [0, 4] {
        ensure_ends(peer, "sorcha-peer submit --register prices --each-line lines.txt", code, "")?;
    }
    ensure!(export_texts(peer, "--register prices --from 1h --allow-incomplete")? == lines);
    let starred = run_script(peer, "sorcha-peer export --register 'pri*'")?;
    ensure!(starred.out.is_empty() && starred.err.contains("--register-pattern 'pri*'"), "{starred:?}");
    Ok(())
}
