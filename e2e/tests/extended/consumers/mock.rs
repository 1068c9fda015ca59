//! A server with scripted answers, for what a real peer does only rarely, or only behind a proxy.

use std::io::{self, BufRead as _, BufReader, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};

use serde_json::{Value, json};

/// The part of a peer's status that a library reads before its first request.
pub(crate) const STATUS: &str = concat!(r#"{"version":""#, env!("CARGO_PKG_VERSION"), r#""}"#);

/// A server on loopback. Its thread ends with the test program.
pub(crate) struct Mock {
    pub(crate) address: String,
    requests: Arc<Mutex<Vec<String>>>,
}

impl Mock {
    /// Like [`Self::start_raw`], but answers the requests for the status itself, and does not list them.
    pub(crate) fn start(script: impl Fn(&str) -> String + Send + 'static) -> anyhow::Result<Self> {
        Self::serve(true, script)
    }

    /// Answers each request with what `script` makes of its first line, and closes the connection.
    pub(crate) fn start_raw(script: impl Fn(&str) -> String + Send + 'static) -> anyhow::Result<Self> {
        Self::serve(false, script)
    }

    fn serve(answers_status: bool, script: impl Fn(&str) -> String + Send + 'static) -> anyhow::Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        let mock = Self { address: listener.local_addr()?.to_string(), requests: Arc::default() };
        let requests = Arc::clone(&mock.requests);
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let Some(request) = read_head(&stream) else { continue };
                let response = if answers_status && asks_for_status(&request) {
                    answer("200 OK", STATUS)
                } else {
                    requests.lock().expect("no holder panics").push(request.clone());
                    script(&request)
                };
                drop((&stream).write_all(response.as_bytes()));
                drop(stream.shutdown(Shutdown::Write));
                // Closing with an unread request body would reset the connection.
                std::thread::spawn(move || io::copy(&mut &stream, &mut io::sink()));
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

/// Reads the head of a request, and returns its first line.
fn read_head(stream: &TcpStream) -> Option<String> {
    let lines = BufReader::new(stream).lines().map_while(Result::ok);
    let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
    head.into_iter().next()
}

/// Whether this is the beginning of a request for the peer's status.
pub(crate) fn asks_for_status(request: &str) -> bool {
    request.contains("/v1/status ")
}

/// Lets a proxy answer a request for the status, so that its fault hits the next request. Returns whether the
/// connection begins with such a request.
pub(crate) fn intercept_status(mut client: &TcpStream) -> io::Result<bool> {
    let mut beginning = [0; 64];
    let length = client.peek(&mut beginning)?;
    if !asks_for_status(&String::from_utf8_lossy(&beginning[..length])) {
        return Ok(false);
    }
    read_head(client);
    client.write_all(answer("200 OK", STATUS).as_bytes())?;
    client.shutdown(Shutdown::Write)?;
    Ok(true)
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
