//! Calls of the gRPC API, encoded and decoded with the descriptors of the release, as an application that was
//! built then does.

use anyhow::{Context as _, bail};
use bytes::Bytes;
use http::{Request, Version};
use http_body_util::Full;
use protox::prost::Message as _;
use protox::prost_reflect::{
    DescriptorPool, DynamicMessage, Kind, MapKey, MessageDescriptor, MethodDescriptor, ReflectMessage as _,
    Value as Field,
};
use serde_json::Value;
use sorcha_e2e::http_client;
use sorcha_e2e::peer::Solo;
use sorcha_e2e::released::Release;
use sorcha_e2e::{released_programs, released_sources};

use super::comparison::{Comparison, Outcome};
use super::generator::{COLUMNS, CURSORS, Generator, HEADERS, IDS, Input, PEERS, PROBLEMS, REGISTERS, Slot};
use super::known::Area;
use super::twins::{FAILING_CURSORS, Twins};

const COUNTS: &[&str] = &["0", "1", "64", "65", "1000", "1001", "4294967295"];
const TRUE: &[&str] = &["true"];

/// Method, required slots, optional slots. A slot is the path of a field. Calls that change nothing come
/// first.
const CALLS: &[(&str, &[Slot], &[Slot])] = &[
    // The exception: these two cursors change with time, so they are used and deleted at once.
    ("ParkFailing", &[("cursor", &["to-park"]), ("ids", IDS)], &[]),
    ("DropFailing", &[("cursor", &["to-drop"])], &[("ids", IDS)]),
    ("DeleteCursor", &[("name", FAILING_CURSORS)], &[]),
    ("GetTransaction", &[("id", IDS)], &[("header_only", TRUE)]),
    ("TraceTransaction", &[("id", IDS)], &[("wait_ms", &["1", "4294967295"])]),
    ("GetHolders", &[("id", IDS)], &[("wanted", COUNTS), ("wait_ms", &["1"])]),
    (
        "Subscribe",
        &[("open.start", &["0", "1", "2"])],
        &[("open.registers", REGISTERS), ("open.origins", PEERS), ("open.headers_only", TRUE)],
    ),
    ("Subscribe", &[("open.start", &["3"]), ("open.position", &["0", "{position}", "{head}"])], &[]),
    ("Subscribe", &[("open.start", &["4"]), ("open.from_unix_ms", &["0", "18446744073709551615"])], &[]),
    ("Subscribe", &[("open.start", &["5"]), ("open.last", COUNTS)], &[]),
    ("GetStatus", &[], &[]),
    ("ListPeers", &[], &[]),
    ("ListMembers", &[], &[]),
    ("ListOutbox", &[], &[("limit", COUNTS)]),
    ("ListQuarantine", &[], &[("retry", TRUE)]),
    ("ListCursors", &[], &[]),
    ("ListBans", &[], &[]),
    ("ListRegisters", &[], &[("short_name", &["payroll"])]),
    ("GetRegister", &[("name", &["solo.test/payroll", "payroll"])], &[]),
    ("GetReturnedBody", &[("id", IDS)], &[]),
    ("WatchEvents", &[("past_only", TRUE)], &[]),
    ("Ping", &[("who", PEERS)], &[("wait_ms", &["1"])]),
    ("CheckLabels", &[("registers", REGISTERS)], &[]),
    ("ListParked", &[("cursor", &["retried", "billing"])], &[]),
    (
        "ListOpenRegisters",
        &[],
        &[("search", REGISTERS), ("sort", COLUMNS), ("offset", COUNTS), ("limit", COUNTS)],
    ),
    ("ListAdminEvents", &[], &[("recent", COUNTS), ("kinds", &["ban", "absent"])]),
    ("ListProblems", &[], &[("all", TRUE)]),
    ("MuteProblem", &[("code", PROBLEMS), ("duration_ms", &["3600000", "0"])], &[("subject", &["other"])]),
    ("UnmuteProblem", &[("code", PROBLEMS), ("subject", &["other", ""])], &[]),
    ("AcceptLoss", &[], &[]),
    ("RetryParked", &[("cursor", &["retried"])], &[("ids", IDS)]),
    ("DropParked", &[("cursor", &["dropped"])], &[("ids", IDS)]),
    ("RetryOutbox", &[], &[("ids", IDS)]),
    ("Subscribe", &[("open.cursor", CURSORS)], &[("open.start", &["2"]), ("open.headers_only", TRUE)]),
    ("Take", &[("open.cursor", &["shared"]), ("lease_ms", &["3600000"])], &[("max", &["0", "1"])]),
    (
        "ExtendLease",
        &[("cursor", &["shared"]), ("batch", &["1-1"])],
        &[("lease_ms", COUNTS), ("processed", COUNTS)],
    ),
    (
        "ExtendLease",
        &[("cursor", &["shared"]), ("batch", &["1-1"]), ("results", &["a", "-f"])],
        &[("reason", &["grüße"])],
    ),
    (
        "Take",
        &[("open.cursor", &["ordered"]), ("lease_ms", &["3600000"]), ("ordered", TRUE)],
        &[("max", &["1"]), ("results", &["a"])],
    ),
    ("MoveCursor", &[("cursor", &["moved"]), ("to", &["1", "2", "4"])], &[("to_unix_ms", &["1"])]),
    ("ReleaseLeases", &[("cursor", &["shared", "ordered"])], &[]),
    ("DeleteCursor", &[("name", CURSORS)], &[]),
    (
        "Submit",
        &[("wait_ms", &["1"])],
        &[
            ("register", REGISTERS),
            ("body", &["", "00ff"]),
            ("idempotency_key", &["stored", "new", "new", "a b", "grüße", "{long}"]),
            ("holders", COUNTS),
        ],
    ),
    (
        "SubmitStream",
        &[("start.wait_ms", &["1"])],
        &[("start.register", REGISTERS), ("start.idempotency_key", &["stored", "streamed"])],
    ),
    ("Submit", &[("headers", HEADERS)], &[]),
    ("SubmitStream", &[("start.headers", HEADERS)], &[]),
    ("SubmitPrivate", &[("register", &["solo.test/payroll"]), ("wait_ms", &["1"])], &[("holders", COUNTS)]),
    ("SubmitPrivateStream", &[("start.register", &["solo.test/payroll"])], &[]),
    (
        "Erase",
        &[("name", &["payroll"]), ("ids", &["{private-id}"]), ("reason", &["grüße"])],
        &[("check_only", TRUE), ("force", TRUE)],
    ),
    ("ListErasures", &[("name", &["payroll"])], &[("limit", COUNTS)]),
    ("RecoverRegister", &[("name", &["payroll"])], &[("force", TRUE)]),
    (
        "CreateRegister",
        &[("name", &["one", "solo.test/two"]), ("members", &["spiffe://solo.test/solo/other"])],
        &[],
    ),
    (
        "AddToRegister",
        &[("name", &["one"]), ("peers", &["spiffe://solo.test/solo/third"])],
        &[("writer", TRUE)],
    ),
    ("SetRegisterRetention", &[("name", &["one"]), ("age_ms", &["90000", "0"])], &[]),
    (
        "RemoveFromRegister",
        &[("name", &["one"]), ("peers", &["third"]), ("role", &["writer", "member", ""]), ("force", TRUE)],
        &[],
    ),
    ("LeaveRegister", &[("name", &["one"])], &[("dry_run", TRUE), ("force", TRUE)]),
    ("RejoinRegister", &[("name", &["one"])], &[]),
    (
        "Ban",
        &[("who", PEERS)],
        &[("reason", &["grüße"]), ("duration_ms", &["3600000", "18446744073709551615"])],
    ),
    ("Unban", &[("who", PEERS)], &[]),
    ("DiscardOutbox", &[], &[("ids", IDS)]),
    ("Drain", &[], &[("wait_ms", &["1"])]),
    ("Resume", &[], &[]),
    // The effects of all of the above.
    ("Subscribe", &[("open.start", &["1"])], &[]),
    ("ListCursors", &[], &[]),
    ("ListBans", &[], &[]),
];

#[test]
fn calls_of_the_first_release_have_the_same_effect_today() -> anyhow::Result<()> {
    compare("calls_of_the_first_release_have_the_same_effect_today", Release::First)
}

#[test]
fn calls_of_the_second_release_have_the_same_effect_today() -> anyhow::Result<()> {
    compare("calls_of_the_second_release_have_the_same_effect_today", Release::Second)
}

#[test]
fn calls_of_the_third_release_have_the_same_effect_today() -> anyhow::Result<()> {
    compare("calls_of_the_third_release_have_the_same_effect_today", Release::Third)
}

#[test]
fn calls_of_the_fourth_release_have_the_same_effect_today() -> anyhow::Result<()> {
    compare("calls_of_the_fourth_release_have_the_same_effect_today", Release::Fourth)
}

fn compare(test: &str, release: Release) -> anyhow::Result<()> {
    let sources = released_sources!(test, release, &["proto/proto"]);
    let twins = Twins::prepare(released_programs!(test, release))?;
    let descriptors =
        DescriptorPool::from_file_descriptor_set(crate::released::grpc::compile(sources.path())?)?;
    let service = descriptors.get_service_by_name("sorcha.peer.v1.Node").context("the service Node")?;
    for method in service.methods() {
        anyhow::ensure!(
            CALLS.iter().any(|(name, ..)| *name == method.name()),
            "{} is not called",
            method.name()
        );
    }
    let _running = twins.start()?;
    let mut generator = Generator::new();
    let mut comparison = Comparison::new(Area::Grpc, release)?;
    for (name, required, optional) in CALLS {
        let Some(method) = service.methods().find(|method| method.name() == *name) else { continue };
        let mut inputs = generator.inputs(required, optional);
        if *name == "Take" {
            // Waits until the cursor's subscription has read the store; the next calls wait only 50 ms.
            inputs.insert(0, [&inputs[0][..], &[("max", "1"), ("wait_ms", "30000")]].concat());
        }
        for input in inputs {
            // An earlier release lacks some fields. The latest has all, so a mistyped field still fails.
            if Release::ALL.last() != Some(&release)
                && !input.iter().all(|(path, _)| has_field(&method.input(), path))
            {
                continue;
            }
            let body = encode(&twins, &method, &input)?;
            let call =
                |peer: &Solo| Ok(call(peer, &method, body.clone())?.map(|effect| twins.normalize(effect)));
            comparison
                .compare(&format!("{name} {input:?}"), call(&twins.released)?, || call(&twins.today))?;
        }
    }
    comparison.finish(150)
}

fn has_field(message: &MessageDescriptor, path: &str) -> bool {
    let (name, rest) = path.split_once('.').unwrap_or((path, ""));
    message.get_field_by_name(name).is_some_and(|field| {
        rest.is_empty() || field.kind().as_message().is_some_and(|inner| has_field(inner, rest))
    })
}

/// The messages of a call, each with the prefix of gRPC: one byte that says "not compressed", and its length.
fn encode(twins: &Twins, method: &MethodDescriptor, input: &Input) -> anyhow::Result<Bytes> {
    let mut messages = vec![DynamicMessage::new(method.input())];
    for (path, value) in input {
        set(&mut messages[0], path, &twins.expand(value))?;
    }
    if method.input().name() == "SubmitPart" {
        let mut end = DynamicMessage::new(method.input());
        end.get_field_by_name_mut("end").context("the field end")?;
        messages.push(end);
    }
    let frame = |message: &DynamicMessage| {
        let bytes = message.encode_to_vec();
        [&[0][..], &(bytes.len() as u32).to_be_bytes(), &bytes].concat()
    };
    Ok(messages.iter().flat_map(frame).collect())
}

/// Sets a field, or adds to a list or a map. Bytes are given in hexadecimal, and the entry of a map as
/// `KEY:VALUE`.
fn set(message: &mut DynamicMessage, path: &str, text: &str) -> anyhow::Result<()> {
    let (name, rest) = path.split_once('.').unwrap_or((path, ""));
    let descriptor =
        message.descriptor().get_field_by_name(name).with_context(|| format!("no field {name}"))?;
    let field = message.get_field_mut(&descriptor);
    if let Field::Map(entries) = field {
        let (key, value) = text.split_once(':').context("an entry as KEY:VALUE")?;
        entries.insert(MapKey::String(key.to_owned()), Field::String(value.to_owned()));
        return Ok(());
    }
    let value = match descriptor.kind() {
        Kind::Message(_) => return set(field.as_message_mut().context("a message")?, rest, text),
        Kind::String => Field::String(text.to_owned()),
        Kind::Bytes => Field::Bytes(hex::decode(text)?.into()),
        Kind::Bool => Field::Bool(text.parse()?),
        Kind::Uint32 => Field::U32(text.parse()?),
        Kind::Uint64 => Field::U64(text.parse()?),
        Kind::Enum(_) => Field::EnumNumber(text.parse()?),
        other => bail!("{name} is of the kind {other:?}"),
    };
    match field {
        Field::List(items) => items.push(value),
        field => *field = value,
    }
    Ok(())
}

fn call(peer: &Solo, method: &MethodDescriptor, body: Bytes) -> anyhow::Result<Outcome> {
    let request = Request::post(format!("http://{}/sorcha.peer.v1.Node/{}", peer.api(), method.name()))
        .version(Version::HTTP_2)
        .header("content-type", "application/grpc")
        .header("te", "trailers")
        .body(Full::new(body))?;
    let decode = |body: &[u8]| -> Vec<DynamicMessage> {
        split_messages(body).filter_map(|bytes| DynamicMessage::decode(method.output(), bytes).ok()).collect()
    };
    let has_caught_up = |body: &[u8]| {
        method.name() == "Subscribe"
            && decode(body).last().is_some_and(|event| event.has_field_by_name("caught_up"))
    };
    let response = http_client::send(&peer.api(), request, has_caught_up)?;
    if let Some(status) = response.headers.get("grpc-status").filter(|status| *status != "0") {
        return Ok(Err(format!("{status:?} {:?}", response.headers.get("grpc-message"))));
    }
    Ok(Ok(decode(&response.body).into_iter().map(|message| to_json(&Field::Message(message))).collect()))
}

/// The complete messages of a body.
fn split_messages(mut body: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let ([_, length @ ..], rest) = body.split_first_chunk::<5>()?;
        let (message, rest) = rest.split_at_checked(u32::from_be_bytes(*length) as usize)?;
        body = rest;
        Some(message)
    })
}

/// Includes the fields that have their default value.
fn to_json(field: &Field) -> Value {
    match field {
        Field::Message(message) => {
            let descriptor = message.descriptor();
            let present =
                descriptor.fields().filter(|field| !field.supports_presence() || message.has_field(field));
            present.map(|field| (field.name().to_owned(), to_json(&message.get_field(&field)))).collect()
        }
        Field::List(items) => items.iter().map(to_json).collect(),
        Field::Map(entries) => {
            entries.iter().map(|(key, value)| (format!("{key:?}"), to_json(value))).collect()
        }
        Field::Bytes(bytes) => hex::encode(bytes).into(),
        Field::String(text) => text.as_str().into(),
        Field::U64(number) => (*number).into(),
        other => format!("{other:?}").into(),
    }
}
