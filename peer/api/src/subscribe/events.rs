//! Converts the events of the cursor service into the messages of the API.

use bytes::Bytes;
use sorcha_peer_core::sequence::{Series, Stream};
use sorcha_peer_core::types::PeerId;
use sorcha_peer_cursors::{Event, Filter, GapCause, OriginGap};
use sorcha_peer_node::handle::NodeHandle;
use sorcha_peer_store::StoredTransaction;
use sorcha_peer_wire::envelope_to_proto;
use sorcha_proto::v1;
use sorcha_proto::v1::subscribe_event::Event as Message;

use crate::error::{ApiError, ErrorKind};
use crate::registers::erasures;
use crate::store_reads::{BodyReader, is_erased};
use crate::view;

const OTHER_FILTER: &str = "the cursor may have passed transactions of your registers while it was read with other registers, origins \
    or rights: to get them, move it back with `sorcha-peer cursors move`";

/// An event that is ready to be sent.
pub(super) enum Encoded {
    /// With the reader of the rest of its body, if that has several parts.
    Message(Box<Message>, Option<BodyReader>),
    /// The transaction at this position was removed or erased after its header was read.
    Vanished { position: u64, is_erased: bool },
}

/// With `is_signed`, a transaction gets its envelope, and an erased one loses only its body.
pub(super) async fn encode(
    node: &NodeHandle,
    filter: &Filter,
    event: Event,
    is_signed: bool,
) -> Result<Encoded, ApiError> {
    let message = match event {
        Event::Transaction { stored, late, attempt } => {
            return encode_transaction(node, filter, stored, late, attempt, is_signed).await;
        }
        Event::Gap((from, to), cause) => {
            let reason = if cause == GapCause::OtherFilter { OTHER_FILTER } else { "" };
            Message::Gap(v1::Gap { from, to, reason: reason.to_owned() })
        }
        Event::OriginGap(OriginGap { origin, incarnation, numbers, register }) => {
            let stream = Stream { incarnation, origin, series: Series::AllOpen };
            Message::OriginGap(v1::OriginGap {
                origin: describe_origin(node, &origin).await,
                incarnation,
                from_sequence: numbers.0,
                to_sequence: numbers.1,
                removed: register.is_none() && node.sync().missed().is_proven(&stream, numbers),
                register: register.unwrap_or_default(),
            })
        }
        Event::Erasure(erasure) => Message::Erasure(erasures::describe(&erasure.signed)),
        Event::CaughtUp(position) => Message::CaughtUp(v1::CaughtUp { position }),
    };
    Ok(Encoded::Message(Box::new(message), None))
}

async fn encode_transaction(
    node: &NodeHandle,
    filter: &Filter,
    stored: StoredTransaction,
    late: bool,
    attempt: u32,
    is_signed: bool,
) -> Result<Encoded, ApiError> {
    let position = stored.position;
    let mut transaction = view::transaction(&stored);
    transaction.erased |= is_signed && is_erased(node.store(), &stored);
    let mut rest = None;
    transaction.body = match &stored.body {
        _ if transaction.erased || !filter.includes_body(&stored) => Bytes::new(),
        Some(body) => body.clone(),
        None => match rest.insert(BodyReader::new(node.store().clone(), &stored)).next_chunk().await {
            Ok(chunk) => chunk.unwrap_or_default(),
            Err(_) if is_signed && is_erased(node.store(), &stored) => {
                transaction.erased = true;
                Bytes::new()
            }
            Err(_) if is_erased(node.store(), &stored) => {
                return Ok(Encoded::Vanished { position, is_erased: true });
            }
            Err(error) if error.kind == ErrorKind::NotFound => {
                return Ok(Encoded::Vanished { position, is_erased: false });
            }
            Err(error) => return Err(error),
        },
    };
    let rest = rest.filter(|rest| !transaction.erased && !rest.is_complete());
    let idempotency_hash = duplicate_mark(&stored, &transaction);
    let submitted = stored.envelope.header().shared_key.as_ref().and_then(|key| key.submitted);
    let delivery = v1::Delivery {
        position,
        transaction: Some(transaction),
        more: rest.is_some(),
        late,
        attempt,
        idempotency_hash,
        submitted_unix_ms: submitted.unwrap_or_default().as_unix_ms(),
        envelope: is_signed.then(|| Box::new(envelope_to_proto(&stored.envelope))),
    };
    Ok(Encoded::Message(Box::new(Message::Delivery(delivery)), rest))
}

/// The gap in the place of a transaction that retention has removed.
pub(super) fn gap_at(position: u64) -> Message {
    Message::Gap(v1::Gap { from: position, to: position, reason: String::new() })
}

/// The SPIFFE URI of the origin, or its id if the URI is unknown.
async fn describe_origin(node: &NodeHandle, origin: &PeerId) -> String {
    if let Some(uri) = view::cached_uri(origin) {
        return uri;
    }
    let found =
        node.network().peers().await.unwrap_or_default().into_iter().find(|known| known.peer.id == *origin);
    found.map_or_else(|| origin.to_string(), |known| known.peer.uri)
}

/// See `Delivery.idempotency_hash`.
fn duplicate_mark(stored: &StoredTransaction, described: &v1::Transaction) -> Bytes {
    let key = stored.envelope.header().shared_key.as_ref();
    let mark = key.and_then(|key| key.duplicate_mark(&described.origin, &described.register));
    mark.map_or_default(|mark| Bytes::copy_from_slice(&mark))
}
