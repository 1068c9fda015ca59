//! Computes the `status` of a `SorchaApplication` from its network's verdict and from what the operator found
//! in the application's namespace.

use sorcha_crds::{Problem, SorchaApplicationStatus};
use sorcha_problems::wording::sentence;

use super::conditions::{self, no, unknown, yes};
use crate::declared::{Acceptance, DeclaredApplication, Obstacle, Refusal, Verdict};
use crate::names;

/// Why an admitted application's pods cannot start.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum NamespaceFault {
    /// The ConfigMap's name is taken by one that the operator does not own.
    ConfigMapTaken,
    /// The API server refuses the ConfigMap with this message.
    ConfigMapRefused(String),
    ServiceAccountMissing,
}

/// Conditions whose status is the same in `before` keep their transition time.
pub fn application_status(
    declared: &DeclaredApplication,
    verdict: &Verdict,
    fault: Option<&NamespaceFault>,
    now_unix_ms: i64,
    before: &SorchaApplicationStatus,
) -> SorchaApplicationStatus {
    let mut status =
        SorchaApplicationStatus { observed_generation: declared.generation, ..Default::default() };
    let mut verdicts = Vec::new();
    let had_no_grant =
        before.conditions.iter().any(|condition| condition.reason == Refusal::NoGrant.reason());
    match verdict {
        // After a restart of the operator, the last status holds until the network has been planned.
        Verdict::Pending if before.observed_generation == declared.generation && !had_no_grant => {
            return before.clone();
        }
        Verdict::Pending => {
            let message =
                format!("The operator has not applied this to the network yet. {}", advise(declared));
            verdicts.push(("Ready", unknown("Pending", message)));
        }
        Verdict::Refused(refusal) => {
            let message = format!("The application has no rights. {}", refusal.describe(declared));
            verdicts.push(("Ready", no(refusal.reason(), message)));
        }
        Verdict::Accepted(acceptance) => {
            let has_config_map = acceptance.roots.is_some()
                && fault.is_none_or(|fault| *fault == NamespaceFault::ServiceAccountMissing);
            status.config_map = has_config_map.then(|| names::application_config_map(&declared.name));
            status.application_name = Some(names::declared_application(&declared.namespace, &declared.name));
            status.audience =
                Some(names::audience(declared.network_namespace(), &declared.spec.network.name));
            status.submissions_per_second = acceptance.submissions_per_second;
            let ready = match fault {
                Some(fault) => describe_fault(declared, fault),
                None => assess_network(declared, acceptance, before),
            };
            verdicts.push(("Ready", ready));
            if !acceptance.warnings.is_empty() {
                let warnings: Vec<String> = acceptance.warnings.iter().map(Problem::to_string).collect();
                verdicts.push(("Warnings", yes("DoubtfulValues", warnings.join(" "))));
            }
        }
    }
    status.conditions = conditions::build(verdicts, &before.conditions, declared.generation, now_unix_ms);
    status
}

fn advise(declared: &DeclaredApplication) -> String {
    format!(
        "If this lasts, ask the administrator of network {}/{} to check its status.",
        declared.network_namespace(),
        declared.spec.network.name
    )
}

fn describe_fault(declared: &DeclaredApplication, fault: &NamespaceFault) -> conditions::Verdict {
    let DeclaredApplication { namespace, name, spec, .. } = declared;
    let config_map = names::application_config_map(name);
    let account = &spec.service_account_name;
    match fault {
        NamespaceFault::ConfigMapTaken => no(
            "ConfigMapTaken",
            format!(
                "ConfigMap {config_map} exists and is not the operator's: delete that ConfigMap, or rename the application."
            ),
        ),
        NamespaceFault::ConfigMapRefused(message) => {
            no("ConfigMapRefused", sentence(&format!("ConfigMap {config_map} cannot be written: {message}")))
        }
        NamespaceFault::ServiceAccountMissing => no(
            "ServiceAccountMissing",
            format!(
                "Namespace {namespace} has no ServiceAccount {account}: correct spec.serviceAccountName, or run \
                 `kubectl -n {namespace} create serviceaccount {account}`."
            ),
        ),
    }
}

fn assess_network(
    declared: &DeclaredApplication,
    acceptance: &Acceptance,
    before: &SorchaApplicationStatus,
) -> conditions::Verdict {
    let was_ready =
        before.conditions.iter().any(|condition| condition.type_ == "Ready" && condition.status == "True");
    let facts = match acceptance.obstacle {
        _ if acceptance.roots.is_none() => "The network has no usable root certificate for applications.",
        Some(Obstacle::NotListed) => "The peers have not been given this application yet.",
        Some(Obstacle::PortNotOpen) => "The peers must restart once to open their port for applications.",
        Some(Obstacle::NoReadyPeer) => "No peer of the pool is ready.",
        Some(Obstacle::PolicyNotUpdated) if !was_ready => {
            "The network's changes are paused or held, so its NetworkPolicy may not admit this namespace yet."
        }
        Some(Obstacle::PolicyNotUpdated) | None => {
            let account = &declared.spec.service_account_name;
            // `kubectl get -o wide` shows only this condition.
            let warning = acceptance.warnings.first().map_or_default(|first| format!(" Warning: {first}"));
            return yes(
                "Admitted",
                format!("Pods with ServiceAccount {account} can use the network.{warning}"),
            );
        }
    };
    no("NetworkNotReady", format!("{facts} {}", advise(declared)))
}
