//! A mixed load on five peers, which `cargo xtask pgo` uses as its training run. Code that the training does
//! not reach may become slower, so this load publishes and subscribes over both APIs, with bodies of several
//! kinds.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Result, bail};
use bytes::Bytes;
use futures::{StreamExt as _, stream};
use http::{Request, StatusCode, header};
use http_body_util::{BodyExt as _, Full};
use hyper::client::conn::http1::SendRequest;
use parking_lot::Mutex;
use serde_json::{Value, json};
use sorcha_proto::v1::submit_part::Part;
use sorcha_proto::v1::{self, subscribe_request};
use tokio::task::JoinSet;
use tonic::Code;

use crate::client::{self, Client};
use crate::crowd::{Crowd, Place, socket};

const PEERS: usize = 5;
/// Callers of `Submit` at each peer: enough for their transactions to form groups.
const UNARY_CALLERS: usize = 16;
const REST_CALLERS: usize = 4;
const REGISTER: &str = "orders";

#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// How long, s. Retention begins to remove transactions after a minute
    #[arg(long, default_value_t = 80)]
    seconds: u64,
}

/// Runs the load, and reports how often each kind of call has succeeded.
pub(crate) async fn run(place: &Place, args: &Args) -> Result<Value> {
    let crowd = Crowd::prepare_with(place, PEERS, |_| vec![0], &json!({ "retention": { "bytes": "16Mi" } }))?;
    let peers = (0..PEERS).map(|peer| crowd.start(peer)).collect::<Result<Vec<_>>>()?;
    let counters = Arc::<Counters>::default();
    let mut tasks = JoinSet::new();
    for peer in 0..PEERS {
        let mut client = crowd.client(peer).await?;
        let is_linked = |status: &v1::Status| status.peers_linked as usize == PEERS - 1;
        client::await_status(&mut client, Duration::from_secs(60), "linked", is_linked).await?;
        let application =
            Application { client, socket: socket(&crowd.directory(peer)), counters: Arc::clone(&counters) };
        for _ in 0..UNARY_CALLERS {
            tasks.spawn(application.clone().submit());
        }
        for _ in 0..REST_CALLERS {
            tasks.spawn(application.clone().post());
        }
        tasks.spawn(application.clone().submit_stream());
        match peer {
            0 => tasks.spawn(application.take()),
            1 => tasks.spawn(application.read_server_sent_events()),
            _ => tasks.spawn(application.subscribe()),
        };
    }
    // A task ends only with an error.
    if let Ok(Some(ended)) = tokio::time::timeout(Duration::from_secs(args.seconds), tasks.join_next()).await
    {
        ended??;
    }
    tasks.shutdown().await;
    // A peer writes its profile only if it is not killed.
    for peer in peers {
        peer.stop()?;
    }
    Ok(json!(*counters.successes.lock()))
}

#[derive(Default)]
struct Counters {
    submissions: AtomicU64,
    successes: Mutex<BTreeMap<&'static str, u64>>,
}

impl Counters {
    fn count_success(&self, call: &'static str) {
        *self.successes.lock().entry(call).or_default() += 1;
    }

    /// The periods of the fields share no factor, so that all their combinations occur.
    fn next_submission(&self) -> v1::SubmitRequest {
        let number = self.submissions.fetch_add(1, Ordering::Relaxed);
        let bytes = match number % 101 {
            0 => 40 * 1024,
            1..20 => 256,
            _ => 1024,
        };
        let body = if number.is_multiple_of(2) {
            client::body(number, bytes)
        } else {
            // Compresses to about a half.
            client::body(number, bytes / 2).repeat(2)
        };
        v1::SubmitRequest {
            register: REGISTER.to_owned(),
            body: body.into(),
            idempotency_key: if number.is_multiple_of(7) { number.to_string() } else { String::new() },
            holders: Some((number % 3) as u32),
            ..v1::SubmitRequest::default()
        }
    }
}

/// An application beside one peer. Each of its loops goes on after a refusal for overload.
#[derive(Clone)]
struct Application {
    client: Client,
    socket: PathBuf,
    counters: Arc<Counters>,
}

impl Application {
    async fn submit(mut self) -> Result<()> {
        loop {
            let answer = self.client.submit(self.counters.next_submission()).await;
            self.count_answer("submit", answer)?;
        }
    }

    async fn submit_stream(mut self) -> Result<()> {
        loop {
            let counters = Arc::clone(&self.counters);
            let parts = std::iter::repeat_with(move || to_parts(counters.next_submission())).flatten();
            let mut answers = self.client.submit_stream(stream::iter(parts)).await?.into_inner();
            while let Some(answer) = answers.next().await {
                self.count_answer("submitStream", answer)?;
            }
        }
    }

    fn count_answer<T>(&self, call: &'static str, answer: tonic::Result<T>) -> Result<()> {
        match answer {
            Ok(_) => self.counters.count_success(call),
            Err(status) if status.code() == Code::ResourceExhausted => {}
            Err(status) => bail!("{call} failed: {status}"),
        }
        Ok(())
    }

    async fn subscribe(mut self) -> Result<()> {
        let open = subscribe_request::Request::Open(v1::SubscribeOpen::default());
        let requests = stream::iter([v1::SubscribeRequest { request: Some(open) }]).chain(stream::pending());
        let mut events = self.client.subscribe(requests).await?.into_inner();
        while events.message().await?.is_some() {
            self.counters.count_success("subscribe");
        }
        bail!("the subscription has ended")
    }

    async fn post(self) -> Result<()> {
        let mut http = client::connect_http(&self.socket).await?;
        let path = format!("/v1/transactions?register={REGISTER}&ack=1");
        loop {
            if post(&mut http, &path, self.counters.next_submission().body).await?.is_some() {
                self.counters.count_success("post");
            }
        }
    }

    async fn take(self) -> Result<()> {
        let mut http = client::connect_http(&self.socket).await?;
        let mut query = String::new();
        loop {
            let batch = post(&mut http, &format!("/v1/cursors/billing/take{query}"), Bytes::new()).await?;
            if let Some(id) = batch.unwrap_or_default()["batch"].as_str().filter(|id| !id.is_empty()) {
                query = format!("?done={id}");
                self.counters.count_success("take");
            }
        }
    }

    async fn read_server_sent_events(self) -> Result<()> {
        let request = Request::get("/v1/subscribe").header(header::HOST, "localhost").body(Full::default())?;
        let mut response = client::connect_http(&self.socket).await?.send_request(request).await?;
        while response.frame().await.transpose()?.is_some() {
            self.counters.count_success("serverSentEvents");
        }
        bail!("the server-sent events have ended, with status {}", response.status())
    }
}

fn to_parts(request: v1::SubmitRequest) -> [v1::SubmitPart; 3] {
    let v1::SubmitRequest { register, body, idempotency_key, holders, wait_ms, outside, headers } = request;
    let start = v1::SubmitStart {
        register,
        idempotency_key,
        body_bytes: body.len() as u64,
        holders,
        wait_ms,
        outside,
        headers,
    };
    [Part::Start(start), Part::Body(body), Part::End(v1::SubmitEnd {})]
        .map(|part| v1::SubmitPart { part: Some(part) })
}

/// Returns the JSON of the response; `None`: the peer is overloaded.
async fn post(http: &mut SendRequest<Full<Bytes>>, path: &str, body: Bytes) -> Result<Option<Value>> {
    http.ready().await?;
    let request = Request::post(path).header(header::HOST, "localhost").body(Full::new(body))?;
    let (head, body) = http.send_request(request).await?.into_parts();
    let answer: Value = serde_json::from_slice(&body.collect().await?.to_bytes())?;
    match head.status {
        status if status.is_success() => Ok(Some(answer)),
        StatusCode::TOO_MANY_REQUESTS => Ok(None),
        status => bail!("POST {path} failed with {status}: {answer}"),
    }
}
