//! Compares and writes single objects of a plan at the API server. An object of another owner (see
//! `ForeignObject`) is never changed.

pub(crate) mod compare;
pub(crate) mod ownership;
pub(crate) mod step;

use serde_json::Value;
use sorcha_operator_kube::{ApiError, ErrorClass, Kind, Objects, name_of};
use sorcha_operator_plan::kubernetes::name_of as object_name;
use sorcha_operator_plan::observed::{ForeignObject, RefusedObject};
use sorcha_operator_plan::reconcile::{ApplyReply, Comparison};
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

/// Compares and writes the objects of a network. The functions in `step` use it to reach the same objects.
pub(crate) struct Executor<'a> {
    pub objects: &'a Objects,
    pub cache: &'a Cache,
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

    /// Compares an object. It needs no request if the existing one has not changed since the last comparison.
    pub(crate) async fn compare(&self, object: &Value) -> Result<Comparison, ApplyError> {
        let kind = kind_of(object)?;
        let name = name_of(object);
        let digest = compare::digest(object);
        if self.cache.object(self.key, kind, name).is_some_and(|seen| seen.is_verified(&digest)) {
            return Ok(Comparison::Same);
        }
        let Some(live) = &self.objects.get(kind, &self.key.namespace, name).await? else {
            return Ok(Comparison::Missing);
        };
        if let Some(owner) = ownership::foreign_owner(live, &self.key.network, self.uid) {
            return Ok(Comparison::Foreign(owner));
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
        Ok(Comparison::Differs)
    }

    /// Writes an object by server-side apply.
    pub(crate) async fn apply(&self, object: &Value, exists: bool) -> Result<ApplyReply, ApplyError> {
        let kind = kind_of(object)?;
        match self.objects.apply(kind, &self.key.namespace, &compare::with_digest(object)).await {
            Ok(live) => {
                self.set_verified(kind, &live, &compare::digest(object));
                let verb = if exists { "changed" } else { "created" };
                info!(network = %self.key, kind = kind.name(), name = name_of(object), "{verb}");
                let is_settled = live["status"]["observedGeneration"] == live["metadata"]["generation"];
                Ok(ApplyReply::Written { is_settled })
            }
            Err(error) if error.class() == ErrorClass::Refused => {
                Ok(ApplyReply::Refused(refused(object, &error)))
            }
            Err(error) => Err(error.into()),
        }
    }

    fn set_verified(&self, kind: Kind, live: &Value, digest: &str) {
        if let Some(seen) = read_answer(kind, live) {
            self.cache.set_verified(self.key, kind, name_of(live), seen, digest);
        }
    }

    /// Fails if the manifest was deleted or replaced.
    pub(crate) async fn confirm_manifest(&self) -> Result<(), ApplyError> {
        let NetworkRef { namespace, network } = self.key;
        let live = self.objects.get(Kind::SorchaPeerNetwork, namespace, network).await?;
        let is_there = live.is_some_and(|live| {
            let metadata = &live["metadata"];
            metadata["uid"] == self.uid && metadata["deletionTimestamp"].is_null()
        });
        let outdated = || ApplyError::Outdated(format!("SorchaPeerNetwork {network} has changed"));
        is_there.then_some(()).ok_or_else(outdated)
    }

    /// Asks whether the API server would refuse a StatefulSet if it had this name.
    pub(crate) async fn dry_run(&self, set: &Value, name: &str) -> Result<Option<RefusedObject>, ApplyError> {
        let mut tried = compare::with_digest(set);
        tried["metadata"]["name"] = name.into();
        match self.objects.dry_run(Kind::StatefulSet, &self.key.namespace, &tried).await {
            Ok(_) => Ok(None),
            Err(error) if error.class() == ErrorClass::Refused => Ok(Some(refused(set, &error))),
            Err(error) => Err(error.into()),
        }
    }
}

fn kind_of(object: &Value) -> Result<Kind, ApplyError> {
    Kind::of(object).ok_or_else(|| ApplyError::UnknownKind(object["kind"].to_string()))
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
