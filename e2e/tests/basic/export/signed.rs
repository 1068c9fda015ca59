//! What `export --signed` writes, `verify` accepts without a peer.

use anyhow::ensure;
use serde_json::Value;
use sorcha_e2e::client::{create_open, run_register_command, submit, text};
use sorcha_e2e::peer::Solo;
use sorcha_e2e::released_programs;

use super::harness::{
    ensure_ends, export, export_texts, run_script, save_as_powershell, write_numbered_lines,
};

const SALES: &str = "solo.test/sales";
const WAGES: &str = "solo.test/wages";

#[test]
fn a_signed_export_is_verified_without_its_peer_and_a_changed_one_is_not() -> anyhow::Result<()> {
    let shop = &Solo::prepare("shop")?;
    let running = shop.start()?;
    create_open(&[shop], "news")?;
    create_open(&[shop], "prices")?;
    write_numbered_lines(shop, 600, 8)?;
    run_script(shop, "sorcha-peer submit --register prices --each-line lines.txt")?.ok()?;
    submit(shop, "news", b"takes a number that all open registers share")?;
    submit(shop, "prices", &Vec::from_iter((0..700_000_u32).map(|at| (at % 251) as u8)))?;
    drop(running);
    shop.create_ca("next-ca")?;
    shop.issue("next-ca", &[])?;
    let running = shop.start()?;
    shop.cli(&["submit", "--register=prices", "--header=author:M\u{fc}ller", "--text=new key"])?.ok()?;
    let exported = shop.cli(&["export", "--register=prices", "--signed"])?.ok()?;
    assert_eq!(exported.err, "exported 602 transactions\n");
    drop(running);

    std::fs::write(shop.path().join("prices.jsonl"), &exported.out)?;
    std::fs::write(shop.path().join("windows.jsonl"), save_as_powershell(&exported.text()))?;
    let verify = "sorcha-peer verify --root tls/ca.crt";
    for script in [format!("{verify} prices.jsonl"), format!("cat windows.jsonl | {verify} -")] {
        let verdict = run_script(shop, &script)?.ok()?.text();
        ensure!(
            verdict.starts_with("602 transactions are as shop signed them. No number is missing"),
            "{verdict}"
        );
    }
    let shown =
        shop.cli(&["cert", "show", &shop.path().join("tls/tls.crt").to_string_lossy(), "-o", "json"])?;
    let pin = format!("--pin shop={}", text(&shown.ok()?.json()?[0]["keySha256"]));
    ensure_ends(shop, &format!("tail -n 1 prices.jsonl | {verify} {pin} -"), 0, "")?;
    ensure_ends(shop, &format!("{verify} {pin} prices.jsonl"), 1, "601 invalid lines")?;
    ensure_ends(shop, "sorcha-peer verify --root next-ca/ca.crt prices.jsonl", 1, "601 invalid lines")?;
    ensure_ends(shop, &format!("sed 300d prices.jsonl | {verify} -"), 1, "lacks 1 number")?;
    ensure_ends(shop, &format!("sed '1s/00000000/00000009/' prices.jsonl | {verify} -"), 1, "1 invalid line")
}

#[test]
fn a_signed_export_has_the_numbers_of_erased_transactions_and_neither_their_bodies_nor_other_registers()
-> anyhow::Result<()> {
    let shop = &Solo::launch("shop")?;
    for name in [SALES, WAGES, "solo.test/copy"] {
        run_register_command(shop, &["create", name, "--members", "shop"])?;
    }
    submit(shop, SALES, b"first sale")?;
    let small = submit(shop, SALES, b"secret sale")?;
    submit(shop, WAGES, b"secret wage")?;
    let large = submit(shop, SALES, "secret sale ".repeat(30_000).as_bytes())?;
    submit(shop, SALES, b"last sale")?;
    run_register_command(shop, &["erase", SALES, &small, &large, "--reason=request"])?;

    let script = format!("sorcha-peer export --signed --register {SALES} > sales.jsonl");
    ensure_ends(shop, &script, 0, "the headers of 2 erased transactions")?;
    let file = std::fs::read_to_string(shop.path().join("sales.jsonl"))?;
    // Positions would show how much was stored in other registers.
    for hidden in ["secret", "wages", "\"body\"", "position"] {
        ensure!(!file.contains(hidden), "{hidden}: {file}");
    }
    let verify = "sorcha-peer verify --root tls/ca.crt";
    let verdict = run_script(shop, &format!("{verify} sales.jsonl"))?.ok()?.text();
    for part in ["lines 2 to 3: no body", "No number is missing", "2 transactions have no body", "why a body"]
    {
        ensure!(verdict.contains(part), "{part}: {verdict}");
    }

    let found = export(shop, &format!("--signed --register {SALES} sale"))?;
    assert_eq!(found.iter().map(|line| &line["sequence"]).collect::<Vec<_>>(), [&Value::from(1), &4.into()]);
    let search = format!("sorcha-peer export --signed --register {SALES} sale | {verify} -");
    ensure_ends(shop, &search, 1, "lacks 2 numbers")?;
    ensure_ends(shop, &format!("{search} --allow-incomplete"), 0, "a search leaves out numbers")?;
    let unsigned = run_script(shop, &format!("sorcha-peer export | {verify} -"))?;
    ensure!(unsigned.code == Some(1) && unsigned.text().contains("`export --signed`"), "{unsigned:?}");

    run_script(shop, "sorcha-peer submit --import sales.jsonl --register solo.test/copy")?.ok()?;
    assert_eq!(export_texts(shop, "--register solo.test/copy")?, ["first sale", "last sale"]);
    Ok(())
}

#[test]
fn a_released_peer_gives_no_signed_export() -> anyhow::Result<()> {
    let released = released_programs!();
    let peer = &Solo::prepare("office")?.by(&released.peer);
    let _running = peer.start()?;
    submit(peer, "prices", b"price")?;
    ensure_ends(peer, "sorcha-peer export --signed --allow-incomplete", 4, "gives no signatures")
}
