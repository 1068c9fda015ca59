//! Remembers the consumers that a cursor refuses because their filter differs from that of its present
//! consumers, so that an administrator can see them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use sorcha_peer_core::types::Time;

use crate::filter::Filter;
use crate::request::WorkerReport;

/// The limit on the refused consumers that one cursor remembers. Guess: enough to see the mistake.
const REFUSED_MAX: usize = 16;
/// A refused consumer that has not asked again for this long counts as gone. Guess: several of its attempts.
const FORGET_AFTER: Duration = Duration::from_secs(10);

/// A consumer that gets nothing, because the cursor's consumers have another filter.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RefusedConsumer {
    /// `None` stands for all anonymous consumers.
    pub name: Option<Arc<str>>,
    /// How its filter differs, as the predicate of a sentence. It may name registers.
    pub difference: String,
    /// Its filter in the store's encoding.
    pub filter: Bytes,
    /// The time from its first to its latest refusal.
    pub refused_for: Duration,
    /// The time since its latest refusal.
    pub silence: Duration,
}

#[derive(Debug)]
struct Refusal {
    filter: Arc<Filter>,
    first: Time,
    latest: Time,
}

#[derive(Debug, Default)]
pub(crate) struct Refusals {
    by_name: BTreeMap<Option<Arc<str>>, Refusal>,
}

impl Refusals {
    /// Notes that a consumer with this filter was refused. `worker` is `None` if it is anonymous.
    pub(crate) fn note(&mut self, worker: Option<&WorkerReport>, filter: Arc<Filter>, now: Time) {
        self.by_name.retain(|_, refusal| now.since(refusal.latest) < FORGET_AFTER);
        let name = worker.map(|worker| Arc::clone(&worker.name));
        let first = self.by_name.remove(&name).map_or(now, |earlier| earlier.first);
        if self.by_name.len() < REFUSED_MAX {
            self.by_name.insert(name, Refusal { filter, first, latest: now });
        }
    }

    /// The consumers that still ask. `served` is the filter of the cursor's consumers.
    pub(crate) fn list(&self, served: &Filter, now: Time) -> Vec<RefusedConsumer> {
        let recent = self.by_name.iter().filter(|(_, refusal)| now.since(refusal.latest) < FORGET_AFTER);
        let described = recent.map(|(name, refusal)| RefusedConsumer {
            name: name.clone(),
            difference: refusal.filter.describe_difference(served),
            filter: refusal.filter.encoded.clone(),
            refused_for: refusal.latest.since(refusal.first),
            silence: now.since(refusal.latest),
        });
        described.collect()
    }
}
