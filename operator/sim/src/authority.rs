//! Simulates how the operator writes the network's certificate authority (its root) and the peers'
//! certificates into Secrets, as `operator/controller/src/ca` does. There is no cryptography: a root is a
//! number, and a trust bundle is a list of numbers.

use sorcha_operator_plan::observed::{ObjectName, ObservedCertificate, RootChange, SigningRoot};
use sorcha_operator_plan::step::{CertificatePlan, RotationStep};
use sorcha_operator_plan::{NetworkPlan, names};

use crate::cluster::{DAY_MS, NETWORK};
use crate::objects::{Manifest, Other, secret_named};
use crate::world::World;
use crate::write::{RequestFailed, send_write};

/// Writes the planned root and certificates. Returns true if anything was written, so that the network is
/// planned again.
pub(crate) fn ensure_certificates(
    world: &mut World,
    manifest: &Manifest,
    plan: &NetworkPlan,
) -> Result<bool, RequestFailed> {
    let now_ms = world.cluster.now_ms;
    if plan.authority.create && world.cluster.authority.is_none() {
        send_write(world, "the authority", |world| {
            world.cluster.authority = Some(SigningRoot {
                bundle: "1".to_owned(),
                root: "1".to_owned(),
                not_before_unix_ms: now_ms,
                not_after_unix_ms: now_ms + 3650 * DAY_MS,
                is_own: true,
                ..SigningRoot::default()
            });
        })?;
        return Ok(true);
    }
    if let Some(step) = &plan.authority.rotation {
        send_write(world, "the authority", |world| rotate_root(world, step))?;
        return Ok(true);
    }
    let mut has_written = false;
    for pool in &plan.certificates {
        let secret = secret_named(pool.secret.clone());
        let is_there = world.cluster.others.contains_key(&secret);
        if !is_there || !pool.issue.is_empty() || !unplanned_peers(world, pool).is_empty() {
            send_write(world, &pool.secret, |world| issue_certificates(world, manifest, pool, secret))?;
            has_written = true;
        }
    }
    Ok(has_written)
}

/// Peers that have a certificate in the pool's Secret, but not in its plan.
fn unplanned_peers(world: &World, pool: &CertificatePlan) -> Vec<String> {
    let prefix = format!("{}-", names::pool(NETWORK, &pool.pool));
    let certified = world.cluster.certificates.keys().filter(|peer| peer.starts_with(&prefix));
    certified.filter(|peer| pool.peers.iter().all(|(name, _)| name != *peer)).cloned().collect()
}

fn issue_certificates(world: &mut World, manifest: &Manifest, pool: &CertificatePlan, secret: ObjectName) {
    let now_ms = world.cluster.now_ms;
    for peer in unplanned_peers(world, pool) {
        world.cluster.certificates.remove(&peer);
    }
    for peer in &pool.issue {
        let certificate = ObservedCertificate {
            not_before_unix_ms: now_ms,
            not_after_unix_ms: now_ms + 30 * DAY_MS,
            is_usable: true,
        };
        world.cluster.certificates.insert(peer.clone(), certificate);
    }
    world.cluster.others.insert(secret, Other { owner: manifest.uid, applied: 0 });
}

fn rotate_root(world: &mut World, step: &RotationStep) {
    world.note(&format!("the root changes: {step:?}"));
    let Some(authority) = &mut world.cluster.authority else { return };
    let next = authority.root.parse::<u32>().unwrap_or_default() + 1;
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
            world.cluster.certificates.values_mut().for_each(|it| it.is_usable = false);
        }
        RotationStep::Retire => {
            authority.bundle.clone_from(&authority.root);
            authority.change = RootChange::None;
        }
    }
}
