//! What registers cost: disk and traffic of a partial peer, memory for many registers, and the rate of a
//! private one.
//!
//! Small and with loose limits by default; with `SORCHA_MEASURE=1` at full size against the targets.

use std::time::{Duration, Instant};

use anyhow::ensure;
use serde_json::json;
use sorcha_e2e::client::{SOON, await_answer_within, create_open, get, metric_sum, submit};
use sorcha_e2e::files::files_below;
use sorcha_e2e::peer::Solo;
use sorcha_e2e::peers::{bootstrap, network, start_linked};
use sorcha_e2e::plain::Connection;
use sorcha_e2e::process::{Process, memory_bytes};
use sorcha_e2e::random::noise;
use sorcha_e2e::{figure, wait};

use crate::registers::harness::{ORDERS, create};

/// Requests under way at a time: enough to share commits.
const CONNECTIONS: usize = 32;
const MIB: u64 = 1024 * 1024;

/// The first value in an ordinary run, the second with `SORCHA_MEASURE`.
fn quick_or_full<T>(quick: T, full: T) -> T {
    if std::env::var_os("SORCHA_MEASURE").is_some() { full } else { quick }
}

/// Sends `count` POST requests to a peer. `request` makes path and body from a request's number.
fn post_all(
    peer: &Solo,
    count: usize,
    request: impl Fn(usize) -> (String, Vec<u8>) + Sync,
) -> anyhow::Result<()> {
    let api = &peer.api();
    let request = &request;
    let post_share = move |first: usize| {
        let mut connection = Connection::open(api, SOON)?;
        for (path, body) in (first..count).step_by(CONNECTIONS).map(request) {
            let answer = wait::until("the peer is not busy", SOON, || {
                let answer = connection.send("POST", &path, "content-type: application/json\r\n", &body);
                (!answer.as_ref().is_ok_and(|answer| answer.code == 429)).then_some(answer)
            })??;
            ensure!(answer.code < 300, "{path}: {answer:?}");
        }
        anyhow::Ok(())
    };
    std::thread::scope(|scope| {
        let threads: Vec<_> =
            (0..CONNECTIONS.min(count)).map(|first| scope.spawn(move || post_share(first))).collect();
        threads.into_iter().try_for_each(|thread| thread.join().expect("it does not panic"))
    })
}

fn submission(register: &str, seed: usize, bytes: usize) -> (String, Vec<u8>) {
    (format!("/v1/transactions?register={register}"), noise(seed, bytes))
}

fn await_count(peer: &Solo, transactions: usize) -> anyhow::Result<()> {
    let holds = || get(peer, "/v1/status").ok().filter(|status| status["transactions"] == transactions);
    let description = format!("{} holds {transactions} transactions", peer.uri());
    wait::until(&description, Duration::from_secs(180), holds).map(drop)
}

fn directory_bytes(peer: &Solo) -> anyhow::Result<u64> {
    Ok(files_below(&peer.state())?.iter().map(|(_, metadata)| metadata.len()).sum())
}

/// Stops a peer, and returns its stored bytes, its traffic in both directions, and the size of its state
/// directory beyond `empty`.
fn stop_and_measure(peer: &Solo, running: Process, empty: u64) -> anyhow::Result<[u64; 3]> {
    let stored = metric_sum(peer, "sorcha_peer_store_live_bytes")?;
    let traffic = metric_sum(peer, "sorcha_peer_frames_received_bytes_total")?
        + metric_sum(peer, "sorcha_peer_frames_sent_bytes_total")?;
    running.stop()?;
    Ok([stored, traffic, directory_bytes(peer)?.saturating_sub(empty)])
}

#[test]
fn a_peer_with_one_of_a_hundred_registers_uses_little_disk_and_traffic() -> anyhow::Result<()> {
    const REGISTERS: usize = 100;
    const BODY_BYTES: usize = 4000;
    let each = quick_or_full(10, 600);
    // Files grow in steps, which a small load does not exceed.
    let percents_max = quick_or_full([10.0, 25.0, 100.0], [3.0; 3]);
    let [origin, full, partial] = &network(["origin", "full", "partial"])?;
    partial.configure(&format!("{}registers: {{hold: [shop-7]}}\n", bootstrap([origin, full])))?;
    partial.start()?.stop()?;
    let empty = directory_bytes(partial)?;

    let [_origin_runs, full_runs, partial_runs] = start_linked([origin, full, partial])?;
    post_all(origin, REGISTERS * each, |number| {
        submission(&format!("shop-{}", number % REGISTERS), number, BODY_BYTES)
    })?;
    await_count(full, REGISTERS * each)?;
    await_count(partial, each)?;
    let of_partial = stop_and_measure(partial, partial_runs, empty)?;
    let of_full = stop_and_measure(full, full_runs, empty)?;

    let percents = [0, 1, 2].map(|at: usize| 100.0 * of_partial[at] as f64 / of_full[at].max(1) as f64);
    let text = format!(
        "1 of {REGISTERS} registers with {each} bodies of {BODY_BYTES} bytes each; stored, traffic, directory: \
         {of_partial:?} of {of_full:?} bytes, {percents:.2?} %"
    );
    figure(&text)?;
    ensure!(percents.into_iter().zip(percents_max).all(|(percent, max)| percent <= max), "{text}");
    Ok(())
}

/// Distinct sets of 10 of 13 peers, spread evenly over all 286.
fn holder_sets(count: usize) -> Vec<Vec<usize>> {
    let all: Vec<u16> = (0..1_u16 << 13).filter(|mask| mask.count_ones() == 10).collect();
    let peers_of = |mask: u16| (0..13_usize).filter(|peer| mask & (1_u16 << peer) != 0).collect();
    (0..count).map(|number| peers_of(all[number * all.len() / count])).collect()
}

fn peak_memory_bytes(peer: &Process) -> anyhow::Result<u64> {
    memory_bytes(peer.pid(), "VmHWM")
}

#[test]
fn a_peer_that_catches_up_on_the_largest_bodies_stays_within_its_documented_memory() -> anyhow::Result<()> {
    let [holder, newcomer] = &network(["holder", "newcomer"])?;
    let _holder_runs = holder.start()?;
    // A chunk that compresses by a quarter is kept in both forms.
    let chunk: Vec<u8> = (0..16).flat_map(|seed| [noise(seed, 768), vec![0; 256]].concat()).collect();
    let lengths_mib = [64, 64, 16, 16, 16, 16];
    for mib in lengths_mib {
        submit(holder, "films", &chunk.repeat(64 * mib))?;
    }
    let running = newcomer.start()?;
    await_answer_within(newcomer, "/v1/status", 4 * SOON, |status| {
        status["transactions"] == lengths_mib.len()
    })?;
    let peak_mib = peak_memory_bytes(&running)? / MIB;
    ensure!(peak_mib <= 256, "the peer took {peak_mib} MiB");
    figure(&format!("the receiving peer took {peak_mib} MiB"))
}

#[test]
fn many_registers_in_many_holder_sets_take_little_memory() -> anyhow::Result<()> {
    let sets = holder_sets(quick_or_full(5, 100));
    let per_set = quick_or_full(8_usize, 100);
    let names: [String; 13] = std::array::from_fn(|number| format!("peer-{number}"));
    let peers = network(names.each_ref().map(String::as_str))?;
    let running = start_linked(peers.each_ref())?;
    let began = Instant::now();
    for (set_number, set) in sets.iter().enumerate() {
        let founder = &peers[set[set_number % set.len()]];
        let members: Vec<&String> = set.iter().map(|peer| &names[*peer]).collect();
        let name = |number: usize| format!("solo.test/register-{set_number}-{number}");
        post_all(founder, per_set, |number| {
            let request = json!({ "name": name(number), "members": members });
            ("/v1/registers".to_owned(), request.to_string().into_bytes())
        })?;
        post_all(founder, per_set, |number| submission(&name(number), number, 200))?;
    }
    let mut held_max = 0;
    for (number, peer) in peers.iter().enumerate() {
        let held = per_set * sets.iter().filter(|set| set.contains(&number)).count();
        await_count(peer, held)?;
        assert_eq!(get(peer, "/v1/status")?["registers"]["held"], held);
        held_max = held_max.max(held);
    }

    let peaks = running.iter().map(peak_memory_bytes).collect::<anyhow::Result<Vec<u64>>>()?;
    let text = format!(
        "{} registers in {} sets of 10 peers, up to {held_max} at one peer, after {:.0?}: peaks of {:?} MiB",
        sets.len() * per_set,
        sets.len(),
        began.elapsed(),
        peaks.iter().map(|bytes| bytes.div_ceil(MIB)).collect::<Vec<_>>()
    );
    figure(&text)?;
    ensure!(peaks.iter().all(|bytes| *bytes <= quick_or_full(300, 100) * MIB), "{text}");
    Ok(())
}

#[test]
fn a_private_register_is_about_as_fast_as_an_open_one() -> anyhow::Result<()> {
    const BODY_BYTES: usize = 200;
    let (rounds, count, percent_min) = quick_or_full((3_usize, 200_usize, 10.0), (5, 10_000, 80.0));
    let peers = network(["peer-0", "peer-1", "peer-2", "peer-3", "peer-4"])?;
    let _running = start_linked(peers.each_ref())?;
    create_open(&[&peers[0]], "news")?;
    create(&peers[0], ORDERS, &peers.each_ref()[1..])?;
    let mut held = 0;
    // Transactions a second, from the first submission until all peers hold all.
    let mut measure_rate = |register: &str| {
        let began = Instant::now();
        post_all(&peers[0], count, |number| submission(register, number, BODY_BYTES))?;
        held += count;
        peers.iter().try_for_each(|peer| await_count(peer, held))?;
        anyhow::Ok(count as f64 / began.elapsed().as_secs_f64())
    };
    let mut rates = [Vec::new(), Vec::new()];
    for round in 0..rounds {
        // Each goes first in turn, because the stores grow.
        for kind in [round % 2, 1 - round % 2] {
            rates[kind].push(measure_rate(["news", ORDERS][kind])?);
        }
    }
    let [open, private] = rates.map(|mut rates: Vec<f64>| {
        rates.sort_by(f64::total_cmp);
        rates[rounds / 2]
    });
    let percent = 100.0 * private / open;
    let text = format!(
        "bodies of {BODY_BYTES} bytes to five peers, median of {rounds} rounds of {count}: \
         {private:.0} a second in a private register, {open:.0} in an open one, {percent:.0} %"
    );
    figure(&text)?;
    ensure!(percent >= percent_min, "{text}");
    Ok(())
}
