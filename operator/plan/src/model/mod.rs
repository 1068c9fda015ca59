//! Values that the rest of the crate shares: the manifest, the observed cluster, and what decisions produce.

pub(crate) mod applications;
pub(crate) mod backup;
pub(crate) mod backup_source;
pub(crate) mod backup_state;
mod certificate;
pub(crate) mod claim_history;
pub(crate) mod common_metadata;
pub(crate) mod copies;
pub(crate) mod declared;
pub mod delivery;
pub mod exposure;
pub(crate) mod finding;
pub(crate) mod grants;
pub(crate) mod members;
pub(crate) mod network;
pub(crate) mod nodes;
pub(crate) mod objects;
pub mod observed;
pub(crate) mod partners;
pub(crate) mod peer_state;
pub(crate) mod problems;
pub(crate) mod reason;
pub(crate) mod registers;
pub(crate) mod sharing;
pub mod step;
pub(crate) mod wanted_register;
