//! The spans that an OpenTelemetry collector receives as a transaction spreads.

use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use serde_json::Value;
use sorcha_e2e::network::{Network, manifest};
use sorcha_e2e::{plain, wait};

const SOON: Duration = Duration::from_secs(30);

type Exports = Arc<Mutex<Vec<Value>>>;

/// Starts a mock collector that answers its first request with 503. With `rejects`, it reports all spans as
/// rejected in a partial success response.
fn collector(rejects: bool) -> anyhow::Result<(u16, Exports)> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let port = listener.local_addr()?.port();
    let exports = Exports::default();
    let theirs = Arc::clone(&exports);
    std::thread::spawn(move || {
        for (number, stream) in listener.incoming().map_while(Result::ok).enumerate() {
            let _broken = serve(stream, number == 0, rejects, &theirs);
        }
    });
    Ok((port, exports))
}

fn serve(mut stream: TcpStream, is_busy: bool, rejects: bool, exports: &Exports) -> anyhow::Result<()> {
    let mut reader = BufReader::new(stream.try_clone()?);
    let mut length = 0;
    let mut line = String::new();
    while reader.read_line(&mut line)? > 2 {
        if let Some(value) = line.to_ascii_lowercase().strip_prefix("content-length:") {
            length = value.trim().parse()?;
        }
        line.clear();
    }
    let mut body = vec![0; length];
    reader.read_exact(&mut body)?;
    if is_busy {
        let busy = b"HTTP/1.1 503 Service Unavailable\r\nretry-after: 2\r\ncontent-length: 0\r\n\r\n";
        return Ok(stream.write_all(busy)?);
    }
    let document: Value = serde_json::from_slice(&body)?;
    let spans = document["resourceSpans"][0]["scopeSpans"][0]["spans"].as_array().map_or(0, Vec::len);
    exports.lock().expect("the mutex is never poisoned").push(document);
    let rejected = serde_json::json!({"partialSuccess": {"rejectedSpans": spans.to_string(), "errorMessage": "no tenant"}});
    let answer = if rejects { rejected.to_string() } else { "{}".to_owned() };
    Ok(write!(stream, "HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n{answer}", answer.len())?)
}

/// The spans of a trace, keyed by the peer that exported them.
fn spans(exports: &Exports, trace: &str) -> BTreeMap<String, Value> {
    let mut found = BTreeMap::new();
    for document in &*exports.lock().expect("the mutex is never poisoned") {
        for resource in document["resourceSpans"].as_array().into_iter().flatten() {
            let attributes = resource["resource"]["attributes"].as_array();
            let peer = attributes.into_iter().flatten().find(|it| it["key"] == "service.instance.id");
            let peer = peer.and_then(|it| it["value"]["stringValue"].as_str()).unwrap_or_default();
            for span in resource["scopeSpans"][0]["spans"].as_array().into_iter().flatten() {
                if span["traceId"] == trace {
                    found.insert(peer.to_owned(), span.clone());
                }
            }
        }
    }
    found
}

/// Starts a network that traces every transaction to the collector on `port`.
fn traced(port: u16, peers: u32) -> anyhow::Result<Network> {
    let directory = tempfile::tempdir()?;
    let traces = format!("  traces: {{collector: \"http://127.0.0.1:{port}\", oneIn: 1}}\n");
    std::fs::write(directory.path().join("network.yaml"), manifest("traced", peers) + &traces)?;
    let network = Network::start_in(directory)?;
    network.await_linked(peers as usize)?;
    Ok(network)
}

#[test]
fn every_peer_exports_a_span_whose_parent_is_the_senders() -> anyhow::Result<()> {
    let (port, exports) = collector(false)?;
    let network = traced(port, 3)?;
    let id = network.submit("peers-0", "on its way")?;
    let trace = id.get(..32).context("an id has 64 digits")?;
    wait::until("three peers have exported a span", SOON, || {
        (spans(&exports, trace).len() == 3).then_some(())
    })?;

    let spans = spans(&exports, trace);
    let (roots, others): (Vec<_>, Vec<_>) =
        spans.values().partition(|span| span.get("parentSpanId").is_none());
    ensure!(roots.len() == 1 && roots[0]["name"] == "publish", "{spans:?}");
    let is_known = |span: &&Value| spans.values().any(|parent| parent["spanId"] == span["parentSpanId"]);
    ensure!(others.iter().all(is_known), "each came by one of them: {spans:?}");

    let first = network.endpoints()?.into_iter().next().context("a peer")?;
    // The peer counts them after the collector's answer.
    wait::until("the sent spans are counted", SOON, || {
        let sent = plain::metric(&first.admin, "sorcha_peer_trace_spans_total{outcome=\"sent\"}");
        (sent >= Some(1)).then_some(())
    })
}

#[test]
fn spans_that_a_collector_rejects_count_as_dropped() -> anyhow::Result<()> {
    let (port, exports) = collector(true)?;
    let network = traced(port, 2)?;
    network.submit("peers-0", "for nobody")?;
    let first = network.endpoints()?.into_iter().next().context("a peer")?;
    let count = |outcome: &str| {
        let series = format!("sorcha_peer_trace_spans_total{{outcome=\"{outcome}\"}}");
        plain::metric(&first.admin, &series).unwrap_or_default()
    };
    wait::until("the rejected spans are counted", SOON, || (count("dropped") >= 1).then_some(()))?;
    ensure!(count("sent") == 0, "{} were sent, {exports:?}", count("sent"));
    Ok(())
}
