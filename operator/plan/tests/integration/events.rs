//! Which changes of a network's conditions become Kubernetes Events, and of which type.

use serde_json::json;
use sorcha_crds::SorchaPeerNetworkStatus;
use sorcha_operator_plan::status::events;

/// A status with one condition, whose state is written as `STATUS REASON`.
fn status(kind: &str, state: &str, message: &str) -> SorchaPeerNetworkStatus {
    let (status, reason) = state.split_once(' ').expect("two words");
    let condition = json!({
        "type": kind, "status": status, "reason": reason, "message": message, "lastTransitionTime": "2026-01-01T00:00:00Z",
    });
    let conditions = vec![serde_json::from_value(condition).expect("a condition")];
    SorchaPeerNetworkStatus { conditions, ..SorchaPeerNetworkStatus::default() }
}

#[test]
fn problems_are_warnings_successes_are_normal_and_usual_waits_are_silent() {
    for (kind, before, after, expected) in [
        ("Ready", "False Earlier", "True Done", "Normal"),
        ("Progressing", "True Earlier", "False Paused", "Normal"),
        ("Progressing", "True Earlier", "False Done", ""),
        ("Degraded", "False Earlier", "True Problem", "Warning"),
        ("Degraded", "True Problem", "True Problem", ""),
        ("Degraded", "True Earlier", "False Done", "Normal"),
        ("Degraded", "Unknown Earlier", "False Done", ""),
        ("Warnings", "True Problem", "True Problem", "Warning"),
        ("CertificatesReady", "True Earlier", "False Problem", "Warning"),
        ("CertificatesReady", "True Earlier", "False Issuing", ""),
        ("Linked", "True Earlier", "False Problem", "Warning"),
        ("Linked", "Unknown Earlier", "False Problem", ""),
        ("PartnersLinked", "False Earlier", "True Done", "Normal"),
        ("BackedUp", "True Earlier", "False Problem", "Warning"),
        ("BackedUp", "Unknown Earlier", "False FirstBackup", ""),
        ("BackedUp", "False Earlier", "True Done", "Normal"),
        ("BackedUp", "True Earlier", "False RegistersAwaited", ""),
        ("BackedUp", "True Earlier", "False RegistersMissing", "Warning"),
        ("RegistersDeclared", "True Earlier", "False DeclarationPending", ""),
        ("RegistersDeclared", "True Earlier", "False Problem", "Warning"),
        ("RegistersDeclared", "False Earlier", "True AllDeclared", "Normal"),
    ] {
        let notes = events(Some(&status(kind, before, "old")), &status(kind, after, "new"));
        let types: String =
            notes.iter().map(|note| if note.is_warning { "Warning" } else { "Normal" }).collect();
        assert_eq!(types, expected, "{kind} from {before} to {after}");
    }
}
