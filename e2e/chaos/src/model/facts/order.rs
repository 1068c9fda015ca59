//! A submission with its answer.

use std::fmt;

use super::period::Period;
use crate::journal::{Ack, Outcome, Submission};

/// A submission that has ended.
pub(crate) struct Order<'a> {
    pub(crate) submission: &'a Submission,
    pub(crate) register: &'a str,
    /// The firm of the client's peers.
    pub(crate) firm: &'a str,
    /// From the call to its answer.
    pub(crate) call: Period,
}

impl<'a> Order<'a> {
    /// The transaction's id, if the client was told that the transaction is stored.
    pub(crate) fn id(&self) -> Option<&'a str> {
        match &self.submission.outcome {
            Outcome::Acknowledged { id } | Outcome::Pending { id } => Some(id.as_str()),
            Outcome::Refused { .. } | Outcome::Unavailable { .. } => None,
        }
    }

    pub(crate) fn is_acknowledged(&self) -> bool {
        matches!(self.submission.outcome, Outcome::Acknowledged { .. })
    }

    /// The copies that the client asked for, beside that of the peer which accepts the transaction.
    pub(crate) fn further_copies(&self) -> usize {
        match self.submission.ack {
            Ack::Local => 0,
            Ack::Peers(peers) => peers,
            Ack::OneOf(_) => 1,
        }
    }

    /// The time from the call to a later moment.
    pub(crate) fn life_until(&self, at_ms: u64) -> Period {
        Period::new(self.call.from_ms, at_ms)
    }
}

impl fmt::Display for Order<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Submission { order, application, register, began_ms, .. } = self.submission;
        write!(f, "order {order} (by {application} in {register} at {:.1} s", *began_ms as f64 / 1e3)?;
        write!(f, ", ack {}, id {:.12})", self.further_copies(), self.id().unwrap_or("unknown"))
    }
}
