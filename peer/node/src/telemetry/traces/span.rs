//! The span of a transaction's arrival, in the JSON of OTLP. Pure.
//!
//! The trace id is the first half of the transaction id. A span lasts from the publication, by the clock of
//! the origin, until the transaction is durable here. Its parent is the span of the peer that sent the
//! transaction.

use serde_json::{Value, json};
use sorcha_peer_core::envelope::Header;
use sorcha_peer_core::sha256::sha256;
use sorcha_peer_core::types::{PeerId, TxId, WallTime};

use crate::handle::Identity;

/// `SPAN_KIND_PRODUCER` and `SPAN_KIND_CONSUMER`.
const PRODUCER: u8 = 4;
const CONSUMER: u8 = 5;

/// A transaction that became durable here.
#[derive(Debug, Clone, Copy)]
pub(super) struct Arrival {
    pub(super) id: TxId,
    /// The peer that sent it; `None`: a client submitted it here.
    pub(super) from: Option<PeerId>,
    /// Hops from the peer that published it; 0 if it was submitted here, fetched or reconciled.
    pub(super) hops: u32,
    /// Time since the publication; 0 where it is not known.
    pub(super) age_ms: u64,
    pub(super) at: WallTime,
}

/// The id of a peer's span in the trace of a transaction. Every peer can compute it.
fn span_id(id: &TxId, peer: &PeerId) -> [u8; 8] {
    *sha256(&[id.as_bytes(), peer.as_bytes()]).first_chunk().expect("32 bytes are more than 8")
}

/// Whether all peers trace this transaction. Ids are hashes, so any part of one is a random number.
pub(super) fn is_sampled(id: &TxId, one_in: u64) -> bool {
    let random = u64::from_le_bytes(*id.as_bytes().last_chunk().expect("32 bytes are more than 8"));
    random.is_multiple_of(one_in)
}

impl Arrival {
    pub(super) fn span(&self, here: &Identity, header: Option<Header>) -> Value {
        let end = self.at.as_unix_ms();
        let published = header.as_ref().map_or(end, |header| header.published.as_unix_ms());
        let start = if self.from.is_some() { end.saturating_sub(self.age_ms) } else { published.min(end) };
        let way = match (self.from, self.hops) {
            (None, _) => "accepted",
            (Some(_), 0) => "repaired",
            (Some(_), _) => "pushed",
        };
        let mut attributes = vec![text("sorcha.transaction", &self.id.to_string()), text("sorcha.way", way)];
        if self.hops > 0 {
            attributes.push(number("sorcha.hops", u64::from(self.hops)));
        }
        if let Some(header) = header {
            attributes.push(number("messaging.message.body.size", header.body_bytes));
            if !header.register.is_empty() {
                attributes.push(text("messaging.destination.name", &header.register));
            }
        }
        let mut span = json!({
            "traceId": hex::encode(&self.id.as_bytes()[..16]),
            "spanId": hex::encode(span_id(&self.id, &here.id)),
            "name": if self.from.is_some() { "receive" } else { "publish" },
            "kind": if self.from.is_some() { CONSUMER } else { PRODUCER },
            "startTimeUnixNano": nanoseconds(start),
            "endTimeUnixNano": nanoseconds(end),
            "attributes": attributes,
        });
        if let Some(from) = self.from {
            span["parentSpanId"] = hex::encode(span_id(&self.id, &from)).into();
        }
        span
    }
}

/// The body of an export request.
pub(super) fn document(here: &Identity, spans: &[Value]) -> Value {
    let resource = [
        text("service.name", "sorcha-peer"),
        text("service.namespace", &here.network),
        text("service.instance.id", &here.uri),
        text("service.version", env!("CARGO_PKG_VERSION")),
    ];
    json!({"resourceSpans": [{
        "resource": {"attributes": resource},
        "scopeSpans": [{"scope": {"name": "sorcha-peer"}, "spans": spans}],
    }]})
}

/// The JSON mapping of Protocol Buffers writes 64-bit numbers as strings.
fn nanoseconds(unix_ms: u64) -> String {
    (u128::from(unix_ms) * 1_000_000).to_string()
}

fn text(key: &str, value: &str) -> Value {
    json!({"key": key, "value": {"stringValue": value}})
}

fn number(key: &str, value: u64) -> Value {
    json!({"key": key, "value": {"intValue": value.to_string()}})
}

#[cfg(test)]
mod tests {
    use super::*;

    fn here(name: &str) -> Identity {
        let uri = format!("spiffe://example.org/net/{name}");
        Identity {
            id: PeerId::of_uri(&uri),
            uri,
            name: name.to_owned(),
            network: "net".to_owned(),
            site: String::new(),
            zone: String::new(),
            incarnation: 1,
            peer_port: 7450,
        }
    }

    #[test]
    fn spans_of_two_peers_form_one_trace() {
        let alice = here("alice");
        let bob = here("bob");
        let id = TxId::of_header(b"one");
        let at = WallTime::from_unix_ms(10_000);
        let published = Arrival { id, from: None, hops: 0, age_ms: 0, at }.span(&alice, None);
        let received = Arrival { id, from: Some(alice.id), hops: 1, age_ms: 40, at }.span(&bob, None);
        assert_eq!(published["traceId"], received["traceId"]);
        assert_eq!(published["spanId"], received["parentSpanId"]);
        assert!(published.get("parentSpanId").is_none() && published["spanId"] != received["spanId"]);
        assert_eq!(
            (received["startTimeUnixNano"].as_str(), received["endTimeUnixNano"].as_str()),
            (Some("9960000000"), Some("10000000000"))
        );
    }

    #[test]
    fn every_peer_samples_the_same_transactions() {
        let ids: Vec<_> = (0..10_000_u32).map(|number| TxId::of_header(&number.to_le_bytes())).collect();
        let chosen = |one_in| ids.iter().filter(|id| is_sampled(id, one_in)).count();
        assert_eq!(chosen(1), ids.len());
        assert!((70..130).contains(&chosen(100)), "{}", chosen(100));
    }
}
