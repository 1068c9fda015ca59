//! Explains names that do not mean what the caller expects: an open register in place of a private one, a
//! mistyped register or peer, or only the end of a peer's name.

use std::collections::BTreeSet;
use std::time::Duration;

use sorcha_cli::escape::shell_word;
use sorcha_cli::{Console, Failure, escape, text};
use sorcha_proto::v1::{
    GetRegisterRequest, ListMembersRequest, ListOpenRegistersRequest, OpenRegisters, SearchRequest,
};
use sorcha_text::peer_name;

use crate::client::{Client, LIST_BYTES_MAX, PeerConnector};
use crate::links;
use crate::register_list::quote_name;

/// How long a warning may wait for the list of open registers. A peer's first list reads the index of its
/// whole store (guess).
const BRIEF_LIST_TIMEOUT: Duration = Duration::from_secs(2);

/// As [`list_open`], for a warning that must not delay its command.
pub(crate) async fn list_open_briefly(client: &Client, search: &str) -> Option<OpenRegisters> {
    tokio::time::timeout(BRIEF_LIST_TIMEOUT, list_open(client, search)).await.ok().flatten()
}

/// The open registers whose names contain `search`. `None` if the peer cannot list them.
pub(crate) async fn list_open(client: &Client, search: &str) -> Option<OpenRegisters> {
    let request =
        ListOpenRegistersRequest { search: search.to_owned(), ..ListOpenRegistersRequest::default() };
    let mut node = client.node().max_decoding_message_size(LIST_BYTES_MAX);
    Some(client.answer_within(client.timeout(), node.list_open_registers(request)).await.ok()?.into_inner())
}

/// The open registers that the peer could list in a short time.
pub(crate) struct OpenNames(Option<OpenRegisters>);

impl OpenNames {
    pub(crate) async fn list(client: &Client) -> Self {
        Self(list_open_briefly(client, "").await)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &str> {
        self.0.iter().flat_map(|listed| &listed.open_registers).map(|register| register.name.as_str())
    }

    /// Whether the peer holds nothing of this register. If the list is incomplete, a search decides.
    pub(crate) async fn lacks(&self, client: &Client, name: &str) -> bool {
        let is_complete = self.0.as_ref().is_some_and(|listed| !listed.incomplete);
        let selection = SearchRequest { registers: vec![name.to_owned()], ..SearchRequest::default() };
        self.iter().all(|listed| listed != name)
            && (is_complete || has_no_transaction(client, selection).await)
    }
}

/// Whether the peer has a private register of this name, with or without its trust domain.
pub(crate) async fn is_private(client: &Client, name: &str) -> bool {
    let request = GetRegisterRequest { name: name.to_owned() };
    client.answer_within(client.timeout(), client.node().get_register(request)).await.is_ok()
}

/// The full names of the private registers that the caller may know of. `None` if the peer does not say.
pub(crate) async fn list_private(client: &Client) -> Option<Vec<String>> {
    Some(client.list_registers().await.ok()?.into_iter().map(|register| register.name).collect())
}

/// The private register that a mistyped name probably means, escaped for a message.
pub(crate) async fn suggest_private(client: &Client, given: &str) -> Option<String> {
    text::suggest_private_name(given, &list_private(client).await?).map(escape::text)
}

/// Searches some registers, for when the peer's list of all is slow or too long. `false` if the peer does not
/// say.
pub(crate) async fn has_no_transaction(client: &Client, selection: SearchRequest) -> bool {
    let request = SearchRequest { limit: 1, ..selection };
    let answer = client.answer_within(client.timeout(), client.node().search_transactions(request)).await;
    answer.is_ok_and(|step| step.get_ref().matches.is_empty() && step.get_ref().next == 0)
}

/// Adds to the refusal of a command that needs the private register `name`: describes the open register of
/// that name, or else suggests a similar private one.
pub async fn explain_refusal(
    connector: &impl PeerConnector,
    name: Option<&str>,
    result: Result<(), Failure>,
    console: &Console<'_>,
) -> Result<(), Failure> {
    let (Err(Failure::Refused(refusal)), Some(name)) = (&result, name) else { return result };
    let Ok(client) = connector.connect().await else { return result };
    if is_private(&client, name).await {
        return result;
    }
    let found = list_open(&client, name).await.unwrap_or_default().open_registers;
    let Some(open) = found.iter().find(|open| open.name == name) else {
        return match suggest_private(&client, name).await {
            Some(meant) => Err(Failure::Refused(format!("{refusal}. Did you mean {meant}?"))),
            None => result,
        };
    };
    let noun = if open.transactions == 1 { "transaction" } else { "transactions" };
    Err(Failure::Refused(format!(
        "{} is an open register with {} {noun} ({}, the last at {}). It has no members, and every peer can read it with {}. \
         This command needs a private register, but {refusal}",
        quote_name(name),
        open.transactions,
        text::bytes(open.bytes),
        text::second(open.last_published_unix_ms),
        console.verb(&connector.options(), &format!("tail --register {}", shell_word(name))),
    )))
}

/// The names of this peer and the peers that it knows. Empty if the caller may not list them.
pub(crate) async fn list_peer_names(client: &Client, own_uri: &str) -> Vec<String> {
    let Ok(peers) = links::known(client).await else { return Vec::new() };
    let uris = peers.iter().map(|peer| peer.uri.as_str()).chain([own_uri]);
    uris.map(|uri| peer_name(uri, own_uri).to_owned()).collect()
}

/// The only name that ends in `given`, as `--peer` would select it. `None` if `given` is a whole name.
pub(crate) fn complete_name<'a>(given: &str, names: &'a [String]) -> Option<&'a str> {
    if names.iter().any(|name| name == given) {
        return None;
    }
    // A partner's peer is listed by its URI, and is never suggested.
    let mut found = names.iter().filter(|name| !name.contains('/') && text::is_end_of(given, name));
    found.next().filter(|_| found.next().is_none()).map(String::as_str)
}

/// Replaces each end of a peer's name by the whole name. Returns a sentence about each, which the user must
/// confirm.
pub(crate) async fn complete_member_names(client: &Client, peers: Vec<&mut String>) -> Vec<String> {
    if peers.is_empty() {
        return Vec::new();
    }
    let Ok(own_uri) = client.own_uri().await else { return Vec::new() };
    let names = list_peer_names(client, &own_uri).await;
    let mut doubts = BTreeSet::new();
    for peer in peers {
        let given = peer.trim().to_ascii_lowercase();
        if let Some(full) = complete_name(&given, &names) {
            doubts.insert(format!(
                "no known peer is named {given}, so {full} is taken; for a peer that joins later, write its SPIFFE URI"
            ));
            full.clone_into(peer);
        }
    }
    doubts.into_iter().collect()
}

/// A doubt for each of these names, SPIFFE URIs or ids that no known peer has. It may be mistyped, or belong
/// to a peer that joins later. Patterns are left to the peer, which refuses one that matches nothing.
pub(crate) async fn doubt_unknown_peers(client: &Client, peers: &[String]) -> Result<Vec<String>, Failure> {
    if peers.is_empty() {
        return Ok(Vec::new());
    }
    let own = client.status().await?;
    let known = links::known(client).await?;
    let ids: Vec<String> =
        known.iter().map(|peer| &peer.peer_id).chain([&own.peer_id]).map(hex::encode).collect();
    let shorten = |uri: &str| peer_name(uri, &own.uri).to_owned();
    let given: BTreeSet<String> =
        peers.iter().map(|peer| shorten(&peer.trim().to_ascii_lowercase())).collect();
    let mut names: Vec<String> =
        known.iter().map(|peer| &peer.uri).chain([&own.uri]).map(|uri| shorten(uri)).collect();
    let mut unknown: Vec<&String> =
        given.iter().filter(|name| !name.contains('*') && !ids.contains(name)).collect();
    if unknown.iter().any(|name| !names.contains(name)) {
        // This call is slower, but also lists the members of a network that have long been away.
        let listed = client.answer(client.node().list_members(ListMembersRequest {})).await;
        names
            .extend(listed.map_or_default(|listed| listed.members).iter().map(|member| shorten(&member.uri)));
    }
    unknown.retain(|name| !names.contains(name));
    names.retain(|name| !given.contains(name));
    names.sort_unstable();
    names.dedup();
    Ok(unknown.into_iter().map(|name| describe_unknown_peer(name, &names)).collect())
}

fn describe_unknown_peer(given: &str, names: &[String]) -> String {
    let candidates = names.iter().map(|name| (strip_network(name), name.as_str()));
    match complete_name(given, names).or_else(|| sorcha_text::nearest(strip_network(given), candidates)) {
        Some(meant) => format!("no known peer is named {given}. If you meant {meant}, write that name"),
        None => format!("no known peer is named {given}: check the name with the command `peers`"),
    }
}

/// The name at the end of a SPIFFE URI.
fn strip_network(peer: &str) -> &str {
    peer.rsplit_once('/').map_or(peer, |(_, name)| name)
}
