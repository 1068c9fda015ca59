//! Kubernetes Events about a network.

use k8s_openapi::api::core::v1::ObjectReference;
use kube::runtime::events::{self, Event, EventType, Recorder};
use sorcha_operator_plan::names::MANAGER;
use sorcha_operator_plan::status::Note;
use sorcha_pki::enrolment::NetworkRef;
use tracing::debug;

/// Longest note of an Event, in bytes. The API server refuses notes over 1 kB.
const NOTE_BYTES_MAX: usize = 1000;

/// Publishes Events. A repeated Event increases the count of the first.
pub(crate) struct Reporter {
    recorder: Recorder,
}

impl Reporter {
    /// `identity` names this process as the reporting instance.
    pub(crate) fn new(client: kube::Client, identity: &str) -> Self {
        let reporter =
            events::Reporter { controller: MANAGER.to_owned(), instance: Some(identity.to_owned()) };
        Self { recorder: Recorder::new(client, reporter) }
    }

    /// Records an Event on the manifest of a network with this uid. Events are for people, so a failure is
    /// logged and not retried.
    pub(crate) async fn record(&self, network: &NetworkRef, uid: &str, note: &Note) {
        let reference = ObjectReference {
            api_version: Some(sorcha_crds::API_VERSION.to_owned()),
            kind: Some(sorcha_crds::KIND.to_owned()),
            name: Some(network.network.clone()),
            namespace: Some(network.namespace.clone()),
            uid: Some(uid.to_owned()),
            ..ObjectReference::default()
        };
        let event = Event {
            type_: if note.is_warning { EventType::Warning } else { EventType::Normal },
            reason: note.reason.clone(),
            note: Some(note.note[..note.note.floor_char_boundary(NOTE_BYTES_MAX)].to_owned()),
            action: "Reconcile".to_owned(),
            secondary: None,
        };
        let publish = self.recorder.publish(&event, &reference);
        match tokio::time::timeout(sorcha_operator_kube::DEADLINE, publish).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => debug!(reason = event.reason, "an Event was not recorded: {error}"),
            Err(_) => debug!(reason = event.reason, "an Event was not recorded in time"),
        }
    }
}

pub(crate) struct NetworkEvents<'a> {
    pub reporter: &'a Reporter,
    pub key: &'a NetworkRef,
    pub uid: &'a str,
}

impl NetworkEvents<'_> {
    pub(crate) async fn record_normal(&self, reason: &str, message: &str) {
        self.record(&Note { is_warning: false, reason: reason.to_owned(), note: message.to_owned() }).await;
    }

    pub(crate) async fn record(&self, note: &Note) {
        self.reporter.record(self.key, self.uid, note).await;
    }
}
