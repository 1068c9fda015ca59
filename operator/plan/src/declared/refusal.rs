//! Why a declared application gets no rights, and how its status words that.

use std::collections::BTreeSet;

use sorcha_crds::{Problem, SorchaPeerNetworkSpec};
use sorcha_registers::wildcard::matches_pattern;
use sorcha_text::nearest;

use crate::model::declared::DeclaredApplication;
use crate::model::grants::has_grant;

/// Granted patterns that a message lists (a guess: more would not be read).
const PATTERNS_SHOWN_MAX: usize = 16;

/// Why a declared application gets no rights.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Refusal {
    Invalid(Vec<Problem>),
    NamespaceNotWatched,
    /// The network does not exist, or has no grant for the namespace. The team cannot tell which.
    NoGrant,
    /// The namespace has grants only in other pools.
    PoolNotGranted {
        asked: String,
        granted: BTreeSet<String>,
    },
    /// No granted pattern covers a register of this field.
    RegisterNotGranted {
        field: &'static str,
        asked: String,
        granted: BTreeSet<String>,
    },
    /// The application asks for more submissions per second than the grants allow.
    RateNotGranted {
        asked: i32,
        granted: i32,
    },
    /// Another application of the pool has the ServiceAccount.
    ServiceAccountInUse {
        application: String,
    },
    /// The application's entry in the peers' list would be too large.
    TooLarge {
        bytes: usize,
        bytes_max: usize,
    },
    /// The namespace has as many applications as its grants allow.
    NamespaceFull {
        applications_max: usize,
    },
    /// The peers' list has no room.
    NetworkFull {
        applications_max: usize,
        bytes_max: usize,
    },
}

impl Refusal {
    /// The refusal that needs no plan of the network. `network` is its spec, if the network exists.
    pub fn find_early(
        declared: &DeclaredApplication,
        network: Option<&SorchaPeerNetworkSpec>,
    ) -> Option<Self> {
        if !declared.problems.is_empty() {
            return Some(Self::Invalid(declared.problems.clone()));
        }
        network.is_none_or(|spec| !has_grant(spec, &declared.namespace)).then_some(Self::NoGrant)
    }

    /// The reason of the condition `Ready`.
    pub fn reason(&self) -> &'static str {
        match self {
            Self::Invalid(_) => "Invalid",
            Self::NamespaceNotWatched => "NamespaceNotWatched",
            Self::NoGrant => "NoGrant",
            Self::PoolNotGranted { .. } => "PoolNotGranted",
            Self::RegisterNotGranted { .. } => "RegisterNotGranted",
            Self::RateNotGranted { .. } => "RateNotGranted",
            Self::ServiceAccountInUse { .. } => "ServiceAccountInUse",
            Self::TooLarge { .. } => "TooLarge",
            Self::NamespaceFull { .. } => "NamespaceFull",
            Self::NetworkFull { .. } => "NetworkFull",
        }
    }

    /// What is wrong, and what the team can do.
    pub fn describe(&self, declared: &DeclaredApplication) -> String {
        let DeclaredApplication { namespace, spec, .. } = declared;
        let network_namespace = declared.network_namespace();
        let network = format!("{network_namespace}/{}", spec.network.name);
        match self {
            Self::Invalid(problems) => problems.iter().map(Problem::to_string).collect::<Vec<_>>().join(" "),
            Self::NamespaceNotWatched => format!(
                "The operator does not watch namespace {network_namespace}: correct spec.network, or ask the operator's \
                 administrator to add that namespace to watchNamespaces."
            ),
            Self::NoGrant => format!(
                "Network {network} does not exist, or grants namespace {namespace} nothing: correct spec.network, or ask the \
                 network's administrator to add {namespace} to spec.applicationGrants."
            ),
            Self::PoolNotGranted { asked, granted } => format!(
                "Network {network} grants namespace {namespace} nothing in pool {asked}: set spec.pool to one of {}.",
                join(granted)
            ),
            Self::RegisterNotGranted { field, asked, granted }
                if granted.iter().any(|pattern| matches_pattern(pattern, asked)) =>
            {
                format!(
                    "spec.{field}: '{asked}' can match private registers, which network {network} does not grant to namespace \
                     {namespace}: name open registers only."
                )
            }
            Self::RegisterNotGranted { field, asked, granted } => {
                let suggestion = nearest(asked, granted.iter().map(|pattern| (pattern.as_str(), pattern)))
                    .map_or_default(|pattern| format!(" Did you mean '{pattern}'?"));
                format!(
                    "spec.{field}: network {network} does not grant '{asked}' to namespace {namespace}.{suggestion} For {field}, it \
                     grants: {}. Correct the name, or ask the network's administrator to extend spec.applicationGrants.",
                    join(granted)
                )
            }
            Self::RateNotGranted { asked, granted } => format!(
                "spec.submissionsPerSecond: {asked} is more than the {granted} that network {network} grants to namespace \
                 {namespace}: lower it, or leave it out to get {granted}."
            ),
            Self::ServiceAccountInUse { application } => format!(
                "spec.serviceAccountName: '{}' is already used by application {application} of network {network}: give each \
                 application its own ServiceAccount.",
                spec.service_account_name
            ),
            Self::TooLarge { bytes, bytes_max } => format!(
                "The application's entry in the peers' list would take {bytes} bytes, and the limit is {bytes_max}: replace \
                 several registers by a pattern with '*'."
            ),
            Self::NamespaceFull { applications_max } => format!(
                "Namespace {namespace} has reached its limit of applications in network {network}, which is {applications_max}: \
                 delete one, or ask the network's administrator to raise applicationsMax."
            ),
            Self::NetworkFull { applications_max, bytes_max } => format!(
                "Network {network} has reached its limit of {applications_max} declared applications, or of {bytes_max} bytes for \
                 their entries: ask the network's administrator to have unused ones deleted."
            ),
        }
    }
}

fn join(names: &BTreeSet<String>) -> String {
    let mut shown: Vec<&str> = names.iter().take(PATTERNS_SHOWN_MAX).map(String::as_str).collect();
    shown.extend((names.len() > PATTERNS_SHOWN_MAX).then_some("and more"));
    if shown.is_empty() { "nothing".to_owned() } else { shown.join(", ") }
}
