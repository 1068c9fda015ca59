//! The cases of the REST API. Each keeps one connection of HTTP/1.1.

use anyhow::{Context as _, Result, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use http::{Request, Response, header};
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper::client::conn::http1::{self, SendRequest};
use hyper_util::rt::TokioIo;
use serde_json::{Value, json};
use tokio::net::TcpStream;

use super::case::{Case, Feature};
use super::trial::{ABSENT, OPEN, PRIVATE, Trial};

/// The limits of `/v1/submissions`: 1,000 submissions, and 4 MiB in base64.
const REQUEST_BODIES_MAX: usize = 1_000;
const REQUEST_BYTES_MAX: usize = 3_000_000;

pub(super) fn list_cases() -> Vec<Case> {
    vec![
        define(Feature::Read, "/v1/subscribe", subscribe),
        define(Feature::Consume, "/v1/cursors/NAME/take", take),
        define(Feature::Search, "REST", search),
        define(Feature::Get, "REST", async |trial, http| {
            for id in &trial.input.ids {
                http.get(&format!("/v1/transactions/{}/body", hex::encode(id))).await?;
            }
            Ok(())
        }),
        repeat(Feature::Status, "/v1/status"),
        repeat(Feature::Members, "/v1/members"),
        repeat(Feature::Registers, "/v1/registers"),
        repeat(Feature::Cursors, "/v1/cursors"),
        submit_each(Feature::Submit, format!("register={OPEN}")),
        submit_each(Feature::SubmitHeld, format!("register={OPEN}&ack=1")),
        submit_each(Feature::SubmitPrivate, format!("register={PRIVATE}")),
        define(Feature::SubmitMany, "/v1/submissions", submit_many),
        define(Feature::SubmitMany, "/v1/ingest", ingest),
    ]
}

struct Http(SendRequest<Full<Bytes>>);

impl Http {
    async fn connect(address: &str) -> Result<Self> {
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        let (sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
        tokio::spawn(connection);
        Ok(Self(sender))
    }

    async fn send(&mut self, request: http::request::Builder, body: Bytes) -> Result<Response<Incoming>> {
        self.0.ready().await?;
        let response =
            self.0.send_request(request.header(header::HOST, "localhost").body(Full::new(body))?).await?;
        let status = response.status();
        ensure!(status.is_success(), "{status}: {:?}", response.collect().await?.to_bytes());
        Ok(response)
    }

    async fn get(&mut self, path: &str) -> Result<Bytes> {
        Ok(self.send(Request::get(path), Bytes::new()).await?.collect().await?.to_bytes())
    }

    async fn post(&mut self, path: &str, content_type: &str, body: impl Into<Bytes>) -> Result<Value> {
        let response =
            self.send(Request::post(path).header(header::CONTENT_TYPE, content_type), body.into()).await?;
        Ok(serde_json::from_slice(&response.collect().await?.to_bytes())?)
    }
}

const JSON: &str = "application/json";

fn define(
    feature: Feature,
    interface: &str,
    run: impl AsyncFn(&Trial<'_>, &mut Http) -> Result<()> + 'static,
) -> Case {
    Case::new(feature, interface, move |trial| {
        trial
            .target
            .runtime
            .block_on(async { run(trial, &mut Http::connect(&trial.target.api).await?).await })
    })
}

fn repeat(feature: Feature, path: &'static str) -> Case {
    define(feature, "REST", async move |trial, http| {
        for _ in &trial.input.bodies {
            http.get(path).await?;
        }
        Ok(())
    })
}

fn submit_each(feature: Feature, query: String) -> Case {
    define(feature, "REST", async move |trial, http| {
        for body in &trial.input.bodies {
            let answer = http.post(&format!("/v1/transactions?{query}"), JSON, body.clone()).await?;
            ensure!(answer["pending"] != true, "a transaction has no holder");
        }
        Ok(())
    })
}

fn split_into_requests(bodies: &[Bytes]) -> impl Iterator<Item = &[Bytes]> {
    bodies.chunks((REQUEST_BYTES_MAX / bodies[0].len()).min(REQUEST_BODIES_MAX))
}

async fn submit_many(trial: &Trial<'_>, http: &mut Http) -> Result<()> {
    let mut stored = 0;
    for bodies in split_into_requests(&trial.input.bodies) {
        let list = bodies.iter().map(|body| json!({ "register": OPEN, "body": STANDARD.encode(body) }));
        let request = json!({ "submissions": Value::from_iter(list) }).to_string();
        let answer = http.post("/v1/submissions", JSON, request).await?;
        stored += answer["results"]
            .as_array()
            .into_iter()
            .flatten()
            .filter(|result| result["status"] == 201)
            .count();
    }
    trial.check_count(stored)
}

async fn ingest(trial: &Trial<'_>, http: &mut Http) -> Result<()> {
    for bodies in split_into_requests(&trial.input.bodies) {
        let path = format!("/v1/ingest?register={OPEN}");
        let answer = http.post(&path, "application/x-ndjson", bodies.join(&b'\n')).await?;
        ensure!(answer["stored"] == bodies.len(), "not all are stored: {answer}");
    }
    Ok(())
}

async fn subscribe(trial: &Trial<'_>, http: &mut Http) -> Result<()> {
    let request = Request::get(format!("/v1/subscribe?register={}", trial.input.register));
    let mut events = http.send(request, Bytes::new()).await?;
    let mut unread = Vec::new();
    let mut left = trial.input.bodies.len();
    while left > 0 {
        unread.extend_from_slice(
            &events.frame().await.context("the events have ended")??.into_data().unwrap_or_default(),
        );
        let complete = unread.iter().rposition(|byte| *byte == b'\n').unwrap_or(0);
        for data in str::from_utf8(&unread[..complete])?.lines().filter_map(|line| line.strip_prefix("data:"))
        {
            let event: Value = serde_json::from_str(data)?;
            left -= usize::from(event["body"].is_string() && event["more"] != true);
        }
        unread.drain(..complete);
    }
    Ok(())
}

async fn take(trial: &Trial<'_>, http: &mut Http) -> Result<()> {
    let path = format!("/v1/cursors/{}/take?register={}", trial.name, trial.input.register);
    let mut done = String::new();
    let mut left = trial.input.bodies.len();
    while left > 0 {
        let batch = http.post(&format!("{path}&max=1000&wait=10s&done={done}"), JSON, "").await?;
        let events =
            batch["events"].as_array().filter(|events| !events.is_empty()).context("a batch is empty")?;
        for event in events.iter().filter(|event| event["event"] == "transaction") {
            if event["body"].is_null() {
                http.get(&format!("/v1/transactions/{}/body", event["id"].as_str().unwrap_or_default()))
                    .await?;
            }
            left -= 1;
        }
        done = batch["batch"].as_str().context("a batch has no name")?.to_owned();
    }
    http.post(&format!("{path}&max=0&done={done}"), JSON, "").await.map(drop)
}

async fn search(trial: &Trial<'_>, http: &mut Http) -> Result<()> {
    let path = format!("/v1/search?register={}&text={ABSENT}", trial.input.register);
    let mut start = 0;
    let mut searched = 0;
    loop {
        let step = http.post(&format!("{path}&start={start}"), JSON, "").await?;
        searched += step["searched"].as_u64().unwrap_or(0) as usize;
        start = step["next"].as_u64().unwrap_or(0);
        if start == 0 {
            return trial.check_count(searched);
        }
    }
}
