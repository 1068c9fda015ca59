//! Private registers: their names, who may read and write them, and how declarations change and merge
//! (docs/internals/registers.md).
//!
//! Pure, and shared by peers and the operator. Signing and sending happen elsewhere.

mod authority;
mod declaration;
mod declarations;
mod edit;
mod encoding;
mod erasure;
mod migration;
mod name;
mod notice;
mod pattern;
mod removal;
mod resolve;
mod sender;
mod signed;
pub mod wildcard;

pub use declaration::{Change, Declaration, Finality, Retention, Role, TransactionNumber};
pub use declarations::{Admission, Declarations, Provenance};
pub use edit::{Cutoff, Edit, EditError, Roles};
pub use encoding::{decode, encode};
pub use erasure::{
    ERASED_IDS_MAX, ERASURE_BYTES_MAX, ERASURE_DOMAIN, ERASURE_REASON_BYTES_MAX, Erasure, SignedErasure,
};
pub use name::{NAME_BYTES_MAX, NameError, RegisterId, backup_uri, full_name, operator_uri, trust_domain_of};
pub use notice::{correction, notice_of_removal};
pub use pattern::{PatternError, PeerPattern};
pub use removal::{AwaitedPeers, PendingRemovals, ReportsOutcome};
pub use sender::{Sender, SignerCheck};
pub use signed::{Basis, DECLARATION_DOMAIN, KeptDeclaration, SignedDeclaration};

/// Bytes of one encoded declaration. With its certificate it fits into one frame.
pub const DECLARATION_BYTES_MAX: usize = 54 * 1024;
/// Private registers of its own trust domain that one peer holds; further declarations are refused. Each
/// takes about 1.5 KB of memory.
pub const REGISTERS_MAX: usize = 16_384;
/// Shortest retention of a register, as for `retention.age`.
pub const RETENTION_AGE_MS_MIN: u64 = 60_000;
