//! Finds the [refusals](crate::hold) that depend on the names of a network's peers, registers and locations.
//! [`sorcha_crds::refused_values`] finds those that a value shows by itself.

use sorcha_crds::Problem;

use crate::denied;
use crate::model::backup::WantedBackup;
use crate::model::network::Validated;
use crate::model::wanted_register;

/// Each refused value, with the step that cures it.
pub(super) fn find(network: &Validated) -> Vec<Problem> {
    let mut refusals = denied::find_mistaken_names(network);
    refusals.extend(wanted_register::find_mistaken_names(network));
    refusals.extend(find_short_names_in_rights(network));
    refusals.extend(find_backup_to_restored_location(network));
    refusals
}

/// A peer that is no member of a private register takes its short name for an open register.
fn find_short_names_in_rights(network: &Validated) -> Vec<Problem> {
    let private = wanted_register::wanted(network);
    let mut refusals = Vec::new();
    for (index, application) in network.spec.applications.iter().enumerate() {
        for name in application.write.iter().filter(|name| !network.spec.open_registers.contains(name)) {
            let full_name = format!("{}/{}", network.spec.tls.trust_domain, name.to_ascii_lowercase());
            if private.iter().any(|register| register.name == full_name) {
                let message = format!(
                    "'{name}' would be an open register, which every peer can read: write {full_name} for the private one, or list \
                     '{name}' in spec.openRegisters."
                );
                refusals.push(Problem::new(format!("spec.applications[{index}].write"), message));
            }
        }
    }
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
