//! The smoke test of an installed operator: creates a network, sends a transaction through it, and deletes
//! it.
//!
//! It uses only the manifest, the `Ready` condition and the peers' REST API. It deletes only networks that
//! smoke tests created.

use std::cell::{OnceCell, RefCell};
use std::time::Duration;

use k8s_openapi::api::core::v1::Pod;
use kube::api::{Api, DeleteParams, PostParams, Preconditions};
use kube::{Client, ResourceExt as _};
use rand::RngExt as _;
use serde_json::json;
use sorcha_cli::Failure;
use sorcha_crds::SorchaPeerNetwork;
use sorcha_operator_controller::wait_for_signal;
use sorcha_operator_kube::peers_of;
use sorcha_operator_plan::names;
use sorcha_operator_services::error_chain;

use super::{SmokeArgs, peer};

/// Marks networks of smoke tests.
const LABEL: &str = "sorcha.org/smoke-test";
/// Annotation with [`SmokeTest::run_id`].
const ANNOTATION_RUN: &str = "sorcha.org/smoke-test-run";
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Timeout of the removal after a failure, when the deadline may have passed already.
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(30);
/// Size of the transaction: more than a frame of 16 KiB, so that it is sent in parts.
const BODY_BYTES: usize = 20_000;
/// What the test waits for while the API server does not answer.
const NO_ANSWER: &str = "an answer of the API server";

/// Runs the test and reports each step.
pub(super) async fn run(client: Client, options: &SmokeArgs, report: &dyn Fn(&str)) -> Result<(), Failure> {
    let smoke = SmokeTest {
        networks: Api::namespaced(client.clone(), &options.namespace),
        pods: Api::namespaced(client, &options.namespace),
        options,
        report,
        run_id: OnceCell::new(),
        seen: RefCell::new((NO_ANSWER.to_owned(), String::new())),
    };
    let outcome = tokio::select! {
        biased;
        () = wait_for_signal() => Err(Failure::Interrupted("stopped by a signal".to_owned())),
        outcome = tokio::time::timeout(options.deadline, smoke.steps()) => {
            outcome.unwrap_or_else(|_| Err(smoke.late()))
        }
    };
    match &outcome {
        Ok(()) => report(&format!("ok: {} peers, a transaction at all of them, nothing left", options.peers)),
        Err(_) if smoke.run_id.get().is_none() => {}
        Err(_) if options.keep_failed => report("the network is left as it is (--keep-failed)"),
        Err(_) => {
            report("removing what was made");
            let removed = tokio::time::timeout(REMOVAL_TIMEOUT, smoke.remove_own()).await;
            if !matches!(removed, Ok(Ok(()))) {
                report(&format!("not removed: kubectl delete -n {} spn/{}", options.namespace, options.name));
            }
        }
    }
    outcome
}

struct SmokeTest<'a> {
    networks: Api<SorchaPeerNetwork>,
    pods: Api<Pod>,
    options: &'a SmokeArgs,
    report: &'a dyn Fn(&str),
    /// Set just before the network is created. It identifies the network even if the response to that request
    /// is lost.
    run_id: OnceCell<String>,
    /// What the test waits for, and the last observed state, for the message at the deadline.
    seen: RefCell<(String, String)>,
}

impl SmokeTest<'_> {
    async fn steps(&self) -> Result<(), Failure> {
        let name = &self.options.name;
        let found = self.get_network().await?;
        if let Some(found) = &found {
            if !found.labels().contains_key(LABEL) {
                return Err(Failure::Refused(format!(
                    "{} has a network {name} that no smoke test made: choose another name with --name",
                    self.options.namespace
                )));
            }
            (self.report)("removing the network of an earlier try");
        }
        // Its pods may still be terminating.
        self.remove(found.and_then(|found| found.metadata.uid)).await?;
        let manifest =
            self.manifest(self.run_id.get_or_init(|| hex::encode(rand::rng().random::<[u8; 8]>())));
        let made = self.networks.create(&PostParams::default(), &manifest).await;
        let uid = made.map_err(|error| self.api("creating a network", &error))?.metadata.uid;
        (self.report)(&format!("{}/{name} is made, {} peers", self.options.namespace, self.options.peers));
        self.wait_ready().await?;
        (self.report)("Ready");
        self.test_transaction().await?;
        self.remove(uid).await?;
        (self.report)("removed");
        Ok(())
    }

    /// A small network whose volumes and Secrets are deleted with it.
    fn manifest(&self, run_id: &str) -> SorchaPeerNetwork {
        let options = self.options;
        let mut manifest = json!({
            "apiVersion": sorcha_crds::API_VERSION,
            "kind": sorcha_crds::KIND,
            "metadata": {
                "name": options.name,
                "namespace": options.namespace,
                "labels": {LABEL: "true"},
                "annotations": {ANNOTATION_RUN: run_id},
            },
            "spec": {
                "replicas": options.peers,
                "storage": {"size": options.storage_size, "retain": {"onDelete": false, "onScaleDown": false}},
                "tls": {"retainAuthority": false},
            },
        });
        if let Some(class) = &options.storage_class {
            manifest["spec"]["storage"]["className"] = json!(class);
        }
        if let Some(image) = &options.image {
            manifest["spec"]["image"] = json!(image);
        }
        serde_json::from_value(manifest).expect("our own manifest has the form of its kind")
    }

    fn set_waiting_for(&self, what: &str, seen: &str) {
        *self.seen.borrow_mut() = (what.to_owned(), seen.to_owned());
    }

    fn late(&self) -> Failure {
        let (what, seen) = self.seen.take();
        let seen = if seen.is_empty() { seen } else { format!(". {seen}") };
        Failure::TimedOut(format!("not within {} s: {what}{seen}", self.options.deadline.as_secs()))
    }

    fn api(&self, what: &str, error: &kube::Error) -> Failure {
        let namespace = &self.options.namespace;
        Failure::Failed(format!("{what} in the namespace {namespace} fails: {}", error_chain(error)))
    }

    async fn wait_ready(&self) -> Result<(), Failure> {
        let mut last_reported = String::new();
        loop {
            let network = match self.networks.get(&self.options.name).await {
                Ok(network) => network,
                Err(error @ kube::Error::Api(_)) => return Err(self.api("getting the network", &error)),
                Err(error) => {
                    self.set_waiting_for(NO_ANSWER, &error_chain(&error));
                    tokio::time::sleep(POLL_INTERVAL).await;
                    continue;
                }
            };
            let ready = network.status.as_ref().and_then(|status| status.condition("Ready"));
            let seen = ready.map_or_else(
                || "It has no condition Ready: no operator looks after this namespace.".to_owned(),
                |ready| format!("{}: {}", ready.reason, ready.message),
            );
            if ready.is_some_and(|ready| {
                ready.status == "True" && ready.observed_generation >= network.metadata.generation
            }) {
                return Ok(());
            }
            if ready.is_some() && last_reported != seen {
                (self.report)(&seen);
                last_reported.clone_from(&seen);
            }
            self.set_waiting_for("a network that is ready", &seen);
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Submits a transaction at the first peer and reads it at all others.
    async fn test_transaction(&self) -> Result<(), Failure> {
        let mut body = vec![0; BODY_BYTES];
        rand::rng().fill(body.as_mut_slice());
        let key = hex::encode(&body[..16]);
        let peer = |ordinal| names::peer(&self.options.name, names::POOL, ordinal);
        let first = peer(0);
        let began = tokio::time::Instant::now();
        let id = self.until_reached(&first, || peer::submit(&self.pods, &first, &key, &body)).await?;
        (self.report)(&format!("a transaction of {BODY_BYTES} bytes is durable at {first}: {id}"));
        for ordinal in 1..self.options.peers {
            let other = peer(ordinal);
            let found = loop {
                let asked = || peer::body(&self.pods, &other, &id);
                if let Some(found) = self.until_reached(&other, asked).await? {
                    break found;
                }
                self.set_waiting_for(&format!("the transaction {id} at the peer {other}"), "");
                tokio::time::sleep(POLL_INTERVAL).await;
            };
            if found != body {
                let problem =
                    format!("returns a different body ({} bytes) for the transaction {id}", found.len());
                return Err(Failure::Failed(format!("the peer {other} {problem}")));
            }
        }
        (self.report)(&format!("read at all of them after {:.1} s", began.elapsed().as_secs_f64()));
        Ok(())
    }

    /// Retries a call until the peer responds.
    async fn until_reached<T, F: Future<Output = Result<T, Failure>>>(
        &self,
        peer: &str,
        ask: impl Fn() -> F,
    ) -> Result<T, Failure> {
        self.set_waiting_for(&format!("an answer of the peer {peer}"), "");
        loop {
            match ask().await {
                Err(error @ Failure::Unreachable(_)) => {
                    self.set_waiting_for(&format!("an answer of the peer {peer}"), &error.to_string());
                    tokio::time::sleep(POLL_INTERVAL).await;
                }
                answer => return answer,
            }
        }
    }

    async fn get_network(&self) -> Result<Option<SorchaPeerNetwork>, Failure> {
        self.networks.get_opt(&self.options.name).await.map_err(|error| self.api("getting a network", &error))
    }

    /// Deletes the network only if this run created it.
    async fn remove_own(&self) -> Result<(), Failure> {
        let Some(found) = self.get_network().await? else { return Ok(()) };
        let run_id = found.annotations().get(ANNOTATION_RUN);
        if run_id.is_some() && run_id == self.run_id.get() {
            self.remove(found.metadata.uid).await?;
        }
        Ok(())
    }

    /// Deletes the network with this UID, if one is given. Then waits until no network or pod of that name is
    /// left.
    async fn remove(&self, uid: Option<String>) -> Result<(), Failure> {
        let name = &self.options.name;
        if uid.is_some() {
            let preconditions = Some(Preconditions { uid, resource_version: None });
            match self.networks.delete(name, &DeleteParams { preconditions, ..DeleteParams::default() }).await
            {
                Ok(_) => {}
                Err(kube::Error::Api(status)) if status.is_not_found() => {}
                Err(error) => return Err(self.api("deleting the network", &error)),
            }
        }
        loop {
            let left = self.get_network().await?;
            let pods = self.pods.list(&peers_of(name)).await;
            let pods = pods.map_err(|error| self.api("listing pods", &error))?.items.len();
            if left.is_none() && pods == 0 {
                return Ok(());
            }
            self.set_waiting_for("the deletion of the network", &format!("{pods} pods are left"));
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}
