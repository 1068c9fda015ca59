//! What a web service gets from `sorcha-peer consume --post`.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::time::{Duration, Instant};

use anyhow::ensure;
use sorcha_e2e::client::{SOON, await_answer, submit};
use sorcha_e2e::peer::Solo;
use sorcha_e2e::worker::Worker;
use sorcha_e2e::{programs, wait};

/// A post that waits for its answer.
struct Post {
    stream: TcpStream,
    /// The request line and the headers, in lower case.
    head: String,
}

impl Post {
    fn receive(service: &TcpListener) -> anyhow::Result<Self> {
        let (stream, _) = wait::until("a post arrives", SOON, || service.accept().ok())?;
        stream.set_nonblocking(false)?;
        stream.set_read_timeout(Some(SOON))?;
        let mut reader = BufReader::new(stream.try_clone()?);
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            ensure!(reader.read_line(&mut head)? > 0, "the request ends early: {head}");
        }
        let post = Self { stream, head: head.to_lowercase() };
        reader.read_exact(&mut vec![0; post.header("content-length").parse()?])?;
        Ok(post)
    }

    fn header(&self, name: &str) -> &str {
        self.head.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": ")).unwrap_or_default()
    }

    /// `status` may be followed by headers.
    fn answer(mut self, status: &str) -> anyhow::Result<()> {
        let response = format!("HTTP/1.1 {status}\r\nConnection: close\r\nContent-Length: 0\r\n\r\n");
        Ok(self.stream.write_all(response.as_bytes())?)
    }
}

fn start_worker(peer: &Solo, options: &[&str]) -> anyhow::Result<(TcpListener, Worker)> {
    let service = TcpListener::bind("127.0.0.1:0")?;
    service.set_nonblocking(true)?;
    let url = format!("http://{}/orders", service.local_addr()?);
    let mut command = programs::command("sorcha-peer");
    command.args(["--api", &peer.api(), "consume", "billing", "--backoff", "20ms", "--post", &url]);
    Ok((service, Worker::start(command.args(options))?))
}

#[test]
fn every_post_has_the_stated_type_or_that_of_its_body() -> anyhow::Result<()> {
    let peer = Solo::launch("office")?;
    let cases: [(&str, &[u8], &str); 5] = [
        ("orders", b" {\"order\": 1}\n", "application/json"),
        ("orders", b"{order}", "text/plain; charset=utf-8"),
        ("orders", b"\xff", "application/octet-stream"),
        ("orders&header=content-type:text/csv", b"[1]", "text/csv"),
        ("orders&header=content-type:application/x-www-form-urlencoded", b"[1]", "application/json"),
    ];
    let (service, _worker) = start_worker(&peer, &[])?;
    for (query, body, expected) in cases {
        submit(&peer, query, body)?;
        let post = Post::receive(&service)?;
        assert_eq!(post.header("content-type"), expected);
        post.answer("200 OK")?;
    }
    Ok(())
}

#[test]
fn a_busy_service_gets_no_post_before_the_time_it_names_and_no_attempt_is_counted() -> anyhow::Result<()> {
    let peer = Solo::launch("office")?;
    submit(&peer, "orders", b"first")?;
    let (service, worker) = start_worker(&peer, &["--park-after", "1", "--concurrency", "4"])?;
    let first = Post::receive(&service)?;
    let refused_at = Instant::now();
    first.answer("429 Too Many Requests\r\nRetry-After: 3")?;
    wait::until("the worker waits", SOON, || worker.errors().contains("429").then_some(()))?;
    // The free slots wait too.
    submit(&peer, "orders", b"second")?;
    for status in ["503 Service Unavailable", "200 OK", "200 OK"] {
        let post = Post::receive(&service)?;
        ensure!(refused_at.elapsed() >= Duration::from_secs(3), "a post after {:?}", refused_at.elapsed());
        assert_eq!(post.header("ce-sorchaattempt"), "1");
        post.answer(status)?;
    }
    await_answer(&peer, "/v1/cursors/billing", |cursor| cursor["behind"] == 0 && cursor["parked"] == 0)
        .map(drop)
}
