//! Checks the pods of a StatefulSet: that they are consistent, and that they meet the `restricted` Pod
//! Security standard of Kubernetes, except where the manifest's `podTemplate` overrides it.

use std::collections::BTreeSet;

use serde_json::Value;

use super::Rule;
use super::json::{list, text};

/// Evaluates the rules for a StatefulSet's pods. `template` is the `podTemplate` that the manifest gives for
/// them.
pub(super) fn rules(set: &Value, template: Option<&Value>) -> Vec<Rule> {
    let pod = &set["spec"]["template"]["spec"];
    let containers = list(pod, "/containers");
    let init_containers = list(pod, "/initContainers");
    let is_peer = |container: &&Value| text(container, "/name") == "peer";
    let alone = containers.iter().find(is_peer);
    let first = init_containers.first().filter(is_peer);
    let sidecar = first.filter(|container| text(container, "/restartPolicy") == "Always");
    let peer = match (alone, sidecar) {
        (Some(peer), None) if containers.len() == 1 => peer,
        (None, Some(peer)) if !containers.is_empty() => peer,
        _ => {
            return vec![(false, "has no peer container that starts before the others and ends after them.")];
        }
    };
    let mut rules = mounts(set, pod, peer);
    let mut names = BTreeSet::new();
    for container in containers.iter().chain(init_containers) {
        let container = text(container, "/name");
        rules.push((names.insert(container), "has two containers of one name."));
        let is_named = ["/spec/containers", "/spec/initContainers"].iter().any(|kind| {
            template
                .is_some_and(|template| list(template, kind).iter().any(|it| text(it, "/name") == container))
        });
        rules.push((container == "peer" || is_named, "runs a container that the manifest does not name."));
    }
    rules.extend(security(pod, peer, template));
    rules
}

fn mounts(set: &Value, pod: &Value, peer: &Value) -> Vec<Rule> {
    let mut rules = Vec::new();
    let claims = list(set, "/spec/volumeClaimTemplates").iter().map(|it| text(it, "/metadata/name"));
    let volumes = list(pod, "/volumes").iter().map(|volume| text(volume, "/name"));
    let mut mountable = BTreeSet::new();
    for volume in claims.chain(volumes) {
        rules.push((mountable.insert(volume), "has two volumes of one name."));
    }
    let mut mounted = BTreeSet::new();
    for mount in list(peer, "/volumeMounts") {
        let name = text(mount, "/name");
        rules.push((mountable.contains(name), "mounts a volume that does not exist."));
        let is_whole = mount.get("subPath").is_none() && mount.get("subPathExpr").is_none();
        let is_own = ["config", "tls", "state"].contains(&name);
        rules.push((is_whole || !is_own, "mounts by subPath, which gets no updates."));
        mounted.insert((name, text(mount, "/mountPath")));
    }
    let needed = [("config", "/etc/sorcha"), ("tls", "/run/sorcha/tls"), ("state", "/var/lib/sorcha")];
    rules.push((needed.iter().all(|it| mounted.contains(it)), "lacks a volume that the peer needs."));
    let ports: BTreeSet<&str> = list(peer, "/ports").iter().map(|port| text(port, "/name")).collect();
    for probe in ["startupProbe", "livenessProbe", "readinessProbe"] {
        let port = text(&peer[probe], "/httpGet/port");
        rules.push((ports.contains(port), "probes a port that it does not open."));
    }
    rules
}

fn security(pod: &Value, peer: &Value, template: Option<&Value>) -> Vec<Rule> {
    let context = &pod["securityContext"];
    let of_pod = [
        ("/securityContext/runAsNonRoot", context["runAsNonRoot"] == true),
        // Without a number the cluster or the image chooses one; runAsNonRoot applies to both.
        ("/securityContext/runAsUser", context["runAsUser"].as_i64().is_none_or(|user| user > 0)),
        ("/securityContext/seccompProfile", context["seccompProfile"]["type"] == "RuntimeDefault"),
        ("/automountServiceAccountToken", pod["automountServiceAccountToken"] == false),
        ("/hostNetwork", pod.get("hostNetwork").is_none()),
        ("/hostPID", pod.get("hostPID").is_none()),
        ("/hostIPC", pod.get("hostIPC").is_none()),
    ];
    let mut rules: Vec<Rule> = Vec::new();
    for (field, is_restricted) in of_pod {
        let is_asked = template.is_some_and(|template| template["spec"].pointer(field).is_some());
        rules.push((is_restricted || is_asked, "its pods do not meet the restricted Pod Security standard."));
    }
    let context = &peer["securityContext"];
    let is_restricted = context["allowPrivilegeEscalation"] == false
        && context["readOnlyRootFilesystem"] == true
        && list(context, "/capabilities/drop") == [Value::from("ALL")]
        && context["privileged"].is_null();
    rules.push((is_restricted, "its peers do not meet the restricted Pod Security standard."));
    rules
}
