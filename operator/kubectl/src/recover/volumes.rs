//! Decides which surviving volume each claim gets back. A released volume still names its former claim in
//! `spec.claimRef`.
//!
//! A released volume may also be a disk that the administrator has replaced on purpose. So a claim that
//! exists is moved only if no claim of the network has outlived the loss, or if the administrator names the
//! volume.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use sorcha_cli::Failure;
use sorcha_operator_plan::{Validated, names};

use super::args::VolumeChoice;
use super::objects::{annotation_of, is_terminating, name_of, uid_of};

/// Annotation of a volume that a recovery has replaced with an older one. No later recovery chooses it by
/// itself.
pub(super) const ANNOTATION_SET_ASIDE: &str = "sorcha.org/set-aside";
/// Annotation of a claim that a recovery has created.
const ANNOTATION_RECOVERED: &str = "sorcha.org/recovered";

/// A claim that gets a surviving volume.
#[derive(Debug, Clone)]
pub(super) struct Rebinding {
    pub(super) volume: Value,
    pub(super) claim: Value,
    /// The claim that has this name now.
    pub(super) replaced_claim: Option<Value>,
}

#[derive(Debug, Default)]
pub(super) struct VolumePlan {
    pub(super) rebindings: Vec<Rebinding>,
    /// The claims of peers that will start with an empty volume.
    pub(super) empty_claims: Vec<String>,
    /// The network's released volumes that stay unused, each with its former claim.
    pub(super) unused: Vec<String>,
}

/// The claims of a namespace, and the volumes that name a claim in it.
#[derive(Default)]
pub(super) struct VolumeInventory {
    pub(super) claims: Vec<Value>,
    pub(super) volumes: Vec<Value>,
}

impl VolumeInventory {
    /// `named` are the volumes of `--volume`.
    pub(super) fn plan(
        &self,
        network: &Validated,
        named: &[String],
        choice: Option<VolumeChoice>,
    ) -> Result<VolumePlan, Failure> {
        let wanted = list_wanted_claims(network);
        let backup_claim = network.spec.backup.as_ref().and_then(|backup| backup.claim_name.as_deref());
        let is_wanted = |claim: &str| wanted.contains_key(claim) || backup_claim == Some(claim);
        for name in named {
            if !self.volumes.iter().any(|volume| name_of(volume) == name && is_wanted(claim_of(volume))) {
                return Err(Failure::Usage(format!(
                    "--volume {name} has not belonged to a peer in the manifest: see the column CLAIM of `kubectl get pv`"
                )));
            }
        }
        let is_recreated = self.is_recreated(&wanted);
        if is_recreated && choice.is_none() && named.is_empty() {
            return Err(Failure::Refused(format!(
                "{} has new volumes that may hold transactions, and its old volumes still exist. To return to the old volumes, first \
                 back up the network, and add --use-volumes old. To stay on the new volumes, add --use-volumes current",
                network.name
            )));
        }
        let mut plan = VolumePlan::default();
        for (claim, labels) in &wanted {
            match self.choose(claim, named, is_recreated && choice == Some(VolumeChoice::Old))? {
                Some(volume) => plan.rebindings.push(self.rebind(network, volume, labels)),
                None if self.claim(claim).and_then(volume_of).is_none() => {
                    plan.empty_claims.push(claim.clone());
                }
                None => {}
            }
        }
        // The backup's pod is not stopped, so its claim is restored only if it is missing.
        if let Some(claim) = backup_claim.filter(|claim| self.claim(claim).is_none()) {
            plan.rebindings.extend(
                self.choose(claim, named, false)?
                    .map(|volume| self.rebind(network, volume, &json!(network.spec.common_labels))),
            );
        }
        let prefix = format!("state-{}-", network.name);
        for volume in self.list_released() {
            let claim = claim_of(volume);
            let is_chosen = plan.rebindings.iter().any(|rebinding| rebinding.volume == *volume);
            if !is_chosen && (claim.starts_with(&prefix) || is_wanted(claim)) {
                plan.unused.push(format!("{} of {claim}", name_of(volume)));
            }
        }
        Ok(plan)
    }

    fn claim(&self, name: &str) -> Option<&Value> {
        self.claims.iter().find(|claim| name_of(claim) == name)
    }

    /// The volumes that no lasting claim is bound to, or is about to be bound to.
    pub(super) fn list_released(&self) -> impl Iterator<Item = &Value> {
        self.volumes.iter().filter(|volume| {
            let is_bound = |claim: &Value| match volume["spec"]["claimRef"]["uid"].as_str() {
                Some(uid) => uid == uid_of(claim),
                None => volume_of(claim) == Some(name_of(volume)),
            };
            !self.claim(claim_of(volume)).is_some_and(|claim| is_bound(claim) && !is_terminating(claim))
        })
    }

    fn list_candidates(&self, claim: &str) -> Vec<&Value> {
        let released = self.list_released().filter(|volume| claim_of(volume) == claim);
        released.filter(|volume| annotation_of(volume, ANNOTATION_SET_ASIDE).is_none()).collect()
    }

    /// Whether new claims have taken the place of lost ones, and no claim has outlived that loss.
    fn is_recreated(&self, wanted: &BTreeMap<String, Value>) -> bool {
        let claims = wanted.keys().filter_map(|name| self.claim(name));
        let displaced = |claim: &Value| {
            let mut volumes = self.list_candidates(name_of(claim));
            volumes.retain(|volume| volume_of(claim) != Some(name_of(volume)));
            volumes
        };
        // The API server writes all times in UTC, so their texts sort by time.
        let releases = claims
            .clone()
            .flat_map(displaced)
            .map(|volume| volume["status"]["lastPhaseTransitionTime"].as_str());
        let Some(lost_at) = releases.min() else { return false };
        !claims.into_iter().any(|claim| {
            let is_older = claim["metadata"]["creationTimestamp"].as_str() < lost_at;
            annotation_of(claim, ANNOTATION_RECOVERED).is_some() || is_older && displaced(claim).is_empty()
        })
    }

    fn choose(&self, name: &str, named: &[String], may_replace: bool) -> Result<Option<&Value>, Failure> {
        let is_named =
            |volume: &&Value| claim_of(volume) == name && named.iter().any(|named| named == name_of(volume));
        let mut volumes: Vec<&Value> = self.list_released().filter(is_named).collect();
        if volumes.is_empty() {
            volumes = self.list_candidates(name);
            if let Some(claim) = self.claim(name).filter(|_| !may_replace) {
                // A claim that is being deleted, or that waits for a released volume, gets that volume.
                volumes.retain(|volume| volume_of(claim) == Some(name_of(volume)));
            }
        }
        match volumes.as_slice() {
            [] => Ok(None),
            [volume] if is_terminating(volume) => Err(Failure::Refused(format!(
                "the volume {} of {name} is being deleted, so no claim can use it: take a snapshot of its disk now",
                name_of(volume)
            ))),
            [volume] => Ok(Some(*volume)),
            several => {
                let volumes: Vec<String> = several.iter().copied().map(describe_volume).collect();
                Err(Failure::Refused(format!(
                    "the claim {name} has had several volumes, so name the right one with --volume: {}",
                    volumes.join(", ")
                )))
            }
        }
    }

    fn rebind(&self, network: &Validated, volume: &Value, labels: &Value) -> Rebinding {
        let spec = &volume["spec"];
        let mut annotations = network.spec.common_annotations.clone();
        annotations.extend(names::keep_annotations());
        annotations.insert(ANNOTATION_RECOVERED.to_owned(), "true".to_owned());
        let claim = json!({
            "apiVersion": "v1",
            "kind": "PersistentVolumeClaim",
            "metadata": {"name": claim_of(volume), "labels": labels, "annotations": annotations},
            "spec": {
                "volumeName": name_of(volume),
                // Without the empty name, Kubernetes would set the default class, and the volume would not
                // match.
                "storageClassName": spec["storageClassName"].as_str().unwrap_or_default(),
                "volumeAttributesClassName": spec["volumeAttributesClassName"],
                "accessModes": spec["accessModes"],
                "resources": {"requests": spec["capacity"]},
            },
        });
        Rebinding { volume: volume.clone(), claim, replaced_claim: self.claim(claim_of(volume)).cloned() }
    }
}

/// The name and the labels of each peer's claim.
fn list_wanted_claims(network: &Validated) -> BTreeMap<String, Value> {
    let mut claims = BTreeMap::new();
    for pool in &network.pools {
        let mut labels = network.spec.common_labels.clone();
        labels.extend(names::pool_selector(&network.name, &pool.name));
        for ordinal in 0..pool.peers() {
            claims.insert(names::claim(&network.name, &pool.name, ordinal), json!(labels));
        }
    }
    claims
}

pub(super) fn claim_of(volume: &Value) -> &str {
    volume["spec"]["claimRef"]["name"].as_str().unwrap_or_default()
}

pub(super) fn volume_of(claim: &Value) -> Option<&str> {
    claim["spec"]["volumeName"].as_str()
}

pub(super) fn describe_volume(volume: &Value) -> String {
    let created = volume["metadata"]["creationTimestamp"].as_str().unwrap_or_default();
    format!("{} (created {created})", name_of(volume))
}

#[cfg(test)]
mod tests {
    use super::*;

    const BEFORE: &str = "2027-01-01T00:00:00Z";
    const LOSS: &str = "2027-02-01T00:00:00Z";
    const AFTER: &str = "2027-03-01T00:00:00Z";

    impl VolumeInventory {
        fn with_released(mut self, volume: &str, peer: u32) -> Self {
            self.volumes.push(json!({
                "metadata": {"name": volume},
                "spec": {"claimRef": {"name": names::claim("a", "peers", peer), "uid": volume}},
                "status": {"lastPhaseTransitionTime": LOSS},
            }));
            self
        }

        fn with_bound(mut self, volume: &str, peer: u32, created: &str) -> Self {
            self.claims.push(json!({
                "metadata": {"name": names::claim("a", "peers", peer), "uid": volume, "creationTimestamp": created},
                "spec": {"volumeName": volume},
            }));
            self.with_released(volume, peer)
        }

        /// The volumes that a network of two peers gets back, or the exit code.
        fn chosen(&self, named: &[&str], choice: Option<VolumeChoice>) -> Result<String, u8> {
            let spec = sorcha_crds::SorchaPeerNetworkSpec { replicas: 2, ..Default::default() };
            let network =
                sorcha_operator_plan::validate(&sorcha_crds::SorchaPeerNetwork::new("a", spec)).unwrap();
            let named: Vec<String> = named.iter().map(ToString::to_string).collect();
            let plan = self.plan(&network, &named, choice).map_err(|failure| failure.code())?;
            Ok(plan
                .rebindings
                .iter()
                .map(|rebinding| name_of(&rebinding.volume))
                .collect::<Vec<_>>()
                .join(" "))
        }
    }

    fn lost() -> VolumeInventory {
        VolumeInventory::default().with_released("old-0", 0).with_released("old-1", 1)
    }

    #[test]
    fn a_missing_claim_gets_its_volume_unless_it_has_had_several() {
        assert_eq!(lost().with_released("scaled-away", 2).chosen(&[], None).unwrap(), "old-0 old-1");
        let ambiguous = lost().with_released("broken", 1);
        assert_eq!(ambiguous.chosen(&[], None), Err(4));
        assert_eq!(ambiguous.chosen(&["old-1"], None).unwrap(), "old-0 old-1");
        assert_eq!(ambiguous.chosen(&["mistyped"], None), Err(2));
    }

    #[test]
    fn a_recreated_network_leaves_its_new_volumes_only_by_choice() {
        let recreated = lost().with_bound("new-0", 0, AFTER).with_bound("new-1", 1, AFTER);
        assert_eq!(recreated.chosen(&[], None), Err(4));
        assert_eq!(recreated.chosen(&[], Some(VolumeChoice::Current)).unwrap(), "");
        assert_eq!(recreated.chosen(&[], Some(VolumeChoice::Old)).unwrap(), "old-0 old-1");
    }

    #[test]
    fn a_disk_that_was_replaced_on_purpose_returns_only_by_name() {
        let replaced = VolumeInventory::default().with_released("broken", 1);
        let replaced = replaced.with_bound("first", 0, BEFORE).with_bound("new", 1, AFTER);
        assert_eq!(replaced.chosen(&[], Some(VolumeChoice::Old)).unwrap(), "");
        assert_eq!(replaced.chosen(&["broken"], None).unwrap(), "broken");
    }

    #[test]
    fn a_claim_that_is_being_deleted_keeps_its_volume() {
        let mut inventory = VolumeInventory::default().with_bound("own", 0, BEFORE);
        inventory.claims[0]["metadata"]["deletionTimestamp"] = AFTER.into();
        assert_eq!(inventory.chosen(&[], None).unwrap(), "own");
    }
}
