//! Validates `spec.applications` and `spec.exposeApplications` beyond the bounds of single fields. Peers
//! refuse all applications if one entry of their list is wrong, so everything that they check is checked here
//! first.

use core::net::IpAddr;

use serde_json::Value;
use sorcha_crds::{Application, Pool, Problem, SorchaPeerNetworkSpec};
use sorcha_text::address::is_dns_label;
use sorcha_text::excerpt;

use crate::applications::{has_port, pool_of};
use crate::kubernetes::merge::container_ports;
use crate::model::network::{pool_path, pools};
use crate::names::{self, APPLICATIONS_VOLUME, PORT_APPLICATIONS};

/// Everything that is wrong with the applications. `namespace` is that of the network.
pub(super) fn problems(spec: &SorchaPeerNetworkSpec, namespace: &str) -> Vec<Problem> {
    let pools = pools(spec);
    let mut problems = Vec::new();
    for (index, application) in spec.applications.iter().enumerate() {
        let path = format!("spec.applications[{index}]");
        problems.extend(identity_problem(&path, application, &spec.applications[..index], namespace));
        problems.extend(unknown_pool(&path, application.pool.as_deref(), &pools));
    }
    for (index, grant) in spec.application_grants.iter().enumerate() {
        let path = format!("spec.applicationGrants[{index}]");
        problems.extend(unknown_pool(&path, grant.pool.as_deref(), &pools));
    }
    if let Some(expose) = &spec.expose_applications {
        let path = "spec.exposeApplications";
        problems.extend(unknown_pool(path, expose.pool.as_deref(), &pools));
        for (index, host) in expose.hosts.iter().enumerate().filter(|(_, host)| !is_host(host)) {
            let message = format!(
                "'{}' is neither a DNS name in lower case nor an IP address: write the host alone, such as ledger.example.org.",
                excerpt(host)
            );
            problems.push(Problem::new(format!("{path}.hosts[{index}]"), message));
        }
    }
    for (index, pool) in pools.iter().enumerate() {
        let path = pool_path(index);
        if let Some(template) = pool.pod_template.as_ref().filter(|_| has_port(spec, &pool.name)) {
            problems.extend(template_problems(&format!("{path}.podTemplate"), &template.0));
        }
        let takes_name =
            |other: &&Pool| names::pool("", &pool.name) == names::application_service("", &other.name);
        if let Some(other) = pools.iter().filter(|other| has_port(spec, &other.name)).find(takes_name) {
            let message = format!(
                "'{}' gives this pool the name of the Service for the applications of pool {}: move those applications to another pool.",
                pool.name, other.name
            );
            problems.push(Problem::new(format!("{path}.name"), message));
        }
    }
    problems
}

/// Peers tell the applications of a pool apart by their accounts and tokens.
fn identity_problem(
    path: &str,
    application: &Application,
    earlier: &[Application],
    namespace: &str,
) -> Option<Problem> {
    let account = |it: &Application| {
        let account = it.service_account.as_ref()?;
        Some(format!("{}/{}", account.namespace.as_deref().unwrap_or(namespace), account.name))
    };
    let (field, value) = match (account(application), &application.token_secret) {
        (Some(account), None) => ("serviceAccount", account),
        (None, Some(secret)) => ("tokenSecret", secret.clone()),
        _ => {
            let message =
                "give either serviceAccount, for pods of this cluster, or tokenSecret, for other callers.";
            return Some(Problem::new(path, message));
        }
    };
    let other = earlier.iter().find(|other| {
        pool_of(other) == pool_of(application)
            && (account(other), &other.token_secret) == (account(application), &application.token_secret)
    })?;
    let message =
        format!("'{value}' is also used by application {}: give each application its own.", other.name);
    Some(Problem::new(format!("{path}.{field}"), message))
}

fn unknown_pool(path: &str, pool: Option<&str>, pools: &[Pool]) -> Option<Problem> {
    let known: Vec<&str> = pools.iter().map(|pool| pool.name.as_str()).collect();
    let pool = pool.filter(|pool| !known.contains(pool))?;
    let message = format!("'{pool}' is not a pool of this network: write one of {}.", known.join(", "));
    Some(Problem::new(format!("{path}.pool"), message))
}

fn is_host(host: &str) -> bool {
    host.parse::<IpAddr>().is_ok() || host.strip_prefix("*.").unwrap_or(host).split('.').all(is_dns_label)
}

/// What a `podTemplate` may use in other pools, but not beside peers that serve applications.
fn template_problems(path: &str, template: &Value) -> Vec<Problem> {
    let mut problems = Vec::new();
    if container_ports(template).any(|port| port == (PORT_APPLICATIONS.into(), "TCP")) {
        let message = format!(
            "has a container on port {PORT_APPLICATIONS}, on which the peer serves applications: choose another."
        );
        problems.push(Problem::new(path, message));
    }
    let mut volumes = template["spec"]["volumes"].as_array().into_iter().flatten();
    if volumes.any(|volume| volume["name"] == APPLICATIONS_VOLUME) {
        let message = format!(
            "has a volume {APPLICATIONS_VOLUME}, which is a name that the peer uses: choose another name."
        );
        problems.push(Problem::new(path, message));
    }
    problems
}
