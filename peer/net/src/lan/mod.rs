//! Finds the peers on this machine's LANs by beacons: small encrypted datagrams that each peer broadcasts to
//! say where it listens. The core decides when to send one, and which peers to dial.
//!
//! | module | job |
//! |---|---|
//! | `discovery` | sends and receives beacons, and follows the interfaces |
//! | `beacon` | their format and key |
//! | `socket` | UDP broadcasts |
//! | `subnets` | the subnets on which the peer listens |

mod beacon;
mod discovery;
#[cfg(feature = "fuzzing")]
pub mod fuzzing;
mod socket;
mod subnets;

pub use discovery::LanDiscovery;
pub(crate) use subnets::may_be_on_lan;
