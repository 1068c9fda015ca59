//! `sorcha-operator run`: the controller for the networks of a Kubernetes cluster.
//!
//! [`run`] runs the process: leader election and probes. While the replica leads, watches fill a cache and a
//! queue, and workers reconcile the networks that are due.

mod applications;
mod apply;
mod backoff;
mod backup;
mod ca;
mod cluster_keys;
mod dashboard;
mod declared;
mod enrolment;
mod health;
mod lease;
pub mod metrics;
mod observe;
mod operator;
mod options;
mod peers;
mod queue;
mod reconcile;
mod report;
mod serve;
mod term;

pub use operator::{run, wait_for_signal};
pub use options::{AddressOrOff, Options};
