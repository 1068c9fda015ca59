//! Measures durable acknowledgements per second for several numbers of clients, each of which waits for its
//! answer, and for one stream; and how long a single submission waits for another holder. A bare loop that
//! writes and syncs shows what the disk allows.

use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::Result;
use serde_json::{Value, json};
use sorcha_proto::v1::submit_part::Part;
use sorcha_proto::v1::{SubmitEnd, SubmitPart, SubmitStart};

use crate::client::{self, Client};
use crate::crowd::{Crowd, Place};
use crate::figures::{memory, mib, quantile};

/// Clients share connections, so that the benchmark measures the peer and not the connections.
const CLIENTS_PER_CONNECTION: usize = 32;

/// Submissions that wait for a holder, and the pause before each, in which both peers become idle.
const IDLE_SUBMISSIONS: u64 = 50;
const IDLE_PAUSE: Duration = Duration::from_millis(100);

#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// How many clients, one measurement each
    #[arg(long, value_delimiter = ',', default_values_t = [1, 16, 256])]
    clients: Vec<usize>,
    /// Bytes of each body
    #[arg(long, default_value_t = 1024)]
    bytes: usize,
    /// Submissions of the stream that may be in progress
    #[arg(long, default_value_t = 1024)]
    window: u32,
    /// How long each measurement takes, s
    #[arg(long, default_value_t = 10)]
    seconds: u64,
}

pub(crate) async fn run(place: &Place, args: &Args) -> Result<Value> {
    let crowd = Crowd::prepare(place, 1)?;
    let length = Duration::from_secs(args.seconds);
    let bare = sync_in_a_loop(&place.directory, Duration::ZERO, length)?.len() as f64 / args.seconds as f64;
    let peer = crowd.start(0)?;
    let mut rows = Vec::new();
    for (round, clients) in args.clients.iter().enumerate() {
        let mut connections = Vec::new();
        for _ in 0..clients.div_ceil(CLIENTS_PER_CONNECTION) {
            connections.push(peer.client().await?);
        }
        let until = Instant::now() + length;
        let tasks: Vec<_> = (0..*clients)
            .map(|number| {
                let client = connections[number % connections.len()].clone();
                let first = ((round * 1_000 + number) as u64) << 32;
                tokio::spawn(client::submit_until(client, until, first, args.bytes, None))
            })
            .collect();
        let mut took = Vec::new();
        for task in tasks {
            took.extend(task.await??.1);
        }
        let per_second = took.len() as f64 / args.seconds as f64;
        rows.push(json!({
            "clients": clients, "perSecond": per_second.round(), "shareOfBareLoop": per_second / bare,
            "p50Ms": quantile(&mut took, 0.5), "p99Ms": quantile(&mut took, 0.99),
        }));
    }
    let streamed = stream_for(peer.client().await?, length, args.bytes, args.window).await?;
    let (_, peak) = memory(peer.pid())?;
    peer.stop()?;
    Ok(json!({
        "bytes": args.bytes, "seconds": args.seconds, "bareLoopPerSecond": bare.round(), "rows": rows,
        "streamPerSecond": streamed.round(), "memoryPeakMiB": mib(peak),
        "idle": wait_for_a_holder(place, args.bytes).await?,
    }))
}

/// Writes and syncs one page after another of a file that is on the disk already, each after `pause`. Returns
/// the time of each, ms.
fn sync_in_a_loop(directory: &Path, pause: Duration, length: Duration) -> Result<Vec<f64>> {
    const PAGE: [u8; 4096] = [7; 4096];
    const PAGES: usize = 256;
    let file = tempfile::tempfile_in(directory)?;
    file.write_all_at(&PAGE.repeat(PAGES), 0)?;
    file.sync_all()?;
    let mut took = Vec::new();
    let until = Instant::now() + length;
    while Instant::now() < until {
        std::thread::sleep(pause);
        let began = Instant::now();
        file.write_all_at(&PAGE, (took.len() % PAGES * PAGE.len()) as u64)?;
        file.sync_data()?;
        took.push(began.elapsed().as_secs_f64() * 1000.0);
    }
    Ok(took)
}

/// Submits over one stream as fast as the peer reads. Returns the answers per second.
async fn stream_for(mut client: Client, length: Duration, bytes: usize, window: u32) -> Result<f64> {
    let began = Instant::now();
    let parts = (1 << 60..).take_while(move |_| began.elapsed() < length).flat_map(move |number| {
        let start = SubmitStart { register: "bench".to_owned(), ..SubmitStart::default() };
        [Part::Start(start), Part::Body(client::body(number, bytes).into()), Part::End(SubmitEnd {})]
    });
    let parts = futures::stream::iter(parts.map(|part| SubmitPart { part: Some(part) }));
    let mut request = tonic::Request::new(parts);
    request.metadata_mut().insert("sorcha-window", window.into());
    let mut answers = client.submit_stream(request).await?.into_inner();
    let mut count = 0_u32;
    while answers.message().await?.is_some() {
        count += 1;
    }
    Ok(f64::from(count) / began.elapsed().as_secs_f64())
}

/// Measures `ack=1` between two new, idle peers, beside a sync after the same pause.
async fn wait_for_a_holder(place: &Place, bytes: usize) -> Result<Value> {
    let directory = place.directory.join("idle");
    std::fs::create_dir(&directory)?;
    let crowd = Crowd::prepare(&Place { directory, ..place.clone() }, 2)?;
    let here = crowd.start(0)?;
    let there = crowd.start(1)?;
    let mut client = here.client().await?;
    client::await_status(&mut client, Duration::from_secs(30), "linked", |status| status.peers_linked == 1)
        .await?;
    let mut took = Vec::new();
    for number in 0..IDLE_SUBMISSIONS {
        tokio::time::sleep(IDLE_PAUSE).await;
        let began = Instant::now();
        client::submit_held(&mut client, client::body(number, bytes), Some(1)).await?;
        took.push(began.elapsed().as_secs_f64() * 1000.0);
    }
    there.stop()?;
    here.stop()?;
    let mut syncs = sync_in_a_loop(&place.directory, IDLE_PAUSE, IDLE_PAUSE * IDLE_SUBMISSIONS as u32)?;
    let sync = quantile(&mut syncs, 0.5);
    let median = quantile(&mut took, 0.5);
    Ok(
        json!({ "p50Ms": median, "maxMs": quantile(&mut took, 1.0), "syncMs": sync, "beyondTwoSyncsMs": median - 2.0 * sync }),
    )
}
