//! Adds the causes of failures to an observed network, for its status. Reads Events about StatefulSets that
//! lack pods, pods that do not start and claims that are not bound, whether a StorageClass allows expansion,
//! and whether a Gateway passes TLS through.

use std::collections::HashMap;
use std::time::Duration;

use jiff::Timestamp;
use k8s_openapi::api::core::v1::{Event, Pod};
use k8s_openapi::api::storage::v1::StorageClass;
use kube::api::{ListParams, ObjectList};
use kube::core::{ApiResource, DynamicObject, GroupVersionKind};
use kube::{Api, Client};
use parking_lot::Mutex;
use sorcha_crds::Size;
use sorcha_operator_kube::{ApiError, DEADLINE, ask, backup_writers_of};
use sorcha_operator_plan::Validated;
use sorcha_operator_plan::observed::{FailureReason, ObservedNetwork};
use tokio::time::Instant;

use super::exposure::tls_listeners;
use super::pod::{failure, pod_failure};

/// Maximum number of Events to read per object. The API server keeps Events for an hour and merges
/// repetitions into one.
const EVENTS_MAX: u32 = 100;
/// Minimum age of an unbound claim before its Events are read (a guess: provisioners take seconds).
const BINDING: Duration = Duration::from_secs(10);
/// Maximum number of claims per network whose Events are read. They usually fail for the same reason.
const CLAIMS_MAX: usize = 3;
/// Minimum age of a pod without containers before its Events are read (a guess: detaching volumes from
/// another node and pulling images take time, and a retry usually succeeds).
const STARTING: Duration = Duration::from_secs(30);
/// A failure is reported after this long (a guess): controllers try again within seconds, usually with
/// success.
const LASTING: Duration = Duration::from_secs(5);
/// Maximum number of pods per network whose Events are read.
const PODS_MAX: usize = 3;
const CLASS_CACHED: Duration = Duration::from_secs(60);
const CLASSES_MAX: usize = 256;

/// Event reasons for a StatefulSet whose controller creates no pods.
const SET_REASONS: [&str; 2] = ["FailedCreate", "FailedUpdate"];
/// Event reasons for a pod without containers. The pod's status does not show these causes.
const POD_REASONS: [&str; 3] = ["FailedMount", "FailedAttachVolume", "FailedCreatePodSandBox"];
/// Event reasons for a claim without a volume.
const CLAIM_REASONS: [&str; 2] = ["ProvisioningFailed", "FailedBinding"];

/// Reads Events, StorageClasses and Gateways.
pub(crate) struct Diagnostics {
    client: Client,
    classes: Mutex<HashMap<String, (Instant, Option<bool>)>>,
}

type Events = ObjectList<Event>;

fn last_time(event: &Event) -> Option<Timestamp> {
    let series = event.series.as_ref().and_then(|series| series.last_observed_time.as_ref());
    let single = event.last_timestamp.as_ref().map(|time| time.0);
    series.map(|time| time.0).or(single).or(event.event_time.as_ref().map(|time| time.0))
}

/// Whether it first occurred long enough ago; true if its time is unknown.
fn is_lasting(event: &Event, now_unix_ms: i64) -> bool {
    let first = event.first_timestamp.as_ref().map(|time| time.0);
    let first = first.or(event.event_time.as_ref().map(|time| time.0));
    first.is_none_or(|first| now_unix_ms - first.as_millisecond() >= LASTING.as_millis() as i64)
}

fn has_reason(event: &Event, reasons: &[&str]) -> bool {
    event.reason.as_deref().is_some_and(|reason| reasons.contains(&reason))
}

impl Diagnostics {
    /// Creates an instance with an empty cache.
    pub(crate) fn new(client: Client) -> Self {
        Self { client, classes: Mutex::default() }
    }

    /// Adds reasons of failures to an observed network. Those that cannot be read stay unknown.
    pub(crate) async fn complete(&self, observed: &mut ObservedNetwork, network: &Validated) {
        let namespace = observed.namespace.clone();
        let now = observed.now_unix_ms;
        for pool in observed.pools.values_mut().filter(|pool| pool.lacks_pods()) {
            if let Some(uid) = &pool.uid {
                let events = self.events(&namespace, &format!("involvedObject.uid={uid}")).await;
                pool.trouble = events.and_then(|it| lasting(it, &SET_REASONS, now));
            }
        }
        let is_older = |created: i64, than: Duration| now.saturating_sub(created) > than.as_millis() as i64;
        let pods = observed.pools.values_mut().flat_map(|pool| pool.pods.values_mut()).filter(|pod| {
            let is_starting = !pod.is_ready && !pod.has_started && !pod.is_terminating;
            is_starting && pod.trouble.is_none() && is_older(pod.created_unix_ms, STARTING)
        });
        for pod in pods.take(PODS_MAX) {
            let events = self.events(&namespace, &format!("involvedObject.uid={}", pod.uid)).await;
            pod.trouble = events.and_then(|it| lasting(it, &POD_REASONS, now));
        }
        let unbound = observed.claims.iter_mut().filter(|claim| {
            claim.capacity.is_none() && claim.trouble.is_none() && is_older(claim.created_unix_ms, BINDING)
        });
        for claim in unbound.take(CLAIMS_MAX) {
            let selector =
                format!("involvedObject.kind=PersistentVolumeClaim,involvedObject.name={}", claim.name);
            let events = self.events(&namespace, &selector).await;
            claim.trouble = events.and_then(|it| newest(it, |event| has_reason(event, &CLAIM_REASONS)));
        }
        for claim in &mut observed.claims {
            let wanted = network.pool(&claim.pool).and_then(|pool| pool.storage.size.thousandths());
            if wanted <= Size::new(&claim.requested).thousandths() {
                continue;
            }
            if let Some(class) = &claim.class {
                claim.can_grow = self.can_grow(class).await;
            }
        }
    }

    /// Adds the listeners of the pools' Gateways. `watched` has the namespaces in which the operator has
    /// rights; empty means all.
    pub(crate) async fn read_gateways(
        &self,
        observed: &mut ObservedNetwork,
        network: &Validated,
        watched: &[String],
    ) {
        for pool in &network.pools {
            let Some(gateway) = pool.expose.as_ref().and_then(|expose| expose.gateway.as_ref()) else {
                continue;
            };
            let name = &gateway.name;
            let namespace = gateway.namespace.as_ref().unwrap_or(&observed.namespace);
            if !watched.is_empty() && !watched.contains(namespace) {
                continue;
            }
            let kind = GroupVersionKind::gvk("gateway.networking.k8s.io", "v1", "Gateway");
            let resource = ApiResource::from_gvk_with_plural(&kind, "gateways");
            let api: Api<DynamicObject> = Api::namespaced_with(self.client.clone(), namespace, &resource);
            if let Some(found) = read(ask(format!("get Gateway {name}"), DEADLINE, api.get(name)).await) {
                observed.exposure.listeners.insert(pool.name.clone(), tls_listeners(&found.data));
            }
        }
    }

    /// Why the newest pod of the writer of a network's backup does not start; none if that is unknown.
    pub(crate) async fn find_writer_trouble(
        &self,
        namespace: &str,
        network: &str,
        now_unix_ms: i64,
    ) -> Option<String> {
        let pods: Api<Pod> = Api::namespaced(self.client.clone(), namespace);
        let pods =
            read(ask("list the backup's pods", DEADLINE, pods.list(&backup_writers_of(network))).await)?;
        let created =
            |pod: &Pod| pod.metadata.creation_timestamp.as_ref().map(|time| time.0.as_millisecond());
        let pod = pods
            .items
            .iter()
            .filter(|pod| pod.metadata.deletion_timestamp.is_none())
            .max_by_key(|pod| created(pod))?;
        let age_ms = now_unix_ms.saturating_sub(created(pod)?);
        let mut trouble =
            pod.status.as_ref().and_then(pod_failure).filter(|_| age_ms > BINDING.as_millis() as i64);
        if trouble.is_none() && age_ms > STARTING.as_millis() as i64 {
            let events =
                self.events(namespace, &format!("involvedObject.uid={}", pod.metadata.uid.as_ref()?)).await?;
            trouble = lasting(events, &POD_REASONS, now_unix_ms);
        }
        trouble.map(|trouble| trouble.message)
    }

    async fn events(&self, namespace: &str, selector: &str) -> Option<Events> {
        let events: Api<Event> = Api::namespaced(self.client.clone(), namespace);
        let params = ListParams::default().fields(selector).limit(EVENTS_MAX);
        read(ask(format!("list Events of {selector}"), DEADLINE, events.list(&params)).await)
    }

    async fn can_grow(&self, class: &str) -> Option<bool> {
        if let Some((read, known)) = self.classes.lock().get(class)
            && read.elapsed() < CLASS_CACHED
        {
            return *known;
        }
        let api: Api<StorageClass> = Api::all(self.client.clone());
        let found = read(ask(format!("get StorageClass {class}"), DEADLINE, api.get(class)).await);
        let known = found.map(|class| class.allow_volume_expansion.unwrap_or_default());
        let mut classes = self.classes.lock();
        if classes.len() >= CLASSES_MAX {
            classes.clear();
        }
        classes.insert(class.to_owned(), (Instant::now(), known));
        known
    }
}

/// Logs and discards the error of a request that the operator can do without.
fn read<T>(answer: Result<T, ApiError>) -> Option<T> {
    answer.inspect_err(|error| tracing::debug!("{error}")).ok()
}

fn newest(events: Events, is_wanted: impl Fn(&Event) -> bool) -> Option<FailureReason> {
    events.items.into_iter().filter(is_wanted).max_by_key(last_time).as_ref().map(describe)
}

/// The newest Event with one of these reasons, unless a later Event shows progress. Events outlive their
/// cause by an hour.
fn lasting(events: Events, reasons: &[&str], now_unix_ms: i64) -> Option<FailureReason> {
    let (failures, others): (Vec<_>, Vec<_>) =
        events.items.into_iter().partition(|event| has_reason(event, reasons));
    let progress = others.iter().map(last_time).max().flatten();
    let since: Vec<&Event> = failures.iter().filter(|event| last_time(event) > progress).collect();
    let last = since.iter().max_by_key(|event| last_time(event))?;
    since.iter().any(|event| is_lasting(event, now_unix_ms)).then(|| describe(last))
}

fn describe(event: &Event) -> FailureReason {
    failure(event.reason.as_deref().unwrap_or_default(), event.message.as_deref())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_event_is_chosen_in_either_timestamp_format() {
        let json = r#"{"items": [
            {"reason": "FailedCreate", "message": "old", "lastTimestamp": "2026-01-01T00:00:01Z"},
            {"reason": "FailedCreate", "message": "new", "eventTime": "2026-01-01T00:00:02.000000Z",
             "series": {"lastObservedTime": "2026-01-01T00:00:09.000000Z"}},
            {"reason": "FailedCreate", "message": "middle", "eventTime": "2026-01-01T00:00:03.000000Z"}]}"#;
        let events: Events = serde_json::from_str(json).expect("events");
        assert_eq!(newest(events, |_| true).expect("there are some").message, "new");
    }

    #[test]
    fn an_event_counts_while_its_cause_lasts() {
        let failed = |first: &str, last: &str| {
            format!(
                r#"{{"reason": "FailedCreate", "message": "exceeded quota", "firstTimestamp": "{first}", "lastTimestamp": "{last}"}}"#
            )
        };
        let made = r#"{"reason": "SuccessfulCreate", "message": "m", "firstTimestamp": "2026-01-01T00:00:40Z", "lastTimestamp": "2026-01-01T00:00:40Z"}"#;
        let now: Timestamp = "2026-01-01T00:01:00Z".parse().expect("a time");
        let lasting_reason = |items: &[&str]| {
            let events = format!(r#"{{"items": [{}]}}"#, items.join(","));
            let events: Events = serde_json::from_str(&events).expect("events");
            lasting(events, &SET_REASONS, now.as_millisecond()).map(|trouble| trouble.reason)
        };
        let old = failed("2026-01-01T00:00:00Z", "2026-01-01T00:00:30Z");
        let again = failed("2026-01-01T00:00:00Z", "2026-01-01T00:00:50Z");
        let just_now = failed("2026-01-01T00:00:58Z", "2026-01-01T00:00:58Z");
        assert_eq!(
            lasting_reason(&[&old]).as_deref(),
            Some("FailedCreate"),
            "nothing else has happened since"
        );
        assert_eq!(lasting_reason(&[&old, made]), None, "it got on since");
        assert_eq!(lasting_reason(&[made, &again]).as_deref(), Some("FailedCreate"), "it fails again");
        assert_eq!(lasting_reason(&[made, &just_now]), None, "a race of a second");
        assert_eq!(
            lasting_reason(&[&old, &just_now]).as_deref(),
            Some("FailedCreate"),
            "each attempt has its own Event"
        );
        assert_eq!(lasting_reason(&[]), None);
    }
}
