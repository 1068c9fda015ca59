//! The steps of a recovery, and how each is executed. No step deletes a volume or the key of a CA.

use std::fmt;

use kube::api::{DeleteParams, Patch};
use serde_json::{Value, json};
use sorcha_cli::Failure;
use sorcha_operator_kube::{Kind, peers_of};
use sorcha_operator_plan::names;

use super::objects::{Collection, Deadline, name_of, uid_of};
use super::roots::{OldRoot, retire_root};
use super::survey::{name_copy, validate_manifest};
use super::volumes::{ANNOTATION_SET_ASIDE, Rebinding, describe_volume, volume_of};
use crate::cluster::Cluster;

/// Annotation of a network that a recovery has paused: the chosen volumes, separated by commas. A repeated
/// command continues with them.
pub(super) const ANNOTATION_RECOVERING: &str = "sorcha.org/recovering";
const ANNOTATION_LAST_APPLIED: &str = "kubectl.kubernetes.io/last-applied-configuration";

pub(super) enum RecoveryStep {
    CreateNamespace(Value),
    /// Sets the reclaim policy of these volumes to `Retain`.
    RetainVolumes(Vec<String>),
    /// Pauses the network and deletes its pods, so that it can get these volumes.
    StopPeers(Vec<String>),
    Rebind(Box<Rebinding>),
    CreateSecret(Value),
    ReplaceSecret {
        current: Value,
        export: Value,
    },
    CreateNetwork(Value),
    RetireRoot(Box<OldRoot>),
    /// Deletes the objects from which the operator concludes that a lost CA is still in use.
    ReplaceLostAuthority(Vec<(Kind, Value)>),
    StartPeers,
}

impl fmt::Display for RecoveryStep {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::CreateNamespace(namespace) => write!(out, "Create the namespace {}.", name_of(namespace)),
            Self::RetainVolumes(volumes) => {
                write!(out, "Set the reclaim policy Retain on {}.", volumes.join(", "))
            }
            Self::StopPeers(_) => write!(out, "Pause the network, and stop all peers."),
            Self::Rebind(rebinding) => {
                let Rebinding { volume, claim, replaced_claim } = &**rebinding;
                write!(out, "Bind the claim {} to the volume {}.", name_of(claim), describe_volume(volume))?;
                match replaced_claim.as_ref().and_then(volume_of).filter(|other| *other != name_of(volume)) {
                    Some(other) => write!(out, " Its current volume {other} is kept, but no longer used."),
                    None => Ok(()),
                }
            }
            Self::CreateSecret(secret) => write!(out, "Create the Secret {} from its file.", name_of(secret)),
            Self::ReplaceSecret { current, .. } => {
                let name = name_of(current);
                write!(
                    out,
                    "Replace the CA in {name} with the export. The current CA is kept in {}.",
                    name_copy(name)
                )
            }
            Self::CreateNetwork(network) => {
                write!(out, "Create the network {} from its manifest.", name_of(network))
            }
            Self::RetireRoot(root) => write!(
                out,
                "Add the root {} to retiredRoots of {} in spec.partners.",
                root.details.sha256, root.trust_domain
            ),
            Self::ReplaceLostAuthority(objects) => {
                let describe =
                    |(kind, object): &(Kind, Value)| format!("{} {}", kind.name(), name_of(object));
                let objects = objects.iter().map(describe).collect::<Vec<_>>().join(", ");
                write!(
                    out,
                    "Delete {objects}, so that the operator creates a new CA. All peers reconnect once."
                )
            }
            Self::StartPeers => write!(out, "End the pause, so that the peers start."),
        }
    }
}

pub(super) struct StepRunner<'a> {
    pub(super) cluster: &'a Cluster,
    pub(super) network: &'a str,
    pub(super) deadline: Deadline,
}

impl StepRunner<'_> {
    pub(super) async fn execute(&self, step: &RecoveryStep) -> Result<(), Failure> {
        match step {
            RecoveryStep::CreateNamespace(namespace) => {
                Collection::namespaces(self.cluster).create(namespace).await
            }
            RecoveryStep::RetainVolumes(volumes) => {
                for volume in volumes {
                    let patch = json!({"spec": {"persistentVolumeReclaimPolicy": "Retain"}});
                    Collection::volumes(self.cluster).merge(volume, patch).await?;
                }
                Ok(())
            }
            RecoveryStep::StopPeers(volumes) => self.stop_peers(volumes).await,
            RecoveryStep::Rebind(rebinding) => self.rebind(rebinding).await,
            RecoveryStep::CreateSecret(secret) => self.collection(Kind::Secret).create(secret).await,
            RecoveryStep::ReplaceSecret { current, export } => self.replace_secret(current, export).await,
            RecoveryStep::CreateNetwork(manifest) => {
                let mut network = manifest.clone();
                let last_applied = &mut network["metadata"]["annotations"][ANNOTATION_LAST_APPLIED];
                if last_applied.is_null() {
                    *last_applied = manifest.to_string().into();
                }
                self.collection(Kind::SorchaPeerNetwork).create(&network).await
            }
            RecoveryStep::RetireRoot(root) => self.retire(root).await,
            RecoveryStep::ReplaceLostAuthority(objects) => {
                for (kind, object) in objects {
                    self.collection(*kind).delete(object, DeleteParams::default()).await?;
                }
                Ok(())
            }
            RecoveryStep::StartPeers => self.set_pause(None).await,
        }
    }

    fn collection(&self, kind: Kind) -> Collection<'_> {
        Collection::of(self.cluster, kind)
    }

    async fn read_network(&self) -> Result<Value, Failure> {
        let network = self.collection(Kind::SorchaPeerNetwork).get(self.network).await?;
        network.ok_or_else(|| Failure::Failed(format!("{} was deleted during the recovery", self.network)))
    }

    async fn set_pause(&self, volumes: Option<String>) -> Result<(), Failure> {
        let patch = json!({
            "metadata": {"annotations": {ANNOTATION_RECOVERING: volumes}},
            "spec": {"paused": volumes.is_some().then_some(true)},
        });
        self.collection(Kind::SorchaPeerNetwork).merge(self.network, patch).await
    }

    async fn stop_peers(&self, volumes: &[String]) -> Result<(), Failure> {
        self.set_pause(Some(volumes.join(","))).await?;
        loop {
            let network = self.read_network().await?;
            if network["spec"]["paused"] != true {
                return Err(Failure::Refused(
                    "another program has reset spec.paused: suspend Argo CD or Flux, and repeat this command"
                        .to_owned(),
                ));
            }
            if network["status"]["observedGeneration"] == network["metadata"]["generation"] {
                break;
            }
            self.deadline.pause("no operator has seen that the network is paused").await?;
        }
        // Without `orphan`, Kubernetes may delete the claims with their StatefulSet or pod, depending on
        // `storage.retain`.
        for kind in [Kind::StatefulSet, Kind::Pod] {
            let collection = self.collection(kind);
            let objects = collection.list(&peers_of(self.network)).await?;
            for object in &objects {
                collection.delete(object, DeleteParams::orphan()).await?;
            }
            for object in &objects {
                collection.await_deletion(object, self.deadline).await?;
            }
        }
        Ok(())
    }

    async fn rebind(&self, Rebinding { volume, claim, replaced_claim }: &Rebinding) -> Result<(), Failure> {
        let claims = self.collection(Kind::PersistentVolumeClaim);
        let volumes = Collection::volumes(self.cluster);
        if let Some(current) = claims.get(name_of(claim)).await? {
            // Only the volume that the plan has seen is protected by `Retain`.
            let is_planned = |planned: &Value| {
                uid_of(planned) == uid_of(&current) && volume_of(planned) == volume_of(&current)
            };
            if !replaced_claim.as_ref().is_some_and(is_planned) {
                let name = name_of(claim);
                return Err(Failure::Refused(format!(
                    "the claim {name} has changed meanwhile: repeat this command"
                )));
            }
            if let Some(other) = volume_of(&current).filter(|other| *other != name_of(volume))
                && volumes.get(other).await?.is_some()
            {
                volumes
                    .merge(other, json!({"metadata": {"annotations": {ANNOTATION_SET_ASIDE: "true"}}}))
                    .await?;
            }
            claims.delete(&current, DeleteParams::default()).await?;
            claims.await_deletion(&current, self.deadline).await?;
        }
        // The volume stays reserved for the claim's name, so that no other claim can take it.
        let reservation = json!({
            "metadata": {"annotations": {ANNOTATION_SET_ASIDE: null}},
            "spec": {"claimRef": {"uid": null, "resourceVersion": null}},
        });
        volumes.merge(name_of(volume), reservation).await?;
        claims.create(claim).await
    }

    async fn replace_secret(&self, current: &Value, export: &Value) -> Result<(), Failure> {
        let secrets = self.collection(Kind::Secret);
        let copy = name_copy(name_of(current));
        if secrets.get(&copy).await?.is_none() {
            // An admission policy may demand the user's labels. With the operator's labels, the copy could be
            // pruned.
            let mut labels = current["metadata"]["labels"].as_object().cloned().unwrap_or_default();
            let of_operator = names::labels(self.network);
            labels.retain(|key, _| !of_operator.contains_key(key));
            let metadata = json!({"name": copy, "labels": labels});
            secrets.create(&json!({"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "data": current["data"]})).await?;
        }
        // One write, because the operator might create yet another CA while the Secret is missing.
        let mut patch = json!({
            "metadata": {"resourceVersion": current["metadata"]["resourceVersion"]},
            "data": export["data"].as_object().cloned().unwrap_or_default(),
            "stringData": export["stringData"],
        });
        for key in current["data"].as_object().into_iter().flat_map(serde_json::Map::keys) {
            patch["data"][key] = export["data"][key].clone();
        }
        secrets.merge(name_of(current), patch).await
    }

    async fn retire(&self, root: &OldRoot) -> Result<(), Failure> {
        let mut network = self.read_network().await?;
        let mut partners = validate_manifest(&network)?.spec.partners;
        retire_root(&mut partners, root);
        network["spec"]["partners"] = json!(partners);
        validate_manifest(&network)?;
        let patch = json!([
            {"op": "test", "path": "/metadata/generation", "value": network["metadata"]["generation"]},
            {"op": "add", "path": "/spec/partners", "value": partners},
        ]);
        let patch = Patch::Json(serde_json::from_value(patch).map_err(Failure::failed)?);
        self.collection(Kind::SorchaPeerNetwork).patch(self.network, patch).await?;
        if self.read_network().await?["spec"]["partners"].is_array() {
            return Ok(());
        }
        Err(Failure::Refused(
            "spec.partners did not stay in the manifest: upgrade the operator's chart, and suspend Argo CD or Flux".to_owned(),
        ))
    }
}
