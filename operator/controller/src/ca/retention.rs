//! Sets owner and annotations of the Secret with a network's root certificate and key. They decide whether
//! the Secret is deleted with its network, and whether tools such as Argo CD prune it.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference};
use sorcha_operator_plan::names;
use sorcha_operator_plan::step::AuthorityPlan;

use super::CaScope;
use super::secret::{SecretPatch, is_own, owner};
use crate::observe::is_kept;

/// The patch that sets owner and annotations as planned; `None` if they already match. Also `None` for a
/// Secret that the operator did not create, or that another object controls, such as an ExternalSecret that
/// restored it from a backup.
pub(crate) fn patch(metadata: &ObjectMeta, scope: &CaScope, plan: &AuthorityPlan) -> Option<SecretPatch> {
    let owners = metadata.owner_references.as_deref().unwrap_or_default();
    // The network's reference is matched by name, because it may have the uid of an earlier manifest. Other
    // owners stay.
    let is_network = |it: &OwnerReference| it.kind == sorcha_crds::KIND && it.name == scope.network;
    let mut planned: Vec<OwnerReference> = owners.iter().filter(|it| !is_network(it)).cloned().collect();
    if !is_own(metadata) || planned.iter().any(|it| it.controller == Some(true)) {
        return None;
    }
    if plan.is_deleted_with_network {
        planned.extend(owner(scope).into_iter().flatten());
    }
    if is_kept(metadata) && owners == planned {
        return None;
    }
    let mut patch = SecretPatch::of(metadata);
    for (key, value) in names::keep_annotations() {
        patch.annotate(&key, &value);
    }
    patch.set_owners(planned);
    Some(patch)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::super::Authorities;
    use super::super::tests::{Shared, day, keep, scope, watched, with_peers};
    use super::*;

    fn owner_uids(server: &Shared) -> Vec<String> {
        let secret = server.lock().unwrap().secrets["ledger-ca"].clone();
        let owners = secret["metadata"]["ownerReferences"].as_array().cloned().unwrap_or_default();
        owners.iter().map(|owner| owner["uid"].as_str().unwrap_or_default().to_owned()).collect()
    }

    /// Observes and executes the plan until nothing more is written. Returns the number of rounds that wrote.
    async fn settle(server: &Shared, authorities: &Authorities, plan: &AuthorityPlan) -> usize {
        for writes in 0..5 {
            authorities.observe(&scope(), &watched(server), day(1)).await.unwrap();
            if authorities.ensure(&scope(), plan, &[], day(1)).await.unwrap().is_empty() {
                return writes;
            }
        }
        panic!("it never rests")
    }

    #[tokio::test]
    async fn the_owner_of_the_authority_follows_the_current_retention_setting() {
        let (server, authorities) = with_peers(&["ledger-peers-0"]).await;
        let goes = AuthorityPlan { is_deleted_with_network: true, ..keep() };
        assert_eq!((settle(&server, &authorities, &keep()).await, owner_uids(&server)), (0, Vec::new()));
        assert_eq!(
            (settle(&server, &authorities, &goes).await, owner_uids(&server)),
            (1, vec!["uid-1".into()])
        );
        assert_eq!(settle(&server, &authorities, &goes).await, 0);
        assert_eq!((settle(&server, &authorities, &keep()).await, owner_uids(&server)), (1, Vec::new()));

        // A stale owner is removed, because it would get the Secret garbage-collected. An owner that a user
        // added is kept.
        let owner = |kind: &str, name: &str, uid: &str| json!({"apiVersion": "v1", "kind": kind, "name": name, "uid": uid});
        let put = |owners: Value| {
            server.lock().unwrap().edit("ledger-ca", |secret| {
                secret["metadata"]["ownerReferences"] = owners;
            });
        };
        put(json!([owner("SorchaPeerNetwork", "ledger", "uid-0"), owner("ConfigMap", "backup", "uid-7")]));
        assert_eq!((settle(&server, &authorities, &goes).await, owner_uids(&server).len()), (1, 2));
        assert_eq!(owner_uids(&server), ["uid-7", "uid-1"]);
        let mut controller = owner("ExternalSecret", "ledger-ca", "uid-8");
        controller["controller"] = json!(true);
        put(json!([controller]));
        assert_eq!(
            (settle(&server, &authorities, &goes).await, owner_uids(&server)),
            (0, vec!["uid-8".into()])
        );
    }

    #[tokio::test]
    async fn an_authority_is_kept_from_tools_that_prune() {
        let (server, authorities) = with_peers(&["ledger-peers-0"]).await;
        let annotations = || server.lock().unwrap().secrets["ledger-ca"]["metadata"]["annotations"].clone();
        let made = annotations();
        assert_eq!(made["argocd.argoproj.io/sync-options"], "Prune=false,Delete=false");
        assert_eq!(made["kustomize.toolkit.fluxcd.io/prune"], "disabled");
        let strip = |managed: bool| {
            server.lock().unwrap().edit("ledger-ca", |secret| {
                secret["metadata"]["annotations"] = json!({"example.org/mine": "1"});
                if !managed {
                    secret["metadata"]["labels"] = json!({});
                }
            });
        };
        // A Secret of the operator that has lost the annotations.
        strip(true);
        assert_eq!(settle(&server, &authorities, &keep()).await, 1);
        let after = annotations();
        assert_eq!(
            (&after["example.org/mine"], after.as_object().map(serde_json::Map::len)),
            (&json!("1"), Some(4))
        );
        // A Secret provided by the user.
        strip(false);
        assert_eq!(settle(&server, &authorities, &keep()).await, 0);
    }
}
