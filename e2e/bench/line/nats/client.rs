//! As much of the NATS client protocol as publishing to JetStream and a push consumer need.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpStream;

use anyhow::{Result, bail, ensure};
use sorcha_e2e::lab::Host;
use sorcha_e2e::office::SOON;
use sorcha_e2e::wait;

/// Where each server listens for clients.
pub(super) const ADDRESS: &str = "127.0.0.1:4222";

/// A connection with one subscription, which also gets the replies.
pub(super) struct Client {
    stream: BufReader<TcpStream>,
    subject: &'static str,
}

impl Client {
    pub(super) fn connect(host: &Host, subject: &'static str) -> Result<Self> {
        let mut stream =
            host.enter(|| wait::until("NATS listens", SOON, || TcpStream::connect(ADDRESS).ok()))??;
        stream.set_nodelay(true)?;
        let settings = r#"{"verbose":false,"headers":true,"no_responders":true}"#;
        write!(stream, "CONNECT {settings}\r\nSUB {subject} 1\r\n")?;
        Ok(Self { stream: BufReader::new(stream), subject })
    }

    /// Sends a request to JetStream, and checks the reply. The server deduplicates by `key`.
    pub(super) fn request(&mut self, subject: &str, key: &str, body: &[u8]) -> Result<()> {
        let headers = format!("NATS/1.0\r\nNats-Msg-Id: {key}\r\n\r\n");
        let total = headers.len() + body.len();
        let head = format!("HPUB {subject} {} {} {total}\r\n{headers}", self.subject, headers.len());
        self.stream.get_ref().set_read_timeout(Some(SOON))?;
        self.stream.get_mut().write_all(&[head.as_bytes(), body, b"\r\n"].concat())?;
        let reply = self.read_message()?;
        ensure!(!reply.is_empty() && !reply.contains(r#""error""#), "NATS refuses {subject}: '{reply}'");
        Ok(())
    }

    /// The body of the next message.
    pub(super) fn read_message(&mut self) -> Result<String> {
        loop {
            let mut line = String::new();
            ensure!(self.stream.read_line(&mut line)? > 0, "NATS has closed the connection");
            match line.split_ascii_whitespace().collect::<Vec<_>>()[..] {
                ["PING"] => self.stream.get_mut().write_all(b"PONG\r\n")?,
                ["MSG", .., total] => return self.read_body(0, total.parse()?),
                ["HMSG", .., headers, total] => return self.read_body(headers.parse()?, total.parse()?),
                ["-ERR", ..] => bail!("NATS reports {line}"),
                _ => {}
            }
        }
    }

    fn read_body(&mut self, header_bytes: usize, total_bytes: usize) -> Result<String> {
        let mut message = vec![0; total_bytes];
        self.stream.read_exact(&mut message)?;
        Ok(String::from_utf8(message.split_off(header_bytes.min(total_bytes)))?)
    }
}
