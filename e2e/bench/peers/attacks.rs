//! Measures how much throughput an attacker costs a peer's honest clients. The victim has one processor, all
//! other processes share another.
//!
//! Each attack runs twice at the same rate: against a sink on the victim's processor that discards what it
//! reads, and against the victim. The result is the victim's throughput under attack as a share of its
//! throughput in the run against the sink.

use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use clap::ValueEnum as _;
use serde_json::{Value, json};
use sorcha_proto::v1::ListBansRequest;

use crate::attacker::{self, Kind};
use crate::client::{self, Client};
use crate::crowd::{Crowd, Place};
use crate::figures::{cpu, memory, mib, quantile};

/// Indexes of the peers in the crowd; attackers use those from `ATTACKERS` on, one for each attack.
const VICTIM: usize = 0;
const HONEST: usize = 1;
const SINK: usize = 2;
const ATTACKERS: usize = 3;
/// The victim's processor.
const VICTIMS: usize = 0;
/// The processor of all other processes.
const OTHERS: usize = 1;
/// Honest clients, each with one transaction of 1 KiB under way: enough to keep the victim's processor busy.
const CLIENTS: u64 = 256;
/// Time that an attack runs before the measurement starts.
const BEGINS: Duration = Duration::from_secs(1);

#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// These attacks alone
    #[arg(value_enum)]
    kinds: Vec<Kind>,
    /// How long each is measured, s
    #[arg(long, default_value_t = 6)]
    seconds: u64,
}

/// The outcome of an attack that the victim neither stops nor slows down.
const GOES_ON: &str = "goes on";

/// The victim's throughput and latency for honest clients.
struct Served {
    per_second: f64,
    p99_ms: f64,
    ids: Vec<Vec<u8>>,
}

pub(crate) async fn run(place: &Place, args: &Args) -> Result<Value> {
    let processors = std::thread::available_parallelism()?.get();
    ensure!(processors > OTHERS, "victim and attacker need a processor each; this machine has {processors}");
    let kinds = if args.kinds.is_empty() { Kind::value_variants() } else { &args.kinds };
    let crowd = Crowd::prepare_with(place, ATTACKERS + kinds.len(), |_| vec![VICTIM, HONEST], &json!({}))?;
    pin(std::process::id(), OTHERS)?;
    let victim = crowd.start(VICTIM)?;
    let honest = crowd.start(HONEST)?;
    pin(victim.pid(), VICTIMS)?;
    let mut client = victim.client().await?;
    client::await_status(&mut client, Duration::from_secs(30), "linked", |status| status.peers_linked == 1)
        .await?;
    let sink = start(&["sink", &crowd.address(SINK)], &crowd.directory(SINK))?;
    pin(sink.0.id(), VICTIMS)?;
    let quiet = serve(&client, args.seconds, 0).await?;
    let known = place.directory.join("known");
    std::fs::write(
        &known,
        quiet.ids.iter().rev().take(100).map(|id| hex::encode(id) + "\n").collect::<String>(),
    )?;
    let mut rows = Vec::new();
    for (number, kind) in kinds.iter().enumerate() {
        let directory = crowd.directory(ATTACKERS + number);
        let attack = async |at: usize, round: u64| -> Result<(Served, Value, f64)> {
            let arguments = [
                "attack",
                kind.as_str(),
                &crowd.address(at),
                &crowd.address(VICTIM),
                &known.to_string_lossy(),
                &(args.seconds + BEGINS.as_secs()).to_string(),
            ];
            let attacker = start(&arguments, &directory)?;
            tokio::time::sleep(BEGINS).await;
            let before = cpu(victim.pid())?;
            let served = serve(&client, args.seconds, (number as u64 + 1) * 2 + round).await?;
            let busy = cpu(victim.pid())?.saturating_sub(before).as_secs_f64() / args.seconds as f64;
            let attacker_report = tokio::task::spawn_blocking(move || attacker.finish()).await??;
            Ok((served, attacker_report, (busy * 100.0).round() / 100.0))
        };
        let (beside, _, beside_cores) = attack(SINK, 0).await?;
        let (under, attacker_report, cores) = attack(VICTIM, 1).await?;
        let (now, peak) = memory(victim.pid())?;
        let banned = is_banned(&mut client, &format!("peer-{}", ATTACKERS + number)).await?;
        let ends = end_of(*kind, &attacker_report, banned);
        rows.push(json!({
            "attack": kind.as_str(), "perSecond": kind.per_second(), "attacker": attacker_report, "ends": ends,
            "besideSink": { "perSecond": beside.per_second, "p99Ms": beside.p99_ms, "cores": beside_cores },
            "underAttack": { "perSecond": under.per_second, "p99Ms": under.p99_ms, "cores": cores },
            "share": (under.per_second / beside.per_second * 1000.0).round() / 1000.0,
            "memoryMiB": mib(now), "memoryPeakMiB": mib(peak),
        }));
    }
    let after = serve(&client, args.seconds, u64::from(u32::MAX)).await?;
    let (_, peak) = memory(victim.pid())?;
    honest.stop()?;
    victim.stop()?;
    let least = rows.iter().filter_map(|row| row["share"].as_f64()).fold(f64::INFINITY, f64::min);
    let go_on = rows.iter().filter(|row| row["ends"] == GOES_ON).count();
    Ok(json!({
        "quiet": { "perSecond": quiet.per_second, "p99Ms": quiet.p99_ms },
        "after": { "perSecond": after.per_second, "p99Ms": after.p99_ms },
        "rows": rows, "goOn": go_on, "leastShare": least, "memoryPeakMiB": mib(peak),
    }))
}

/// Classifies how an attack ended.
fn end_of(kind: Kind, attacker_report: &Value, banned: bool) -> &'static str {
    let wanted = kind.per_second() * attacker::END.as_secs_f64();
    if banned || attacker_report["told"].as_str().is_some_and(|error| error.starts_with("Banned")) {
        "banned"
    } else if attacker_report["thrownOut"].as_u64() > Some(0) {
        "thrown out"
    } else if kind == Kind::Silence {
        "passed by"
    } else if attacker_report["actsAtEnd"].as_f64() < Some(wanted / 2.0) {
        "slowed down"
    } else {
        GOES_ON
    }
}

/// Runs the honest clients. Each submits its next transaction once another peer holds the previous one.
async fn serve(client: &Client, seconds: u64, round: u64) -> Result<Served> {
    let until = Instant::now() + Duration::from_secs(seconds);
    let tasks: Vec<_> = (0..CLIENTS)
        .map(|number| {
            let first = (round << 32) + (number << 20);
            tokio::spawn(client::submit_until(client.clone(), until, first, 1024, Some(1)))
        })
        .collect();
    let mut ids = Vec::new();
    let mut took = Vec::new();
    for task in tasks {
        let (more, times) = task.await??;
        ids.extend(more);
        took.extend(times);
    }
    let per_second = (took.len() as f64 / seconds as f64).round();
    Ok(Served { per_second, p99_ms: quantile(&mut took, 0.99), ids })
}

async fn is_banned(client: &mut Client, name: &str) -> Result<bool> {
    let bans = client.list_bans(ListBansRequest::default()).await?.into_inner().bans;
    Ok(bans.iter().any(|ban| ban.who.ends_with(name)))
}

/// This program in another role; killed when dropped.
struct Role(Child);

impl Role {
    /// Waits for the process's output to end, and parses it as JSON.
    fn finish(mut self) -> Result<Value> {
        let mut output = String::new();
        std::io::Read::read_to_string(&mut self.0.stdout.take().context("piped")?, &mut output)?;
        serde_json::from_str(&output).context("the attacker has ended without a word")
    }
}

impl Drop for Role {
    fn drop(&mut self) {
        let _gone = self.0.kill();
        let _status = self.0.wait();
    }
}

fn start(arguments: &[&str], identity: &std::path::Path) -> Result<Role> {
    let program: PathBuf = std::env::current_exe()?;
    let child = Command::new(program).args(arguments).arg(identity).stdout(Stdio::piped()).spawn()?;
    Ok(Role(child))
}

/// Pins all current and future threads of a process to one processor.
fn pin(process: u32, processor: usize) -> Result<()> {
    let arguments = ["-a", "-c", "-p", &processor.to_string(), &process.to_string()];
    let status = Command::new("taskset").args(arguments).stdout(Stdio::null()).status();
    ensure!(status.context("taskset is missing (Debian: util-linux)")?.success(), "taskset has failed");
    Ok(())
}
