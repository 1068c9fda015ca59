//! Formats the Kubernetes objects of a plan as YAML or JSON, for `sorcha-operator render`. The same plan
//! gives the same bytes.

use serde_json::{Value, json};

use crate::plan::NetworkPlan;

fn objects(plan: &NetworkPlan) -> Vec<Value> {
    plan.objects.to_json().into_iter().chain(plan.backup.deployment.clone()).collect()
}

/// All objects as YAML documents divided by `---`, in the order in which they are applied.
pub fn to_yaml(plan: &NetworkPlan) -> String {
    let document = |object: &Value| {
        let yaml = serde_saphyr::to_string(object).expect("objects are made of maps, lists and scalars");
        format!("---\n{yaml}")
    };
    objects(plan).iter().map(document).collect()
}

/// All objects as one JSON `List`, in the order in which they are applied.
pub fn to_json(plan: &NetworkPlan) -> String {
    let list = json!({"apiVersion": "v1", "kind": "List", "items": objects(plan)});
    serde_json::to_string_pretty(&list).expect("objects are JSON") + "\n"
}
