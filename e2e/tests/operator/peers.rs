//! Replacing and removing peers, with a real `sorcha-peer` in every pod. The peers' reported status decides
//! when a pod is deleted, and no acknowledged transaction is lost.

use std::collections::BTreeSet;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::Context as _;
use jiff::{SignedDuration, Timestamp};
use rustix::process::Signal;
use serde_json::{Value, json};
use sorcha_e2e::node::{ALWAYS_READY, address_of};
use sorcha_e2e::process::kill;
use sorcha_e2e::programs::{self, ProgramOutput};
use sorcha_e2e::{figure, plain, wait};

use crate::quiet::{idle, is_bounded};
use sorcha_e2e::space::{SOON, Space, condition, on_newest_server};

/// Timeout for a rollout, which takes several steps.
const DONE: Duration = Duration::from_secs(240);
/// Interval between status samples. The operator's own view is up to two seconds old.
const SAMPLE: Duration = Duration::from_millis(100);
/// Maximum age of a sample that counts as the state at the time of a pod's deletion.
const SAMPLE_AGE_MAX: SignedDuration = SignedDuration::from_secs(5);

pub(crate) fn names(count: u32) -> Vec<String> {
    (0..count).map(|ordinal| format!("a-peers-{ordinal}")).collect()
}

/// Runs `sorcha-peer ARGS` against the peer of a pod.
pub(crate) fn cli(space: &Space<'_>, pod: &str, args: &[&str]) -> anyhow::Result<ProgramOutput> {
    let api = format!("{}:7451", address_of(&space.name, pod));
    programs::run(programs::command("sorcha-peer").args(["--api", &api]).args(args))
}

/// Submits a text and returns the id of the acknowledged transaction.
pub(crate) fn submit(space: &Space<'_>, pod: &str, text: &str) -> anyhow::Result<String> {
    submit_within(space, pod, text, "60s")
}

fn submit_within(space: &Space<'_>, pod: &str, text: &str, timeout: &str) -> anyhow::Result<String> {
    let output = cli(space, pod, &["submit", "--text", text, "-o", "json", "--timeout", timeout])?.ok()?;
    Ok(output.json()?["id"].as_str().context("submit prints an id")?.to_owned())
}

/// Waits until a peer holds all of these transactions.
pub(crate) fn await_all_held(space: &Space<'_>, pod: &str, ids: &[String]) -> anyhow::Result<()> {
    let held = || -> anyhow::Result<BTreeSet<String>> {
        let count = status(space, pod).context("it answers")?["transactions"].to_string();
        let tail = ["tail", "--from", "earliest", "--count", &count, "-o", "json", "--timeout", "60s"];
        let output = cli(space, pod, &tail)?.ok()?;
        let lines = output.text();
        let ids = lines.lines().map(|line| anyhow::Ok(serde_json::from_str::<Value>(line)?["id"].clone()));
        ids.map(|id| Ok(id?.as_str().unwrap_or_default().to_owned())).collect()
    };
    let mut missing = ids.len();
    wait::until(&format!("{pod} holds {} transactions", ids.len()), SOON, || {
        let held = held().ok()?;
        missing = ids.iter().filter(|id| !held.contains(*id)).count();
        (missing == 0).then_some(())
    })
    .with_context(|| format!("{missing} of {} are missing at {pod}", ids.len()))
}

/// A peer's status from `/v1/status`.
pub(crate) fn status(space: &Space<'_>, pod: &str) -> Option<Value> {
    let (code, body) = plain::ask(&format!("{}:7451", address_of(&space.name, pod)), "/v1/status")?;
    (code == 200).then(|| serde_json::from_str(&body).ok()).flatten()
}

/// A pod's process, stopped with SIGSTOP. Dropping this resumes it, because a stopped process would outlive
/// the test.
struct Frozen(i32);

impl Frozen {
    fn new(space: &Space<'_>, pod: &str) -> anyhow::Result<Self> {
        let files = space.world.server.directory().join("node").join(&space.name).join(pod);
        let found = programs::processes_in(&files);
        anyhow::ensure!(found.len() == 1, "{pod} is {} processes", found.len());
        kill(found[0].0, Signal::STOP);
        Ok(Self(found[0].0))
    }
}

impl Drop for Frozen {
    fn drop(&mut self) {
        kill(self.0, Signal::CONT);
    }
}

/// Waits until the message of `Degraded` contains all of `expected`, and returns it.
fn await_degraded_message(space: &Space<'_>, expected: &[&str]) -> anyhow::Result<String> {
    let message = |held: &Value| condition(held, "Degraded").map_or(Value::Null, |it| it["message"].clone());
    let held = space.await_held("sorchapeernetworks", "a", |held| {
        let message = message(held).as_str().unwrap_or_default().to_owned();
        expected.iter().all(|part| message.contains(part))
    })?;
    Ok(message(&held).as_str().unwrap_or_default().to_owned())
}

/// The operator's pod deletions with their times, in order.
fn deleted(space: &Space<'_>, since: Timestamp) -> Vec<(Timestamp, String)> {
    let writes = space.writes(since).into_iter();
    let pods = writes.filter(|write| write.verb == "delete" && write.resource == "pods" && write.code == 200);
    pods.map(|write| (write.received, write.name)).collect()
}

/// The status of every peer at one time.
struct Sample {
    when: Timestamp,
    of: Vec<Option<Value>>,
}

/// The acknowledgements and status samples collected during a load run.
#[derive(Default)]
struct Use {
    acknowledged: Mutex<Vec<(Instant, String, String)>>,
    samples: Mutex<Vec<Sample>>,
    stop: AtomicBool,
}

impl Use {
    /// The ids acknowledged by the peer `of`, or by all peers.
    fn ids(&self, of: Option<&str>) -> Vec<String> {
        let all = self.acknowledged.lock().expect("no user panics");
        all.iter().filter(|it| of.is_none_or(|pod| it.1 == pod)).map(|it| it.2.clone()).collect()
    }

    /// Longest time without an acknowledgement from any peer.
    fn longest_gap(&self) -> Duration {
        let mut times: Vec<Instant> =
            self.acknowledged.lock().expect("no user panics").iter().map(|it| it.0).collect();
        times.sort_unstable();
        times.windows(2).map(|pair| pair[1] - pair[0]).max().unwrap_or_default()
    }

    /// The samples taken shortly before `when`. Fails if there are none.
    fn before(&self, when: Timestamp) -> anyhow::Result<Vec<Vec<Option<Value>>>> {
        let samples = self.samples.lock().expect("no user panics");
        let fits = |it: &&Sample| it.when <= when && when.duration_since(it.when) < SAMPLE_AGE_MAX;
        let found: Vec<_> = samples.iter().filter(fits).map(|it| it.of.clone()).collect();
        anyhow::ensure!(!found.is_empty(), "no recent sample before {when}");
        Ok(found)
    }
}

/// Submits at each peer and samples their status while `act` runs.
fn in_use(
    space: &Space<'_>,
    pods: &[String],
    act: impl FnOnce(&Use) -> anyhow::Result<()>,
) -> anyhow::Result<Use> {
    let used = Use::default();
    let outcome = std::thread::scope(|scope| {
        for pod in pods {
            let used = &used;
            scope.spawn(move || {
                for number in 0_u64.. {
                    if used.stop.load(Ordering::Relaxed) {
                        break;
                    }
                    if let Ok(id) = submit_within(space, pod, &format!("{pod} {number}"), "2s") {
                        let acknowledgement = (Instant::now(), pod.clone(), id);
                        used.acknowledged.lock().expect("no user panics").push(acknowledgement);
                    }
                    std::thread::sleep(SAMPLE);
                }
            });
        }
        scope.spawn(|| {
            while !used.stop.load(Ordering::Relaxed) {
                let of = pods.iter().map(|pod| status(space, pod)).collect();
                used.samples.lock().expect("no user panics").push(Sample { when: Timestamp::now(), of });
                std::thread::sleep(SAMPLE);
            }
        });
        let warm = wait::until("everybody acknowledges", SOON, || {
            pods.iter().all(|pod| !used.ids(Some(pod)).is_empty()).then_some(())
        });
        let outcome = warm.and_then(|()| act(&used));
        used.stop.store(true, Ordering::Relaxed);
        outcome
    });
    outcome.map(|()| used)
}

/// Creates network `a` and waits until its peers are ready and linked.
pub(crate) fn network(space: &Space<'_>, replicas: u32, spec: &Value) -> anyhow::Result<()> {
    let mut whole = json!({ "replicas": replicas, "image": "sorcha-peer:1" });
    if let (Some(whole), Some(spec)) = (whole.as_object_mut(), spec.as_object()) {
        whole.extend(spec.clone());
    }
    space.network("a", &whole)?;
    space.await_ready("a")?;
    space.await_condition("a", "Linked", "True", None).map(drop)
}

fn all_run(space: &Space<'_>, pods: &[String], image: &str) -> bool {
    let runs = |pod: &String| {
        let held = space.get("pods", pod).ok().flatten();
        held.is_some_and(|held| held["spec"]["containers"][0]["image"] == image)
    };
    pods.iter().all(runs)
}

/// Waits until all of these run an image and the network is ready.
fn await_image(space: &Space<'_>, pods: &[String], image: &str) -> anyhow::Result<()> {
    wait::until(&format!("all pods run {image}"), DONE, || all_run(space, pods, image).then_some(()))?;
    space.await_ready("a")
}

fn is_whole(status: Option<&Value>, others: u64) -> bool {
    status.is_some_and(|status| {
        status["peersLinked"].as_u64() >= Some(others) && status["caughtUp"] == json!(true)
    })
}

#[test]
fn peers_are_replaced_one_at_a_time_in_use() -> anyhow::Result<()> {
    on_newest_server("peers_are_replaced_one_at_a_time_in_use", |space| {
        let operator = space.operator()?;
        network(space, 3, &json!({}))?;
        let pods = names(3);
        let since = Timestamp::now();
        let began = Instant::now();
        let used = in_use(space, &pods, |_| {
            space.change("a", &json!({ "image": "sorcha-peer:2" }))?;
            // Each step has its own timeout: on a busy machine one takes 40 s.
            let is_ready =
                |held: &Value| sorcha_e2e::space::condition_message(held, "Ready", "True", None).is_some();
            for last in (0..pods.len()).rev() {
                let has_reached =
                    |held: &Value| is_ready(held) || all_run(space, &pods[last..], "sorcha-peer:2");
                let held = space.await_held("sorchapeernetworks", "a", has_reached);
                if is_ready(&held.with_context(|| operator.log_tail())?) {
                    break;
                }
            }
            // `Ready`, which `kubectl wait` uses, must mean that the rollout is complete.
            anyhow::ensure!(
                all_run(space, &pods, "sorcha-peer:2"),
                "ready before all pods run the new image"
            );
            space.await_ready("a").with_context(|| operator.log_tail())
        })?;
        let took = began.elapsed();
        let order = deleted(space, since);
        let deleted_pods: Vec<&str> = order.iter().map(|(_, pod)| pod.as_str()).collect();
        anyhow::ensure!(deleted_pods == ["a-peers-2", "a-peers-1", "a-peers-0"], "deleted: {deleted_pods:?}");
        for (when, pod) in &order {
            // These samples cover the status on which the operator based its decision, and none is later than
            // the deletion.
            let samples = used.before(*when)?;
            let whole = samples.iter().any(|of| of.iter().all(|status| is_whole(status.as_ref(), 2)));
            anyhow::ensure!(whole, "{pod} was deleted while its peers were not whole: {samples:?}");
        }
        let ids = used.ids(None);
        for pod in &pods {
            await_all_held(space, pod, &ids)?;
        }
        let handed_over =
            operator.log().matches("it has handed over the transactions that only it held").count();
        figure(&format!(
            "3 peers replaced in {:.1} s in use: {} acknowledged, 0 lost, longest gap {:.2} s, {handed_over} drained \
             first",
            took.as_secs_f32(),
            ids.len(),
            used.longest_gap().as_secs_f32()
        ))?;
        Ok(())
    })
}

#[test]
fn peers_at_rest_cost_no_write() -> anyhow::Result<()> {
    on_newest_server("peers_at_rest_cost_no_write", |space| {
        let operator = space.operator()?;
        network(space, 3, &json!({}))?;
        space.await_rest()?;
        let since = Timestamp::now();
        space.stays_quiet(idle()).with_context(|| operator.log_tail())?;
        let asked = space.world.audit.since(&space.user(), since);
        let reads = asked.iter().filter(|request| request.resource != "leases").count();
        figure(&format!("3 real peers at rest for {:?}: 0 writes, {reads} reads", idle()))?;
        Ok(())
    })
}

#[test]
fn peers_that_do_not_answer_stop_a_rollout() -> anyhow::Result<()> {
    on_newest_server("peers_that_do_not_answer_stop_a_rollout", |space| {
        let operator = space.operator()?;
        // Kubernetes sees these pods as Ready, whatever happens to their peers.
        network(
            space,
            3,
            &json!({ "podTemplate": { "metadata": { "annotations": { ALWAYS_READY: "yes" } } } }),
        )?;
        let frozen = Frozen::new(space, "a-peers-0")?;
        let since = Timestamp::now();
        space.change("a", &json!({ "image": "sorcha-peer:2" }))?;
        let message = await_degraded_message(
            space,
            &["The rollout has stopped after 0 of 3", "a-peers-0 does not answer"],
        )
        .with_context(|| operator.log_tail())?;
        figure(&format!("a frozen peer: {message}"))?;
        is_bounded(space, "while a rollout stands still")?;
        let gone = deleted(space, since);
        anyhow::ensure!(gone.is_empty(), "replaced nevertheless: {gone:?}");
        drop(frozen);
        await_image(space, &names(3), "sorcha-peer:2").with_context(|| operator.log_tail())?;
        let deleted_pods: Vec<String> = deleted(space, since).into_iter().map(|(_, pod)| pod).collect();
        anyhow::ensure!(deleted_pods.len() == 3, "once it answers the rollout goes on: {deleted_pods:?}");
        Ok(())
    })
}

#[test]
fn peers_that_do_not_start_stop_a_rollout() -> anyhow::Result<()> {
    on_newest_server("peers_that_do_not_start_stop_a_rollout", |space| {
        let operator = space.operator()?;
        network(space, 3, &json!({}))?;
        let since = Timestamp::now();
        let stay = [space.held("pods", "a-peers-0")?, space.held("pods", "a-peers-1")?];
        let used = in_use(space, &names(2), |_| {
            space.change("a", &json!({ "image": "sorcha-peer:broken" }))?;
            // The message quotes the peer's own error.
            let expected = ["The rollout has stopped after 1 of 3", "a-peers-2 does not run", "log level"];
            let message = await_degraded_message(space, &expected).with_context(|| operator.log_tail())?;
            figure(&format!("a peer that does not start: {message}"))?;
            is_bounded(space, "while a peer crashes").map(drop)
        })?;
        for (ordinal, before) in stay.iter().enumerate() {
            let now = space.held("pods", &format!("a-peers-{ordinal}"))?;
            anyhow::ensure!(
                now["metadata"]["uid"] == before["metadata"]["uid"],
                "the others are left as they are"
            );
        }
        figure(&format!(
            "meanwhile {} acknowledged, longest gap {:.2} s",
            used.ids(None).len(),
            used.longest_gap().as_secs_f32()
        ))?;
        space.change("a", &json!({ "image": "sorcha-peer:2" }))?;
        await_image(space, &names(3), "sorcha-peer:2").with_context(|| operator.log_tail())?;
        await_all_held(space, "a-peers-2", &used.ids(None))?;
        let mut deleted_pods: Vec<String> = deleted(space, since).into_iter().map(|(_, pod)| pod).collect();
        deleted_pods.dedup();
        anyhow::ensure!(deleted_pods == ["a-peers-2", "a-peers-1", "a-peers-0"], "{deleted_pods:?}");
        Ok(())
    })
}

#[test]
fn peers_hand_over_before_they_leave() -> anyhow::Result<()> {
    on_newest_server("peers_hand_over_before_they_leave", |space| {
        let operator = space.operator()?;
        network(space, 4, &json!({}))?;
        let pods = names(4);
        let since = Timestamp::now();
        let stay = [space.held("pods", "a-peers-0")?, space.held("pods", "a-peers-1")?];
        let began = Instant::now();
        let used = in_use(space, &pods, |_| {
            space.change("a", &json!({ "replicas": 2 }))?;
            wait::until("two pods", DONE, || {
                let gone = |pod: &str| matches!(space.get("pods", pod), Ok(None));
                (gone("a-peers-2") && gone("a-peers-3")).then_some(())
            })
            .with_context(|| operator.log_tail())?;
            space.await_ready("a")
        })?;
        let took = began.elapsed();
        // The StatefulSet was scaled down only after each leaving peer had reported that it was drained.
        let shrunk = space.writes(since).into_iter().find(|write| {
            write.verb == "patch" && write.resource == "statefulsets" && !write.uri.contains("dryRun")
        });
        let shrunk = shrunk.context("the StatefulSet was changed")?.received;
        let samples = used.before(shrunk)?;
        for leaving in [2, 3] {
            let drained = |of: &Vec<Option<Value>>| {
                of[leaving]
                    .as_ref()
                    .is_some_and(|status| status["state"] == "draining" && status["outbox"] == 0)
            };
            anyhow::ensure!(samples.iter().any(drained), "a-peers-{leaving} was not drained: {samples:?}");
        }
        for (ordinal, before) in stay.iter().enumerate() {
            let now = space.held("pods", &format!("a-peers-{ordinal}"))?;
            anyhow::ensure!(
                now["metadata"]["uid"] == before["metadata"]["uid"],
                "those that stay are not touched"
            );
        }
        let left: Vec<String> = [2, 3].iter().flat_map(|it| used.ids(Some(&pods[*it]))).collect();
        anyhow::ensure!(!left.is_empty(), "those that left had accepted something");
        let all = used.ids(None);
        for pod in &pods[..2] {
            await_all_held(space, pod, &all)?;
        }
        figure(&format!(
            "4 to 2 peers in {:.1} s in use: {} acknowledged, {} of them by those that left, 0 lost, longest gap {:.2} s",
            took.as_secs_f32(),
            all.len(),
            left.len(),
            used.longest_gap().as_secs_f32()
        ))?;
        Ok(())
    })
}

#[test]
fn peers_that_cannot_hand_over_stay() -> anyhow::Result<()> {
    on_newest_server("peers_that_cannot_hand_over_stay", |space| {
        let operator = space.operator()?;
        network(space, 2, &json!({ "shutdown": { "drainDeadline": "10s" } }))?;
        let frozen = Frozen::new(space, "a-peers-0")?;
        let alone = submit(space, "a-peers-1", "nobody else holds this")?;
        space.change("a", &json!({ "replicas": 1 }))?;
        let message = await_degraded_message(space, &["cannot leave yet", "a-peers-1"])
            .with_context(|| operator.log_tail())?;
        figure(&format!("a peer that cannot leave yet: {message}"))?;
        is_bounded(space, "while a peer cannot leave yet")?;
        anyhow::ensure!(
            space.held("statefulsets", "a-peers")?["spec"]["replicas"] == 2,
            "the scale-down is held"
        );
        space.held("pods", "a-peers-1")?;
        drop(frozen);
        wait::until("it has left", DONE, || matches!(space.get("pods", "a-peers-1"), Ok(None)).then_some(()))
            .with_context(|| operator.log_tail())?;
        space.await_ready("a")?;
        await_all_held(space, "a-peers-0", &[alone])?;
        figure("it left once the other took over: 0 lost")?;
        Ok(())
    })
}

#[test]
fn peers_that_leave_before_they_have_a_certificate_get_one_and_hand_over() -> anyhow::Result<()> {
    on_newest_server("peers_that_leave_before_they_have_a_certificate_get_one_and_hand_over", |space| {
        let operator = space.operator()?;
        network(space, 2, &json!({ "tls": { "delivery": "enrol" } }))?;
        space.change("a", &json!({ "replicas": 4 }))?;
        space.await_held("statefulsets", "a-peers", |set| set["spec"]["replicas"] == 4)?;
        // no certificate is issued while the new pods start
        drop(operator);
        let alone = wait::until("a peer without a certificate accepts", SOON, || {
            submit_within(space, "a-peers-3", "before its certificate", "2s").ok()
        })?;
        space.change("a", &json!({ "replicas": 2 }))?;
        let operator = space.operator()?;
        wait::until("they have left", DONE, || {
            let gone = |pod: &str| matches!(space.get("pods", pod), Ok(None));
            (gone("a-peers-2") && gone("a-peers-3")).then_some(())
        })
        .with_context(|| operator.log_tail())?;
        space.await_ready("a")?;
        await_all_held(space, "a-peers-0", &[alone])
    })
}
