//! Decides the steps of a recovery from what is left of the network. The steps follow from the cluster's
//! state, so a repeated command plans only what is still missing.

use jiff::Timestamp;
use serde_json::{Value, json};
use sorcha_cli::Failure;
use sorcha_operator_kube::Kind;
use sorcha_operator_plan::{Version, applications, names};
use sorcha_pki::Authority;
use sorcha_pki::applications::ApplicationRoot;
use sorcha_pki::files::{CERTIFICATE_FILE, KEY_FILE};

use super::args::{RecoverArgs, VolumeChoice};
use super::input::RecoveryFiles;
use super::objects::{annotation_of, name_of};
use super::roots::{OldRoot, list_authority_roots, parse_roots, read_entry};
use super::step::{ANNOTATION_RECOVERING, RecoveryStep};
use super::survey::{Survey, list_referenced_secrets, name_copy};
use super::volumes::{VolumeInventory, VolumePlan, volume_of};

#[derive(Default)]
pub(super) struct RecoveryPlan {
    pub(super) network: String,
    pub(super) steps: Vec<RecoveryStep>,
    /// Fingerprints of `--trust-root` whose roots may be on the volumes of peers that do not run yet.
    pub(super) awaited_roots: Vec<String>,
    /// What the user should know before the steps.
    pub(super) notes: Vec<String>,
    /// The roots that the user must trust or drop before any step is executed.
    pub(super) unconfirmed_roots: Vec<OldRoot>,
}

pub(super) struct RecoveryPlanner<'a> {
    pub(super) args: &'a RecoverArgs,
    pub(super) files: &'a RecoveryFiles,
    pub(super) namespace: &'a str,
    pub(super) survey: &'a Survey,
    pub(super) volumes: &'a VolumeInventory,
    /// Why the user may not list volumes.
    pub(super) volumes_refusal: Option<&'a str>,
}

impl RecoveryPlanner<'_> {
    pub(super) fn plan(&self) -> Result<RecoveryPlan, Failure> {
        let Survey { network, stored, .. } = self.survey;
        let was_interrupted = self.interrupted_choice().is_some();
        if network.peers() == 0 || network.spec.paused && !was_interrupted {
            return Err(Failure::Refused(format!(
                "{} is paused or has no replicas, and a recovery needs to start its peers: change the manifest first",
                network.name
            )));
        }
        let mut plan = RecoveryPlan { network: network.name.clone(), ..RecoveryPlan::default() };
        if self.survey.lacks_namespace {
            let plain =
                || json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": self.namespace}});
            plan.steps
                .push(RecoveryStep::CreateNamespace(self.files.namespace.clone().unwrap_or_else(plain)));
        }
        self.plan_volumes(&mut plan)?;
        let stops_peers = plan.steps.iter().any(|step| matches!(step, RecoveryStep::StopPeers(_)));
        let authority = self.plan_secrets(&mut plan)?;
        match &self.files.network {
            Some(manifest) if stored.is_none() => {
                plan.steps.push(RecoveryStep::CreateNetwork(manifest.clone()));
            }
            Some(_) => {
                plan.notes.push("The network exists, so the manifest in the file is not applied.".to_owned());
            }
            None => {}
        }
        self.plan_roots(&mut plan, authority, stops_peers)?;
        if stops_peers || was_interrupted {
            plan.steps.push(RecoveryStep::StartPeers);
        }
        if !self.files.other_objects.is_empty() {
            plan.notes
                .push(format!("Apply these objects yourself: {}.", self.files.other_objects.join(", ")));
        }
        if network.spec.backup.as_ref().is_some_and(|backup| backup.restore.is_some()) {
            plan.notes.push(
                "The manifest has spec.backup.restore, so the operator may also restore the backup."
                    .to_owned(),
            );
        }
        Ok(plan)
    }

    /// The volumes that an interrupted recovery has chosen, separated by commas.
    fn interrupted_choice(&self) -> Option<&str> {
        annotation_of(self.survey.stored.as_ref()?, ANNOTATION_RECOVERING)
    }

    /// A network without transactions loses nothing by going back, so that is its default.
    fn wants_old_volumes(&self) -> bool {
        let Survey { stored, peers, .. } = self.survey;
        let is_empty = stored.is_some()
            && peers.iter().all(|peer| peer.as_ref().is_ok_and(|peer| peer.status.transactions == 0));
        self.args.use_volumes.map_or(is_empty, |choice| choice == VolumeChoice::Old)
    }

    fn choose_volumes(&self) -> Result<VolumePlan, Failure> {
        let Survey { network, stored, .. } = self.survey;
        let mut named = self.args.volumes.clone();
        named.extend(
            self.interrupted_choice().into_iter().flat_map(|list| list.split(',')).map(str::to_owned),
        );
        let choice = self.wants_old_volumes().then_some(VolumeChoice::Old).or(self.args.use_volumes);
        let volumes = self.volumes.plan(network, &named, choice)?;
        if let Some(refusal) = self.volumes_refusal.filter(|_| !volumes.empty_claims.is_empty()) {
            return Err(Failure::Refused(refusal.to_owned()));
        }
        if stored.is_none() && volumes.empty_claims.len() == network.peers() as usize {
            return Err(Failure::Refused(format!(
                "no volume of {} in the namespace {} has survived: check both names against `kubectl get pv`, or restore a backup \
                 (docs/operating/restore.md#all-disks)",
                network.name, self.namespace
            )));
        }
        Ok(volumes)
    }

    fn plan_volumes(&self, plan: &mut RecoveryPlan) -> Result<(), Failure> {
        let VolumePlan { rebindings, empty_claims, unused } = self.choose_volumes()?;
        let chosen: Vec<String> =
            rebindings.iter().map(|rebinding| name_of(&rebinding.volume).to_owned()).collect();
        let replaced =
            rebindings.iter().filter_map(|rebinding| volume_of(rebinding.replaced_claim.as_ref()?));
        let touched: Vec<&str> = replaced.chain(chosen.iter().map(String::as_str)).collect();
        let is_unprotected = |volume: &&Value| volume["spec"]["persistentVolumeReclaimPolicy"] != "Retain";
        let unprotected = self.volumes.volumes.iter().filter(is_unprotected);
        let unprotected: Vec<String> =
            unprotected.map(name_of).filter(|name| touched.contains(name)).map(str::to_owned).collect();
        if !unprotected.is_empty() {
            plan.steps.push(RecoveryStep::RetainVolumes(unprotected));
        }
        let moves_peer = rebindings
            .iter()
            .any(|rebinding| rebinding.claim["metadata"]["labels"][names::LABEL_POOL].is_string());
        if self.survey.stored.is_some() && moves_peer {
            plan.steps.push(RecoveryStep::StopPeers(chosen));
        }
        if rebindings.is_empty() && self.wants_old_volumes() && self.volumes_refusal.is_none() {
            plan.notes.push(
                "No older volume was found, so the peers keep their present ones. If transactions are missing, restore a backup \
                 (docs/operating/restore.md#all-disks)."
                    .to_owned(),
            );
        }
        plan.steps.extend(rebindings.into_iter().map(Box::new).map(RecoveryStep::Rebind));
        if !empty_claims.is_empty() {
            plan.notes.push(format!(
                "These claims have no volume, so their peers start empty: {}.",
                empty_claims.join(", ")
            ));
        }
        if !unused.is_empty() {
            plan.notes.push(format!(
                "These released volumes stay unused: {}. To use one, name it with --volume, and have its peer in the manifest.",
                unused.join(", ")
            ));
        }
        plan.notes.extend(
            self.volumes_refusal.map(|refusal| format!("Released volumes were not looked for: {refusal}.")),
        );
        Ok(())
    }

    /// Returns the Secret with the CA that the network has after the steps; `None` if the operator creates a
    /// new CA.
    fn plan_secrets(&self, plan: &mut RecoveryPlan) -> Result<Option<&Value>, Failure> {
        let Survey { network, secrets, .. } = self.survey;
        let of_peers = names::authority_secret(&network.name);
        let of_applications = names::application_root_secret(&network.name);
        let mut authority = self.survey.authority();
        for (name, export) in &self.files.secrets {
            self.check_authority(export)
                .map_err(|why| Failure::Usage(format!("the export of {name} is unusable: {why}")))?;
            let step = match secrets.get(name) {
                None => RecoveryStep::CreateSecret(export.clone()),
                Some(_) if *name != of_peers && *name != of_applications => continue,
                Some(current)
                    if self.check_authority(current).is_ok() && is_same_or_successor(current, export) =>
                {
                    continue;
                }
                Some(current) => {
                    if let Some(copy) =
                        secrets.get(&name_copy(name)).filter(|copy| copy["data"] != current["data"])
                    {
                        return Err(Failure::Refused(format!(
                            "the Secret {} has the CA that an earlier recovery replaced: export and delete that Secret first",
                            name_of(copy)
                        )));
                    }
                    RecoveryStep::ReplaceSecret { current: current.clone(), export: export.clone() }
                }
            };
            plan.steps.push(step);
            if *name == of_peers {
                authority = Some(export);
            }
        }
        if let Some(Err(why)) = authority.map(|secret| self.check_authority(secret)) {
            return Err(Failure::Refused(format!(
                "the CA in the Secret {of_peers} is unusable: {why}. Give its export with -f, or delete the Secret to get a new CA"
            )));
        }
        let is_missing =
            |name: &String| !secrets.contains_key(name) && !self.files.secrets.contains_key(name);
        for name in list_referenced_secrets(network).into_iter().filter(is_missing) {
            plan.notes.push(format!("The manifest needs the Secret {name}. Create it, or give it with -f."));
        }
        if authority.is_none() {
            plan.notes.push(format!(
                "The CA is lost, so the network gets a new one. If you have an export of the Secret {of_peers}, give it with -f instead."
            ));
        }
        if !applications::pools_with_port(&network.spec).is_empty() && is_missing(&of_applications) {
            plan.notes.push(format!(
                "The Secret {of_applications} is lost. Unless you give its export with -f, every application needs a new root."
            ));
        }
        Ok(authority)
    }

    /// Checks that the Secret of one of the network's two CAs can sign. Other Secrets pass.
    fn check_authority(&self, secret: &Value) -> Result<(), String> {
        let network = &self.survey.network;
        let [certificate, key] = [CERTIFICATE_FILE, KEY_FILE].map(|key| read_entry(secret, key));
        if name_of(secret) == names::application_root_secret(&network.name) {
            ApplicationRoot::from_pem(&certificate, &key).map_err(|error| error.to_string())?;
        } else if name_of(secret) == names::authority_secret(&network.name) {
            let authority = Authority::from_pem(&certificate, &key).map_err(|error| error.to_string())?;
            let wanted = &network.spec.tls.trust_domain;
            if authority.trust_domain() != wanted {
                return Err(format!(
                    "it is for the trust domain {}, and the manifest has {wanted}",
                    authority.trust_domain()
                ));
            }
            if authority.not_after() < Timestamp::now() {
                return Err(format!("it expired at {:.0}", authority.not_after()));
            }
        }
        Ok(())
    }

    fn plan_roots(
        &self,
        plan: &mut RecoveryPlan,
        authority: Option<&Value>,
        stops_peers: bool,
    ) -> Result<(), Failure> {
        let Self { args, survey, files, .. } = *self;
        let roots = survey.collect_roots(authority, files);
        let confirmed = roots.select(&args.trusted_roots);
        let has_export = files.secrets.contains_key(&names::authority_secret(&plan.network));
        let meets_new_authority =
            stops_peers && !has_export || survey.stored.is_none() && authority.is_none();
        if meets_new_authority && confirmed.is_empty() && !args.drop_old_roots {
            self.check_image(plan)?;
        }
        plan.steps.extend(confirmed.into_iter().map(Box::new).map(RecoveryStep::RetireRoot));
        plan.awaited_roots = args.trusted_roots.iter().filter(|root| !roots.knows(root)).cloned().collect();

        let maps = survey.trust_bundle.iter().map(|map| (Kind::ConfigMap, map.clone()));
        let remains: Vec<_> =
            maps.chain(survey.certificate_secrets().map(|secret| (Kind::Secret, secret.clone()))).collect();
        let deletes_roots = authority.is_none() && !remains.is_empty();
        if deletes_roots {
            plan.steps.push(RecoveryStep::ReplaceLostAuthority(remains));
        }
        // Those objects may have the last copy of a root, so the user decides before they are deleted.
        let is_idle = plan.steps.is_empty() && self.interrupted_choice().is_none();
        if !args.drop_old_roots && (deletes_roots || is_idle) {
            plan.unconfirmed_roots = roots.list_unconfirmed(&args.trusted_roots);
        }
        Ok(())
    }

    /// Refuses an unsupported peer, which would overwrite the old root on its volume when it meets a new CA.
    fn check_image(&self, plan: &mut RecoveryPlan) -> Result<(), Failure> {
        let Survey { network, stored, .. } = self.survey;
        let in_use = stored.as_ref().and_then(|stored| stored["status"]["pools"][0]["image"].as_str());
        let image = network.spec.image.as_deref().or(in_use).unwrap_or_default();
        match Version::from_image(image) {
            Some(version) if version < Version::OLDEST_SUPPORTED => Err(Failure::Refused(format!(
                "peers of the image {image} would overwrite the old CA's root on their volumes: set spec.image to version 0.4.0 or \
                 later, or give an export of the CA with -f"
            ))),
            Some(_) => Ok(()),
            None => {
                plan.notes.push(
                    "Continue only if the peers' image, by default that of the operator's chart, is of version 0.4.0 or later. \
                     Earlier peers overwrite the old CA's root on their volumes."
                        .to_owned(),
                );
                Ok(())
            }
        }
    }
}

/// Whether a Secret has the CA of an export, or has replaced that CA in a rotation.
fn is_same_or_successor(current: &Value, export: &Value) -> bool {
    let [signing, exported] =
        [current, export].map(|secret| parse_roots(read_entry(secret, CERTIFICATE_FILE)));
    signing == exported || list_authority_roots(current).iter().any(|root| exported.contains(root))
}
