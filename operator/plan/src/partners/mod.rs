//! Partners: the other installations of a network (`spec.partners`), each with its own operator, certificate
//! authority and trust domain.
//!
//! Peers get the partners' roots with their own, and the addresses in the file `partners`. They read both
//! while they run, so a change replaces no pod. `state` judges each partner from the peers' reports, and
//! `identity` finds two clusters that use one trust domain.

mod identity;
mod state;

use std::fmt::Write as _;

pub use identity::find_shared_identity;
pub use sorcha_config::PARTNERS_FILE as FILE;
pub use state::{PartnersState, assess};

use crate::model::network::Validated;

/// Peers of a pool whose addresses partners get. Three, so that one may be down and one may be slow (a
/// guess); they tell of the rest.
pub const ADDRESSES_SHOWN: usize = 3;

/// The command that prints a network's entry for its partners in a cluster.
pub(crate) fn show_command(network: &Validated, namespace: &str) -> String {
    format!("kubectl sorcha -n {namespace} partner show {}", network.name)
}

/// Content of the file: a line for each partner that may link, with its addresses.
///
/// `other_seeds`, the addresses of the seeds of the network's other pools, get a line with the network's own
/// trust domain. A peer dials them like the other addresses, and does not take its own trust domain for a
/// partner.
pub fn file_text(network: &Validated, other_seeds: &[String]) -> String {
    let mut text = String::new();
    if !other_seeds.is_empty() {
        let _ = writeln!(text, "{} {}", network.spec.tls.trust_domain, other_seeds.join(" "));
    }
    for partner in network.active_partners() {
        let words: Vec<&str> =
            std::iter::once(&partner.trust_domain).chain(&partner.addresses).map(String::as_str).collect();
        let _ = writeln!(text, "{}", words.join(" "));
    }
    text
}
