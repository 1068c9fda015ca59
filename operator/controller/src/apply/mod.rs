//! Applies the objects and steps of a plan at the API server, and writes only what differs.
//!
//! A reconcile first calls `Executor::compare`, which finds the planned objects that differ from those in the cluster, and then
//! `Executor::write`. An object that has a planned name but another owner is "foreign" and is never changed.

pub(crate) mod compare;
pub(crate) mod ownership;
pub(crate) mod step;

use serde_json::Value;
use sorcha_operator_kube::{ApiError, ErrorClass, Kind, Objects, name_of};
use sorcha_operator_plan::kubernetes::name_of as object_name;
use sorcha_operator_plan::observed::{ForeignObject, RefusedObject};
use sorcha_pki::enrolment::NetworkRef;
use tracing::info;

use crate::observe::{Cache, read_answer};

/// Why a plan was not fully applied.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ApplyError {
    /// A request failed. Objects that were applied before stay.
    #[error(transparent)]
    Api(#[from] ApiError),
    #[error("the plan has an object of the unknown kind {0}, which is a bug of sorcha-operator")]
    UnknownKind(String),
    /// The plan was made from an outdated view of an object.
    #[error("{0} since it was observed")]
    Outdated(String),
    /// A deleted StatefulSet that is to be recreated still exists.
    #[error("StatefulSet {0} still exists {seconds} s after its deletion: check its finalizers", seconds = step::DELETION_TIMEOUT.as_secs())]
    StillExists(String),
}

impl ApplyError {
    /// The error class, which decides how the reconcile is retried.
    pub(crate) fn class(&self) -> ErrorClass {
        match self {
            Self::Api(error) => error.class(),
            Self::UnknownKind(_) => ErrorClass::Refused,
            Self::StillExists(_) => ErrorClass::Unavailable,
            Self::Outdated(_) => ErrorClass::Conflict,
        }
    }
}

/// The result of applying a plan's objects.
#[derive(Debug, Default)]
pub(crate) struct Applied<'a> {
    /// Number of objects that were written.
    pub written: usize,
    /// StatefulSets that are not known to match the plan, or that their controller has not processed since they were written.
    pub unsettled: Vec<String>,
    /// Objects that have a planned name but belong to another owner.
    pub foreign: Vec<ForeignObject>,
    /// Objects that the API server refuses.
    pub refused: Vec<RefusedObject>,
    writes: Vec<Write<'a>>,
    /// The first failure.
    failed: Option<ApplyError>,
}

impl Applied<'_> {
    /// Whether some object could not be compared. If so, the steps that precede the objects must wait.
    pub(crate) fn is_incomplete(&self) -> bool {
        self.failed.is_some()
    }
}

/// An object of the plan to write.
#[derive(Debug)]
struct Write<'a> {
    kind: Kind,
    object: &'a Value,
    exists: bool,
}

/// The comparison of a planned object with the existing one.
enum Comparison<'a> {
    Same,
    Differs(Write<'a>),
    /// The existing object belongs to another owner.
    Foreign(ForeignObject),
    /// The API server refuses the planned object.
    Refused(RefusedObject),
}

/// Compares and writes the objects of a network. The functions in `step` use it to reach the same objects.
pub(crate) struct Executor<'a> {
    /// The API server.
    pub objects: &'a Objects,
    /// Cached objects.
    pub cache: &'a Cache,
    /// The network.
    pub key: &'a NetworkRef,
    /// `metadata.uid` of its manifest.
    pub uid: &'a str,
}

impl Executor<'_> {
    /// The known foreign objects that still exist and are still foreign.
    pub(crate) async fn still_foreign(
        &self,
        known: &[ForeignObject],
    ) -> Result<Vec<ForeignObject>, ApplyError> {
        let mut still = Vec::new();
        for ForeignObject { object, .. } in known {
            let Some(kind) = Kind::named(&object.kind) else { continue };
            let live = self.objects.get(kind, &self.key.namespace, &object.name).await?;
            let owner = live.and_then(|live| ownership::foreign_owner(&live, &self.key.network, self.uid));
            still.extend(owner.map(|owner| ForeignObject { object: object.clone(), owner }));
        }
        Ok(still)
    }

    /// Finds the objects to write. `recreated` are the StatefulSets that are deleted first.
    pub(crate) async fn compare<'a>(&self, objects: &'a [Value], recreated: &[&str]) -> Applied<'a> {
        let mut applied = Applied::default();
        let comparisons = objects.iter().map(|object| self.compare_object(object, recreated));
        for (object, comparison) in objects.iter().zip(futures::future::join_all(comparisons).await) {
            if Kind::of(object) == Some(Kind::StatefulSet)
                && matches!(comparison, Ok(Comparison::Differs(_)) | Err(_))
            {
                applied.unsettled.push(name_of(object).to_owned());
            }
            match comparison {
                Ok(Comparison::Same) => {}
                Ok(Comparison::Differs(write)) => applied.writes.push(write),
                Ok(Comparison::Foreign(foreign)) => applied.foreign.push(foreign),
                Ok(Comparison::Refused(refused)) => applied.refused.push(refused),
                Err(error) => _ = applied.failed.get_or_insert(error),
            }
        }
        applied
    }

    /// Writes objects in their order. After a failure the others are still written, so that every reconcile makes progress, except
    /// StatefulSets, which need the other objects.
    pub(crate) async fn write(&self, applied: &mut Applied<'_>) -> Result<(), ApplyError> {
        for Write { kind, object, exists } in std::mem::take(&mut applied.writes) {
            if kind == Kind::StatefulSet && applied.failed.is_some() {
                continue;
            }
            let (name, planned) = (name_of(object), compare::with_digest(object));
            match self.objects.apply(kind, &self.key.namespace, &planned).await {
                Ok(live) => {
                    self.set_verified(kind, &live, &compare::digest(object));
                    let verb = if exists { "changed" } else { "created" };
                    info!(network = %self.key, kind = kind.name(), name, "{verb}");
                    applied.written += 1;
                    let is_settled = live["status"]["observedGeneration"] == live["metadata"]["generation"];
                    if kind == Kind::StatefulSet && is_settled {
                        applied.unsettled.retain(|set| set != name);
                    }
                }
                Err(error) if error.class() == ErrorClass::Refused => {
                    applied.refused.push(refused(object, &error));
                }
                Err(error) => _ = applied.failed.get_or_insert(error.into()),
            }
        }
        applied.failed.take().map_or(Ok(()), Err)
    }

    /// Compares an object. It needs no request if the existing one has not changed since the last comparison.
    async fn compare_object<'a>(
        &self,
        object: &'a Value,
        recreated: &[&str],
    ) -> Result<Comparison<'a>, ApplyError> {
        let kind = Kind::of(object).ok_or_else(|| ApplyError::UnknownKind(object["kind"].to_string()))?;
        let name = name_of(object);
        let digest = compare::digest(object);
        if self.cache.object(self.key, kind, name).is_some_and(|seen| seen.is_verified(&digest)) {
            return Ok(Comparison::Same);
        }
        let live = self.objects.get(kind, &self.key.namespace, name).await?;
        if let Some(live) = &live {
            if let Some(owner) = ownership::foreign_owner(live, &self.key.network, self.uid) {
                return Ok(Comparison::Foreign(ForeignObject { object: object_name(object), owner }));
            }
            if kind == Kind::StatefulSet
                && read_answer(kind, live).is_some_and(|seen| self.cache.update_set(self.key, name, seen))
            {
                return Err(ApplyError::Outdated(format!("StatefulSet {name} has changed")));
            }
            let Some(field) = compare::difference(&compare::with_digest(object), live) else {
                self.set_verified(kind, live, &digest);
                return Ok(Comparison::Same);
            };
            tracing::debug!(network = %self.key, kind = kind.name(), name, field, "differs");
        }
        let exists = live.is_some();
        if kind == Kind::StatefulSet {
            if !exists {
                self.confirm_manifest().await?;
            }
            if let Some(refused) = self.dry_run_set(object, exists && recreated.contains(&name)).await? {
                return Ok(Comparison::Refused(refused));
            }
        }
        Ok(Comparison::Differs(Write { kind, object, exists }))
    }

    fn set_verified(&self, kind: Kind, live: &Value, digest: &str) {
        if let Some(seen) = read_answer(kind, live) {
            self.cache.set_verified(self.key, kind, name_of(live), seen, digest);
        }
    }

    /// Checks that the manifest still exists. Otherwise Kubernetes would delete a new StatefulSet again, with all transactions that its
    /// peers have accepted meanwhile.
    async fn confirm_manifest(&self) -> Result<(), ApplyError> {
        let NetworkRef { namespace, network } = self.key;
        let live = self.objects.get(Kind::SorchaPeerNetwork, namespace, network).await?;
        let is_there = live.is_some_and(|live| {
            let metadata = &live["metadata"];
            metadata["uid"] == self.uid && metadata["deletionTimestamp"].is_null()
        });
        let outdated = || ApplyError::Outdated(format!("SorchaPeerNetwork {network} has changed"));
        is_there.then_some(()).ok_or_else(outdated)
    }

    /// Checks a StatefulSet with a dry run, so that nothing is changed if the API server refuses its pod template. A StatefulSet that is to
    /// be recreated is checked under another name, because the API server would refuse the change of the existing one.
    async fn dry_run_set(
        &self,
        set: &Value,
        is_recreated: bool,
    ) -> Result<Option<RefusedObject>, ApplyError> {
        let mut tried = compare::with_digest(set);
        if is_recreated {
            tried["metadata"]["name"] = format!("{}-check", name_of(set)).into();
        }
        match self.objects.dry_run(Kind::StatefulSet, &self.key.namespace, &tried).await {
            Ok(_) => Ok(None),
            Err(error) if error.class() == ErrorClass::Refused => Ok(Some(refused(set, &error))),
            Err(error) => Err(error.into()),
        }
    }
}

/// An object with the API server's reason for refusing it.
fn refused(object: &Value, error: &ApiError) -> RefusedObject {
    let (reason, message) = match error {
        ApiError::Answered { code: 400 | 422 | 500.., message, .. } => {
            ("Invalid".to_owned(), message.clone())
        }
        ApiError::Answered { reason, message, .. } => (reason.clone(), message.clone()),
        other => ("Failed".to_owned(), other.to_string()),
    };
    RefusedObject { object: object_name(object), reason, message }
}
