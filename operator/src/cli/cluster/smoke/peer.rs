//! The smoke test's calls to a peer: submit a transaction, and read its body. The peer's REST API listens on
//! loopback only, so each call forwards a port through the API server.

use std::time::Duration;

use http::{Method, Request, StatusCode, header};
use k8s_openapi::api::core::v1::Pod;
use kube::Api;
use serde::Deserialize;
use sorcha_cli::Failure;
use sorcha_operator_plan::names::PORT_API;
use sorcha_operator_services::error_chain;
use sorcha_web::client::send_request;
use tokio_util::bytes::Bytes;

/// Longest response that is read.
const ANSWER_BYTES_MAX: usize = 1 << 20;
/// Timeout of a call (a guess: many times what a forwarded port takes).
const ANSWER: Duration = Duration::from_secs(15);
/// Register of the transaction.
const REGISTER: &str = "smoke-test";

#[derive(Deserialize)]
struct Submitted {
    id: String,
}

/// Submits a transaction and returns its id. A retry with the same key creates no second one.
pub(super) async fn submit(pods: &Api<Pod>, peer: &str, key: &str, body: &[u8]) -> Result<String, Failure> {
    let request = Request::builder()
        .method(Method::POST)
        .uri(format!("/v1/transactions?register={REGISTER}"))
        .header("idempotency-key", key);
    let (status, answer) = ask(pods, peer, request, body).await?;
    let submitted: Option<Submitted> =
        if status.is_success() { serde_json::from_slice(&answer).ok() } else { None };
    submitted.map(|submitted| submitted.id).ok_or_else(|| refuses(peer, status, &answer))
}

/// The body of a transaction; none if the peer does not have it yet.
pub(super) async fn body(pods: &Api<Pod>, peer: &str, id: &str) -> Result<Option<Bytes>, Failure> {
    let request = Request::builder().uri(format!("/v1/transactions/{id}/body"));
    let (status, answer) = ask(pods, peer, request, &[]).await?;
    match status {
        StatusCode::OK => Ok(Some(answer)),
        StatusCode::NOT_FOUND => Ok(None),
        _ => Err(refuses(peer, status, &answer)),
    }
}

fn refuses(peer: &str, status: StatusCode, answer: &[u8]) -> Failure {
    Failure::Failed(format!("the peer {peer} answers {status}: {}", String::from_utf8_lossy(answer).trim()))
}

/// Sends a request over a newly forwarded port. Fails only if the peer does not respond.
async fn ask(
    pods: &Api<Pod>,
    peer: &str,
    request: http::request::Builder,
    body: &[u8],
) -> Result<(StatusCode, Bytes), Failure> {
    let failed = |problem: String| Failure::Unreachable(format!("the peer {peer} {problem}"));
    let asking = async {
        let forwarded = pods.portforward(peer, &[PORT_API]).await;
        let mut forwarded =
            forwarded.map_err(|e| failed(format!("cannot be reached: {}", error_chain(&e))))?;
        let stream = forwarded.take_stream(PORT_API).expect("the one port that was asked for");
        let request = request
            // The API refuses other host names.
            .header(header::HOST, format!("localhost:{PORT_API}"))
            .body(Bytes::copy_from_slice(body))
            .expect("our own paths are valid");
        let answer = send_request(stream, request, ANSWER_BYTES_MAX).await;
        forwarded.abort();
        let answer = answer.map_err(|error| failed(format!("does not answer: {error}")))?;
        Ok((answer.status(), answer.into_body()))
    };
    tokio::time::timeout(ANSWER, asking)
        .await
        .unwrap_or_else(|_| Err(failed(format!("does not answer within {} s", ANSWER.as_secs()))))
}
