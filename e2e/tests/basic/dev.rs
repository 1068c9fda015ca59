//! `sorcha-peer dev`, as the tests of an application use it.

use std::net::TcpListener;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, ensure};
use rustix::process::Signal;
use sorcha_e2e::client::SOON;
use sorcha_e2e::process::kill;
use sorcha_e2e::worker::Worker;
use sorcha_e2e::{needs, plain, programs, require, wait};

/// The command, with variables that would disturb `run`.
fn dev_command(temporary: &Path) -> Command {
    let mut command = programs::command("sorcha-peer");
    command.arg("dev").env("TMPDIR", temporary).env("SORCHA_STATE_DIRECTORY", temporary.join("other"));
    command.envs([("SORCHA_NAME", "other"), ("SORCHA_LISTEN_API", "wrong"), ("SORCHA_EXIT_WITH_STDIN", "1")]);
    command
}

#[test]
fn two_dev_peers_serve_private_registers_side_by_side_and_leave_nothing_behind() -> anyhow::Result<()> {
    let temporary = tempfile::tempdir()?;
    let first = Worker::start(&dev_command(temporary.path()))?;
    let second = Worker::start(dev_command(temporary.path()).args(["--trust-domain", "example.org"]))?;
    for peer in [&first, &second] {
        wait::until("it prints its address", SOON, || peer.output().ends_with('\n').then_some(()))
            .with_context(|| peer.errors())?;
    }
    ensure!(std::fs::read_dir(temporary.path())?.count() == 2);

    for (peer, register, signal) in
        [(first, "sorcha.local/wages", Signal::TERM), (second, "example.org/wages", Signal::INT)]
    {
        let line = peer.output();
        let port: u16 = line.trim_end().strip_prefix("http://127.0.0.1:").context("a URL")?.parse()?;
        let api = format!("127.0.0.1:{port}");
        let status = plain::request(&api, "GET", "/v1/status", None, &[], SOON)?.json();
        ensure!(status["name"] == "dev" && status["transactions"] == 0, "{status}");

        let cli = |args: &[&str]| {
            programs::run(programs::command("sorcha-peer").args(["--api", &api]).args(args))?.ok()
        };
        cli(&["register", "create", "wages"])?;
        cli(&["submit", "--private", "--register", register, "--text", "100"])?;
        let read = cli(&[
            "tail",
            "--cursor",
            "c",
            "--yes",
            "--register",
            register,
            "--raw",
            "--count",
            "1",
            "--timeout",
            "60s",
        ])?;
        ensure!(read.text() == "100", "{read:?}");

        kill(peer.pid(), signal);
        ensure!(peer.finish(SOON)?.ok()?.text() == line, "the address is the only output");
    }
    ensure!(std::fs::read_dir(temporary.path())?.count() == 0);
    Ok(())
}

#[test]
fn a_dev_peer_whose_port_is_in_use_names_the_option_and_leaves_nothing_behind() -> anyhow::Result<()> {
    let temporary = tempfile::tempdir()?;
    let taken = TcpListener::bind("127.0.0.1:0")?;
    let port = taken.local_addr()?.port().to_string();
    let ended = Worker::start(dev_command(temporary.path()).args(["--port", &port]))?.finish(SOON)?;
    ensure!(ended.code == Some(1) && ended.out.is_empty(), "{ended:?}");
    ensure!(ended.err.contains("--port") && ended.err.contains(&port), "{ended:?}");
    ensure!(std::fs::read_dir(temporary.path())?.count() == 0);
    Ok(())
}

#[test]
fn with_listen_a_dev_peer_warns_and_serves_other_addresses_without_a_token() -> anyhow::Result<()> {
    require!(needs::root());
    require!(needs::program("ip"));
    require!(needs::program("curl"));
    // In a network namespace, so that no real network reaches the open API.
    let script = r#"ip link set lo up; ip address add 192.0.2.1/32 dev lo; echo $$ >"$TMPDIR/pid"
        exec "$0" dev --listen 0.0.0.0:7451"#;
    let temporary = tempfile::tempdir()?;
    let mut command = programs::command_of(Path::new("unshare"));
    command.args(["--net", "sh", "-ec", script]).arg(programs::directory().join("sorcha-peer"));
    let peer = Worker::start(command.env("TMPDIR", temporary.path()))?;
    wait::until("it prints its address", SOON, || peer.output().ends_with('\n').then_some(()))
        .with_context(|| peer.errors())?;
    ensure!(peer.output() == "http://127.0.0.1:7451\n", "{}", peer.output());
    ensure!(peer.errors().contains("needs no token"), "{}", peer.errors());

    let pid = std::fs::read_to_string(temporary.path().join("pid"))?;
    // Web pages of other sites stay out.
    for (header, status) in [
        ("Host: localhost:32768", "200"),
        ("Host: 192.0.2.1", "200"),
        ("Host: other.example", "403"),
        ("Origin: https://other.example", "403"),
    ] {
        let mut curl = Command::new("nsenter");
        curl.args(["--net", "--target", pid.trim(), "curl", "--silent", "--noproxy", "*"]);
        curl.args(["--write-out", "%{http_code}", "--header", header, "http://192.0.2.1:7451/v1/status"]);
        let answer = programs::run(&mut curl)?.ok()?.text();
        ensure!(answer.ends_with(status), "{header}: {answer}");
    }
    Ok(())
}
