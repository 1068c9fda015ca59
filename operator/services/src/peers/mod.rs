//! Calls peers (`proto/sorcha/peer/v1/operate.proto`) with the operator's own certificate.

mod connection;
mod error;
mod identity;
mod report;

pub use connection::Connections;
pub use error::{PeerError, TEXT_CHARACTERS_MAX, printable};
pub use identity::Identity;
pub use report::{read_problems, read_report};
