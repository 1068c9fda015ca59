//! Decides whether an installation has the same dockets as a home. A copy, its home and a second home all use
//! [`compare`], so the same facts give the same answer on each side.

use std::cmp::Ordering;

use crate::network::messages::{Cause, Fork};

/// What is known about the dockets of a copy, or of a second home.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Chain {
    /// The number of dockets.
    pub(crate) height: u64,
    /// Where a comparison of hashes has found a difference.
    pub(crate) fork: Option<Fork>,
    /// Where the first docket that the home lacks has come from.
    pub(crate) cause: Cause,
}

/// How a chain relates to that of the home.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Agreement {
    Equal,
    Behind,
    /// It has further dockets, which the home could still take.
    Ahead,
    /// One side must give up dockets.
    Forked(Fork, Cause),
}

impl Agreement {
    /// Where the chains differ, if they do.
    pub(crate) fn fork(self) -> Option<Fork> {
        match self {
            Self::Forked(fork, _) => Some(fork),
            _ => None,
        }
    }
}

/// Compares a chain with that of the home. `home_fork`: where the home's dockets differ from those that it
/// has published.
pub(crate) fn compare(chain: Chain, home_height: u64, home_fork: Option<Fork>) -> Agreement {
    if let Some(fork) = chain.fork {
        return Agreement::Forked(fork, chain.cause);
    }
    if let Some(fork) = home_fork.filter(|fork| fork.at < chain.height) {
        return Agreement::Forked(fork, Cause::HomeRestored);
    }
    match chain.height.cmp(&home_height) {
        Ordering::Less => Agreement::Behind,
        Ordering::Equal => Agreement::Equal,
        // No home's validator has checked these dockets, so the home is not advised to take them.
        Ordering::Greater if chain.cause == Cause::OwnValidator => {
            Agreement::Forked(Fork { at: home_height, is_exact: true }, chain.cause)
        }
        Ordering::Greater => Agreement::Ahead,
    }
}
