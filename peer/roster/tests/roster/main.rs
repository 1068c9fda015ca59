//! The roster through its public interface: single cases, networks with peers of format 1, and seeded
//! histories.

mod format_1;
mod histories;
mod invitations;
mod issuers;
mod queries;
mod recovery;
mod removals;
mod support;
