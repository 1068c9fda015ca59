//! Injects faults into real processes under load. No acknowledged transaction may be lost, and all stores
//! must end up equal.

use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use anyhow::Context as _;
use rustix::process::Signal;
use sorcha_e2e::network::Network;
use sorcha_e2e::process::kill;
use sorcha_e2e::small_disk::SmallDisk;
use sorcha_e2e::supervisor::Endpoint;
use sorcha_e2e::{figure, load, plain, require, wait};

/// Timeout for all transactions to reach all peers, with a debug build on a busy machine.
const HEALED: Duration = Duration::from_secs(180);

/// Number of fault rounds. For more, run `SORCHA_CHAOS_ROUNDS=100 cargo xtask test chaos`.
fn rounds() -> u32 {
    std::env::var("SORCHA_CHAOS_ROUNDS")
        .ok()
        .and_then(|text| text.parse().ok())
        .unwrap_or(sorcha_test_size::scale(5) as u32)
}

fn peer(network: &Network, name: &str) -> anyhow::Result<Endpoint> {
    network
        .endpoints()?
        .into_iter()
        .find(|peer| peer.name.ends_with(name))
        .with_context(|| format!("there is no {name}"))
}

/// Submits at these peers until `least` transactions are acknowledged, and then while `faults` runs. Returns
/// the acknowledged ids.
fn under_load(
    origins: &[Endpoint],
    least: usize,
    faults: impl FnOnce() -> anyhow::Result<()>,
) -> anyhow::Result<Vec<String>> {
    static STRETCHES: AtomicUsize = AtomicUsize::new(0);
    let stretch = STRETCHES.fetch_add(1, Ordering::Relaxed);
    let acknowledged = Mutex::new(Vec::new());
    let stop = AtomicBool::new(false);
    let outcome = std::thread::scope(|scope| {
        for origin in origins {
            let acknowledged = &acknowledged;
            let stop = &stop;
            // Idempotency keys must differ between calls: a reused key would return the earlier transaction.
            let name = format!("{}-{stretch}", origin.name);
            scope.spawn(move || load::keep_submitting(&origin.api, &name, stop, acknowledged));
        }
        let has_enough = || (acknowledged.lock().expect("no holder panics").len() >= least).then_some(());
        let outcome =
            wait::until(&format!("{least} are acknowledged"), HEALED, has_enough).and_then(|()| faults());
        stop.store(true, Ordering::Relaxed);
        outcome
    });
    outcome?;
    Ok(acknowledged.into_inner().expect("no holder panics"))
}

/// Checks that every peer holds every acknowledged transaction, and that all stores are intact and equal.
fn all_is_everywhere(network: Network, ids: &[String]) -> anyhow::Result<()> {
    let healing = Instant::now();
    let held = network.await_equal(ids.len() as u64, HEALED)?;
    let took = healing.elapsed();
    for peer in network.endpoints()? {
        let held: std::collections::BTreeSet<String> = network.held(&peer.name)?.into_iter().collect();
        let lost: Vec<&String> = ids.iter().filter(|id| !held.contains(*id)).collect();
        anyhow::ensure!(
            lost.is_empty(),
            "{} lost {} acknowledged transactions: {lost:?}",
            peer.name,
            lost.len()
        );
    }
    let stored = network.stop_and_compare()?;
    anyhow::ensure!(stored == held, "{stored} transactions in the stores, {held} a moment before");
    figure(&format!(
        "{} acknowledged, {stored} held by all, equal after {:.1} s",
        ids.len(),
        took.as_secs_f32()
    ))
}

#[test]
fn sigkill_at_random_moments_loses_nothing_acknowledged() -> anyhow::Result<()> {
    let network = Network::start("chaos", 5)?;
    network.await_linked(5)?;
    let mut kills = 0;
    let ids = under_load(&network.endpoints()?, 20, || {
        let mut moment = 7_u64;
        for _ in 0..rounds() {
            moment = moment.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            std::thread::sleep(Duration::from_millis(300 + (moment >> 33) % 900));
            let peers = network.endpoints()?;
            // In about one round of four, kill two peers at once.
            for victim in 0..=usize::from((moment >> 50).is_multiple_of(4)) {
                kill(peers[((moment >> 40) as usize + victim) % peers.len()].pid, Signal::KILL);
                kills += 1;
            }
        }
        Ok(())
    })?;
    figure(&format!("{} rounds, {kills} kills", rounds()))?;
    network.await_linked(5)?;
    all_is_everywhere(network, &ids)
}

#[test]
fn a_peer_that_was_away_catches_up_with_thousands() -> anyhow::Result<()> {
    let network = Network::start("outage", 3)?;
    network.await_linked(3)?;
    let mut away = peer(&network, "peers-2")?;
    let origins = [peer(&network, "peers-0")?, peer(&network, "peers-1")?];
    let mut ids = Vec::new();
    // The peer is frozen in both rounds, with its connections open. It is resumed after the first, and killed
    // and restarted after the second.
    for signal in [Signal::STOP, Signal::KILL] {
        kill(away.pid, Signal::STOP);
        let lasts = if rounds() >= 50 { 60 } else { 20 };
        let frozen = Instant::now();
        let missed = sorcha_test_size::scale(100 * lasts) as usize;
        ids.extend(under_load(&origins, missed, || Ok(()))?);
        // The outage outlasts the links' timeouts in every run.
        std::thread::sleep(Duration::from_secs(lasts).saturating_sub(frozen.elapsed()));
        kill(away.pid, if signal == Signal::STOP { Signal::CONT } else { Signal::KILL });
        let back = Instant::now();
        wait::until("the peer has caught up", HEALED, || {
            let status = network.status("peers-2").ok()?;
            (status["transactions"].as_u64()? >= ids.len() as u64).then_some(())
        })?;
        figure(&format!(
            "{} transactions after at least {lasts} s away, caught up in {:.1} s",
            ids.len(),
            back.elapsed().as_secs_f32()
        ))?;
        away = peer(&network, "peers-2")?;
    }
    all_is_everywhere(network, &ids)
}

#[test]
fn a_full_disk_refuses_and_recovers_by_itself() -> anyhow::Result<()> {
    let network = Network::start("full", 3)?;
    network.await_linked(3)?;
    let victim = peer(&network, "peers-1")?;
    let disk = require!(SmallDisk::mount(&victim.directory.join("state"), 24));
    // The peer restarts on the small disk with an empty state.
    kill(victim.pid, Signal::KILL);
    let mut ids = vec![network.submit("peers-0", "before")?];
    wait::until("the peer runs on the small disk", HEALED, || {
        victim.directory.join("state/store/tail").is_file().then_some(())?;
        (network.status("peers-1").ok()?["transactions"].as_u64()? >= 1).then_some(())
    })?;
    network.await_linked(3)?;
    let api = peer(&network, "peers-1")?.api;

    let filler = disk.fill(256 * 1024)?;
    let body = vec![7; 200 * 1024];
    let refusal = wait::until("a submission is refused for want of space", HEALED, || {
        let answer = load::submit(&api, None, &body).ok()?;
        if answer.code < 300 {
            ids.push(answer.json()["id"].as_str()?.to_owned());
            return None;
        }
        Some(answer)
    })?;
    assert_eq!(refusal.code, 507, "{}", refusal.body);
    let detail = refusal.json()["detail"].as_str().unwrap_or_default().to_owned();
    assert!(detail.contains("full"), "the refusal says why: {}", refusal.body);

    // The peer still serves reads, and the other peers keep working.
    let read = plain::ask(&api, &format!("/v1/transactions/{}", ids[0])).context("it answers")?;
    assert_eq!(read.0, 200, "{}", read.1);
    let meanwhile: Vec<String> = (0..20)
        .map(|number| network.submit("peers-0", &format!("meanwhile {number}")))
        .collect::<Result<_, _>>()?;
    network.await_held("peers-2", &meanwhile, HEALED)?;
    let pid = peer(&network, "peers-1")?.pid;
    ids.extend(meanwhile);

    std::fs::remove_file(filler)?;
    let accepted = wait::until("submissions are accepted again", HEALED, || {
        load::submit(&api, None, b"after").ok().filter(|answer| answer.code < 300)
    })?;
    ids.push(accepted.json()["id"].as_str().context("an id")?.to_owned());
    assert_eq!(peer(&network, "peers-1")?.pid, pid, "it recovered by itself, without a start");
    all_is_everywhere(network, &ids)
}
