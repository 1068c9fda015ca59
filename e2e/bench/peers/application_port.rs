//! Compares an application's rates of submissions and of `take` through the port for applications with those
//! on loopback.
//!
//! Both use REST over HTTP/1.1, as the client libraries do, at the same one of two peers. On the port the
//! application has TLS, the token of a service account, and failover; on loopback it has no token. Rounds
//! alternate, and the medians count.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use http::{HeaderValue, StatusCode, header};
use http_body_util::{BodyExt as _, Full};
use hyper::client::conn::http1::{self, SendRequest};
use hyper_util::rt::TokioIo;
use jiff::Timestamp;
use rustls::{ClientConfig, RootCertStore};
use serde_json::{Value, json};
use sorcha_e2e::ports::free_port;
use sorcha_pki::applications::ApplicationRoot;
use sorcha_pki::certificates_from_pem;
use sorcha_service_accounts::testing::TokenSigner;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use crate::client;
use crate::crowd::{Crowd, Place};
use crate::figures::quantile;

const AUDIENCE: &str = "sorcha.org/bench/bench";
/// Transactions that a cursor reads before it is replaced by a new one. Enough to stay below the 256 cursors
/// of an application.
const BACKLOG: u64 = 50_000;
/// How long the peers may take to start and link.
const START_TIMEOUT: Duration = Duration::from_secs(60);

/// Makes bodies, idempotency keys and names of cursors unique.
static NEXT_NUMBER: AtomicU64 = AtomicU64::new(0);

#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Connections that submit, each waiting for its answer
    #[arg(long, default_value_t = 16)]
    clients: usize,
    /// Bytes of each body
    #[arg(long, default_value_t = 1024)]
    bytes: usize,
    /// Transactions of each `take`
    #[arg(long, default_value_t = 100)]
    batch: usize,
    /// Rounds on each port
    #[arg(long, default_value_t = 7)]
    rounds: usize,
    /// How long each measurement takes, s
    #[arg(long, default_value_t = 2)]
    seconds: u64,
}

/// How the application reaches the peer.
#[derive(Clone)]
struct Endpoint {
    address: String,
    /// With the value of `Authorization`; `None` on loopback.
    tls: Option<(TlsConnector, HeaderValue)>,
}

struct Connection {
    sender: SendRequest<Full<Bytes>>,
    authorization: Option<HeaderValue>,
}

pub(crate) async fn run(place: &Place, args: &Args) -> Result<Value> {
    let crowd = Crowd::prepare(place, 2)?;
    let ports = [free_port(place.host)?, free_port(place.host)?, free_port(place.host)?];
    let addresses: Vec<String> = ports.iter().map(|port| format!("{}:{port}", place.host)).collect();
    let loopback = Endpoint { address: format!("127.0.0.1:{}", ports[2]), tls: None };
    let directory = place.directory.join("applications");
    let port = Endpoint {
        address: addresses[0].clone(),
        tls: Some(write_directory(&directory, place, &addresses)?),
    };
    crowd.reconfigure(0..2, |peer, config| {
        config["listen"]["applications"] = json!(addresses[peer]);
        config["listen"]["applicationsDirectory"] = json!(directory);
        if peer == 0 {
            config["listen"]["api"] = json!(loopback.address);
        }
    })?;
    let measured = crowd.start(0)?;
    let other = crowd.start(1)?;
    client::await_status(&mut other.client().await?, START_TIMEOUT, "linked", |it| it.peers_linked == 1)
        .await?;

    submit_all(&loopback, "backlog", args, |count| count < BACKLOG.div_ceil(args.clients as u64)).await?;
    let endpoints = [&loopback, &port];
    let length = Duration::from_secs(args.seconds);
    let mut takes = [Vec::new(), Vec::new()];
    let mut submissions = [Vec::new(), Vec::new()];
    // Each goes first in every other round.
    let order = || (0..args.rounds).flat_map(|round| [round % 2, 1 - round % 2]);
    for index in order() {
        takes[index].push(take_for(endpoints[index], length, args.batch).await?);
    }
    for index in order() {
        let began = Instant::now();
        let count = submit_all(endpoints[index], "orders", args, move |_| began.elapsed() < length).await?;
        submissions[index].push(count as f64 / began.elapsed().as_secs_f64());
    }
    other.stop()?;
    measured.stop()?;
    Ok(json!({
        "clients": args.clients, "bytes": args.bytes, "batch": args.batch, "rounds": args.rounds, "seconds": args.seconds,
        "submit": compare(submissions), "take": compare(takes),
    }))
}

fn compare([mut loopback, mut port]: [Vec<f64>; 2]) -> Value {
    let rounds = [&loopback, &port].map(|rates| rates.iter().map(|rate| rate.round()).collect::<Vec<_>>());
    let loopback = quantile(&mut loopback, 0.5);
    let port = quantile(&mut port, 0.5);
    json!({
        "loopbackPerSecond": loopback.round(), "portPerSecond": port.round(), "share": port / loopback,
        "loopbackRounds": rounds[0], "portRounds": rounds[1],
    })
}

/// Writes `listen.applicationsDirectory`, and returns what the application needs.
fn write_directory(
    directory: &Path,
    place: &Place,
    addresses: &[String],
) -> Result<(TlsConnector, HeaderValue)> {
    let now = Timestamp::now();
    let root = ApplicationRoot::generate("bench", now)?;
    let cluster = TokenSigner::new("bench", "P-256");
    let certificate = root.issue(&[place.host.to_string()], now)?;
    let applications = json!({
        "applications": [{"name": "shop", "serviceAccount": "shop/web", "write": ["orders"], "read": ["backlog"]}],
        "serviceAccounts": {"audience": AUDIENCE, "keysFile": "jwks.json"},
        "failover": {"keyFile": "failover.key", "peers": {"peer-0": addresses[0], "peer-1": addresses[1]}},
    });
    std::fs::create_dir(directory)?;
    for (name, content) in [
        ("tls.crt", &certificate.certificate_pem),
        ("tls.key", &certificate.key_pem),
        ("jwks.json", &json!({"keys": [cluster.public_key()]}).to_string()),
        ("failover.key", &hex::encode(client::body(0, 32))),
        ("applications.yaml", &applications.to_string()),
    ] {
        std::fs::write(directory.join(name), content)?;
    }
    // The padding gives the token the length of a projected one, about 1,200 bytes.
    let bound = json!({"namespace": "shop", "serviceaccount": {"name": "web", "uid": "1"}});
    let claims = json!({"aud": [AUDIENCE], "exp": now.as_second() + 86_400, "kubernetes.io": bound, "jti": "0".repeat(650)});
    let mut roots = RootCertStore::empty();
    roots.add(certificates_from_pem(root.certificate_pem().as_bytes())?.remove(0).into())?;
    let config = ClientConfig::builder_with_provider(Arc::new(sorcha_e2e::rest::crypto_provider()))
        .with_safe_default_protocol_versions()?
        .with_root_certificates(roots)
        .with_no_client_auth();
    Ok((Arc::new(config).into(), format!("Bearer {}", cluster.sign(&claims)).parse()?))
}

/// Submits with idempotency keys on all connections, each while `goes_on` accepts its count so far. Returns
/// the sum.
async fn submit_all(
    endpoint: &Endpoint,
    register: &str,
    args: &Args,
    goes_on: impl Fn(u64) -> bool,
) -> Result<u64> {
    let path = format!("/v1/transactions?register={register}");
    let submit = async |_| {
        let mut connection = endpoint.connect().await?;
        let mut count = 0;
        while goes_on(count) {
            let number = NEXT_NUMBER.fetch_add(1, Ordering::Relaxed);
            connection.post(&path, Some(number), client::body(number, args.bytes).into()).await?;
            count += 1;
        }
        anyhow::Ok(count)
    };
    Ok(futures::future::try_join_all((0..args.clients).map(submit)).await?.into_iter().sum())
}

/// Takes and acknowledges the backlog again and again, as one worker. Returns transactions a second.
async fn take_for(endpoint: &Endpoint, length: Duration, batch: usize) -> Result<f64> {
    let mut connection = endpoint.connect().await?;
    let began = Instant::now();
    let mut taken = 0;
    while began.elapsed() < length {
        let cursor = format!("/v1/cursors/worker-{}", NEXT_NUMBER.fetch_add(1, Ordering::Relaxed));
        let end = taken + BACKLOG;
        let mut done = String::new();
        while taken < end && began.elapsed() < length {
            let path = format!("{cursor}/take?register=backlog&from=earliest&max={batch}&wait=10s{done}");
            // The name of a new cursor decides which peer serves it.
            let Some(answer) = connection.post(&path, None, Bytes::new()).await? else { break };
            let answer: Value = serde_json::from_slice(&answer)?;
            taken += answer["events"].as_array().context("a batch has events")?.len() as u64;
            done = format!("&done={}", answer["batch"].as_str().context("a batch has a name")?);
        }
    }
    Ok(taken as f64 / began.elapsed().as_secs_f64())
}

impl Endpoint {
    async fn connect(&self) -> Result<Connection> {
        let stream = TcpStream::connect(&self.address).await?;
        stream.set_nodelay(true)?;
        let Some((connector, authorization)) = &self.tls else {
            return Ok(Connection { sender: start_http(stream).await?, authorization: None });
        };
        let stream = connector.connect(stream.peer_addr()?.ip().into(), stream).await?;
        Ok(Connection { sender: start_http(stream).await?, authorization: Some(authorization.clone()) })
    }
}

async fn start_http(
    stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
) -> Result<SendRequest<Full<Bytes>>> {
    let (sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
    tokio::spawn(connection);
    Ok(sender)
}

impl Connection {
    /// The body of a successful response; `None`: the other peer serves this.
    async fn post(&mut self, path: &str, key: Option<u64>, body: Bytes) -> Result<Option<Bytes>> {
        let mut request = http::Request::post(path).header(header::HOST, "localhost");
        if let Some(authorization) = &self.authorization {
            request = request.header(header::AUTHORIZATION, authorization);
        }
        if let Some(key) = key {
            request = request.header("idempotency-key", key);
        }
        self.sender.ready().await?;
        let (head, body) = self.sender.send_request(request.body(Full::new(body))?).await?.into_parts();
        let body = body.collect().await?.to_bytes();
        if head.status == StatusCode::MISDIRECTED_REQUEST {
            return Ok(None);
        }
        ensure!(head.status.is_success(), "{path}: {}", String::from_utf8_lossy(&body));
        Ok(Some(body))
    }
}
