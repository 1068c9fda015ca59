//! Addresses at which other peers can dial this one.
//!
//! Pure, and apart from the peer's state machine. The caller watches interfaces, asks other peers to dial back, and passes
//! [`DialBackResults::advertised`] to the core as [`Input::Addresses`](crate::Input::Addresses).

mod dial_back;
mod scope;

pub use dial_back::{AddressView, DialBackResult, DialBackResults, Reachability};
pub use scope::AddressScope;
