//! Tests of single decisions at their boundaries. Each case changes a copy of a network at rest, and plans
//! once.

mod backup;
mod backup_source;
mod certificates;
mod copies;
mod exposure;
mod generations;
mod health;
mod hold;
mod nodes;
mod objects;
mod partners;
mod problems;
mod rollout;
mod sidecar;
mod slips;
mod stalled;

use sha2::{Digest as _, Sha256};
use sorcha_crds::{Partner, SorchaPeerNetworkStatus};
use sorcha_operator_plan::observed::{
    FailureReason, ObjectName, ObservedClaim, ObservedDrain, ObservedPeer, ObservedPod, ObservedPool,
    PeerState, RootSecret, SigningRoot,
};
use sorcha_operator_plan::status::status;
use sorcha_operator_plan::step::Step;
use sorcha_operator_plan::{NetworkPlan, ObservedNetwork, Validated, plan, validate};

use super::{Cluster, DAY_MS, manifest};

/// The time of a network at rest: 1972-09-27T00:02:00Z.
const NOW_MS: i64 = 1000 * DAY_MS + 120_000;

/// A manifest and its cluster. Methods that return `Self` return a changed copy. Ordinals are those of the
/// default pool.
#[derive(Clone)]
struct State {
    network: Box<Validated>,
    observed: Box<ObservedNetwork>,
}

impl State {
    /// A healthy network whose pods were created and became ready just now, on older volumes.
    fn at_rest(spec: &str) -> Self {
        let mut observed = Box::new(Cluster::at_rest(manifest(spec)).observed);
        assert_eq!(observed.now_unix_ms, NOW_MS);
        for pod in observed.pools.values_mut().flat_map(|pool| pool.pods.values_mut()) {
            pod.created_unix_ms = NOW_MS;
            pod.ready_changed_unix_ms = Some(NOW_MS);
        }
        Self { network: Box::new(validate(&manifest(spec)).expect(spec)), observed }
    }

    fn spec(&self, spec: &str) -> Self {
        Self { network: Box::new(validate(&manifest(spec)).expect(spec)), observed: self.observed.clone() }
    }

    fn paused(&self) -> Self {
        let mut next = self.clone();
        next.network.spec.paused = true;
        next
    }

    /// Adds the partner `uk.example`. The peers have loaded its root, so none is told to reload.
    fn with_partner(&self) -> Self {
        let mut next = self.clone();
        next.network.spec.partners.push(Partner {
            trust_domain: "uk.example".into(),
            share_open_registers: Some(true),
            addresses: vec!["uk.example:443".into()],
            roots: vec!["uk".into()],
            retired_roots: Vec::new(),
        });
        let RootSecret::Usable(root) = &next.observed.authority.root else { panic!("there is no root") };
        let digest = hex::encode(Sha256::digest(root.trusted_with(&next.network.federated_roots())));
        (0..3).fold(next, |next, ordinal| next.peer(ordinal, |peer| peer.bundle_digest.clone_from(&digest)))
    }

    fn with(&self, change: impl FnOnce(&mut ObservedNetwork)) -> Self {
        let mut next = self.clone();
        change(&mut next.observed);
        next
    }

    fn after(&self, elapsed_ms: i64) -> Self {
        self.with(|it| it.now_unix_ms += elapsed_ms)
    }

    fn owning(&self, kind: &str, name: &str) -> Self {
        self.with(|it| it.owned.push(object(kind, name)))
    }

    fn root(&self, change: impl FnOnce(&mut SigningRoot)) -> Self {
        self.with(|it| {
            let RootSecret::Usable(root) = &mut it.authority.root else { panic!("there is no root") };
            change(root.as_mut());
        })
    }

    fn pool(&self, change: impl FnOnce(&mut ObservedPool)) -> Self {
        self.with(|it| change(it.pools.get_mut("peers").expect("the default pool")))
    }

    fn claim(&self, ordinal: u32, change: impl FnOnce(&mut ObservedClaim)) -> Self {
        let name = format!("state-net-peers-{ordinal}");
        self.with(|it| change(it.claims.iter_mut().find(|claim| claim.name == name).expect("a claim")))
    }

    fn pod(&self, ordinal: u32, change: impl FnOnce(&mut ObservedPod)) -> Self {
        self.pool(|it| change(it.pods.get_mut(&ordinal).expect("a pod")))
    }

    fn without_pod(&self, ordinal: u32) -> Self {
        self.pool(|it| it.pods.retain(|other, _| *other != ordinal))
    }

    fn peer(&self, ordinal: u32, change: impl FnOnce(&mut ObservedPeer)) -> Self {
        self.pod(ordinal, |it| change(it.peer.as_mut().expect("a call").as_mut().expect("an answer")))
    }

    /// The peer has just begun to hand over three transactions.
    fn draining(&self, ordinal: u32) -> Self {
        let drain = ObservedDrain {
            since_unix_ms: NOW_MS,
            is_leaving: false,
            is_drained: false,
            reason: String::new(),
        };
        let next = self.pod(ordinal, |it| it.drain = Some(drain));
        next.peer(ordinal, |it| (it.state, it.outbox) = (PeerState::Draining, 3))
    }

    fn plan(&self) -> NetworkPlan {
        plan(&self.network, &self.observed).expect("a cluster can hold it")
    }

    /// The planned steps, such as `replace 2, drain 3`.
    fn steps(&self) -> String {
        let describe = |step: &Step| match step {
            Step::ReplacePod { pod, .. } => format!("replace {pod}"),
            Step::RefreshApplications { pod, .. } => format!("refresh {pod}"),
            Step::LabelPod { pod, is_peer_ready } => format!("label {pod} {is_peer_ready}"),
            Step::LabelCopy { pod, .. } => format!("copy {pod}"),
            Step::MarkMoved { claim, free_nodes } => format!("moved {claim} {}", free_nodes.is_some()),
            Step::Drain { peer, .. } => format!("drain {}", peer.pod),
            Step::Reload { peer, .. } => format!("reload {}", peer.pod),
            Step::Resume(peer) => format!("resume {}", peer.pod),
            Step::MarkUnused { claim, .. } => format!("mark {claim}"),
            Step::Prune(object) => format!("prune {}", object.name),
            other => format!("{other:?}"),
        };
        self.plan().steps.iter().map(describe).collect::<Vec<_>>().join(", ").replace("net-peers-", "")
    }

    fn requeue_seconds(&self) -> u64 {
        self.plan().requeue_after.expect("every plan has a time").as_secs()
    }

    fn status(&self) -> SorchaPeerNetworkStatus {
        status(&self.network, &self.plan(), &self.observed, None)
    }

    /// Asserts that a condition, written as `Status Reason: message`, contains these words.
    #[track_caller]
    fn shows(&self, condition: &str, words: &str) {
        let status = self.status();
        let found = status.condition(condition).expect(condition);
        let line = format!("{} {}: {}", found.status, found.reason, found.message);
        assert!(line.contains(words), "{words:?} is not in: {line}");
    }

    /// Asserts that `Degraded` is false for exactly this long, and then contains these words.
    #[track_caller]
    fn degrades_after(&self, elapsed_ms: i64, words: &str) {
        self.after(elapsed_ms).shows("Degraded", "False AsWanted");
        self.after(elapsed_ms + 1).shows("Degraded", words);
    }
}

fn three_peers() -> State {
    State::at_rest("replicas: 3")
}

fn object(kind: &str, name: &str) -> ObjectName {
    ObjectName { kind: kind.into(), name: name.into() }
}

fn failure(reason: &str, message: &str) -> FailureReason {
    FailureReason { reason: reason.into(), message: message.into() }
}

fn outdated(pod: &mut ObservedPod) {
    pod.revision = Some("earlier".into());
}

fn silent(pod: &mut ObservedPod) {
    pod.peer = Some(Err("timed out".into()));
}

fn unready(pod: &mut ObservedPod) {
    pod.is_ready = false;
    pod.peer = None;
}

fn unstarted(pod: &mut ObservedPod) {
    unready(pod);
    pod.is_running = false;
    pod.has_started = false;
    pod.has_served = false;
}

fn crashing(pod: &mut ObservedPod) {
    unready(pod);
    pod.trouble = Some(failure("CrashLoopBackOff", "it exits"));
}

fn terminating(pod: &mut ObservedPod) {
    pod.is_terminating = true;
}
