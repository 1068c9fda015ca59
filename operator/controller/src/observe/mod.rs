//! Observes networks at the API server: watches fill a cache, from which each reconcile gets its network.

mod cache;
mod declared;
mod declared_watch;
mod diagnostics;
mod discovery;
mod exposure;
mod gather;
mod nodes;
mod pod;
mod started_peers;
mod volumes;
mod watch;

pub(crate) use cache::{Cache, CachedClaim, Network};
pub(crate) use declared::{ApplicationRef, CachedApplication, network_of};
pub(crate) use diagnostics::Diagnostics;
pub(crate) use discovery::assigns_ids;
pub(crate) use pod::{has_served, is_kept, read_answer};
pub(crate) use volumes::VolumeCache;
pub(crate) use watch::{WATCH_SECONDS, Watches};
