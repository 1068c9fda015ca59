//! The option by which `tail` behaves as in the first release.

use std::io::{BufRead as _, BufReader};
use std::process::Stdio;

use sorcha_e2e::peer::Solo;
use sorcha_e2e::programs::command;

#[test]
fn tail_with_a_cursor_ends_with_its_peer_if_it_must_not_reconnect() -> anyhow::Result<()> {
    let solo = Solo::prepare("tailed")?;
    let running = solo.start()?;
    solo.submit("one")?.ok()?;
    let mut tail = command("sorcha-peer")
        .args([
            "--api",
            &solo.api(),
            "tail",
            "--cursor",
            "script",
            "--yes",
            "--no-reconnect",
            "--timeout",
            "120s",
        ])
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()?;
    let first = tail.stdout.as_mut().and_then(|out| BufReader::new(out).lines().next());
    running.stop()?;
    let output = tail.wait_with_output()?;
    assert!(first.is_some_and(|line| line.is_ok_and(|line| line.ends_with("one"))));
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(
        !output.status.success() && errors.contains("shutting down") && !errors.contains("goes on"),
        "{errors}"
    );
    Ok(())
}
