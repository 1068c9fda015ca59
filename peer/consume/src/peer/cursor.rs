//! The three requests of a worker to its cursor: `take`, `extend` and `resume`. Each call is one attempt.

use std::sync::Arc;
use std::time::Duration;

use http::Method;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;
use serde_json::json;
use tokio::sync::oneshot;

use super::arriving_batch::{extend_leases, format_lease};
use super::channel::PeerRequest;
use super::connection::Connection;
use super::endpoint::Endpoint;
use super::error::RequestError;
use crate::args::ConsumeArgs;
use crate::batches::{BegunEvents, Report};
use crate::event::Event;
use crate::random::random_number;

/// Events of a batch. The peer gives fewer, by the speed of this worker and the number of others.
const BATCH_MAX: u32 = 1_000;
/// What the peer keeps of a reason or a problem.
const TEXT_CHARS_MAX: usize = 200;
/// Characters of the machine's name in the worker's name, which may have 100.
const HOST_CHARS_MAX: usize = 60;

type Parameters = Vec<(&'static str, String)>;

/// What the peer needs to know to divide the work.
#[derive(Debug)]
pub(crate) struct WorkerLoad {
    /// Slots in which no handler runs.
    pub(crate) free: usize,
    /// The names of the batches that the worker holds, without one that the request ends.
    pub(crate) held: Vec<String>,
    /// Why the worker cannot begin any work.
    pub(crate) problem: Option<String>,
}

#[derive(Debug, Deserialize)]
pub(crate) struct TakeAnswer {
    pub(crate) batch: String,
    pub(crate) events: Vec<Event>,
    /// The peer has accepted the results of the ended batch.
    pub(crate) acknowledged: bool,
    /// The peer does not know a batch that the worker holds.
    #[serde(default)]
    pub(crate) resume: bool,
    #[serde(default)]
    pub(crate) warning: String,
}

#[derive(Debug, Deserialize)]
struct ExtendAnswer {
    extended: bool,
}

#[derive(Debug, Deserialize)]
struct ResumeAnswer {
    lost: Vec<String>,
}

/// One worker's client of one cursor.
pub(crate) struct CursorClient {
    pub(crate) connection: Connection,
    path: String,
    /// The registers, and how they are consumed.
    subscription: Parameters,
    lease: Duration,
    worker_name: String,
    slots: u32,
    /// The last request has only extended or ended a batch.
    pub(crate) was_last_request_about_batch: bool,
}

impl CursorClient {
    pub(crate) fn new(endpoint: Arc<Endpoint>, args: &ConsumeArgs) -> Self {
        let mut subscription = vec![
            ("from", args.from.clone()),
            ("lease", format_lease(args.lease)),
            ("ordered", args.is_ordered().to_string()),
            ("erasures", args.on_erasure.is_some().to_string()),
        ];
        subscription.extend(args.registers.iter().map(|name| ("register", name.clone())));
        subscription
            .extend(args.register_patterns.iter().map(|pattern| ("registerPattern", pattern.clone())));
        if let Some(attempts) = args.park_after {
            subscription.extend([("parkAfter", attempts.to_string()), ("backoff", millis(args.backoff))]);
        }
        let host = shorten(&rustix::system::uname().nodename().to_string_lossy(), HOST_CHARS_MAX);
        Self {
            connection: Connection::new(endpoint),
            path: format!("/v1/cursors/{}", utf8_percent_encode(&args.cursor, NON_ALPHANUMERIC)),
            subscription,
            lease: args.lease,
            worker_name: format!("{host}-{}-{:06x}", std::process::id(), random_number() >> 40),
            slots: args.concurrency,
            was_last_request_about_batch: false,
        }
    }

    /// Ends the batch `done`, and waits for the next one for `wait_max`. Without that time, it asks for none.
    pub(crate) async fn take(
        &mut self,
        load: &WorkerLoad,
        done: Option<&Report>,
        wait_max: Option<Duration>,
    ) -> Result<TakeAnswer, RequestError> {
        let wait = wait_max.unwrap_or_default();
        let mut parameters = self.describe_worker(load);
        parameters.extend([("max", wait_max.map_or(0, |_| BATCH_MAX).to_string()), ("wait", millis(wait))]);
        if let Some(report) = done {
            parameters.extend(describe_results("done", report));
        }
        self.was_last_request_about_batch = wait_max.is_none();
        let (listener, beginning) = oneshot::channel();
        let request = PeerRequest { beginning: Some(listener), ..self.build_request("take", &parameters) };
        let extending =
            extend_leases(self.connection.duplicate(), &self.path, self.lease, &load.held, beginning);
        tokio::select! {
            answer = self.connection.call::<TakeAnswer>(request, wait) => answer,
            never = Box::pin(extending) => match never {},
        }
    }

    /// Saves the progress of a batch. Returns whether the peer has extended its lease.
    pub(crate) async fn extend(&mut self, report: &Report) -> Result<bool, RequestError> {
        let mut parameters = describe_results("batch", report);
        parameters.push(("lease", format_lease(self.lease)));
        self.was_last_request_about_batch = true;
        let request = self.build_request("extend", &parameters);
        Ok(self.connection.call::<ExtendAnswer>(request, Duration::ZERO).await?.extended)
    }

    /// Leases the begun events again. Returns the names of the batches that are lost.
    pub(crate) async fn resume(
        &mut self,
        load: &WorkerLoad,
        begun: &[BegunEvents],
    ) -> Result<Vec<String>, RequestError> {
        self.was_last_request_about_batch = false;
        let mut request = self.build_request("resume", &self.describe_worker(load));
        request.body = json!({ "batches": begun }).to_string().into();
        Ok(self.connection.call::<ResumeAnswer>(request, Duration::ZERO).await?.lost)
    }

    fn describe_worker(&self, load: &WorkerLoad) -> Parameters {
        let mut parameters = self.subscription.clone();
        if self.connection.route.takes_over() {
            parameters.push(("takeOver", true.to_string()));
        }
        parameters.extend([
            ("worker", self.worker_name.clone()),
            ("slots", self.slots.to_string()),
            ("free", load.free.to_string()),
            ("held", load.held.len().to_string()),
        ]);
        parameters
            .extend(load.problem.as_deref().map(|problem| ("problem", shorten(problem, TEXT_CHARS_MAX))));
        parameters
    }

    fn build_request(&self, verb: &str, parameters: &[(&str, String)]) -> PeerRequest {
        let query = serde_urlencoded::to_string(parameters).expect("pairs of text");
        PeerRequest::new(Method::POST, format!("{}/{verb}?{query}", self.path))
    }
}

/// `name` is the parameter that names the batch.
fn describe_results(name: &'static str, report: &Report) -> Parameters {
    let mut parameters = vec![(name, report.batch.clone()), ("results", report.results.clone())];
    parameters.extend(report.reason.as_deref().map(|reason| ("reason", shorten(reason, TEXT_CHARS_MAX))));
    parameters
}

fn millis(duration: Duration) -> String {
    duration.as_millis().to_string()
}

fn shorten(text: &str, chars_max: usize) -> String {
    text.chars().take(chars_max).collect()
}
