//! Decides by the CRD whether the simulated API server accepts a change of the manifest.
//!
//! The simulator has no interpreter for CEL. The planner's validation repeats the rules about values, and
//! this file treats every field that a rule compares with `oldSelf` as immutable. That refuses at least as
//! much as an API server does.

use std::sync::LazyLock;

use serde_json::{Value, json};
use sorcha_crds::{SorchaPeerNetworkSpec, spec_schema};

static SCHEMA: LazyLock<Value> = LazyLock::new(spec_schema);

pub(crate) fn allows_change(before: &SorchaPeerNetworkSpec, after: &SorchaPeerNetworkSpec) -> bool {
    allows(&SCHEMA, &json!(before), &json!(after))
}

fn allows(schema: &Value, before: &Value, after: &Value) -> bool {
    if before == after || before.is_null() || after.is_null() {
        return true;
    }
    let rules = items(&schema["x-kubernetes-validations"]).filter_map(|rule| rule["rule"].as_str());
    let keeps_compared = rules.flat_map(|rule| rule.split("oldSelf").skip(1)).all(|rest| {
        let field = rest
            .strip_prefix('.')
            .and_then(|rest| rest.split(|letter: char| !letter.is_alphanumeric()).next());
        field.is_some_and(|field| before[field] == after[field])
    });
    let mut fields = schema["properties"].as_object().into_iter().flatten();
    let mut entries =
        items(after).filter_map(|new| Some((items(before).find(|old| old["name"] == new["name"])?, new)));
    keeps_compared
        && fields.all(|(name, field)| allows(field, &before[name], &after[name]))
        && entries.all(|(old, new)| allows(&schema["items"], old, new))
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_identity_of_a_network_is_immutable() {
        let allows = |spec: Value| {
            allows_change(
                &SorchaPeerNetworkSpec::default(),
                &serde_json::from_value(spec).expect("it is a spec"),
            )
        };
        assert!(allows(json!({"replicas": 0, "storage": {"className": "fast", "size": "100Mi"}})));
        assert!(!allows(json!({"networkId": "other"})));
        assert!(!allows(json!({"tls": {"trustDomain": "other.example"}})));
    }
}
