//! Builds the ConfigMap that publishes the network's root certificates (`ca.crt`), for programs that verify
//! the certificates of its peers. If peers enrol, further keys tell them which roots to trust and where to
//! enrol.

use serde_json::{Value, json};
use sorcha_crds::Delivery;

use super::metadata;
use crate::model::delivery;
use crate::model::network::Validated;
use crate::model::observed::ObservedNetwork;
use crate::names;

/// ConfigMap key of all roots that peers trust, including those of other organisations.
pub(super) const PEERS: &str = "peers.crt";
/// ConfigMap key of the retired roots: former roots, which peers use only to verify old transactions.
pub(super) const RETIRED: &str = "retired.crt";
/// ConfigMap key of the enrolment server's address.
pub(super) const ENROLMENT: &str = "enrolment";

/// The ConfigMap; `None` while the network has no usable certificate authority.
pub(super) fn build(network: &Validated, observed: &ObservedNetwork) -> Option<Value> {
    let authority = observed.authority.root.usable()?;
    let mut data = json!({"ca.crt": authority.bundle});
    if delivery::of(network, observed) == Delivery::Enrol {
        let ObservedNetwork { enrolment_server, namespace, .. } = observed;
        data[PEERS] = authority.trusted_with(&network.federated_roots()).into();
        data[RETIRED] = authority.retired_with(&network.retired_partner_roots()).into();
        data[ENROLMENT] = format!("server {enrolment_server}\nnetwork {namespace}/{}\n", network.name).into();
    } else if !authority.retired_with("").is_empty() {
        // Partners need them, and `kubectl sorcha partner show` reads no Secret.
        data[RETIRED] = authority.retired_with("").into();
    }
    let metadata = metadata(&names::trust_bundle(&network.name), network, observed);
    Some(json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": data}))
}
