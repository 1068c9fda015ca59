//! What the peer tells systemd (sd_notify(3)). `e2e/tests/extended/packages/` runs it under the real one.

use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::path::Path;

use anyhow::{Context as _, ensure};
use sorcha_e2e::peer::Solo;
use sorcha_e2e::process::{Log, Process};
use sorcha_e2e::{needs, programs, require};

use crate::machines::SOON;

/// The messages up to the first one with this line.
fn receive_until(socket: &UnixDatagram, line: &str) -> anyhow::Result<Vec<String>> {
    socket.set_read_timeout(Some(SOON))?;
    let mut messages: Vec<String> = Vec::new();
    while !messages.last().is_some_and(|message| message.lines().any(|found| found == line)) {
        let mut buffer = [0; 512];
        let length = socket.recv(&mut buffer).with_context(|| format!("no {line} after {messages:?}"))?;
        messages.push(String::from_utf8_lossy(&buffer[..length]).into_owned());
    }
    Ok(messages)
}

fn extension_s(message: &str) -> Option<u64> {
    let microseconds = message.lines().find_map(|line| line.strip_prefix("EXTEND_TIMEOUT_USEC="))?;
    Some(microseconds.parse::<u64>().ok()? / 1_000_000)
}

#[test]
fn a_socket_in_the_abstract_namespace_learns_of_the_start_and_of_a_long_shutdown_deadline()
-> anyhow::Result<()> {
    let mut peer = Solo::prepare("alice")?;
    peer.configure("shutdown: {deadline: 5m}\n")?;
    let name = peer.path().display().to_string();
    let socket = UnixDatagram::bind_addr(&SocketAddr::from_abstract_name(&name)?)?;
    peer.set_environment(vec![("NOTIFY_SOCKET".to_owned(), format!("@{name}"))]);
    let running = peer.spawn()?;
    receive_until(&socket, "READY=1")?;
    running.stop()?;
    let messages = receive_until(&socket, "STOPPING=1")?;
    ensure!(messages.iter().any(|message| extension_s(message) >= Some(300)), "{messages:?}");
    Ok(())
}

#[test]
fn a_slow_opening_of_the_store_asks_for_more_time_again_and_again() -> anyhow::Result<()> {
    require!(needs::program("strace"));
    let peer = Solo::prepare("alice")?;
    let path = peer.path().join("notify");
    let socket = UnixDatagram::bind(&path)?;
    let mut slowed = programs::command_of(Path::new("strace"));
    slowed.args(["-f", "-o", "/dev/null", "-e", "trace=flock", "-e", "inject=flock:delay_enter=12s", "-P"]);
    slowed.arg(peer.state().join("store.lock")).arg(programs::directory().join("sorcha-peer"));
    slowed.args(["run", "--config"]).arg(peer.config_file()).env("NOTIFY_SOCKET", &path);
    let process = Process::spawn_tied(&mut slowed, &Log::Combined(peer.log_file()))?;
    let messages = receive_until(&socket, "READY=1");
    // A signal would reach strace instead of the peer.
    process.close_input();
    process.await_end_within(SOON)?;
    let messages = messages?;
    ensure!(messages.iter().filter(|message| extension_s(message) >= Some(30)).count() >= 2, "{messages:?}");
    Ok(())
}
