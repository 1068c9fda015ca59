//! The client libraries, with publishers, consumers and peers that are killed: each event is handled once. And how fast they read.
//!
//! docs/internals/benchmarks.md says how to run them as a measurement.

use std::io::{Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use rustix::process::Signal;
use sorcha_e2e::network::{Network, kill};
use sorcha_e2e::peer::Solo;
use sorcha_e2e::{figure, plain, programs, skip, wait};

/// Events in a test; `SORCHA_EVENTS` sets another number.
const EVENTS: u32 = 3_000;
const PUBLISHERS: u32 = 2;
const CONSUMERS: usize = 2;
/// Between two kills.
const PAUSE: Duration = Duration::from_millis(700);
/// Between two kills of peers in a long run.
const PEER_PAUSE_MAX: Duration = Duration::from_secs(20);

/// Events of 200 bytes that each client reads a second, in a measurement.
const READ_RATE_MIN: f64 = 20_000.0;
/// Threads that submit these events, so that the peer writes them in groups.
const SUBMITTERS: u32 = 50;

fn events() -> anyhow::Result<u32> {
    Ok(std::env::var("SORCHA_EVENTS").map_or(Ok(EVENTS), |number| number.parse())?)
}

fn repository() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

/// A worker program with its arguments.
fn command(program: &[String], arguments: &[&str]) -> Command {
    let mut command = Command::new(&program[0]);
    command.args(&program[1..]).args(arguments);
    command.env("PYTHONPATH", repository().join("clients/python/src")).env("PYTHONDONTWRITEBYTECODE", "1");
    command
}

fn python_worker() -> [String; 2] {
    ["python3".to_owned(), repository().join("e2e/tests/clients/worker.py").display().to_string()]
}

/// A worker that is started again whenever it is killed.
struct Worker {
    command: Command,
    child: Child,
}

impl Worker {
    fn start(program: &[String], arguments: &[&str], log: &Path) -> anyhow::Result<Self> {
        let mut command = command(program, arguments);
        command.stdin(Stdio::null()).stdout(Stdio::null());
        command.stderr(std::fs::File::options().create(true).append(true).open(log)?);
        let child = command.spawn().with_context(|| format!("{} does not start", program[0]))?;
        Ok(Self { command, child })
    }

    fn kill_and_restart(&mut self) -> anyhow::Result<()> {
        drop(self.child.kill());
        self.child.wait()?;
        self.child = self.command.spawn()?;
        Ok(())
    }

    /// Whether it has ended by itself.
    fn is_done(&mut self) -> anyhow::Result<bool> {
        let status = self.child.try_wait()?;
        ensure!(status.is_none_or(|status| status.success()), "a worker ended with {status:?}");
        Ok(status.is_some())
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        drop(self.child.kill());
        drop(self.child.wait());
    }
}

/// Events in the database, and how many of them are different.
fn report(database: &str) -> anyhow::Result<(u32, u32)> {
    let said = programs::run(&mut command(&python_worker(), &["report", "-", "-", database]))?;
    // No consumer has made the table yet, or the files were copied during a commit.
    let text = if said.code == Some(0) { said.text() } else { "0 0".to_owned() };
    let mut numbers = text.split_whitespace().map(str::parse);
    Ok((numbers.next().context("a number")??, numbers.next().context("a number")??))
}

/// Runs publishers and consumers while all of them, and their peers, are killed in turn.
fn each_event_is_handled_once(name: &str, program: &[String], consumers: usize) -> anyhow::Result<()> {
    let events = events()?;
    let network = Network::start(name, 3)?;
    network.await_linked(3)?;
    let path = |file: String| network.path().join(file).display().to_string();
    let (database, log) = (path("handled.db".to_owned()), network.path().join("workers.log"));
    let (here, there) = (network.endpoint("-0")?.api, network.endpoint("-1")?.api);
    let each = (events / PUBLISHERS).to_string();
    let begin = Instant::now();
    let publisher = |number: u32| {
        Worker::start(program, &["publish", &here, &path(format!("publisher-{number}")), &each], &log)
    };
    let mut publishers = (0..PUBLISHERS).map(publisher).collect::<anyhow::Result<Vec<_>>>()?;
    let consumer = |_| Worker::start(program, &["consume", &there, "counting", &database], &log);
    let mut consumers = (0..consumers).map(consumer).collect::<anyhow::Result<Vec<_>>>()?;
    let mut kills = 0_usize;
    let (mut peer_killed, mut peer_pause) = (Instant::now(), PAUSE);
    let failed = || std::fs::read_to_string(&log).unwrap_or_default();
    loop {
        std::thread::sleep(PAUSE);
        let mut publishing = Vec::new();
        for worker in &mut publishers {
            if !worker.is_done().with_context(failed)? {
                publishing.push(worker);
            }
        }
        if publishing.is_empty() {
            break;
        }
        let which = kills / 2;
        if peer_killed.elapsed() > peer_pause {
            // A supervisor waits ever longer before it restarts a process that ends again and again.
            peer_pause = (2 * peer_pause).min(PEER_PAUSE_MAX);
            peer_killed = Instant::now();
            kill(network.endpoint(if kills.is_multiple_of(2) { "-0" } else { "-1" })?.pid, Signal::KILL);
        } else if kills.is_multiple_of(2) {
            let count = consumers.len();
            consumers[which % count].kill_and_restart()?;
        } else {
            let last = publishing.len() - 1;
            publishing[which % (last + 1)].kill_and_restart()?;
        }
        kills += 1;
    }
    let all = events / PUBLISHERS * PUBLISHERS;
    wait::until("every event is handled", Duration::from_secs(120), || {
        report(&database).ok().filter(|(_, different)| *different == all)
    })
    .with_context(|| format!("{:?} of {all}: {}", report(&database).ok(), failed()))?;
    drop(consumers);
    let (counted, different) = report(&database)?;
    ensure!(
        counted == different && different > 0,
        "{counted} were handled, and {different} of them are different"
    );
    figure(name, &format!("{all} events, {kills} kills, {:.0} s", begin.elapsed().as_secs_f64()))?;
    drop(network);
    private_transactions_are_marked(program)?;
    answers_that_end_early_are_requested_again(program)?;
    measure_reading(name, program)
}

fn private_transactions_are_marked(program: &[String]) -> anyhow::Result<()> {
    let peer = Solo::prepare("member")?;
    let _running = peer.start()?;
    peer.cli(&["register", "create", "orders", "--members", "member"])?.ok()?;
    for register in ["news", "solo.test/orders"] {
        peer.cli(&["submit", "--register", register, "--text", "text"])?.ok()?;
    }
    let listed = programs::run(&mut command(program, &["list", &peer.api(), "listing", "2"]))?.ok()?.text();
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
        let (mut first, _) = listener.accept()?;
        if cut == Cut::InBody {
            let _request = first.read(&mut [0; 4096])?;
            first.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 100\r\n\r\n{")?;
        }
        first.shutdown(Shutdown::Write)?;
        loop {
            let (client, peer) = (listener.accept()?.0, TcpStream::connect(&api)?);
            for (mut from, mut to) in [(client.try_clone()?, peer.try_clone()?), (peer, client)] {
                std::thread::spawn(move || std::io::copy(&mut from, &mut to));
            }
        }
    });
    Ok(address)
}

fn answers_that_end_early_are_requested_again(program: &[String]) -> anyhow::Result<()> {
    let (peer, directory) = (Solo::prepare("cut")?, tempfile::tempdir()?);
    let (_running, state) = (peer.start()?, directory.path().join("publisher").display().to_string());
    let proxy = cut_first_connection(peer.api(), Cut::InBody)?;
    programs::run(&mut command(program, &["publish", &proxy, &state, "1"]))?.ok()?;
    for (cut, cursor) in [(Cut::InBody, "in-body"), (Cut::AtOnce, "at-once")] {
        let proxy = cut_first_connection(peer.api(), cut)?;
        let listed = programs::run(&mut command(program, &["list", &proxy, cursor, "1"]))?.ok()?.text();
        ensure!(listed == "events false\n", "{cursor}: {listed}");
    }
    Ok(())
}

/// Lets the client read events of 200 bytes in batches, three times.
fn measure_reading(name: &str, program: &[String]) -> anyhow::Result<()> {
    let (peer, each) = (Solo::prepare("reader")?, events()? / SUBMITTERS);
    let (_running, api) = (peer.start()?, peer.api());
    let submit = || {
        (0..each).try_for_each(|_| {
            let answer = plain::request(
                &api,
                "POST",
                "/v1/transactions?register=bulk",
                None,
                &[b'x'; 200],
                Duration::from_secs(60),
            )?;
            ensure!(answer.code == 201, "{}", answer.body);
            Ok(())
        })
    };
    std::thread::scope(|scope| {
        let threads: Vec<_> = (0..SUBMITTERS).map(|_| scope.spawn(submit)).collect();
        threads.into_iter().try_for_each(|thread| thread.join().expect("no thread panics"))
    })?;
    let (count, mut rates) = (each * SUBMITTERS, Vec::new());
    for cursor in ["first", "second", "third"] {
        let mut reader = command(program, &["read", &api, cursor, &count.to_string()]);
        let seconds: f64 = programs::run(&mut reader)?.ok()?.text().trim().parse()?;
        rates.push(f64::from(count) / seconds);
    }
    rates.sort_by(f64::total_cmp);
    let median = rates[1];
    ensure!(std::env::var_os("SORCHA_MEASURE").is_none() || median >= READ_RATE_MIN, "{rates:.0?} a second");
    figure(name, &format!("{count} events of 200 bytes read at {median:.0} a second"))
}

fn is_missing(program: &str, argument: &str) -> bool {
    !Command::new(program).arg(argument).output().is_ok_and(|said| said.status.success())
}

#[test]
fn in_python_each_event_is_handled_once() -> anyhow::Result<()> {
    if is_missing("python3", "--version") {
        skip!("in_python_each_event_is_handled_once", "python3 is missing");
    }
    each_event_is_handled_once("python", &python_worker(), CONSUMERS)
}

#[test]
fn in_typescript_each_event_is_handled_once() -> anyhow::Result<()> {
    let test = "in_typescript_each_event_is_handled_once";
    if is_missing("npm", "--version") || is_missing("python3", "--version") {
        skip!(test, "npm or python3 is missing");
    }
    // Node.js looks for packages beside the program.
    let directory = tempfile::Builder::new().prefix("consumer-").tempdir()?;
    let client = repository().join("clients/typescript");
    let build = "npm ci --silent --no-audit --no-fund && npm run --silent build && cd \"$0\" && npm init --yes >/dev/null && \
                 npm install --silent --no-audit --no-fund \"$OLDPWD\" node-sqlite3-wasm@0.8.60";
    let mut npm = Command::new("sh");
    npm.current_dir(&client).args(["-c", build]).arg(directory.path());
    let said = programs::run(&mut npm)?;
    if said.code != Some(0) {
        skip!(test, format!("the packages cannot be installed: {}", said.err.trim()));
    }
    let worker = directory.path().join("worker.mjs");
    std::fs::copy(repository().join("e2e/tests/clients/worker.mjs"), &worker)?;
    // Its database keeps the lock of a killed process, which only a single consumer can remove.
    each_event_is_handled_once("typescript", &["node".to_owned(), worker.display().to_string()], 1)
}

#[test]
fn in_go_each_event_is_handled_once() -> anyhow::Result<()> {
    let test = "in_go_each_event_is_handled_once";
    if is_missing("go", "version") || is_missing("python3", "--version") {
        skip!(test, "go or python3 is missing");
    }
    let directory = tempfile::tempdir()?;
    let worker = directory.path().join("worker");
    let mut go = Command::new("go");
    go.current_dir(repository().join("e2e/tests/clients/go")).args(["build", "-o"]).arg(&worker).arg(".");
    let said = programs::run(&mut go)?;
    if said.code != Some(0) {
        skip!(test, format!("the program cannot be built: {}", said.err.trim()));
    }
    each_event_is_handled_once("go", &[worker.display().to_string()], CONSUMERS)
}
