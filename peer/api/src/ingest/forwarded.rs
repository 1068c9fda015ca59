//! Recognises an event that `sorcha-peer consume --post` forwards from another register or network, and
//! restores the headers that its transaction had there.
//!
//! Every copy names the transaction that began the chain. A register takes one copy of that transaction, and
//! none if it holds the transaction itself, so two workers that forward to each other come to an end.

use sorcha_peer_core::headers::Headers;
use sorcha_peer_core::types::TxId;

use super::posted::{HeaderPairs, Posted, decode_value, read_header};
use crate::error::ApiError;

/// The header with the id of the transaction that began the chain.
pub(super) const FIRST_ID: &str = "ce-sorchafirstid";
/// Attributes that describe one delivery, and would only use up the room for headers.
const DELIVERY_ATTRIBUTES: [&str; 3] = ["ce-sorchaattempt", "ce-sorchalate", "ce-sorchasequence"];

/// Turns the attributes of a forwarded event into the headers of its copy. Other events stay as they are.
pub(super) fn restore_headers(posted: &Posted, attributes: &mut HeaderPairs) -> Result<(), ApiError> {
    let id = attributes.get("ce-id").filter(|id| id.parse::<TxId>().is_ok());
    let Some(id) = id.filter(|_| attributes.contains_key("ce-sorchaorigin")).cloned() else {
        // A service that derives a new event from a forwarded one may have kept its attributes.
        attributes.remove(FIRST_ID);
        return Ok(());
    };
    attributes.entry(FIRST_ID.to_owned()).or_insert(id);
    attributes.retain(|name, _| !DELIVERY_ATTRIBUTES.contains(&name.as_str()));
    if let Some(event_id) = attributes.remove("ce-sorchaeventid") {
        attributes.insert("ce-id".to_owned(), event_id);
    }
    for prefixed in posted.http_headers.keys().map(http::HeaderName::as_str) {
        // The event's own type is only a stand-in if the original had the type of a CloudEvent.
        if let Some(name) = prefixed.strip_prefix("sorcha-header-")
            && (name == "content-type" || !attributes.contains_key(name))
        {
            let value = read_header(&posted.http_headers, prefixed)?.unwrap_or_default();
            attributes.insert(name.to_owned(), decode_value(prefixed, value)?);
        }
    }
    Ok(())
}

/// The transaction that began the chain, if these are the headers of a copy.
pub(crate) fn read_first_id(headers: &Headers) -> Option<TxId> {
    headers.pairs().find(|(name, _)| *name == FIRST_ID)?.1.parse().ok()
}
