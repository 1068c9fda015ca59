//! Validates `spec.commonLabels` and `spec.commonAnnotations` (kubernetes.io, "Labels and Selectors").

use sorcha_crds::{Problem, SorchaPeerNetworkSpec};
use sorcha_text::address::is_dns_label;

use crate::names;

/// Beginnings of the keys that belong to the operator or to the controllers of its objects.
const RESERVED: [&str; 5] = [
    "sorcha.org/",
    "statefulset.kubernetes.io/",
    "apps.kubernetes.io/",
    "controller-revision",
    "pod-template-hash",
];

const SYNTAX: &str =
    "use up to 63 letters, digits, '-', '_' and '.', and begin and end with a letter or digit";

pub(super) fn problems(spec: &SorchaPeerNetworkSpec) -> Vec<Problem> {
    let mut problems = Vec::new();
    let fields = [
        ("commonLabels", &spec.common_labels, names::labels("")),
        ("commonAnnotations", &spec.common_annotations, names::keep_annotations()),
    ];
    for (field, entries, own) in fields {
        for key in entries.keys() {
            let path = format!("spec.{field}.{key}");
            if own.contains_key(key) || RESERVED.iter().any(|start| key.starts_with(start)) {
                problems.push(Problem::new(path, "is reserved for the operator: choose another key."));
            } else if !is_key(key) {
                let message = format!("is not a valid key: after an optional DNS name and '/', {SYNTAX}.");
                problems.push(Problem::new(path, message));
            }
        }
    }
    for (key, value) in spec.common_labels.iter().filter(|(_, value)| !value.is_empty() && !is_name(value)) {
        let message = format!("'{value}' is not a valid value: {SYNTAX}.");
        problems.push(Problem::new(format!("spec.commonLabels.{key}"), message));
    }
    problems
}

fn is_key(key: &str) -> bool {
    match key.split_once('/') {
        Some((prefix, name)) => prefix.len() <= 253 && prefix.split('.').all(is_dns_label) && is_name(name),
        None => is_name(key),
    }
}

fn is_name(text: &str) -> bool {
    is_dns_label(&text.to_ascii_lowercase().replace(['_', '.'], "-"))
}
