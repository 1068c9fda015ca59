//! Finds the [refusals](crate::hold) that depend on the names of a network's peers, registers, volumes and
//! locations.
//! [`sorcha_crds::refused_values`] finds those that a value shows by itself.

use serde_json::Value;
use sorcha_crds::Problem;

use crate::model::backup::WantedBackup;
use crate::model::network::{Validated, pool_path};
use crate::model::wanted_register;
use crate::permissions::PermissionCheck;
use crate::{denied, names};

pub(super) fn find(network: &Validated) -> Vec<Problem> {
    let mut refusals = denied::find_mistaken_names(network);
    refusals.extend(wanted_register::find_mistaken_names(network));
    let check = PermissionCheck::new(network);
    for (index, application) in network.spec.applications.iter().enumerate() {
        refusals.extend(check.find_refusals(&format!("spec.applications[{index}]"), application));
    }
    refusals.extend(find_backup_to_restored_location(network));
    refusals.extend(find_mounts_of_whole_state(network));
    refusals
}

/// `restore.from` promises that a location is only read.
fn find_backup_to_restored_location(network: &Validated) -> Option<Problem> {
    let backup = WantedBackup::of(network)?;
    let address = backup.restore_from?.address;
    let message = format!(
        "{address} is also spec.backup.to, so this network would write to that backup: in a test network, remove spec.backup.to. To \
         continue the backup of a lost network, remove this field."
    );
    (address == backup.location.address).then(|| Problem::new("spec.backup.restore.from", message))
}

/// A container that mounts the whole volume `state` can change the peer's store and read its key.
fn find_mounts_of_whole_state(network: &Validated) -> Vec<Problem> {
    fn list(value: &Value) -> impl Iterator<Item = (usize, &Value)> {
        value.as_array().into_iter().flatten().enumerate()
    }
    let is_whole_state = |mount: &Value| {
        let mut paths = ["subPath", "subPathExpr"].into_iter().filter_map(|field| mount[field].as_str());
        mount["name"] == "state" && paths.all(|path| path.split('/').all(|part| ["", "."].contains(&part)))
    };
    let message = "mounts the whole volume of the peer, so this container could change the peer's store and read its key: add a \
                   directory of its own, such as `subPath: app`.";
    let mut refusals = Vec::new();
    for (pool_index, pool) in network.pools.iter().enumerate() {
        let Some(template) = &pool.pod_template else { continue };
        for kind in ["containers", "initContainers"] {
            let others = list(&template.0["spec"][kind])
                .filter(|(_, container)| container["name"] != names::CONTAINER);
            for (index, container) in others {
                let path = format!("{}.podTemplate.spec.{kind}[{index}].volumeMounts", pool_path(pool_index));
                let whole = list(&container["volumeMounts"]).filter(|(_, mount)| is_whole_state(mount));
                refusals.extend(whole.map(|(mount, _)| Problem::new(format!("{path}[{mount}]"), message)));
            }
        }
    }
    refusals
}
