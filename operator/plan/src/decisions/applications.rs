//! Plans the Secrets for `spec.applications`: the root by which applications trust the peers, and for each
//! serving pool the directory that its peers mount. Peers read that directory by themselves, so they verify
//! tokens while the operator is down.
//!
//! The kubelet writes a changed Secret into a pod within about a minute, but at once when the pod itself
//! changes. So each pod is annotated with the digest of its directory (kubernetes.io, "Configure a Pod to Use
//! a ConfigMap").

use std::collections::BTreeMap;

use serde_json::{Value, json};
use sorcha_crds::Application;
use sorcha_problems::Command;

use crate::applications::{
    self, ApplicationRootSecret, ApplicationsPlan, DirectoryWrite, FILE_CLUSTER_KEYS, FILE_FAILOVER_KEY,
    FILE_NEXT_TOKEN, FILE_TOKEN, ObservedServerCertificate,
};
use crate::decisions::Decision;
use crate::model::applications::NO_KEYS;
use crate::model::finding::{Finding, NextStep};
use crate::model::network::Validated;
use crate::model::observed::ObservedNetwork;
use crate::model::reason::Reason;
use crate::model::step::{AuthorityPlan, Step};
use crate::names::{self, PORT_APPLICATIONS};

const DAY_MS: i64 = 24 * 3600 * 1000;
/// A server certificate is renewed this long before it ends: a third of its year, as for the peers'
/// certificates.
const RENEW_BEFORE_MS: i64 = 120 * DAY_MS;
/// The end of the root is reported this long before, because every application must be given the next one (a
/// guess).
const ROOT_REPORTED_BEFORE_MS: i64 = 90 * DAY_MS;
/// Maximum number of pods that one reconcile annotates; later reconciles handle the rest (a guess).
const REFRESHES_MAX: usize = 64;

/// `admitted` are the declared applications that get their rights.
pub(crate) fn decide(
    network: &Validated,
    admitted: &[Application],
    observed: &ObservedNetwork,
) -> (ApplicationsPlan, Decision) {
    let mut plan = ApplicationsPlan::default();
    let mut decision = Decision::default();
    let mut pools = applications::serving_pools(network, observed);
    // A paused or held network still gets new certificates, and a right can be withdrawn, but no pool begins
    // to serve.
    pools.retain(|pool| network.applies_changes() || observed.applications.directories.contains_key(*pool));
    if pools.is_empty() {
        return (plan, decision);
    }
    plan.root = Some(plan_root(network, observed, &mut decision));
    for pool in pools {
        let list = render_list(network, admitted, observed, pool, &mut decision);
        let write = plan_directory(network, observed, pool, list, &mut decision);
        if write.is_none() {
            decision.steps.extend(refresh_pods(observed, pool));
        }
        plan.writes.extend(write);
    }
    decision.steps.truncate(REFRESHES_MAX);
    (plan, decision)
}

/// A lost root is not created again by itself, because no application would trust the new one.
fn plan_root(network: &Validated, observed: &ObservedNetwork, decision: &mut Decision) -> AuthorityPlan {
    let secret = names::application_root_secret(&network.name);
    let seen = &observed.applications;
    let in_use = seen.directories.keys().map(|pool| names::application_service(&network.name, pool));
    let in_use = in_use.collect::<Vec<_>>().join(" and ");
    let restore = "Restore the Secret from a backup, as docs/operating/restore.md describes.";
    match &seen.root {
        ApplicationRootSecret::Absent if !in_use.is_empty() => {
            let facts = format!(
                "Secret {secret} with the root that applications trust is missing, so their peers' certificate cannot be renewed."
            );
            let last_resort = format!(
                "Without a backup, delete Secret {in_use} to create a new root, which every application must be given."
            );
            decision.report(
                Finding::degraded(Reason::ApplicationRootMissing, facts, restore)
                    .with_last_resort(last_resort),
            );
        }
        ApplicationRootSecret::Unusable(why) => {
            let facts = format!("Secret {secret} cannot sign: {why}");
            decision.report(Finding::degraded(Reason::ApplicationRootUnusable, facts, restore));
        }
        ApplicationRootSecret::Usable { not_after_unix_ms, .. }
            if not_after_unix_ms - observed.now_unix_ms < ROOT_REPORTED_BEFORE_MS =>
        {
            let days = ROOT_REPORTED_BEFORE_MS / DAY_MS;
            let facts =
                format!("The root in Secret {secret}, which applications trust, expires within {days} days.");
            let step =
                NextStep::run("Create the next root", Command::plugin(["application", "root", "prepare"]));
            decision.report(Finding::degraded(Reason::ApplicationRootExpires, facts, step));
        }
        ApplicationRootSecret::Absent | ApplicationRootSecret::Usable { .. } => {}
    }
    AuthorityPlan {
        create: seen.root == ApplicationRootSecret::Absent && in_use.is_empty(),
        is_deleted_with_network: !network.spec.tls.retain_authority,
        rotation: None,
        secret,
    }
}

/// The new content of a pool's directory; `None` if it is current, or cannot be created without the root.
fn plan_directory(
    network: &Validated,
    observed: &ObservedNetwork,
    pool: &str,
    list: String,
    decision: &mut Decision,
) -> Option<DirectoryWrite> {
    let cluster_keys = choose_cluster_keys(network, observed, pool, decision);
    let current = observed.applications.directories.get(pool);
    let issue_for = match observed.applications.root {
        ApplicationRootSecret::Usable { not_after_unix_ms: root_end, .. } => {
            let server_names = applications::server_names(network, &observed.namespace, pool);
            let is_good = |it: &ObservedServerCertificate| {
                // A certificate that ends with its root cannot be extended.
                let is_due = it.not_after_unix_ms - observed.now_unix_ms < RENEW_BEFORE_MS
                    && it.not_after_unix_ms < root_end;
                it.is_of_root && it.names == server_names && !is_due
            };
            let keeps = current.and_then(|it| it.certificate.as_ref()).is_some_and(is_good);
            (!keeps).then_some(server_names)
        }
        ApplicationRootSecret::Absent | ApplicationRootSecret::Unusable(_) => None,
    };
    let is_outdated =
        current.is_some_and(|it| it.list != list || it.cluster_keys != cluster_keys || !it.is_complete);
    (is_outdated || issue_for.is_some()).then(|| DirectoryWrite {
        pool: pool.to_owned(),
        list,
        cluster_keys,
        issue_for,
    })
}

/// The keys that the API server publishes, else those that the directory has.
fn choose_cluster_keys(
    network: &Validated,
    observed: &ObservedNetwork,
    pool: &str,
    decision: &mut Decision,
) -> String {
    let directory = observed.applications.directories.get(pool);
    let stored = directory.filter(|files| files.has_cluster_keys()).map(|files| files.cluster_keys.as_str());
    let is_needed = applications::needs_cluster_keys(&network.spec, pool);
    match &observed.applications.cluster_keys {
        Some(Ok(keys)) => return keys.clone(),
        Some(Err(why)) if is_needed && stored.is_none() => {
            let facts = format!(
                "The peers of pool {pool} cannot verify the tokens of service accounts, because the operator cannot read the cluster's \
                 keys: {why}"
            );
            let step =
                "Bind the ClusterRole system:service-account-issuer-discovery to the operator's account.";
            decision.report(Finding::degraded(Reason::ClusterKeysUnknown, facts, step));
        }
        Some(Err(_)) | None => {}
    }
    stored.unwrap_or(NO_KEYS).to_owned()
}

/// `applications.yaml`. An application without a usable token is left out and reported: peers would refuse
/// the whole file.
fn render_list(
    network: &Validated,
    admitted: &[Application],
    observed: &ObservedNetwork,
    pool: &str,
    decision: &mut Decision,
) -> String {
    let namespace = &observed.namespace;
    let mut entries = Vec::new();
    let mut token_owners = BTreeMap::new();
    for application in applications::of_pool(&network.spec, admitted, pool) {
        let mut entry = applications::render_entry(application, namespace);
        if let Some(secret) = &application.token_secret {
            let name = &application.name;
            let digest = match observed.applications.tokens.get(secret) {
                None => continue,
                Some(Err(why)) => Err(why.clone()),
                Some(Ok(digest)) => match *token_owners.entry(digest).or_insert(name) {
                    owner if owner == name => Ok(digest),
                    owner => Err(format!("has the token of application {owner}")),
                },
            };
            match digest {
                Ok(digest) => entry["tokenSha256"] = digest.as_str().into(),
                Err(why) => {
                    let facts = format!("Application {name} is refused, because Secret {secret} {why}.");
                    decision.report(describe_refused_token(&facts, FILE_TOKEN));
                    continue;
                }
            }
        }
        entries.push((application, entry));
    }
    // After all first tokens, so that a mistake in a next token never locks an application out.
    for (application, entry) in &mut entries {
        let Application { name, token_secret: Some(secret), .. } = *application else { continue };
        let why = match observed.applications.next_tokens.get(secret) {
            None => continue,
            Some(Err(why)) => why.clone(),
            Some(Ok(next)) => {
                let owner = *token_owners.entry(next).or_insert(name);
                if owner == name {
                    if entry["tokenSha256"] != next.as_str() {
                        let first = entry["tokenSha256"].take();
                        entry["tokenSha256"] = json!([first, next]);
                    }
                    continue;
                }
                format!("has the token of application {owner}")
            }
        };
        let facts = format!(
            "The next token of application {name} is refused, because the key `{FILE_NEXT_TOKEN}` of Secret {secret} {why}."
        );
        decision.report(describe_refused_token(&facts, FILE_NEXT_TOKEN));
    }
    let entries: Vec<Value> = entries.into_iter().map(|(_, entry)| entry).collect();
    let peer = format!("{}-{{ordinal}}", names::pool(&network.name, pool));
    let address = format!("{}:{PORT_APPLICATIONS}", names::host(&peer, &network.name, pool, namespace));
    let file = json!({
        "applications": entries,
        "serviceAccounts": {"audience": names::audience(namespace, &network.name), "keysFile": FILE_CLUSTER_KEYS},
        "failover": {"keyFile": FILE_FAILOVER_KEY, "peers": {peer: address}},
    });
    // JSON is YAML, and leaves no doubt about labels such as `no` or `1.0`.
    serde_json::to_string_pretty(&file).expect("the list is JSON") + "\n"
}

fn describe_refused_token(facts: &str, key: &str) -> Finding {
    let step =
        format!("Put a token of its own into the key `{key}`, such as the output of `openssl rand -hex 32`.");
    Finding::degraded(Reason::ApplicationTokenMissing, facts, step)
}

/// A step for each running pod that is not known to have the present directory.
fn refresh_pods(observed: &ObservedNetwork, pool: &str) -> Vec<Step> {
    let (Some(directory), Some(pool)) =
        (observed.applications.directories.get(pool), observed.pools.get(pool))
    else {
        return Vec::new();
    };
    let running = pool.pods.values().filter(|pod| pod.is_running && !pod.is_terminating);
    running
        .filter(|pod| pod.applications_digest.as_ref() != Some(&directory.digest))
        .map(|pod| Step::RefreshApplications { pod: pod.name.clone(), digest: directory.digest.clone() })
        .collect()
}
