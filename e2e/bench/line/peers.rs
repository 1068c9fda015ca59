//! Sorcha on the sites of a case: peers from `init` and `join`, called through their REST API.

use std::convert::Infallible;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpStream;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use parking_lot::Mutex;
use sorcha_e2e::lab::Host;
use sorcha_e2e::office::{Office, SOON};
use sorcha_e2e::peer_program::PeerProgram;
use sorcha_e2e::plain::{self, Connection};
use sorcha_e2e::shops::{PRIVATE_REGISTER, Setup, await_path, find_peer};
use sorcha_e2e::wait;

use crate::arrivals::Arrivals;
use crate::cases::{Case, FRESH_REGISTER, Route};
use crate::options::Options;
use crate::orders::Order;
use crate::sites::Sites;
use crate::system::{Counters, System};

const API: &str = "127.0.0.1:7451";
const ADMIN: &str = "127.0.0.1:7452";
/// The peer closes idle connections, so a connection is not reused after this pause.
const IDLE_MAX: Duration = Duration::from_secs(3);

pub(crate) struct Peers {
    sender: Office,
    receiver: Office,
    relay: Option<Office>,
    /// A connection to the sender, and when it was last used.
    publisher: Mutex<Option<(Connection, Instant)>>,
}

impl Peers {
    pub(crate) fn start(case: &Case, options: &Options, sites: &Sites) -> Result<Self> {
        let start = |name: &str, host: &Host, arguments: &[&str]| -> Result<Office> {
            let mut machine = Office::prepare(&PeerProgram::at(&options.peer_program()), name, host.clone())?;
            machine.directory = tempfile::TempDir::with_prefix_in("sorcha-line-", &options.directory)?;
            machine.environment = Setup::default().environment;
            machine.environment.extend(case.transport.map(|name| ("SORCHA_LINKS_RUNGS", name.to_owned())));
            machine.environment.extend_from_slice(&options.peer_env);
            machine.install(arguments)?;
            Ok(machine)
        };
        let advertise = format!("--advertise={}", sites.office.ipv4);
        let office = start("office", &sites.office, &["init", "acme", "--name", "office", &advertise])?;
        let join = |name: &str, host: &Host| start(name, host, &["join", &office.invite(name)?]);
        let shop = join("shop", &sites.line.shop)?;
        let (sender, receiver, relay) = match &sites.second_line {
            Some(line) => (shop, join("other-shop", &line.shop)?, Some(office)),
            None if case.route == Route::OfficeToShop => (office, shop, None),
            None => (shop, office, None),
        };
        Ok(Self { sender, receiver, relay, publisher: Mutex::default() })
    }

    fn connect(&self, answer_max: Duration) -> Result<Connection> {
        self.sender.host.enter(|| Connection::open(API, answer_max))?
    }
}

impl System for Peers {
    fn subscribe(&self, case: &Case, arrivals: &Arc<Arrivals>) -> Result<()> {
        let Self { sender, receiver, .. } = self;
        wait::until("the receiver knows the sender", SOON, || find_peer(receiver, sender).ok())?;
        if case.registers.contains(&PRIVATE_REGISTER) {
            receiver.cli(&["register", "create", "orders", "--members", &sender.name])?.ok()?;
            let path = format!("/v1/registers/{PRIVATE_REGISTER}");
            wait::until("the sender knows the register", SOON, || get(sender, API, &path).ok())?;
        }
        if self.relay.is_some() {
            await_path(sender, receiver, "relayed", SOON)?;
        }
        for register in case.registers.iter().copied().chain(case.has_fresh_orders.then_some(FRESH_REGISTER))
        {
            if register != PRIVATE_REGISTER {
                sender.cli(&["register", "create-open", register])?.ok()?;
            }
            let mut stream = receiver.host.enter(|| TcpStream::connect(API))??;
            // With HTTP/1.0, the response is not chunked.
            let path = format!("/v1/subscribe?register={register}&from=earliest&bodies=none");
            write!(stream, "GET {path} HTTP/1.0\r\nhost: {API}\r\n\r\n")?;
            let arrivals = Arc::clone(arrivals);
            std::thread::spawn(move || {
                let Err(error) = read_events(stream, &arrivals);
                arrivals.record_failure(&error);
            });
        }
        Ok(())
    }

    fn submit(&self, register: &str, order: &Order) -> Result<String> {
        let mut publisher = self.publisher.lock();
        let mut connection = match publisher.take() {
            Some((connection, used)) if used.elapsed() < IDLE_MAX => connection,
            _ => self.connect(SOON)?,
        };
        let answer = post(&mut connection, &format!("register={register}"), order)?;
        ensure!(answer.code == 201, "the order {} is refused: {answer:?}", order.key);
        *publisher = Some((connection, Instant::now()));
        find_id(&answer.body).map(str::to_owned)
    }

    fn confirm(&self, register: &str, order: &Order, limit: Duration) -> Result<bool> {
        let query = format!("register={register}&ack=1&wait={}ms", limit.as_millis());
        let answer = post(&mut self.connect(limit + SOON)?, &query, order)?;
        ensure!(matches!(answer.code, 201 | 202 | 429), "the order {} is refused: {answer:?}", order.key);
        Ok(answer.code == 201)
    }

    fn read_counters(&self) -> Result<Option<Counters>> {
        let read = |machine| get(machine, ADMIN, "/metrics");
        let sender = read(&self.sender)?;
        let receiver = read(&self.receiver)?;
        let relay = self.relay.as_ref().map(read).transpose()?;
        let all = [&sender, &receiver].into_iter().chain(&relay);
        Ok(Some(Counters {
            links: sum_metric(&sender, "links")?,
            outbox: sum_metric(&sender, "outbox_transactions")?,
            republished: sum_metric(&sender, "transactions_published_again_total")?,
            stored: sum_metric(&receiver, "transactions_received_total")?,
            frame_bytes: sum_metric(&receiver, "frames_received_bytes_total")?,
            duplicates: all
                .map(|text| sum_metric(text, "transactions_duplicate_total"))
                .sum::<Result<u64>>()?,
        }))
    }

    fn save_state(&self, directory: &Path, label: &str) -> Result<()> {
        for machine in [&self.sender, &self.receiver].into_iter().chain(&self.relay) {
            let name = &machine.name;
            std::fs::copy(machine.path("err"), directory.join(format!("{name}.log")))?;
            let status = machine.cli(&["status"])?;
            let ask = |address, path| get(machine, address, path).unwrap_or_else(|error| error.to_string());
            let status =
                [status.text(), status.err, ask(API, "/v1/status"), ask(API, "/v1/peers")].join("\n");
            std::fs::write(directory.join(format!("{label}-{name}.status")), status)?;
            std::fs::write(directory.join(format!("{label}-{name}.metrics")), ask(ADMIN, "/metrics"))?;
        }
        Ok(())
    }
}

fn get(machine: &Office, address: &str, path: &str) -> Result<String> {
    match machine.host.enter(|| plain::ask(address, path))? {
        Some((200, body)) => Ok(body),
        other => bail!("{} does not serve {path}: {other:?}", machine.name),
    }
}

fn post(connection: &mut Connection, query: &str, order: &Order) -> Result<plain::Answer> {
    let header = format!("idempotency-key: {}\r\n", order.key);
    connection.send("POST", &format!("/v1/transactions?{query}"), &header, &order.body)
}

/// Searches the text, because parsing all of it would take processor time from the peers.
fn find_id(json: &str) -> Result<&str> {
    let id = json.split_once(r#""id":""#).and_then(|(_, rest)| rest.split('"').next());
    id.with_context(|| format!("no id in {json}"))
}

fn read_events(stream: TcpStream, arrivals: &Arrivals) -> Result<Infallible> {
    let mut previous = String::new();
    for line in BufReader::new(stream).lines() {
        let line = line?;
        if previous == "event: transaction" && line.starts_with("data:") {
            arrivals.record_order(find_id(&line)?, line.contains(r#""late":true"#));
        }
        if !line.is_empty() && !line.starts_with("id:") {
            previous = line;
        }
    }
    bail!("its last line was '{previous}'")
}

/// The sum over all labels. A missing metric is an error, so that a renamed one does not look like zero
/// duplicates.
fn sum_metric(metrics: &str, name: &str) -> Result<u64> {
    let name = format!("sorcha_peer_{name}");
    let series = metrics.lines().filter_map(|line| line.strip_prefix(&name)?.strip_prefix([' ', '{']));
    let values = series.filter_map(|rest| rest.rsplit(' ').next()?.parse::<f64>().ok());
    let sum =
        values.reduce(|sum, value| sum + value).with_context(|| format!("the peer has no metric {name}"))?;
    Ok(sum as u64)
}
