//! Measures what a transaction costs as the store grows. One of two linked peers is filled to each size in
//! turn, and is then killed, loaded at a steady rate and read. At the end an empty third peer catches up.

use std::io::Write as _;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use futures::{StreamExt as _, stream};
use http::{Method, Request, header};
use http_body_util::{BodyExt as _, Full};
use serde_json::{Value, json};
use sorcha_e2e::files::allocated_bytes;
use sorcha_proto::v1::submit_part::Part;
use sorcha_proto::v1::subscribe_open::Start;
use sorcha_proto::v1::{self, subscribe_request};
use tokio::sync::mpsc;

use crate::client::{self, Client};
use crate::crowd::{Crowd, Place, Running, socket, state_of};
use crate::figures::{cpu, memory, mib, quantile, written_bytes};

/// The peers: the one that is measured, the one that is linked to it, and the one that starts empty at the
/// end.
pub(crate) const ORIGIN: usize = 0;
pub(crate) const HOLDER: usize = 1;
pub(crate) const NEWCOMER: usize = 2;

const BODY_BYTES: usize = 200;
const REGISTERS: u64 = 100;
/// The widest window that `SubmitStream` allows.
const WINDOW: u32 = 1024;
/// Submissions that the client has made and the peer has not answered: enough to keep the window full.
const UNANSWERED_MAX: usize = 4 * WINDOW as usize;
/// The store is filled in steps of at most this many transactions. The last step shows the cost at that size.
const FILL_STEP_MAX: u64 = 1_000_000;
/// Transactions a second of the steady load.
const STEADY_RATE: u32 = 500;
const CURSOR: &str = "growth";

/// A peer that makes no progress for so long fails the benchmark. Guess: far above the longest pause of a
/// store.
const STALL_TIMEOUT: Duration = Duration::from_secs(180);
/// Pause between requests for the status of a peer that catches up, so that they cost it little.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Transactions held, one measurement each, in ascending order
    #[arg(long, value_delimiter = ',', default_values_t = [100_000, 1_000_000, 10_000_000])]
    sizes: Vec<u64>,
    /// How long the load of 500 a second takes at each size, s
    #[arg(long, default_value_t = 90, value_parser = clap::value_parser!(u32).range(1..))]
    seconds: u32,
}

pub(crate) async fn run(place: &Place, args: &Args) -> Result<Value> {
    let steady_count = u64::from(STEADY_RATE) * u64::from(args.seconds);
    check_sizes(&args.sizes, steady_count)?;
    let crowd = Crowd::prepare(place, NEWCOMER + 1)?;
    let mut origin = Origin::start(&crowd).await?;
    let holder = crowd.start(HOLDER)?;
    origin.await_link().await?;

    let mut rows = Vec::new();
    for size in &args.sizes {
        rows.push(measure_size(&mut origin, &holder, &place.program, *size, steady_count).await?);
    }
    await_transactions(&holder, origin.held).await?;
    let catch_up = catch_up(&crowd, origin.held).await?;
    print_progress(&format!("{} held: catchUp {catch_up}", origin.held));

    let largest = rows.pop().context("--sizes names no size")?;
    let written = |row: &Value| row["steady"]["writtenBytes"].as_f64();
    let ratio = rows.first().and_then(|smallest| Some(written(&largest)? / written(smallest)?));
    Ok(json!({
        "bytes": BODY_BYTES, "registers": REGISTERS, "smaller": rows, "largest": largest,
        "steadyWrittenRatio": ratio, "catchUp": catch_up,
    }))
}

/// Each size must leave something to fill after the measurements of the one before.
fn check_sizes(sizes: &[u64], steady_count: u64) -> Result<()> {
    let mut held = 0_u64;
    for size in sizes {
        ensure!(
            *size > held,
            "the peer holds {held} transactions before it is filled to {size}: give --sizes a larger size there"
        );
        held = size.saturating_add(steady_count + 1);
    }
    Ok(())
}

async fn measure_size(
    origin: &mut Origin<'_>,
    holder: &Running,
    program: &Path,
    size: u64,
    steady_count: u64,
) -> Result<Value> {
    let mut row = json!({ "held": size });
    let mut record = |name: &str, value: Value| {
        print_progress(&format!("{size} held: {name} {value}"));
        row[name] = value;
    };
    let (last_step, whole_fill) = origin.fill(size).await?;
    let (after_fill, _) = memory(origin.process.pid())?;
    record("fullSpeed", last_step);
    record("wholeFill", whole_fill);

    await_transactions(holder, size).await?;
    record("diskBytes", json!(allocated_bytes(&state_of(&origin.crowd.directory(ORIGIN)))?.div_ceil(size)));
    record("startMs", json!(millis(origin.kill_and_start().await?)));

    origin.await_link().await?;
    record("steady", origin.stream(steady_count, Some(Duration::from_secs(1) / STEADY_RATE)).await?);
    let (after_steady, _) = memory(origin.process.pid())?;
    record("memoryMiB", json!(mib(after_fill.max(after_steady))));

    record("readRegisterMs", json!(millis(origin.read_new_register(program).await?)));
    record("cursor", origin.read_cursor().await?);
    Ok(row)
}

/// The peer that accepts all transactions.
pub(crate) struct Origin<'a> {
    crowd: &'a Crowd,
    process: Running,
    client: Client,
    /// Transactions in the registers that are filled, which take turns.
    streamed: u64,
    /// All its transactions.
    held: u64,
}

impl<'a> Origin<'a> {
    pub(crate) async fn start(crowd: &'a Crowd) -> Result<Self> {
        let process = crowd.start(ORIGIN)?;
        Ok(Self { crowd, client: await_serving(&process).await?, process, streamed: 0, held: 0 })
    }

    pub(crate) async fn await_link(&mut self) -> Result<()> {
        client::await_status(&mut self.client, STALL_TIMEOUT, "linked", |status| status.peers_linked > 0)
            .await?;
        Ok(())
    }

    /// Submits at full speed until the peer holds `size`. Returns the cost of the last step, and that of all
    /// steps.
    pub(crate) async fn fill(&mut self, size: u64) -> Result<(Value, Value)> {
        let before = Usage::of(&self.process)?;
        let count = size - self.held;
        loop {
            // The remainder comes first, so that the last step is a whole one.
            let step = self.stream((size - self.held - 1) % FILL_STEP_MAX + 1, None).await?;
            if self.held == size {
                return Ok((step, Usage::of(&self.process)?.cost_since(&before, count)));
            }
            print_progress(&format!("{} held: filling {step}", self.held));
        }
    }

    /// Submits over one stream, at fixed intervals or as fast as the peer answers. Returns the cost and the
    /// waits for answers.
    async fn stream(&mut self, count: u64, interval: Option<Duration>) -> Result<Value> {
        let first = self.streamed;
        let before = Usage::of(&self.process)?;
        let began = before.at;
        let (due_sender, mut due_times) = mpsc::channel::<Instant>(UNANSWERED_MAX);
        let submissions = stream::iter(0..count).then(move |index| {
            let due_sender = due_sender.clone();
            async move {
                let due = interval.map(|interval| began + interval * index as u32);
                if let Some(due) = due {
                    tokio::time::sleep_until(due.into()).await;
                }
                // Fails only after the stream has failed.
                let _closed = due_sender.send(due.unwrap_or_else(Instant::now)).await;
                stream::iter(submission(first + index))
            }
        });
        let mut request = tonic::Request::new(submissions.flatten());
        request.metadata_mut().insert("sorcha-window", WINDOW.into());
        let mut answers = self.client.submit_stream(request).await?.into_inner();
        let mut waits = Vec::new();
        for answered in 0..count {
            let answer = tokio::time::timeout(STALL_TIMEOUT, answers.message()).await;
            let answer = answer.with_context(|| format!("the peer stalls after {answered} answers"))??;
            ensure!(answer.is_some(), "the stream ends after {answered} of {count} answers");
            let due = due_times.recv().await.context("the peer answers more than was submitted")?;
            waits.push(millis(due.elapsed()));
        }
        let mut cost = Usage::of(&self.process)?.cost_since(&before, count);
        for (name, share) in [("p50Ms", 0.5), ("p99Ms", 0.99), ("maxMs", 1.0)] {
            cost[name] = json!(quantile(&mut waits, share));
        }
        self.streamed += count;
        self.held += count;
        Ok(cost)
    }

    /// Returns the time from the start of the new process to its first answer.
    async fn kill_and_start(&mut self) -> Result<Duration> {
        self.process.kill();
        let began = Instant::now();
        self.process = self.crowd.start(ORIGIN)?;
        self.client = await_serving(&self.process).await?;
        Ok(began.elapsed())
    }

    /// Submits one transaction to a new register. Returns how long `tail` takes to find it from the earliest
    /// position.
    async fn read_new_register(&mut self, program: &Path) -> Result<Duration> {
        let register = format!("rare-{}", self.held);
        let body = client::body(u64::MAX - self.held, BODY_BYTES).into();
        let request = v1::SubmitRequest { register: register.clone(), body, ..v1::SubmitRequest::default() };
        self.client.submit(request).await?;
        self.held += 1;

        let mut tail = Command::new(program);
        tail.arg("--api").arg(format!("unix:{}", socket(&self.crowd.directory(ORIGIN)).display()));
        tail.args(["tail", "--register", &register, "--from", "earliest", "--count", "1"]);
        tail.arg(format!("--timeout={}s", STALL_TIMEOUT.as_secs()));
        let began = Instant::now();
        let output = tail.output().with_context(|| format!("{} does not start", program.display()))?;
        let took = began.elapsed();
        ensure!(
            output.status.success() && !output.stdout.is_empty(),
            "`tail` does not read the register {register} ({}): {}",
            output.status,
            String::from_utf8_lossy(&output.stderr).trim()
        );
        Ok(took)
    }

    /// Times the first request for a new cursor that stands at the beginning of one register, and compares
    /// its `behind` with what was submitted there.
    async fn read_cursor(&mut self) -> Result<Value> {
        let open = v1::SubscribeOpen {
            cursor: CURSOR.to_owned(),
            start: Start::Earliest.into(),
            registers: vec![register_of(0)],
            ..v1::SubscribeOpen::default()
        };
        let request = v1::SubscribeRequest { request: Some(subscribe_request::Request::Open(open)) };
        let mut events = self.client.subscribe(stream::iter([request])).await?.into_inner();
        // The peer stores the cursor and its filter before it sends an event.
        events.message().await?;
        drop(events);

        let began = Instant::now();
        let answer = self.request_cursor(Method::GET).await?;
        let took = began.elapsed();
        // The next size is measured without a cursor, as this one was.
        self.request_cursor(Method::DELETE).await?;
        let cursor: Value = serde_json::from_str(&answer)?;
        let behind = cursor["behind"].as_u64().with_context(|| format!("{cursor} lacks `behind`"))?;
        let expected = self.streamed.div_ceil(REGISTERS);
        Ok(json!({ "ms": millis(took), "behind": behind, "behindError": behind.abs_diff(expected) }))
    }

    /// Returns the body of the response.
    async fn request_cursor(&self, method: Method) -> Result<String> {
        let mut http = client::connect_http(&socket(&self.crowd.directory(ORIGIN))).await?;
        let path = format!("/v1/cursors/{CURSOR}");
        let request =
            Request::builder().method(method.clone()).uri(path.as_str()).header(header::HOST, "localhost");
        let (head, body) = http.send_request(request.body(Full::default())?).await?.into_parts();
        let text = String::from_utf8(body.collect().await?.to_bytes().to_vec())?;
        ensure!(head.status.is_success(), "{method} {path} failed with {}: {text}", head.status);
        Ok(text)
    }
}

/// Starts the empty peer, and times it from its start until it holds everything.
pub(crate) async fn catch_up(crowd: &Crowd, count: u64) -> Result<Value> {
    let began = Instant::now();
    let newcomer = crowd.start(NEWCOMER)?;
    await_transactions(&newcomer, count).await?;
    let seconds = began.elapsed().as_secs_f64();
    let (resident, peak) = memory(newcomer.pid())?;
    Ok(json!({
        "transactions": count, "perSecond": (count as f64 / seconds).round(),
        "memoryMiB": mib(resident), "memoryPeakMiB": mib(peak),
    }))
}

/// Returns a client once the peer has answered it. A peer may listen before it can answer.
pub(crate) async fn await_serving(peer: &Running) -> Result<Client> {
    let began = Instant::now();
    loop {
        let mut client = peer.client().await?;
        let Err(error) = client::status(&mut client).await else { return Ok(client) };
        ensure!(began.elapsed() < STALL_TIMEOUT, "the peer gives no status after its start: {error}");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

/// Waits until a peer holds `count` transactions, for as long as it makes progress.
pub(crate) async fn await_transactions(peer: &Running, count: u64) -> Result<()> {
    let mut client = await_serving(peer).await?;
    let mut held = 0;
    let mut progressed = Instant::now();
    loop {
        let status = client::status(&mut client).await?;
        if status.transactions >= count {
            return Ok(());
        }
        if status.transactions > held {
            held = status.transactions;
            progressed = Instant::now();
        }
        ensure!(progressed.elapsed() < STALL_TIMEOUT, "a peer stalls before it holds {count}: {status:?}");
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

fn register_of(number: u64) -> String {
    format!("r{}", number % REGISTERS)
}

fn submission(number: u64) -> [v1::SubmitPart; 3] {
    let start = v1::SubmitStart { register: register_of(number), ..v1::SubmitStart::default() };
    [Part::Start(start), Part::Body(client::body(number, BODY_BYTES).into()), Part::End(v1::SubmitEnd {})]
        .map(|part| v1::SubmitPart { part: Some(part) })
}

/// What a peer's process has used up to an instant.
struct Usage {
    at: Instant,
    cpu: Duration,
    written_bytes: u64,
}

impl Usage {
    fn of(peer: &Running) -> Result<Self> {
        Ok(Self { cpu: cpu(peer.pid())?, written_bytes: written_bytes(peer.pid())?, at: Instant::now() })
    }

    /// The rate of `count` transactions since `before`, and the cost of each.
    fn cost_since(&self, before: &Self, count: u64) -> Value {
        let cpu_us = self.cpu.saturating_sub(before.cpu).as_secs_f64() * 1e6 / count as f64;
        json!({
            "transactions": count,
            "perSecond": (count as f64 / self.at.duration_since(before.at).as_secs_f64()).round(),
            "cpuUs": (cpu_us * 10.0).round() / 10.0,
            "writtenBytes": (self.written_bytes - before.written_bytes).div_ceil(count),
        })
    }
}

/// Converts to milliseconds, rounded to one decimal place.
fn millis(duration: Duration) -> f64 {
    (duration.as_secs_f64() * 10_000.0).round() / 10.0
}

pub(crate) fn print_progress(line: &str) {
    let _closed = writeln!(std::io::stderr(), "{line}");
}
