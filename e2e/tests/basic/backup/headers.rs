//! The headers of a transaction on the command line, through a restore and an erasure.

use serde_json::json;
use sorcha_e2e::peers::{network, start_linked};

use crate::backup::harness::{ORDERS, await_membership, create_orders, erase_and_wait, lose_disks, tail};
use crate::backup::location::Location;

#[test]
fn headers_outlast_a_restore_and_an_erasure() -> anyhow::Result<()> {
    let location = Location::directory()?;
    let [owner, member] = &network(["owner", "member"])?;
    let running = start_linked([owner, member])?;
    create_orders(owner, &[member])?;
    let submit = |second: &str| {
        owner.cli(&[
            "submit",
            "--register",
            ORDERS,
            "--text",
            "order",
            "--header",
            "Kind: new",
            "--header",
            second,
        ])
    };
    for (wrong, message) in
        [("at", "has no colon"), ("kind:old", "repeats a name"), ("a b:1", "not a valid header name")]
    {
        let refused = submit(wrong)?;
        assert!(refused.code != Some(0) && refused.err.contains(message), "{}", refused.err);
    }
    let id = submit("at:12:00")?.ok()?.text().trim().to_owned();
    location.back_up(owner, &[])?;
    let _running = lose_disks([owner, member], running)?;
    location.restore(owner, &[])?;
    await_membership(member, true)?;

    assert_eq!(tail(member, &["--count", "1"])?[0]["headers"], json!({ "at": "12:00", "kind": "new" }));
    let line = member.cli(&["tail", "--count", "1"])?.ok()?.text();
    assert!(line.ends_with("  [at: 12:00, kind: new]  order\n"), "{line}");
    let got = member.cli(&["get", &id])?.ok()?;
    let lines = "at: 12:00\nkind: new\n";
    assert!(got.text() == "order" && got.err.contains(lines), "{}", got.err);

    erase_and_wait(owner, std::slice::from_ref(&id))?;
    assert_eq!(member.cli(&["get", &id, "--headers"])?.ok()?.text(), lines);
    Ok(())
}
