//! Finds the plain names in the file `denied` that seem to miss their peer.
//!
//! A peer that is shut out is soon forgotten, so an unknown name alone is no mistake. It is one if a known
//! peer has a similar name, or if the network's roster lacks it.

use std::collections::BTreeSet;

use sorcha_peer_node::handle::{ConfigWarning, NodeHandle};
use sorcha_text::{nearest, peer_name};

use crate::error::ApiError;

/// The unknown names that are compared with all known peers. Guess: more than people write by hand.
const COMPARED_MAX: usize = 64;

/// A warning for each such name.
pub(super) async fn find_mistaken(node: &NodeHandle) -> Result<Vec<ConfigWarning>, ApiError> {
    let tls = &node.registers().settings().tls;
    let names = tls.list_plain_denied_names();
    if names.is_empty() {
        return Ok(Vec::new());
    }
    let own = &node.identity().uri;
    let roster = node.network().members();
    let mut uris: BTreeSet<String> =
        node.network().peers().await?.into_iter().map(|known| known.peer.uri).collect();
    uris.extend(roster.members.iter().map(|member| member.uri.clone()));
    uris.extend(node.history().departures().into_keys());
    let known: BTreeSet<&str> = uris.iter().chain([own]).map(|uri| peer_name(uri, own)).collect();
    let network = own.rsplit_once('/').map_or("", |(network, _)| network);
    let describe = |name: &String| {
        let advice = match find_likely_peer(name, &known) {
            Some(likely) => format!("did you mean {likely}? Otherwise,"),
            None if roster.members.is_empty() => return None,
            None => "check the name, or".to_owned(),
        };
        Some(ConfigWarning::public(format!(
            "the file `denied` names '{name}', and this network has no known peer of that name: {advice} write {network}/{name}"
        )))
    };
    let unknown = names.iter().filter(|name| !known.contains(name.as_str()));
    Ok(unknown.take(COMPARED_MAX).filter_map(describe).collect())
}

/// The peer whose name is shortened or mistyped in `name`. `known` has a partner's peer as its URI. A name
/// with other digits is that of another peer.
fn find_likely_peer<'a>(name: &str, known: &BTreeSet<&'a str>) -> Option<&'a str> {
    let ends_with_name =
        |peer: &&str| peer.strip_suffix(name).is_some_and(|start| start.ends_with(['-', '/']));
    let digits = |text: &str| text.chars().filter(char::is_ascii_digit).collect::<String>();
    known.iter().copied().find(ends_with_name).or_else(|| {
        let candidates = known.iter().map(|peer| (peer.rsplit('/').next().unwrap_or(peer), *peer));
        nearest(name, candidates.filter(|(short, _)| digits(short) == digits(name)))
    })
}
