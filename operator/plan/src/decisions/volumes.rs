//! Decides which of the peers' volume claims to expand, and which StatefulSets to recreate because the
//! manifest changes an immutable field.
//!
//! The manifest may name any class and size, and is compared with the real claims here. A bound claim keeps
//! its class and never shrinks. A claim that was never bound cannot be changed at all, so the user is asked
//! to delete it: the operator has no right to delete claims.

use serde_json::Value;
use sorcha_crds::{Pool, Size};
use sorcha_problems::Command;

use crate::decisions::Decision;
use crate::kubernetes::stateful_set;
use crate::model::finding::{Finding, FindingKind, NextStep};
use crate::model::members::{Members, SCHEDULING_MS};
use crate::model::network::Validated;
use crate::model::observed::{ObservedClaim, ObservedNetwork, ObservedPool};
use crate::model::reason::Reason;
use crate::model::step::Step;
use crate::names;
use crate::wording::first_and_count;

/// Claims that one command names, so that it fits into the status.
const CLAIMS_NAMED_MAX: usize = 12;

pub(crate) fn decide(network: &Validated, observed: &ObservedNetwork, members: &Members<'_>) -> Decision {
    let mut decision = Decision::default();
    for pool in &network.pools {
        let current = observed.pools.get(&pool.name);
        let recreation = current.and_then(|current| recreate(network, pool, current));
        // Until the StatefulSet is recreated, it would create a deleted claim with the old settings again.
        let final_set = current.filter(|set| set.uid.is_some() && recreation.is_none());
        decision.steps.extend(recreation);
        // A file system grows only while it is mounted, so volumes of removed peers are not expanded.
        let peers = pool.peers().max(members.set_size(&pool.name));
        let is_mounted = |it: &&ObservedClaim| it.ordinal < peers && !it.is_terminating;
        let claims = observed.claims.iter().filter(|it| it.pool == pool.name).filter(is_mounted);
        let (bound, unbound): (Vec<_>, Vec<_>) = claims.partition(|claim| claim.capacity.is_some());
        grow(&mut decision, pool, &bound);
        decision.findings.extend(report_kept_settings(pool, &bound));
        let (outdated, waiting): (Vec<_>, Vec<_>) = unbound.into_iter().partition(|claim| {
            let is_overdue = observed.now_unix_ms - claim.created_unix_ms > SCHEDULING_MS;
            is_overdue && final_set.is_some_and(|set| is_outdated(claim, pool, set))
        });
        decision.findings.extend(report_outdated(&observed.namespace, &outdated));
        decision.findings.extend(bound.into_iter().chain(waiting).filter_map(report_trouble));
    }
    decision
}

fn thousandths(size: &str) -> impl Ord + Copy + use<> {
    Size::new(size).thousandths()
}

/// Whether an unbound claim is empty, and its StatefulSet would create a different one now.
fn is_outdated(claim: &ObservedClaim, pool: &Pool, set: &ObservedPool) -> bool {
    let has_other_class = match &pool.storage.class_name {
        Some(class) => claim.class.as_ref() != Some(class),
        // The API server writes the default class into a claim, so only its age shows that an earlier
        // manifest may have named the class.
        None => claim.class.is_some() && claim.created_unix_ms < set.created_unix_ms,
    };
    !claim.has_source
        && (has_other_class || thousandths(&claim.requested) != thousandths(&pool.storage.size.0))
}

fn report_outdated(namespace: &str, claims: &[&ObservedClaim]) -> Option<Finding> {
    let first_peer = names::peer_of_claim(&claims.first()?.name);
    let names: Vec<&str> = claims.iter().map(|claim| claim.name.as_str()).collect();
    let facts = format!(
        "Volume claims that were never bound still ask for the storage of an earlier manifest: {}.",
        first_and_count(&names)
    );
    // A condition shows the command as it is. In another namespace, the same names may belong to claims with
    // data.
    let delete = ["-n", namespace, "delete", "pvc"];
    let command = Command::kubectl(delete.into_iter().chain(names.into_iter().take(CLAIMS_NAMED_MAX)));
    let step = NextStep::run("They hold no data. Delete them, and Kubernetes creates them again", command);
    Some(Finding::degraded(Reason::VolumeNotBound, facts, step).with_subject(first_peer))
}

fn report_trouble(claim: &ObservedClaim) -> Option<Finding> {
    let name = claim.name.as_str();
    let facts =
        format!("Volume claim {name} is not bound or does not grow: {}", claim.trouble.as_ref()?.message);
    let step = NextStep::run("Look at its Events", Command::kubectl(["describe", "pvc", name]));
    Some(Finding::degraded(Reason::VolumeTrouble, facts, step))
}

/// Warns of bound claims that cannot follow the manifest.
fn report_kept_settings(pool: &Pool, claims: &[&ObservedClaim]) -> Option<Finding> {
    let storage = &pool.storage;
    let differing = claims.iter().filter(|claim| {
        let has_other_class = storage.class_name.is_some() && claim.class != storage.class_name;
        has_other_class || thousandths(&claim.requested) > thousandths(&storage.size.0)
    });
    let names: Vec<&str> = differing.map(|claim| claim.name.as_str()).collect();
    let facts = format!(
        "The storage settings of pool {} apply only to new volumes, because a volume keeps its class and cannot shrink: {}.",
        pool.name,
        first_and_count(&names)
    );
    (!names.is_empty()).then(|| Finding::new(FindingKind::Warning, Reason::VolumesDiffer, facts))
}

/// Recreates a StatefulSet if an immutable field differs. Pods and volumes stay.
fn recreate(network: &Validated, pool: &Pool, current: &ObservedPool) -> Option<Step> {
    let uid = current.uid.clone()?;
    let wanted = stateful_set::immutable(network, pool);
    // The API server adds nothing to these parts, so a field that only the StatefulSet has was removed from
    // the manifest.
    let has_removal = |wanted: &Value, live: &Value| {
        let paths = ["/0/spec/storageClassName", "/0/metadata/labels", "/0/metadata/annotations"];
        paths.iter().any(|path| wanted.pointer(path) != live.pointer(path))
    };
    let differing = wanted.as_object().into_iter().flatten().filter(|(name, value)| {
        let live = &current.immutable[name.as_str()];
        !is_within(value, live) || has_removal(value, live)
    });
    let names: Vec<&str> = differing.map(|(name, _)| name.as_str()).collect();
    if current.immutable.is_null() || names.is_empty() {
        return None;
    }
    let set = names::pool(&network.name, &pool.name);
    let why = format!(
        "StatefulSet {set} is recreated, and its pods stay: {} cannot be changed in place.",
        names.join(", ")
    );
    Some(Step::RecreateSet { set, uid, why })
}

/// Expands volumes to the size of their pool.
fn grow(decision: &mut Decision, pool: &Pool, claims: &[&ObservedClaim]) {
    let size = &pool.storage.size;
    let mut fixed = Vec::new();
    let mut growing = Vec::new();
    for claim in claims {
        let requested = thousandths(&claim.requested);
        let is_smaller = requested < thousandths(&size.0);
        let lacks_room =
            claim.capacity.as_ref().is_some_and(|capacity| thousandths(capacity) < thousandths(&size.0));
        // An expansion that has failed can be retried with a lower size (kubernetes.io, "Recovering from
        // Failure when Expanding Volumes").
        let is_excessive = lacks_room && claim.trouble.is_some() && requested > thousandths(&size.0);
        if is_smaller && claim.can_grow == Some(false) {
            fixed.push(claim.name.as_str());
        } else if is_smaller || is_excessive {
            decision.steps.push(Step::GrowClaim { claim: claim.name.clone(), size: size.to_string() });
            growing.push(claim.name.as_str());
        } else if lacks_room {
            growing.push(claim.name.as_str());
        }
    }
    if !growing.is_empty() {
        let facts = format!("Volumes grow to {size}: {}.", first_and_count(&growing));
        decision.report(Finding::progressing(Reason::VolumesGrowing, facts));
    }
    if !fixed.is_empty() {
        let facts = format!(
            "Volumes of pool {} cannot grow to {size}, because their StorageClass does not allow it: {}.",
            pool.name,
            first_and_count(&fixed)
        );
        let step = "New peers get the larger size. Set allowVolumeExpansion on the class, put storage.size back, or add a pool with \
                    larger volumes and scale this pool down to 0.";
        decision.report(Finding::degraded(Reason::VolumesCannotGrow, facts, step));
    }
}

/// Whether `current` contains every field of `wanted` with the same value. Fields that the API server adds
/// are ignored, and quantities are compared by value.
fn is_within(wanted: &Value, current: &Value) -> bool {
    match (wanted, current) {
        (Value::Object(wanted), Value::Object(current)) => wanted
            .iter()
            .all(|(name, value)| current.get(name).is_some_and(|current| is_within(value, current))),
        (Value::Array(wanted), Value::Array(current)) => {
            wanted.len() == current.len()
                && wanted.iter().zip(current).all(|(wanted, current)| is_within(wanted, current))
        }
        (wanted, current) if wanted == current => true,
        (wanted, current) => {
            let size = |value: &Value| {
                let number = value.as_u64().map(|number| number.to_string());
                Size::new(number.or_else(|| value.as_str().map(str::to_owned))?).thousandths()
            };
            size(wanted).is_some_and(|wanted| Some(wanted) == size(current))
        }
    }
}
