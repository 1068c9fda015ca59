//! Decides whether an existing Kubernetes object belongs to a network, so that the operator never overwrites
//! another owner's object that has a planned name.

use serde_json::Value;
use sorcha_operator_plan::names::{LABEL_NETWORK, MANAGER};
use sorcha_operator_plan::observed::ForeignOwner;

/// The other owner of an object. `None` if the object belongs to the network: the network's manifest (`uid`)
/// controls it, or it has the network's labels and no controller.
pub(crate) fn foreign_owner(live: &Value, network: &str, uid: &str) -> Option<ForeignOwner> {
    let metadata = &live["metadata"];
    let owners = metadata["ownerReferences"].as_array().into_iter().flatten();
    let controller = owners.into_iter().find(|owner| owner["controller"] == true);
    if let Some(controller) = controller {
        if controller["uid"] == uid {
            return None;
        }
        let text = |field: &str| controller[field].as_str().unwrap_or_default().to_owned();
        let kind = text("kind");
        let name = text("name");
        // Kubernetes deletes the objects of a deleted network a moment later.
        let gone = kind == sorcha_crds::KIND && name == network;
        return Some(if gone {
            ForeignOwner::EarlierNetwork(name)
        } else {
            ForeignOwner::Other(format!("{kind} {name}"))
        });
    }
    let labels = &metadata["labels"];
    if labels["app.kubernetes.io/managed-by"] == MANAGER && labels[LABEL_NETWORK] == network {
        return None;
    }
    let manager = labels["app.kubernetes.io/managed-by"].as_str();
    let managers = metadata["managedFields"].as_array().and_then(|it| it.first()?["manager"].as_str());
    Some(ForeignOwner::Other(manager.or(managers).unwrap_or("another program").to_owned()))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn an_object_is_ours_by_owner_or_without_one_by_labels() {
        let labels = json!({"app.kubernetes.io/managed-by": MANAGER, LABEL_NETWORK: "ledger"});
        let owned = |uid: &str, name: &str| {
            json!({"metadata": {"labels": labels, "ownerReferences": [
            {"uid": uid, "kind": "SorchaPeerNetwork", "name": name, "controller": true}]}})
        };
        let of = |live: Value| foreign_owner(&live, "ledger", "u1").map(|owner| owner.to_string());
        assert_eq!(of(owned("u1", "ledger")), None);
        assert_eq!(of(json!({"metadata": {"labels": labels}})), None, "its owner was taken away by hand");
        assert_eq!(of(owned("u2", "other")).as_deref(), Some("SorchaPeerNetwork other"));
        assert!(of(owned("u0", "ledger")).is_some_and(|it| it.contains("still being deleted")));
        assert_eq!(of(json!({"metadata": {}})).as_deref(), Some("another program"));
        let helm = json!({"metadata": {"labels": {"app.kubernetes.io/managed-by": "Helm"}}});
        assert_eq!(of(helm).as_deref(), Some("Helm"));
    }
}
