//! Plans the [declared applications](DeclaredApplication) of a network.
//!
//! The network's plan admits or refuses each of them, and lists the admitted ones for the peers together with
//! `spec.applications`. It ends with a [`Verdict`] for each object. The controller then writes each
//! application's ConfigMap and status apart from the network, so that no team can delay the network.

mod admission;
mod check;
mod config_map;
mod refusal;
mod verdict;

pub(crate) use self::admission::Admission;
pub use self::check::check_offline;
pub use self::config_map::{ConfigMapWrite, TOKEN_DIRECTORY, plan_config_map};
pub use self::refusal::Refusal;
pub use self::verdict::{Acceptance, ObjectVerdict, Obstacle, Verdict};
pub use crate::model::declared::{DeclaredApplication, ListFault, ObservedDeclarations};
pub use crate::model::grants::has_grant;
