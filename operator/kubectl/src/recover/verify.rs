//! Waits until a recovered network works, and says what was checked and what is left to do. The peers can
//! show the roots on their volumes only once they run, so this is also where those roots are retired.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use serde::Deserialize as _;
use serde_json::json;
use sorcha_cli::{Cell, Console, Failure, escape};
use sorcha_crds::SorchaPeerNetworkStatus;
use sorcha_operator_kube::Kind;
use sorcha_operator_plan::{Reason, Validated, names};

use super::args::RecoverArgs;
use super::input::RecoveryFiles;
use super::objects::Collection;
use super::peers::{PeerSnapshot, Signers, read_signers};
use super::roots::{OldRoot, RootInventory};
use super::step::{RecoveryStep, StepRunner};
use super::survey::Survey;
use crate::PROGRAM;

/// The operator asks the peers for their state once a minute, so its status may be this much behind them.
const STATUS_DELAY_MAX: Duration = Duration::from_secs(75);

/// The last stage of a recovery.
pub(super) struct Verification<'a> {
    runner: &'a StepRunner<'a>,
    args: &'a RecoverArgs,
    files: &'a RecoveryFiles,
    /// Read once, when all peers answer.
    signers: Option<Signers>,
    /// When the peers first passed all checks.
    passed_at: Option<Instant>,
}

impl<'a> Verification<'a> {
    pub(super) fn new(runner: &'a StepRunner<'a>, args: &'a RecoverArgs, files: &'a RecoveryFiles) -> Self {
        Self { runner, args, files, signers: None, passed_at: None }
    }

    pub(super) async fn run(mut self, console: &mut Console<'_>) -> Result<(), Failure> {
        while let Some(obstacle) = Box::pin(self.check(console)).await? {
            self.runner.deadline.pause(&obstacle).await?;
        }
        Ok(())
    }

    /// Returns what the recovery waits for, or prints the result.
    async fn check(&mut self, console: &mut Console<'_>) -> Result<Option<String>, Failure> {
        let RecoverArgs { trusted_roots, drop_old_roots, .. } = self.args;
        let survey = Survey::read(self.runner.cluster, self.files).await?;
        let mut roots = survey.collect_roots(survey.authority(), self.files);
        if let Some(root) = roots.select(trusted_roots).pop() {
            let step = RecoveryStep::RetireRoot(Box::new(root));
            self.runner.execute(&step).await?;
            writeln!(console.out, "done: {}", escape::text(&step.to_string()))?;
            return Ok(Some("the peers have not loaded the old root".to_owned()));
        }
        let status = survey
            .stored
            .as_ref()
            .and_then(|stored| SorchaPeerNetworkStatus::deserialize(&stored["status"]).ok());
        let Some(status) = status.filter(|status| status.observed_generation == survey.network.generation)
        else {
            return Ok(Some("no operator has processed the manifest".to_owned()));
        };
        let peers = survey.answering_peers();
        let outdated: Vec<&str> = peers
            .iter()
            .filter(|peer| !roots.is_loaded_by(peer))
            .map(|peer| peer.status.name.as_str())
            .collect();
        self.refresh_mounts(&survey, &outdated).await;
        let obstacle = survey.peers.iter().find_map(|peer| peer.as_ref().err().cloned());
        let obstacle = obstacle
            .or_else(|| survey.authority().is_none().then(|| "the network has no CA".to_owned()))
            .or_else(|| outdated.first().map(|peer| format!("{peer} has not loaded the current roots")));
        if let Some(obstacle) = obstacle {
            let cause = find_unmet(&status, "CertificatesReady", "True")
                .or_else(|| find_unmet(&status, "Degraded", "False"));
            return Ok(Some(
                cause.into_iter().fold(obstacle, |obstacle, cause| format!("{obstacle}. {cause}")),
            ));
        }

        let signers = match self.signers.take() {
            Some(signers) => signers,
            None => Box::pin(read_signers(self.runner.cluster, &peers)).await?,
        };
        let unverified = roots.check_signers(&signers.certificates);
        let is_sample = self.signers.insert(signers).is_sample;
        self.check_roots(&survey.network, &roots, &unverified, console)?;
        let mut conditions = vec!["CertificatesReady", "Ready"];
        if !survey.network.spec.registers.is_empty() && !drop_old_roots {
            conditions.push("RegistersDeclared");
        }
        let obstacle = conditions.iter().find_map(|kind| find_unmet(&status, kind, "True"));
        let obstacle =
            obstacle.or_else(|| peers.iter().find_map(|peer| self.check_peer(&survey.network, peer)));
        if obstacle.is_some() {
            return Ok(obstacle);
        }
        let passed_at = *self.passed_at.get_or_insert_with(Instant::now);
        if self.is_outdated(&status) && passed_at.elapsed() < STATUS_DELAY_MAX {
            return Ok(Some("the operator has not yet noticed that the peers are healthy".to_owned()));
        }

        let mut checked = vec![format!("These conditions are true: {}.", conditions.join(", "))];
        checked.extend(peers.iter().map(|PeerSnapshot { status, .. }| {
            format!(
                "{} has the current roots, and has caught up. Transactions: {}.",
                status.name, status.transactions
            )
        }));
        if unverified.is_empty() {
            let scope = if is_sample { "a sample of the" } else { "all" };
            checked.push(format!("The peers trust the roots of {scope} stored transactions."));
        }
        print_list(console, &format!("{} is running. Checked:", survey.network.name), &checked)?;
        let tasks =
            [describe_unverified(&survey.network, &roots, &unverified), list_tasks(&survey.network, &status)];
        print_list(console, "Left to do:", &tasks.concat())?;
        Ok(None)
    }

    /// Whether `Degraded` reports something that this command has just found to be over.
    fn is_outdated(&self, status: &SorchaPeerNetworkStatus) -> bool {
        let is_reported = |reason: Reason| {
            status.condition("Degraded").is_some_and(|degraded| degraded.reason == reason.as_str())
        };
        is_reported(Reason::PeersSilent)
            || is_reported(Reason::TransactionsQuarantined) && !self.args.drop_old_roots
    }

    /// A kubelet updates a pod's mounted roots at once if the pod changes, and otherwise after a minute or
    /// two.
    async fn refresh_mounts(&self, survey: &Survey, pods: &[&str]) {
        let sources = survey.trust_bundle.iter().chain(survey.certificate_secrets());
        let versions: Vec<&str> =
            sources.filter_map(|source| source["metadata"]["resourceVersion"].as_str()).collect();
        for pod in pods {
            let patch = json!({"metadata": {"annotations": {names::ANNOTATION_ROOTS: versions.join("-")}}});
            let _only_slower = Collection::of(self.runner.cluster, Kind::Pod).merge(pod, patch).await;
        }
    }

    /// Fails if the network's history needs a root that the user has not named, or that is nowhere.
    fn check_roots(
        &self,
        network: &Validated,
        roots: &RootInventory,
        unverified: &BTreeSet<(String, String)>,
        console: &mut Console<'_>,
    ) -> Result<(), Failure> {
        let RecoverArgs { trusted_roots, drop_old_roots, .. } = self.args;
        let unknown: Vec<String> = trusted_roots.iter().filter(|root| !roots.knows(root)).cloned().collect();
        let unconfirmed = roots.list_unconfirmed(trusted_roots);
        if !drop_old_roots && !unconfirmed.is_empty() {
            return Err(Failure::Refused(ask_for_fingerprints(console, &unconfirmed, &unknown)?));
        }
        if let Some(fingerprint) = unknown.first() {
            return Err(Failure::Usage(format!(
                "no peer has a root with the fingerprint {fingerprint}: correct --trust-root, or give the root with --roots-file"
            )));
        }
        match unverified.iter().find(|(domain, _)| *domain == network.spec.tls.trust_domain) {
            Some((_, issuer)) if !drop_old_roots => Err(Failure::Failed(format!(
                "the recovery is not complete: stored transactions need the root '{issuer}', which no peer has kept. Get it from a \
                 partner's manifest or with `sorcha-peer backup roots`, and give it with --roots-file. To continue without it, add \
                 --drop-old-roots"
            ))),
            _ => Ok(()),
        }
    }

    fn check_peer(
        &self,
        network: &Validated,
        PeerSnapshot { status, quarantine, .. }: &PeerSnapshot,
    ) -> Option<String> {
        let name = &status.name;
        let of_own_peer = quarantine.iter().find(|entry| network.is_own_unrevoked_peer(&entry.origin));
        if let Some(entry) = of_own_peer.filter(|_| !self.args.drop_old_roots) {
            Some(format!("{name} has transactions in quarantine: {}", entry.reason))
        } else if network.peers() > 1 && status.peers_linked == 0 {
            Some(format!("{name} has no link to another peer"))
        } else {
            (!status.caught_up).then(|| format!("{name} has not caught up"))
        }
    }
}

/// The message of a condition that does not have the wanted status.
fn find_unmet(status: &SorchaPeerNetworkStatus, kind: &str, wanted: &str) -> Option<String> {
    match status.condition(kind) {
        Some(condition) if condition.status == wanted => None,
        Some(condition) => Some(format!("{kind} is {}: {}", condition.status, condition.message)),
        None => Some(format!("the operator has not reported {kind}")),
    }
}

fn describe_unverified(
    network: &Validated,
    roots: &RootInventory,
    unverified: &BTreeSet<(String, String)>,
) -> Vec<String> {
    let describe = |(domain, issuer): &(String, String)| {
        let mut sentences = vec![format!(
            "New peers do not get the transactions of {domain} that were signed under '{issuer}'."
        )];
        if *domain != network.spec.tls.trust_domain {
            sentences.push(format!("If that is a partner, add it again with `{PROGRAM} partner add`."));
            let kept = roots.old().filter(|root| root.details.subject == *issuer);
            sentences.extend(kept.map(|root| {
                format!("To accept only its transactions, use --trust-root {}.", root.details.sha256)
            }));
        }
        sentences.join(" ")
    };
    unverified.iter().map(describe).collect()
}

/// What this command cannot do or check. It cannot tell whether an earlier run has replaced a CA, so some
/// tasks have a condition.
fn list_tasks(network: &Validated, status: &SorchaPeerNetworkStatus) -> Vec<String> {
    let conditions = [
        ("Degraded", "False"),
        ("RegistersDeclared", "True"),
        ("PartnersLinked", "True"),
        ("BackedUp", "True"),
    ];
    let reported = conditions.iter().filter(|(kind, _)| status.condition(kind).is_some());
    let mut tasks: Vec<String> =
        reported.filter_map(|(kind, wanted)| find_unmet(status, kind, wanted)).collect();
    if !network.own_retired_roots().is_empty() {
        tasks.push(format!(
            "Keep the old roots in your own copy of the manifest. `{PROGRAM} partner show --of {}` prints the entry for spec.partners.",
            network.spec.tls.trust_domain
        ));
    }
    let secret = names::authority_secret(&network.name);
    tasks.push(format!(
        "If the CA is new, export the Secret {secret}, note its fingerprint, and let any peers outside the cluster join again."
    ));
    if !network.federated_roots().is_empty() {
        tasks.push(format!(
            "If the CA or the addresses are new, send each partner the output of `{PROGRAM} partner show`."
        ));
    }
    if !network.spec.applications.is_empty() {
        let secret = names::application_root_secret(&network.name);
        tasks.push(format!(
            "If the Secret {secret} is new, update each application with `{PROGRAM} application show`."
        ));
    }
    if !network.spec.application_grants.is_empty() {
        tasks.push(
            "Have the teams apply their SorchaApplication objects again, and restart their pods.".to_owned(),
        );
    }
    tasks
}

/// Prints the old roots that the user has not named, and returns what to do. `unknown` are the named
/// fingerprints that match no root.
pub(super) fn ask_for_fingerprints(
    console: &mut Console<'_>,
    roots: &[OldRoot],
    unknown: &[String],
) -> Result<String, Failure> {
    writeln!(console.out, "The network's history needs these old roots, which you have not named:")?;
    let row = |root: &OldRoot| {
        let places = root.places.iter().map(String::as_str).collect::<Vec<_>>().join(", ");
        vec![
            Cell::new(&root.details.sha256),
            Cell::new(format!("{:.0}", root.details.not_before)),
            Cell::new(places),
        ]
    };
    console.table(&["FINGERPRINT", "VALID FROM", "FOUND IN"], roots.iter().map(row))?;
    for fingerprint in unknown {
        console.warn(&format!("--trust-root {fingerprint} matches none of the roots that were found"));
    }
    let flags: Vec<String> =
        roots.iter().map(|root| format!("--trust-root {}", root.details.sha256)).collect();
    Ok(format!(
        "the recovery is not complete. Compare the fingerprints with your notes, and repeat this command with `{}`. If a root is \
         not yours or its key was stolen, leave it out, and add --drop-old-roots",
        flags.join(" ")
    ))
}

/// Prints nothing for an empty list.
pub(super) fn print_list(console: &mut Console<'_>, heading: &str, items: &[String]) -> Result<(), Failure> {
    if !items.is_empty() {
        writeln!(console.out, "{}", escape::text(heading))?;
    }
    for item in items {
        writeln!(console.out, "  - {}", escape::text(item))?;
    }
    Ok(())
}
