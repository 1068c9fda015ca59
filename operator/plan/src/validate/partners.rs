//! Validation rules for `spec.partners` that need no parser of certificates.

use sorcha_crds::{Problem, SorchaPeerNetworkSpec, SorchaPeerNetworkStatus};

/// Peers accept 64 roots, current and retired ones together. The network's own take up to 18: two during a
/// rotation, and 16 retired ones.
const FOREIGN_ROOTS_MAX: usize = 46;

pub(super) fn problems(spec: &SorchaPeerNetworkSpec) -> Vec<Problem> {
    let mut problems = Vec::new();
    let count = |pem: &String| pem.matches("-----BEGIN").count();
    let mut roots = 0;
    for (index, partner) in spec.partners.iter().enumerate() {
        if partner.trust_domain == spec.tls.trust_domain {
            continue;
        }
        if partner.roots.is_empty() && partner.retired_roots.is_empty() {
            let message = format!(
                "{} has no root: use the entry that `kubectl sorcha partner show` prints there, or partner.yaml in local mode.",
                partner.trust_domain
            );
            problems.push(Problem::new(format!("spec.partners[{index}].roots"), message));
        }
        roots += partner.roots.iter().chain(&partner.retired_roots).map(count).sum::<usize>();
    }
    let all = roots + spec.tls.federated.iter().map(count).sum::<usize>();
    if roots > 0 && all > FOREIGN_ROOTS_MAX {
        let message = format!(
            "has {all} roots together with spec.tls.federated, and peers accept {FOREIGN_ROOTS_MAX}: remove retired roots whose \
             transactions have passed their retention."
        );
        problems.push(Problem::new("spec.partners", message));
    }
    problems
}

/// Drops the roots of each partner that lacks consent, so that its peers cannot link. A partner that the
/// status shows as trusted keeps them, and the access that it had.
pub(super) fn withhold_trust(spec: &mut SorchaPeerNetworkSpec, status: Option<&SorchaPeerNetworkStatus>) {
    let known = status.map_or(&[][..], |status| &status.partners);
    for partner in &mut spec.partners {
        if !partner.lacks_consent(&spec.tls.trust_domain) {
            continue;
        }
        match known.iter().find(|known| known.trust_domain == partner.trust_domain && !known.is_retired()) {
            Some(known) if known.private_only => partner.share_open_registers = Some(false),
            Some(_) => {}
            None => partner.roots.clear(),
        }
    }
}
