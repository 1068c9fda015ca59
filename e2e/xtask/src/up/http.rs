//! A minimal HTTP/1.1 client (RFC 9112), with which `cargo xtask up --check` calls a peer's local REST API.
//!
//! Each request has its own connection, and the response is read until the server closes it.

use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;

/// Timeout for connecting, and for each read and write.
const ANSWER_WITHIN: Duration = Duration::from_secs(5);

/// Size limit of a response; status pages take less than a tenth.
const ANSWER_BYTES_MAX: u64 = 1024 * 1024;

/// The JSON that the server answers, or an error with its status code. `request` is a method and a path:
/// `GET /v1/status`.
pub(super) fn ask(address: &str, request: &str, body: &str) -> Result<Value> {
    let socket: SocketAddr =
        address.parse().with_context(|| format!("'{address}' is no address of a local API"))?;
    let mut stream = TcpStream::connect_timeout(&socket, ANSWER_WITHIN)?;
    stream.set_nodelay(true)?;
    stream.set_read_timeout(Some(ANSWER_WITHIN))?;
    stream.set_write_timeout(Some(ANSWER_WITHIN))?;
    let head = format!(
        "{request} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\
         Content-Type: application/octet-stream\r\nContent-Length: {}\r\n\r\n",
        body.len()
    );
    stream.write_all((head + body).as_bytes())?;
    let mut bytes = Vec::new();
    stream.take(ANSWER_BYTES_MAX).read_to_end(&mut bytes)?;
    parse(&String::from_utf8_lossy(&bytes))
}

fn parse(answer: &str) -> Result<Value> {
    let (head, body) = answer.split_once("\r\n\r\n").context("the answer has no end of its head")?;
    let code = head.split(' ').nth(1).context("the answer has no status code")?;
    ensure!(code.starts_with('2'), "HTTP {code}: {}", body.trim());
    serde_json::from_str(body).context("the answer is no JSON")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_answer_is_its_body_or_an_error_with_its_code() {
        assert_eq!(parse("HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n{}").unwrap(), serde_json::json!({}));
        let error = parse("HTTP/1.1 404 Not Found\r\nContent-Length: 2\r\n\r\n{}").unwrap_err();
        assert!(error.to_string().contains("404"));
        assert!(parse("HTTP/1.1 200 OK\r\n").is_err());
    }

    #[test]
    fn a_request_reaches_a_server_whole() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let server = std::thread::spawn(move || {
            let (mut stream, _) = listener.accept().unwrap();
            let mut buffer = [0; 1024];
            let mut seen = Vec::new();
            while !seen.ends_with(b"body") {
                let length = stream.read(&mut buffer).unwrap();
                seen.extend_from_slice(&buffer[..length]);
            }
            stream.write_all(b"HTTP/1.1 200 OK\r\nConnection: close\r\n\r\n{\"a\":1}").unwrap();
            String::from_utf8(seen).unwrap()
        });
        let answer = ask(&address, "POST /v1/x", "body").unwrap();
        assert_eq!(answer["a"], 1);
        assert!(server.join().unwrap().contains("Content-Length: 4\r\n"));
    }
}
