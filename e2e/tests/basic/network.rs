//! A whole network in local mode, as a new user runs it.

use std::io::Write as _;
use std::os::unix::fs::FileExt as _;
use std::time::Duration;

use anyhow::Context as _;
use rustix::process::Signal;
use sorcha_e2e::client::SOON;
use sorcha_e2e::network::{Network, manifest};
use sorcha_e2e::process::kill;
use sorcha_e2e::{programs, store_files, wait};

#[test]
fn a_transaction_submitted_at_one_peer_arrives_at_all_five() -> anyhow::Result<()> {
    let network = Network::start("reach", 5)?;
    network.await_linked(5)?;
    let id = network.submit("peers-1", "hello")?;
    for peer in network.endpoints()? {
        network.await_held(&peer.name, std::slice::from_ref(&id), SOON)?;
        let output =
            network.cli(&peer.name, &["tail", "--raw", "--count", "1", "--from", "earliest"])?.ok()?;
        assert_eq!(output.out, b"hello", "at {}", peer.name);
    }
    Ok(())
}

#[test]
fn a_ten_mebibyte_file_is_read_byte_equal_at_another_peer() -> anyhow::Result<()> {
    let network = Network::start("large", 3)?;
    let file = network.path().join("body.bin");
    let mut state = 1_u64;
    let body: Vec<u8> = std::iter::repeat_with(|| {
        // Numerical Recipes' linear congruential generator: no chunk equals another.
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (state >> 56) as u8
    })
    .take(10 * 1024 * 1024)
    .collect();
    std::fs::File::create(&file)?.write_all(&body)?;
    let file = file.to_str().context("a UTF-8 path")?;
    let id = network.cli("peers-0", &["submit", file])?.ok()?.text();
    let output = network
        .cli("peers-2", &["tail", "--raw", "--count", "1", "--from", "earliest", "--timeout", "60s"])?
        .ok()?;
    assert!(output.out == body, "{} bytes came back, not the same", output.out.len());
    let output = network.cli("peers-2", &["get", id.trim()])?.ok()?;
    assert!(output.out == body, "{} bytes came by its id, not the same", output.out.len());
    Ok(())
}

#[test]
fn a_killed_peer_returns_with_identity_data_and_what_it_missed() -> anyhow::Result<()> {
    let network = Network::start("killed", 5)?;
    network.await_linked(5)?;
    let before = network.submit("peers-0", "before")?;
    network.await_held("peers-3", std::slice::from_ref(&before), SOON)?;
    let lived = network.status("peers-3")?;
    let victim = network.endpoint("-3")?;
    kill(victim.pid, Signal::KILL);
    let missed = network.submit("peers-0", "missed")?;
    network.await_held("peers-3", &[before, missed], SOON)?;
    let status = network.status("peers-3")?;
    assert_eq!(status["uri"], lived["uri"]);
    let starts = |status: &serde_json::Value| status["incarnation"].as_u64();
    assert!(starts(&status) > starts(&lived), "each start has a later number");
    Ok(())
}

#[test]
fn one_disk_that_is_left_brings_the_whole_network_back() -> anyhow::Result<()> {
    let mut network = Network::start("restored", 3)?;
    network.await_linked(3)?;
    let ids = [network.submit("peers-0", "one")?, network.submit("peers-1", "two")?];
    network.await_held("peers-2", &ids, SOON)?;
    network.restart(|peers| {
        for peer in peers.iter().filter(|peer| !peer.name.ends_with("-2")) {
            std::fs::remove_dir_all(peer.directory.join("state"))?;
        }
        Ok(())
    })?;
    for peer in ["peers-0", "peers-1", "peers-2"] {
        network.await_held(peer, &ids, SOON)?;
    }
    Ok(())
}

#[test]
fn a_peer_with_a_damaged_store_repairs_it_and_fetches_lost_transactions() -> anyhow::Result<()> {
    let mut network = Network::start("damaged", 3)?;
    network.await_linked(3)?;
    let mut ids = Vec::new();
    for number in 0..20 {
        ids.push(network.submit(&(number % 3).to_string(), &format!("order {number}"))?);
    }
    for peer in ["0", "1", "2"] {
        network.await_held(peer, &ids, SOON)?;
    }
    network.restart(|peers| {
        // Truncate one store and overwrite the middle of another.
        for (peer, cut) in peers.iter().zip([true, false]) {
            let segment = store_files::last_segment(&peer.directory.join("state"))?;
            let file = std::fs::File::options().write(true).open(segment)?;
            let half = file.metadata()?.len() / 2;
            if cut {
                file.set_len(half)?;
            } else {
                file.write_all_at(&vec![0xa5; 64 * 1024], half)?;
            }
        }
        Ok(())
    })?;
    for peer in ["0", "1", "2"] {
        network.await_held(peer, &ids, SOON)?;
    }
    assert_eq!(network.events("crash-loop"), Vec::<serde_json::Value>::new());
    Ok(())
}

#[test]
fn peers_scaled_away_behind_a_cut_stay_until_the_others_hold_their_transactions() -> anyhow::Result<()> {
    let mut network = Network::start("leaving", 5)?;
    network.await_linked(5)?;
    let let_in = |network: &Network, verb: &str, leaver: &str| -> anyhow::Result<()> {
        for peer in ["0", "1", "2"] {
            network.cli(peer, &[verb, leaver])?.ok()?;
        }
        Ok(())
    };
    for leaver in ["3", "4"] {
        let_in(&network, "ban", leaver)?;
    }
    wait::until("the two are linked to each other alone", SOON, || {
        ["3", "4"]
            .iter()
            .all(|peer| network.status(peer).is_ok_and(|it| it["peersLinked"] == 1))
            .then_some(())
    })?;
    // Each holds the other's transaction. That must not count as a handover, because both are leaving.
    let mut ids = Vec::new();
    for peer in ["3", "4"] {
        let output = network.cli(peer, &["submit", "--text", "pay Ann", "--ack", "1"])?.ok()?;
        ids.push(output.text().trim().to_owned());
    }
    std::fs::write(network.manifest_file(), manifest("leaving", 3))?;
    // The supervisor first reports another reason if a peer is slow to answer.
    for leaver in ["leaving-peers-3", "leaving-peers-4"] {
        wait::until(&format!("{leaver} reports the cut"), SOON, || {
            let latest = network.events("handing-over").into_iter().rfind(|event| event["peer"] == leaver)?;
            (latest["reason"] == "no staying peer is linked").then_some(())
        })
        .with_context(|| format!("{:?}", network.events("handing-over")))?;
    }
    assert_eq!(network.events("removed"), Vec::<serde_json::Value>::new());
    // They keep waiting after a restart of the whole network.
    network.restart(|_| Ok(()))?;
    wait::until("both say what they wait for", SOON, || {
        (network.events("handing-over").len() >= 2).then_some(())
    })?;
    for leaver in ["3", "4"] {
        let_in(&network, "unban", leaver)?;
    }
    wait::until("both have left", Duration::from_secs(120), || {
        (network.events("removed").len() == 2).then_some(())
    })?;
    for peer in ["0", "1", "2"] {
        network.await_held(peer, &ids, SOON)?;
    }
    Ok(())
}

#[test]
fn scaling_from_five_to_eight_to_three_restarts_no_peer_and_loses_nothing() -> anyhow::Result<()> {
    let network = Network::start("scale", 5)?;
    network.await_linked(5)?;
    let before = network.endpoints()?;
    let mut ids = vec![network.submit("peers-4", "at five")?];

    std::fs::write(network.manifest_file(), manifest("scale", 8))?;
    network.await_linked(8)?;
    ids.push(network.submit("peers-7", "at eight")?);
    network.await_held("peers-7", &ids, SOON)?;
    network.await_held("peers-0", &ids, SOON)?;
    let eight = network.endpoints()?;
    assert_eq!(eight[..5], before[..], "the first five are the same processes");

    std::fs::write(network.manifest_file(), manifest("scale", 3))?;
    network.await_linked(3)?;
    let three = network.endpoints()?;
    assert_eq!(three[..], before[..3], "the three that stay are the same processes");
    for peer in &three {
        network.await_held(&peer.name, &ids, SOON)?;
    }
    let gone: Vec<i32> = eight[3..].iter().map(|peer| peer.pid).collect();
    wait::until("the drained peers end", SOON, || {
        let left = programs::processes_in(network.path());
        left.iter().all(|(pid, _)| !gone.contains(pid)).then_some(())
    })?;
    Ok(())
}

#[test]
fn a_wrong_manifest_is_reported_and_the_network_stays() -> anyhow::Result<()> {
    let network = Network::start("wrong", 2)?;
    network.await_linked(2)?;
    let before = network.endpoints()?;
    std::fs::write(network.manifest_file(), manifest("wrong", 2).replace("replicas: 2", "replicas: many"))?;
    wait::until("the error message", SOON, || {
        network.supervisor_stderr().contains("replicas").then_some(())
    })?;
    network.submit("peers-1", "still here")?;
    assert_eq!(network.endpoints()?, before);
    Ok(())
}

#[test]
fn the_supervisors_end_is_every_peers_end() -> anyhow::Result<()> {
    for signal in [Signal::INT, Signal::TERM, Signal::KILL] {
        let mut network = Network::start("ends", 2)?;
        network.await_linked(2)?;
        network.signal(signal);
        let status = network.await_end()?;
        if signal != Signal::KILL {
            assert!(status.success(), "after {signal:?}: {status}: {}", network.supervisor_stderr());
        }
        wait::until("no process is left", SOON, || {
            programs::processes_in(network.path()).is_empty().then_some(())
        })
        .with_context(|| format!("{signal:?}: {:?}", programs::processes_in(network.path())))?;
    }
    Ok(())
}

#[test]
fn pools_find_each_other_without_the_default_pool_and_hand_over_to_a_new_pool() -> anyhow::Result<()> {
    let with_pools = |pools: &str| format!("{}  pools: [{pools}]\n", manifest("zones", 0));
    let directory = tempfile::tempdir()?;
    std::fs::write(
        directory.path().join("network.yaml"),
        with_pools("{name: a, replicas: 2}, {name: b, replicas: 1}"),
    )?;
    let network = Network::start_in(directory)?;
    let ids = [network.submit("a-0", "hello")?];
    network.await_held("b-0", &ids, SOON)?;

    std::fs::write(network.manifest_file(), with_pools("{name: c, replicas: 1}"))?;
    wait::until("only the new pool is left", SOON, || (network.endpoints().ok()?.len() == 1).then_some(()))?;
    network.await_held("c-0", &ids, SOON)?;
    assert_eq!(network.events("started").len(), 4, "no peer has restarted");
    Ok(())
}
