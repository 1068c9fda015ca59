//! Resolves the names of partners' peers in a change of a register, and warns of peers that this peer does
//! not know.
//!
//! `sorcha-peer peers` prints names without their trust domain. Such a *short name*, as `paris`, normally
//! means the peer `paris` of this peer's own trust domain. If that peer is unknown here and exactly one
//! partner has a peer `paris`, the name means the partner's peer.
//!
//! A new member gets the register's history at once, so a wrong guess would disclose it. The caller must
//! therefore write the URI if the name could also mean a peer of its own trust domain (see `could_be_own`).

use std::collections::BTreeSet;

use sorcha_peer_core::presence::name_of;
use sorcha_pki::SpiffeId;
use sorcha_registers::{PeerPattern, full_name, trust_domain_of};

use super::change::{RegisterChange, RegisterError};
use super::known_peers::{is_in_any_register, known_peers};
use super::name_list::summarize_names;
use super::shut_out::ShutOut;
use crate::handle::{NodeHandle, Stopped};

/// What the caller should know about the peers that a change names.
#[derive(Debug, Default)]
pub struct NameWarnings {
    /// For the answer to the change.
    pub warnings: BTreeSet<String>,
    /// Reasons to ask before the change is made.
    pub doubts: BTreeSet<String>,
    /// The warning about unknown peers, for a dry run: without the advice on how to undo the change.
    pub unknown_peers: Option<String>,
}

/// Replaces the short names of partners' peers in a change of `register` by their URIs, and drops a full stop
/// after the name of a known peer. Leaves what is not valid to the change itself.
pub async fn resolve_short_names(
    node: &NodeHandle,
    register: &str,
    change: &mut RegisterChange,
) -> Result<NameWarnings, RegisterError> {
    let known = known_peers(node).await?;
    let is_unknown = |uri: &String| *uri != node.identity().uri && !known.contains(uri);
    let added: Vec<&mut String> = match change {
        RegisterChange::Create { members, writers, owners, .. } => {
            members.iter_mut().chain(writers.iter_mut().flatten()).chain(owners).collect()
        }
        RegisterChange::Add { peers, .. } => peers.iter_mut().collect(),
        RegisterChange::Remove { .. } | RegisterChange::SetRetention(_) => Vec::new(),
    };
    for given in added.into_iter().filter(|given| given.trim_end().ends_with('.')) {
        // No name ends in a full stop, so it was copied with the end of a sentence.
        if let Some(uri) = uri_of(node, given.trim_end().trim_end_matches('.')).filter(|uri| !is_unknown(uri))
        {
            *given = uri;
        }
    }
    // Owners are of this peer's trust domain.
    let (any_domain, own_domain): (Vec<&mut String>, &[String]) = match change {
        RegisterChange::Create { members, writers, owners, .. } => {
            (members.iter_mut().chain(writers.iter_mut().flatten()).collect(), owners.as_slice())
        }
        RegisterChange::Add { peers, is_owner: true, .. } => (Vec::new(), peers.as_slice()),
        RegisterChange::Add { peers, .. } => (peers.iter_mut().collect(), &[]),
        RegisterChange::Remove { peers, .. } => {
            resolve_members(node, register, peers).await?;
            return Ok(NameWarnings::default());
        }
        RegisterChange::SetRetention(_) => return Ok(NameWarnings::default()),
    };
    let owners: BTreeSet<String> = own_domain.iter().filter_map(|given| uri_of(node, given)).collect();
    let mut unknown: BTreeSet<String> = owners.iter().filter(|uri| is_unknown(uri)).cloned().collect();
    let mut warnings = BTreeSet::new();
    let mut doubts = BTreeSet::new();
    for given in any_domain {
        let Some(uri) = uri_of(node, given).filter(is_unknown) else { continue };
        if let [partner] = namesakes(known.iter().map(String::as_str), &uri)[..]
            && is_short(given)
            && !owners.contains(&uri)
            && !is_in_any_register(node, &uri).await?
        {
            if could_be_own(node, &known, &uri) {
                return Err(RegisterError::Invalid(format!(
                    "{} could mean a partner's peer, which would get the register's whole history: write {partner} for that peer, or \
                     {uri} for your own",
                    name_of(&uri)
                )));
            }
            warnings.insert(format!("a partner's peer: {} was taken for {partner}", name_of(&uri)));
            doubts.insert(format!(
                "{} is taken for the partner's peer {partner}: if you mean a peer of your own that is offline, write {uri}",
                name_of(&uri)
            ));
            partner.clone_into(given);
        } else {
            unknown.insert(uri);
        }
    }
    for uri in &unknown {
        let Err(error) = uri.parse::<SpiffeId>() else { continue };
        let doubt = format!("no peer can have this name: {error}");
        warnings.insert(format!(
            "{doubt}; undo this with `sorcha-peer register remove {} {uri}`",
            register.trim()
        ));
        doubts.insert(doubt);
    }
    let unknown_peers = summarize_names(unknown.iter().map(String::as_str)).map(|peers| {
        let similar: BTreeSet<&str> =
            unknown.iter().flat_map(|uri| namesakes(known.iter().map(String::as_str), uri)).collect();
        let similar = summarize_names(similar).map_or_default(|uris| format!("; it knows {uris}"));
        format!("unknown peer: this peer has never seen {peers}, or not lately{similar}")
    });
    if let Some(warning) = &unknown_peers {
        warnings.insert(format!("{warning}; take a mistyped name back with `sorcha-peer register remove`"));
    }
    Ok(NameWarnings { warnings, doubts, unknown_peers })
}

/// Whether the caller may have meant `uri`, an unknown peer of the own trust domain: it is shut out, or its
/// name begins with the same word as that of an own peer, as `ledger-peers-3` and `ledger-peers-0` do.
fn could_be_own(node: &NodeHandle, known: &BTreeSet<String>, uri: &str) -> bool {
    let mut own_peers = known
        .iter()
        .chain([&node.identity().uri])
        .filter(|peer| trust_domain_of(peer) == trust_domain_of(uri));
    own_peers.any(|peer| first_word(peer) == first_word(uri)) || ShutOut::at(node).excludes(uri)
}

/// The letters with which a peer's name begins.
fn first_word(uri: &str) -> &str {
    name_of(uri).split(|letter: char| !letter.is_ascii_alphabetic()).next().unwrap_or_default()
}

/// Replaces each short name that only one peer in the register's history has by that peer's URI.
async fn resolve_members(node: &NodeHandle, register: &str, peers: &mut [String]) -> Result<(), Stopped> {
    let Ok(name) = full_name(register, trust_domain_of(&node.identity().uri)) else { return Ok(()) };
    let Some(view) = node.registers().find(name).await? else { return Ok(()) };
    for given in peers.iter_mut().filter(|given| is_short(given)) {
        if let Some(uri) = uri_of(node, given)
            && let [member] = namesakes(view.declaration.peers(), &uri)[..]
        {
            member.clone_into(given);
        }
    }
    Ok(())
}

fn is_short(given: &str) -> bool {
    !given.contains('/')
}

/// The URI that a name or URI stands for; `None` for a pattern.
fn uri_of(node: &NodeHandle, given: &str) -> Option<String> {
    let identity = node.identity();
    let pattern = PeerPattern::parse(given, trust_domain_of(&identity.uri), &identity.network).ok()?;
    pattern.exact().map(str::to_owned)
}

/// Those of `uris` that end in the same name as `uri`.
fn namesakes<'a>(uris: impl Iterator<Item = &'a str>, uri: &str) -> Vec<&'a str> {
    uris.filter(|other| name_of(other) == name_of(uri)).collect()
}
