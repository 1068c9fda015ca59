//! Each way to read the messages of the register `orders`.

use anyhow::ensure;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use http::Request;
use http_body_util::Full;
use percent_encoding::percent_decode_str;
use serde_json::value::RawValue;
use serde_json::{Value, json};
use sorcha_e2e::client::{SOON, await_answer, items, request, text};
use sorcha_e2e::peer::Solo;
use sorcha_e2e::worker::Worker;
use sorcha_e2e::{http_client, programs};

use super::message::Message;
use crate::web_service::{Post, listen};

type Read = anyhow::Result<Vec<Message>>;
/// A name, and the way to read so many messages.
type WayOut = (&'static str, fn(&Solo, usize) -> Read);

pub(super) const WAYS_OUT: [WayOut; 9] = [
    ("server-sent events", subscribe),
    ("batches", take),
    ("a subscription over gRPC", tail),
    ("export", |peer, _| export(peer, "/id")),
    ("consume --exec", run_commands),
    ("consume --post", |peer, count| receive_posts(peer, count, "binary", &[], read_binary)),
    ("consume --structured", |peer, count| {
        receive_posts(peer, count, "json", &["--structured"], read_structured)
    }),
    ("another network", |peer, _| forward(peer, "binary-copy", &[])),
    ("another network, structured", |peer, _| forward(peer, "json-copy", &["--structured"])),
];

fn decode(value: &Value) -> anyhow::Result<Vec<u8>> {
    Ok(BASE64_STANDARD.decode(text(value))?)
}

fn read_transaction(transaction: &Value, body: Vec<u8>) -> Message {
    Message::with_headers(text(&transaction["id"]), &transaction["headers"], body)
}

fn get(peer: &Solo, path: &str, is_complete: impl Fn(&[u8]) -> bool) -> anyhow::Result<Vec<u8>> {
    let request = Request::get(path).header("host", peer.api()).body(Full::default())?;
    Ok(http_client::send(&peer.api(), request, is_complete)?.body)
}

fn subscribe(peer: &Solo, _: usize) -> Read {
    let is_complete = |stream: &[u8]| String::from_utf8_lossy(stream).contains("caught-up");
    let stream = String::from_utf8(get(peer, "/v1/subscribe", is_complete)?)?;
    let mut messages = Vec::new();
    for event in stream.split("\n\n") {
        let field = |name: &str| event.lines().find_map(|line| line.strip_prefix(name)).map_or("", str::trim);
        let data: Value = serde_json::from_str(field("data:")).unwrap_or_default();
        match (field("event:"), messages.last_mut()) {
            ("transaction", _) => messages.push(read_transaction(&data, decode(&data["body"])?)),
            ("body", Some(Message { body, .. })) => body.extend(decode(&data["body"])?),
            _ => {}
        }
    }
    Ok(messages)
}

fn take(peer: &Solo, count: usize) -> Read {
    let mut messages = Vec::new();
    while messages.len() < count {
        let batch = request(peer, "POST", "/v1/cursors/batches/take?wait=30s")?.json();
        ensure!(!items(&batch["events"]).is_empty(), "{batch}");
        for event in items(&batch["events"]) {
            let path = format!("/v1/transactions/{}/body", text(&event["id"]));
            let body = event.get("body").map_or_else(|| get(peer, &path, |_| false), decode)?;
            messages.push(read_transaction(event, body));
        }
    }
    Ok(messages)
}

fn tail(peer: &Solo, count: usize) -> Read {
    let run = |format| peer.cli(&["tail", "--from", "earliest", "--count", &count.to_string(), format])?.ok();
    let mut bodies = run("--raw")?.out.into_iter();
    let read = |line: &Value| {
        read_transaction(
            line,
            bodies.by_ref().take(line["bodyBytes"].as_u64().unwrap_or(0) as usize).collect(),
        )
    };
    Ok(run("--output=json")?.json_lines()?.iter().map(read).collect())
}

/// `id` points to the id within a line.
fn export(peer: &Solo, id: &str) -> Read {
    let read = |line: &Value| {
        let body = line.get("body").map_or_else(|| Ok(text(&line["text"]).into()), decode)?;
        Ok(Message::with_headers(line.pointer(id).map_or("", text), &line["headers"], body))
    };
    peer.cli(&["export"])?.ok()?.json_lines()?.iter().map(read).collect()
}

fn consume(peer: &Solo, cursor: &str, options: &[&str]) -> anyhow::Result<Worker> {
    let mut command = programs::command("sorcha-peer");
    Worker::start(
        command.args(["--api", &peer.api(), "consume", cursor]).args(options).current_dir(peer.path()),
    )
}

fn await_end(peer: &Solo, cursor: &str) -> anyhow::Result<()> {
    await_answer(peer, &format!("/v1/cursors/{cursor}"), |cursor| cursor["behind"] == 0).map(drop)
}

fn run_commands(peer: &Solo, count: usize) -> Read {
    let script = r#"cat >"$SORCHA_ID"
        printf '%s\t%s\t%s\t%s\n' "$SORCHA_ID" "$SORCHA_HEADER_CONTENT_TYPE" "$SORCHA_HEADER_NOTE" "$SORCHA_HEADER_CE_SUBJECT""#;
    let worker = consume(peer, "commands", &["--exec", script])?;
    let is_complete = |output: &String| output.matches('\n').count() == count;
    let output =
        sorcha_e2e::wait::for_answer("all commands have run", SOON, || Ok(worker.output()), is_complete)?;
    let read = |line: &str| {
        let fields: Vec<&str> = line.split('\t').collect();
        let headers = json!({ "content-type": fields[1], "note": fields[2], "ce-subject": fields[3] });
        Ok(Message::with_headers(fields[0], &headers, std::fs::read(peer.path().join(fields[0]))?))
    };
    output.lines().map(read).collect()
}

fn receive_posts(
    peer: &Solo,
    count: usize,
    cursor: &str,
    options: &[&str],
    read: fn(&Post) -> anyhow::Result<Message>,
) -> Read {
    let (service, url) = listen()?;
    let _worker = consume(peer, cursor, &[options, &["--post", &url]].concat())?;
    let receive = |_| {
        let post = Post::receive(&service)?;
        let message = read(&post)?;
        post.answer("204 No Content").map(|()| message)
    };
    (0..count).map(receive).collect()
}

fn decode_header(post: &Post, name: &str) -> anyhow::Result<String> {
    Ok(percent_decode_str(post.header(name)).decode_utf8()?.into_owned())
}

fn read_binary(post: &Post) -> anyhow::Result<Message> {
    Ok(Message {
        id: post.header("ce-id").to_owned(),
        body: post.body.clone(),
        content_type: post.header("content-type").to_owned(),
        note: decode_header(post, "sorcha-header-note")?,
        subject: decode_header(post, "ce-subject")?,
    })
}

fn read_structured(post: &Post) -> anyhow::Result<Message> {
    ensure!(post.header("content-type").starts_with("application/cloudevents+json"), "{}", post.head);
    let event: Value = serde_json::from_slice(&post.body)?;
    let members: std::collections::BTreeMap<&str, &RawValue> = serde_json::from_slice(&post.body)?;
    let body = match &event["data"] {
        Value::Null => decode(&event["data_base64"])?,
        Value::String(text) => text.as_str().into(),
        _ => members["data"].get().into(),
    };
    let [id, content_type, subject] =
        ["id", "datacontenttype", "subject"].map(|name| text(&event[name]).to_owned());
    Ok(Message { id, body, content_type, note: decode_header(post, "sorcha-header-note")?, subject })
}

fn forward(peer: &Solo, cursor: &str, options: &[&str]) -> Read {
    let other = Solo::launch("abroad")?;
    let url = format!("http://{}/v1/ingest?register=orders", other.api());
    let _worker = consume(peer, cursor, &[options, &["--post", &url]].concat())?;
    await_end(peer, cursor)?;
    export(&other, "/headers/ce-sorchafirstid")
}
