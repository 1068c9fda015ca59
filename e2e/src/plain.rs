//! A small plain HTTP client for the peers' REST API and for health and metrics ports.

use std::io::{ErrorKind, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use anyhow::Context as _;
use serde_json::Value;

/// Connect timeout. All servers are local and accept immediately.
const CONNECT_MAX: Duration = Duration::from_secs(1);
/// Read and write timeout for simple GET requests. A server on a busy machine can stall for several seconds.
const ASK_MAX: Duration = Duration::from_secs(30);

/// An HTTP response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Answer {
    pub code: u16,
    /// The raw body.
    pub body: String,
}

impl Answer {
    /// The body as JSON; null if it is not JSON.
    pub fn json(&self) -> Value {
        serde_json::from_str(&self.body).unwrap_or_default()
    }
}

/// Sends one request to `host:port`, with an optional idempotency key. `answer_max` is the timeout of each
/// read and write.
pub fn request(
    address: &str,
    method: &str,
    path: &str,
    key: Option<&str>,
    body: &[u8],
    answer_max: Duration,
) -> anyhow::Result<Answer> {
    let key = key.map_or_default(|key| format!("idempotency-key: {key}\r\n"));
    Connection::open(address, answer_max)?.send(method, path, &format!("connection: close\r\n{key}"), body)
}

/// A connection for several requests, one after another. Responses need a Content-Length, unless the server
/// closes it.
#[derive(Debug)]
pub struct Connection {
    address: SocketAddr,
    stream: TcpStream,
    /// The header line with the token; empty without a token.
    authorization: String,
}

impl Connection {
    /// Connects to `host:port`. `answer_max` is the timeout of each read and write.
    pub fn open(address: &str, answer_max: Duration) -> anyhow::Result<Self> {
        let address: SocketAddr = address.parse().with_context(|| format!("{address} is no address"))?;
        let stream = TcpStream::connect_timeout(&address, CONNECT_MAX)?;
        stream.set_read_timeout(Some(answer_max))?;
        stream.set_write_timeout(Some(answer_max))?;
        Ok(Self { address, stream, authorization: String::new() })
    }

    /// Sends this token with every request.
    #[must_use]
    pub fn with_token(self, token: &str) -> Self {
        Self { authorization: format!("authorization: Bearer {}\r\n", token.trim()), ..self }
    }

    /// Sends a request and reads the response. `headers`: further header lines, each with its CRLF.
    pub fn send(&mut self, method: &str, path: &str, headers: &str, body: &[u8]) -> anyhow::Result<Answer> {
        let address = self.address;
        let authorization = &self.authorization;
        let length = body.len();
        let head = format!(
            "{method} {path} HTTP/1.1\r\nhost: {address}\r\n{authorization}{headers}content-length: {length}\r\n\r\n"
        );
        self.stream.write_all(&[head.as_bytes(), body].concat())?;
        let mut answer = Vec::new();
        let mut part = [0; 16 * 1024];
        // Not every server honours `connection: close`.
        while !is_whole(&answer) {
            match self.stream.read(&mut part) {
                Ok(0) => break,
                // The exit of another thread's child process can interrupt a read that has a timeout.
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                read => answer.extend_from_slice(&part[..read?]),
            }
        }
        let answer = String::from_utf8_lossy(&answer).into_owned();
        let (head, body) = answer.split_once("\r\n\r\n").context("the answer was cut off")?;
        let code =
            head.split(' ').nth(1).and_then(|code| code.parse().ok()).context("the answer has no status")?;
        Ok(Answer { code, body: body.to_owned() })
    }
}

/// Whether the response has a Content-Length, or a status without a body, and has been received in full.
fn is_whole(answer: &[u8]) -> bool {
    let Some(end) = answer.windows(4).position(|part| part == b"\r\n\r\n") else { return false };
    let head = String::from_utf8_lossy(&answer[..end]).to_ascii_lowercase();
    let length = head.lines().find_map(|line| line.strip_prefix("content-length:")?.trim().parse().ok());
    head.starts_with("http/1.1 204") || length.is_some_and(|length: usize| answer.len() >= end + 4 + length)
}

/// Sends a GET and returns status and body; `None` if there is no response.
pub fn ask(address: &str, path: &str) -> Option<(u16, String)> {
    let answer = request(address, "GET", path, None, &[], ASK_MAX).ok()?;
    Some((answer.code, answer.body))
}

/// The value of one series at a metrics port; `None` if the port does not respond or has no such series.
pub fn metric(address: &str, series: &str) -> Option<u64> {
    let (_, text) = ask(address, "/metrics").filter(|(code, _)| *code == 200)?;
    let value = text.lines().find_map(|line| line.strip_prefix(series)?.strip_prefix(' '))?;
    value.parse().ok()
}
