//! Private registers and partial peers, with real peers on loopback (docs/guides/private-registers.md).

mod applications;
mod harness;
mod holders;
mod listing;
mod measurements;
mod membership;
mod privacy;
mod released;
mod removal;
mod search;
