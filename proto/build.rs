//! Compiles the .proto files in Rust (protox), so that no protoc is needed.

/// Messages that REST and command lines write as JSON, each with the name of its schema in the OpenAPI
/// document.
const JSON_MESSAGES: &[(&str, &str)] = &[
    ("AcceptedLoss", "AcceptedLoss"),
    ("AdminEvent", "AdminEvent"),
    ("AdminEvents", "AdminEvents"),
    ("BackupFinding", "BackupFinding"),
    ("BackupReport", "Backup"),
    ("BanEntry", "Ban"),
    ("Bans", "Bans"),
    ("BootstrapAddress", "Bootstrap"),
    ("CaughtUp", "CaughtUp"),
    ("Cursor", "Cursor"),
    ("CursorProgress", "CursorProgress"),
    ("Cursors", "Cursors"),
    ("DeliveryWait", "DeliveryWait"),
    ("DrainResponse", "Drain"),
    ("ErasureInfo", "Erasure"),
    ("ErasureMember", "ErasureMember"),
    ("Erasures", "Erasures"),
    ("Event", "Event"),
    ("Gap", "Gap"),
    ("Holders", "Holders"),
    ("Lease", "Lease"),
    ("LeaseExtension", "LeaseExtension"),
    ("LeftRegister", "LeftRegister"),
    ("ListPeersResponse", "Peers"),
    ("OpenRegister", "OpenRegister"),
    ("OpenRegisters", "OpenRegisters"),
    ("OriginGap", "OriginGap"),
    ("MemberInfo", "Member"),
    ("MemberProblem", "MemberProblem"),
    ("MembersResponse", "Members"),
    ("Mute", "Mute"),
    ("Outbox", "Outbox"),
    ("OutboxEntry", "OutboxEntry"),
    ("Outside", "Outside"),
    ("ParkedTransaction", "ParkedTransaction"),
    ("ParkedTransactions", "ParkedTransactions"),
    ("PeerInfo", "Peer"),
    ("PendingRemovalInfo", "PendingRemoval"),
    ("PingResponse", "Ping"),
    ("Problem", "Problem"),
    ("Problems", "Problems"),
    ("Quarantine", "Quarantine"),
    ("QuarantineEntry", "QuarantineEntry"),
    ("Reach", "Reach"),
    ("RegisterConditions", "RegisterConditions"),
    ("RegisterHistoryEntry", "RegisterHistoryEntry"),
    ("RegisterInfo", "Register"),
    ("ListRegistersResponse", "Registers"),
    ("RemovedWriterTransaction", "RemovedWriterTransaction"),
    ("RestoreRefusal", "RestoreRefusal"),
    ("Resumption", "Resumption"),
    ("SearchMatch", "SearchMatch"),
    ("SearchResponse", "Search"),
    ("SetAside", "SetAside"),
    ("Status", "Status"),
    ("StoreRoom", "StoreRoom"),
    ("OutgoingBacklog", "OutgoingBacklog"),
    ("SubmitResponse", "Submitted"),
    ("Trace", "Trace"),
    ("Transaction", "Transaction"),
    ("TriedAddress", "TriedAddress"),
    ("WorkerStatus", "WorkerStatus"),
];

/// Description of an id in JSON.
const ID: &str = "64 hexadecimal digits.";

/// Ids in these messages, each with its description.
const JSON_IDS: [(&str, &str); 9] = [
    ("BootstrapAddress.peer_id", "Id of the peer at this address, 64 hexadecimal digits; empty: unknown."),
    ("Holders.id", ID),
    ("OutboxEntry.id", ID),
    ("ParkedTransaction.id", ID),
    ("PeerInfo.peer_id", ID),
    ("QuarantineEntry.id", ID),
    ("Status.peer_id", ID),
    ("SubmitResponse.id", ID),
    ("Transaction.id", ID),
];

/// Other fields whose JSON differs from their type.
const JSON_FIELDS: &[(&str, &str)] = &[
    (
        "Status.backup",
        r#"#[serde(skip_serializing_if = "Option::is_none")] #[schemars(with = "BackupReport")]"#,
    ),
    ("Status.backups", r#"#[serde(skip_serializing_if = "Vec::is_empty")]"#),
    ("BackupReport.awaits_roots", "#[serde(skip)]"),
    ("BackupReport.awaited_leases", "#[serde(skip)]"),
    ("RestoreRefusal.by_present_retention", "#[serde(skip)]"),
    ("Transaction.erased", r#"#[serde(skip_serializing_if = "std::ops::Not::not")]"#),
    ("RegisterInfo.pending_removals", r#"#[serde(skip_serializing_if = "Vec::is_empty")]"#),
    ("RegisterInfo.void_transactions", r#"#[serde(skip_serializing_if = "Vec::is_empty")]"#),
    ("RegisterInfo.stored_after_removal", r#"#[serde(skip_serializing_if = "Vec::is_empty")]"#),
    ("RegisterInfo.lists_truncated", r#"#[serde(skip_serializing_if = "std::ops::Not::not")]"#),
    ("RegisterInfo.history", r#"#[serde(skip_serializing_if = "Vec::is_empty")]"#),
    (
        "Status.registers",
        r#"#[serde(serialize_with = "crate::json::message")] #[schemars(with = "RegisterConditions")]"#,
    ),
    ("Status.state", r#"#[serde(serialize_with = "crate::json::state")] #[schemars(with = "String")]"#),
    ("Status.reach", r#"#[serde(serialize_with = "crate::json::message")] #[schemars(with = "Reach")]"#),
    (
        "Trace.transaction",
        r#"#[serde(serialize_with = "crate::json::message")] #[schemars(with = "Transaction")]"#,
    ),
    (
        "SubmitResponse.private",
        r#"#[serde(skip_serializing_if = "Option::is_none")] #[schemars(with = "bool")]"#,
    ),
    (
        "SubmitResponse.other_register",
        r#"#[serde(skip_serializing_if = "Option::is_none")] #[schemars(with = "String")]"#,
    ),
    (
        "MemberInfo.undelivered",
        r#"#[serde(skip_serializing_if = "Option::is_none")] #[schemars(with = "u64")]"#,
    ),
    ("ErasureInfo.not_held", r#"#[serde(skip_serializing_if = "Vec::is_empty")]"#),
    ("RegisterInfo.withdrawal", r#"#[serde(skip_serializing_if = "String::is_empty")]"#),
    ("Status.application_warnings", r#"#[serde(skip_serializing_if = "Vec::is_empty")]"#),
    ("Cursor.registers", r#"#[serde(skip_serializing_if = "Vec::is_empty")]"#),
    ("Cursor.register_patterns", r#"#[serde(skip_serializing_if = "Vec::is_empty")]"#),
    ("Cursor.all_registers", r#"#[serde(skip_serializing_if = "std::ops::Not::not")]"#),
    ("Cursor.stuck", r#"#[serde(skip_serializing_if = "String::is_empty")]"#),
    ("Cursor.workers", r#"#[serde(skip_serializing_if = "Vec::is_empty")]"#),
    ("Lease.worker", r#"#[serde(skip_serializing_if = "String::is_empty")]"#),
    ("Gap.reason", r#"#[serde(skip_serializing_if = "String::is_empty")]"#),
    ("Transaction.headers", r#"#[serde(skip_serializing_if = "std::collections::BTreeMap::is_empty")]"#),
    ("SubmitResponse.other_body", r#"#[serde(skip_serializing_if = "std::ops::Not::not")]"#),
    ("SubmitResponse.headers_accepted", "#[serde(skip)]"),
    ("Trace.position", "#[serde(skip)]"),
    ("Trace.cursors", r#"#[serde(skip_serializing_if = "Vec::is_empty")]"#),
    (
        "SearchMatch.transaction",
        r#"#[serde(serialize_with = "crate::json::message")] #[schemars(with = "Transaction")]"#,
    ),
    ("Transaction.body", "#[serde(skip)]"),
];

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let files = [
        "backup", "enrol", "envelope", "failover", "link", "node", "operate", "problem", "register",
        "report", "roster",
    ]
    .map(|name| format!("sorcha/peer/v1/{name}.proto"));
    println!("cargo:rerun-if-changed=proto");
    let descriptors = protox::compile(files, ["proto"])?;
    let out = std::path::PathBuf::from(std::env::var("OUT_DIR")?);
    std::fs::write(out.join("descriptors.bin"), prost::Message::encode_to_vec(&descriptors))?;
    let mut builder = tonic_prost_build::configure()
        .bytes(".")
        .btree_map("headers")
        .boxed(".sorcha.peer.v1.Delivery.envelope")
        .codec_path("crate::codec::FrugalCodec")
        .client_mod_attribute("sorcha.peer.v1", "#[cfg(feature = \"grpc\")]")
        .server_mod_attribute("sorcha.peer.v1", "#[cfg(feature = \"grpc\")]");
    for (message, schema) in JSON_MESSAGES {
        let derive = "#[derive(serde::Serialize, schemars::JsonSchema)]";
        let names = format!("#[serde(rename = \"{schema}\", rename_all = \"camelCase\")]");
        builder = builder.message_attribute(message, format!("{derive}\n{names}"));
    }
    for (id, description) in JSON_IDS {
        let digits = "#[serde(serialize_with = \"crate::json::id\")]";
        let schema = format!("#[schemars(with = \"String\", description = \"{description}\")]");
        builder = builder.field_attribute(id, format!("{digits}\n{schema}"));
    }
    for (field, attributes) in JSON_FIELDS {
        builder = builder.field_attribute(field, attributes);
    }
    builder.compile_fds(descriptors)?;
    Ok(())
}
