//! Accepts the transactions that callers submit, for REST and gRPC. `submit` is the path of a submission.

pub(crate) mod ack_level;
pub(crate) mod bulk;
pub(crate) mod busy_wait;
pub(crate) mod holders;
mod open_rule;
pub(crate) mod pipeline;
pub(crate) mod preview;
pub(crate) mod retry;
pub(crate) mod submit;
pub(crate) mod throttle;
