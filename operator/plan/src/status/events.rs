//! Derives the Kubernetes Events to record from the old and the new conditions of a network's status.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use sorcha_crds::SorchaPeerNetworkStatus;

use super::backup::PASSING;

/// An Event.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Note {
    pub is_warning: bool,
    /// In CamelCase.
    pub reason: String,
    /// As a sentence.
    pub note: String,
}

/// The Events for a change of status: problems that begin or change, and states that are reached. A change of
/// messages alone gives none, except in `Warnings`.
pub fn events(before: Option<&SorchaPeerNetworkStatus>, after: &SorchaPeerNetworkStatus) -> Vec<Note> {
    let mut notes: Vec<Note> = Vec::new();
    for condition in &after.conditions {
        let old = before.and_then(|before| before.condition(&condition.type_));
        let same = old.is_some_and(|old| {
            let has_new_warning = condition.type_ == "Warnings" && !old.message.contains(&condition.message);
            old.status == condition.status && old.reason == condition.reason && !has_new_warning
        });
        let Some(is_warning) = is_warning(condition, old).filter(|_| !same) else { continue };
        // Two conditions may report the same problem.
        if notes.iter().all(|note| note.reason != condition.reason) {
            let reason = condition.reason.clone();
            let note = condition.message.clone();
            notes.push(Note { is_warning, reason, note });
        }
    }
    notes
}

/// Whether the Event for a condition is a warning; `None` if the condition causes no Event.
fn is_warning(condition: &Condition, old: Option<&Condition>) -> Option<bool> {
    let was = |status: &str| old.is_some_and(|old| old.status == status);
    match (condition.type_.as_str(), condition.status.as_str()) {
        ("Ready" | "Progressing" | "Exposed" | "BackedUp" | "Restored", "True") => Some(false),
        ("Progressing", "False") => (condition.reason == "Paused").then_some(false),
        ("Degraded" | "Warnings", "True") | ("Exposed", "False") => Some(true),
        ("Degraded", "False") => was("True").then_some(false),
        ("CertificatesReady", "False") => (condition.reason != "Issuing").then_some(true),
        ("Linked" | "PartnersLinked", "False") => was("True").then_some(true),
        ("Linked" | "PartnersLinked", "True") => was("False").then_some(false),
        ("BackedUp" | "Restored", "False") => (!PASSING.contains(&condition.reason.as_str())).then_some(true),
        ("RegistersDeclared", _) => {
            (condition.reason != "DeclarationPending").then_some(condition.reason != "AllDeclared")
        }
        _ => None,
    }
}
