//! Lists the manifest fields that local mode ignores, each with a notice for the user. All other fields apply
//! as in a cluster. A test compares the table with the schema, so that a new field needs a decision here.

use serde_json::Value as Json;
use sorcha_crds::{Pool, SorchaPeerNetworkSpec};

/// A manifest field that local mode ignores, and why.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Notice {
    /// Path, such as `spec.resources`.
    pub field: String,
    /// Why the field is ignored, as a sentence.
    pub message: String,
}

/// Fields and groups of fields without effect, each with its notice.
const IGNORED: [(&str, &str); 22] = [
    (
        "spec.applicationGrants",
        "is ignored on this machine: only a cluster has namespaces and SorchaApplication objects.",
    ),
    (
        "spec.applications",
        "is ignored on this machine: programs call the local API of a peer, without a token and without failover; set SORCHA_API \
         to its address.",
    ),
    (
        "spec.backup",
        "is ignored on this machine: run `sorcha-peer backup write LOCATION --follow` against the local API of a peer.",
    ),
    ("spec.commonAnnotations", "is ignored on this machine: only objects of Kubernetes have annotations."),
    ("spec.commonLabels", "is ignored on this machine: only objects of Kubernetes have labels."),
    ("spec.expose", "is ignored on this machine: the peers listen on its loopback address only."),
    ("spec.exposeApplications", "is ignored on this machine: the peers listen on its loopback address only."),
    (
        "spec.image",
        "is ignored on this machine: the peers run the sorcha-peer program found here, not an image.",
    ),
    ("spec.monitoring", "is ignored on this machine: configure Prometheus yourself to scrape the peers."),
    ("spec.nat.answerStun", "is ignored on this machine: the peers listen on its loopback address only."),
    ("spec.networkPolicy", "is ignored on this machine: the peers listen on its loopback address only."),
    ("spec.paused", "is ignored on this machine: stop the command, and the network stops with it."),
    ("spec.placement", "is ignored on this machine: it is the only node."),
    (
        "spec.podTemplate",
        "is ignored on this machine: the peers are processes without pods; start applications beside them yourself.",
    ),
    (
        "spec.pools",
        "is only partly used on this machine: name, replicas, hold and retention apply, and the other fields need a cluster.",
    ),
    (
        "spec.proxy.credentialsSecret",
        "is ignored on this machine, which has no Secrets: leave spec.proxy out, and set \
         HTTPS_PROXY=http://name:password@host:port for the command.",
    ),
    (
        "spec.resources",
        "is ignored on this machine: the peers share its processors and memory without requests or limits.",
    ),
    (
        "spec.shutdown.drainDeadline",
        "is ignored on this machine: a peer that you remove keeps running until the remaining peers have all its transactions.",
    ),
    (
        "spec.storage",
        "is ignored on this machine: the peers keep their data in folders on its disk, without volumes.",
    ),
    (
        "spec.tls.delivery",
        "is ignored on this machine: keys and certificates are files in the peers' folders.",
    ),
    (
        "spec.tls.issuer",
        "is ignored on this machine, which has no cert-manager: the certificate authority in the network's folder signs itself.",
    ),
    (
        "spec.tls.retainAuthority",
        "is ignored on this machine: the certificate authority stays in the network's folder.",
    ),
];

/// One notice for each ignored field that the manifest sets to another value than the default.
pub(crate) fn notices(spec: &SorchaPeerNetworkSpec) -> Vec<Notice> {
    let json = |spec: SorchaPeerNetworkSpec| -> Json {
        serde_json::to_value(spec).expect("a spec is made of maps, lists and scalars")
    };
    let default = json(SorchaPeerNetworkSpec::default());
    let mut written = spec.clone();
    written.pools.retain(|pool| {
        let applied = Pool {
            name: pool.name.clone(),
            replicas: pool.replicas,
            hold: pool.hold.clone(),
            retention: pool.retention.clone(),
            ..Pool::default()
        };
        *pool != applied
    });
    let written = json(written);
    let is_set = |field: &str| {
        let pointer = field.trim_start_matches("spec").replace('.', "/");
        written.pointer(&pointer) != default.pointer(&pointer)
    };
    let set = IGNORED.into_iter().filter(|(field, _)| is_set(field));
    set.map(|(field, message)| Notice { field: field.to_owned(), message: message.to_owned() }).collect()
}

#[cfg(test)]
mod tests {
    use sorcha_settings::SETTINGS;

    use super::*;

    /// Fields that apply in local mode although they are not peer settings.
    const APPLIED: [&str; 27] = [
        "spec.bans",
        "spec.bootstrap.addresses",
        "spec.hold",
        "spec.networkId",
        "spec.onlyListedRegisters",
        "spec.openRegisters",
        "spec.partners[].addresses",
        "spec.partners[].retiredRoots",
        "spec.partners[].roots",
        "spec.partners[].shareOpenRegisters",
        "spec.partners[].trustDomain",
        "spec.pools[].hold",
        "spec.pools[].name",
        "spec.pools[].replicas",
        "spec.pools[].retention.privateAge",
        "spec.proxy.except",
        "spec.proxy.url",
        "spec.registers[].members",
        "spec.registers[].name",
        "spec.registers[].retention.age",
        "spec.registers[].writers",
        "spec.replicas",
        "spec.revoked[].issuedBefore",
        "spec.revoked[].peer",
        "spec.tls.federated",
        "spec.tls.rotateAuthorityAfter",
        "spec.tls.trustDomain",
    ];

    fn leaves(path: &str, schema: &Json, found: &mut Vec<String>) {
        for (name, property) in schema["properties"].as_object().into_iter().flatten() {
            let path = format!("{path}.{name}");
            if property["properties"].is_object() {
                leaves(&path, property, found);
            } else if property["items"]["properties"].is_object() {
                leaves(&format!("{path}[]"), &property["items"], found);
            } else {
                found.push(path);
            }
        }
    }

    #[test]
    fn local_mode_has_an_answer_for_every_field() {
        let mut found = Vec::new();
        leaves("spec", &sorcha_crds::spec_schema(), &mut found);
        for field in &found {
            let key = field.strip_prefix("spec.");
            let is_setting = SETTINGS.iter().any(|setting| setting.manifest_field == key);
            let is_applied = is_setting || APPLIED.contains(&field.as_str());
            let is_below = |group: &str| {
                field.strip_prefix(group).is_some_and(|rest| rest.is_empty() || rest.starts_with(['.', '[']))
            };
            let is_ignored = IGNORED.iter().any(|(group, _)| is_below(group));
            let counts_of_pool = is_applied && field.starts_with("spec.pools[]");
            assert!(is_applied != is_ignored || counts_of_pool, "{field} needs one answer in these tables");
        }
        for applied in APPLIED {
            assert!(found.iter().any(|field| field == applied), "{applied} is no field");
        }
        for (ignored, _) in IGNORED {
            assert!(found.iter().any(|field| field.starts_with(ignored)), "{ignored} is no field");
        }
    }

    #[test]
    fn each_group_of_ignored_fields_gets_one_notice() {
        let manifest = sorcha_crds::load(sorcha_crds::EVERYTHING).expect("the example is right");
        let fields: Vec<String> = notices(&manifest.spec).into_iter().map(|notice| notice.field).collect();
        let expected = [
            "spec.applicationGrants",
            "spec.applications",
            "spec.backup",
            "spec.commonAnnotations",
            "spec.commonLabels",
            "spec.expose",
            "spec.exposeApplications",
            "spec.image",
            "spec.monitoring",
            "spec.nat.answerStun",
            "spec.networkPolicy",
            "spec.placement",
            "spec.podTemplate",
            "spec.pools",
            "spec.proxy.credentialsSecret",
            "spec.resources",
            "spec.shutdown.drainDeadline",
            "spec.storage",
            "spec.tls.delivery",
            "spec.tls.issuer",
            "spec.tls.retainAuthority",
        ];
        assert_eq!(fields, expected);
        assert_eq!(notices(&SorchaPeerNetworkSpec::default()), []);
    }
}
