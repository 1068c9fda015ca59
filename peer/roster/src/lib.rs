//! The members of a network without an operator: who they are, who certifies them, and how a new one joins.
//!
//! Any number of peers can be issuers. Each has a root of its own, with which it certifies members. The
//! **network key** decides which peers are issuers; it exists only as the [`RecoveryCode`] that a person
//! keeps. Issuers sign admissions and removals. All these statements accumulate in a [`Roster`], which every
//! peer has and passes on. Only an admission that names a removal undoes it.
//!
//! An issuer also renews certificates by putting them into the roster, so that a member needs any peer that
//! has a current roster, not an issuer, however long it was away.
//!
//! *Format 1* is the older format of the roster. It has a signed list for each issuer, but no signed changes.
//!
//! This crate reads no clock, file or network.

mod change;
mod draft;
mod error;
mod history;
mod invitation;
mod issuer;
mod issuer_entry;
mod member_list;
mod network_key;
mod roster;
mod statements;

pub use error::{IssueError, JoinError, RosterError};
pub use history::{FormerMachine, Member};
pub use invitation::{Invitation, InvitationError, InvitationId, IssuedInvitation};
pub use issuer::Issuer;
pub use issuer_entry::IssuerEntry;
pub use member_list::MemberCertificate;
pub use network_key::{NetworkKey, RecoveryCode, RecoveryCodeError};
pub use roster::Roster;
