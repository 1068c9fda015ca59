//! What a user at a terminal learns about whole bodies and exports.

use anyhow::ensure;
use sorcha_e2e::client::{await_count, create_open, run_register_command, submit};
use sorcha_e2e::peer::Solo;

use super::screen::{answer, show};

#[test]
fn tail_names_export_once_where_it_cuts_a_body_and_only_to_a_person() -> anyhow::Result<()> {
    let peer = Solo::launch("office")?;
    let tail = format!("sorcha-peer --api {} tail --no-follow -o json >/dev/null", peer.api());
    submit(&peer, "orders", "\u{e9}".repeat(60).as_bytes())?;
    assert_eq!(show(&tail)?, "");
    for _ in 0..2 {
        submit(&peer, "orders", &[b'x'; 61])?;
    }
    let screen = show(&tail)?;
    ensure!(screen.matches("`export`").count() == 1, "{screen}");
    assert_eq!(peer.cli(&["tail", "--no-follow", "-o", "json"])?.ok()?.err, "");
    Ok(())
}

#[test]
fn an_export_without_import_is_questioned_on_a_terminal_and_refused_in_a_script() -> anyhow::Result<()> {
    let peer = Solo::launch("office")?;
    run_register_command(&peer, &["create", "solo.test/wages", "--members", "office"])?;
    create_open(&[&peer], "copy")?;
    submit(&peer, "solo.test/wages", b"wage of Alice")?;
    let exported = peer.cli(&["export"])?.ok()?.out;
    let file = peer.path().join("pay.jsonl").display().to_string();
    std::fs::write(&file, &exported)?;

    let screen = answer(&peer, &format!("submit {file} --register copy"), "n")?;
    for expected in ["is an export of a private register", "to all peers", "nothing was changed"] {
        ensure!(screen.contains(expected), "{screen}");
    }
    await_count(&peer, 1)?;

    assert_eq!(peer.cli(&["submit", &file, "--register", "copy"])?.code, Some(4));
    let forced = peer.cli(&["submit", &file, "--register", "copy", "--yes"])?;
    ensure!(forced.code == Some(4) && forced.err.contains("submit --import"), "{forced:?}");
    await_count(&peer, 1)?;
    Ok(())
}
