//! Says which pools serve applications, and under which names.

use core::net::IpAddr;
use std::collections::BTreeSet;

use serde_json::{Value, json};
use sorcha_crds::{Application, ExposeApplications, SorchaPeerNetworkSpec};

use crate::model::grants::pool_of_grant;
use crate::model::network::Validated;
use crate::model::observed::{ObservedNetwork, ObservedPool, RenderedPool};
use crate::names;

pub use crate::model::applications::{
    ApplicationRootSecret, ObservedApplications, ObservedDirectory, ObservedServerCertificate,
};
pub use crate::model::step::{ApplicationsPlan, DirectoryWrite};

/// File of a pool's directory: the applications, their rights, and the peers that serve them.
pub const FILE_LIST: &str = "applications.yaml";
/// File of a pool's directory: the keys with which the API server signs tokens.
pub const FILE_CLUSTER_KEYS: &str = "jwks.json";
/// File of a pool's directory: the key that its peers share for failover.
pub const FILE_FAILOVER_KEY: &str = "failover.key";
/// Key of a certificate in the Secrets of a pool and of the root.
pub const FILE_CERTIFICATE: &str = "tls.crt";
/// Key of its private key.
pub const FILE_KEY: &str = "tls.key";
/// Key in the root's Secret: the root that will replace it.
pub const FILE_NEXT_CERTIFICATE: &str = "next.crt";
/// Key of the next root's private key.
pub const FILE_NEXT_KEY: &str = "next.key";
/// Key in the ConfigMap [`names::application_trust`]: the roots that applications must trust.
pub const FILE_ROOTS: &str = "ca.crt";
/// Key of the token in a `tokenSecret`.
pub const FILE_TOKEN: &str = "token";
/// Key of a second token in a `tokenSecret`, which peers accept too while it replaces the first.
pub const FILE_NEXT_TOKEN: &str = "next-token";

/// The name of the pool that serves an application.
pub fn pool_of(application: &Application) -> &str {
    application.pool.as_deref().unwrap_or(names::POOL)
}

/// The applications that a pool serves: those of the manifest in its order, then the `admitted` declared
/// ones.
pub(crate) fn of_pool<'a>(
    spec: &'a SorchaPeerNetworkSpec,
    admitted: &'a [Application],
    pool: &str,
) -> Vec<&'a Application> {
    spec.applications.iter().chain(admitted).filter(|application| pool_of(application) == pool).collect()
}

/// The pools to which the manifest gives an application or a grant. A grant opens the port before any team
/// uses it, so that no declared application restarts a peer.
pub fn pools_with_port(spec: &SorchaPeerNetworkSpec) -> BTreeSet<&str> {
    spec.applications.iter().map(pool_of).chain(spec.application_grants.iter().map(pool_of_grant)).collect()
}

pub(crate) fn has_port(spec: &SorchaPeerNetworkSpec, pool: &str) -> bool {
    pools_with_port(spec).contains(pool)
}

/// Whether the peers of a pool must verify the tokens of service accounts.
pub fn needs_cluster_keys(spec: &SorchaPeerNetworkSpec, pool: &str) -> bool {
    of_pool(spec, &[], pool).iter().any(|application| application.service_account.is_some())
        || spec.application_grants.iter().any(|grant| pool_of_grant(grant) == pool)
}

/// An application's entry in [`FILE_LIST`], without the digest of a token. `namespace` is that of the
/// network.
pub(crate) fn render_entry(application: &Application, namespace: &str) -> Value {
    let Application { name, write, write_private, read, submissions_per_second, .. } = application;
    let mut entry = json!({"name": name, "write": write, "writePrivate": write_private, "read": read});
    if let Some(limit) = submissions_per_second {
        entry["submissionsPerSecond"] = (*limit).into();
    }
    if let Some(account) = &application.service_account {
        let namespace = account.namespace.as_deref().unwrap_or(namespace);
        entry["serviceAccount"] = json!({"namespace": namespace, "name": account.name});
    }
    entry
}

/// `spec.exposeApplications`, if it is for this pool.
pub fn exposure<'a>(spec: &'a SorchaPeerNetworkSpec, pool: &str) -> Option<&'a ExposeApplications> {
    spec.expose_applications.as_ref().filter(|it| it.pool.as_deref().unwrap_or(names::POOL) == pool)
}

/// Whether peers with this template and configuration open the port for applications.
pub(crate) fn is_served_by(rendered: &RenderedPool) -> bool {
    rendered.config.contains("applicationsDirectory:")
}

/// The pools that need a directory: those with applications, and those whose pods may still mount one. The
/// directory of a pool without applications lists none, so that its peers refuse the former ones.
pub fn serving_pools<'a>(network: &'a Validated, observed: &'a ObservedNetwork) -> Vec<&'a str> {
    let is_mounted = |name: &str, pool: &ObservedPool| {
        let has_secret = observed.owns("Secret", &names::application_service(&network.name, name));
        let has_old_pods =
            pool.pods.values().any(|pod| !pool.is_settled || pod.revision != pool.update_revision);
        pool.rendered.as_ref().is_some_and(is_served_by) || has_secret && has_old_pods
    };
    let pools = observed.pools_with_removed(network).map(|(name, _)| name);
    pools
        .filter(|name| {
            has_port(&network.spec, name) || observed.pools.get(*name).is_some_and(|it| is_mounted(name, it))
        })
        .collect()
}

/// The names in the certificate of a pool's peers: those of its Service, of each peer, and for callers
/// outside the cluster. `localhost` is for `kubectl port-forward`.
pub(crate) fn server_names(network: &Validated, namespace: &str, pool: &str) -> BTreeSet<String> {
    let service = names::application_service(&network.name, pool);
    let full = [format!("{service}.{namespace}.svc"), names::host("*", &network.name, pool, namespace)];
    let mut all = BTreeSet::from([format!("{service}.{namespace}"), service, "localhost".to_owned()]);
    all.extend(full.into_iter().flat_map(|name| [format!("{name}.cluster.local"), name]));
    // An address is spelled as it is read back from a certificate.
    let spelled = |host: &String| host.parse::<IpAddr>().map_or_else(|_| host.clone(), |ip| ip.to_string());
    all.extend(exposure(&network.spec, pool).iter().flat_map(|it| &it.hosts).map(spelled));
    all
}
