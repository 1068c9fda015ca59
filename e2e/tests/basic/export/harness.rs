//! Runs the commands in a shell, as users do, and reads what a peer holds.

use std::path::Path;

use anyhow::ensure;
use serde_json::Value;
use sorcha_e2e::client::{SOON, text};
use sorcha_e2e::peer::Solo;
use sorcha_e2e::process::Process;
use sorcha_e2e::programs::{self, ProgramOutput};
use sorcha_e2e::worker::Worker;

/// Starts a script in the peer's directory. In it, `sorcha-peer` calls this peer.
pub(super) fn start_script(peer: &Solo, script: &str) -> anyhow::Result<Worker> {
    let mut shell = programs::command_of(Path::new("sh"));
    shell.args(["-c", script]).current_dir(peer.path()).env("SORCHA_API", peer.api());
    shell.env("PATH", format!("{}:{}", programs::directory().display(), std::env::var("PATH")?));
    Worker::start(&shell)
}

/// As [`start_script`], and waits for its end.
pub(super) fn run_script(peer: &Solo, script: &str) -> anyhow::Result<ProgramOutput> {
    start_script(peer, script)?.finish(3 * SOON)
}

/// Fails unless a script exits with this code, and has this text on standard error.
pub(super) fn ensure_ends(peer: &Solo, script: &str, code: i32, expected: &str) -> anyhow::Result<()> {
    let output = run_script(peer, script)?;
    ensure!(
        output.code == Some(code) && output.err.contains(expected),
        "{script}: not {code} '{expected}', but {:?}: {}",
        output.code,
        output.err
    );
    Ok(())
}

/// The lines that `export` writes with these options.
pub(super) fn export(peer: &Solo, options: &str) -> anyhow::Result<Vec<Value>> {
    let output = run_script(peer, &format!("sorcha-peer export {options}"))?.ok()?;
    output.json_lines()
}

/// The bodies that `export` writes with these options.
pub(super) fn export_texts(peer: &Solo, options: &str) -> anyhow::Result<Vec<String>> {
    Ok(export(peer, options)?.iter().map(|line| text(&line["text"]).to_owned()).collect())
}

/// Starts a peer with the files `admin.token` and `shop.token`. The application `shop` may submit so many
/// transactions a second to `prices` and `wages`, and may read only `prices`.
pub(super) fn start_with_shop(peer: &Solo, rate: u32) -> anyhow::Result<Process> {
    let rights = format!("write: [prices, wages], read: [prices], submissionsPerSecond: {rate}");
    let applications = format!("applications:\n- {{name: shop, tokenFile: shop.token, {rights}}}\n");
    std::fs::write(peer.path().join("applications.yaml"), applications)?;
    std::fs::write(peer.path().join("admin.token"), "token-of-the-administrator")?;
    std::fs::write(peer.path().join("shop.token"), "token-of-the-application-shop")?;
    peer.configure("")?;
    peer.require_tokens()?;
    let running = peer.spawn()?;
    running.await_ready("the peer answers", SOON, || count_held(peer).ok())?;
    Ok(running)
}

/// The number of transactions at a peer of [`start_with_shop`].
pub(super) fn count_held(peer: &Solo) -> anyhow::Result<u64> {
    let status = run_script(peer, "sorcha-peer status --token-file admin.token -o json")?.ok()?.json()?;
    Ok(status["transactions"].as_u64().unwrap_or_default())
}

/// Writes the file `lines.txt` with numbered lines of this length, and returns them.
pub(super) fn write_numbered_lines(peer: &Solo, count: usize, width: usize) -> anyhow::Result<Vec<String>> {
    let lines: Vec<String> = (0..count).map(|number| format!("{number:0width$}")).collect();
    std::fs::write(peer.path().join("lines.txt"), lines.join("\n"))?;
    Ok(lines)
}

/// Text as Windows PowerShell's `>` saves it: UTF-16 with a byte-order mark and CRLF.
pub(super) fn save_as_powershell(text: &str) -> Vec<u8> {
    format!("\u{feff}{}", text.replace('\n', "\r\n")).encode_utf16().flat_map(u16::to_le_bytes).collect()
}
