//! Simulates the objects behind `spec.backup`: the Secret with the writer's certificate, and its Deployment.
//! The writer always succeeds.

use serde_json::Value;
use sorcha_operator_plan::backup::{
    BackupPlan, ObservedBackup, SourceRecord, WriterCertificate, WriterReport,
};
use sorcha_operator_plan::names;
use sorcha_operator_plan::observed::ObservedCertificate;

use crate::cluster::{BACKUP_LOCATION, Cluster, DAY_MS, NETWORK};
use crate::objects::{BackupWriter, Manifest, Other, secret_named};
use crate::requests::digest;
use crate::world::World;
use crate::world::check::{authorize, check_backup_move};
use crate::write::{RequestFailed, send_write};

/// The writer completes a run this often.
const INTERVAL_MS: i64 = 60_000;

pub(crate) fn observe(cluster: &Cluster) -> ObservedBackup {
    ObservedBackup {
        certificate: cluster
            .backup_certificate
            .clone()
            .filter(|_| cluster.has_secret(names::backup_secret(NETWORK))),
        source: cluster.backup_writer.as_ref().and_then(|writer| writer.record.clone()),
        is_rolled_out: cluster.backup_writer.is_some(),
        ..ObservedBackup::default()
    }
}

/// What the writer has last told this peer.
pub(crate) fn report(cluster: &Cluster, peer: &str) -> Option<Box<WriterReport>> {
    cluster.backup_writer.as_ref().filter(|writer| writer.peer == peer)?;
    let completed_unix_ms = Some(cluster.now_ms - cluster.now_ms % INTERVAL_MS);
    Some(Box::new(WriterReport {
        location: BACKUP_LOCATION.to_owned(),
        completed_unix_ms,
        ..WriterReport::default()
    }))
}

/// Executes the plan. Returns whether it has written.
pub(crate) fn write(
    world: &mut World,
    manifest: &Manifest,
    plan: &BackupPlan,
) -> Result<bool, RequestFailed> {
    let secret = secret_named(names::backup_secret(NETWORK));
    let owner = manifest.uid;
    let now_ms = world.cluster.now_ms;
    if plan.remove {
        authorize(world, "delete", "Deployment");
        send_write(world, "the backup's writer", |world| world.cluster.backup_writer = None)?;
        send_write(world, &secret.name, |world| _ = world.cluster.others.remove(&secret))?;
        return Ok(true);
    }
    if plan.issue.is_some() {
        send_write(world, &secret.name, |world| {
            world.cluster.backup_certificate =
                world.cluster.authority.as_ref().map(|root| WriterCertificate {
                    certificate: ObservedCertificate {
                        not_before_unix_ms: now_ms,
                        not_after_unix_ms: now_ms + 30 * DAY_MS,
                        is_usable: true,
                    },
                    bundle: root.bundle.clone(),
                });
            world.cluster.others.insert(secret.clone(), Other { owner, applied: 0 });
        })?;
    }
    let planned = plan.deployment.as_ref().filter(|_| world.cluster.others.contains_key(&secret));
    let live = world.cluster.backup_writer.as_ref().map(|writer| writer.applied);
    let Some(planned) = planned.filter(|planned| Some(digest(planned)) != live) else {
        return Ok(plan.issue.is_some());
    };
    authorize(world, "create", "Deployment");
    authorize(world, "patch", "Deployment");
    send_write(world, "the backup's writer", |world| apply_deployment(world, manifest, planned))?;
    Ok(true)
}

fn apply_deployment(world: &mut World, manifest: &Manifest, deployment: &Value) {
    let mut args =
        deployment["spec"]["template"]["spec"]["containers"][0]["args"].as_array().into_iter().flatten();
    let peer = args.find_map(|arg| arg.as_str()?.strip_prefix("--peer-port=")?.split('=').next());
    let mut writer = BackupWriter {
        owner: manifest.uid,
        applied: digest(deployment),
        peer: peer.expect("every writer has a peer").to_owned(),
        since_ms: world.cluster.now_ms,
        record: SourceRecord::of(deployment),
    };
    match world.cluster.backup_writer.take() {
        Some(before) if before.peer == writer.peer => writer.since_ms = before.since_ms,
        Some(before) => {
            world.note(&format!("the backup moves from {} to {}", before.peer, writer.peer));
            check_backup_move(world, manifest, &before, &writer);
        }
        None => {}
    }
    world.cluster.backup_writer = Some(writer);
}
