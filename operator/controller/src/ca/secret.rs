//! Reads and writes the Secrets of the certificate authority at the API server, one at a time. They hold
//! private keys, so their values are wiped from memory after use.

use std::collections::BTreeMap;

use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference};
use kube::api::{Patch, PatchParams, PostParams};
use kube::{Api, Client};
use sorcha_operator_kube::{ApiError, REQUEST_DEADLINE, ask, none_if_status};
use sorcha_operator_plan::names::{self, LABEL_NETWORK, MANAGER, owner_reference};
use sorcha_operator_plan::step::AuthorityPlan;
use zeroize::Zeroize;

use super::{CaError, CaScope};

/// A Secret. Its values are wiped from memory when it is dropped.
#[derive(Default)]
pub(crate) struct StoredSecret {
    pub(crate) metadata: ObjectMeta,
    pub(crate) data: BTreeMap<String, ByteString>,
}

impl StoredSecret {
    pub(crate) fn name(&self) -> String {
        self.metadata.name.clone().unwrap_or_default()
    }

    /// Resource version; empty if it does not exist yet.
    pub(crate) fn version(&self) -> &str {
        self.metadata.resource_version.as_deref().unwrap_or_default()
    }

    /// A value; none if it is missing or empty.
    pub(crate) fn value(&self, key: &str) -> Option<&[u8]> {
        self.data.get(key).map(|value| &*value.0).filter(|value| !value.is_empty())
    }
}

impl From<Secret> for StoredSecret {
    fn from(secret: Secret) -> Self {
        Self { metadata: secret.metadata, data: secret.data.unwrap_or_default() }
    }
}

impl Drop for StoredSecret {
    fn drop(&mut self) {
        self.data.values_mut().for_each(|value| value.0.zeroize());
    }
}

pub(crate) fn text(text: &str) -> ByteString {
    ByteString(text.as_bytes().to_vec())
}

pub(crate) fn is_own(metadata: &ObjectMeta) -> bool {
    manager_of(metadata).is_some_and(|manager| manager == MANAGER)
}

fn manager_of(metadata: &ObjectMeta) -> Option<&String> {
    metadata.labels.as_ref()?.get("app.kubernetes.io/managed-by")
}

/// Whether it belongs to this network, by its label or its owner.
fn is_of(stored: &StoredSecret, scope: &CaScope) -> bool {
    let network = stored.metadata.labels.as_ref().and_then(|labels| labels.get(LABEL_NETWORK));
    let mut owners = stored.metadata.owner_references.iter().flatten();
    network == Some(&scope.network) || owners.any(|owner| Some(&owner.uid) == scope.uid.as_ref())
}

/// Whether it has these labels and the network as its owner.
pub(crate) fn is_marked(stored: &StoredSecret, scope: &CaScope, labels: &BTreeMap<String, String>) -> bool {
    let there = stored.metadata.labels.clone().unwrap_or_default();
    let owners = stored.metadata.owner_references.clone().unwrap_or_default();
    labels.iter().all(|(key, value)| there.get(key) == Some(value))
        && owner(scope).iter().flatten().all(|wanted| owners.contains(wanted))
}

/// Its owner, for messages.
fn owner_of(stored: &StoredSecret) -> String {
    let owner = stored.metadata.owner_references.iter().flatten().next();
    let owner = owner.map(|owner| format!("{} {}", owner.kind, owner.name));
    owner.or(manager_of(&stored.metadata).cloned()).unwrap_or_else(|| "another program".to_owned())
}

/// The owner reference to the manifest, so that Kubernetes deletes the Secret with it.
pub(crate) fn owner(scope: &CaScope) -> Option<Vec<OwnerReference>> {
    Some(vec![owner_reference(&scope.network, scope.uid.as_ref()?)])
}

/// A Secret that is deleted with its network. The API server refuses it if `before` is no longer the current
/// version.
pub(crate) fn next_version(
    before: &StoredSecret,
    scope: &CaScope,
    name: String,
    labels: BTreeMap<String, String>,
    data: BTreeMap<String, ByteString>,
) -> Secret {
    let metadata = ObjectMeta {
        name: Some(name),
        namespace: Some(scope.namespace.clone()),
        labels: Some(labels),
        owner_references: owner(scope),
        resource_version: before.metadata.resource_version.clone(),
        ..ObjectMeta::default()
    };
    Secret {
        metadata: scope.common_metadata.add_to_metadata(&metadata),
        data: Some(data),
        ..Secret::default()
    }
}

/// The metadata of a Secret with a root, which outlives its network unless the plan says otherwise.
pub(crate) fn root_metadata(scope: &CaScope, plan: &AuthorityPlan) -> ObjectMeta {
    scope.common_metadata.add_to_metadata(&ObjectMeta {
        name: Some(plan.secret.clone()),
        namespace: Some(scope.namespace.clone()),
        labels: Some(names::labels(&scope.network)),
        annotations: Some(names::keep_annotations()),
        owner_references: plan.is_deleted_with_network.then(|| owner(scope)).flatten(),
        ..ObjectMeta::default()
    })
}

/// A merge patch of some values of a Secret (RFC 7396). It is wiped when it is dropped.
#[derive(serde::Serialize)]
pub(crate) struct SecretPatch {
    metadata: ObjectMeta,
    data: BTreeMap<&'static str, Option<ByteString>>,
}

impl SecretPatch {
    /// An empty patch. The API server refuses it if the Secret has changed since `stored` was read.
    pub(crate) fn of(stored: &ObjectMeta) -> Self {
        let resource_version = stored.resource_version.clone();
        Self { metadata: ObjectMeta { resource_version, ..ObjectMeta::default() }, data: BTreeMap::new() }
    }

    /// An empty value removes the entry.
    pub(crate) fn set(&mut self, key: &'static str, value: &str) {
        self.data.insert(key, (!value.is_empty()).then(|| text(value)));
    }

    pub(crate) fn set_owners(&mut self, owners: Vec<OwnerReference>) {
        self.metadata.owner_references = Some(owners);
    }

    pub(crate) fn annotate(&mut self, key: &str, text: &str) {
        self.metadata.annotations.get_or_insert_default().insert(key.to_owned(), text.to_owned());
    }
}

impl std::fmt::Debug for SecretPatch {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.debug_set().entries(self.data.keys()).finish()
    }
}

impl Drop for SecretPatch {
    fn drop(&mut self) {
        self.data.values_mut().flatten().for_each(|value| value.0.zeroize());
    }
}

pub(crate) struct Secrets {
    client: Client,
}

impl Secrets {
    pub(crate) fn new(client: Client) -> Self {
        Self { client }
    }

    fn api(&self, namespace: &str) -> Api<Secret> {
        Api::namespaced(self.client.clone(), namespace)
    }

    pub(crate) async fn get(&self, namespace: &str, name: &str) -> Result<Option<StoredSecret>, ApiError> {
        let api = self.api(namespace);
        let found = ask(format!("get Secret {name}"), REQUEST_DEADLINE, api.get_opt(name)).await?;
        Ok(found.map(StoredSecret::from))
    }

    /// Reads a Secret of the network. A Secret of another owner counts as missing; `get_to_write` names that
    /// owner.
    pub(crate) async fn get_own(
        &self,
        scope: &CaScope,
        name: &str,
    ) -> Result<Option<StoredSecret>, ApiError> {
        Ok(self.get(&scope.namespace, name).await?.filter(|stored| is_of(stored, scope)))
    }

    /// Reads a Secret before it is written. Returns an empty one if it is missing, and fails if it has
    /// another owner.
    pub(crate) async fn get_to_write(&self, scope: &CaScope, name: &str) -> Result<StoredSecret, CaError> {
        match self.get(&scope.namespace, name).await? {
            Some(stored) if !is_of(&stored, scope) => {
                Err(CaError::Foreign { secret: name.to_owned(), owner: owner_of(&stored) })
            }
            stored => Ok(stored.unwrap_or_default()),
        }
    }

    /// Creates a Secret. Returns whether it did not exist yet.
    pub(crate) async fn create(&self, namespace: &str, secret: Secret) -> Result<bool, ApiError> {
        let what = format!("create Secret {}", secret.metadata.name.as_deref().unwrap_or_default());
        let api = self.api(namespace);
        let params = PostParams { field_manager: Some(MANAGER.to_owned()), ..PostParams::default() };
        let created = ask(what, REQUEST_DEADLINE, api.create(&params, &secret)).await;
        drop(StoredSecret::from(secret));
        Ok(none_if_status(409, created.map(StoredSecret::from))?.is_some())
    }

    /// Patches a Secret, if it has not changed since it was read.
    pub(crate) async fn patch(&self, namespace: &str, name: &str, patch: SecretPatch) -> Result<(), CaError> {
        let api = self.api(namespace);
        let params = PatchParams { field_manager: Some(MANAGER.to_owned()), ..PatchParams::default() };
        let patch = Patch::Merge(&patch);
        let patched =
            ask(format!("change Secret {name}"), REQUEST_DEADLINE, api.patch(name, &params, &patch)).await;
        patched.map(StoredSecret::from).map(drop).map_err(|error| write_failed(name, error))
    }

    /// Applies a Secret as the only owner of its fields, if its version has not changed.
    pub(crate) async fn apply(&self, scope: &CaScope, secret: Secret) -> Result<StoredSecret, CaError> {
        let name = secret.metadata.name.clone().unwrap_or_default();
        let api = self.api(&scope.namespace);
        let params = PatchParams::apply(MANAGER).force();
        let patch = Patch::Apply(&secret);
        let applied =
            ask(format!("apply Secret {name}"), REQUEST_DEADLINE, api.patch(&name, &params, &patch)).await;
        drop(StoredSecret::from(secret));
        applied.map(StoredSecret::from).map_err(|error| write_failed(&name, error))
    }
}

fn write_failed(name: &str, error: ApiError) -> CaError {
    match error {
        ApiError::Answered { code: 409, .. } => CaError::Changed { secret: name.to_owned() },
        error => error.into(),
    }
}
