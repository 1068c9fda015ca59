//! What `spec.applicationGrants` allows one namespace. The grants that match a namespace add up.

use std::collections::BTreeSet;

use sorcha_crds::{ApplicationGrant, SorchaPeerNetworkSpec};
use sorcha_registers::wildcard::{matches_any, matches_pattern, patterns_overlap};

use crate::names;

/// In a granted register, this text stands for the application's namespace.
pub(crate) const NAMESPACE_PLACEHOLDER: &str = "{namespace}";
/// Applications of one namespace unless a grant says otherwise (a guess: one team's services).
const APPLICATIONS_MAX_DEFAULT: usize = 10;

/// The name of the pool that serves the applications of a grant.
pub(crate) fn pool_of_grant(grant: &ApplicationGrant) -> &str {
    grant.pool.as_deref().unwrap_or(names::POOL)
}

/// The pools in which the manifest grants a namespace anything.
pub(crate) fn granted_pools<'a>(spec: &'a SorchaPeerNetworkSpec, namespace: &str) -> BTreeSet<&'a str> {
    let grants = spec.application_grants.iter().filter(|grant| matches_any(&grant.namespaces, namespace));
    grants.map(pool_of_grant).collect()
}

/// Whether any grant of the manifest names this namespace.
pub fn has_grant(spec: &SorchaPeerNetworkSpec, namespace: &str) -> bool {
    !granted_pools(spec, namespace).is_empty()
}

pub(crate) struct NamespaceGrants<'a> {
    spec: &'a SorchaPeerNetworkSpec,
    namespace: &'a str,
    grants: Vec<&'a ApplicationGrant>,
}

impl<'a> NamespaceGrants<'a> {
    /// `None` if no grant matches.
    pub(crate) fn find(spec: &'a SorchaPeerNetworkSpec, namespace: &'a str, pool: &str) -> Option<Self> {
        let matches = |grant: &&ApplicationGrant| {
            pool_of_grant(grant) == pool && matches_any(&grant.namespaces, namespace)
        };
        let grants: Vec<_> = spec.application_grants.iter().filter(matches).collect();
        (!grants.is_empty()).then_some(Self { spec, namespace, grants })
    }

    /// The highest rate that a grant states; `None` means no limit.
    pub(crate) fn submissions_per_second(&self) -> Option<i32> {
        self.grants.iter().filter_map(|grant| grant.submissions_per_second).max()
    }

    pub(crate) fn applications_max(&self) -> usize {
        let stated = self.grants.iter().filter_map(|grant| grant.applications_max).max();
        stated.map_or(APPLICATIONS_MAX_DEFAULT, |count| count.unsigned_abs() as usize)
    }

    /// The patterns that an application may use in a field such as `read`, with the namespace filled in.
    pub(crate) fn list_patterns(&self, field: &str) -> BTreeSet<String> {
        self.templates(field).map(|template| self.fill(template)).collect()
    }

    /// Whether one granted pattern matches every register that `asked` matches.
    pub(crate) fn covers(&self, field: &str, asked: &str) -> bool {
        self.templates(field).any(|template| {
            // Otherwise `{namespace}.*` would give the namespace `sorcha` all of `sorcha.local/*`.
            let is_for_open_registers = template.contains(NAMESPACE_PLACEHOLDER) && !template.contains('/');
            matches_pattern(&self.fill(template), asked)
                && !(is_for_open_registers && self.may_match_private(asked))
        })
    }

    /// `writePrivate` allows less than `write`, so a grant of `write` covers both.
    fn templates(&self, field: &str) -> impl Iterator<Item = &'a String> {
        let permissions = self.grants.iter().flat_map(|grant| grant.permissions());
        permissions
            .filter(move |(granted, _)| *granted == field || (*granted, field) == ("write", "writePrivate"))
            .flat_map(|(_, templates)| templates)
    }

    fn fill(&self, template: &str) -> String {
        template.replace(NAMESPACE_PLACEHOLDER, self.namespace)
    }

    fn may_match_private(&self, pattern: &str) -> bool {
        let partners = self.spec.partners.iter().map(|partner| &partner.trust_domain);
        let mut domains = partners.chain([&self.spec.tls.trust_domain]);
        pattern.contains('/') || domains.any(|domain| patterns_overlap(pattern, &format!("{domain}/*")))
    }
}
