//! Private registers and partial peers, with real peers on loopback (docs/guides/private-registers.md).

mod administration;
mod applications;
mod confirmed;
mod durability;
mod erasure_limits;
mod harness;
mod holders;
mod listing;
mod measurements;
mod membership;
mod mistakes;
mod old_labels;
mod partners;
mod patterns;
mod privacy;
mod private_or_refused;
mod recovery;
mod released;
mod removal;
mod retention;
mod search;
