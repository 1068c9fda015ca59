//! Rate-limits the connections to addresses that another peer has named, so that no peer can direct this
//! peer's packets at a third party. An attempt that leads to a link is taken out of the log again.

use core::net::IpAddr;
use std::time::Duration;

use crate::types::{PeerId, Time};
use crate::view::Size;

/// How long an attempt counts towards the limits.
pub(super) const WINDOW: Duration = Duration::from_secs(10 * 60);
/// Maximum number of attempts within `WINDOW`.
const ATTEMPTS_MAX: usize = 512;
/// Maximum number of attempts within `WINDOW` at addresses that one peer has named, so that it can neither
/// scan a network nor fill the log. Guess.
const PER_SOURCE_MAX: usize = 32;

/// A connection to an address that has not proved to be a peer's.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Attempt {
    /// The peer that has named the address. All unknown peers count as `None`.
    pub(super) source: Option<PeerId>,
    pub(super) target: IpAddr,
}

/// The recent attempts that have not led to a link, oldest first.
#[derive(Debug, Default)]
pub(super) struct AttemptLog(Vec<(Time, Attempt)>);

impl AttemptLog {
    pub(super) fn size(&self, name: &'static str) -> Size {
        Size { name, len: self.0.len(), max: ATTEMPTS_MAX }
    }

    /// Whether this attempt was made fewer than `repeats_max` times, and the other limits allow it too.
    pub(super) fn allows(&self, attempt: Attempt, repeats_max: usize, now: Time) -> bool {
        let recent =
            || self.0.iter().filter(move |(at, _)| now.since(*at) < WINDOW).map(|(_, earlier)| *earlier);
        recent().count() < ATTEMPTS_MAX
            && recent().filter(|earlier| earlier.source == attempt.source).count() < PER_SOURCE_MAX
            && recent().filter(|earlier| *earlier == attempt).count() < repeats_max
    }

    /// Records an attempt that [`Self::allows`].
    pub(super) fn add(&mut self, attempt: Attempt, now: Time) {
        self.0.retain(|(at, _)| now.since(*at) < WINDOW);
        self.0.push((now, attempt));
    }

    /// Takes back the latest attempt at an address, because a link to that address has opened. That attempt
    /// may have been charged to two sources.
    pub(super) fn refund(&mut self, target: IpAddr) {
        if let Some(&(latest, _)) = self.0.iter().rfind(|(_, attempt)| attempt.target == target) {
            self.0.retain(|(at, attempt)| *at != latest || attempt.target != target);
        }
    }
}
