//! Decides whether the operator holds the changes of a network in a cluster.
//!
//! A *refusal* is a value that could lose or expose data, in a manifest that can be planned nevertheless. No
//! network is created from such a manifest. A network that runs is *held*: its pods, Services and backup stay
//! as they are, while certificates are renewed and access can still be withdrawn.

use sorcha_crds::Problem;

use crate::kubernetes::merge::container_ports;
use crate::kubernetes::network_policy::{describe_ports, list_undecided_ports};
use crate::model::network::{Invalid, Validated};
use crate::model::observed::ObservedNetwork;
use crate::version::Version;

/// Adds the refusals that depend on the cluster. Fails if the network has a refusal and does not exist yet.
pub fn review(mut network: Validated, observed: &ObservedNetwork) -> Result<Validated, Invalid> {
    let open_ports = find_open_ports(&network, observed);
    network.refusals.extend(open_ports);
    let unsupported_peer = find_unsupported_peer(&network, observed);
    network.refusals.extend(unsupported_peer);
    if observed.pools.is_empty() { network.without_refusals() } else { Ok(network) }
}

/// Operators before 0.5.0 opened the ports of all containers. Closing them unasked would cut a running
/// application off.
fn find_open_ports(network: &Validated, observed: &ObservedNetwork) -> Option<Problem> {
    let rendered = observed.pools.values().filter_map(|pool| pool.rendered.as_ref());
    let earlier = rendered.filter(|rendered| !rendered.closes_container_ports);
    let open: Vec<_> = earlier.flat_map(|rendered| container_ports(&rendered.template)).collect();
    let mut ports = list_undecided_ports(network);
    ports.retain(|port| open.contains(port));
    let message = format!(
        "is not set, and an earlier operator has opened {} of your containers to every address: set it to true to keep that, or to \
         false to admit only what your own NetworkPolicies allow.",
        describe_ports(&ports)?
    );
    Some(Problem::new("spec.networkPolicy.openContainerPorts", message))
}

/// A peer of today's version refuses the links of a peer that is too old. So while a peer reports such a
/// version, only [`Version::OLDEST_SUPPORTED`] may roll out. The version of an image that does not run yet is
/// known only from its tag.
fn find_unsupported_peer(network: &Validated, observed: &ObservedNetwork) -> Option<Problem> {
    let oldest = Version::OLDEST_SUPPORTED;
    if network.spec.image.as_deref().and_then(Version::from_image) == Some(oldest) {
        return None;
    }
    let (peer, version) = observed
        .pods()
        .filter_map(|pod| Some((&pod.name, pod.report()?.version())))
        .find(|(_, version)| Version::parse(version).is_some_and(|version| version < oldest))?;
    let message = format!(
        "must name an image with the tag {oldest}, because {peer} runs {version}: upgrade it to {oldest} first."
    );
    Some(Problem::new("spec.image", message))
}
