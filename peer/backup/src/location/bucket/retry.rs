//! Retries requests: for minutes if a server is overloaded, but only briefly if its address is probably
//! mistyped.
//!
//! Every request can be repeated safely, because an object's name determines its content.

use std::collections::HashSet;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use backon::{BackoffBuilder as _, ExponentialBuilder};
use bytes::Bytes;
use http::Response;
use object_store::client::{HttpError, HttpErrorKind};
use tokio::time::{Instant, sleep};

use super::error::ErrorResponse;

/// For a server that throttles, fails or stalls. It is the default of `object_store`, and a signature stays
/// valid for longer.
const OVERLOAD_TIMEOUT: Duration = Duration::from_secs(180);
/// For a server that is down. Guess: enough for a restart, and the peer's status still shows an outage within
/// a minute.
const OUTAGE_TIMEOUT: Duration = Duration::from_secs(30);
/// For an address at which no server has answered yet. Guess.
const FIRST_CONTACT_TIMEOUT: Duration = Duration::from_secs(2);
/// Jitter adds up to the same time again to each pause.
const BACKOFF: ExponentialBuilder = ExponentialBuilder::new()
    .with_min_delay(Duration::from_millis(100))
    .with_max_delay(Duration::from_secs(5))
    .without_max_times()
    .with_jitter();

type Attempt = Result<Response<Bytes>, HttpError>;

/// Retries requests, and remembers which servers have answered.
#[derive(Debug, Default)]
pub(super) struct Retrier {
    known_servers: Mutex<HashSet<String>>,
}

impl Retrier {
    /// Calls `send` until its result is final or the time is up, and returns the last result.
    pub(super) async fn run<F: Future<Output = Attempt>>(
        &self,
        server: &str,
        send: impl Fn() -> F,
    ) -> Attempt {
        let started = Instant::now();
        let mut pauses = BACKOFF.build();
        loop {
            let attempt = send().await;
            let pause = pauses.next().unwrap_or_default();
            if started.elapsed() + pause >= self.choose_timeout(server, &attempt) {
                return attempt;
            }
            sleep(pause).await;
        }
    }

    /// How long a request with this result is retried, counted from its first attempt.
    fn choose_timeout(&self, server: &str, attempt: &Attempt) -> Duration {
        let mut known_servers = self.known_servers.lock().unwrap_or_else(PoisonError::into_inner);
        let is_known = known_servers.contains(server);
        match attempt {
            Ok(response) => match ErrorResponse::find(response).filter(ErrorResponse::is_transient) {
                // Without an S3 error code, the response may be from a proxy that does not know the host.
                Some(error) if error.code.is_empty() && !is_known => FIRST_CONTACT_TIMEOUT,
                Some(_) => OVERLOAD_TIMEOUT,
                None => {
                    known_servers.insert(server.to_owned());
                    Duration::ZERO
                }
            },
            Err(error) => match (error.kind(), is_known) {
                (HttpErrorKind::Decode, _) => Duration::ZERO,
                (HttpErrorKind::Connect, true) | (HttpErrorKind::Timeout, false) => OUTAGE_TIMEOUT,
                (_, true) => OVERLOAD_TIMEOUT,
                (_, false) => FIRST_CONTACT_TIMEOUT,
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// For how many seconds a request is retried that always gets this status and body, or this error.
    async fn measure(
        retrier: &Retrier,
        server: &str,
        result: Result<(u16, &'static str), HttpErrorKind>,
    ) -> u64 {
        let send = || {
            std::future::ready(match result {
                Ok((status, body)) => Ok(Response::builder().status(status).body(Bytes::from(body)).unwrap()),
                Err(kind) => Err(HttpError::new_boxed(kind, "failed".into())),
            })
        };
        let started = Instant::now();
        let _last = retrier.run(server, send).await;
        started.elapsed().as_secs()
    }

    #[tokio::test(start_paused = true)]
    async fn an_overloaded_server_gets_minutes_and_a_mistyped_one_seconds() {
        let retrier = Retrier::default();
        for (server, result, seconds) in [
            ("real", Ok((503, "<Error><Code>SlowDown</Code></Error>")), 169..=180),
            ("real", Err(HttpErrorKind::Timeout), 19..=30),
            ("real", Ok((403, "<Error><Code>AccessDenied</Code></Error>")), 0..=0),
            ("real", Err(HttpErrorKind::Timeout), 169..=180),
            ("real", Ok((502, "Bad Gateway")), 169..=180),
            ("real", Err(HttpErrorKind::Connect), 19..=30),
            ("mistyped", Err(HttpErrorKind::Connect), 0..=2),
            ("mistyped", Ok((502, "Bad Gateway")), 0..=2),
        ] {
            let measured = measure(&retrier, server, result).await;
            assert!(seconds.contains(&measured), "{server}, {result:?}: {measured} s");
        }
    }
}
