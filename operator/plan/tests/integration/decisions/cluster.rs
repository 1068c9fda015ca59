//! A minimal fake cluster. It answers the requests of the real executor, imitates Kubernetes' controllers and
//! records a transcript. One tick is ten seconds.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::fmt::Write as _;

use futures::executor::block_on;
use serde_json::Value;
use sha2::{Digest, Sha256};
use sorcha_crds::{Delivery, SorchaPeerNetwork, SorchaPeerNetworkStatus};
use sorcha_operator_plan::check::check_network;
use sorcha_operator_plan::kubernetes::name_of;
use sorcha_operator_plan::observed::{
    FailureReason, ObjectName, ObservedCertificate, ObservedClaim, ObservedDrain, ObservedNetwork,
    ObservedPeer, ObservedPod, ObservedPool, PeerState, RefusedObject, RenderedPool, RootChange, RootSecret,
    SigningRoot,
};
use sorcha_operator_plan::problems::PeerProblems;
use sorcha_operator_plan::reconcile::{self, ApplyReply, Comparison, Memory, StepReply};
use sorcha_operator_plan::status::{events, status};
use sorcha_operator_plan::step::{RotationStep, Step};
use sorcha_operator_plan::{NetworkPlan, Validated, denied, hold, plan, validate};

use super::DAY_MS;

const TICK_MS: i64 = 10_000;

/// The faults to inject.
#[derive(Default)]
pub(crate) struct Faults {
    /// Images with which no peer starts.
    pub(crate) images: BTreeSet<&'static str>,
    /// Peers without any link.
    pub(crate) apart: BTreeSet<&'static str>,
    /// Peers that cannot hand over what they hold.
    pub(crate) clinging: BTreeSet<&'static str>,
    /// Peers that hold the only copy of some transactions.
    pub(crate) holding: BTreeSet<&'static str>,
    /// Peers that do not answer the operator.
    pub(crate) silent: BTreeSet<&'static str>,
    /// The StorageClass does not allow volume expansion.
    pub(crate) fixed_volumes: bool,
    /// Images whose tag names no version, each with the version that its peers report.
    pub(crate) versions: BTreeMap<&'static str, &'static str>,
}

pub(crate) struct Cluster {
    pub(crate) manifest: SorchaPeerNetwork,
    pub(crate) observed: ObservedNetwork,
    pub(crate) faults: Faults,
    /// Pods that a rollout has replaced.
    pub(crate) replaced: Vec<String>,
    pub(crate) status: Option<SorchaPeerNetworkStatus>,
    history: String,
    pods_made: u32,
    start_ms: i64,
}

impl Cluster {
    /// A network that has started and settled. Its startup is not in the transcript.
    pub(crate) fn at_rest(manifest: SorchaPeerNetwork) -> Self {
        let mut cluster = Self::empty(manifest);
        cluster.run(12);
        cluster.history.clear();
        cluster.start_ms = cluster.observed.now_unix_ms;
        cluster
    }

    pub(crate) fn empty(mut manifest: SorchaPeerNetwork) -> Self {
        manifest.metadata.uid = Some("0d6f4a3c-0000-4000-8000-000000000001".to_owned());
        let network = validate(&manifest).expect("the manifest is right");
        let mut observed = ObservedNetwork::empty(&network);
        observed.now_unix_ms = 1000 * DAY_MS;
        "sorcha-peer:1".clone_into(&mut observed.image_default);
        let start_ms = observed.now_unix_ms;
        Self {
            manifest,
            observed,
            faults: Faults::default(),
            replaced: Vec::new(),
            status: None,
            history: String::new(),
            pods_made: 0,
            start_ms,
        }
    }

    /// Adds a line to the transcript.
    pub(crate) fn record(&mut self, line: &str) {
        let seconds = (self.observed.now_unix_ms - self.start_ms) / 1000;
        writeln!(self.history, "{seconds:>5} s  {line}").expect("writing to a String cannot fail");
    }

    /// The recorded history, followed by the current conditions.
    pub(crate) fn transcript(&mut self) -> String {
        let conditions = self.status.iter().flat_map(|status| &status.conditions);
        let now: Vec<String> = conditions
            .map(|it| format!("{}={} {}: {}", it.type_, it.status, it.reason, it.message))
            .collect();
        format!("{}\n{}\n", self.history.trim_end(), now.join("\n"))
    }

    pub(crate) fn condition(&self, type_: &str) -> (String, String) {
        let status = self.status.as_ref().expect("it was planned at least once");
        let it = status.conditions.iter().find(|it| it.type_ == type_).expect("the condition is always set");
        (it.status.clone(), it.reason.clone())
    }

    pub(crate) fn run(&mut self, ticks: u32) {
        for _ in 0..ticks {
            self.tick();
        }
    }

    pub(crate) fn network(&self) -> Validated {
        validate(&self.manifest).expect("the manifest is right")
    }

    /// The planned replicas of the default pool's StatefulSet.
    pub(crate) fn replicas(&self) -> u32 {
        let replicas = self.plan().objects.pools[0].stateful_set["spec"]["replicas"].take();
        serde_json::from_value(replicas).expect("it has a size")
    }

    /// The manifest with the refusals that depend on the cluster, as the controller plans it.
    fn review(&self) -> Validated {
        hold::review(self.network(), &self.observed).expect("the network can be created")
    }

    /// Plans once and checks the plan, without executing it or advancing time.
    pub(crate) fn plan(&self) -> NetworkPlan {
        let network = self.review();
        let plan = plan(&network, &self.observed).expect("a cluster can hold it");
        assert_eq!(check_network(&plan, &network), []);
        plan
    }

    pub(crate) fn tick(&mut self) {
        let plan = self.plan();
        let network = self.review();
        let after = status(&network, &plan, &self.observed, self.status.as_ref());
        for note in events(self.status.as_ref(), &after) {
            let mark = if note.is_warning { "!" } else { "-" };
            self.record(&format!("{mark} {}: {}", note.reason, note.note));
        }
        self.status = Some(after);
        self.certify(&plan);
        crate::decisions::applications::write_secrets(&plan, &mut self.observed);
        self.execute(&plan);
        self.observed.now_unix_ms += TICK_MS;
        self.control();
        self.answer();
    }

    /// Tests set drains in `observed`, so the executor's memory begins with those.
    fn execute(&mut self, plan: &NetworkPlan) {
        let mut memory = Memory::default();
        let mut observed = self.observed.clone();
        let pods = observed.pools.values().flat_map(|pool| pool.pods.values());
        memory.drains = pods.filter_map(|pod| Some((pod.uid.clone(), pod.drain.clone()?))).collect();
        let Ok(()) = block_on(reconcile::execute(self, &mut memory, plan, &mut observed));
        for pod in self.observed.pools.values_mut().flat_map(|pool| pool.pods.values_mut()) {
            pod.drain = memory.drains.remove(&pod.uid);
        }
    }

    fn certify(&mut self, plan: &NetworkPlan) {
        if plan.authority.create {
            self.observed.authority.root = RootSecret::Usable(Box::new(SigningRoot {
                bundle: "1".to_owned(),
                root: "1".to_owned(),
                not_before_unix_ms: self.observed.now_unix_ms,
                not_after_unix_ms: self.observed.now_unix_ms + 3650 * DAY_MS,
                is_own: true,
                ..SigningRoot::default()
            }));
        }
        if let Some(step) = &plan.authority.rotation {
            return self.rotate(step);
        }
        let now = self.observed.now_unix_ms;
        for issued in plan.certificates.iter().flat_map(|pool| &pool.issue) {
            let certificate = ObservedCertificate {
                not_before_unix_ms: now,
                not_after_unix_ms: now + 30 * DAY_MS,
                is_usable: true,
            };
            self.observed.authority.certificates.insert(issued.clone(), certificate);
        }
        let named: BTreeSet<&String> =
            plan.certificates.iter().flat_map(|pool| pool.peers.iter().map(|(name, _)| name)).collect();
        if !plan.certificates.is_empty() {
            self.observed.authority.certificates.retain(|name, _| named.contains(name));
        }
    }

    /// Executes a rotation step. Roots are plain numbers here.
    fn rotate(&mut self, step: &RotationStep) {
        self.record(&format!("  root: {step:?}"));
        let RootSecret::Usable(authority) = &mut self.observed.authority.root else {
            panic!("a root that is not there")
        };
        let next = authority.root.parse::<u32>().expect("a number") + 1;
        match step {
            RotationStep::Announce { request, stale_skips } => {
                authority.stale_skips.clone_from(stale_skips);
                authority.change = RootChange::NextTrusted;
                authority.answered_request.clone_from(request);
                authority.bundle = format!("{} {next}", authority.root);
                authority.next_root = next.to_string();
            }
            RotationStep::Switch => {
                let before = std::mem::replace(&mut authority.root, next.to_string());
                authority.bundle = format!("{next} {before}");
                authority.change = RootChange::PreviousTrusted { root: before };
                authority.not_before_unix_ms = self.observed.now_unix_ms;
                authority.not_after_unix_ms = self.observed.now_unix_ms + 3650 * DAY_MS;
                self.observed.authority.certificates.values_mut().for_each(|it| it.is_usable = false);
            }
            RotationStep::Retire => {
                authority.bundle.clone_from(&authority.root);
                authority.change = RootChange::None;
            }
        }
    }

    pub(crate) fn apply_all(&mut self, plan: &NetworkPlan) {
        for object in plan.objects.to_json() {
            self.store(&object);
        }
    }

    fn store(&mut self, object: &Value) {
        let name = name_of(object);
        if !self.observed.owned.contains(&name) {
            self.observed.owned.push(name);
        }
        if object["kind"] != "StatefulSet" {
            return;
        }
        let spec = &object["spec"];
        let pool =
            object["metadata"]["labels"]["sorcha.org/pool"].as_str().expect("it has a pool").to_owned();
        let lines: Vec<String> = {
            let there = self.observed.pools.entry(pool.clone()).or_default();
            let mut lines = Vec::new();
            let replicas = u32::try_from(spec["replicas"].as_u64().unwrap_or_default()).unwrap_or_default();
            if there.replicas != replicas {
                lines.push(format!("  pool {pool}: {} -> {replicas} pods", there.replicas));
            }
            there.replicas = replicas;
            let stopped = object["metadata"]["annotations"]["sorcha.org/stopped-peers"].as_str();
            there.stopped = stopped.map_or(0, |count| count.parse().expect("a number"));
            there.uid.get_or_insert_with(|| format!("set-{pool}"));
            there.is_settled = true;
            let revision = hex::encode(Sha256::digest(spec["template"].to_string()));
            let revision = revision[..6].to_owned();
            if there.update_revision.as_ref().is_some_and(|old| *old != revision) {
                lines.push(format!("  pool {pool}: the template changes"));
            }
            there.update_revision = Some(revision);
            let rendered = object["metadata"]["annotations"]["sorcha.org/rendered"].as_str();
            there.rendered = rendered.and_then(|text| serde_json::from_str::<RenderedPool>(text).ok());
            if there.immutable.is_null() {
                for field in ["selector", "serviceName", "podManagementPolicy", "volumeClaimTemplates"] {
                    there.immutable[field] = spec[field].clone();
                }
                there.immutable["volumeClaimTemplates"][0]["status"] =
                    serde_json::json!({"phase": "Pending"});
            }
            lines
        };
        for line in lines {
            self.record(&line);
        }
    }

    fn answer_step(&mut self, step: &Step) -> StepReply {
        match step {
            Step::RecreateSet { set, why, .. } => {
                self.record(&format!("  {why}"));
                for (pool, there) in &mut self.observed.pools {
                    if set.ends_with(pool.as_str()) {
                        there.immutable = Value::Null;
                    }
                }
            }
            Step::ConfirmUnused { pod, .. } => self.record(&format!("  {pod} is looked at once more")),
            Step::ConfirmGone { claim } => {
                assert!(self.observed.claims.iter().all(|it| it.name != *claim), "{claim} is there");
            }
            Step::MarkClaim { claim, is_handed_over } => {
                let is = if *is_handed_over { "is" } else { "is no longer" };
                self.record(&format!("  claim {claim} {is} marked as handed over"));
                for it in self.observed.claims.iter_mut().filter(|it| it.name == *claim) {
                    it.is_handed_over = *is_handed_over;
                }
            }
            Step::MarkUnused { claim, set_version } => {
                for it in self.observed.claims.iter_mut().filter(|it| it.name == *claim) {
                    it.unused_at_version.clone_from(set_version);
                }
            }
            Step::RemovePod { pod, why, .. } => {
                self.record(&format!("  {why}"));
                self.delete_pod(pod);
            }
            Step::GrowClaim { claim, size } => {
                self.record(&format!("  claim {claim} grows to {size}"));
                for it in self.observed.claims.iter_mut().filter(|it| it.name == *claim) {
                    it.requested.clone_from(size);
                }
            }
            Step::Reload { peer, .. } => self.record(&format!("  {} takes its files again", peer.pod)),
            Step::LabelPod { pod, is_peer_ready } => {
                let pods = self.observed.pools.values_mut().flat_map(|pool| pool.pods.values_mut());
                pods.filter(|other| other.name == *pod).for_each(|pod| pod.has_ready_label = *is_peer_ready);
            }
            Step::LabelCopy { pod, .. } => {
                if let Some(pod) = self.pod(pod) {
                    pod.has_copy_label = true;
                }
            }
            Step::MarkMoved { claim, free_nodes } => {
                let marked = self.observed.claims.iter_mut().filter(|other| other.name == *claim);
                marked.for_each(|claim| claim.moved_for.clone_from(free_nodes));
            }
            Step::RefreshApplications { pod, digest } => {
                if let Some(pod) = self.pod(pod) {
                    pod.applications_digest = Some(digest.clone());
                }
            }
            Step::Drain { peer, leave, leaving } => return self.drain(&peer.pod, *leave, leaving.len()),
            Step::Resume(peer) => {
                self.record(&format!("  {} is told that it stays", peer.pod));
            }
            Step::ReplacePod { pod, why, .. } => {
                self.record(&format!("  {why}"));
                self.replaced.push(pod.clone());
                self.delete_pod(pod);
            }
            Step::Prune(object) => {
                self.record(&format!("  {} {} is deleted", object.kind, object.name));
                self.observed.owned.retain(|it| it != object);
                if let Some(pool) = object.name.strip_suffix("-tls") {
                    self.observed.authority.certificates.retain(|peer, _| !peer.starts_with(pool));
                }
                if object.kind == "StatefulSet" {
                    self.observed.pools.retain(|pool, _| !object.name.ends_with(&format!("-{pool}")));
                }
            }
        }
        StepReply::Done
    }

    fn drain(&mut self, pod: &str, is_leaving: bool, leaving: usize) -> StepReply {
        let clings = self.faults.clinging.contains(pod);
        let begins = self.pod(pod).is_some_and(|it| it.drain.is_none());
        if begins {
            let of = if leaving > 0 { format!(", {leaving} leave") } else { String::new() };
            self.record(&format!("  {pod} is drained{of}"));
        }
        let reason = if clings { "no staying peer is linked".to_owned() } else { String::new() };
        let since_unix_ms = self.observed.now_unix_ms;
        StepReply::Draining(ObservedDrain {
            since_unix_ms,
            is_leaving,
            is_drained: !clings && !begins,
            reason,
        })
    }

    pub(crate) fn pod(&mut self, name: &str) -> Option<&mut ObservedPod> {
        self.observed.pools.values_mut().flat_map(|pool| pool.pods.values_mut()).find(|pod| pod.name == name)
    }

    pub(crate) fn delete_pod(&mut self, name: &str) {
        for pool in self.observed.pools.values_mut() {
            pool.pods.retain(|_, pod| pod.name != name);
        }
    }

    /// `kubectl delete sts --cascade=orphan`.
    pub(crate) fn delete_set(&mut self, pool: &str) {
        self.record(&format!("the StatefulSet of pool {pool} is deleted, and its pods stay"));
        let there = self.observed.pools.get_mut(pool).expect("it is there");
        let mut pods = std::mem::take(&mut there.pods);
        for pod in pods.values_mut() {
            pod.is_orphan = true;
        }
        *there = ObservedPool { pods, ..ObservedPool::default() };
    }

    /// What the controllers of StatefulSets and volumes do in ten seconds.
    fn control(&mut self) {
        let now = self.observed.now_unix_ms;
        let network = self.manifest.metadata.name.clone().unwrap_or_default();
        let images = self.images();
        for (pool, there) in &mut self.observed.pools {
            let ObservedPool { uid, pods, replicas, update_revision, .. } = there;
            if uid.is_none() {
                continue;
            }
            pods.retain(|ordinal, _| ordinal < replicas);
            for pod in pods.values_mut() {
                pod.is_orphan = false;
                let broken = pod.image.as_deref().is_some_and(|image| self.faults.images.contains(image));
                if pod.is_ready == broken || pod.ready_changed_unix_ms.is_none() {
                    pod.ready_changed_unix_ms = Some(now);
                }
                pod.is_ready = !broken;
                pod.is_running = !broken;
                pod.has_started |= !broken;
                pod.has_served |= !broken;
                pod.trouble = broken.then(|| FailureReason {
                    reason: "ErrImagePull".to_owned(),
                    message: "container peer: there is no such image".to_owned(),
                });
            }
            let template = there.rendered.as_ref().map(|rendered| rendered.template.to_string());
            let has_application_port =
                template.as_ref().is_some_and(|template| template.contains("sorcha-applications"));
            let is_secret = template.is_some_and(|template| template.contains("secretName"));
            let delivery = if is_secret { Delivery::Secret } else { Delivery::Enrol };
            for ordinal in 0..*replicas {
                let name = format!("{network}-{pool}-{ordinal}");
                pods.entry(ordinal).or_insert_with(|| {
                    self.pods_made += 1;
                    ObservedPod {
                        uid: format!("pod-{}", self.pods_made),
                        created_unix_ms: now,
                        revision: update_revision.clone(),
                        node: Some("node-1".to_owned()),
                        address: Some([10, 0, 0, 1].into()),
                        image: images.get(pool).cloned(),
                        delivery: Some(delivery),
                        has_application_port,
                        name: name.clone(),
                        ..ObservedPod::default()
                    }
                });
                let claim = format!("state-{name}");
                if self.observed.claims.iter().all(|it| it.name != claim) {
                    let size = &there.immutable["volumeClaimTemplates"][0]["spec"]["resources"]["requests"]["storage"];
                    let size = size.as_str().unwrap_or_default().to_owned();
                    self.observed.claims.push(ObservedClaim {
                        name: claim,
                        pool: pool.clone(),
                        ordinal,
                        requested: size.clone(),
                        capacity: Some(size),
                        created_unix_ms: now,
                        can_grow: Some(!self.faults.fixed_volumes),
                        ..ObservedClaim::default()
                    });
                }
            }
        }
        for claim in &mut self.observed.claims {
            claim.capacity = Some(claim.requested.clone());
        }
    }

    fn images(&self) -> BTreeMap<String, String> {
        let image = |there: &ObservedPool| {
            let template = &there.rendered.as_ref()?.template["spec"]["containers"][0]["image"];
            template.as_str().map(str::to_owned)
        };
        self.observed.pools.iter().filter_map(|(pool, there)| Some((pool.clone(), image(there)?))).collect()
    }

    /// Updates the peers' reports.
    fn answer(&mut self) {
        let others =
            self.observed.pools.values().flat_map(|it| it.pods.values()).filter(|it| it.is_ready).count();
        let others = u32::try_from(others.saturating_sub(1)).unwrap_or_default();
        let denied_digest = hex::encode(Sha256::digest(denied::text(&self.review())));
        let certificates = &self.observed.authority.certificates;
        // Peers that enrol get a certificate immediately.
        let enrols = self.manifest.spec.tls.delivery != Some(Delivery::Secret);
        let enrolled_until = enrols.then_some(self.observed.now_unix_ms + 30 * DAY_MS);
        let RootSecret::Usable(authority) = &self.observed.authority.root else { return };
        let old = authority.bundle.rsplit(' ').next().unwrap_or_default();
        for pod in self.observed.pools.values_mut().flat_map(|pool| pool.pods.values_mut()) {
            let apart = self.faults.apart.contains(pod.name.as_str());
            let holds = self.faults.holding.contains(pod.name.as_str());
            let given = certificates.get(&pod.name);
            let not_after = enrolled_until.or(given.map(|it| it.not_after_unix_ms)).unwrap_or(0);
            let fits = enrols || given.is_some_and(|it| it.is_usable);
            let issuer = if fits { &authority.root } else { old };
            if self.faults.silent.contains(pod.name.as_str()) {
                pod.peer = Some(Err("no answer within 5 s".to_owned()));
                continue;
            }
            let image = pod.image.as_deref().unwrap_or_default();
            let tag = image.rsplit(':').next().unwrap_or_default();
            let software = format!("sorcha-peer/{}", self.faults.versions.get(image).unwrap_or(&tag));
            pod.peer = pod.is_ready.then(|| {
                Ok(ObservedPeer {
                    software,
                    state: if pod.drain.is_some() { PeerState::Draining } else { PeerState::Online },
                    peers_known: others,
                    peers_linked: if apart { 0 } else { others },
                    outbox: if holds { 3 } else { 0 },
                    is_caught_up: true,
                    bundle_digest: hex::encode(Sha256::digest(&authority.bundle)),
                    issuer: issuer.to_owned(),
                    link_roots: vec![issuer.to_owned()],
                    denied_digest: denied_digest.clone(),
                    certificate_not_after_unix_ms: not_after,
                    problems: Some(PeerProblems::default()),
                    ..ObservedPeer::default()
                })
            });
        }
    }

    /// Objects of the network, by kind and name.
    pub(crate) fn owned(&self) -> Vec<String> {
        let named = |it: &ObjectName| format!("{} {}", it.kind, it.name);
        let mut owned: Vec<String> = self.observed.owned.iter().map(named).collect();
        owned.sort();
        owned
    }
}

/// No request fails here; `execution.rs` and the simulator test failures.
impl reconcile::Cluster for Cluster {
    type Error = Infallible;

    async fn compare(&mut self, objects: &[Value]) -> Vec<Result<Comparison, Infallible>> {
        vec![Ok(Comparison::Differs); objects.len()]
    }

    async fn confirm_manifest(&mut self) -> Result<(), Infallible> {
        Ok(())
    }

    async fn dry_run(&mut self, _: &Value, _: &str) -> Result<Option<RefusedObject>, Infallible> {
        Ok(None)
    }

    async fn apply(&mut self, object: &Value, _: bool) -> Result<ApplyReply, Infallible> {
        self.store(object);
        Ok(ApplyReply::Written { is_settled: true })
    }

    async fn send(&mut self, step: &Step) -> Result<StepReply, Infallible> {
        Ok(self.answer_step(step))
    }
}
