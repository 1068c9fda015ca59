//! Validates a `SorchaPeerNetwork` manifest before it is planned, and reports all problems at once.
//!
//! Local mode and `render` have no API server, so this applies the bounds of the schema and the CEL rules
//! too.

mod applications;
mod backup;
mod common_metadata;
mod expose;
mod grants;
mod partners;
mod pod_template;
mod refusals;
mod rules;

use sorcha_crds::bounds::violations;
use sorcha_crds::{NAME_CHARACTERS_MAX, Problem, SorchaPeerNetwork, refused_values};
use sorcha_settings::setting;
use sorcha_text::address::{is_dns_label, is_lower_case_name};

use crate::model::network::{Invalid, Validated, pool_path, pools};
use crate::model::observed::NAMESPACE_DEFAULT;
use crate::model::wanted_register;
use crate::{names, peer_config};

/// Checks a manifest.
pub fn validate(manifest: &SorchaPeerNetwork) -> Result<Validated, Invalid> {
    validate_stored(manifest)?.without_refusals()
}

/// Checks the manifest of a network that may run already. [Refusals](crate::hold) alone do not make it fail.
pub fn validate_stored(manifest: &SorchaPeerNetwork) -> Result<Validated, Invalid> {
    let spec = &manifest.spec;
    let name = manifest.metadata.name.clone().unwrap_or_default();
    let mut problems: Vec<Problem> = name_problem(&name).into_iter().collect();
    problems.extend(manifest.metadata.namespace.as_deref().and_then(namespace_problem));
    problems.extend(violations(spec));
    // A value outside the schema's bounds is reported once.
    let refused: Vec<String> = problems.iter().map(|problem| problem.path.clone()).collect();
    let namespace = manifest.metadata.namespace.as_deref().unwrap_or(NAMESPACE_DEFAULT);
    let broken_rules = rules::problems(spec).into_iter().chain(applications::problems(spec, namespace));
    let broken_rules = broken_rules.chain(partners::problems(spec)).chain(common_metadata::problems(spec));
    let broken_rules = broken_rules.chain(grants::problems(spec));
    problems.extend(broken_rules.filter(|problem| !refused.contains(&problem.path)));
    if !problems.is_empty() {
        return Err(Invalid { problems });
    }
    let annotation = |name: &str| {
        let text = manifest.metadata.annotations.as_ref().and_then(|annotations| annotations.get(name));
        text.map_or_default(|text| text.trim().to_owned())
    };
    let without = annotation(names::ANNOTATION_ROTATE_WITHOUT);
    let mut network = Validated {
        rotate_authority: annotation(names::ANNOTATION_ROTATE),
        rotate_without: without.split(',').map(|peer| peer.trim().to_owned()).collect(),
        namespace: manifest.metadata.namespace.clone(),
        uid: manifest.metadata.uid.clone(),
        generation: manifest.metadata.generation,
        network_id: spec.network_id.clone().unwrap_or_else(|| name.clone()),
        pools: pools(spec),
        shutdown_deadline_ms: spec.shutdown.deadline.milliseconds().expect("checked above"),
        drain_deadline_ms: spec.shutdown.drain_deadline.milliseconds().expect("checked above"),
        spec: spec.clone(),
        refusals: refused_values(spec),
        name,
    };
    let mut problems = peer_problems(&network);
    if problems.is_empty() {
        problems.extend(hold_problems(&network));
        problems.extend(wanted_register::problems(&network));
        problems.extend(backup::problems(&network));
    }
    if !problems.is_empty() {
        return Err(Invalid { problems });
    }
    let refusals = refusals::find(&network);
    network.refusals.extend(refusals);
    partners::withhold_trust(&mut network.spec, manifest.status.as_ref());
    Ok(network)
}

/// Problems that peers would find in their configuration, such as an unreadable log filter, with the fields
/// of the manifest.
fn peer_problems(network: &Validated) -> Vec<Problem> {
    let file = peer_config::shared(network)
        .with("name", names::peer(&network.name, names::POOL, network.peers()))
        .with("bootstrap.addresses", peer_config::bootstrap(std::iter::empty(), network));
    let Err(problems) = file.check() else { return Vec::new() };
    let path = |key: &str| match key {
        "name" => "metadata.name".to_owned(),
        "trustDomain" => "spec.tls.trustDomain".to_owned(),
        key => format!("spec.{}", setting(key).manifest_field.unwrap_or(key)),
    };
    problems.iter().map(|problem| Problem::new(path(&problem.key), problem.message.clone())).collect()
}

/// Checks each pool's `hold`, the list of open registers that its peers store. Reports names that peers would
/// refuse, and pools that have no peer with all open registers to connect to.
fn hold_problems(network: &Validated) -> Vec<Problem> {
    let is_complete = network.has_full_peer()
        || !network.spec.bootstrap.addresses.is_empty()
        || network.active_partners().next().is_some();
    let mut problems = Vec::new();
    for (index, pool) in network.pools.iter().enumerate() {
        let Some(labels) = &pool.hold else { continue };
        let mut wrong =
            |message: &str| problems.push(Problem::new(format!("{}.hold", pool_path(index)), message));
        let file = peer_config::shared(network).with("name", names::peer(&network.name, &pool.name, 0));
        if labels.iter().any(|label| label == "*") {
            wrong(
                "has '*', which stands for all open registers, together with register names: remove either '*' or the names.",
            );
        } else if let Err(refused) = peer_config::with_registers(file, Some(pool), false).check() {
            refused.iter().for_each(|problem| wrong(&problem.message));
        } else if pool.replicas > 0 && !is_complete {
            wrong(
                "leaves no peer that holds all open registers. Peers with a hold list need a link to such a peer: keep one pool \
                 without hold, or name such a peer in spec.bootstrap.addresses.",
            );
        }
    }
    problems
}

fn name_problem(name: &str) -> Option<Problem> {
    let message = if name.len() > NAME_CHARACTERS_MAX {
        format!("'{name}' has more than {NAME_CHARACTERS_MAX} characters: shorten it.")
    } else if !is_lower_case_name(name, "-") || name.starts_with(|letter: char| letter.is_ascii_digit()) {
        format!(
            "'{name}' cannot name pods and Services: use lower-case letters, digits and hyphens, begin with a letter \
             and do not end with a hyphen."
        )
    } else {
        return None;
    };
    Some(Problem::new("metadata.name", message))
}

/// A namespace is a DNS label of at most 63 characters.
fn namespace_problem(namespace: &str) -> Option<Problem> {
    let message = format!(
        "'{namespace}' is not a namespace: use 1 to 63 lower-case letters, digits and hyphens, and begin and end with a \
         letter or digit."
    );
    (!is_dns_label(namespace)).then(|| Problem::new("metadata.namespace", message))
}
