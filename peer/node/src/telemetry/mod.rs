//! What a peer shows to monitoring: metrics, traces, the checks of `/readyz`, and the log lines of the core's
//! events.

pub mod activity;
mod event_log;
pub mod metrics;
pub mod readiness;
pub mod traces;

pub(crate) use event_log::log_event;
