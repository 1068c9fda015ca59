//! Hand-built certificate requests, sent as gRPC through curl, so that tests can send invalid requests that
//! no real client would.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicU16, Ordering};

use anyhow::Context as _;
use rcgen::{CertificateParams, KeyPair, PKCS_ECDSA_P256_SHA256, SignatureAlgorithm};

use crate::programs;

/// The credential that a request carries.
#[derive(Debug, Clone)]
pub enum Proof {
    /// No credential.
    None,
    /// A pod's token.
    Pod(String),
    /// A join token.
    Join(String),
    /// A directory with `tls.crt` and `tls.key`, presented in the TLS handshake.
    Certificate(PathBuf),
}

/// One request.
#[derive(Debug, Clone)]
pub struct Ask {
    /// The manifest's namespace and name.
    pub place: (String, String),
    /// The requested identity.
    pub uri: String,
    /// PKCS #10, DER.
    pub request: Vec<u8>,
    pub proof: Proof,
}

/// The server's response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Answer {
    /// gRPC status: 0 ok, 3 invalid, 7 denied, 8 exhausted, 14 unavailable, 16 unauthenticated.
    pub code: u8,
    pub message: String,
    /// The encoded response message; empty if there is none.
    pub body: Vec<u8>,
}

impl Answer {
    /// The certificate, PEM.
    pub fn certificate(&self) -> anyhow::Result<String> {
        anyhow::ensure!(self.code == 0, "{}: {}", self.code, self.message);
        // Field 1 is a string, so its tag is 0x0a.
        let [0x0a, rest @ ..] = self.body.as_slice() else {
            anyhow::bail!("no certificate: {:?}", self.body)
        };
        let (length, rest) = number(rest)?;
        Ok(String::from_utf8(rest.get(..length).context("it is whole")?.to_vec())?)
    }
}

/// A signing request for a new key of this kind.
pub fn signing_request(kind: &'static SignatureAlgorithm) -> anyhow::Result<Vec<u8>> {
    let key = KeyPair::generate_for(kind)?;
    Ok(CertificateParams::default().serialize_request(&key)?.der().to_vec())
}

/// A valid signing request, for a new P-256 key.
pub fn good_request() -> anyhow::Result<Vec<u8>> {
    signing_request(&PKCS_ECDSA_P256_SHA256)
}

/// Sends the request to a port of 127.0.0.1. Each call uses a new loopback source address, to avoid the
/// per-address rate limit.
pub fn send(port: u16, ask: &Ask) -> anyhow::Result<Answer> {
    static NEXT: AtomicU16 = AtomicU16::new(0);
    let [high, low] = NEXT.fetch_add(1, Ordering::Relaxed).to_be_bytes();
    let (headers, body) = run_curl(&format!("127.253.{high}.{}", low.max(1)), port, ask, 1)?;
    parse_answer(&headers, &body)
}

/// Sends an invalid request `count` times over one connection from the address `source`, and returns the
/// refusals in order.
pub fn send_burst(source: &str, port: u16, ask: &Ask, count: usize) -> anyhow::Result<Vec<Answer>> {
    let (headers, _) = run_curl(source, port, ask, count)?;
    headers.split("HTTP/2 ").skip(1).map(|headers| parse_answer(headers, &[])).collect()
}

/// Sends the request `count` times. Returns the headers and trailers of all responses, and the body of the
/// first.
fn run_curl(source: &str, port: u16, ask: &Ask, count: usize) -> anyhow::Result<(String, Vec<u8>)> {
    let directory = tempfile::tempdir()?;
    let file = |name: &str| directory.path().join(name);
    std::fs::write(file("body"), frame(&encode(ask)))?;
    let (namespace, network) = &ask.place;
    let host = format!("{network}.{namespace}.enrol.sorcha.internal");
    let mut curl = Command::new("curl");
    curl.args([
        "--silent",
        "--show-error",
        "--insecure",
        "--http2",
        "--max-time",
        "30",
        "--interface",
        source,
    ])
    .args(["--connect-to", &format!("{host}:443:127.0.0.1:{port}")])
    .args(["--header", "content-type: application/grpc", "--header", "te: trailers"])
    .arg("--data-binary")
    .arg(format!("@{}", file("body").display()))
    .arg("--dump-header")
    .arg(file("headers"))
    .arg("--output")
    .arg(file("answer"));
    if let Proof::Certificate(files) = &ask.proof {
        curl.arg("--cert").arg(files.join("tls.crt")).arg("--key").arg(files.join("tls.key"));
    }
    curl.args(std::iter::repeat_n(format!("https://{host}/sorcha.peer.v1.Enrolment/Enrol"), count));
    programs::run(&mut curl)?.ok().context("curl")?;
    Ok((std::fs::read_to_string(file("headers"))?, read_if_there(&file("answer"))?))
}

fn parse_answer(headers: &str, body: &[u8]) -> anyhow::Result<Answer> {
    let header = |name: &str| {
        let mut lines = headers.lines().filter_map(|line| line.split_once(':'));
        lines.find(|(key, _)| key.eq_ignore_ascii_case(name)).map(|(_, value)| value.trim().to_owned())
    };
    let code = header("grpc-status").with_context(|| format!("no status: {headers}"))?.parse()?;
    let message = unescaped(&header("grpc-message").unwrap_or_default());
    Ok(Answer { code, message, body: body.get(5..).unwrap_or_default().to_vec() })
}

fn read_if_there(path: &Path) -> anyhow::Result<Vec<u8>> {
    if path.exists() { Ok(std::fs::read(path)?) } else { Ok(Vec::new()) }
}

/// Encodes the request as defined in proto/sorcha/peer/v1/enrol.proto.
fn encode(ask: &Ask) -> Vec<u8> {
    let mut message = Vec::new();
    let mut field = |number: u8, content: &[u8]| {
        message.push(number << 3 | 2);
        let mut length = content.len();
        while length >= 0x80 {
            message.push(length as u8 | 0x80);
            length >>= 7;
        }
        message.push(length as u8);
        message.extend_from_slice(content);
    };
    field(1, ask.uri.as_bytes());
    field(2, &ask.request);
    match &ask.proof {
        Proof::Pod(token) => field(3, token.as_bytes()),
        Proof::Join(token) => field(4, token.as_bytes()),
        Proof::None | Proof::Certificate(_) => {}
    }
    message
}

/// A gRPC frame: the flag for "not compressed", the length, and the message.
fn frame(message: &[u8]) -> Vec<u8> {
    let length = (message.len() as u32).to_be_bytes();
    [&[0], &length[..], message].concat()
}

fn number(bytes: &[u8]) -> anyhow::Result<(usize, &[u8])> {
    let mut value = 0;
    for (at, byte) in bytes.iter().enumerate().take(5) {
        value |= usize::from(byte & 0x7f) << (7 * at);
        if byte & 0x80 == 0 {
            return Ok((value, &bytes[at + 1..]));
        }
    }
    anyhow::bail!("no number")
}

/// Decodes the percent-encoding of gRPC status messages, such as `%20`.
fn unescaped(text: &str) -> String {
    let mut bytes = Vec::new();
    let mut rest = text.as_bytes();
    while let [first, tail @ ..] = rest {
        let code = (*first == b'%').then(|| tail.get(..2)).flatten();
        if let Some(byte) = code.and_then(|code| hex::decode(code).ok()) {
            bytes.extend(byte);
            rest = &tail[2..];
        } else {
            bytes.push(*first);
            rest = tail;
        }
    }
    String::from_utf8_lossy(&bytes).into_owned()
}
