//! Parses, loads and saves the bans of peers and IP networks. The core decides which peers are banned, and
//! the transport enforces that.

mod denied;
mod file;
mod subject;

pub use denied::list_configured;
pub use file::{BanFile, find_lost_bans, load_saved};
pub use subject::parse_subject;
