//! Converts the events of a subscription to JSON for REST: singly for server-sent events, and in batches for
//! the consumers of a shared cursor.

use std::borrow::Cow;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::Serialize;
use serde_json::{Map, Value, json};
use sorcha_proto::v1;
use sorcha_proto::v1::subscribe_event::Event;

/// What a consumer of a shared cursor gets.
#[derive(Debug, Clone, PartialEq, Serialize, JsonSchema)]
#[serde(rename = "Batch", rename_all = "camelCase")]
pub(super) struct BatchJson {
    /// Id of the batch. Send it as `done` after you have processed the batch. Empty if no transaction arrived in time.
    pub(super) batch: String,
    /// The name under which the peer stores the cursor: `application:cursor` for the token of an application.
    pub(super) cursor: String,
    /// Whether the batch given in `done` was acknowledged. If not, its transactions are delivered again.
    pub(super) acknowledged: bool,
    /// Explains why the batch is empty although transactions are waiting, or why failing transactions are not being parked.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(super) warning: String,
    /// Treat transactions with the same `idempotencyHash` as duplicates if they were submitted less than this many milliseconds apart.
    pub(super) duplicate_window_ms: u64,
    /// The peer does not know a batch that the named worker holds. Call `resume` before you ask for more.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) resume: bool,
    /// As in `/v1/subscribe`, each with its name in `event`. A transaction also has `attempt`, from 1.
    events: Vec<NamedEvent>,
}

/// An event with its name.
#[derive(Debug, Clone, PartialEq, Serialize)]
struct NamedEvent {
    event: &'static str,
    #[serde(flatten)]
    data: EventData,
}

#[derive(Debug, Clone, PartialEq, Serialize)]
#[serde(untagged)]
enum EventData {
    Transaction(Box<DeliveryJson>),
    Body { position: u64, body: String, more: bool },
    CaughtUp(v1::CaughtUp),
    Gap(v1::Gap),
    OriginGap(v1::OriginGap),
    Erasure(v1::ErasureInfo),
}

/// A transaction as a consumer gets it.
#[derive(Debug, Clone, PartialEq, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
struct DeliveryJson {
    #[serde(flatten)]
    transaction: v1::Transaction,
    /// In base64. If it is absent, read it from `/v1/transactions/{id}/body`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "String")]
    body: Option<String>,
    /// Whether more of the body follows in further events. Never true in a batch.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "bool")]
    more: Option<bool>,
    /// Whether it comes after later transactions of its origin.
    late: bool,
    /// In a batch: the number of this attempt to process it, from 1.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "u32")]
    attempt: Option<u32>,
    /// The same for a transaction and for a retry that overtook it at another peer.
    #[serde(skip_serializing_if = "String::is_empty")]
    idempotency_hash: String,
    /// With `idempotencyHash`: when it was submitted, by the application's clock. If it is absent, use `publishedUnixMs`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "u64")]
    submitted_unix_ms: Option<u64>,
}

impl From<v1::Delivery> for DeliveryJson {
    fn from(delivery: v1::Delivery) -> Self {
        let v1::Delivery {
            position,
            transaction,
            more,
            late,
            attempt,
            idempotency_hash,
            submitted_unix_ms,
            envelope: _,
        } = delivery;
        let transaction = v1::Transaction { position, ..transaction.unwrap_or_default() };
        let has_body = !transaction.body.is_empty() || transaction.body_bytes == 0;
        Self {
            body: has_body.then(|| STANDARD.encode(&transaction.body)),
            more: has_body.then_some(more),
            transaction,
            late,
            attempt: (attempt > 0).then_some(attempt),
            idempotency_hash: hex::encode(idempotency_hash),
            submitted_unix_ms: (submitted_unix_ms > 0).then_some(submitted_unix_ms),
        }
    }
}

impl NamedEvent {
    fn new(event: Event) -> Option<Self> {
        let (event, data) = match event {
            Event::Delivery(delivery) => ("transaction", EventData::Transaction(Box::new(delivery.into()))),
            Event::BodyPart(v1::BodyPart { position, body, more }) => {
                ("body", EventData::Body { position, body: STANDARD.encode(body), more })
            }
            Event::CaughtUp(caught_up) => ("caught-up", EventData::CaughtUp(caught_up)),
            Event::Gap(gap) => ("gap", EventData::Gap(gap)),
            Event::OriginGap(gap) => ("origin-gap", EventData::OriginGap(gap)),
            Event::Erasure(erasure) => ("erasure", EventData::Erasure(erasure)),
            // Not sent over REST, where the response to the POST confirms an acknowledgement.
            Event::AckDurable(_) => return None,
        };
        Some(Self { event, data })
    }
}

/// Describes the events that a batch can contain. It is not derived, because client generators need a named schema for each kind.
impl JsonSchema for NamedEvent {
    fn schema_name() -> Cow<'static, str> {
        "BatchEvent".into()
    }

    fn json_schema(generator: &mut SchemaGenerator) -> Schema {
        let kinds = [
            ("transaction", "TransactionEvent", DeliveryJson::json_schema(generator)),
            ("gap", "GapEvent", v1::Gap::json_schema(generator)),
            ("origin-gap", "OriginGapEvent", v1::OriginGap::json_schema(generator)),
            ("erasure", "ErasureEvent", v1::ErasureInfo::json_schema(generator)),
        ];
        let mut references = Vec::new();
        let mut mapping = Map::new();
        for (event, name, schema) in kinds {
            let mut schema = schema.to_value();
            schema["properties"]["event"] = json!({ "type": "string", "enum": [event] });
            schema["required"].as_array_mut().expect("each kind has required fields").push(json!("event"));
            generator.definitions_mut().insert(name.to_owned(), schema);
            let path = format!("#{}/{name}", generator.settings().definitions_path);
            references.push(json!({ "$ref": path }));
            mapping.insert(event.to_owned(), Value::String(path));
        }
        json_schema!({ "oneOf": references, "discriminator": { "propertyName": "event", "mapping": mapping } })
    }
}

/// Converts a batch to JSON; each event has its name in the field `event`.
pub(super) fn batch(batch: v1::Batch, cursor: String) -> BatchJson {
    let v1::Batch { batch, events, acknowledged, warning, duplicate_window_ms, resume } = batch;
    let events = events.into_iter().filter_map(|event| NamedEvent::new(event.event?));
    BatchJson { cursor, batch, acknowledged, warning, duplicate_window_ms, resume, events: events.collect() }
}

/// The name and the data of an event.
pub(super) fn describe(event: Event) -> Option<(&'static str, Value)> {
    NamedEvent::new(event).map(|NamedEvent { event, data }| (event, json!(data)))
}
