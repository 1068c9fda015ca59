//! The Kubernetes kinds that the operator applies or reads for a network, with their API versions and paths.

use kube::api::ListParams;
use kube::core::{ApiResource, DynamicResourceScope, GroupVersionKind};
use kube::{Api, Client, Resource};
use serde_json::Value;
use sorcha_operator_plan::names;

/// A kind of object that the operator owns or reads, in the order in which they are applied.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Kind {
    ServiceAccount,
    ConfigMap,
    Secret,
    Service,
    /// gateway.networking.k8s.io/v1, if the cluster has it.
    TlsRoute,
    NetworkPolicy,
    PodDisruptionBudget,
    /// monitoring.coreos.com/v1, if the cluster has it.
    PodMonitor,
    StatefulSet,
    /// apps/v1: the writer of a backup. It is not watched, and not among a plan's objects.
    Deployment,
    Pod,
    PersistentVolumeClaim,
    SorchaPeerNetwork,
    /// sorcha.org/v1alpha1. Its objects belong to teams, not to a network.
    SorchaApplication,
}

impl Kind {
    /// Kinds that a plan can contain, and that may be pruned.
    pub const APPLIED: [Self; 9] = [
        Self::ServiceAccount,
        Self::ConfigMap,
        Self::Secret,
        Self::Service,
        Self::TlsRoute,
        Self::NetworkPolicy,
        Self::PodDisruptionBudget,
        Self::PodMonitor,
        Self::StatefulSet,
    ];

    /// Every kind that is watched for the objects of networks.
    pub fn all() -> impl Iterator<Item = Self> {
        Self::APPLIED.into_iter().chain([Self::Pod, Self::PersistentVolumeClaim, Self::SorchaPeerNetwork])
    }

    /// `kind` in manifests.
    pub const fn name(self) -> &'static str {
        self.place().2
    }

    /// `apiVersion`, plural, kind.
    const fn place(self) -> (&'static str, &'static str, &'static str) {
        match self {
            Self::ServiceAccount => ("v1", "serviceaccounts", "ServiceAccount"),
            Self::ConfigMap => ("v1", "configmaps", "ConfigMap"),
            Self::Secret => ("v1", "secrets", "Secret"),
            Self::Service => ("v1", "services", "Service"),
            Self::TlsRoute => ("gateway.networking.k8s.io/v1", "tlsroutes", "TLSRoute"),
            Self::NetworkPolicy => ("networking.k8s.io/v1", "networkpolicies", "NetworkPolicy"),
            Self::PodDisruptionBudget => ("policy/v1", "poddisruptionbudgets", "PodDisruptionBudget"),
            Self::PodMonitor => ("monitoring.coreos.com/v1", "podmonitors", "PodMonitor"),
            Self::StatefulSet => ("apps/v1", "statefulsets", "StatefulSet"),
            Self::Deployment => ("apps/v1", "deployments", "Deployment"),
            Self::Pod => ("v1", "pods", "Pod"),
            Self::PersistentVolumeClaim => ("v1", "persistentvolumeclaims", "PersistentVolumeClaim"),
            Self::SorchaPeerNetwork => (sorcha_crds::API_VERSION, "sorchapeernetworks", sorcha_crds::KIND),
            Self::SorchaApplication => {
                (sorcha_crds::API_VERSION, "sorchaapplications", sorcha_crds::APPLICATION_KIND)
            }
        }
    }

    /// `apiVersion`.
    pub const fn api_version(self) -> &'static str {
        self.place().0
    }

    /// The resource name in paths and roles.
    pub const fn plural(self) -> &'static str {
        self.place().1
    }

    /// The kind of an object; none if a plan cannot contain it.
    pub fn of(object: &Value) -> Option<Self> {
        Self::APPLIED
            .into_iter()
            .find(|kind| object["kind"] == kind.name() && object["apiVersion"] == kind.api_version())
    }

    /// The kind of this name; none if a plan cannot contain it.
    pub fn named(name: &str) -> Option<Self> {
        Self::APPLIED.into_iter().find(|kind| kind.name() == name)
    }

    /// The kind as an `ApiResource` for kube's client.
    pub fn resource(self) -> ApiResource {
        let (api_version, plural, kind) = self.place();
        let (group, version) = api_version.split_once('/').unwrap_or(("", api_version));
        ApiResource::from_gvk_with_plural(&GroupVersionKind::gvk(group, version, kind), plural)
    }

    /// The objects of this kind in a namespace, or in the whole cluster.
    pub fn api<K>(self, client: Client, namespace: Option<&str>) -> Api<K>
    where
        K: Resource<DynamicType = ApiResource, Scope = DynamicResourceScope>,
    {
        match namespace {
            Some(namespace) => Api::namespaced_with(client, namespace, &self.resource()),
            None => Api::all_with(client, &self.resource()),
        }
    }

    /// Path of the collection in a namespace.
    pub fn collection(self, namespace: &str) -> String {
        let (api_version, plural, _) = self.place();
        let root = if api_version.contains('/') { "apis" } else { "api" };
        format!("/{root}/{api_version}/namespaces/{namespace}/{plural}")
    }
}

/// Selects the pods of all peers of a network.
pub fn peers_of(network: &str) -> ListParams {
    ListParams::default().labels(&names::selector_text(&names::selector(network)))
}

/// Selects the pods of the writer of a network's backup.
pub fn backup_writers_of(network: &str) -> ListParams {
    ListParams::default().labels(&names::selector_text(&names::backup_selector(network)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_are_those_of_the_api() {
        assert_eq!(Kind::Secret.collection("a"), "/api/v1/namespaces/a/secrets");
        assert_eq!(Kind::StatefulSet.collection("a"), "/apis/apps/v1/namespaces/a/statefulsets");
        let object = serde_json::json!({"apiVersion": "policy/v1", "kind": "PodDisruptionBudget"});
        assert_eq!(Kind::of(&object), Some(Kind::PodDisruptionBudget));
        assert_eq!(Kind::of(&serde_json::json!({"apiVersion": "v1", "kind": "Pod"})), None);
    }
}
