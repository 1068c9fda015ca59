//! Decides which declared applications get their rights. An application gets all that it asks for, or
//! nothing.
//!
//! Applications compete for ServiceAccounts and for room in the peers' list. Those that the peers already
//! have come first, and then the oldest, so that no new or changed object locks out a running application.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::Deserialize;
use sorcha_crds::Application;

use super::refusal::Refusal;
use super::verdict::{Acceptance, ObjectVerdict, Obstacle, Verdict};
use crate::applications::{ApplicationRootSecret, pool_of, render_entry};
use crate::model::declared::{DeclaredApplication, ListFault};
use crate::model::finding::Finding;
use crate::model::grants::{NamespaceGrants, granted_pools};
use crate::model::network::Validated;
use crate::model::observed::ObservedNetwork;
use crate::model::reason::Reason;
use crate::names;
use crate::permissions::PermissionCheck;

/// Declared applications of one network (a guess: each has its own metrics at every peer).
const APPLICATIONS_MAX: usize = 1000;
/// Their entries together: half of the 1 MiB of a Secret, which also holds `spec.applications`.
const LIST_BYTES_MAX: usize = 512 * 1024;
/// One entry, so that one namespace cannot fill the list. A usual entry has 300 bytes.
const ENTRY_BYTES_MAX: usize = 4096;
/// Spaces by which the list indents each line of an entry.
const ENTRY_INDENT: usize = 4;

#[derive(Debug, Default)]
pub(crate) struct Admission {
    /// The admitted applications as entries of `spec.applications`, sorted by name.
    pub(crate) entries: Vec<Application>,
    pub(crate) verdicts: Vec<ObjectVerdict>,
    pub(crate) finding: Option<Finding>,
}

/// An application that fits the grants of its namespace.
struct Candidate<'a> {
    /// `None` for an entry of the peers' list whose object the operator cannot see.
    object: Option<&'a Arc<DeclaredApplication>>,
    entry: Application,
    bytes: usize,
    namespace_applications_max: usize,
}

impl Admission {
    pub(crate) fn decide(network: &Validated, observed: &ObservedNetwork) -> Self {
        let mut admission = Self::default();
        if network.spec.application_grants.is_empty() {
            return admission;
        }
        let declared = &observed.declared;
        admission.finding = declared.fault.as_ref().map(describe_fault);
        let check = PermissionCheck::new(network);
        let listed = read_listed(observed);
        let mut candidates = Vec::new();
        for object in &declared.objects {
            let candidate = match Refusal::find_early(object, Some(&network.spec)) {
                Some(refusal) => Err(refusal),
                None => check_grants(network, &check, object.to_entry()),
            };
            match candidate {
                Ok(candidate) => candidates.push(Candidate { object: Some(object), ..candidate }),
                Err(refusal) => admission.record(Some(object), Verdict::Refused(refusal)),
            }
        }
        // A failed list locks no application out, but a narrower grant still does.
        if matches!(declared.fault, Some(ListFault::Failed(_))) {
            let seen: BTreeSet<String> =
                declared.objects.iter().map(|object| object.to_entry().name).collect();
            let unseen = listed.values().filter(|entry| !seen.contains(&entry.name));
            candidates.extend(unseen.filter_map(|entry| check_grants(network, &check, entry.clone()).ok()));
        }
        candidates.sort_by_cached_key(|Candidate { object, entry, .. }| {
            let before = listed.get(&entry.name);
            let created_unix_ms = object.map(|object| object.created_unix_ms);
            (before != Some(entry), before.is_none(), created_unix_ms, entry.name.clone())
        });
        let mut capacity = Capacity::new(network, &observed.namespace);
        for candidate in candidates {
            if let Err(refusal) = capacity.reserve(&candidate) {
                admission.record(candidate.object, Verdict::Refused(refusal));
                continue;
            }
            let Candidate { object, entry, .. } = candidate;
            let is_listed = listed.get(&entry.name) == Some(&entry);
            admission.record(object, Verdict::Accepted(accept(network, observed, &check, &entry, is_listed)));
            admission.entries.push(entry);
        }
        admission.entries.sort_by(|one, other| one.name.cmp(&other.name));
        admission
    }

    fn record(&mut self, object: Option<&Arc<DeclaredApplication>>, verdict: Verdict) {
        self.verdicts.extend(object.map(|object| ObjectVerdict { object: Arc::clone(object), verdict }));
    }
}

/// The declared applications in the peers' directories, by name.
fn read_listed(observed: &ObservedNetwork) -> BTreeMap<String, Application> {
    #[derive(Default, Deserialize)]
    struct List {
        applications: Vec<Application>,
    }
    let mut listed = BTreeMap::new();
    for (pool, directory) in &observed.applications.directories {
        let list: List = serde_json::from_str(&directory.list).unwrap_or_default();
        let declared = list.applications.into_iter().filter(|entry| names::is_declared(&entry.name));
        listed.extend(
            declared.map(|entry| (entry.name.clone(), Application { pool: Some(pool.clone()), ..entry })),
        );
    }
    listed
}

/// The namespace of a declared application, which is that of its ServiceAccount.
fn namespace_of(entry: &Application) -> &str {
    entry.service_account.as_ref().and_then(|account| account.namespace.as_deref()).unwrap_or_default()
}

/// Compares an application with the grants of its namespace, and fills in its pool and rate.
fn check_grants<'a>(
    network: &Validated,
    check: &PermissionCheck<'_>,
    asked: Application,
) -> Result<Candidate<'a>, Refusal> {
    let namespace = namespace_of(&asked).to_owned();
    let pool = pool_of(&asked).to_owned();
    let Some(grants) = NamespaceGrants::find(&network.spec, &namespace, &pool) else {
        let granted = granted_pools(&network.spec, &namespace).into_iter().map(str::to_owned).collect();
        return Err(Refusal::PoolNotGranted { asked: pool, granted });
    };
    for (field, registers) in asked.permissions() {
        if let Some(register) = registers.iter().find(|register| !grants.covers(field, register)) {
            let granted = grants.list_patterns(field);
            return Err(Refusal::RegisterNotGranted { field, asked: register.clone(), granted });
        }
    }
    let granted_rate = grants.submissions_per_second();
    if let (Some(asked), Some(granted)) = (asked.submissions_per_second, granted_rate)
        && asked > granted
    {
        return Err(Refusal::RateNotGranted { asked, granted });
    }
    let refusals = check.find_refusals("spec", &asked);
    if !refusals.is_empty() {
        return Err(Refusal::Invalid(refusals));
    }
    let submissions_per_second = asked.submissions_per_second.or(granted_rate);
    let entry = Application { submissions_per_second, pool: Some(pool), ..asked };
    let text = format!("{:#},\n", render_entry(&entry, &namespace));
    let bytes = text.len() + ENTRY_INDENT * text.lines().count();
    if bytes > ENTRY_BYTES_MAX {
        return Err(Refusal::TooLarge { bytes, bytes_max: ENTRY_BYTES_MAX });
    }
    Ok(Candidate { object: None, entry, bytes, namespace_applications_max: grants.applications_max() })
}

/// What the applications that were admitted so far have taken.
struct Capacity {
    /// By pool, namespace and name of a ServiceAccount: its application.
    accounts: BTreeMap<[String; 3], String>,
    /// By pool and namespace.
    counts: BTreeMap<[String; 2], usize>,
    total: usize,
    bytes: usize,
}

impl Capacity {
    /// The entries of `spec.applications` keep their ServiceAccounts. `namespace` is that of the network.
    fn new(network: &Validated, namespace: &str) -> Self {
        let entries = network.spec.applications.iter();
        let accounts =
            entries.map(|entry| (identify_account(entry, namespace), entry.name.clone())).collect();
        Self { accounts, counts: BTreeMap::new(), total: 0, bytes: 0 }
    }

    fn reserve(&mut self, candidate: &Candidate<'_>) -> Result<(), Refusal> {
        let entry = &candidate.entry;
        let namespace = namespace_of(entry);
        let account = identify_account(entry, namespace);
        if let Some(application) = self.accounts.get(&account) {
            return Err(Refusal::ServiceAccountInUse { application: application.clone() });
        }
        let count = self.counts.entry([pool_of(entry), namespace].map(str::to_owned)).or_default();
        if *count >= candidate.namespace_applications_max {
            return Err(Refusal::NamespaceFull { applications_max: candidate.namespace_applications_max });
        }
        if self.total >= APPLICATIONS_MAX || self.bytes + candidate.bytes > LIST_BYTES_MAX {
            return Err(Refusal::NetworkFull {
                applications_max: APPLICATIONS_MAX,
                bytes_max: LIST_BYTES_MAX,
            });
        }
        *count += 1;
        self.total += 1;
        self.bytes += candidate.bytes;
        self.accounts.insert(account, entry.name.clone());
        Ok(())
    }
}

/// The pool, and the namespace and name of the ServiceAccount. The name is empty for a `tokenSecret`.
fn identify_account(entry: &Application, default_namespace: &str) -> [String; 3] {
    let account = entry.service_account.clone().unwrap_or_default();
    [
        pool_of(entry).to_owned(),
        account.namespace.unwrap_or_else(|| default_namespace.to_owned()),
        account.name,
    ]
}

fn accept(
    network: &Validated,
    observed: &ObservedNetwork,
    check: &PermissionCheck<'_>,
    entry: &Application,
    is_listed: bool,
) -> Acceptance {
    let pool = pool_of(entry);
    Acceptance {
        address: names::application_address(&observed.namespace, &network.name, pool),
        roots: match &observed.applications.root {
            ApplicationRootSecret::Usable { bundle, .. } => Some(bundle.clone()),
            ApplicationRootSecret::Absent | ApplicationRootSecret::Unusable(_) => None,
        },
        submissions_per_second: entry.submissions_per_second,
        warnings: check.find_warnings("spec", entry),
        obstacle: if is_listed { Obstacle::find(network, observed, pool) } else { Some(Obstacle::NotListed) },
    }
}

fn describe_fault(fault: &ListFault) -> Finding {
    let (facts, step) = match fault {
        ListFault::NotInstalled => (
            "The cluster does not know SorchaApplication, so spec.applicationGrants has no effect."
                .to_owned(),
            "Upgrade the chart, or run `sorcha-operator crd | kubectl apply --server-side -f -`.",
        ),
        ListFault::Failed(error) => (
            format!(
                "The operator cannot list SorchaApplication objects, so new ones wait and deleted ones keep their rights: {error}"
            ),
            "Grant the operator list and watch on sorchaapplications, as the chart does.",
        ),
    };
    Finding::degraded(Reason::ApplicationsNotListed, facts, step)
}
