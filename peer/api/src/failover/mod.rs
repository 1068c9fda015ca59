//! Keeps the cursors of the port for applications together with the other serving peers (docs/internals/failover.md). The decisions are
//! those of `sorcha_peer_core::failover`.
//!
//! | module | job |
//! |---|---|
//! | `keeper` | answers requests: where a cursor is served; creates, claims, advances and deletes it |
//! | `task` | exchanges replicas with the other keepers, and hands over |
//! | `translation` | converts between this peer's positions and sequence numbers |

pub(crate) mod keeper;
pub(crate) mod task;
mod translation;
