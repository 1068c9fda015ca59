//! The decisions for a network in a cluster, one file each. [`crate::plan()`] combines them.

pub(crate) mod certificates;
pub(crate) mod handover;
pub(crate) mod prune;
pub(crate) mod refresh;
pub(crate) mod rollout;
pub(crate) mod rotation;
pub(crate) mod scale;
pub(crate) mod volumes;

use std::time::Duration;

use crate::model::finding::{Finding, FindingKind};
use crate::model::step::Step;

/// What a decision asks for.
#[derive(Debug, Default)]
pub(crate) struct Decision {
    pub(crate) steps: Vec<Step>,
    pub(crate) findings: Vec<Finding>,
    /// Time to the next reconcile.
    pub(crate) requeue_after: Option<Duration>,
}

impl Decision {
    fn report(&mut self, kind: FindingKind, reason: &'static str, message: impl Into<String>) {
        self.findings.push(Finding::new(kind, reason, message));
    }
}
