//! Validates the registers of `spec.applicationGrants`, so that `{namespace}` keeps namespaces apart.

use sorcha_crds::{Problem, SorchaPeerNetworkSpec};

use crate::model::grants::NAMESPACE_PLACEHOLDER;

pub(super) fn problems(spec: &SorchaPeerNetworkSpec) -> Vec<Problem> {
    let mut problems = Vec::new();
    for (index, grant) in spec.application_grants.iter().enumerate() {
        for (field, templates) in grant.permissions() {
            let path = format!("spec.applicationGrants[{index}].{field}");
            let messages = templates.iter().filter_map(|template| describe_mistake(template));
            problems.extend(messages.map(|message| Problem::new(&path, message)));
        }
    }
    problems
}

fn describe_mistake(template: &str) -> Option<String> {
    if template.replace(NAMESPACE_PLACEHOLDER, "").contains(['{', '}']) {
        return Some(format!("'{template}' has an unknown placeholder: write {NAMESPACE_PLACEHOLDER}."));
    }
    let is_in_namespace =
        |letter: char| letter.is_ascii_lowercase() || letter.is_ascii_digit() || letter == '-';
    let touches_wildcard = template.match_indices(NAMESPACE_PLACEHOLDER).any(|(at, placeholder)| {
        template[..at].trim_end_matches(is_in_namespace).ends_with('*')
            || template[at + placeholder.len()..].trim_start_matches(is_in_namespace).starts_with('*')
    });
    touches_wildcard.then(|| {
        format!(
            "'{template}' also matches the registers of namespaces with longer names, such as shop-eu beside shop: put a dot \
             between {NAMESPACE_PLACEHOLDER} and '*'."
        )
    })
}
