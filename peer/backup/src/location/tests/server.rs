//! An HTTP server on loopback that expects certain requests in order, and gives prepared responses.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};

use axum::Router;
use axum::extract::State;
use axum::response::{IntoResponse as _, Response};
use http::StatusCode;
use http::request::Parts;
use tokio::net::TcpListener;

use crate::location::Location;
use crate::location::bucket::{Bucket, Credentials};

#[derive(Default)]
struct Script {
    steps: VecDeque<(String, Response)>,
    unexpected: Vec<String>,
    last_request: String,
}

/// Fails the test when it is dropped, unless it has had exactly the expected requests.
pub(super) struct ScriptedServer {
    pub(super) endpoint: String,
    script: Arc<Mutex<Script>>,
}

async fn respond(State(script): State<Arc<Mutex<Script>>>, head: Parts, body: String) -> Response {
    let mut script = script.lock().unwrap();
    let line = format!("{} {}", head.method, head.uri);
    script.last_request = format!("{:?} {body}", head.headers);
    match script.steps.pop_front() {
        Some((expected, response))
            if expected.strip_suffix('*').map_or(line == expected, |start| line.starts_with(start)) =>
        {
            response
        }
        _ => {
            script.unexpected.push(line);
            StatusCode::IM_A_TEAPOT.into_response()
        }
    }
}

impl ScriptedServer {
    pub(super) async fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let endpoint = format!("http://{}", listener.local_addr().unwrap());
        let script = Arc::new(Mutex::new(Script::default()));
        let router: Router = Router::new().fallback(respond).with_state(Arc::clone(&script));
        tokio::spawn(axum::serve(listener, router).into_future());
        Self { endpoint, script }
    }

    /// Expects a request with this method and target. A `*` at the end stands for any rest.
    pub(super) fn expect(&self, request: &str, response: Response) {
        self.script.lock().unwrap().steps.push_back((request.to_owned(), response));
    }

    /// The headers and the body of the last request.
    pub(super) fn last_request(&self) -> String {
        self.script.lock().unwrap().last_request.clone()
    }

    /// Opens the bucket `b` at this server, with these settings.
    pub(super) fn open(&self, settings: &[(&str, &str)]) -> Location {
        let mut settings = settings.to_vec();
        settings.push(("AWS_ENDPOINT_URL", self.endpoint.as_str()));
        let bucket = Bucket::open("b", "", &Credentials::from_pairs(&settings)).unwrap();
        Location::over("s3://b".parse().unwrap(), Arc::new(bucket))
    }
}

impl Drop for ScriptedServer {
    fn drop(&mut self) {
        let script = self.script.lock().unwrap();
        let missing: Vec<_> = script.steps.iter().map(|(request, _)| request).collect();
        let is_played = missing.is_empty() && script.unexpected.is_empty();
        assert!(
            is_played || std::thread::panicking(),
            "missing {missing:?}, unexpected {:?}",
            script.unexpected
        );
    }
}
