//! Each way to publish a message in the register `orders`.

use anyhow::ensure;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value, json};
use sorcha_e2e::client::{SOON, id_of};
use sorcha_e2e::http_client::call_grpc;
use sorcha_e2e::peer::Solo;
use sorcha_e2e::plain::Connection;

use super::message::Message;

/// The id of the transaction, if the way tells it.
type Sent = anyhow::Result<Option<String>>;
/// A name, the way itself, and which messages it can carry.
type WayIn = (&'static str, fn(&Solo, &Message) -> Sent, fn(&Message) -> bool);

pub(super) const WAYS_IN: [WayIn; 11] = [
    ("REST", |peer, message| post_body(peer, "transactions", message), |_| true),
    ("REST, many at once", post_submissions, |_| true),
    ("gRPC", call_submit, |_| true),
    ("submit", |peer, message| run_submit(peer, message, &[]), |_| true),
    ("submit --each-line", |peer, message| run_submit(peer, message, &["--each-line"]), Message::is_text),
    ("submit --import", run_import, |_| true),
    ("a webhook", post_webhook, |_| true),
    ("JSON Lines", post_lines, Message::is_json),
    ("a binary CloudEvent", post_binary_event, |_| true),
    ("a structured CloudEvent", |peer, message| post_event(peer, message, false), |_| true),
    ("a batch of CloudEvents", |peer, message| post_event(peer, message, true), |_| true),
];

fn encode(value: &str) -> String {
    utf8_percent_encode(value, NON_ALPHANUMERIC).to_string()
}

fn post(peer: &Solo, path: &str, headers: &[(&str, &str)], body: &[u8]) -> anyhow::Result<Value> {
    let lines: Vec<String> = headers.iter().map(|(name, value)| format!("{name}: {value}\r\n")).collect();
    let answer = Connection::open(&peer.api(), SOON)?.send("POST", path, &lines.concat(), body)?;
    ensure!(answer.code < 300, "{answer:?}");
    Ok(answer.json())
}

fn post_body(peer: &Solo, route: &str, message: &Message) -> Sent {
    let [note, subject] = [&message.note, &message.subject].map(|value| encode(value));
    let path = format!("/v1/{route}?register=orders&header=note:{note}&header=ce-subject:{subject}");
    id_of(&post(peer, &path, &[("content-type", &message.content_type)], &message.body)?).map(Some)
}

fn post_lines(peer: &Solo, message: &Message) -> Sent {
    let lines = Message::with_headers("", &describe(message)["headers"], [&message.body[..], b"\n"].concat());
    post_body(peer, "ingest", &Message { content_type: "application/x-ndjson".to_owned(), ..lines })
}

fn post_webhook(peer: &Solo, message: &Message) -> Sent {
    let path = "/v1/ingest?register=orders&keepHeader=note&keepHeader=ce-subject";
    id_of(&post(peer, path, &message.headers(), &message.body)?).map(Some)
}

/// As an item of `/v1/submissions`, and as a line of an export.
fn describe(message: &Message) -> Value {
    let headers = Value::from_iter(message.headers());
    json!({ "register": "orders", "headers": headers, "body": BASE64_STANDARD.encode(&message.body) })
}

fn post_submissions(peer: &Solo, message: &Message) -> Sent {
    let request = json!({ "submissions": [describe(message)] }).to_string();
    id_of(&post(peer, "/v1/submissions", &[], request.as_bytes())?["results"][0]).map(Some)
}

fn post_binary_event(peer: &Solo, message: &Message) -> Sent {
    let headers = [
        ("ce-specversion", "1.0"),
        ("ce-id", &message.id),
        ("ce-source", "/till"),
        ("ce-type", "sale"),
        ("ce-subject", &encode(&message.subject)),
        ("content-type", &message.content_type),
        ("note", &message.note),
    ];
    id_of(&post(peer, "/v1/ingest?register=orders&keepHeader=note", &headers, &message.body)?).map(Some)
}

fn post_event(peer: &Solo, message: &Message, is_batch: bool) -> Sent {
    let event = json!({
        "specversion": "1.0", "id": message.id, "source": "/till", "type": "sale", "subject": message.subject,
        "datacontenttype": message.content_type, "data_base64": BASE64_STANDARD.encode(&message.body),
    });
    let (format, body) =
        if is_batch { ("cloudevents-batch", json!([event])) } else { ("cloudevents", event) };
    let path = format!("/v1/ingest?register=orders&header=note:{}", encode(&message.note));
    let headers = [("content-type", &*format!("application/{format}+json"))];
    id_of(&post(peer, &path, &headers, body.to_string().as_bytes())?).map(Some)
}

/// A field of protobuf that has a length.
fn encode_field(number: u8, value: &[u8]) -> Vec<u8> {
    let mut field = vec![number << 3 | 2];
    let mut length = value.len();
    while length > 0x7f {
        field.push(length as u8 | 0x80);
        length >>= 7;
    }
    field.push(length as u8);
    field.extend(value);
    field
}

/// The numbers are those of `SubmitRequest`. The response begins with the id.
fn call_submit(peer: &Solo, message: &Message) -> Sent {
    let mut request = [encode_field(1, b"orders"), encode_field(2, &message.body)].concat();
    for (name, value) in message.headers() {
        request.extend(encode_field(
            7,
            &[encode_field(1, name.as_bytes()), encode_field(2, value.as_bytes())].concat(),
        ));
    }
    let (status, response) = call_grpc(&peer.api(), "sorcha.peer.v1.Node/Submit", &request)?;
    ensure!(status == "0", "status {status}");
    Ok(Some(hex::encode(&response[2..34])))
}

fn submit_file(peer: &Solo, content: &[u8], options: &[&str]) -> anyhow::Result<Value> {
    let file = peer.path().join("input");
    std::fs::write(&file, content)?;
    peer.cli(&[&["submit", "--output", "json", &*file.to_string_lossy()], options].concat())?.ok()?.json()
}

fn run_submit(peer: &Solo, message: &Message, options: &[&str]) -> Sent {
    let headers = message.headers().map(|(name, value)| format!("--header={name}:{value}"));
    let options = [options, &["--register", "orders"], &headers.each_ref().map(String::as_str)].concat();
    Ok(id_of(&submit_file(peer, &message.body, &options)?).ok())
}

fn run_import(peer: &Solo, message: &Message) -> Sent {
    submit_file(peer, describe(message).to_string().as_bytes(), &["--import", "--yes"]).map(|_| None)
}
