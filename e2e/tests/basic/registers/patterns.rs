//! `tail --register-pattern`.

use anyhow::ensure;
use serde_json::json;
use sorcha_e2e::client::{create_open, get, submit};
use sorcha_e2e::peer::Solo;
use sorcha_e2e::peers::{bootstrap, network, start_linked};
use sorcha_e2e::programs::ProgramOutput;

use crate::registers::harness::create;

const SALES: &str = "solo.test/sales.*";
/// An open register whose name matches [`SALES`].
const NOTES: &str = "solo.test/sales.notes";

fn tail(peer: &Solo, args: &[&str]) -> anyhow::Result<ProgramOutput> {
    peer.cli(&[&["tail", "--no-follow", "--raw"], args].concat())
}

#[test]
fn tail_with_a_pattern_gets_the_private_registers_that_match_also_later_ones() -> anyhow::Result<()> {
    let [office, till] = network(["office", "till"])?;
    let office = &office;
    let till = &till;
    office.configure(&format!("{}registers: {{open: [{NOTES}]}}\n", bootstrap([till])))?;
    let _running = start_linked([office, till])?;
    let sell = |register: &str, body: &str| -> anyhow::Result<String> {
        create(till, register, &[office])?;
        submit(till, &format!("{register}&ack=1"), body.as_bytes())
    };
    sell("solo.test/sales.berlin", "berlin")?;
    sell("solo.test/wages", "wages")?;
    submit(office, NOTES, b"notes")?;
    create_open(&[office], "news")?;
    submit(office, "news", b"news")?;

    let with_cursor = ["--cursor", "books", "--yes", "--register-pattern", SALES];
    let first = tail(office, &with_cursor)?.ok()?;
    ensure!(first.text() == "berlin" && !first.err.contains("warning"), "{} {}", first.text(), first.err);
    assert_eq!(get(office, "/v1/cursors/books")?["registerPatterns"], json!([SALES]));
    sell("solo.test/sales.paris", "paris")?;
    assert_eq!(tail(office, &["--cursor", "books", "--peek"])?.ok()?.text(), "paris");
    assert_eq!(tail(office, &with_cursor)?.ok()?.text(), "paris");
    let both = tail(office, &["--register-pattern", "solo.test/*.berlin", "--register", "news"])?.ok()?;
    assert_eq!(both.text(), "berlinnews");
    assert_eq!(tail(office, &["--register-pattern", "logs/*"])?.ok()?.err, "");
    for (pattern, printed) in [("solo.test/sales.b*", "berlin"), (SALES, "paris"), ("solo.test/sales.p*", "")]
    {
        let output = tail(office, &["--cursor", "audit", "--yes", "--register-pattern", pattern])?.ok()?;
        assert_eq!(output.text(), printed, "{pattern}");
    }
    let wider = ["--cursor", "audit", "--yes", "--register-pattern", "solo.test/*", "--register", "news"];
    assert_eq!(tail(office, &wider)?.ok()?.text(), "wagesnews");

    for (args, hint) in [
        (["--register", SALES], "--register-pattern"),
        (["--register-pattern", "sales.*"], "did you mean 'solo.test/sales.*'?"),
        (["--register-pattern", "sole.test/sales.*"], "did you mean 'solo.test/sales.*'?"),
        (["--register-pattern", "solo.test.sales.*"], "did you mean 'solo.test/sales.*'?"),
        (["--register-pattern", "solo.test/sale.*"], "no private register of this peer matches"),
    ] {
        let output = tail(office, &args)?.ok()?;
        ensure!(output.out.is_empty() && output.err.contains(hint), "{args:?}: {}", output.err);
    }
    Ok(())
}
