//! Rotates the CA and renews all certificates of a network under load. No link closes without a replacement,
//! a later peer can verify earlier transactions, and a certificate of the old root is refused. The operator
//! is killed at every stage.
//!
//! To measure latency, run it on an otherwise idle machine: `SORCHA_MEASURE=1 SORCHA_BIN_DIR=target/release
//! cargo test --workspace --test operator stay_linked -- --nocapture`.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use rustix::process::Signal;
use serde_json::{Value, json};
use sorcha_e2e::node::address_of;
use sorcha_e2e::operator::Operator;
use sorcha_e2e::{figure, plain, wait};

use crate::enrolment::{files, read, rotate};
use crate::peers::{await_all_held, cli, names, network, status};
use sorcha_e2e::space::{SOON, Space, on_newest_server};

/// Timeout for a whole rotation, including three operator kills that each wait out the 15 s Lease.
const DONE: Duration = Duration::from_secs(240);
/// Duration of the baseline load that precedes the change.
const CONTROL: Duration = Duration::from_secs(10);
/// Duration of the baseline load in a measurement run.
const CONTROL_MEASURED: Duration = Duration::from_secs(60);
/// In a measurement run, the maximum ratio of the p99.9 submission latency during the change to the baseline.
const SLOWER_MAX: f64 = 2.0;
/// Pause between two submissions at a peer.
const PAUSE: Duration = Duration::from_millis(20);
/// Timeout of a submission.
const ANSWERED_WITHIN: Duration = Duration::from_secs(10);

/// Submits transactions that wait for two other durable holders, and monitors the peers' link counts.
#[derive(Default)]
struct Load {
    stop: AtomicBool,
    ids: Mutex<Vec<String>>,
    /// Latency and completion time of each submission.
    took: Mutex<Vec<(Duration, jiff::Timestamp)>>,
    /// Fewest links that a peer ever had.
    links_least: Mutex<Option<u64>>,
    failed: Mutex<Vec<String>>,
}

impl Load {
    fn submit(&self, space: &Space<'_>, pod: &str, number: usize) {
        let text = format!("{pod} {number}");
        let at = format!("{}:7451", address_of(&space.name, pod));
        let began = Instant::now();
        let held_by_two = "/v1/transactions?ack=2&wait=9000";
        match plain::request(&at, "POST", held_by_two, None, text.as_bytes(), ANSWERED_WITHIN) {
            Ok(answer) if answer.code == 201 => {
                self.took.lock().expect("not poisoned").push((began.elapsed(), jiff::Timestamp::now()));
                let id = answer.json()["id"].as_str().unwrap_or_default().to_owned();
                self.ids.lock().expect("not poisoned").push(id);
            }
            answer => self.failed.lock().expect("not poisoned").push(format!("{answer:?}")),
        }
    }

    fn look(&self, space: &Space<'_>, pods: &[String]) {
        for pod in pods {
            let Some(links) = status(space, pod).and_then(|status| status["peersLinked"].as_u64()) else {
                continue;
            };
            let mut least = self.links_least.lock().expect("not poisoned");
            *least = Some(least.map_or(links, |least| least.min(links)));
        }
    }

    /// Median and p99.9 latency, and the five slowest submissions with their completion times.
    fn figures(&self) -> (Duration, Duration, Vec<String>) {
        let mut took = self.took.lock().expect("not poisoned").clone();
        took.sort_unstable();
        let of = |at: usize| took.get(at).map_or_default(|it| it.0);
        let slowest =
            took.iter().rev().take(5).map(|(took, at)| format!("{took:.0?} until {at:.1}")).collect();
        (of(took.len() / 2), of(took.len() * 999 / 1000), slowest)
    }

    /// Checks that every submission was accepted and that every peer always had both links.
    fn lost_nothing(&self) -> anyhow::Result<()> {
        let failed = self.failed.lock().expect("not poisoned");
        ensure!(failed.is_empty(), "{} submissions failed, such as {}", failed.len(), failed[0]);
        let least = *self.links_least.lock().expect("not poisoned");
        ensure!(least == Some(2), "a link was missing: a peer had {least:?} of 2");
        Ok(())
    }
}

/// Runs `act` while the peers are under load.
fn under_load<T>(
    space: &Space<'_>,
    pods: &[String],
    act: impl FnOnce() -> anyhow::Result<T>,
) -> anyhow::Result<(Load, T)> {
    let load = Load::default();
    let outcome = std::thread::scope(|scope| {
        for pod in pods {
            let load = &load;
            scope.spawn(move || {
                for number in 0.. {
                    if load.stop.load(Ordering::Relaxed) {
                        break;
                    }
                    load.submit(space, pod, number);
                    std::thread::sleep(PAUSE);
                }
            });
        }
        scope.spawn(|| {
            while !load.stop.load(Ordering::Relaxed) {
                load.look(space, pods);
                std::thread::sleep(Duration::from_millis(50));
            }
        });
        let outcome = act();
        load.stop.store(true, Ordering::Relaxed);
        outcome
    });
    Ok((load, outcome?))
}

/// Forces a renewal by deleting the certificates from the Secret, and waits until all peers use new ones.
fn renew_all(space: &Space<'_>, pods: &[String]) -> anyhow::Result<()> {
    let ends = || -> Option<Vec<Value>> {
        pods.iter().map(|pod| Some(status(space, pod)?["certificateNotAfterUnixMs"].clone())).collect()
    };
    let before = ends().context("all answer")?;
    let gone: serde_json::Map<String, Value> =
        pods.iter().map(|pod| (format!("{pod}.crt"), Value::Null)).collect();
    space.world.rest.merge(&space.path("secrets", "a-peers-tls"), &json!({ "data": gone }))?.ok()?;
    wait::until("all peers have new certificates", DONE, || {
        let now = ends()?;
        now.iter().zip(&before).all(|(now, before)| now != before).then_some(())
    })
}

fn secret_has(space: &Space<'_>, key: &str) -> anyhow::Result<()> {
    wait::until(&format!("Secret a-ca has {key}"), DONE, || {
        let held = space.get("secrets", "a-ca").ok()??;
        held["data"][key].is_string().then_some(())
    })
}

/// Kills the operator and starts another to take over.
fn succeed(space: &Space<'_>, operator: Operator) -> anyhow::Result<Operator> {
    operator.signal(Signal::KILL);
    drop(operator);
    space.operator()
}

/// Copies a peer's certificate and key to a separate directory.
fn keep_files(space: &Space<'_>, pod: &str, name: &str) -> anyhow::Result<PathBuf> {
    let aside = files(space, name);
    std::fs::create_dir_all(&aside)?;
    for file in ["tls.crt", "tls.key"] {
        std::fs::copy(files(space, pod).join("state/tls").join(file), aside.join(file))?;
    }
    Ok(aside)
}

/// Whether the peer `at` accepts a client with the certificate in `shown`.
fn is_let_in(space: &Space<'_>, shown: &Path, at: &str) -> anyhow::Result<bool> {
    let url = format!("https://{}:7450/v1/identity", address_of(&space.name, at));
    let mut curl = Command::new("curl");
    curl.args([
        "--silent",
        "--insecure",
        "--max-time",
        "10",
        "--output",
        "/dev/null",
        "--write-out",
        "%{http_code}",
    ]);
    curl.arg("--cert").arg(shown.join("tls.crt")).arg("--key").arg(shown.join("tls.key")).arg(url);
    let output = curl.output().context("curl")?;
    Ok(output.stdout == b"200")
}

/// Whether this is a measurement run. Only then do slow submissions fail the test, because concurrent tests
/// also slow them.
fn is_measured() -> bool {
    std::env::var_os("SORCHA_MEASURE").is_some()
}

fn control() -> Duration {
    if is_measured() { CONTROL_MEASURED } else { CONTROL }
}

/// Runs the baseline load, without any change to the network.
fn at_rest(space: &Space<'_>, pods: &[String]) -> anyhow::Result<Load> {
    let wait = || {
        std::thread::sleep(control());
        Ok(())
    };
    Ok(under_load(space, pods, wait)?.0)
}

/// Prints the submission latencies. In a measurement run, fails if they grew too much.
fn not_much_slower(before: &Load, meanwhile: &Load) -> anyhow::Result<()> {
    let before = before.figures();
    let meanwhile = meanwhile.figures();
    figure(&format!(
        "until two others hold it, median and p99.9: {before:.1?} before, {meanwhile:.1?} meanwhile"
    ))?;
    let times = meanwhile.1.as_secs_f64() / before.1.as_secs_f64();
    ensure!(!is_measured() || times <= SLOWER_MAX, "p99.9 is {times:.1} times what it was before");
    Ok(())
}

#[test]
fn peers_stay_linked_while_their_root_changes() -> anyhow::Result<()> {
    on_newest_server("peers_stay_linked_while_their_root_changes", |space| {
        let operator = space.operator()?;
        network(space, 3, &json!({}))?;
        let pods = names(3);
        let old = keep_files(space, "a-peers-0", "old")?;
        ensure!(is_let_in(space, &old, "a-peers-1")?, "curl shows a good certificate");
        let before = at_rest(space, &pods)?;

        let began = Instant::now();
        let (load, operator) = under_load(space, &pods, || {
            rotate(space, 1)?;
            let mut operator = operator;
            for stage in ["next.crt", "previous.crt", "retired.crt"] {
                secret_has(space, stage).with_context(|| operator.log_tail())?;
                operator = succeed(space, operator)?;
            }
            wait::until("all peers trust the new root alone", DONE, || {
                let roots = |pod: &String| read(&files(space, pod).join("state/tls/ca.crt"));
                let is_new = |pod: &String| roots(pod).matches("BEGIN CERTIFICATE").count() == 1;
                pods.iter().all(is_new).then_some(())
            })?;
            space.await_condition("a", "Progressing", "False", Some("Settled"))?;
            Ok(operator)
        })?;
        let took = began.elapsed();

        load.lost_nothing()?;
        wait::until("the removed root is refused", SOON, || {
            (!is_let_in(space, &old, "a-peers-1").ok()?).then_some(())
        })?;
        let new = keep_files(space, "a-peers-0", "new")?;
        ensure!(is_let_in(space, &new, "a-peers-1")?);

        // A peer that joins now has never trusted the root under which most transactions were signed.
        space.change("a", &json!({ "replicas": 4 }))?;
        space.await_ready("a").with_context(|| operator.log_tail())?;
        let ids = [&before, &load].map(|load| load.ids.lock().expect("not poisoned").clone()).concat();
        await_all_held(space, "a-peers-3", &ids)?;
        let quarantined: Value = cli(space, "a-peers-3", &["quarantine", "-o", "json"])?.ok()?.json()?;
        figure(&format!(
            "a root changed in {:.0} s in use, 3 operators killed: {} transactions, 0 refused, never fewer than 2 links; a newcomer \
             holds all of both roots ({quarantined})",
            took.as_secs_f32(),
            ids.len(),
        ))?;
        not_much_slower(&before, &load)
    })
}

#[test]
fn peers_stay_linked_while_their_certificates_are_renewed() -> anyhow::Result<()> {
    on_newest_server("peers_stay_linked_while_their_certificates_are_renewed", |space| {
        let _operator = space.operator()?;
        // Certificates delivered in a Secret can be renewed at any time.
        network(space, 3, &json!({ "tls": { "delivery": "secret" } }))?;
        let pods = names(3);
        let before = at_rest(space, &pods)?;
        let (renewal, ()) = under_load(space, &pods, || {
            let end = Instant::now() + control();
            renew_all(space, &pods)?;
            std::thread::sleep(end.saturating_duration_since(Instant::now()));
            Ok(())
        })?;
        renewal.lost_nothing()?;
        not_much_slower(&before, &renewal)
    })
}
