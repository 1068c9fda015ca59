//! A process with some nodes of one rival. It starts them, sends the plan's messages, and logs each arrival
//! with its time.
//!
//! Prints `ready` once every node has joined. Commands on standard input: `go MICROSECONDS` sets the start of
//! the run in Unix time, `links` returns the connection count of all its nodes, and `log` returns the log.
//! Exits when standard input closes.

use std::io::{BufRead as _, Write as _};
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context as _, Result, bail};
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc;

use crate::plan::{Plan, payload};

/// An adapter that drives a library through its public API.
pub trait Rival: Sized + Send + Sync + 'static {
    /// Starts one node of the plan. What it delivers to its application goes to the log.
    fn start(plan: &Plan, node: usize, log: Log) -> impl Future<Output = Result<Self>> + Send;
    /// Why the node is not ready yet; `None` once it is.
    fn lacks(&self) -> impl Future<Output = Option<String>> + Send;
    /// Its number of connections.
    fn links(&self) -> impl Future<Output = usize> + Send;
    /// Broadcasts a payload to all nodes.
    fn send(&self, payload: Vec<u8>) -> impl Future<Output = Result<()>> + Send;
}

/// Timeout for a node to become ready.
pub const READY_WITHIN: Duration = Duration::from_secs(90);

/// A log of sends and deliveries, kept in memory until it is requested.
#[derive(Debug, Clone, Default)]
pub struct Log(Arc<Mutex<Happened>>);

/// The content of a log.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Happened {
    /// Message number and send time (Unix time, us).
    pub sent: Vec<(u64, u64)>,
    /// Message number, receiving node, and time of delivery to its application.
    pub got: Vec<(u64, usize, u64)>,
}

impl Log {
    /// Records that a node delivered a payload.
    pub fn got(&self, payload: &[u8], node: usize) {
        let now = now_us();
        if let Some(number) = crate::plan::number_of(payload) {
            self.0.lock().expect("no holder panics").got.push((number, node, now));
        }
    }

    fn sent(&self, number: u64, at: u64) {
        self.0.lock().expect("no holder panics").sent.push((number, at));
    }
}

/// Unix time in microseconds: all processes are on one machine.
pub fn now_us() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_micros() as u64)
}

/// Runs the nodes from `first` on.
pub async fn run<R: Rival>(plan: &Path, first: usize, count: usize) -> Result<()> {
    let plan: Plan = serde_json::from_slice(&std::fs::read(plan)?).context("the plan does not read")?;
    let (lines_in, mut lines) = mpsc::channel(4);
    std::thread::spawn(move || {
        for line in std::io::stdin().lock().lines().map_while(Result::ok) {
            if lines_in.blocking_send(line).is_err() {
                return;
            }
        }
    });
    let log = Log::default();
    let nodes: Arc<[R]> = tokio::select! {
        nodes = start(&plan, first, count, &log) => nodes?.into(),
        _ = lines.recv() => bail!("told something before it is ready"),
    };
    print_line("ready")?;
    while let Some(line) = lines.recv().await {
        match line.trim() {
            "links" => {
                let mut links = 0;
                for node in nodes.iter() {
                    links += node.links().await;
                }
                print_line(&links.to_string())?;
            }
            "log" => {
                let happened = serde_json::to_string(&*log.0.lock().expect("no holder panics"))?;
                print_line(&happened)?;
            }
            line => {
                let start = line.strip_prefix("go ").and_then(|at| at.parse().ok());
                let start = start.with_context(|| format!("'{line}' is not understood"))?;
                tokio::spawn(send(plan.clone(), first, Arc::clone(&nodes), log.clone(), start));
            }
        }
    }
    Ok(())
}

async fn start<R: Rival>(plan: &Plan, first: usize, count: usize, log: &Log) -> Result<Vec<R>> {
    let mut nodes = Vec::new();
    for node in first..first + count {
        nodes.push(R::start(plan, node, log.clone()).await?);
    }
    let deadline = tokio::time::Instant::now() + READY_WITHIN;
    for (number, node) in nodes.iter().enumerate() {
        while let Some(lacks) = node.lacks().await {
            if tokio::time::Instant::now() > deadline {
                let node = first + number;
                bail!("node {node} does not take part after {} s: {lacks}", READY_WITHIN.as_secs());
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }
    Ok(nodes)
}

async fn send<R: Rival>(plan: Plan, first: usize, nodes: Arc<[R]>, log: Log, start: u64) {
    let mut mine = Vec::new();
    for phase in &plan.phases {
        let here = phase.sends.iter().filter(|send| (first..first + nodes.len()).contains(&send.node));
        mine.extend(here.map(|send| (*send, phase.bytes)));
    }
    for (send, bytes) in mine {
        let due = start + send.at.as_micros() as u64;
        let body = payload(send.number, bytes);
        tokio::time::sleep(Duration::from_micros(due.saturating_sub(now_us()))).await;
        let nodes = Arc::clone(&nodes);
        let log = log.clone();
        // One task per send, so that a blocked send does not delay the next.
        tokio::spawn(async move {
            let at = now_us();
            match nodes[send.node - first].send(body).await {
                Ok(()) => log.sent(send.number, at),
                Err(error) => eprintln!("message {} is not sent: {error:#}", send.number),
            }
        });
    }
}

fn print_line(line: &str) -> Result<()> {
    let mut out = std::io::stdout().lock();
    writeln!(out, "{line}")?;
    Ok(out.flush()?)
}
