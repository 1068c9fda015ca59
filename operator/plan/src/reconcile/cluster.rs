//! The requests by which a plan is executed. The controller sends them to Kubernetes and to the peers, and
//! tests answer them from a model.

use serde_json::Value;

use crate::model::observed::{ForeignOwner, ObservedDrain, RefusedObject};
use crate::model::step::Step;

/// How a planned object compares with the object of the same name in the cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Comparison {
    /// All fields that the operator owns are as planned.
    Same,
    Differs,
    Missing,
    /// The object belongs to this other owner, and is never changed.
    Foreign(ForeignOwner),
}

/// The API server's answer to a server-side apply.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ApplyReply {
    /// The object is stored.
    Written {
        /// Whether the object's controller has already processed this generation.
        is_settled: bool,
    },
    /// The API server would refuse the same request again.
    Refused(RefusedObject),
}

/// What a later plan must know about an executed step.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StepReply {
    /// Nothing that a watch would not report in time.
    Done,
    /// The pod of the step existed, and is being deleted.
    PodDeleted,
    /// The peer's answer to [`Step::Drain`]. Its `since_unix_ms` is the time of this answer.
    Draining(ObservedDrain),
}

/// The objects and the peers of one network.
#[expect(
    async_fn_in_trait,
    reason = "callers know the implementation, and so whether its futures are `Send`"
)]
pub trait Cluster {
    /// A failed request. It may have taken effect nevertheless.
    type Error;

    /// Compares each object. The comparison of a StatefulSet fails if the set has changed since it was
    /// observed.
    async fn compare(&mut self, objects: &[Value]) -> Vec<Result<Comparison, Self::Error>>;

    /// Fails if the manifest was deleted since it was observed.
    async fn confirm_manifest(&mut self) -> Result<(), Self::Error>;

    /// Asks whether the API server would refuse a StatefulSet if it had this name. Changes nothing.
    async fn dry_run(&mut self, set: &Value, name: &str) -> Result<Option<RefusedObject>, Self::Error>;

    async fn apply(&mut self, object: &Value, exists: bool) -> Result<ApplyReply, Self::Error>;

    async fn send(&mut self, step: &Step) -> Result<StepReply, Self::Error>;
}
