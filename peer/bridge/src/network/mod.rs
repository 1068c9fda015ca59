//! The bridge's side of the peer network: the client for its local peer, and the messages that bridges
//! exchange through their peers.

pub(crate) mod channel;
pub(crate) mod error;
pub(crate) mod members;
pub(crate) mod messages;
pub(crate) mod notes;
pub(crate) mod peer_api;
pub(crate) mod subscription;
pub(crate) mod view;
pub(crate) mod work_queue;
