//! A caller's address gives it no rights: a peer on a machine requires a token of every caller.

use std::os::unix::fs::PermissionsExt as _;

use anyhow::ensure;
use sorcha_e2e::peer::Solo;
use sorcha_e2e::plain::{self, Connection};
use sorcha_e2e::programs;

use super::SOON;

/// Stores a transaction with the token in this file, and checks that no caller without that token reads or
/// changes anything, on either port.
fn expect_protected(peer: &Solo, token_file: &std::path::Path) -> anyhow::Result<()> {
    let with_token = format!("--token-file={}", token_file.display());
    let id = peer.cli(&["submit", "--text", "wages", &with_token])?.ok()?.text();
    let body = format!("/v1/transactions/{}/body", id.trim());
    let right = format!("authorization: Bearer {}\r\n", std::fs::read_to_string(token_file)?.trim());
    for address in [peer.api(), peer.admin()] {
        let send = |method, path, headers| Connection::open(&address, SOON)?.send(method, path, headers, &[]);
        for headers in ["", "authorization: Bearer wrong\r\n", "x-forwarded-for: 198.51.100.7\r\n"] {
            for (method, path) in [("GET", body.as_str()), ("POST", "/v1/bans?who=198.51.100.0/24")] {
                let answer = send(method, path, headers)?;
                ensure!(answer.code == 401 && answer.body.contains("admin.token"), "{path}: {answer:?}");
            }
        }
        assert_eq!(send("GET", &body, &right)?.body, "wages");
    }
    let refused = peer.cli(&["get", id.trim()])?;
    ensure!(refused.out.is_empty() && refused.err.contains("group sorcha"), "{refused:?}");
    Ok(())
}

#[test]
fn by_default_a_peer_creates_a_token_once_and_requires_it() -> anyhow::Result<()> {
    let peer = Solo::prepare("office")?;
    peer.set_token_file(None)?;
    let config = peer.config_file().display().to_string();
    let checked = programs::peer(&["config", "check", &config])?.ok()?;
    ensure!(!checked.err.contains("admin.token"), "{}", checked.err);

    let running = peer.start()?;
    let file = peer.state().join("admin.token");
    let token = std::fs::read_to_string(&file)?;
    assert_eq!(file.metadata()?.permissions().mode() & 0o777, 0o600);
    expect_protected(&peer, &file)?;
    running.stop()?;

    let _running = peer.start()?;
    assert_eq!(std::fs::read_to_string(&file)?, token);
    let status = programs::peer(&["status", "--config", &config, "-o", "json"])?.ok()?.json()?;
    assert_eq!(status["transactions"], 1);
    Ok(())
}

#[test]
fn a_configured_token_applies_to_a_proxy_on_the_same_machine() -> anyhow::Result<()> {
    let peer = Solo::prepare("office")?;
    let file = peer.path().join("token");
    std::fs::write(&file, "open sesame\n")?;
    peer.set_token_file(Some(&file))?;
    let _running = peer.start()?;
    ensure!(!peer.state().join("admin.token").exists());
    expect_protected(&peer, &file)
}

#[test]
fn commands_send_the_token_to_their_own_peer_only_and_metrics_need_none() -> anyhow::Result<()> {
    let peer = Solo::prepare("office")?;
    peer.set_token_file(None)?;
    let _running = peer.start()?;
    // As in a container, whose variables configure both the peer and its commands.
    let run = |own_api: &str, args: &[&str]| {
        let mut command = programs::command("sorcha-peer");
        command.env("SORCHA_STATE_DIRECTORY", peer.state()).env("SORCHA_LISTEN_API", own_api);
        programs::run(command.args(["--api", &peer.api()]).args(args))
    };
    let submit = ["submit", "--text", "order"];
    ensure!(run("127.0.0.1:9", &submit)?.err.contains("needs a valid token"));
    run(&peer.api(), &submit)?.ok()?;
    let token = std::fs::read_to_string(peer.state().join("admin.token"))?;
    let header = format!("authorization: Bearer {}\r\n", token.trim());
    Connection::open(&peer.api(), SOON)?.send("POST", "/v1/cursors/billing/take", &header, &[])?;

    let (code, metrics) = plain::ask(&peer.admin(), "/metrics").unwrap_or_default();
    ensure!(code == 200 && metrics.contains(r#"cursor="billing""#), "{metrics}");
    Ok(())
}
