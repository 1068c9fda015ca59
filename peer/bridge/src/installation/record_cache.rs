//! Caches the records of registers for later versions of Sorcha, whose list of all registers has only
//! summaries. Without the cache, each poll would cost one request for each register.

use std::collections::{HashMap, HashSet};

use serde::Deserialize;
use serde_json::{Map, Value};

/// A summary lacks fields such as `advertise`, so each poll also reads this many unchanged records again, in
/// turn.
const REFRESHED_PER_POLL_MAX: usize = 4;

/// An entry of the list of all registers.
#[derive(Debug, PartialEq, Eq, Deserialize)]
pub(super) struct RegisterSummary {
    pub(super) id: String,
    /// The name, height and status.
    #[serde(flatten)]
    other: Map<String, Value>,
}

/// Holds only the registers of the last list, which is limited like every response.
#[derive(Default)]
pub(super) struct RecordCache {
    by_id: HashMap<String, (RegisterSummary, Value)>,
    polls: usize,
}

impl RecordCache {
    /// Evicts the registers that are no longer listed, and returns those whose records must be read.
    pub(super) fn begin_poll(&mut self, listed: Vec<RegisterSummary>) -> Vec<RegisterSummary> {
        let ids: HashSet<&String> = listed.iter().map(|summary| &summary.id).collect();
        self.by_id.retain(|id, _| ids.contains(id));
        self.polls = self.polls.wrapping_add(1);
        let turns = listed.len().div_ceil(REFRESHED_PER_POLL_MAX);
        let due = listed.into_iter().enumerate().filter(|(index, summary)| {
            index % turns == self.polls % turns
                || self.by_id.get(&summary.id).is_none_or(|(cached, _)| cached != summary)
        });
        due.map(|(_, summary)| summary).collect()
    }

    pub(super) fn insert(&mut self, summary: RegisterSummary, record: Value) {
        self.by_id.insert(summary.id.clone(), (summary, record));
    }

    pub(super) fn records(&self) -> Vec<Value> {
        self.by_id.values().map(|(_, record)| record.clone()).collect()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Lists registers of these heights, and returns the ids of those that are read.
    fn poll(cache: &mut RecordCache, heights: &[u64]) -> String {
        let listed = heights.iter().enumerate().map(|(id, height)| {
            serde_json::from_value(json!({ "id": id.to_string(), "height": height })).expect("a summary")
        });
        let mut ids = String::new();
        for summary in cache.begin_poll(listed.collect()) {
            ids.push_str(&summary.id);
            cache.insert(summary, Value::Null);
        }
        ids
    }

    #[test]
    fn changed_records_are_read_at_once_and_the_others_in_turn() {
        let cache = &mut RecordCache::default();
        assert_eq!(poll(cache, &[1; 8]), "01234567");
        assert_eq!(poll(cache, &[1; 8]), "0246");
        assert_eq!(poll(cache, &[2, 1, 1, 1, 1, 1, 1, 1]), "01357");
        assert_eq!(poll(cache, &[]), "");
        assert!(cache.records().is_empty());
    }
}
