//! Subscriptions: gaps, private transactions, answers that end early, and how fast a client reads.

use std::io::{Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};

use anyhow::ensure;
use serde_json::json;
use sorcha_e2e::peer::Solo;
use sorcha_e2e::{figure, plain, ports};

use crate::consumers::STEP_MAX;
use crate::consumers::client::Client;
use crate::consumers::mock::{Mock, intercept_status, transaction};

/// Events in a test; `SORCHA_EVENTS` sets another number.
const EVENTS: u32 = 3_000;
/// Events of 200 bytes that each client reads a second, in a measurement.
const READ_RATE_MIN: f64 = 20_000.0;
/// Events that a client reads outside a measurement: more than the 1,000 of a full batch.
const UNMEASURED_EVENTS: u32 = 1_100;
/// Threads that submit these events, so that the peer writes them in groups.
const SUBMITTERS: u32 = 50;

pub(crate) fn events() -> anyhow::Result<u32> {
    Ok(std::env::var("SORCHA_EVENTS").map_or(Ok(EVENTS), |number| number.parse())?)
}

pub(crate) fn a_gap_is_acknowledged_only_after_it_is_handled(client: &Client) -> anyhow::Result<()> {
    for (handler, printed, error, acknowledged) in [
        ("absent", "", "positions 1 to 81 were removed before they were read", 0),
        ("fails", "", "the archive is away", 0),
        ("prints", "gap 1 81\nhello\n", "", 2),
    ] {
        let events = vec![json!({"event": "gap", "from": 1, "to": 81}), transaction(5, Some("aGVsbG8="))];
        let mock = Mock::with_batch(events, String::new())?;
        let output = client.run(["gaps", &mock.address, "billing", handler])?;
        ensure!(
            output.text() == printed && output.err.contains(error),
            "{handler}: {}{}",
            output.text(),
            output.err
        );
        let requests = mock.requests();
        assert_eq!(mock.acknowledged(), acknowledged, "{handler}: {requests:?}");
        ensure!(requests[0].contains("register=my+orders"), "{requests:?}");
        let is_returned =
            requests.iter().any(|request| request.contains("&max=0&done=7-1&processed=0&failed=0 "));
        ensure!(handler != "absent" || is_returned, "the gap comes again at once: {requests:?}");
    }
    Ok(())
}

pub(crate) fn private_transactions_are_marked(client: &Client) -> anyhow::Result<()> {
    let peer = Solo::launch("member")?;
    peer.cli(&["register", "create", "orders", "--members", "member"])?.ok()?;
    peer.cli(&["register", "create-open", "news"])?.ok()?;
    for register in ["news", "solo.test/orders"] {
        peer.cli(&["submit", "--register", register, "--text", "text"])?.ok()?;
    }
    let listed = client.run(["list", &peer.api(), "listing", "2"])?.ok()?.text();
    ensure!(listed == "news false\nsolo.test/orders true\n", "{listed}");
    Ok(())
}

/// Where a proxy closes its first connection.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Cut {
    AtOnce,
    InBody,
}

/// Starts a proxy in front of `api` that cuts its first connection. Returns the proxy's address.
fn cut_first_connection(api: String, cut: Cut) -> anyhow::Result<String> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let address = listener.local_addr()?.to_string();
    std::thread::spawn(move || -> std::io::Result<()> {
        let mut first = listener.accept()?.0;
        while intercept_status(&first)? {
            first = listener.accept()?.0;
        }
        if cut == Cut::InBody {
            let _request = first.read(&mut [0; 4096])?;
            first.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 100\r\n\r\n{")?;
        }
        first.shutdown(Shutdown::Write)?;
        loop {
            let client = listener.accept()?.0;
            let peer = TcpStream::connect(&api)?;
            for (mut from, mut to) in [(client.try_clone()?, peer.try_clone()?), (peer, client)] {
                std::thread::spawn(move || std::io::copy(&mut from, &mut to));
            }
        }
    });
    Ok(address)
}

pub(crate) fn answers_that_end_early_are_requested_again(client: &Client) -> anyhow::Result<()> {
    let peer = Solo::prepare("cut")?;
    let directory = tempfile::tempdir()?;
    let _running = peer.start()?;
    let state = directory.path().join("publisher").display().to_string();
    let proxy = cut_first_connection(peer.api(), Cut::InBody)?;
    client.run(["publish", &proxy, &state, "1"])?.ok()?;
    for (cut, cursor) in [(Cut::InBody, "in-body"), (Cut::AtOnce, "at-once")] {
        let proxy = cut_first_connection(peer.api(), cut)?;
        let listed = client.run(["list", &proxy, cursor, "1"])?.ok()?.text();
        ensure!(listed == "events false\n", "{cursor}: {listed}");
    }
    Ok(())
}

/// Lets the client read events of 200 bytes in batches. A measurement reads them three times, and checks the
/// median rate.
pub(crate) fn batches_are_read_at_a_measured_rate(client: &Client) -> anyhow::Result<()> {
    let is_measured = std::env::var_os("SORCHA_MEASURE").is_some();
    let (wanted, rounds) = if is_measured { (events()?, 3) } else { (UNMEASURED_EVENTS, 1) };
    let peer = Solo::prepare("reader")?;
    let each = wanted / SUBMITTERS;
    let _running = peer.start()?;
    let api = peer.api();
    let submit = || {
        (0..each).try_for_each(|_| {
            let answer =
                plain::request(&api, "POST", "/v1/transactions?register=bulk", None, &[b'x'; 200], STEP_MAX)?;
            ensure!(answer.code == 201, "{}", answer.body);
            Ok(())
        })
    };
    std::thread::scope(|scope| {
        let threads: Vec<_> = (0..SUBMITTERS).map(|_| scope.spawn(submit)).collect();
        threads.into_iter().try_for_each(|thread| thread.join().expect("no thread panics"))
    })?;
    let count = each * SUBMITTERS;
    let mut rates = Vec::new();
    for cursor in ["first", "second", "third"].into_iter().take(rounds) {
        // The worker ends only after a batch that brings it to exactly this count.
        let seconds: f64 =
            client.run(["read", &api, cursor, &count.to_string()])?.ok()?.text().trim().parse()?;
        rates.push(f64::from(count) / seconds);
    }
    rates.sort_by(f64::total_cmp);
    let median = rates[rounds / 2];
    ensure!(!is_measured || median >= READ_RATE_MIN, "{rates:.0?} a second");
    figure(&format!("{count} events of 200 bytes read at {median:.0} a second"))
}

pub(crate) fn a_subscription_ends_when_it_is_cancelled_in_an_outage(client: &Client) -> anyhow::Result<()> {
    let closed = format!("127.0.0.1:{}", ports::free_ports()?[0]);
    let output = client.work(&closed, &json!({"cancel": 1}))?.finish(STEP_MAX)?.ok()?;
    assert_eq!(output.text(), "");
    Ok(())
}
