//! Generates the OpenAPI 3.1 document of the local REST API from the declarations of its routes.

use schemars::SchemaGenerator;
use schemars::generate::SchemaSettings;
use serde_json::{Map, Value, json};

use crate::error::Problem;
use crate::rest::parameters::{Parameter, ValueType};
use crate::rest::route::{JSON, RequestBody, Route};

/// Errors of every route: no token, another origin or host, a peer that stops or whose store has failed.
const COMMON_ERRORS: [u16; 3] = [401, 403, 503];
/// Media type of a transaction's body.
const BINARY: &str = "application/octet-stream";

pub(crate) fn document(routes: &[Route]) -> Value {
    let mut schemas = SchemaSettings::draft2020_12()
        .for_serialize()
        .with(|settings| settings.definitions_path = "/components/schemas".into())
        .into_generator();
    let problem = json!({ "application/problem+json": { "schema": schemas.subschema_for::<Problem<'_>>() } });
    let mut paths = Map::new();
    for route in routes {
        let path = paths.entry(route.path).or_insert_with(|| json!({}));
        path[route.method] = describe(route, &problem, &mut schemas);
    }
    let mut document = json!({
        "openapi": "3.1.0",
        "info": {
            "title": "Sorcha peer, local API",
            "version": env!("CARGO_PKG_VERSION"),
            "description": "For applications on the same machine as the peer. gRPC (`sorcha.peer.v1.Node`) has the same operations on the same port. Ids are 64 hexadecimal digits, times are milliseconds since the Unix epoch, counters are numbers.",
        },
        "servers": [{ "url": "/" }],
        // The empty alternative says that a peer may need no token.
        "security": [{ "bearer": [] }, {}],
    });
    // Moved, because `json!` would copy them.
    document["paths"] = paths.into();
    document["components"]["schemas"] = schemas.take_definitions(true).into();
    document["components"]["securitySchemes"]["bearer"] = json!({
        "type": "http",
        "scheme": "bearer",
        "description": "The token of an application, or that of `listen.tokenFile`.",
    });
    document
}

/// `problem`: the content of errors.
fn describe(route: &Route, problem: &Value, schemas: &mut SchemaGenerator) -> Value {
    let docs = &route.docs;
    let mut success = json!({ "description": docs.summary });
    if !docs.media.is_empty() {
        let schema = match docs.schema {
            Some(schema) => json!(schema(schemas)),
            None if docs.media == JSON => json!({ "type": "object" }),
            None if docs.media == BINARY => binary_schema(),
            None => json!({ "type": "string" }),
        };
        success["content"] = json!({ docs.media: { "schema": schema } });
    }
    let mut responses = Map::new();
    for (status, description) in docs.other_successes {
        let response = json!({ "description": description, "content": success["content"] });
        responses.insert(status.to_string(), response);
    }
    responses.insert(docs.status.to_string(), success);
    let bad_value = (!route.parameters.is_empty()).then_some(400);
    for status in bad_value.iter().chain(docs.errors).chain(&COMMON_ERRORS) {
        let response = json!({ "description": error_description(*status), "content": problem });
        responses.insert(status.to_string(), response);
    }
    let parameters: Vec<Value> = route.parameters.iter().map(parameter).collect();
    let content = match route.body {
        // By a generator of its own, because `schemas` describes what is serialized.
        RequestBody::Json(schema) => {
            let settings = SchemaSettings::draft2020_12().with(|settings| settings.inline_subschemas = true);
            Some(json!({ JSON: { "schema": schema(&mut settings.into_generator()) } }))
        }
        RequestBody::Binary => Some(json!({ BINARY: { "schema": binary_schema() } })),
        RequestBody::Ignored => None,
    };
    let body = content.map(|content| json!({ "required": true, "content": content }));
    without_nulls(json!({
        "operationId": route.id,
        "summary": docs.summary,
        "description": Some(docs.description).filter(|text| !text.is_empty()),
        "parameters": Some(parameters).filter(|parameters| !parameters.is_empty()),
        "requestBody": body,
        "responses": responses,
    }))
}

/// OpenAPI 3.1 needs no schema for raw bytes, but client generators do.
fn binary_schema() -> Value {
    json!({ "type": "string", "format": "binary" })
}

/// Without the fields that do not apply.
fn without_nulls(mut value: Value) -> Value {
    if let Value::Object(fields) = &mut value {
        fields.retain(|_, field| !field.is_null());
    }
    value
}

const fn error_description(code: u16) -> &'static str {
    match code {
        400 => "A value is not valid; `field` names it",
        401 => {
            "The request has no valid token, and comes from another machine or the peer has `listen.applicationsFile`"
        }
        403 => {
            "The request comes from a web page of another origin, or names another host; or the application or this peer lacks a right"
        }
        404 => "Not found",
        409 => "Another subscriber took over the cursor, or the request contradicts the state of the peer",
        421 => "On the port for applications: the peer at the address `peer` serves this cursor",
        408 => "No part of the body arrived for too long",
        413 => "The body is longer than `limits.bodyBytesMax`, or a list of submissions is longer than 4 MiB",
        415 => "The body has an encoding other than gzip, or a format of CloudEvents other than JSON",
        422 => "The idempotency key belongs to `firstTransaction`, which has another body or register",
        429 => "Too many requests are in progress; retry after `Retry-After`",
        507 => "The state directory is full; nothing was stored",
        _ => "The peer cannot do this now; retry after `Retry-After`",
    }
}

fn parameter(parameter: &Parameter) -> Value {
    let schema = match parameter.times_max {
        None => value_schema(parameter.value_type),
        Some(max) => json!({ "type": "array", "items": value_schema(parameter.value_type), "maxItems": max }),
    };
    let unit = match parameter.value_type {
        ValueType::Millis { .. } if parameter.bare_step_ms > 1 => {
            format!(
                "; with a unit such as `5s`, or in milliseconds as a multiple of {}",
                parameter.bare_step_ms
            )
        }
        ValueType::Millis { .. } => "; in milliseconds, or with a unit such as `5s`".to_owned(),
        _ => String::new(),
    };
    without_nulls(json!({
        "name": parameter.name,
        "in": parameter.location,
        "description": format!("{}{unit}", parameter.description),
        "schema": schema,
        "required": parameter.is_required.then_some(true),
    }))
}

fn value_schema(value_type: ValueType) -> Value {
    let limit = |max: u64| (max < u64::MAX).then_some(max);
    let number = |min: u64, max: u64, default: Option<u64>| json!({ "type": "integer", "minimum": min, "maximum": limit(max), "default": default });
    without_nulls(match value_type {
        ValueType::Text { min, max, default } => {
            let min = Some(min).filter(|min| *min > 0);
            let default = default.filter(|text| !text.is_empty());
            json!({ "type": "string", "minLength": min, "maxLength": limit(max), "default": default })
        }
        ValueType::Pattern(pattern) => json!({ "type": "string", "pattern": pattern }),
        ValueType::Number { min, max, default } => number(min, max, default),
        ValueType::Millis { max, default } => number(0, max, Some(default)),
        ValueType::Boolean { default } => json!({ "type": "boolean", "default": default }),
        ValueType::OneOf(words) => json!({ "type": "string", "enum": words, "default": words.first() }),
    })
}

#[cfg(test)]
mod tests {
    use sorcha_proto::v1;
    use sorcha_proto::v1::subscribe_event::Event;

    use super::*;
    use crate::rest::{event_json, routes};
    use crate::transactions::pages::Page;

    fn fields_of(value: &Value) -> Vec<&String> {
        value.as_object().expect("an object").keys().collect()
    }

    fn sent<T: serde::Serialize>(value: &T) -> Value {
        serde_json::to_value(value).expect("plain data")
    }

    #[test]
    fn the_schemas_name_exactly_the_fields_that_are_sent() {
        let document = document(&routes::all());
        let check = |name: &str, sent: &Value| {
            let schema = &document["components"]["schemas"][name]["properties"];
            assert_eq!(fields_of(schema), fields_of(sent), "{name}");
        };
        let headers = [("a".to_owned(), "1".to_owned())].into();
        let transaction = v1::Transaction { erased: true, headers, ..Default::default() };
        check("Transaction", &sent(&transaction));
        let delivery = v1::Delivery {
            transaction: Some(transaction),
            attempt: 1,
            idempotency_hash: "hash".into(),
            submitted_unix_ms: 1,
            ..Default::default()
        };
        for (name, event) in [
            ("TransactionEvent", Event::Delivery(delivery)),
            ("GapEvent", Event::Gap(v1::Gap { reason: "why".to_owned(), ..Default::default() })),
            ("OriginGapEvent", Event::OriginGap(v1::OriginGap::default())),
            (
                "ErasureEvent",
                Event::Erasure(v1::ErasureInfo { not_held: vec![String::new()], ..Default::default() }),
            ),
        ] {
            let batch =
                v1::Batch { events: vec![v1::SubscribeEvent { event: Some(event) }], ..Default::default() };
            let batch = sent(&event_json::batch(batch, String::new()));
            check(name, &batch["events"][0]);
            let kind = &document["components"]["schemas"][name]["properties"]["event"]["enum"][0];
            assert_eq!(*kind, batch["events"][0]["event"]);
        }
        check(
            "Status",
            &sent(&v1::Status {
                backup: Some(v1::BackupReport::default()),
                backups: vec![v1::BackupReport::default()],
                application_warnings: vec![String::new()],
                ..Default::default()
            }),
        );
        check("Reach", &sent(&v1::Status::default())["reach"]);
        check("Backup", &sent(&v1::BackupReport::default()));
        check("BackupFinding", &sent(&v1::BackupFinding::default()));
        check("Peer", &sent(&v1::PeerInfo::default()));
        check("Event", &sent(&v1::Event::default()));
        let private = Some(false);
        let other_register = Some(String::new());
        check(
            "Submitted",
            &sent(&v1::SubmitResponse {
                private,
                other_register,
                other_body: true,
                outside: Some(String::new()),
                ..Default::default()
            }),
        );
        check("Page", &sent(&Page::default()));
        check("Drain", &sent(&v1::DrainResponse::default()));
        check("Holders", &sent(&v1::Holders::default()));
        check("Outbox", &sent(&v1::Outbox::default()));
        check("OutboxEntry", &sent(&v1::OutboxEntry::default()));
        check("Quarantine", &sent(&v1::Quarantine::default()));
        check("QuarantineEntry", &sent(&v1::QuarantineEntry::default()));
        check(
            "Cursor",
            &sent(&v1::Cursor {
                stuck: "why".to_owned(),
                registers: vec![String::new()],
                register_patterns: vec![String::new()],
                all_registers: true,
                workers: vec![v1::WorkerStatus::default()],
                ..Default::default()
            }),
        );
        let cursors = vec![v1::CursorProgress::default()];
        check("Trace", &sent(&v1::Trace { cursors, ..Default::default() }));
        check("CursorProgress", &sent(&v1::CursorProgress::default()));
        check("Search", &sent(&v1::SearchResponse::default()));
        check("SearchMatch", &sent(&v1::SearchMatch::default()));
        check("Ping", &sent(&v1::PingResponse::default()));
        check("RegisterConditions", &sent(&v1::Status::default())["registers"]);
        check("RegisterHistoryEntry", &sent(&v1::RegisterHistoryEntry::default()));
        check("Peers", &sent(&v1::ListPeersResponse::default()));
    }

    #[test]
    fn every_reference_leads_to_a_schema() {
        let document = document(&routes::all());
        let text = document.to_string();
        assert!(
            !text.contains("$defs") && !text.contains(r#""items":true"#),
            "client generators refuse these"
        );
        for part in text.split("#/components/schemas/").skip(1) {
            let name = part.split('"').next().expect("quoted");
            assert!(document["components"]["schemas"][name].is_object(), "{name}");
        }
    }
}
