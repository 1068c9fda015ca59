//! Finds the container of an application. A strategic merge patch names the container that it changes, and
//! adds one if there is none of that name.

use std::collections::BTreeSet;

use kube::api::ListParams;
use kube::core::{ApiResource, DynamicObject, GroupVersionKind};
use kube::{Api, ResourceExt as _};
use serde_json::Value;
use sorcha_cli::Failure;
use sorcha_operator_plan::names::MANAGER;

use crate::cluster::Cluster;

/// The kinds whose pod template is at `spec.template` and may be changed.
const KINDS: [&str; 3] = ["Deployment", "StatefulSet", "DaemonSet"];
/// The annotation by which a pod names the container for `kubectl logs` and `exec`.
const DEFAULT_CONTAINER: &str = "kubectl.kubernetes.io/default-container";

struct Workload {
    kind: &'static str,
    name: String,
    template: Value,
}

impl Workload {
    /// Its default container, else all.
    fn containers(&self) -> Vec<&str> {
        let containers = self.template["spec"]["containers"].as_array().into_iter().flatten();
        let all: Vec<&str> = containers.filter_map(|container| container["name"].as_str()).collect();
        let default = self.template["metadata"]["annotations"][DEFAULT_CONTAINER].as_str();
        default.filter(|name| all.contains(name)).map_or(all, |name| vec![name])
    }
}

/// The name of the container that uses the network, if the workloads of the namespace leave no doubt.
pub(super) async fn find_container(
    cluster: &Cluster,
    namespace: &str,
    account: &str,
    application: &str,
) -> Result<String, Failure> {
    let not_of_peers = ListParams::default().labels(&format!("app.kubernetes.io/managed-by!={MANAGER}"));
    let mut workloads = Vec::new();
    for kind in KINDS {
        let resource = ApiResource::from_gvk(&GroupVersionKind::gvk("apps", "v1", kind));
        let api: Api<DynamicObject> = Api::namespaced_with(cluster.client.clone(), namespace, &resource);
        let what = format!(
            "looking for the container in the namespace {namespace} (use --container to skip this search)"
        );
        let listed = cluster.call(&what, api.list(&not_of_peers)).await?;
        workloads.extend(listed.into_iter().map(|it| Workload {
            kind,
            name: it.name_any(),
            template: it.data["spec"]["template"].clone(),
        }));
    }
    choose_container(&workloads, namespace, account, application).map_err(Failure::Usage)
}

/// Looks at the workloads that have the account, else at those named like it or like the application, else at
/// all.
fn choose_container(
    workloads: &[Workload],
    namespace: &str,
    account: &str,
    application: &str,
) -> Result<String, String> {
    let filters: [&dyn Fn(&&Workload) -> bool; 3] = [
        &|it| it.template["spec"]["serviceAccountName"].as_str().unwrap_or("default") == account,
        &|it| it.name == account || it.name == application,
        &|_| true,
    ];
    let mut matches = filters.iter().map(|fits| workloads.iter().filter(fits).collect::<Vec<_>>());
    let Some(candidates) = matches.find(|found| !found.is_empty()) else {
        return Err(format!(
            "the namespace {namespace} has no Deployment, StatefulSet or DaemonSet to patch: create it first, or give --container NAME"
        ));
    };
    let names: BTreeSet<&str> = candidates.iter().flat_map(|it| it.containers()).collect();
    if let (Some(name), 1) = (names.first(), names.len()) {
        return Ok((*name).to_owned());
    }
    let describe = |it: &&Workload| format!("{} {} has {}", it.kind, it.name, it.containers().join(" and "));
    Err(format!(
        "more than one container in the namespace {namespace} could belong to '{application}' ({}): choose one with --container NAME",
        candidates.iter().map(describe).collect::<Vec<_>>().join("; ")
    ))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn deployment(name: &str, account: Option<&str>, containers: &[&str]) -> Workload {
        let containers: Vec<Value> = containers.iter().map(|name| json!({"name": name})).collect();
        let template = json!({"spec": {"serviceAccountName": account, "containers": containers}});
        Workload { kind: "Deployment", name: name.to_owned(), template }
    }

    fn choose(workloads: &[Workload]) -> Result<String, String> {
        choose_container(workloads, "shop", "web", "shop")
    }

    #[test]
    fn the_account_decides_before_the_name_and_the_name_before_the_rest() {
        let all = [
            deployment("cache", None, &["redis"]),
            deployment("web", None, &["nginx"]),
            deployment("front", Some("web"), &["server"]),
        ];
        assert_eq!([3, 2, 1].map(|count| choose(&all[..count]).expect("one")), ["server", "nginx", "redis"]);
    }

    #[test]
    fn several_containers_are_listed_unless_one_is_the_default() {
        let mut web = [deployment("web", None, &["server", "proxy"])];
        let message = choose(&web).expect_err("two containers");
        assert!(
            message.contains("Deployment web has server and proxy") && message.contains("--container"),
            "{message}"
        );
        web[0].template["metadata"]["annotations"][DEFAULT_CONTAINER] = "server".into();
        assert_eq!(choose(&web).as_deref(), Ok("server"));
        assert!(choose(&[]).expect_err("no workload").contains("create it first"));
    }
}
