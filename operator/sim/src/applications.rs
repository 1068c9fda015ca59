//! Simulates the Secrets behind `spec.applications`, without cryptography: their root, and the directory that
//! each serving pool mounts.

use sorcha_operator_plan::applications::{
    ApplicationRootSecret, ApplicationsPlan, ObservedApplications, ObservedServerCertificate, serving_pools,
};
use sorcha_operator_plan::{ObservedNetwork, names};

use crate::cluster::{Cluster, DAY_MS, NETWORK};
use crate::objects::{Manifest, Other, secret_named};
use crate::world::World;
use crate::write::{RequestFailed, send_write};

pub(crate) fn observe(
    cluster: &Cluster,
    manifest: &Manifest,
    observed: &ObservedNetwork,
) -> ObservedApplications {
    let pools = serving_pools(&manifest.validated, observed);
    if pools.is_empty() {
        return ObservedApplications::default();
    }
    let mut applications = cluster.applications.clone();
    applications.directories.retain(|pool, _| {
        pools.contains(&pool.as_str()) && cluster.has_secret(names::application_service(NETWORK, pool))
    });
    let token_secrets = manifest.resource.spec.applications.iter().filter_map(|it| it.token_secret.clone());
    applications.tokens =
        token_secrets.map(|name| (name.clone(), Ok(format!("{:0>64}", hex::encode(name))))).collect();
    applications
}

/// Writes the root, or else the planned directories. Returns whether it has written.
pub(crate) fn write(
    world: &mut World,
    manifest: &Manifest,
    plan: &ApplicationsPlan,
) -> Result<bool, RequestFailed> {
    let not_after_unix_ms = world.cluster.now_ms + 3650 * DAY_MS;
    if let Some(root) = plan.root.as_ref().filter(|root| root.create) {
        let created = ApplicationRootSecret::Usable { bundle: "root".to_owned(), not_after_unix_ms };
        send_write(world, &root.secret, |world| world.cluster.applications.root = created)?;
        return Ok(true);
    }
    for write in &plan.writes {
        let secret = names::application_service(NETWORK, &write.pool);
        send_write(world, &secret, |world| {
            let version = world.cluster.new_uid();
            let directory = world.cluster.applications.directories.entry(write.pool.clone()).or_default();
            if let Some(names) = write.issue_for.clone() {
                directory.certificate =
                    Some(ObservedServerCertificate { names, not_after_unix_ms, is_of_root: true });
            }
            directory.list.clone_from(&write.list);
            directory.cluster_keys.clone_from(&write.cluster_keys);
            directory.digest = version.to_string();
            directory.is_complete = true;
            world
                .cluster
                .others
                .insert(secret_named(secret.clone()), Other { owner: manifest.uid, applied: 0 });
        })?;
    }
    Ok(!plan.writes.is_empty())
}
