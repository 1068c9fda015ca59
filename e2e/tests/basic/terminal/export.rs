//! What a user at a terminal learns about whole bodies.

use anyhow::ensure;
use sorcha_e2e::client::submit;
use sorcha_e2e::peer::Solo;

use super::screen::show;

#[test]
fn tail_names_export_once_where_it_cuts_a_body_and_only_to_a_person() -> anyhow::Result<()> {
    let peer = Solo::prepare("office")?;
    let _running = peer.start()?;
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
