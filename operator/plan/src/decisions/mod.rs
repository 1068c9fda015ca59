//! The parts of the planner for a network in a cluster. Each file decides one topic, such as scaling or
//! rollout, from the manifest and the observed state. [`crate::plan()`] combines the results.

pub(crate) mod applications;
pub(crate) mod backup;
mod backup_source;
pub(crate) mod certificates;
pub(crate) mod copy_labels;
pub(crate) mod handover;
pub(crate) mod prune;
pub(crate) mod ready_labels;
pub(crate) mod refresh;
pub(crate) mod rollout;
pub(crate) mod rotation;
pub(crate) mod scale;
pub(crate) mod spread;
pub(crate) mod volumes;

use std::time::Duration;

use crate::model::finding::Finding;
use crate::model::step::Step;

/// The result of one decision: steps to execute, and findings to show in the conditions of the network's
/// status.
#[derive(Debug, Default)]
pub(crate) struct Decision {
    pub(crate) steps: Vec<Step>,
    pub(crate) findings: Vec<Finding>,
    /// Time to the next reconcile.
    pub(crate) requeue_after: Option<Duration>,
}

impl Decision {
    fn report(&mut self, finding: Finding) {
        self.findings.push(finding);
    }
}
