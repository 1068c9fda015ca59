//! Finds the addresses at which other peers can dial this one.
//!
//! This module does no I/O and is separate from the peer's state machine. The caller watches the network
//! interfaces and asks other peers to test each address by dialling it. It then passes
//! [`DialBackResults::advertised`] to the core as [`Input::Addresses`](crate::Input::Addresses).

mod dial_back;
mod scope;

pub use dial_back::{AddressView, DialBackResult, DialBackResults, Reachability};
pub use scope::AddressScope;
