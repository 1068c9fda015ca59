//! Opens outgoing TCP connections, directly, through an HTTP proxy, or through two NATs, and reads TCP
//! connections.

mod connect;
#[cfg(feature = "fuzzing")]
pub(super) mod fuzzing;
mod http_proxy;
mod read_ahead;
mod shared_port;
mod simultaneous_open;

pub(super) use connect::connect_from;
pub use connect::{connect, connect_directly};
pub(super) use read_ahead::ReadAhead;
pub(super) use shared_port::{SharedPort, bind_reusable};
pub(super) use simultaneous_open::SimultaneousOpener;
