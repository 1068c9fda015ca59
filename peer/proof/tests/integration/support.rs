//! Signs transactions as a peer does, writes them as `export --signed` does, and runs `verify` on them.

use std::io::Write;
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use clap::Parser;
use jiff::{SignedDuration, Timestamp};
use serde_json::Value;
use sorcha_cli::{Console, Format};
use sorcha_content::signed_line::write_signed_line;
use sorcha_peer_core::envelope::{Envelope, Header};
use sorcha_peer_core::headers::Headers;
use sorcha_peer_core::register::RegisterId;
use sorcha_peer_core::tree::Body;
use sorcha_peer_core::types::{OpId, PeerId, WallTime};
use sorcha_peer_identity::tls::TlsState;
use sorcha_peer_identity::verify::HeaderSigner;
use sorcha_peer_wire::envelope_to_proto;
use sorcha_pki::{Authority, IssueRequest, SpiffeId, describe, files};
use sorcha_proof::{VerifyArgs, verify};
use sorcha_proto::v1::Transaction;

/// 2025-01-01T00:00:00Z. A certificate from that time has expired, and still verifies what it signed.
pub(crate) const START_MS: u64 = 1_735_689_600_000;
pub(crate) const DAY_MS: u64 = 86_400_000;
pub(crate) const SHOP: &str = "spiffe://acme/acme/shop-2";
/// A private register.
pub(crate) const SALES: &str = "acme/sales";

fn to_timestamp(unix_ms: u64) -> Timestamp {
    Timestamp::from_millisecond(unix_ms as i64).expect("a date")
}

pub(crate) fn create_authority(trust_domain: &str) -> Authority {
    Authority::generate(trust_domain, to_timestamp(START_MS), SignedDuration::from_hours(365 * 24))
        .expect("a CA")
}

/// A transaction that is not signed yet.
#[derive(Clone)]
pub(crate) struct Draft {
    pub(crate) header: Header,
    /// `None`: it is erased.
    pub(crate) body: Option<Bytes>,
    pub(crate) again: Option<WallTime>,
}

/// A peer with one certificate.
pub(crate) struct Origin {
    uri: SpiffeId,
    tls: Arc<TlsState>,
    issued_ms: u64,
}

impl Origin {
    /// Gets a new key, and a certificate for 30 days from this day after [`START_MS`].
    pub(crate) fn certify(authority: &Authority, uri: &str, day: u64) -> Self {
        let uri: SpiffeId = uri.parse().expect("a URI");
        let issued_ms = START_MS + day * DAY_MS;
        let now = to_timestamp(issued_ms);
        let issued = authority.issue(&IssueRequest::new(uri.clone(), now)).expect("issued");
        let directory = tempfile::tempdir().expect("a directory");
        files::write_identity(directory.path(), &issued, authority.certificate_pem()).expect("written");
        let tls = Arc::new(TlsState::load(directory.path(), uri.clone(), now).expect("loaded"));
        Self { uri, tls, issued_ms }
    }

    /// As `cert show` prints it.
    pub(crate) fn key(&self) -> String {
        describe(&self.tls.current().certificate).expect("a certificate").key_sha256
    }

    /// The transaction with this number in its register, which is private if its name has a slash.
    pub(crate) fn draft(&self, register: &str, number: u64, body: impl Into<Bytes>) -> Draft {
        let body = body.into();
        let private = register.contains('/').then_some(RegisterId([register.len() as u8; 16]));
        let header = Header {
            network: self.uri.network().to_owned(),
            origin: PeerId::of_uri(self.uri.as_str()),
            incarnation: START_MS,
            // Other open registers have the numbers in between.
            sequence: if private.is_some() { number } else { 10 * number },
            register: register.to_owned(),
            private,
            register_sequence: if private.is_some() { 0 } else { number },
            published: WallTime::from_unix_ms(self.issued_ms + 1000 * number),
            body_bytes: body.len() as u64,
            body_root: Body::new(body.clone()).root(),
            shared_key: None,
            headers: Headers::default(),
        };
        Draft { header, body: Some(body), again: None }
    }

    /// Signs the drafts together, and returns their lines.
    pub(crate) fn sign(&self, drafts: &[Draft]) -> Vec<String> {
        let mut signer = HeaderSigner::new(Arc::clone(&self.tls));
        for (op, draft) in (0..).map(OpId).zip(drafts) {
            let header = draft.header.clone();
            match draft.again {
                None => signer.add(op, header),
                Some(again) => {
                    let encoded = sorcha_peer_wire::encode_header(&header);
                    signer.add_again(op, &Envelope::new(header, encoded, Bytes::new(), Bytes::new()), again);
                }
            }
        }
        let mut signed = signer.sign_waiting(Instant::now());
        signed.sort_by_key(|(op, _)| op.0);
        let envelopes = signed.into_iter().map(|(_, envelope)| envelope.expect("signed"));
        envelopes.zip(drafts).map(|(envelope, draft)| self.write_line(&envelope, draft)).collect()
    }

    pub(crate) fn sign_one(&self, draft: Draft) -> String {
        self.sign(&[draft]).remove(0)
    }

    fn write_line(&self, envelope: &Arc<Envelope>, Draft { header, body, .. }: &Draft) -> String {
        let transaction = Transaction {
            id: Bytes::copy_from_slice(envelope.id().as_bytes()),
            register: header.register.clone(),
            origin: self.uri.to_string(),
            incarnation: header.incarnation,
            sequence: header.sequence,
            published_unix_ms: header.published.as_unix_ms(),
            body_bytes: header.body_bytes,
            body: body.clone().unwrap_or_default(),
            private: header.private.is_some(),
            erased: body.is_none(),
            headers: header
                .headers
                .pairs()
                .map(|(name, value)| (name.to_owned(), value.to_owned()))
                .collect(),
            ..Transaction::default()
        };
        let mut line = Vec::new();
        write_signed_line(&mut line, &transaction, &envelope_to_proto(envelope)).expect("written");
        String::from_utf8(line).expect("ASCII").trim_end().to_owned()
    }
}

#[derive(Parser)]
struct CommandLine {
    #[command(flatten)]
    args: VerifyArgs,
}

/// Runs `verify` with these roots in PEM. Returns its exit code and its standard error.
pub(crate) fn run(
    lines: &[String],
    roots: &str,
    options: &[String],
    format: Format,
    out: &mut dyn Write,
) -> (u8, String) {
    let directory = tempfile::tempdir().expect("a directory");
    let write = |name: &str, text: &str| {
        let path = directory.path().join(name);
        std::fs::write(&path, text).expect("written");
        path.display().to_string()
    };
    let words = [
        "verify".to_owned(),
        write("export.jsonl", &lines.join("\n")),
        format!("--root={}", write("ca.crt", roots)),
    ];
    let mut err = Vec::new();
    let code = Console::plain("sorcha-peer", out, &mut err)
        .execute(words.iter().chain(options), |line: CommandLine, console| {
            verify(&line.args, format, console)
        });
    (code, String::from_utf8(err).expect("text"))
}

/// What `verify` says of a file.
#[derive(Debug, Default, PartialEq, serde::Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Verdict {
    pub(crate) accepted: bool,
    pub(crate) invalid_lines: Vec<u64>,
    /// Each with its register, and sorted.
    pub(crate) missing_numbers: Vec<(String, u64)>,
    pub(crate) lines_without_body: Vec<u64>,
}

pub(crate) fn judge(lines: &[String], roots: &str, options: &[String]) -> Verdict {
    let mut out = Vec::new();
    let (code, err) = run(lines, roots, options, Format::Json, &mut out);
    assert!(code < 2, "{err}");
    let mut verdict = Verdict { accepted: code == 0, ..Verdict::default() };
    for finding in serde_json::Deserializer::from_slice(&out).into_iter::<Value>() {
        let finding = finding.expect("JSON");
        let range = |first: &str, last: &str| {
            finding[first].as_u64().expect("a number")..=finding[last].as_u64().expect("a number")
        };
        match finding["kind"].as_str().expect("a kind") {
            "invalid" => verdict.invalid_lines.extend(range("firstLine", "lastLine")),
            "withoutBody" => verdict.lines_without_body.extend(range("firstLine", "lastLine")),
            "missing" => {
                let register = finding["register"].as_str().expect("a name");
                verdict
                    .missing_numbers
                    .extend(range("first", "last").map(|number| (register.to_owned(), number)));
            }
            _ => assert_eq!(finding["accepted"], verdict.accepted),
        }
    }
    verdict.missing_numbers.sort();
    verdict
}

/// A line after `change` has edited its JSON object.
pub(crate) fn edit(line: &str, change: impl FnOnce(&mut serde_json::Map<String, Value>)) -> String {
    let mut fields = serde_json::from_str(line).expect("an object");
    change(&mut fields);
    Value::Object(fields).to_string()
}
