//! The interface of the core: it receives [`Input`]s and returns [`Output`]s.
//!
//! An output with a token `op` is an effect. The driver reports its result as a later input with the same
//! token. The documentation of each effect names that input.

mod input;
mod link;
mod notice;
mod output;
mod restore;

pub use crate::data::distrust::{Distrust, DistrustCause, RemoteRefusal};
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
