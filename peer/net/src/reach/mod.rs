//! Finds out at which addresses other peers can dial this one, and passes them on to the core.
//!
//! An address is published once another peer has connected to it; the core's `DialBackResults` decides that.
//! If `advertise` or a specific `listen.peer` gives the address, that is published, and the results are only
//! shown.

mod detection;
mod handle;

pub use detection::{ListPeers, Settings, detect};
pub use handle::{ReachHandle, ReachView};
