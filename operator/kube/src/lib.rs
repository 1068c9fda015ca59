//! Access to the API server for the operator and its kubectl plugin: a rate-limited client, requests for
//! single objects, stored manifests, and join tokens.

mod api;
pub mod client;
pub mod join_token;
mod kind;
mod lost_fields;
mod rate_limit;
mod stored;

pub use api::{ApiError, DEADLINE, ErrorClass, Objects, REQUEST_DEADLINE, ask, name_of, none_if_status};
pub use kind::{Kind, backup_writers_of, peers_of};
pub use stored::StoredManifest;
