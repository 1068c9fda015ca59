//! Plans a network of peers. The inputs are its manifest and its observed state. The outputs are Kubernetes
//! objects and a status for a cluster, or peer processes for one machine (local mode).
//!
//! This crate is pure: it calls no Kubernetes API, starts no process and reads no clock.
//! `sorcha-operator render`, `local` and `run` make no decisions of their own. [`reconcile`] says in which
//! order a plan is executed in a cluster, and what follows a failure.

pub mod applications;
pub mod backup;
pub mod check;
pub mod coverage;
mod decisions;
pub mod declared;
pub mod denied;
pub mod hold;
pub mod kubernetes;
mod model;
pub mod names;
pub mod partners;
mod peer_config;
mod permissions;
mod plan;
pub mod problems;
pub mod processes;
pub mod reconcile;
mod register_handover;
pub mod registers;
pub mod render;
pub mod rotation;
pub mod status;
mod validate;
mod version;
pub mod warnings;
mod wording;

use sha2::{Digest as _, Sha256};

pub use check::Inconsistency;
pub use model::claim_history::ClaimHistory;
pub use model::common_metadata::CommonMetadata;
pub use model::finding::{Finding, FindingKind};
pub use model::network::{Invalid, Validated};
pub use model::observed::ObservedNetwork;
pub use model::reason::Reason;
pub use model::{delivery, exposure, observed, step};
pub use plan::{NetworkPlan, plan};
pub use processes::{ObservedMachine, ProcessPlan, plan_processes};
pub use sorcha_peer_core::types::bounds::GRID_PEERS_MIN;
pub use validate::{validate, validate_stored};
pub use version::Version;

/// SHA-256 in hex, as peers report it.
fn sha256(text: impl AsRef<[u8]>) -> String {
    hex::encode(Sha256::digest(text))
}
