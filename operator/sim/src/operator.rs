//! Simulates the operator's process: it runs the real reconcile on changes and timers. It can crash between
//! any two writes, and then restarts without its memory.

use futures::executor::block_on;
use sha2::{Digest as _, Sha256};
use sorcha_operator_plan::backup::BackupPlan;
use sorcha_operator_plan::observed::{ObservedNetwork, ObservedPartner, ObservedPeer, PeerState};
use sorcha_operator_plan::problems::PeerProblems;
use sorcha_operator_plan::reconcile::{self, Failure, Memory, SecretGroup, SecretsReply};
use sorcha_operator_plan::status::{find_sharing, status};
use sorcha_operator_plan::{ClaimHistory, NetworkPlan, Reason};

use crate::authority::ensure_certificates;
use crate::objects::{Manifest, Uid};
use crate::requests::{Connection, is_foreign};
use crate::view::View;
use crate::world::World;
use crate::world::check::authorize;
use crate::world::peers::{has_caught_up, links_of};
use crate::write::{RequestFailed, send_write};
use crate::{applications, backup};

/// How often a network is reconciled without a change.
const RESYNC_MS: i64 = 60_000;
/// First and longest wait after a failure.
const BACKOFF_MS: (i64, i64) = (500, 30_000);
/// Time until another operator takes over after a crash, when the Lease has expired.
const ABSENT_MS: std::ops::Range<i64> = 1_000..20_000;

#[derive(Debug, Default)]
pub(crate) struct Operator {
    view: View,
    memory: Memory,
    claims: ClaimHistory,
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
        if world.faults.is_operator_down {
            self.begins_ms = Some(now_ms);
            return;
        }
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
        if let Ok(again_ms) = self.reconcile(world) {
            self.failures = 0;
            self.next_ms = world.cluster.now_ms + again_ms.min(RESYNC_MS);
        } else {
            let (first, longest) = BACKOFF_MS;
            let wait_ms = (first << self.failures.min(10)).min(longest);
            self.failures += 1;
            self.next_ms = world.cluster.now_ms + wait_ms;
        }
        if std::mem::take(&mut world.has_operator_crashed) {
            world.note("the operator ends");
            self.begins_ms = Some(world.cluster.now_ms + world.random.within(ABSENT_MS));
        }
    }

    /// Returns the time until the next reconcile.
    fn reconcile(&mut self, world: &mut World) -> Result<i64, RequestFailed> {
        let Some(manifest) = self.view.manifest.clone() else { return Ok(RESYNC_MS) };
        if world.cluster.shows_nodes {
            for (verb, kind) in [("list", "Node"), ("watch", "Node"), ("get", "PersistentVolume")] {
                authorize(world, verb, kind);
            }
        }
        let mut observed = self.observe(world, &manifest);
        let mut connection = Connection { world, manifest: &manifest, view: &mut self.view };
        match block_on(reconcile::reconcile(
            &mut connection,
            &mut self.memory,
            &manifest.validated,
            &mut observed,
        )) {
            Ok(next) => Ok(next.map_or(RESYNC_MS, |after| after.as_millis() as i64)),
            Err(Failure::Request(failed)) => Err(failed),
            Err(Failure::Invalid(invalid)) => {
                panic!("the simulator makes manifests that a cluster can hold: {invalid}")
            }
            Err(Failure::Inconsistent(broken)) => {
                world.violate("planHangsTogether", broken.to_string());
                Err(RequestFailed)
            }
        }
    }

    fn observe(&mut self, world: &World, manifest: &Manifest) -> ObservedNetwork {
        let mut observed = self.view.observed(manifest, &world.cluster);
        self.claims.update(&mut observed, self.view.take_started(&world.cluster));
        self.memory.foreign.retain(|foreign| is_foreign(world, manifest.uid, &foreign.object));
        observed.foreign.clone_from(&self.memory.foreign);
        observed.applications = applications::observe(&world.cluster, manifest, &observed);
        observed.backup = backup::observe(&world.cluster);
        self.memory.complete(&mut observed, manifest.resource.metadata.generation);
        let pods = observed.pools.values_mut().flat_map(|pool| pool.pods.values_mut());
        for pod in pods.filter(|pod| pod.can_be_called()) {
            let uid = pod.uid.parse().expect("uids are numbers here");
            pod.peer = Some(ask_peer(world, uid, &pod.name));
        }
        world.injected.corrupt_view(&mut observed);
        observed
    }
}

impl reconcile::Operator for Connection<'_> {
    async fn write_secrets(
        &mut self,
        group: SecretGroup,
        plan: &NetworkPlan,
        observed: &mut ObservedNetwork,
    ) -> Result<SecretsReply, RequestFailed> {
        let Self { world, manifest, view } = self;
        let has_written = match group {
            SecretGroup::Peers => ensure_certificates(world, manifest, plan)?,
            SecretGroup::Applications => applications::write(world, manifest, &plan.applications)?,
        };
        if !has_written {
            return Ok(SecretsReply::Unchanged);
        }
        observed.authority = view.observed(manifest, &world.cluster).authority;
        observed.applications = applications::observe(&world.cluster, manifest, observed);
        Ok(SecretsReply::Written)
    }

    async fn write_backup(&mut self, plan: &BackupPlan, _: &mut ObservedNetwork) -> bool {
        backup::write(self.world, self.manifest, plan).unwrap_or(true)
    }

    async fn report(
        &mut self,
        plan: &NetworkPlan,
        observed: &mut ObservedNetwork,
        _: Option<&RequestFailed>,
    ) -> Result<(), RequestFailed> {
        let Self { world, manifest, .. } = self;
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
        let warnings = after.condition("Warnings").map_or_default(|condition| condition.message.as_str());
        let warns_of_shared_node = !warnings.is_empty()
            && find_sharing(&manifest.validated, observed).iter().any(|finding| {
                finding.reason == Reason::PeersShareNode && warnings.contains(&finding.message())
            });
        authorize(world, "patch", "SorchaPeerNetwork/status");
        send_write(world, "the status", |world| {
            world.note(&format!("status: {message}"));
            if let Some(live) = &mut world.cluster.manifest {
                live.status = Some(after.into());
                live.warns_of_shared_node = warns_of_shared_node;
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
        state: if process.drain.is_some() { PeerState::Draining } else { PeerState::Online },
        problems: Some(PeerProblems::default()),
        peers_known: linked,
        peers_linked: linked,
        outbox: volume.map_or(0, |volume| world.cluster.held_alone(&world.ledger, volume).count()),
        is_caught_up: volume.is_some_and(|volume| has_caught_up(world, uid, volume)),
        bundle_digest: hex::encode(Sha256::digest(&process.bundle)),
        // No manifest of the simulator bans or revokes a peer.
        denied_digest: hex::encode(Sha256::digest("")),
        certificate_not_after_unix_ms: certificate.filter(|_| is_current).unwrap_or(i64::MAX),
        issuer: process.issuer.clone(),
        backup: backup::report(&world.cluster, name),
        foreign_registers_digest: "00".to_owned(),
        partners: report_partners(world),
        link_roots: vec![process.issuer.clone()],
        ..ObservedPeer::default()
    })
}

/// A partner that can be reached trusts all roots of this network at once.
fn report_partners(world: &World) -> Vec<ObservedPartner> {
    let is_linked = !world.faults.are_partners_away;
    let authority = world.cluster.authority.as_ref().filter(|_| is_linked);
    let partners = world.cluster.manifest.iter().flat_map(|manifest| &manifest.resource.spec.partners);
    let reports = partners.map(|partner| ObservedPartner {
        trust_domain: partner.trust_domain.clone(),
        is_linked,
        trusted_roots: authority.map(|it| it.bundle.split(' ').map(str::to_owned).collect()),
        ..ObservedPartner::default()
    });
    reports.collect()
}
