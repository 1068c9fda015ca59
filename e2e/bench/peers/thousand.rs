//! Runs very many peers on one machine in a few processes, plus one peer in its own process to measure its
//! memory.

use std::collections::HashMap;
use std::io::Write as _;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail};
use serde_json::{Value, json};

use crate::client;
use crate::crowd::{Crowd, Host, Place};
use crate::figures::{cpu, memory, mib, now_us, quantile};

#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Peers in all
    #[arg(long, default_value_t = 1000)]
    peers: usize,
    /// Processes that all but one of them are spread over
    #[arg(long, default_value_t = 10)]
    processes: usize,
    /// Transactions a second
    #[arg(long, default_value_t = 10.0)]
    rate: f64,
    /// How long they are sent, s
    #[arg(long, default_value_t = 60)]
    seconds: u64,
    /// Bytes of each body
    #[arg(long, default_value_t = 1024)]
    bytes: usize,
    /// All must be linked within this, s
    #[arg(long, default_value_t = 600)]
    linked_within: u64,
    /// Rest after the last transaction, s
    #[arg(long, default_value_t = 15)]
    rest: u64,
    /// Measures nothing: once all are linked it says where they are, and lets them run until its standard
    /// input ends
    #[arg(long)]
    hold: bool,
}

/// The links have settled when their number has changed by less than one in a thousand for this long.
const SETTLED: Duration = Duration::from_secs(10);
/// Timeout for the peers of one process to learn of all earlier peers; after it the next process starts
/// anyway.
const JOINS_WITHIN: Duration = Duration::from_secs(60);
/// Duration of one sample of CPU usage.
const RESTS_FOR: Duration = Duration::from_secs(5);
/// Timeout for the peers to become idle.
const RESTS_WITHIN: Duration = Duration::from_secs(300);
/// Interval between progress messages.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(20);
/// `discovery.heartbeatInterval` of all peers. With the default of 5 s, the heartbeats of 57,000 links alone
/// use one of two cores here; a peer on its own machine has only 114 links, whose cost is negligible.
const HEARTBEAT: &str = "20s";
/// `state.cacheBytesMax` of the peers that share processes, so that they fit one machine. The measured peer
/// has the default.
const CROWD_CACHE: &str = "1Mi";

pub(crate) async fn run(place: &Place, args: &Args) -> Result<Value> {
    let alone = args.peers - 1;
    let each = alone.div_ceil(args.processes);
    // One bootstrap peer in each process, which spreads the load as on a network of separate machines.
    let bootstrap = |_| (0..alone).step_by(each).collect();
    let discovery = json!({ "discovery": { "heartbeatInterval": HEARTBEAT } });
    let crowd = Crowd::prepare_with(place, args.peers, bootstrap, &discovery)?;
    crowd.reconfigure(0..alone, |_, config| config["state"]["cacheBytesMax"] = json!(CROWD_CACHE))?;
    let began = Instant::now();
    let mut hosts = Vec::new();
    let mut first = 0;
    while first < alone {
        let end = (first + each).min(alone);
        let mut host = crowd.host(first..end)?;
        // Start one process after another: a thousand peers that start at once on a few processors only slow
        // each other down.
        let joining = Instant::now();
        loop {
            let status = host.ask("status")?;
            if status["knownMin"].as_u64() >= Some(end as u64 - 1) || joining.elapsed() > JOINS_WITHIN {
                let known = &status["knownMin"];
                let seconds = joining.elapsed().as_secs();
                tracing::warn!(
                    "peers {first} to {end} joined in {seconds} s: each knows at least {known} others"
                );
                break;
            }
            std::thread::sleep(Duration::from_millis(500));
        }
        hosts.push((first, host));
        first = end;
    }
    let listening = began.elapsed().as_secs_f64();
    let single = crowd.start(alone)?;
    let mut single_client = single.client().await?;
    let known = await_linked(&mut hosts, args)?;
    client::await_status(&mut single_client, Duration::from_secs(args.linked_within), "linked", |status| {
        status.peers_known as usize == args.peers - 1 && status.caught_up
    })
    .await?;
    let linked = began.elapsed().as_secs_f64();
    for (_, host) in &mut hosts {
        host.ask("log")?;
    }
    let resting_cores = await_rest(&hosts)?;
    if args.hold {
        let report = crowd.whereabouts(place);
        writeln!(std::io::stdout(), "{report}")?;
        std::io::copy(&mut std::io::stdin(), &mut std::io::sink())?;
        return Ok(report);
    }
    let rested = began.elapsed().as_secs_f64();
    let (idle, _) = memory(single.pid())?;

    let count = (args.rate * args.seconds as f64) as u64;
    let start = Instant::now();
    let mut tasks = Vec::new();
    for number in 0..count {
        let due = start + Duration::from_secs_f64(number as f64 / args.rate);
        tokio::time::sleep_until(due.into()).await;
        // A stride that is prime to the number of peers visits them all.
        let origin = (number as usize * 367) % alone;
        let mut client = crowd.client(origin).await?;
        let bytes = args.bytes;
        tasks.push(tokio::spawn(async move {
            let sent = now_us();
            let id = client::submit(&mut client, client::body(number, bytes)).await?;
            anyhow::Ok((client::prefix(&id)?, origin, sent))
        }));
    }
    let mut sent = Vec::new();
    for task in tasks {
        sent.push(task.await??);
    }
    tokio::time::sleep(Duration::from_secs(args.rest)).await;

    let mut arrivals: HashMap<u64, HashMap<usize, u64>> = HashMap::new();
    for (first, host) in &mut hosts {
        for row in host.ask("log")?.as_array().context("a log is a list")? {
            let prefix = row[0].as_u64().context("an id")?;
            let peer = row[1].as_u64().context("a peer")? as usize;
            let at = row[2].as_u64().context("a time")?;
            arrivals.entry(prefix).or_default().entry(*first + peer).or_insert(at);
        }
    }
    let mut most = Vec::new();
    let mut last = Vec::new();
    let mut missing = 0;
    let others = alone - 1;
    for (prefix, origin, at) in &sent {
        let mut times: Vec<f64> = arrivals
            .get(prefix)
            .into_iter()
            .flatten()
            .filter(|(peer, _)| *peer != origin)
            .map(|(_, arrived)| arrived.saturating_sub(*at) as f64 / 1000.0)
            .collect();
        times.sort_by(f64::total_cmp);
        missing += others - times.len().min(others);
        most.push(times.get((others as f64 * 0.9).ceil() as usize - 1).copied().unwrap_or(f64::INFINITY));
        last.push(times.get(others - 1).copied().unwrap_or(f64::INFINITY));
    }
    let held = client::status(&mut single_client).await?.transactions;
    let (now, peak) = memory(single.pid())?;
    let crowd_bytes: u64 = hosts.iter().map(|(_, host)| Ok(memory(host.pid())?.0)).sum::<Result<u64>>()?;
    Ok(json!({
        "heartbeatInterval": HEARTBEAT, "peers": args.peers, "processes": args.processes, "rate": args.rate, "seconds": args.seconds, "bytes": args.bytes,
        "listeningAfterS": listening, "linkedAfterS": linked, "restedAfterS": rested, "restingCores": resting_cores, "links": known, "transactions": count, "missing": missing,
        "heldByTheSinglePeer": held,
        "reach90Ms": { "p50": quantile(&mut most, 0.5), "p95": quantile(&mut most, 0.95) },
        "lastMs": { "p50": quantile(&mut last, 0.5), "p95": quantile(&mut last, 0.95), "max": quantile(&mut last, 1.0) },
        "memoryMiB": { "idle": mib(idle), "now": mib(now), "peak": mib(peak), "crowdPerPeer": mib(crowd_bytes / alone as u64) },
    }))
}

/// Waits until half of the machine is idle or [`RESTS_WITHIN`] has passed: new peers exchange the records of
/// all others, which takes long for a thousand peers on a few processors. Returns the number of processors
/// that they then use.
fn await_rest(hosts: &[(usize, Host)]) -> Result<f64> {
    let processors = std::thread::available_parallelism().map_or(1, usize::from) as f64;
    let taken = || hosts.iter().map(|(_, host)| cpu(host.pid())).sum::<Result<Duration>>();
    let began = Instant::now();
    loop {
        let before = taken()?;
        let looked = Instant::now();
        std::thread::sleep(RESTS_FOR);
        let cores = taken()?.saturating_sub(before).as_secs_f64() / looked.elapsed().as_secs_f64();
        if cores <= processors / 2.0 || began.elapsed() > RESTS_WITHIN {
            return Ok(cores);
        }
    }
}

/// Waits until every peer knows all others and the number of links is stable. Returns link statistics.
fn await_linked(hosts: &mut [(usize, Host)], args: &Args) -> Result<Value> {
    let deadline = Instant::now() + Duration::from_secs(args.linked_within);
    let began = Instant::now();
    let mut stands = (0, Instant::now());
    let mut last_progress = Instant::now();
    loop {
        let mut states = Vec::new();
        for (_, host) in hosts.iter_mut() {
            states.push(host.ask("status")?);
        }
        let of = |name: &str| states.iter().filter_map(|state| state[name].as_u64()).collect::<Vec<_>>();
        let links = of("linked").iter().sum::<u64>();
        let known = of("knownMin").into_iter().min().unwrap_or(0);
        if links.abs_diff(stands.0) > links / 1000 {
            stands = (links, Instant::now());
        }
        if last_progress.elapsed() > PROGRESS_INTERVAL {
            last_progress = Instant::now();
            tracing::warn!(
                "after {} s each knows at least {known} others, {links} ends of links stand",
                began.elapsed().as_secs()
            );
        }
        if known as usize == args.peers - 1 && stands.1.elapsed() > SETTLED {
            return Ok(json!({
                "inAll": links / 2, "perPeer": links as f64 / (args.peers - 1) as f64,
                "least": of("linkedMin").into_iter().min(), "most": of("linkedMax").into_iter().max(),
            }));
        }
        if Instant::now() > deadline {
            bail!(
                "not all linked after {} s: a peer knows {known} others, {links} ends of links stand",
                args.linked_within
            );
        }
        std::thread::sleep(Duration::from_millis(500));
    }
}
