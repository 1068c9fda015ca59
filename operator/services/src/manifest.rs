//! Validates a `SorchaPeerNetwork` manifest completely. It applies the rules of the planner crate, and adds a check that the planner cannot
//! make: the root certificates of other organisations in `spec.tls.federated` must parse.

use sorcha_crds::{Problem, SorchaPeerNetwork};
use sorcha_operator_plan::{Invalid, Validated};
use sorcha_pki::TrustBundle;

/// Validates a manifest. The error lists all problems.
pub fn validate(manifest: &SorchaPeerNetwork) -> Result<Validated, Invalid> {
    let unreadable = federated_problems(&manifest.spec.tls.federated);
    match sorcha_operator_plan::validate(manifest) {
        Ok(network) if unreadable.is_empty() => Ok(network),
        Ok(_) => Err(Invalid { problems: unreadable }),
        Err(mut invalid) => {
            invalid.problems.extend(unreadable);
            Err(invalid)
        }
    }
}

/// Validates a manifest, but leaves out federated roots that cannot be parsed, so that peers still get certificates. None if
/// anything else is wrong.
pub fn validate_for_enrolment(manifest: &SorchaPeerNetwork) -> Option<Validated> {
    let mut network = sorcha_operator_plan::validate(manifest).ok()?;
    network.spec.tls.federated.retain(|pem| TrustBundle::from_pem(pem.as_bytes()).is_ok());
    Some(network)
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

/// Reports each root that cannot be parsed. Peers parse all roots together, so a single bad one would prevent every renewal.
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
    use sorcha_crds::{QUICKSTART, load};
    use sorcha_pki::Authority;
    use sorcha_pki::authority::ROOT_VALIDITY;

    use super::{validate, validate_for_enrolment};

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
