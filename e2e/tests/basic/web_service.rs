//! A web service that a test answers by hand, one post at a time.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};

use anyhow::ensure;
use sorcha_e2e::client::SOON;
use sorcha_e2e::wait;

/// Returns the service and its URL.
pub(crate) fn listen() -> anyhow::Result<(TcpListener, String)> {
    let service = TcpListener::bind("127.0.0.1:0")?;
    service.set_nonblocking(true)?;
    let url = format!("http://{}/orders", service.local_addr()?);
    Ok((service, url))
}

/// A post that waits for its answer.
pub(crate) struct Post {
    stream: TcpStream,
    /// The request line and the headers.
    pub(crate) head: String,
    pub(crate) body: Vec<u8>,
}

impl Post {
    pub(crate) fn receive(service: &TcpListener) -> anyhow::Result<Self> {
        let (stream, _) = wait::until("a post arrives", SOON, || service.accept().ok())?;
        stream.set_nonblocking(false)?;
        stream.set_read_timeout(Some(SOON))?;
        let mut reader = BufReader::new(stream.try_clone()?);
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            ensure!(reader.read_line(&mut head)? > 0, "the request ends early: {head}");
        }
        let mut post = Self { stream, head, body: Vec::new() };
        post.body = vec![0; post.header("content-length").parse().unwrap_or(0)];
        reader.read_exact(&mut post.body)?;
        Ok(post)
    }

    /// Empty if the post lacks the header.
    pub(crate) fn header(&self, name: &str) -> &str {
        let mut headers = self.head.lines().filter_map(|line| line.split_once(": "));
        headers.find(|(given, _)| given.eq_ignore_ascii_case(name)).unwrap_or_default().1
    }

    /// `status` may be followed by headers.
    pub(crate) fn answer(mut self, status: &str) -> anyhow::Result<()> {
        let response = format!("HTTP/1.1 {status}\r\nConnection: close\r\nContent-Length: 0\r\n\r\n");
        Ok(self.stream.write_all(response.as_bytes())?)
    }
}
