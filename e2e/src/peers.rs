//! Prepares and starts several standalone peers of one organisation.

use std::path::Path;

use anyhow::Context as _;

use crate::client::await_answer;
use crate::clock::Clock;
use crate::peer::Solo;
use crate::peer_program::PeerProgram;
use crate::process::Process;
use crate::programs;

/// Prepares peers that bootstrap from one another.
pub fn prepare(names: &[&str]) -> anyhow::Result<Vec<Solo>> {
    let mut peers = vec![Solo::prepare(names[0])?];
    for name in &names[1..] {
        peers.push(peers[0].beside(name)?);
    }
    configure(&Vec::from_iter(&peers), "")?;
    Ok(peers)
}

/// As [`prepare`], for a test that gives each peer a variable.
pub fn network<const N: usize>(names: [&str; N]) -> anyhow::Result<[Solo; N]> {
    prepare(&names)?.try_into().ok().context("each name has its peer")
}

/// Gives these peers certificates of a new CA, all dated by this clock.
pub fn certify(clock: &Clock, peers: &[&Solo]) -> anyhow::Result<()> {
    let folder = tempfile::tempdir()?;
    let ca = folder.path().join("ca");
    let program = PeerProgram::current().with_clock(clock);
    let create = ["cert", "create-ca", "--trust-domain", "solo.test", "--out"];
    programs::run(program.command().args(create).arg(&ca))?.ok()?;
    for peer in peers {
        let mut issue = program.command();
        issue.args(["cert", "issue", "--yes", "--uri", &peer.uri(), "--ca"]).arg(&ca);
        programs::run(issue.arg("--out").arg(peer.path().join("tls")))?.ok()?;
    }
    Ok(())
}

/// The line of a configuration file by which a peer contacts these.
pub fn bootstrap<'a>(peers: impl IntoIterator<Item = &'a Solo>) -> String {
    let addresses: Vec<String> = peers.into_iter().map(Solo::peer_address).collect();
    format!("bootstrap: {{addresses: {addresses:?}}}\n")
}

/// Lets these peers bootstrap from one another, with further settings.
pub fn configure(peers: &[&Solo], more: &str) -> anyhow::Result<()> {
    let settings = bootstrap(peers.iter().copied()) + more;
    peers.iter().try_for_each(|peer| peer.configure(&settings))
}

/// Lets each peer serve the applications of `directory` at its port. Unless `are_linked`, the peers get no
/// address of each other.
pub fn configure_serving(
    peers: &[Solo],
    ports: &[u16],
    directory: &Path,
    are_linked: bool,
) -> anyhow::Result<()> {
    peers.iter().zip(ports).try_for_each(|(peer, port)| {
        peer.configure(&bootstrap(peers.iter().filter(|other| are_linked && other.uri() != peer.uri())))?;
        peer.add_to_listen(&format!(
            "applications: '127.0.0.1:{port}', applicationsDirectory: {}",
            directory.display()
        ))
    })
}

/// Starts peers, and waits until each is linked to all others.
pub fn start_all<'a>(peers: impl IntoIterator<Item = &'a Solo> + Clone) -> anyhow::Result<Vec<Process>> {
    let running = peers.clone().into_iter().map(Solo::start).collect::<anyhow::Result<_>>()?;
    await_linked(peers)?;
    Ok(running)
}

/// As [`start_all`], for a test that gives each process a variable.
pub fn start_linked<const N: usize>(peers: [&Solo; N]) -> anyhow::Result<[Process; N]> {
    start_all(peers)?.try_into().ok().context("each peer runs")
}

/// Waits until each of these peers is linked to all the others.
pub fn await_linked<'a>(peers: impl IntoIterator<Item = &'a Solo>) -> anyhow::Result<()> {
    let peers = Vec::from_iter(peers);
    for peer in &peers {
        await_answer(peer, "/v1/status", |status| status["peersLinked"] == peers.len() - 1)?;
    }
    Ok(())
}
