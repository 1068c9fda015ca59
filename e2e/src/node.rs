//! Simulates the scheduler, volume binder and kubelet: pods become ready, and terminate when they are
//! deleted.
//!
//! In namespaces whose name starts with [`WITH_PEERS`], every pod runs a real `sorcha-peer` on its own
//! address in 127.0.0.0/8. The files of the pod's ConfigMap and Secret are kept up to date, and a peer that
//! exits is restarted with backoff. The pod itself selects faults: an image name containing `missing` cannot
//! be pulled, one containing `broken` does not start, and a volume of class `never` is never bound. A pod
//! annotated with [`ALWAYS_READY`] is ready whatever its peer reports.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use kube::core::WatchEvent;
use rustix::process::Signal;
use serde_json::{Value, json};

use crate::lab::Host;
use crate::object_cache::ObjectCache;
pub use crate::pod_files::address_of;
use crate::pod_files::{self, text};
use crate::pod_peer::{self, probe_readiness};
use crate::process::Process;
use crate::rest::{Rest, path, runtime};

/// Name prefix of the namespaces in which real peers run.
pub const WITH_PEERS: &str = "peers-";
/// Annotation that makes a pod Ready as soon as its peer runs. Only the peer's own endpoints then show its
/// real state.
pub const ALWAYS_READY: &str = "tests.example/always-ready";
/// Initial and maximum restart backoff; a kubelet's are 10 s and 5 min.
const RESTART: [Duration; 2] = [Duration::from_secs(1), Duration::from_secs(10)];
/// Interval between Events about a missing Secret.
const MISSING_SECRET_EVENT_INTERVAL: Duration = Duration::from_secs(2);
const TICK: Duration = Duration::from_millis(100);
/// Interval between checks of a peer's readiness, files and volumes. A kubelet probes every 5 s and takes a
/// minute to update files; tests need not wait that long.
const LOOK: Duration = Duration::from_millis(500);
/// Unanswered probes in a row after which a ready pod is no longer ready. They take 10 s, about as long as a
/// kubelet waits, so a peer that stalls on a busy machine stays ready.
const UNANSWERED_PROBES_MAX: u32 = 10;
/// Capacity of the queue of pod watch events.
const EVENTS_MAX: usize = 4096;

/// The simulated node. Dropping it kills its peers and leaves the Pod objects unchanged.
pub struct Node {
    stop: Arc<AtomicBool>,
    abandoned: Namespaces,
    thread: Option<std::thread::JoinHandle<()>>,
}

impl Node {
    /// Starts simulating the node for all namespaces of a server. The peers' files go below `directory`. On a
    /// `host`, peers use the names of a cluster, which the host must resolve.
    pub fn start(rest: Rest, directory: PathBuf, host: Option<Host>) -> anyhow::Result<Self> {
        let stop = Arc::new(AtomicBool::new(false));
        let (sender, receiver) = sync_channel(EVENTS_MAX);
        runtime().spawn(follow(rest.clone(), sender, stop.clone()));
        let cache = ObjectCache::start(rest.clone(), &stop);
        let abandoned = Namespaces::default();
        let mut work =
            Work { rest, cache, directory, host, pods: BTreeMap::new(), abandoned: abandoned.clone() };
        let ended = stop.clone();
        let thread = std::thread::spawn(move || work.run(&receiver, &ended));
        Ok(Self { stop, abandoned, thread: Some(thread) })
    }

    /// Kills the peers of a namespace whose test has ended, and ignores its pods from now on.
    pub fn abandon(&self, namespace: &str) {
        self.abandoned.lock().expect("the mutex is never poisoned").insert(namespace.to_owned());
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        if let Some(thread) = self.thread.take() {
            drop(thread.join());
        }
    }
}

type Namespaces = Arc<Mutex<BTreeSet<String>>>;

/// Namespace and name.
type Key = (String, String);

/// The current state of a pod; `None` if it was deleted.
type Change = (Key, Option<Value>);

/// Watches all pods and sends their changes. Each restart of the watch sends every pod again.
async fn follow(rest: Rest, sender: SyncSender<Change>, stop: Arc<AtomicBool>) {
    let pods = path("pods", "", "");
    while !stop.load(Ordering::Relaxed) {
        // Resource version 0: the server's cached state first, then changes.
        let _ended = rest
            .watch(&pods, "0", |event| {
                let change = match event {
                    WatchEvent::Added(pod) | WatchEvent::Modified(pod) => (key(&pod), Some(pod)),
                    WatchEvent::Deleted(pod) => (key(&pod), None),
                    WatchEvent::Bookmark(_) | WatchEvent::Error(_) => return true,
                };
                !stop.load(Ordering::Relaxed) && sender.try_send(change).is_ok()
            })
            .await;
        tokio::time::sleep(TICK).await;
    }
}

fn key(pod: &Value) -> Key {
    (text(&pod["metadata"]["namespace"]), text(&pod["metadata"]["name"]))
}

struct Work {
    rest: Rest,
    cache: ObjectCache,
    directory: PathBuf,
    host: Option<Host>,
    pods: BTreeMap<Key, Pod>,
    abandoned: Namespaces,
}

/// A pod and the state of its process.
struct Pod {
    object: Value,
    process: Option<Process>,
    /// End of the termination grace period.
    deadline: Option<Instant>,
    /// Time of the next check.
    look: Instant,
    /// The status last reported.
    reported: Option<ReportedStatus>,
    unanswered_probes: u32,
    restarts: u32,
    /// The last termination of its process, and when to restart it.
    ended: Option<(Ended, Instant)>,
    /// Start time of the current containers, in the API server's time format.
    running_since: Option<String>,
    /// Whether the current containers have ever been ready. If so, their startup probes do not run again.
    has_begun: bool,
    /// Each condition's value and last transition time, by type.
    conditions: BTreeMap<&'static str, (bool, String)>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum ReportedStatus {
    Unschedulable,
    NoImage,
    Running { ready: bool, restarts: u32 },
    Waiting { restarts: u32 },
}

/// A process's termination: exit code, last log line and times.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Ended {
    code: i32,
    last_log_line: String,
    began: Option<String>,
    at: String,
}

/// The state of a pod's process.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Runs {
    Ready,
    NotReady,
    /// The process exited and is waiting to be restarted.
    Not,
}

impl Work {
    fn run(&mut self, changes: &Receiver<Change>, stop: &AtomicBool) {
        while !stop.load(Ordering::Relaxed) {
            match changes.recv_timeout(TICK) {
                Ok(change) => {
                    self.take(change);
                    while let Ok(change) = changes.try_recv() {
                        self.take(change);
                    }
                }
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => return,
            }
            let abandoned = self.abandoned.lock().expect("the mutex is never poisoned").clone();
            self.pods.retain(|(namespace, _), _| !abandoned.contains(namespace));
            self.step_pods();
        }
    }

    /// Takes a step for each pod that starts or ends, then checks the others for a limited time, the most
    /// overdue first. On a busy machine checking all takes many seconds, and the replacement of a pod would
    /// wait for that five times.
    fn step_pods(&mut self) {
        let mut pods: Vec<_> =
            self.pods.iter().map(|(key, pod)| (pod.is_settled(), pod.look, key.clone())).collect();
        pods.sort_unstable();
        let began = Instant::now();
        let mut checks_end = None;
        for (is_settled, _, key) in pods {
            let now = Instant::now();
            if is_settled && now > *checks_end.get_or_insert(now + LOOK.max(now - began)) {
                return;
            }
            // A failed step is retried at the next tick: a pod can be deleted during a step.
            drop(self.step(&key));
        }
    }

    fn take(&mut self, (key, object): Change) {
        let Some(object) = object else {
            self.pods.remove(&key);
            return;
        };
        match self.pods.get_mut(&key) {
            Some(pod) if pod.object["metadata"]["uid"] == object["metadata"]["uid"] => pod.object = object,
            _ => {
                let pod = Pod {
                    object,
                    process: None,
                    deadline: None,
                    look: Instant::now(),
                    reported: None,
                    unanswered_probes: 0,
                    restarts: 0,
                    ended: None,
                    running_since: None,
                    has_begun: false,
                    conditions: BTreeMap::new(),
                };
                self.pods.insert(key, pod);
            }
        }
    }

    /// Takes the next step for a pod: terminate, run or schedule it.
    fn step(&mut self, key: &Key) -> anyhow::Result<()> {
        let Some(mut pod) = self.pods.remove(key) else { return Ok(()) };
        let outcome = if pod.object["metadata"]["deletionTimestamp"].is_string() {
            self.end(key, &mut pod)
        } else if pod.object["spec"]["nodeName"].is_string() {
            self.keep(key, &mut pod)
        } else {
            self.schedule(key, &mut pod)
        };
        self.pods.insert(key.clone(), pod);
        outcome
    }

    /// Binds its volumes, then the pod.
    fn schedule(&self, (namespace, name): &Key, pod: &mut Pod) -> anyhow::Result<()> {
        if pod.look > Instant::now() {
            return Ok(());
        }
        pod.look = Instant::now() + LOOK;
        for claim in claims(&pod.object) {
            if !self.bind_volume(namespace, &claim)? {
                if pod.reported != Some(ReportedStatus::Unschedulable) {
                    let condition = json!({
                        "type": "PodScheduled", "status": "False", "reason": "Unschedulable",
                        "message": "0/1 nodes are available: pod has unbound immediate PersistentVolumeClaims.",
                    });
                    self.report_status(namespace, name, &json!({ "conditions": [condition] }))?;
                    pod.reported = Some(ReportedStatus::Unschedulable);
                }
                return Ok(());
            }
        }
        let target = json!({
            "apiVersion": "v1", "kind": "Binding", "metadata": { "name": name },
            "target": { "apiVersion": "v1", "kind": "Node", "name": "node" },
        });
        self.rest.create(&path("pods", namespace, &format!("{name}/binding")), &target)?.ok()?;
        pod.look = Instant::now();
        Ok(())
    }

    /// Binds a claim if its storage class allows it. Returns whether it is bound.
    fn bind_volume(&self, namespace: &str, claim: &str) -> anyhow::Result<bool> {
        let at = path("persistentvolumeclaims", namespace, claim);
        let Some(held) = self.cache.get("persistentvolumeclaims", namespace, claim)? else {
            return Ok(false);
        };
        let wanted = &held["spec"]["resources"]["requests"]["storage"];
        if held["spec"]["storageClassName"] == "never" {
            return Ok(false);
        }
        if held["status"]["phase"] != "Bound" {
            // With the UID, the request fails if the cache still has an earlier claim of this name.
            let uid = text(&held["metadata"]["uid"]);
            let volume =
                json!({ "metadata": { "uid": uid }, "spec": { "volumeName": format!("volume-{uid}") } });
            self.rest.merge(&at, &volume)?.ok()?;
        }
        if held["status"]["phase"] != "Bound" || held["status"]["capacity"]["storage"] != *wanted {
            let status = json!({ "status": {
                "phase": "Bound", "accessModes": held["spec"]["accessModes"], "capacity": { "storage": wanted },
            }});
            self.rest.merge(&format!("{at}/status"), &status)?.ok()?;
        }
        Ok(true)
    }

    /// Starts the pod's process if needed and reports the pod's status.
    fn keep(&mut self, key: &Key, pod: &mut Pod) -> anyhow::Result<()> {
        let (namespace, name) = key;
        if pod.look > Instant::now() {
            return Ok(());
        }
        pod.look = Instant::now() + LOOK;
        for claim in claims(&pod.object) {
            self.bind_volume(namespace, &claim)?;
        }
        let containers = pod.object["spec"]["containers"].as_array().cloned().unwrap_or_default();
        if containers.iter().any(|container| text(&container["image"]).contains("missing")) {
            if pod.reported != Some(ReportedStatus::NoImage) {
                let waiting = json!({ "waiting": {
                    "reason": "ErrImageNeverPull",
                    "message": "Container image is not present with pull policy of Never",
                }});
                let status = pod.status(false, &waiting, &Value::Null);
                self.report_status(namespace, name, &status)?;
                pod.reported = Some(ReportedStatus::NoImage);
            }
            return Ok(());
        }
        if pod.reported.is_none()
            && let Some(secret) = self.missing_secret(namespace, &pod.object)?
        {
            return self.report_missing_secret(key, pod, &secret);
        }
        let runs = if namespace.starts_with(WITH_PEERS) { self.keep_peer(key, pod)? } else { Runs::Ready };
        let always = pod.object["metadata"]["annotations"][ALWAYS_READY].is_string();
        let ready = runs == Runs::Ready || always && runs == Runs::NotReady;
        let restarts = pod.restarts;
        let reported = if runs == Runs::Not {
            ReportedStatus::Waiting { restarts }
        } else {
            ReportedStatus::Running { ready, restarts }
        };
        if pod.reported.as_ref() != Some(&reported) {
            let state = if runs == Runs::Not {
                pod.has_begun = false;
                json!({ "waiting": {
                    "reason": "CrashLoopBackOff", "message": "back-off restarting failed container",
                }})
            } else {
                pod.has_begun |= ready;
                json!({ "running": { "startedAt": pod.running_since.get_or_insert_with(now) } })
            };
            let last = pod.ended.as_ref().map_or(Value::Null, |(ended, _)| {
                json!({ "terminated": {
                    "reason": "Error", "exitCode": ended.code, "message": ended.last_log_line,
                    "startedAt": ended.began, "finishedAt": ended.at,
                }})
            });
            let status = pod.status(ready, &state, &last);
            self.report_status(namespace, name, &status)?;
            pod.reported = Some(reported);
        }
        Ok(())
    }

    /// The first Secret that the pod mounts and that does not exist.
    fn missing_secret(&self, namespace: &str, pod: &Value) -> anyhow::Result<Option<String>> {
        for volume in pod["spec"]["volumes"].as_array().into_iter().flatten() {
            if let Some(secret) = volume["secret"]["secretName"].as_str()
                && self.rest.get(&path("secrets", namespace, secret))?.is_none()
            {
                return Ok(Some(secret.to_owned()));
            }
        }
        Ok(None)
    }

    /// Reports a missing Secret as a kubelet does: with an Event, and nothing in the pod's status.
    fn report_missing_secret(
        &self,
        (namespace, name): &Key,
        pod: &mut Pod,
        secret: &str,
    ) -> anyhow::Result<()> {
        pod.look = Instant::now() + MISSING_SECRET_EVENT_INTERVAL;
        let now = jiff::Timestamp::now();
        let event = json!({
            "apiVersion": "v1", "kind": "Event",
            "metadata": { "name": format!("{name}.{}", now.as_millisecond()), "namespace": namespace },
            "involvedObject": {
                "apiVersion": "v1", "kind": "Pod", "namespace": namespace, "name": name,
                "uid": pod.object["metadata"]["uid"],
            },
            "reason": "FailedMount", "type": "Warning", "source": { "component": "kubelet" },
            "message": format!("MountVolume.SetUp failed for volume \"{secret}\" : secret \"{secret}\" not found"),
            "firstTimestamp": format!("{now:.0}"), "lastTimestamp": format!("{now:.0}"), "count": 1,
        });
        self.rest.create(&path("events", namespace, ""), &event)?.ok().map(drop)
    }

    fn report_status(&self, namespace: &str, name: &str, status: &Value) -> anyhow::Result<()> {
        let at = path("pods", namespace, &format!("{name}/status"));
        self.rest.merge(&at, &json!({ "status": status }))?.ok().map(drop)
    }

    /// Returns the state of the pod's peer, and starts the peer if it is not running.
    fn keep_peer(&self, key: &Key, pod: &mut Pod) -> anyhow::Result<Runs> {
        let (namespace, name) = key;
        let address = address_of(namespace, name);
        let at = self.directory.join(namespace).join(name);
        if let Some(process) = &pod.process {
            let Some(status) = process.exit_status() else {
                let get_cached = |resource, name: &str| self.cache.get(resource, namespace, name);
                pod_files::write(&self.rest, get_cached, &at, &pod.object)?;
                return Ok(pod.record_probe(probe_readiness(address)));
            };
            let log_text = process.log();
            pod.process = None;
            let [first, longest] = RESTART;
            let wait = first.saturating_mul(1 << pod.restarts.min(10)).min(longest);
            pod.restarts += 1;
            let last_log_line = log_text.lines().next_back().unwrap_or_default().to_owned();
            let code = status.code().unwrap_or(137);
            let ended = Ended { code, last_log_line, began: pod.running_since.take(), at: now() };
            pod.ended = Some((ended, Instant::now() + wait));
        }
        if pod.ended.as_ref().is_some_and(|(_, again)| *again > Instant::now()) {
            return Ok(Runs::Not);
        }
        let get_current = |resource, name: &str| self.rest.get(&path(resource, namespace, name));
        pod_files::write(&self.rest, get_current, &at, &pod.object)?;
        let process = pod_peer::spawn(&at, &pod.object, self.host.as_ref())?;
        pod.process = Some(process);
        Ok(Runs::NotReady)
    }

    /// Stops the pod's process, then deletes the pod.
    fn end(&self, (namespace, name): &Key, pod: &mut Pod) -> anyhow::Result<()> {
        if let Some(process) = &pod.process
            && process.exit_status().is_none()
        {
            let grace = pod.object["metadata"]["deletionGracePeriodSeconds"].as_u64().unwrap_or(30);
            match pod.deadline {
                None => {
                    process.signal(Signal::TERM);
                    pod.deadline = Some(Instant::now() + Duration::from_secs(grace));
                }
                Some(deadline) if deadline < Instant::now() => process.signal(Signal::KILL),
                Some(_) => {}
            }
            return Ok(());
        }
        let options = json!({
            "gracePeriodSeconds": 0, "preconditions": { "uid": pod.object["metadata"]["uid"] },
        });
        self.rest.delete(&path("pods", namespace, name), &options)?.ok().map(drop)
    }
}

/// Names of the claims that a pod mounts.
fn claims(pod: &Value) -> Vec<String> {
    let volumes = pod["spec"]["volumes"].as_array().into_iter().flatten();
    volumes
        .filter_map(|volume| volume["persistentVolumeClaim"]["claimName"].as_str().map(str::to_owned))
        .collect()
}

/// The current time to the second, in the API server's time format.
fn now() -> String {
    format!("{:.0}", jiff::Timestamp::now())
}

impl Pod {
    /// Counts the result of a readiness probe, and returns the state of the running peer.
    fn record_probe(&mut self, answer: Option<bool>) -> Runs {
        self.unanswered_probes = if answer.is_some() { 0 } else { self.unanswered_probes + 1 };
        let was_ready = matches!(self.reported, Some(ReportedStatus::Running { ready: true, .. }));
        let is_ready = answer.unwrap_or(was_ready && self.unanswered_probes < UNANSWERED_PROBES_MAX);
        if is_ready { Runs::Ready } else { Runs::NotReady }
    }

    /// Whether it is neither starting nor ending.
    fn is_settled(&self) -> bool {
        matches!(
            self.reported,
            Some(
                ReportedStatus::Running { ready: true, .. }
                    | ReportedStatus::NoImage
                    | ReportedStatus::Unschedulable
            )
        ) && !self.object["metadata"]["deletionTimestamp"].is_string()
    }

    /// Builds a pod status in which all containers have this state and this last state.
    fn status(&mut self, ready: bool, state: &Value, last: &Value) -> Value {
        let runs = state["running"].is_object();
        let conditions =
            [("PodScheduled", true), ("Initialized", runs), ("ContainersReady", ready), ("Ready", ready)];
        let conditions = conditions.map(|(type_, holds)| self.condition(type_, holds));
        let pod = &self.object;
        let containers = |of: &str| -> Vec<Value> {
            let all = pod["spec"][of].as_array().into_iter().flatten();
            all.map(|container| {
                json!({
                    "name": container["name"], "image": container["image"], "imageID": "", "ready": ready,
                    "started": self.has_begun, "restartCount": self.restarts, "state": state, "lastState": last,
                })
            })
            .collect()
        };
        let (namespace, name) = key(pod);
        let address = address_of(&namespace, &name).to_string();
        json!({
            "phase": if runs || self.restarts > 0 { "Running" } else { "Pending" },
            "podIP": address, "podIPs": [{ "ip": address }], "hostIP": "127.0.0.1",
            "startTime": conditions[0]["lastTransitionTime"],
            "containerStatuses": containers("containers"),
            "initContainerStatuses": containers("initContainers"),
            "conditions": conditions,
        })
    }

    /// Builds a condition. Its transition time changes only when its value does.
    fn condition(&mut self, type_: &'static str, holds: bool) -> Value {
        let last = self.conditions.entry(type_).or_insert_with(|| (holds, now()));
        if last.0 != holds {
            *last = (holds, now());
        }
        json!({ "type": type_, "status": if holds { "True" } else { "False" }, "lastTransitionTime": last.1 })
    }
}
