//! Renders and validates the file `denied`, which tells peers the bans (`spec.bans`) and revoked certificates
//! (`spec.revoked`) of their network, one per line.
//!
//! It is separate from the configuration file, so that a change replaces no pod: peers reload it while they
//! run.

use std::collections::BTreeSet;
use std::fmt::Write as _;

use sorcha_crds::{Problem, RevokedPeer, SorchaPeerNetworkSpec};
use sorcha_text::address::{is_dns_label, is_lower_case_name};
use sorcha_text::{IpNetwork, banned_name_refusal, format_time, looks_like_address, nearest, parse_time};

use crate::model::network::Validated;
use crate::names;

pub use sorcha_config::DENIED_FILE as FILE;

/// The names in the certificates of the operator and of the backup's writer.
const OPERATOR_NAMES: [&str; 2] = ["operator", "backup.operator"];

/// Content of the file; empty if no peer or address is refused.
pub fn text(network: &Validated) -> String {
    let spec = &network.spec;
    let uri = |peer: &str| uri_of(network, peer);
    let mut text = String::new();
    for target in &spec.bans {
        let target = if is_network(target) { target.clone() } else { uri(target) };
        let _ = writeln!(text, "ban {target}");
    }
    for RevokedPeer { peer, issued_before } in &spec.revoked {
        let before = issued_before.as_deref().and_then(|time| parse_time(time).ok());
        let before = before.map_or_default(|time| format!(" {}", format_time(time)));
        let _ = writeln!(text, "revoke {}{before}", uri(peer));
    }
    text
}

/// Whether an entry of `spec.bans` is read as an address or network. A mistyped one that is valid as the name
/// of a peer is that name.
fn is_network(target: &str) -> bool {
    looks_like_address(target) && banned_name_refusal(target).is_none()
}

fn uri_of(network: &Validated, peer: &str) -> String {
    if peer.starts_with("spiffe://") { peer.to_owned() } else { network.peer_uri(peer) }
}

/// URIs of the peers that are banned, or whose certificates are all revoked.
pub(crate) fn peers(network: &Validated) -> BTreeSet<String> {
    let banned = network.spec.bans.iter().filter(|target| !is_network(target));
    let revoked = network.spec.revoked.iter().filter(|revoked| revoked.issued_before.is_none());
    banned.chain(revoked.map(|revoked| &revoked.peer)).map(|peer| uri_of(network, peer)).collect()
}

/// The latest `issuedBefore` among the revocations of a peer, in milliseconds since the Unix epoch: earlier
/// certificates are revoked. An entry may give the peer's name or its URI. `None` if no entry of the peer has
/// such a time. It is rounded up to a whole second, because a certificate cannot begin within a second.
pub(crate) fn revoked_before(network: &Validated, peer: &str) -> Option<i64> {
    let uri = uri_of(network, peer);
    let entries = network.spec.revoked.iter().filter(|revoked| uri_of(network, &revoked.peer) == uri);
    let latest = entries.filter_map(|revoked| parse_time(revoked.issued_before.as_deref()?).ok()).max()?;
    Some(latest + (-latest).rem_euclid(1000))
}

/// The earliest start that a new certificate of a peer may have. A revocation at a future time is ignored,
/// because it would revoke the new certificate too.
pub fn valid_from(network: &Validated, peer: &str, now_unix_ms: i64) -> Option<i64> {
    revoked_before(network, peer).filter(|before| *before <= now_unix_ms)
}

/// A [refusal](crate::hold) for each entry of `spec.bans` and `spec.revoked` that would probably miss its
/// peer.
pub(crate) fn find_mistaken_names(network: &Validated) -> Vec<Problem> {
    let spec = &network.spec;
    let bans = spec.bans.iter().enumerate().map(|(index, name)| (format!("spec.bans[{index}]"), name));
    let revoked = spec.revoked.iter().enumerate();
    let revoked = revoked.map(|(index, entry)| (format!("spec.revoked[{index}].peer"), &entry.peer));
    bans.chain(revoked)
        .filter_map(|(path, name)| Some(Problem::new(path, describe_mistaken_name(network, name)?)))
        .collect()
}

/// Why a plain name in a ban or revocation is probably not that of the peer that was meant. A manifest lists
/// neither joined peers nor removed pools, so an unknown name alone is no mistake.
pub fn describe_mistaken_name(network: &Validated, name: &str) -> Option<String> {
    if name.starts_with("spiffe://") || looks_like_address(name) || OPERATOR_NAMES.contains(&name) {
        return None;
    }
    let uri = network.peer_uri(name);
    let likely = find_likely_pool_peer(network, name);
    if let Some(likely) = likely.as_ref().filter(|likely| *likely != name) {
        let partners = if network.active_partners().next().is_some() {
            " A partner's peer needs its own URI."
        } else {
            ""
        };
        return Some(format!(
            "no pool has a peer '{name}': did you mean {likely}? For a peer that has joined under that name, write {uri}.{partners}"
        ));
    }
    // Partners share the network id, which by default is also the name of their manifests and so of their
    // pools.
    let may_be_namesake = network.name == network.network_id && network.is_scaled_away(name);
    let partner = network.active_partners().next().filter(|_| likely.is_none() || may_be_namesake)?;
    Some(format!(
        "no pool runs a peer '{name}': write {} for a partner's peer, or {uri} for your own.",
        names::peer_uri(&partner.trust_domain, &network.network_id, name)
    ))
}

/// The peer of a pool, at any ordinal, whose name is `name`, or is shortened or mistyped in it.
fn find_likely_pool_peer(network: &Validated, name: &str) -> Option<String> {
    let (stem, ordinal) = name.rsplit_once('-').unwrap_or(("", name));
    let ordinal = ordinal.parse().ok()?;
    let pools = || network.pools.iter().map(|pool| (pool.name.as_str(), pool.name.as_str()));
    let pool = if stem.is_empty() || stem == network.name {
        names::POOL
    } else if let Some(written) = stem.strip_prefix(&names::pool(&network.name, "")) {
        network.pool(written).map(|pool| pool.name.as_str()).or_else(|| nearest(written, pools()))?
    } else {
        let ends_with_pool = |pool: &&str| stem == *pool || stem.ends_with(&format!("-{pool}"));
        pools().map(|(pool, _)| pool).find(ends_with_pool).or_else(|| nearest(stem, pools()))?
    };
    Some(names::peer(&network.name, pool, ordinal))
}

/// Reports entries of `spec.bans` and `spec.revoked` that peers could not parse. One such entry would make
/// them refuse the whole file.
pub(crate) fn problems(spec: &SorchaPeerNetworkSpec) -> Vec<Problem> {
    let mut problems = Vec::new();
    let mut check = |path: String, message: Option<String>| {
        problems.extend(message.map(|message| Problem::new(path, message)));
    };
    for (index, target) in spec.bans.iter().enumerate() {
        let message = if is_network(target) {
            target.parse::<IpNetwork>().err().map(|error| format!("{error}."))
        } else {
            not_a_peer(target)
        };
        check(format!("spec.bans[{index}]"), message);
    }
    for (index, RevokedPeer { peer, issued_before }) in spec.revoked.iter().enumerate() {
        check(format!("spec.revoked[{index}].peer"), not_a_peer(peer));
        let unread = issued_before.as_deref().and_then(|time| parse_time(time).err());
        check(format!("spec.revoked[{index}].issuedBefore"), unread.map(|error| format!("{error}.")));
    }
    problems
}

fn not_a_peer(text: &str) -> Option<String> {
    let is_peer_name = |name: &str| is_lower_case_name(name, "-.") && name.len() <= 253;
    let is_peer = match text.strip_prefix("spiffe://").map(|rest| rest.split('/').collect::<Vec<_>>()) {
        None => is_peer_name(text),
        Some(parts) => matches!(parts.as_slice(), [domain, network, peer]
            if !domain.is_empty() && domain.len() <= 255 && is_dns_label(network)
                && is_peer_name(peer)),
    };
    (!is_peer).then(|| {
        format!(
            "'{text}' is not a peer: write its name, or spiffe://<trust domain>/<network id>/<peer> for one of another network."
        )
    })
}
