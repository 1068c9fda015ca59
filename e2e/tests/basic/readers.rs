//! Readers that go on by their own place miss nothing, whatever became of the peer's disk since.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpStream;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use serde_json::Value;
use sorcha_e2e::files::copy_directory;
use sorcha_e2e::peer::Solo;
use sorcha_e2e::peers::bootstrap;
use sorcha_e2e::{client, load, plain, wait};

const SOON: Duration = Duration::from_secs(30);

/// An application that reads server-sent events without a cursor, as a browser does.
#[derive(Default)]
struct Reader {
    seen: BTreeSet<String>,
    /// Id of the last event.
    last: String,
    /// Position of the last transaction.
    position: u64,
    /// The last number of each origin, and what came in another order than its origin's.
    numbers: BTreeMap<String, (u64, u64)>,
    disorder: Vec<Value>,
}

impl Reader {
    /// Connects and reads until it has seen so many transactions.
    fn read(&mut self, peer: &Solo, wanted: usize) -> anyhow::Result<()> {
        let address = peer.api();
        let mut stream = TcpStream::connect(&address)?;
        stream.set_read_timeout(Some(SOON))?;
        // HTTP/1.0 answers come without chunks.
        let head = format!("GET /v1/subscribe HTTP/1.0\r\nhost: {address}\r\n");
        let last =
            if self.last.is_empty() { String::new() } else { format!("last-event-id: {}\r\n", self.last) };
        write!(stream, "{head}{last}\r\n")?;
        let mut lines = BufReader::new(stream).lines();
        let mut name = String::new();
        let mut id = String::new();
        let mut data = Value::Null;
        while self.seen.len() < wanted {
            let context = || format!("{} of {wanted} were seen", self.seen.len());
            let line = lines.next().with_context(context)?.with_context(context)?;
            match line.split_once(": ") {
                Some(("event", text)) => text.clone_into(&mut name),
                Some(("id", text)) => text.clone_into(&mut id),
                Some(("data", text)) => data = serde_json::from_str(text)?,
                _ if line.is_empty() => {
                    self.take(&name, std::mem::take(&mut id), std::mem::take(&mut data))?;
                }
                _ => {}
            }
        }
        Ok(())
    }

    fn take(&mut self, name: &str, id: String, data: Value) -> anyhow::Result<()> {
        if !id.is_empty() {
            self.last = id;
        }
        match name {
            "transaction" if !data.is_null() => {
                self.position = data["position"].as_u64().context("a position")?;
                self.seen.insert(data["id"].as_str().context("an id")?.to_owned());
                self.note_order(data)
            }
            "origin-gap" if !data.is_null() => {
                self.disorder.push(data);
                Ok(())
            }
            _ => Ok(()),
        }
    }

    fn note_order(&mut self, transaction: Value) -> anyhow::Result<()> {
        let number = |field: &str| transaction[field].as_u64().context("a number");
        let number = (number("incarnation")?, number("sequence")?);
        let origin = transaction["origin"].as_str().context("an origin")?.to_owned();
        let before = self.numbers.insert(origin, number).unwrap_or_default();
        if transaction["late"] == true || number <= before {
            self.disorder.push(transaction);
        }
        Ok(())
    }
}

#[test]
fn a_reader_misses_nothing_after_a_disk_was_replaced_or_an_older_copy_restored() -> anyhow::Result<()> {
    let first = Solo::prepare("first")?;
    let second = first.beside("second")?;
    for peer in [&first, &second] {
        peer.configure(&bootstrap([&first]))?;
    }
    let _running = first.start()?;
    let submit = |count: u32| {
        let one = |_| client::submit(&first, "orders", b"an order");
        (0..count).map(one).collect::<anyhow::Result<Vec<String>>>()
    };
    let await_held = |count: usize| {
        wait::until("the second peer holds them", SOON, || {
            let status = second.status().ok()?;
            (status["transactions"] == count).then_some(())
        })
    };
    let older = second.path().join("older");
    let mut reader = Reader::default();

    let running = second.start()?;
    submit(100)?;
    reader.read(&second, 100)?;
    running.stop()?;
    copy_directory(&second.state(), &older)?;

    let running = second.start()?;
    submit(100)?;
    reader.read(&second, 200)?;
    running.stop()?;
    for (restores, held) in [(true, 250), (false, 300)] {
        std::fs::remove_dir_all(second.state())?;
        if restores {
            copy_directory(&older, &second.state())?;
        }
        let new = submit(50)?;
        let position = reader.position.to_string();
        let running = second.start()?;
        // While what is missing still comes.
        reader.read(&second, held)?;
        await_held(held)?;
        // A position alone is a place too.
        let tail = second.cli(&["tail", "--from", &position, "--no-follow", "-o", "json"])?.ok()?;
        let printed = tail.text();
        let missed = new.iter().filter(|id| !printed.contains(id.as_str())).count();
        ensure!(missed == 0, "{missed} of {} were not told after {position}: {}", new.len(), tail.err);
        running.stop()?;
    }
    Ok(())
}

/// Each of these peers accepts so many, several at a time.
fn submit_at_once(peers: &[&Solo], each: usize) -> anyhow::Result<()> {
    const CLIENTS: usize = 10;
    std::thread::scope(|scope| {
        let submit = |address: String| {
            (0..each / CLIENTS).try_for_each(|_| {
                let answer = plain::request(&address, "POST", "/v1/transactions", None, b"an order", SOON)?;
                ensure!(answer.code == 201, "{}", answer.body);
                Ok(())
            })
        };
        let clients = peers.iter().flat_map(|peer| std::iter::repeat_n(peer.api(), CLIENTS));
        let running: Vec<_> = clients.map(|address| scope.spawn(move || submit(address))).collect();
        running.into_iter().try_for_each(|client| client.join().expect("no client panics"))
    })
}

#[test]
fn after_an_outage_thousands_of_transactions_come_in_the_order_of_their_origins() -> anyhow::Result<()> {
    let first = Solo::prepare("first")?;
    let [second, third, away] = [first.beside("second")?, first.beside("third")?, first.beside("away")?];
    for peer in [&first, &second, &third, &away] {
        peer.configure(&bootstrap([&first]))?;
    }
    let origins = [&first, &second, &third];
    let _running = [first.start()?, second.start()?, third.start()?];
    let running = away.start()?;
    let mut reader = Reader::default();
    submit_at_once(&origins, 10)?;
    reader.read(&away, 30)?;
    running.stop()?;
    submit_at_once(&origins, 1_000)?;
    let _running = away.start()?;
    // New ones arrive before those that were missed.
    std::thread::scope(|scope| {
        let more = scope.spawn(|| submit_at_once(&origins, 300));
        reader.read(&away, 30 + 3 * 1_300)?;
        more.join().expect("no client panics")
    })?;
    ensure!(reader.disorder.is_empty(), "{}: {:?}", reader.disorder.len(), reader.disorder.first());
    Ok(())
}

#[test]
fn a_subscriber_of_one_register_among_thousands_of_others_gets_its_own_and_an_exact_lag() -> anyhow::Result<()>
{
    /// More than one read of the log returns, and more than the peer keeps in memory.
    const OTHERS: usize = 6_100;
    let peer = Solo::prepare("filtered")?;
    let running = peer.start()?;
    let mut own = Vec::new();
    for register in ["before", "between"] {
        load::submit_many(&peer.api(), register, OTHERS, 16)?;
        for _ in 0..3 {
            let receipt =
                peer.cli(&["submit", "--text", "own", "--register", "orders", "-o", "json"])?.ok()?;
            own.push(receipt.json()?["id"].clone());
        }
    }
    load::submit_many(&peer.api(), "after", 100, 16)?;
    let tail = |args: &[&str]| -> anyhow::Result<Vec<Value>> {
        let output = peer.cli(&[&["tail", "--register", "orders", "-o", "json"], args].concat())?.ok()?;
        ensure!(!output.err.contains("numbers"), "no number of the origin is missing: {}", output.err);
        output.text().lines().map(|line| Ok(serde_json::from_str::<Value>(line)?["id"].clone())).collect()
    };
    let behind = || -> anyhow::Result<Value> {
        Ok(peer.cli(&["cursors", "list", "-o", "json"])?.ok()?.json()?["cursors"][0]["behind"].clone())
    };
    assert_eq!(tail(&["--from", "earliest", "--no-follow"])?, own);
    assert_eq!(tail(&["--cursor", "billing", "--yes", "--count", "1"])?, own[..1]);
    assert_eq!(behind()?, 5);

    running.stop()?;
    let _running = peer.start()?;
    assert_eq!(behind()?, 5);
    assert_eq!(tail(&["--cursor", "billing", "--yes", "--count", "3"])?, own[1..4]);
    assert_eq!(behind()?, 2);
    assert_eq!(tail(&["--cursor", "billing", "--yes", "--no-follow"])?, own[4..]);
    assert_eq!(behind()?, 0);
    Ok(())
}
