//! Keeps a root that a new one of its trust domain has replaced, as after the loss of a site. The peers get
//! it as a retired root, because a new peer would otherwise refuse all earlier transactions of that site. In
//! a cluster, `kubectl sorcha partner add` does this.

use std::path::Path;

use sorcha_cli::Failure;
use sorcha_operator_plan::processes::ProcessPlan;
use sorcha_pki::TrustBundle;
use sorcha_pki::authority::certificate_to_pem;
use sorcha_pki::files::{TRUST_FILE, read_optional};

use super::state::{PeerFolder, file_failure, write_if_changed};

/// Peers have room for 16 retired roots besides those of the manifest.
const REPLACED_MAX: usize = 16;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct DomainRoot {
    pub(super) trust_domain: String,
    pub(super) pem: String,
}

/// The roots of a PEM text; none if it is not valid.
pub(super) fn parse_roots(pem: &[u8]) -> Vec<DomainRoot> {
    let Ok(bundle) = TrustBundle::from_pem(pem) else { return Vec::new() };
    bundle
        .roots()
        .map(|root| DomainRoot {
            trust_domain: root.trust_domain().to_owned(),
            pem: certificate_to_pem(root.der()),
        })
        .collect()
}

/// Adds the roots that a plan replaces to `file`, and drops those that the manifest lists, or whose trust
/// domain has left it. Must run before the peers get the plan's roots. Returns the file's roots as PEM, and a
/// warning for each new one.
pub(super) fn update(
    file: &Path,
    plan: &ProcessPlan,
    trusted_roots: &str,
    retired_roots: &str,
) -> Result<(String, Vec<String>), Failure> {
    if plan.peers.is_empty() {
        return Ok((String::new(), Vec::new()));
    }
    let current = parse_roots(trusted_roots.as_bytes());
    let listed = parse_roots([trusted_roots, retired_roots].concat().as_bytes());
    let stored = parse_roots(&read_optional(file).map_err(Failure::failed)?);
    let mut kept = stored.clone();
    let mut warnings = Vec::new();
    for peer in plan.peers.iter().chain(&plan.leaving) {
        let trusted = parse_roots(
            &read_optional(&PeerFolder(&peer.directory).tls().join(TRUST_FILE)).unwrap_or_default(),
        );

        for old in trusted.iter().filter(|old| !listed.contains(old)) {
            let is_replaced =
                current.iter().any(|new| new.trust_domain == old.trust_domain && !trusted.contains(new));
            if is_replaced && !kept.contains(old) {
                kept.push(old.clone());
                warnings.push(format!(
                    "{} has a new root. Its former root is kept as a retired root in {}, so that its earlier transactions stay valid \
                     (docs/operating/restore.md#a-site-is-lost).",
                    old.trust_domain,
                    file.display()
                ));
            }
        }
    }
    kept.retain(|old| {
        !listed.contains(old) && listed.iter().any(|root| root.trust_domain == old.trust_domain)
    });
    if kept.len() > REPLACED_MAX {
        let why = format!(
            "it holds at most {REPLACED_MAX} roots: move some to retiredRoots in spec.partners, or delete them"
        );
        return Err(file_failure("writing", file, why));
    }
    let pem: String = kept.iter().map(|root| root.pem.as_str()).collect();
    if kept != stored {
        write_if_changed(file, pem.as_bytes(), 0o644)?;
    }
    Ok((pem, warnings))
}
