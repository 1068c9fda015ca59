//! The interface of the core, the peer's state machine: it receives [`Input`]s and returns [`Output`]s.
//!
//! Some outputs, called *effects*, ask the caller to do I/O. The caller reports the result as a later input.
//! The documentation of each effect names that input.

mod input;
mod link;
mod notice;
mod output;
mod restore;

pub use crate::data::distrust::{Distrust, DistrustCause};
pub use crate::retention::RetentionLimits;
pub use crate::types::TransportKind;
pub use input::{
    Input, LoadWhat, Loaded, OutboxItem, OutboxList, Privacy, RangeDetail, RangeQuery, RangeView,
    RetentionStep, StoreFault, Submit, Verdict,
};
pub use link::{DialError, DialFailure, LinkOrigin, LinkUp};
pub use notice::{Event, EvidenceKind};
pub use output::{Accepted, Output, SendPriority, SubmitRefused, Verifiable, Wake};
pub use restore::{RestoreOutcome, RestoreRefusal, RestoredTransaction};
