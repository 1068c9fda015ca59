//! Links to other peers: handshake, sequence numbers, acknowledgements and closing. All other subsystems send over them.

pub(crate) mod budget;
mod caution;
mod clock;
mod handshake;
mod liveness;
mod pings;
mod quiet;
mod rtt;
pub(crate) mod session;
pub(crate) mod table;
mod window;

pub(crate) use handshake::hello;
pub(crate) use session::Session;
pub(crate) use table::{LinkChoice, Links};
