//! A server with scripted answers, for what a real peer does only rarely, or only behind a proxy.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{Shutdown, TcpListener};
use std::sync::{Arc, Mutex};

use serde_json::{Value, json};

/// A server on loopback. Its thread ends with the test program.
pub(crate) struct Mock {
    pub(crate) address: String,
    requests: Arc<Mutex<Vec<String>>>,
}

impl Mock {
    /// Answers each request with what `answer` makes of its first line, and closes the connection.
    pub(crate) fn start(answer: impl Fn(&str) -> String + Send + 'static) -> anyhow::Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        let mock = Self { address: listener.local_addr()?.to_string(), requests: Arc::default() };
        let requests = Arc::clone(&mock.requests);
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let lines = BufReader::new(&stream).lines().map_while(Result::ok);
                let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
                let Some(request) = head.first() else { continue };
                requests.lock().expect("no holder panics").push(request.clone());
                drop((&stream).write_all(answer(request).as_bytes()));
                drop(stream.shutdown(Shutdown::Write));
                // Closing with an unread request body would reset the connection.
                std::thread::spawn(move || std::io::copy(&mut &stream, &mut std::io::sink()));
            }
        });
        Ok(mock)
    }

    /// Delivers one batch of `events`. When that is acknowledged, it delivers the empty transaction at which
    /// workers end.
    pub(crate) fn with_batch(events: Vec<Value>, body_answer: String) -> anyhow::Result<Self> {
        let batch = |name: &str, events: &[Value]| answer("200 OK", &batch(name, events));
        Self::start(move |request| {
            if request.starts_with("GET ") {
                body_answer.clone()
            } else if request.contains("&max=0") {
                batch("", &[])
            } else if request.contains("&done=") {
                batch("7-2", &[transaction(0, Some(""))])
            } else {
                batch("7-1", &events)
            }
        })
    }

    /// The first lines of the requests so far.
    pub(crate) fn requests(&self) -> Vec<String> {
        self.requests.lock().expect("no holder panics").clone()
    }

    /// How many events of the first batch were acknowledged.
    pub(crate) fn acknowledged(&self) -> u32 {
        let count = |request: &String| {
            request.split_once("&done=7-1&processed=")?.1.split([' ', '&']).next()?.parse::<u32>().ok()
        };
        self.requests().iter().filter_map(count).max().unwrap_or(0)
    }
}

/// The body of an answer to `take`.
pub(crate) fn batch(name: &str, events: &[Value]) -> String {
    json!({"batch": name, "acknowledged": true, "events": events, "duplicateWindowMs": 60_000}).to_string()
}

/// An HTTP answer that ends with its connection. `status` may be followed by header lines.
pub(crate) fn answer(status: &str, body: &str) -> String {
    format!("HTTP/1.1 {status}\r\nConnection: close\r\n\r\n{body}")
}

/// The event of a transaction. Its body is in base64, and left out if it is large.
pub(crate) fn transaction(size: usize, body: Option<&str>) -> Value {
    let mut event = json!({
        "event": "transaction", "id": "9f".repeat(32), "register": "orders", "origin": "o", "publishedUnixMs": 0,
        "position": 82, "bodyBytes": size, "late": false,
    });
    if let Some(body) = body {
        event["body"] = body.into();
    }
    event
}
