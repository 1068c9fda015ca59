//! A command says what its caller has probably meant.

use std::path::Path;

use anyhow::ensure;
use rustix::process::Signal;
use sorcha_e2e::client::SOON;
use sorcha_e2e::network::Network;
use sorcha_e2e::peer::Solo;
use sorcha_e2e::peers::{network, start_linked};
use sorcha_e2e::{needs, programs, require, wait};

use super::screen::{show, start, unwrap_lines};

#[test]
fn a_command_for_private_registers_describes_an_open_one() -> anyhow::Result<()> {
    let peer = Solo::launch("alice")?;
    peer.cli(&["submit", "--register", "orders", "--text", "a"])?.ok()?;
    for command in
        ["show orders", "show orders --erasures", "add orders bob", "set orders --retention-age 9d"]
    {
        let output = peer.cli(&["register"].into_iter().chain(command.split(' ')).collect::<Vec<_>>())?;
        ensure!(output.code == Some(4) && output.out.is_empty(), "{output:?}");
        ensure!(output.err.contains("orders is an open register with 1 transaction "), "{output:?}");
    }
    Ok(())
}

#[test]
fn the_end_of_a_peers_name_is_refused_with_the_whole_name() -> anyhow::Result<()> {
    let [first, second] = &network(["demo-peers-0", "demo-peers-1"])?;
    let _running = start_linked([first, second])?;
    for (member, hint) in
        [("peers-1", "If you meant demo-peers-1"), ("berlin.", "no peer can have this name")]
    {
        let refused = first.cli(&["register", "create", "wages", "--members", member])?;
        ensure!(refused.code == Some(4) && refused.err.contains(hint), "{refused:?}");
    }
    assert_eq!(first.cli(&["register", "show", "wages"])?.code, Some(4));
    let warning = first.cli(&["tail", "--no-follow", "--origin", "peers-1"])?.ok()?.err;
    ensure!(warning.contains("did you mean --origin demo-peers-1?"), "{warning}");
    Ok(())
}

#[test]
fn tail_suggests_a_similar_register_and_keeps_waiting() -> anyhow::Result<()> {
    let peer = Solo::launch("alice")?;
    peer.cli(&["submit", "--register", "orders", "--text", "a"])?.ok()?;
    let tail = format!("sorcha-peer --api {} tail", peer.api());
    let screen = show(&format!("{tail} --register orders --register news --no-follow"))?;
    ensure!(screen.matches("warning").count() == 1 && screen.contains("news"), "{screen}");
    let waiting = start(&format!("{tail} --register order --from latest --count 1"))?;
    wait::until("tail warns", SOON, || {
        unwrap_lines(&waiting.output()).contains("did you mean orders?").then_some(())
    })?;
    peer.cli(&["submit", "--register", "order", "--text", "the first"])?.ok()?;
    ensure!(waiting.finish(SOON)?.ok()?.text().contains("the first"));
    Ok(())
}

#[test]
fn status_advises_local_mode_after_it_has_stopped() -> anyhow::Result<()> {
    require!(needs::root());
    let mut network = Network::start("demo", 1)?;
    let home = network.path().to_owned();
    std::os::unix::fs::symlink("state", home.join("sorcha"))?;
    let check = |advice: &str| {
        // In a new network namespace, no other test's peer can have the default port.
        let mut status = programs::command_of(Path::new("unshare"));
        status.arg("--net").arg(programs::directory().join("sorcha-peer")).arg("status");
        let output = programs::run(status.current_dir(&home).env("XDG_STATE_HOME", &home))?;
        ensure!(
            output.code == Some(3) && output.err.contains(advice) && !output.err.contains("sudo"),
            "{output:?}"
        );
        Ok(())
    };
    check("`--peer 0`")?;
    network.signal(Signal::TERM);
    network.await_end()?;
    check("Start it again with `sorcha-operator local")
}

#[test]
fn a_peer_that_was_never_seen_needs_a_confirmation() -> anyhow::Result<()> {
    let [office, berlin] = &network(["office", "berlin"])?;
    let _running = start_linked([office, berlin])?;
    let run = |line: &str| office.cli(&line.split(' ').collect::<Vec<_>>());
    run("register create orders")?.ok()?;
    for line in [
        "register create wages --members berlni",
        "register create wages --writers berlni",
        "register create wages --owners berlni",
        "register add orders berlni",
        "register add orders spiffe://solo.tset/solo/berlin --writer",
        "ban spiffe://solo.test/solo/berlni",
    ] {
        let refused = run(line)?;
        ensure!(
            refused.code == Some(4) && refused.err.contains("If you meant berlin,"),
            "{line}: {refused:?}"
        );
    }
    assert_eq!(run("register show wages")?.code, Some(4));
    assert_eq!(run("register show orders -o json")?.ok()?.json()?["number"], 1);
    assert_eq!(office.status()?["bans"], 0);

    assert_eq!(run("register add orders rome")?.code, Some(4));
    run("register add orders rome --yes")?.ok()?;
    // The name has been confirmed once.
    run("register add orders rome --writer")?.ok()?;
    run("register add orders berlin")?.ok().map(drop)
}

#[test]
fn the_refusal_of_a_mistyped_private_register_suggests_its_name() -> anyhow::Result<()> {
    let peer = Solo::launch("office")?;
    peer.cli(&["register", "create", "wages"])?.ok()?;
    for line in [
        "register show NAME",
        "register add NAME office",
        "register leave NAME",
        "submit --text Ann --register NAME",
        "submit --text Ann --private --register NAME",
        "submit --text Ann --private --dry-run --register NAME",
        "export --register NAME",
    ] {
        for (name, is_similar) in [("wgaes", true), ("solo.test/wgaes", true), ("orders", false)] {
            let refused = peer.cli(&line.replace("NAME", name).split(' ').collect::<Vec<_>>())?;
            let is_suggested = refused.err.contains("id you mean solo.test/wages?");
            ensure!(refused.code == Some(4) && is_suggested == is_similar, "{line}, {name}: {refused:?}");
        }
    }
    Ok(())
}
