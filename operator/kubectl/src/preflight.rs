//! `preflight`: checks whether a Sorcha network can run in this cluster. Changes nothing.

use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::authorization::v1::{
    ResourceAttributes, SelfSubjectAccessReview, SelfSubjectAccessReviewSpec,
};
use k8s_openapi::api::storage::v1::StorageClass;
use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use kube::api::{ListParams, PostParams};
use kube::{Api, ResourceExt as _};
use sorcha_cli::checks::Checks;
use sorcha_cli::{Console, Failure};

use super::cluster::Cluster;

/// Oldest supported minor version of Kubernetes 1.x. The chart requires it too.
const MINOR_MIN: u32 = 33;
const DEFAULT_CLASS: &str = "storageclass.kubernetes.io/is-default-class";
/// The permissions that `kubectl sorcha` needs: verb, group, resource, subresource and purpose.
const PERMISSIONS: [(&str, &str, &str, &str, &str); 5] = [
    ("create", "sorcha.org", "sorchapeernetworks", "", "create networks"),
    ("patch", "sorcha.org", "sorchapeernetworks", "", "ban peers and replace certificate authorities"),
    ("list", "", "pods", "", "find peers"),
    ("create", "", "pods", "portforward", "reach peers"),
    ("get", "", "configmaps", "", "see when certificate authorities expire"),
];

pub(super) async fn preflight(cluster: &Cluster, console: &mut Console<'_>) -> Result<(), Failure> {
    let mut checks = Checks::default();
    version(cluster, &mut checks).await?;
    custom_resource_definition(cluster, &mut checks).await;
    operator(cluster, &mut checks).await;
    permissions(cluster, &mut checks).await;
    storage(cluster, &mut checks).await;
    monitoring(cluster, &mut checks).await;
    checks.end(cluster.global.output, console)
}

/// An error here ends the command: the API server cannot be reached.
async fn version(cluster: &Cluster, checks: &mut Checks) -> Result<(), Failure> {
    let version = cluster.call("asking for the version", cluster.client.apiserver_version()).await?;
    let leading_number =
        |text: &str| text.trim_end_matches(|c: char| !c.is_ascii_digit()).parse().unwrap_or(0_u32);
    let major = leading_number(&version.major);
    let minor = leading_number(&version.minor);
    if (major, minor) < (1, MINOR_MIN) {
        let message = format!("{} is older than 1.{MINOR_MIN}: upgrade the cluster", version.git_version);
        checks.fail("Kubernetes", message);
    } else {
        checks.ok("Kubernetes", version.git_version);
    }
    Ok(())
}

async fn custom_resource_definition(cluster: &Cluster, checks: &mut Checks) {
    let ours = sorcha_crds::crd(sorcha_crds::Resource::Network);
    let definitions: Api<CustomResourceDefinition> = Api::all(cluster.client.clone());
    let name = ours.name_any();
    let install = "install or upgrade the operator with its Helm chart (docs/operating/install-operator.md)";
    match cluster.call("reading the CRD", definitions.get_opt(&name)).await {
        Ok(Some(installed)) => {
            let schema = |crd: &CustomResourceDefinition| {
                crd.spec.versions.iter().map(|it| (it.name.clone(), it.schema.clone())).collect::<Vec<_>>()
            };
            if schema(&installed) == schema(&ours) {
                checks.ok("definition", format!("the CRD {name} belongs to this version"));
            } else {
                checks.warn("definition", format!("the CRD {name} belongs to another version: {install}"));
            }
        }
        Ok(None) => checks.fail("definition", format!("the CRD {name} is not installed: {install}")),
        Err(failure) => checks.warn("definition", failure.to_string()),
    }
}

async fn operator(cluster: &Cluster, checks: &mut Checks) {
    let deployments: Api<Deployment> = Api::all(cluster.client.clone());
    let wanted = ListParams::default().labels("app.kubernetes.io/name=sorcha-operator");
    let found = match cluster.call("looking for the operator", deployments.list(&wanted)).await {
        Ok(found) => found.items,
        Err(failure) => return checks.warn("operator", failure.to_string()),
    };
    if found.is_empty() {
        return checks.fail(
            "operator",
            "it is not installed: install it with its Helm chart (docs/operating/install-operator.md)",
        );
    }
    for deployment in found {
        let ready = deployment.status.as_ref().and_then(|status| status.ready_replicas).unwrap_or(0);
        let namespace = deployment.namespace().unwrap_or_default();
        let place = format!("{namespace}/{}", deployment.name_any());
        if ready > 0 {
            checks.ok("operator", format!("{place} is ready"));
        } else {
            let way = format!("`kubectl -n {namespace} describe pods` says why");
            checks.fail("operator", format!("{place} is not ready: {way}"));
        }
    }
}

async fn permissions(cluster: &Cluster, checks: &mut Checks) {
    let reviews: Api<SelfSubjectAccessReview> = Api::all(cluster.client.clone());
    for (verb, group, resource, subresource, purpose) in PERMISSIONS {
        let attributes = ResourceAttributes {
            namespace: Some(cluster.namespace.clone()),
            verb: Some(verb.to_owned()),
            group: Some(group.to_owned()),
            resource: Some(resource.to_owned()),
            subresource: (!subresource.is_empty()).then(|| subresource.to_owned()),
            ..ResourceAttributes::default()
        };
        let review = SelfSubjectAccessReview {
            spec: SelfSubjectAccessReviewSpec {
                resource_attributes: Some(attributes),
                ..SelfSubjectAccessReviewSpec::default()
            },
            ..SelfSubjectAccessReview::default()
        };
        let what =
            if subresource.is_empty() { resource.to_owned() } else { format!("{resource}/{subresource}") };
        let params = PostParams::default();
        let answer = cluster.call("checking your permissions", reviews.create(&params, &review)).await;
        match answer.map(|answer| answer.status.is_some_and(|status| status.allowed)) {
            Ok(true) => checks.ok("rights", format!("you may {purpose} in {}", cluster.namespace)),
            Ok(false) => checks.warn(
                "rights",
                format!("you may not {purpose} in {}: ask for `{verb}` on {what}", cluster.namespace),
            ),
            Err(failure) => checks.warn("rights", failure.to_string()),
        }
    }
}

async fn storage(cluster: &Cluster, checks: &mut Checks) {
    let classes: Api<StorageClass> = Api::all(cluster.client.clone());
    let found = match cluster.call("listing storage classes", classes.list(&ListParams::default())).await {
        Ok(found) => found.items,
        Err(failure) => return checks.warn("storage", failure.to_string()),
    };
    let is_default =
        |class: &&StorageClass| class.annotations().get(DEFAULT_CLASS).is_some_and(|it| it == "true");
    match found.iter().find(is_default) {
        Some(class) => {
            checks.ok("storage", format!("volumes get the class {}, the default", class.name_any()));
        }
        None if found.is_empty() => {
            checks.warn("storage", "there is no storage class: peers wait until you create volumes for them");
        }
        None => {
            let names: Vec<String> = found.iter().map(kube::ResourceExt::name_any).collect();
            let names = names.join(", ");
            checks.warn(
                "storage",
                format!("no class is the default: name one of {names} in spec.storage.className"),
            );
        }
    }
}

async fn monitoring(cluster: &Cluster, checks: &mut Checks) {
    let definitions: Api<CustomResourceDefinition> = Api::all(cluster.client.clone());
    let name = "podmonitors.monitoring.coreos.com";
    match cluster.call("looking for the CRD of PodMonitors", definitions.get_opt(name)).await {
        Ok(Some(_)) => checks.ok("monitoring", "the Prometheus Operator is installed: each network gets a PodMonitor"),
        Ok(None) => checks
            .ok("monitoring", "there is no Prometheus Operator: configure Prometheus to scrape the peers (docs/operating/monitoring.md)"),
        Err(failure) => checks.warn("monitoring", failure.to_string()),
    }
}
