//! Leader election: the replica that holds the Lease is the leader.
//!
//! Clocks of replicas are never compared. A candidate takes over a Lease whose record has not changed for the
//! Lease's duration (15 s by default) by the candidate's own monotonic clock. The leader counts from the
//! moment *before* it sent its last successful renewal, and stops every write two thirds of the duration
//! later: the writing futures are dropped, which closes their connections, and the API server cancels
//! requests of closed connections. So at least a third of the duration, 5 s, lies between the last write of
//! one leader and the first of the next. That covers clock drift and requests in flight. A replica that finds
//! its own name in the record takes the Lease at once, because names are unique.
//!
//! Other replicas keep no caches. They need a few MB and one request every two seconds. A new leader first
//! lists all objects, which takes a second for 500 networks.

use std::time::Duration;

use jiff::Timestamp;
use k8s_openapi::api::coordination::v1::{Lease, LeaseSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{MicroTime, ObjectMeta};
use kube::api::PostParams;
use kube::{Api, Client};
use sorcha_operator_kube::{ApiError, DEADLINE, ask, none_if_status};
use tokio::time::Instant;
use tracing::{info, warn};

use crate::backoff::jittered;

/// How often a candidate reads the Lease.
const POLL_INTERVAL: Duration = Duration::from_secs(2);

#[derive(Debug, Clone)]
pub(crate) struct LeaseSettings {
    pub namespace: String,
    pub name: String,
    pub identity: String,
    /// How long a record must be unchanged before another replica may take the Lease. With client-go's
    /// default of 15 s, the derived times below match client-go's too.
    pub duration: Duration,
}

impl LeaseSettings {
    /// The leader stops writing this long after its last renewal.
    fn stop_after(&self) -> Duration {
        self.duration * 2 / 3
    }

    fn renew_interval(&self) -> Duration {
        self.stop_after() / 5
    }

    /// Delay before a failed renewal is retried: half a second with the default duration. Retries run one at
    /// a time for at most ten seconds, and the leader keeps the Lease even if every second renewal fails.
    fn retry_interval(&self) -> Duration {
        self.renew_interval() / 4
    }
}

/// A version of the record, and when this replica first read it.
#[derive(Debug)]
struct ObservedRecord {
    version: Option<String>,
    since: Instant,
}

#[derive(Debug)]
pub(crate) struct HeldLease {
    lease: Lease,
    /// Just before the last successful renewal was sent.
    renewed: Instant,
}

/// Acquires and renews the Lease.
pub(crate) struct LeaderElector {
    leases: Api<Lease>,
    settings: LeaseSettings,
}

impl LeaderElector {
    pub(crate) fn new(client: Client, settings: LeaseSettings) -> Self {
        Self { leases: Api::namespaced(client, &settings.namespace), settings }
    }

    /// Waits until this replica holds the Lease. `report` is called after every attempt, with the error if
    /// there is one.
    pub(crate) async fn acquire(&self, report: impl Fn(Option<String>)) -> HeldLease {
        let mut seen: Option<ObservedRecord> = None;
        let mut last_message = None;
        loop {
            let asked = Instant::now();
            match self.try_acquire(&mut seen).await {
                Ok(Some(lease)) => {
                    info!(identity = self.settings.identity, "this replica is the leader");
                    return HeldLease { lease, renewed: asked };
                }
                Ok(None) => report(None),
                Err(error) => {
                    let message = self.error_message(&error);
                    if last_message.as_ref() != Some(&message) {
                        warn!("{message}");
                    }
                    report(Some(message.clone()));
                    last_message = Some(message);
                }
            }
            tokio::time::sleep(jittered(POLL_INTERVAL)).await;
        }
    }

    /// None if another replica holds the Lease, or was faster.
    async fn try_acquire(&self, seen: &mut Option<ObservedRecord>) -> Result<Option<Lease>, ApiError> {
        let Some(lease) = self.get().await? else {
            let lease = Lease {
                metadata: ObjectMeta { name: Some(self.settings.name.clone()), ..ObjectMeta::default() },
                spec: Some(self.record(None)),
            };
            let params = PostParams::default();
            return none_if_status(409, self.within("create", self.leases.create(&params, &lease)).await);
        };
        let now = Instant::now();
        let version = lease.metadata.resource_version.clone();
        let since = seen.take().filter(|seen| seen.version == version).map_or(now, |seen| seen.since);
        *seen = Some(ObservedRecord { version, since });
        let unchanged = now.saturating_duration_since(since);
        if !may_take(lease.spec.as_ref(), unchanged, &self.settings) {
            return Ok(None);
        }
        let taken = Lease { spec: Some(self.record(lease.spec.as_ref())), metadata: lease.metadata };
        none_if_status(409, self.replace(&taken).await)
    }

    /// Renews until the Lease is lost. Returns before another replica may write.
    pub(crate) async fn renew_until_lost(&self, held: &mut HeldLease) {
        let mut wait = self.settings.renew_interval();
        loop {
            let stop_at = held.renewed + self.settings.stop_after();
            let renewal = async {
                tokio::time::sleep(jittered(wait)).await;
                let asked = Instant::now();
                (asked, self.update_if_held(&held.lease, |_| ()).await)
            };
            let Ok((asked, outcome)) = tokio::time::timeout_at(stop_at, renewal).await else {
                let seconds = self.settings.stop_after().as_secs_f32();
                warn!("the Lease was not renewed for {seconds:.1} s: this replica is no longer the leader");
                return;
            };
            match outcome {
                Ok(Some(lease)) => {
                    held.lease = lease;
                    held.renewed = asked;
                    wait = self.settings.renew_interval();
                }
                Ok(None) => {
                    warn!("another replica holds the Lease: this one is no longer the leader");
                    return;
                }
                Err(error) => {
                    warn!("{}", self.error_message(&error));
                    wait = self.settings.retry_interval();
                }
            }
        }
    }

    /// Writes the Lease with the current time and a change, and returns it; none if another replica holds it
    /// or it was deleted. It tries once more after a concurrent write, which may be an earlier renewal whose
    /// answer was lost.
    async fn update_if_held(
        &self,
        lease: &Lease,
        change: fn(&mut LeaseSpec),
    ) -> Result<Option<Lease>, ApiError> {
        let updated = |lease: &Lease| {
            let mut lease = lease.clone();
            let spec = lease.spec.get_or_insert_default();
            spec.renew_time = Some(MicroTime(Timestamp::now()));
            change(spec);
            lease
        };
        match self.replace(&updated(lease)).await {
            Err(ApiError::Answered { code: 404 | 409, .. }) => {
                // It was changed, taken or deleted meanwhile.
                let Some(live) = self.get().await? else { return Ok(None) };
                let holder = live.spec.as_ref().and_then(|spec| spec.holder_identity.as_deref());
                if holder != Some(&self.settings.identity) {
                    return Ok(None);
                }
                self.replace(&updated(&live)).await.map(Some)
            }
            outcome => outcome.map(Some),
        }
    }

    /// Releases the Lease, so that another replica can take it at once.
    pub(crate) async fn release(&self, held: HeldLease) {
        let release = |spec: &mut LeaseSpec| {
            spec.holder_identity = Some(String::new());
            spec.lease_duration_seconds = Some(1);
        };
        match self.update_if_held(&held.lease, release).await {
            Ok(Some(_)) => info!("the Lease is released"),
            Ok(None) => {}
            Err(error) => warn!("{}", self.error_message(&error)),
        }
    }

    fn record(&self, before: Option<&LeaseSpec>) -> LeaseSpec {
        let now = Some(MicroTime(Timestamp::now()));
        let transitions = before.map_or(0, |spec| spec.lease_transitions.unwrap_or(0).saturating_add(1));
        LeaseSpec {
            acquire_time: now.clone(),
            renew_time: now,
            holder_identity: Some(self.settings.identity.clone()),
            lease_duration_seconds: Some(self.settings.duration.as_secs() as i32),
            lease_transitions: Some(transitions),
            ..LeaseSpec::default()
        }
    }

    async fn get(&self) -> Result<Option<Lease>, ApiError> {
        self.within("get", self.leases.get_opt(&self.settings.name)).await
    }

    async fn replace(&self, lease: &Lease) -> Result<Lease, ApiError> {
        let params = PostParams::default();
        self.within("renew", self.leases.replace(&self.settings.name, &params, lease)).await
    }

    async fn within<T>(
        &self,
        verb: &str,
        request: impl Future<Output = Result<T, kube::Error>>,
    ) -> Result<T, ApiError> {
        let within = DEADLINE.min(self.settings.stop_after() / 2);
        ask(format!("{verb} Lease {}", self.settings.name), within, request).await
    }

    fn error_message(&self, error: &ApiError) -> String {
        let LeaseSettings { namespace, name, .. } = &self.settings;
        match error.code() {
            Some(403) => format!(
                "the Lease {name} in namespace {namespace} cannot be used: {error}. Grant get, create and update on \
                 leases of coordination.k8s.io there, as the chart does, or choose another namespace with --lease-namespace."
            ),
            Some(404) => format!(
                "the Lease {name} cannot be created: {error}. Create namespace {namespace}, or choose another with \
                 --lease-namespace."
            ),
            _ => error.to_string(),
        }
    }
}

/// Whether this replica may replace a record that has been unchanged for this long.
fn may_take(record: Option<&LeaseSpec>, unchanged: Duration, settings: &LeaseSettings) -> bool {
    let Some(record) = record else { return true };
    let holder = record.holder_identity.as_deref().unwrap_or_default();
    if holder.is_empty() || holder == settings.identity {
        return true;
    }
    // The leader may be configured with a different duration. Use the longer one.
    let stated = record.lease_duration_seconds.and_then(|it| u64::try_from(it).ok()).unwrap_or(0);
    unchanged >= settings.duration.max(Duration::from_secs(stated))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicU32, Ordering};

    use super::*;

    fn record(holder: &str, seconds: i32) -> LeaseSpec {
        LeaseSpec {
            holder_identity: Some(holder.to_owned()),
            lease_duration_seconds: Some(seconds),
            // Long ago by the holder's clock, which must not matter.
            renew_time: Some(MicroTime(Timestamp::UNIX_EPOCH)),
            ..LeaseSpec::default()
        }
    }

    fn settings(seconds: u64) -> LeaseSettings {
        let duration = Duration::from_secs(seconds);
        LeaseSettings {
            namespace: "there".to_owned(),
            name: "it".to_owned(),
            identity: "us".to_owned(),
            duration,
        }
    }

    #[test]
    fn a_lease_is_taken_only_after_it_was_seen_unchanged_for_its_whole_duration() {
        let free =
            |record: &LeaseSpec, seconds| may_take(Some(record), Duration::from_secs(seconds), &settings(15));
        assert!(!free(&record("a", 15), 0));
        assert!(!free(&record("a", 15), 14));
        assert!(free(&record("a", 15), 15));
        assert!(!free(&record("a", 60), 59), "a holder that promised to be slower");
        assert!(!free(&record("a", 1), 14), "no takeover before our own lease duration ends");
        assert!(free(&record("", 1), 0), "released");
        assert!(free(&record("us", 15), 0), "the lease is our own");
        assert!(may_take(None, Duration::ZERO, &settings(15)));
    }

    /// A mock API server with a Lease of this holder. It refuses three of four renewals with this status
    /// code.
    fn refusing(holder: &'static str, code: u16) -> (LeaderElector, HeldLease) {
        let lease = Lease { spec: Some(record(holder, 15)), ..Lease::default() };
        let answer = serde_json::to_vec(&lease).expect("it can be written");
        let renewals = Arc::new(AtomicU32::new(0));
        let service = tower::service_fn(move |request: http::Request<kube::client::Body>| {
            let is_refused =
                request.method() == http::Method::PUT && renewals.fetch_add(1, Ordering::Relaxed) % 4 != 3;
            let failure = format!(r#"{{"kind":"Status","status":"Failure","code":{code},"message":"no"}}"#);
            let (code, body) = if is_refused { (code, failure.into_bytes()) } else { (200, answer.clone()) };
            let response = http::Response::builder().status(code).body(kube::client::Body::from(body));
            std::future::ready(response)
        });
        let elector = LeaderElector::new(Client::new(service, "there"), settings(15));
        (elector, HeldLease { lease, renewed: Instant::now() })
    }

    #[tokio::test(start_paused = true)]
    async fn a_lease_is_kept_while_some_renewals_succeed() {
        for code in [409, 500] {
            let (elector, mut held) = refusing("us", code);
            let kept =
                tokio::time::timeout(Duration::from_secs(600), elector.renew_until_lost(&mut held)).await;
            assert!(kept.is_err(), "given up though three of four renewals alone failed with {code}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_lease_that_another_holds_is_given_up_at_once() {
        let (elector, mut held) = refusing("another", 409);
        let begin = Instant::now();
        elector.renew_until_lost(&mut held).await;
        assert!(begin.elapsed() <= Duration::from_secs(3), "after {:?}", begin.elapsed());
    }

    #[test]
    fn the_holder_stops_before_another_can_begin() {
        for seconds in [5, 15, 300] {
            let settings = settings(seconds);
            // The record changes no earlier than the renewal is sent, and a candidate sees the change later
            // still.
            assert!(settings.stop_after() + settings.duration / 3 <= settings.duration);
            assert!(settings.renew_interval() * 3 < settings.stop_after(), "two renewals may fail");
        }
    }
}
