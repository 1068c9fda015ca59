//! Measures how fast a peer's outbox reaches another peer after that peer's outage, durably at both ends.

use std::time::{Duration, Instant};

use anyhow::Result;
use serde_json::{Value, json};

use crate::crowd::{Crowd, Place};
use crate::figures::{memory, mib};
use crate::{client, far};

/// Maximum concurrent submissions while the outbox is filled.
const CLIENTS: usize = 64;
/// Maximum bytes of concurrent submissions, far below the limit of the store's write queue.
const CLIENTS_BYTES: usize = 16 << 20;
/// Timeout for emptying the outbox.
const DRAINED_WITHIN: Duration = Duration::from_secs(300);

#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Transactions accepted during the outage
    #[arg(long, default_value_t = 100_000)]
    pub(crate) transactions: u64,
    /// Bytes of each body
    #[arg(long, default_value_t = 1024)]
    pub(crate) bytes: usize,
    /// One-way delay between the two, ms
    #[arg(long, default_value_t = 0)]
    pub(crate) delay_ms: u64,
}

pub(crate) async fn run(place: &Place, args: &Args) -> Result<Value> {
    let crowd = Crowd::prepare(place, 2)?;
    if args.delay_ms > 0 {
        let mut addresses = Vec::new();
        for peer in 0..2 {
            let delay = Duration::from_millis(args.delay_ms);
            addresses.push(far::relay(crowd.address(peer), delay).await?.to_string());
        }
        crowd.move_to(&addresses)?;
    }
    let (drained, mut report) = drain(&crowd, args).await?;
    report["perSecond"] = json!(drained.round());
    Ok(report)
}

/// Fills the first peer's outbox while the second is stopped, then restarts the second. Returns the
/// transactions transferred per second, and a detailed report.
pub(crate) async fn drain(crowd: &Crowd, args: &Args) -> Result<(f64, Value)> {
    let here = crowd.start(0)?;
    // Link the peers before stopping one, so that this measures an outage and not a first contact.
    let there = crowd.start(1)?;
    let mut client = here.client().await?;
    client::await_status(&mut client, Duration::from_secs(30), "linked", |status| status.peers_linked == 1)
        .await?;
    there.stop()?;

    let clients = (CLIENTS_BYTES / args.bytes).clamp(1, CLIENTS) as u64;
    let filling = Instant::now();
    let tasks: Vec<_> = (0..clients)
        .map(|number| {
            let mut client = client.clone();
            let bytes = args.bytes;
            let share = args.transactions / clients + u64::from(number < args.transactions % clients);
            tokio::spawn(async move {
                for count in 0..share {
                    client::submit(&mut client, client::body((number << 32) + count, bytes)).await?;
                }
                anyhow::Ok(())
            })
        })
        .collect();
    for task in tasks {
        task.await??;
    }
    let filled = filling.elapsed().as_secs_f64();

    let there = crowd.start(1)?;
    let mut other = there.client().await?;
    client::await_status(&mut other, Duration::from_secs(30), "linked", |status| status.peers_linked == 1)
        .await?;
    // Start timing when the link is up, to exclude process startup.
    let began = Instant::now();
    let already = client::status(&mut other).await?.transactions;
    client::await_status(&mut other, DRAINED_WITHIN, "drained", |status| {
        status.transactions >= args.transactions
    })
    .await?;
    let took = began.elapsed().as_secs_f64();
    client::await_status(&mut client, DRAINED_WITHIN, "confirmed", |status| status.outbox == 0).await?;
    let confirmed = began.elapsed().as_secs_f64();
    let (_, sender) = memory(here.pid())?;
    let (_, receiver) = memory(there.pid())?;
    there.stop()?;
    here.stop()?;
    let report = json!({
        "transactions": args.transactions, "bytes": args.bytes, "delayMs": args.delay_ms,
        "acceptedPerSecond": (args.transactions as f64 / filled).round(),
        "seconds": took, "confirmedAfterS": confirmed,
        "memoryPeakMiB": { "sender": mib(sender), "receiver": mib(receiver) },
    });
    Ok(((args.transactions - already) as f64 / took, report))
}
