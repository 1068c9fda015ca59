//! Explains names that do not mean what the caller expects: an open register in place of a private one, or
//! only the end of a peer's name.

use std::collections::BTreeSet;
use std::time::Duration;

use sorcha_cli::escape::shell_word;
use sorcha_cli::{Console, Failure, text};
use sorcha_proto::v1::{
    GetRegisterRequest, ListOpenRegistersRequest, ListRegistersRequest, OpenRegisters, SearchRequest,
};
use sorcha_text::peer_name;

use crate::client::{Client, PeerConnector};
use crate::links;
use crate::register_list::{LIST_BYTES_MAX, quote_name};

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

/// Whether the peer has a private register of this name, with or without its trust domain.
pub(crate) async fn is_private(client: &Client, name: &str) -> bool {
    let request = GetRegisterRequest { name: name.to_owned() };
    client.answer_within(client.timeout(), client.node().get_register(request)).await.is_ok()
}

/// The full names of the private registers that the caller may know of. `None` if the peer does not say.
pub(crate) async fn list_private(client: &Client) -> Option<Vec<String>> {
    let mut node = client.node().max_decoding_message_size(LIST_BYTES_MAX);
    let listed = client.answer(node.list_registers(ListRegistersRequest::default())).await.ok()?;
    Some(listed.registers.into_iter().map(|register| register.name).collect())
}

/// Searches some registers, for when the peer's list of all is slow or too long. `false` if the peer does not
/// say.
pub(crate) async fn has_no_transaction(client: &Client, selection: SearchRequest) -> bool {
    let request = SearchRequest { limit: 1, ..selection };
    let answer = client.answer_within(client.timeout(), client.node().search_transactions(request)).await;
    answer.is_ok_and(|step| step.get_ref().matches.is_empty() && step.get_ref().next == 0)
}

/// If a command for private registers was refused, and `name` is only an open register, describes that
/// register before the refusal.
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
    let Some(open) = found.iter().find(|open| open.name == name) else { return result };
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

/// A doubt for each new member that was given by the end of a peer's name. `added` has their URIs. The name
/// is not completed, because it may belong to a peer that joins later.
pub(crate) async fn doubt_partial_names(client: &Client, added: &[String]) -> Vec<String> {
    if added.is_empty() {
        return Vec::new();
    }
    let Ok(own_uri) = client.own_uri().await else { return Vec::new() };
    let names = list_peer_names(client, &own_uri).await;
    let doubt = |member: &String| {
        let short = peer_name(member, &own_uri);
        let full = complete_name(short, &names)?;
        Some(format!(
            "no known peer is named {short}, and a member needs its full name. If you meant {full}, write that name"
        ))
    };
    added.iter().filter_map(doubt).collect()
}
