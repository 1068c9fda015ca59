//! Sends requests to one peer at a time, and moves to another peer when that one fails or is alone.
//!
//! It keeps its channel, because each new connection to an address such as a Service may reach another peer.

use std::sync::Arc;
use std::time::Duration;

use futures::future::select_ok;
use http::{HeaderValue, Method};
use serde::de::DeserializeOwned;
use tokio::task::JoinHandle;
use tokio::time::Instant;

use super::channel::{Channel, PeerRequest, SILENCE_MAX};
use super::endpoint::Endpoint;
use super::error::RequestError;
use super::route::Route;

/// How long a peer may be silent if another one could take its place. It doubles after each timeout.
const SILENCE_MIN: Duration = Duration::from_secs(3);
/// A connection gets this part of that time, so that a dead address delays a failover little.
const CONNECT_TIMEOUT_DIVISOR: u32 = 3;
/// The pause between two searches for a peer that is not alone.
const SEARCH_INTERVAL: Duration = Duration::from_secs(2);
/// Probes of a single address in one search.
const SINGLE_ADDRESS_PROBES: usize = 4;

/// The worker's connection to the peer that serves its cursor.
pub(crate) struct Connection {
    endpoint: Arc<Endpoint>,
    pub(crate) route: Route,
    channel: Option<Channel>,
    /// How long the peer may be silent beyond the time for which it was asked to wait.
    silence: Duration,
    /// Of the last request.
    authorization: Option<HeaderValue>,
    /// The running search for a peer that is not alone.
    search: Option<JoinHandle<Option<Channel>>>,
    next_search_at: Instant,
}

impl Connection {
    pub(super) fn new(endpoint: Arc<Endpoint>) -> Self {
        let can_fail_over = endpoint.is_application_port();
        Self {
            route: Route::new(endpoint.addresses.clone(), can_fail_over),
            endpoint,
            channel: None,
            silence: SILENCE_MIN,
            authorization: None,
            search: None,
            next_search_at: Instant::now(),
        }
    }

    /// Another connection to the same peer. It is slow to time out, because it may have to open on a line
    /// that this one fills.
    pub(super) fn duplicate(&self) -> Self {
        Self { route: self.route.duplicate(), silence: SILENCE_MAX, ..Self::new(Arc::clone(&self.endpoint)) }
    }

    /// Makes one attempt. `wait` is the time for which the request asks the peer to wait.
    pub(super) async fn call<T: DeserializeOwned>(
        &mut self,
        request: PeerRequest,
        wait: Duration,
    ) -> Result<T, RequestError> {
        let silence = if self.route.can_fail_over { self.silence } else { SILENCE_MAX };
        let reused = match self.channel.take() {
            Some(channel) => channel.reuse().await,
            None => None,
        };
        let mut channel = match reused {
            Some(channel) => channel,
            None => {
                Channel::open(&self.endpoint, self.route.address(), silence / CONNECT_TIMEOUT_DIVISOR).await?
            }
        };
        self.authorization = self.endpoint.authorization();
        let answer = channel.send(request, self.authorization.clone(), silence + wait).await;
        self.channel = Some(channel);
        let parsed = serde_json::from_slice(&answer?).map_err(|error| {
            RequestError::Unreachable(format!(
                "{} does not answer as a peer does: {error}",
                self.route.address()
            ))
        })?;
        self.silence = SILENCE_MIN;
        self.route.note_success();
        Ok(parsed)
    }

    /// Chooses the peer of the next attempt, and returns the pause before it. Fails with the final error if
    /// no attempt can succeed.
    pub(crate) fn plan_retry(&mut self, error: RequestError) -> Result<Duration, RequestError> {
        if error.status() == Some(401) && self.endpoint.authorization() != self.authorization {
            return Ok(Duration::ZERO);
        }
        if matches!(error, RequestError::TimedOut(_)) {
            self.silence = (2 * self.silence).min(SILENCE_MAX);
        }
        let retry = self.route.plan_retry(error)?;
        if retry.reconnects {
            self.channel = None;
        }
        Ok(retry.pause)
    }

    /// While the peer is alone, searches in the background for one that is linked to other peers. Returns the
    /// address of the lone peer once the connection has left it.
    pub(crate) async fn leave_lone_peer(&mut self) -> Option<String> {
        let is_alone =
            self.route.can_fail_over && self.channel.as_ref().is_some_and(|channel| channel.is_alone);
        if let Some(search) = self.search.take_if(|search| search.is_finished()) {
            self.next_search_at = Instant::now() + SEARCH_INTERVAL;
            let linked = search.await.ok().flatten().filter(|_| is_alone)?;
            let lone_peer = self.route.address().to_owned();
            self.route.move_to(&linked.address);
            self.channel = Some(linked);
            return Some(lone_peer);
        }
        if is_alone && self.search.is_none() && Instant::now() >= self.next_search_at {
            let search = find_linked_peer(Arc::clone(&self.endpoint), self.route.address().to_owned());
            self.search = Some(tokio::spawn(search));
        }
        None
    }
}

/// Returns an open channel, because a new one to the same address might reach the lone peer again.
async fn find_linked_peer(endpoint: Arc<Endpoint>, lone_peer: String) -> Option<Channel> {
    let mut candidates = endpoint.addresses.clone();
    candidates.retain(|address| *address != lone_peer);
    if endpoint.addresses.len() == 1 || candidates.is_empty() {
        candidates = vec![endpoint.addresses[0].clone(); SINGLE_ADDRESS_PROBES];
    }
    let probes = candidates.into_iter().map(|address| Box::pin(probe(&endpoint, address)));
    select_ok(probes).await.ok().map(|(channel, _)| channel)
}

async fn probe(endpoint: &Endpoint, address: String) -> Result<Channel, RequestError> {
    let mut channel = Channel::open(endpoint, &address, SILENCE_MIN).await?;
    let request = PeerRequest::new(Method::GET, "/v1/status".to_owned());
    channel.send(request, endpoint.authorization(), SILENCE_MIN).await?;
    if channel.is_alone {
        Err(RequestError::Unreachable(format!("{address} is alone too")))
    } else {
        Ok(channel)
    }
}
