//! Clients of a peer's local API, as an application would use it.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail};
use bytes::Bytes;
use http_body_util::Full;
use hyper::client::conn::http1::{self, SendRequest};
use hyper_util::rt::TokioIo;
use sorcha_proto::v1::node_client::NodeClient;
use sorcha_proto::v1::{GetStatusRequest, Status, SubmitRequest};
use tokio::net::UnixStream;
use tonic::transport::{Channel, Endpoint, Uri};

pub(crate) type Client = NodeClient<Channel>;

/// Connects to a peer's API, retrying for at most `within`.
pub(crate) async fn connect(socket: &Path, within: Duration) -> Result<Client> {
    let deadline = Instant::now() + within;
    loop {
        let path = socket.to_owned();
        let connector = tower::service_fn(move |_: Uri| {
            let path = path.clone();
            async move { UnixStream::connect(path).await.map(TokioIo::new) }
        });
        match Endpoint::from_static("http://localhost").connect_with_connector(connector).await {
            Ok(channel) => return Ok(NodeClient::new(channel)),
            Err(error) if Instant::now() > deadline => {
                bail!("no peer serves at {} after {} s: {error}", socket.display(), within.as_secs())
            }
            Err(_) => tokio::time::sleep(Duration::from_millis(5)).await,
        }
    }
}

/// Connects to the REST API of a peer that serves already.
pub(crate) async fn connect_http(socket: &Path) -> Result<SendRequest<Full<Bytes>>> {
    let (sender, connection) = http1::handshake(TokioIo::new(UnixStream::connect(socket).await?)).await?;
    tokio::spawn(connection);
    Ok(sender)
}

/// Submits a body and waits until it is durable at that peer. Returns its id.
pub(crate) async fn submit(client: &mut Client, body: Vec<u8>) -> Result<Vec<u8>> {
    submit_held(client, body, None).await
}

/// As [`submit`], and waits until this many other peers hold it.
pub(crate) async fn submit_held(client: &mut Client, body: Vec<u8>, holders: Option<u32>) -> Result<Vec<u8>> {
    let register = "bench".to_owned();
    let request = SubmitRequest { register, body: body.into(), holders, ..SubmitRequest::default() };
    Ok(client.submit(request).await?.into_inner().id.to_vec())
}

/// Submits bodies of `bytes` one after another until `until`. With `holders`, each waits until that many
/// other peers hold it. Returns the ids and the latencies in ms.
pub(crate) async fn submit_until(
    mut client: Client,
    until: Instant,
    first: u64,
    bytes: usize,
    holders: Option<u32>,
) -> Result<(Vec<Vec<u8>>, Vec<f64>)> {
    let mut ids = Vec::new();
    let mut took = Vec::new();
    while Instant::now() < until {
        let body = body(first + ids.len() as u64, bytes);
        let began = Instant::now();
        ids.push(submit_held(&mut client, body, holders).await?);
        took.push(began.elapsed().as_secs_f64() * 1000.0);
    }
    Ok((ids, took))
}

pub(crate) async fn status(client: &mut Client) -> Result<Status> {
    Ok(client.get_status(GetStatusRequest {}).await?.into_inner())
}

/// Polls the status until `wanted` accepts it.
pub(crate) async fn await_status(
    client: &mut Client,
    within: Duration,
    condition: &str,
    wanted: impl Fn(&Status) -> bool,
) -> Result<Status> {
    let deadline = Instant::now() + within;
    loop {
        let status = status(client).await?;
        if wanted(&status) {
            return Ok(status);
        }
        if Instant::now() > deadline {
            bail!("not {condition} after {} s: {status:?}", within.as_secs());
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

/// An incompressible body of this length, unique for each `number`.
pub(crate) fn body(number: u64, bytes: usize) -> Vec<u8> {
    use rand::{RngExt as _, SeedableRng as _};
    let mut body = vec![0; bytes];
    rand::rngs::StdRng::seed_from_u64(number).fill(&mut body[..]);
    body
}

/// The first eight bytes of an id, which name it in logs.
pub(crate) fn prefix(id: &[u8]) -> Result<u64> {
    Ok(u64::from_be_bytes(id.get(..8).context("an id has 32 bytes")?.try_into()?))
}
