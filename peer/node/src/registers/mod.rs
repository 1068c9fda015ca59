//! What a peer does as an owner of private registers. It signs the changes that people ask for as new
//! declarations, and keeps its declarations valid.
//!
//! The core verifies, stores and spreads the declarations (docs/internals/registers.md).

mod change;
mod creation;
mod duplicate;
mod editor;
mod erase;
mod known_peers;
mod last_owner;
mod leave;
mod name_list;
mod recovery;
mod short_names;
mod shut_out;
mod upkeep;
mod writer_removal;

pub use change::{RegisterChange, RegisterError};
pub use creation::confirm_creation;
pub use duplicate::replace_unused_duplicate;
pub use editor::RegisterEditor;
pub use erase::{ErasureRequest, prepare_erasure, sign_and_admit_erasure};
pub use known_peers::DECODED_MAX;
pub use last_owner::registers_without_other_owner;
pub use leave::{leave_register, rejoin_register};
pub use name_list::summarize_names;
pub use recovery::{find_offer, recover_register};
pub use short_names::{NameWarnings, resolve_short_names};
pub use shut_out::ShutOut;
pub use sorcha_registers::Role;
pub use upkeep::maintain_declarations;
