//! Simulates the operator: reconciles on changes and timers, with the real plan and in the order of
//! `operator/controller/src/reconcile`. It can crash between any two writes, and then restarts without its memory.

use sha2::{Digest as _, Sha256};
use sorcha_operator_plan::check::check_network;
use sorcha_operator_plan::observed::{ObservedNetwork, ObservedPeer};
use sorcha_operator_plan::status::status;
use sorcha_operator_plan::{NetworkPlan, plan};

use crate::authority::ensure_certificates;
use crate::execute::{Executor, Interruption, Memory, is_foreign, send_write};
use crate::objects::{Manifest, Uid};
use crate::view::View;
use crate::world::World;
use crate::world::check::authorize;
use crate::world::peers::{has_caught_up, links_of};

/// How often a network is reconciled without a change.
const RESYNC_MS: i64 = 60_000;
/// First and longest wait after a failure.
const BACKOFF_MS: (i64, i64) = (500, 30_000);
/// Time until another operator takes over after a crash, when the Lease has expired.
const ABSENT_MS: std::ops::Range<i64> = 1_000..20_000;
/// Rounds of writing Secrets within one reconcile.
const ENSURED_MAX: usize = 3;

#[derive(Debug, Default)]
pub(crate) struct Operator {
    view: View,
    memory: Memory,
    /// Failed reconciles in a row. While there are any, changes do not shorten the wait.
    failures: u32,
    next_ms: i64,
    /// When the next operator starts, after a crash.
    begins_ms: Option<i64>,
    pub(crate) began_ms: i64,
}

impl Operator {
    pub(crate) fn new(world: &World) -> Self {
        Self { view: View::list(&world.cluster), began_ms: world.cluster.now_ms, ..Self::default() }
    }

    pub(crate) fn runs(&self) -> bool {
        self.begins_ms.is_none()
    }

    /// Advances by a second.
    pub(crate) fn step(&mut self, world: &mut World) {
        let now_ms = world.cluster.now_ms;
        if let Some(begins_ms) = self.begins_ms {
            if now_ms >= begins_ms {
                world.note("the operator begins");
                *self = Self::new(world);
            }
            return;
        }
        let late = world.faults.watch_late;
        let has_changed = self.view.follow(&world.cluster, &mut world.random, late);
        if now_ms < self.next_ms && (self.failures > 0 || !has_changed) {
            return;
        }
        match self.reconcile(world) {
            Ok(again_ms) => {
                self.failures = 0;
                self.next_ms = world.cluster.now_ms + again_ms.min(RESYNC_MS);
            }
            Err(Interruption::Failed) => {
                let (first, longest) = BACKOFF_MS;
                let wait_ms = (first << self.failures.min(10)).min(longest);
                self.failures += 1;
                self.next_ms = world.cluster.now_ms + wait_ms;
            }
            Err(Interruption::Killed) => {
                world.note("the operator ends");
                self.begins_ms = Some(world.cluster.now_ms + world.random.within(ABSENT_MS));
            }
        }
    }

    /// Returns the time until the next reconcile.
    fn reconcile(&mut self, world: &mut World) -> Result<i64, Interruption> {
        let Some(manifest) = self.view.manifest.clone() else { return Ok(RESYNC_MS) };
        let network = manifest.validated.clone();
        let mut observed = self.observe(world, &manifest);
        let decide = |observed: &ObservedNetwork| match plan(&network, observed) {
            Ok(plan) => plan,
            Err(invalid) => panic!("the simulator makes manifests that a cluster can hold: {invalid}"),
        };
        let mut plan = decide(&observed);
        for _ in 0..ENSURED_MAX {
            if !ensure_certificates(world, &manifest, &plan)? {
                break;
            }
            observed.authority = self.view.observed(&manifest, &world.cluster).authority;
            plan = decide(&observed);
        }
        if let Some(broken) = check_network(&plan, &network).first() {
            world.violate("planHangsTogether", broken.to_string());
        }
        let before = (observed.foreign.clone(), observed.refused.clone());
        let (view, memory) = (&mut self.view, &mut self.memory);
        let done = Executor { world, manifest: &manifest, view, memory }.execute(&plan, &mut observed);
        if done == Err(Interruption::Killed) {
            return Err(Interruption::Killed);
        }
        if before != (observed.foreign.clone(), observed.refused.clone()) {
            plan = decide(&observed);
        }
        Self::report(world, &manifest, &plan, &observed)?;
        let again = plan.requeue_after.map_or(RESYNC_MS, |after| after.as_millis() as i64);
        done.map(|sooner| sooner.unwrap_or(RESYNC_MS).min(again))
    }

    fn observe(&mut self, world: &World, manifest: &Manifest) -> ObservedNetwork {
        let mut observed = self.view.observed(manifest, &world.cluster);
        self.memory.claims.update(&mut observed, self.view.take_started(&world.cluster));
        self.memory.foreign.retain(|foreign| is_foreign(world, manifest.uid, &foreign.object));
        observed.foreign.clone_from(&self.memory.foreign);
        let uids: Vec<String> = self.view.pods.values().map(|pod| pod.uid.to_string()).collect();
        self.memory.drains.retain(|uid, _| uids.contains(uid));
        let pods = observed.pools.values_mut().flat_map(|pool| pool.pods.values_mut());
        for pod in pods.filter(|pod| pod.address.is_some() && pod.has_started && !pod.is_terminating) {
            let uid = pod.uid.parse().expect("uids are numbers here");
            pod.peer = Some(ask_peer(world, uid, &pod.name));
            pod.drain = self.memory.drains.get(&pod.uid).cloned();
        }
        world.injected.corrupt_view(&mut observed);
        observed
    }

    fn report(
        world: &mut World,
        manifest: &Manifest,
        plan: &NetworkPlan,
        observed: &ObservedNetwork,
    ) -> Result<(), Interruption> {
        let live = world.cluster.manifest.as_ref().filter(|live| live.uid == manifest.uid);
        let Some(before) = live.map(|live| live.status.clone()) else { return Ok(()) };
        let after = status(&manifest.validated, plan, observed, before.as_deref());
        if before.as_deref() == Some(&after) {
            return Ok(());
        }
        let describe = |type_: &str| {
            let found = after.condition(type_);
            found.map_or_else(String::new, |it| format!("{type_}={} {}", it.status, it.reason))
        };
        let message = [describe("Ready"), describe("Progressing"), describe("Degraded")].join(", ");
        authorize(world, "patch", "SorchaPeerNetwork/status");
        send_write(world, "the status", |world| {
            world.note(&format!("status: {message}"));
            if let Some(live) = &mut world.cluster.manifest {
                live.status = Some(after.into());
            }
        })
    }
}

/// Simulates the operator's call `Operate.GetReport`, which asks a peer for its state.
fn ask_peer(world: &World, uid: Uid, name: &str) -> Result<ObservedPeer, String> {
    let pod = world.cluster.pods.get(name).filter(|pod| pod.uid == uid && world.cluster.is_up(pod.node));
    let process = world.peers.get(&uid).filter(|process| process.is_certified);
    let (Some(pod), Some(process)) = (pod, process) else { return Err("no answer within 5 s".to_owned()) };
    let linked = u32::try_from(links_of(world, uid)).unwrap_or(u32::MAX);
    let volume = world.cluster.claim_of(pod).map(|claim| claim.volume);
    let certificate = world.cluster.certificates.get(name).map(|it| it.not_after_unix_ms);
    let is_current =
        world.cluster.authority.as_ref().is_some_and(|authority| authority.root == process.issuer);
    Ok(ObservedPeer {
        state: if process.drain.is_some() { "draining" } else { "online" }.to_owned(),
        peers_known: linked,
        peers_linked: linked,
        outbox: volume.map_or(0, |volume| world.cluster.held_alone(&world.ledger, volume).count()),
        is_caught_up: has_caught_up(world, uid),
        bundle_digest: hex::encode(Sha256::digest(&process.bundle)),
        certificate_not_after_unix_ms: certificate.filter(|_| is_current).unwrap_or(i64::MAX),
        issuer: process.issuer.clone(),
        link_roots: vec![process.issuer.clone()],
        ..ObservedPeer::default()
    })
}
