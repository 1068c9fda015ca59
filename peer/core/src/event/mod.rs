//! What goes into the core and what comes out of it: the whole contract between the state machine and the world.
//!
//! [`Input`]s in, [`Output`]s out; an effect among the outputs is answered by the input that its variant names.

mod input;
mod notice;
mod output;
mod restore;

pub use crate::types::TransportKind;
pub use input::{
    DialError, Input, LinkOrigin, LinkUp, LoadWhat, Loaded, OutboxItem, OutboxList, Privacy, RangeDetail,
    RangeQuery, RangeView, RetentionStep, StoreFault, Submit, Verdict,
};
pub use notice::{Event, EvidenceKind};
pub use output::{Accepted, Output, RetentionLimits, SendPriority, SubmitRefused, Verifiable, Wake};
pub use restore::{RestoreOutcome, RestoreRefusal, RestoredTransaction};
