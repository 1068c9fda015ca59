//! Validates a `SorchaPeerNetwork` manifest completely. It applies the rules of the planner crate, and adds a
//! check that the planner cannot make: the root certificates of other organisations in `spec.tls.federated`
//! and `spec.partners` must parse.

use sorcha_crds::{Partner, Problem, SorchaPeerNetwork};
use sorcha_operator_plan::{Invalid, Validated};
use sorcha_pki::authority::certificate_to_pem;
use sorcha_pki::{TrustBundle, certificates_from_pem};

/// Validates a manifest. The error lists all problems.
pub fn validate(manifest: &SorchaPeerNetwork) -> Result<Validated, Invalid> {
    validate_stored(manifest)?.without_refusals()
}

/// Validates the manifest of a network that may run already. [Refusals](sorcha_operator_plan::hold) alone do
/// not make it fail.
pub fn validate_stored(manifest: &SorchaPeerNetwork) -> Result<Validated, Invalid> {
    let mut unreadable = federated_problems(&manifest.spec.tls.federated);
    unreadable.extend(clean_partner_roots(&mut manifest.spec.partners.clone()));
    match sorcha_operator_plan::validate_stored(manifest) {
        Ok(mut network) if unreadable.is_empty() => {
            clean_partner_roots(&mut network.spec.partners);
            Ok(network)
        }
        Ok(_) => Err(Invalid { problems: unreadable }),
        Err(mut invalid) => {
            invalid.problems.extend(unreadable);
            Err(invalid)
        }
    }
}

/// Validates a manifest, but leaves out invalid roots of other trust domains, so that peers still get
/// certificates. None if anything else is wrong.
pub fn validate_for_enrolment(manifest: &SorchaPeerNetwork) -> Option<Validated> {
    let mut network = sorcha_operator_plan::validate_stored(manifest).ok()?;
    network.spec.tls.federated.retain(|pem| TrustBundle::from_pem(pem.as_bytes()).is_ok());
    clean_partner_roots(&mut network.spec.partners);
    Some(network)
}

/// Writes each root of these partners anew, and takes those out that are wrong. Text beside a certificate
/// comes from the partner, and could become a further root once all are joined into one file.
pub fn clean_partner_roots(partners: &mut [Partner]) -> Vec<Problem> {
    let mut problems = Vec::new();
    for (index, Partner { trust_domain, roots, retired_roots, .. }) in partners.iter_mut().enumerate() {
        for (field, roots) in [("roots", roots), ("retiredRoots", retired_roots)] {
            for (at, pem) in std::mem::take(roots).iter().enumerate() {
                match clean_root(pem, trust_domain) {
                    Ok(root) => roots.push(root),
                    Err(fault) => {
                        problems.push(Problem::new(format!("spec.partners[{index}].{field}[{at}]"), fault));
                    }
                }
            }
        }
    }
    problems
}

fn clean_root(pem: &str, trust_domain: &str) -> Result<String, String> {
    let certificates = certificates_from_pem(pem.as_bytes()).map_err(|error| format!("{error}."))?;
    let [certificate] = certificates.as_slice() else {
        return Err(format!("has {} certificates: give each root an item of its own.", certificates.len()));
    };
    let root = certificate_to_pem(certificate);
    let bundle = TrustBundle::from_pem(root.as_bytes()).map_err(|error| format!("{error}."))?;
    if let Some(other) = bundle.trust_domains().find(|domain| *domain != trust_domain) {
        return Err(format!(
            "is a root of {other}, not of {trust_domain}: correct trustDomain, or give that root an entry of its own."
        ));
    }
    Ok(root)
}

/// Refuses a `--namespace` that differs from the namespace which the manifest names.
pub fn check_namespace(flag: Option<&str>, of_manifest: Option<&str>) -> Result<(), String> {
    match (flag, of_manifest) {
        (Some(flag), Some(named)) if flag != named => Err(format!(
            "--namespace {flag} contradicts metadata.namespace of the manifest, {named}: remove one of them."
        )),
        _ => Ok(()),
    }
}

/// Reports each root that cannot be parsed. Peers parse all roots together, so a single bad one would prevent
/// every renewal.
fn federated_problems(roots: &[String]) -> Vec<Problem> {
    let problem = |(index, pem): (usize, &String)| {
        let error = TrustBundle::from_pem(pem.as_bytes()).err()?;
        Some(Problem::new(format!("spec.tls.federated[{index}]"), format!("{error}.")))
    };
    roots.iter().enumerate().filter_map(problem).collect()
}

#[cfg(test)]
mod tests {
    use jiff::Timestamp;
    use sorcha_crds::{Partner, PartnerStatus, QUICKSTART, load};
    use sorcha_pki::Authority;
    use sorcha_pki::authority::ROOT_VALIDITY;

    use super::{validate, validate_for_enrolment, validate_stored};

    fn partner(roots: Vec<String>) -> Partner {
        Partner {
            trust_domain: "b.example".to_owned(),
            share_open_registers: Some(true),
            roots,
            ..Partner::default()
        }
    }

    #[test]
    fn a_partner_without_consent_is_trusted_only_if_it_was_before() {
        let authority = Authority::generate("b.example", Timestamp::now(), ROOT_VALIDITY).expect("a root");
        let root = authority.certificate_pem().to_owned();
        let mut manifest = load(QUICKSTART).expect("the example is right");
        manifest.spec.partners = vec![Partner { share_open_registers: None, ..partner(vec![root.clone()]) }];
        let restricted = root.replace("CERTIFICATE", "RESTRICTED CERTIFICATE");
        for (domain, state, private_only, trusted) in [
            ("c.example", "Linked", false, ""),
            ("b.example", "Retired", false, ""),
            ("b.example", "NotLinked", false, root.as_str()),
            ("b.example", "Linked", true, restricted.as_str()),
        ] {
            let known = PartnerStatus {
                trust_domain: domain.into(),
                state: state.into(),
                private_only,
                ..PartnerStatus::default()
            };
            manifest.status.get_or_insert_default().partners = vec![known];
            assert!(validate(&manifest).is_err());
            for network in [validate_stored(&manifest).ok(), validate_for_enrolment(&manifest)] {
                let network = network.expect("a network that runs gets certificates");
                assert!(network.is_held());
                assert_eq!(network.federated_roots(), trusted, "{domain} {state}");
            }
        }
    }

    #[test]
    fn a_root_of_another_trust_domain_than_its_partner_is_refused_and_never_reaches_a_peer() {
        let authority = Authority::generate("c.example", Timestamp::now(), ROOT_VALIDITY).expect("a root");
        let mut manifest = load(QUICKSTART).expect("the example is right");
        let roots = vec![authority.certificate_pem().to_owned()];
        manifest.spec.partners = vec![partner(roots)];
        let error = validate(&manifest).expect_err("the root is of c.example").to_string();
        assert!(error.starts_with("spec.partners[0].roots[0]: is a root of c.example"), "{error}");
        assert_eq!(validate_for_enrolment(&manifest).expect("the rest is right").federated_roots(), "");
    }

    #[test]
    fn text_beside_the_roots_of_a_partner_never_becomes_a_root() {
        let root = |domain| {
            let authority = Authority::generate(domain, Timestamp::now(), ROOT_VALIDITY).expect("a root");
            authority.certificate_pem().to_owned()
        };
        let own = root("b.example");
        let hidden = root("c.example");
        // The second item makes the reader of a file take the characters `\n` in the first for a line end.
        let roots = vec![format!("{own}x\\n{}\n", hidden.replace('\n', " ")), format!("{own}# -----\\n\n")];
        let mut manifest = load(QUICKSTART).expect("the example is right");
        manifest.spec.partners = vec![partner(roots)];
        for network in [validate(&manifest).ok(), validate_for_enrolment(&manifest)] {
            assert_eq!(network.expect("both items are roots of b.example").federated_roots(), own.repeat(2));
        }
        manifest.spec.partners[0].roots = vec![own.repeat(2)];
        assert!(validate(&manifest).expect_err("two in one item").to_string().contains("has 2 certificates"));
    }

    #[test]
    fn a_federated_root_that_cannot_be_parsed_is_named() {
        let authority =
            Authority::generate("other.example", Timestamp::now(), ROOT_VALIDITY).expect("a root");
        let good = authority.certificate_pem().to_owned();
        let cut = format!("{}\n-----END CERTIFICATE-----\n", &good[..200]);
        let nonsense =
            format!("-----BEGIN CERTIFICATE-----\n{}\n-----END CERTIFICATE-----\n", "AAAA".repeat(12));
        let mut manifest = load(QUICKSTART).expect("the example is right");
        manifest.spec.tls.federated = vec![good.clone()];
        assert!(validate(&manifest).is_ok());
        for wrong in [cut, nonsense, good.replace("-----END", "----END")] {
            manifest.spec.tls.federated = vec![good.clone(), wrong];
            let error = validate(&manifest).expect_err("it cannot be parsed").to_string();
            assert!(error.starts_with("spec.tls.federated[1]: ") && error.lines().count() == 1, "{error}");
            let network = validate_for_enrolment(&manifest).expect("the rest is right");
            assert_eq!(network.spec.tls.federated, [good.as_str()]);
        }
    }
}
