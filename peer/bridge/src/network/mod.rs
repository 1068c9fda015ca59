//! The peer beside the bridge, and what bridges tell each other through it.

pub(crate) mod channel;
pub(crate) mod error;
pub(crate) mod members;
pub(crate) mod messages;
pub(crate) mod notes;
pub(crate) mod peer_api;
pub(crate) mod subscription;
pub(crate) mod view;
pub(crate) mod work_queue;
