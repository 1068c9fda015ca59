//! Exports a batch of spans as OTLP over HTTP in JSON (opentelemetry.io/docs/specs/otlp, 1.x).
//!
//! The exporter of opentelemetry-otlp is not used because it logs the number of rejected spans instead of
//! returning it.

use std::time::{Duration, SystemTime};

use backon::{BackoffBuilder as _, ExponentialBuilder};
use bytes::Bytes;
use http::header::RETRY_AFTER;
use http::{HeaderMap, Request, StatusCode};
use serde_json::Value;
use sorcha_peer_net::transport::connect_directly;
use sorcha_web::client::send_request;
use tokio_util::sync::CancellationToken;

/// Timeout of a request (specification of OTLP exporters).
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a peer that stops waits for the collector.
const STOP_TIMEOUT: Duration = Duration::from_secs(1);
/// Delays between requests, unless the collector gives a time. After the last retry the spans are dropped.
const BACKOFF: ExponentialBuilder =
    ExponentialBuilder::new().with_min_delay(Duration::from_secs(1)).with_max_times(3).with_jitter();
/// Longest pause that a collector can ask for (guess: a longer one is in a wrong unit).
const RETRY_AFTER_MAX: Duration = Duration::from_secs(3600);
/// Longest answer that is read.
const ANSWER_BYTES_MAX: usize = 64 * 1024;
/// Characters of an answer that are logged.
const LOGGED_CHARS_MAX: usize = 200;

/// The spans that a collector rejected from an accepted batch.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Rejected {
    pub(super) spans: u64,
    /// The explanation of the collector, escaped for the log.
    pub(super) reason: String,
}

/// Sends a batch, and repeats the request where that may help. The error says why the collector has accepted
/// no span.
pub(super) async fn export(
    collector: &str,
    body: &Bytes,
    stop: &CancellationToken,
) -> Result<Rejected, String> {
    let mut backoff = BACKOFF.build();
    loop {
        let stopped = async {
            stop.cancelled().await;
            tokio::time::sleep(STOP_TIMEOUT).await;
        };
        let answer = tokio::select! {
            answer = post(collector, body) => answer,
            () = tokio::time::sleep(REQUEST_TIMEOUT) => Err(format!("no answer within {REQUEST_TIMEOUT:?}").into()),
            () = stopped => Err("the peer stops".to_owned().into()),
        };
        let Failure { reason, is_permanent, retry_after } = match answer {
            Ok(rejected) => return Ok(rejected),
            Err(failure) => failure,
        };
        let delay = backoff.next().filter(|_| !is_permanent);
        // The collector's time also applies to the next batch.
        let Some(wait) = retry_after.or(delay) else { return Err(reason) };
        if stop.run_until_cancelled(tokio::time::sleep(wait)).await.is_none() || delay.is_none() {
            return Err(reason);
        }
    }
}

struct Failure {
    reason: String,
    /// Repeating the request would not help.
    is_permanent: bool,
    /// The pause that the collector asks for.
    retry_after: Option<Duration>,
}

impl From<String> for Failure {
    fn from(reason: String) -> Self {
        Self { reason, is_permanent: false, retry_after: None }
    }
}

async fn post(collector: &str, body: &Bytes) -> Result<Rejected, Failure> {
    let request = Request::post("/v1/traces")
        .header(http::header::HOST, collector)
        .header(http::header::CONTENT_TYPE, "application/json")
        .body(body.clone())
        .map_err(|error| error.to_string())?;
    let (connection, _) = connect_directly(collector).await?;
    let (head, answer) = send_request(connection, request, ANSWER_BYTES_MAX).await?.into_parts();
    let text = String::from_utf8_lossy(&answer);
    if head.status.is_success() {
        return Ok(parse_rejected(&text));
    }
    let temporary = [
        StatusCode::TOO_MANY_REQUESTS,
        StatusCode::BAD_GATEWAY,
        StatusCode::SERVICE_UNAVAILABLE,
        StatusCode::GATEWAY_TIMEOUT,
    ];
    Err(Failure {
        reason: format!("it answers {}: {}", head.status, escape(&text)),
        is_permanent: !temporary.contains(&head.status),
        retry_after: parse_retry_after(&head.headers, SystemTime::now()),
    })
}

/// Reads `partial_success` of an ExportTraceServiceResponse. An answer without it, or without JSON, accepts
/// all spans.
fn parse_rejected(answer: &str) -> Rejected {
    let answer: Value = serde_json::from_str(answer).unwrap_or_default();
    let partial = &answer["partialSuccess"];
    // The JSON mapping of Protocol Buffers writes 64-bit numbers as strings, but readers must accept both.
    let spans = &partial["rejectedSpans"];
    let spans = spans.as_u64().or_else(|| spans.as_str()?.parse().ok());
    Rejected {
        spans: spans.unwrap_or_default(),
        reason: escape(partial["errorMessage"].as_str().unwrap_or_default()),
    }
}

/// RFC 9110 § 10.2.3: seconds or a date.
fn parse_retry_after(headers: &HeaderMap, now: SystemTime) -> Option<Duration> {
    let text = headers.get(RETRY_AFTER)?.to_str().ok()?.trim();
    let wait = text.parse().map(Duration::from_secs).ok().or_else(|| {
        let until = SystemTime::from(jiff::fmt::rfc2822::parse(text).ok()?.timestamp());
        Some(until.duration_since(now).unwrap_or_default())
    });
    wait.map(|wait| wait.min(RETRY_AFTER_MAX))
}

fn escape(text: &str) -> String {
    text.chars().take(LOGGED_CHARS_MAX).flat_map(char::escape_default).collect()
}

#[cfg(test)]
mod tests {
    use sorcha_stopwatch::Stopwatch;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpListener;

    use super::*;

    /// Exports a batch to a collector with these answers. Returns the result and the pauses between requests,
    /// in real time and without load.
    async fn export_to(answers: &[&str]) -> (Result<Rejected, String>, Vec<(Duration, Duration)>) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let collector = listener.local_addr().unwrap().to_string();
        let answering = async {
            let mut pauses = Vec::new();
            let mut last_call = None;
            for answer in answers {
                let (mut stream, _) = listener.accept().await.unwrap();
                let before = last_call.replace(Stopwatch::start());
                pauses.extend(before.map(|since| (since.elapsed(), since.elapsed_without_load())));
                let length = stream.read(&mut [0; 4096]).await.unwrap();
                assert!(length > 0);
                stream.write_all(answer.as_bytes()).await.unwrap();
            }
            pauses
        };
        let body = Bytes::from_static(b"{}");
        let stop = CancellationToken::new();
        tokio::join!(export(&collector, &body, &stop), answering)
    }

    fn ok(body: &str) -> String {
        format!("HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n{body}", body.len())
    }

    #[tokio::test]
    async fn the_number_and_reason_of_rejected_spans_are_returned() {
        for (answer, spans, reason) in [
            (
                r#"{"partialSuccess":{"rejectedSpans":"3","errorMessage":"no such\ntenant"}}"#,
                3,
                "no such\\ntenant",
            ),
            (r#"{"partialSuccess":{"rejectedSpans":2}}"#, 2, ""),
            (r#"{"partialSuccess":{"errorMessage":"slow down"}}"#, 0, "slow down"),
            (r#"{"partialSuccess":{}}"#, 0, ""),
            ("{}", 0, ""),
            ("", 0, ""),
            ("thanks", 0, ""),
        ] {
            let (taken, _) = export_to(&[&ok(answer)]).await;
            assert_eq!(taken, Ok(Rejected { spans, reason: reason.to_owned() }), "{answer}");
        }
    }

    #[tokio::test]
    async fn the_request_is_repeated_at_the_time_that_the_collector_gives() {
        let busy =
            |after: &str| format!("HTTP/1.1 429 Busy\r\nRetry-After: {after}\r\nContent-Length: 0\r\n\r\n");
        let (taken, pauses) = export_to(&[&busy("3"), &ok("{}")]).await;
        assert_eq!(taken, Ok(Rejected::default()));
        let (pause, without_load) = pauses[0];
        assert!(pause >= Duration::from_secs(3) && without_load < Duration::from_secs(5), "{pause:?}");
        let (taken, pauses) = export_to(&[&busy("0"), &ok("{}")]).await;
        assert!(taken.is_ok() && pauses[0].1 < Duration::from_secs(1), "{pauses:?}");
        // A permanent error is not repeated.
        let (taken, _) = export_to(&["HTTP/1.1 400 Bad\r\nContent-Length: 2\r\n\r\nno"]).await;
        assert_eq!(taken, Err("it answers 400 Bad Request: no".to_owned()));
    }

    #[test]
    fn retry_after_is_seconds_or_a_date() {
        let now = SystemTime::UNIX_EPOCH + Duration::from_secs(784_111_777);
        let wait = |text: &str| {
            let mut headers = HeaderMap::new();
            headers.insert(RETRY_AFTER, text.parse().unwrap());
            parse_retry_after(&headers, now)
        };
        assert_eq!(wait("120"), Some(Duration::from_secs(120)));
        assert_eq!(wait("Sun, 06 Nov 1994 08:50:37 GMT"), Some(Duration::from_secs(60)));
        assert_eq!(wait("Sun, 06 Nov 1994 07:00:00 GMT"), Some(Duration::ZERO));
        assert_eq!(wait("99999999999"), Some(RETRY_AFTER_MAX));
        assert_eq!(wait("soon"), None);
        assert_eq!(parse_retry_after(&HeaderMap::new(), now), None);
    }
}
