//! Looks for the peers that were forgotten in the last week, by dialling one of them now and then.
//!
//! When a forgotten peer returns, it may be unable to announce itself: the other peers are behind NATs or it
//! has forgotten them too, and its bootstrap peer is away.
//!
//! One successful dial by any peer is enough, because gossip does the rest. So the larger the network, the
//! more seldom each peer dials.

use std::time::Duration;

use rand::RngExt;
use rand::seq::IndexedRandom;

use super::connector::Connector;
use super::directory::Directory;
use crate::context::Context;
use crate::context::timers::Timer;
use crate::types::Time;

/// Bounds of the mean pause between two dials in a small network, as for a bootstrap address.
const PAUSE_MIN: Duration = Duration::from_secs(2);
const PAUSE_MAX: Duration = Duration::from_secs(30);
/// Within those bounds, the pause is this fraction of the time since a peer was last forgotten. Guess.
const ABSENCE_DIVISOR: u32 = 16;
/// Limits a network of any size to about two dials a second. Guess.
const PAUSE_PER_PEER: Duration = Duration::from_millis(500);

/// The schedule of dials to forgotten peers.
#[derive(Debug, Default)]
pub(super) struct Search {
    /// `None` while there is no peer to look for.
    next: Option<Time>,
}

impl Search {
    /// Handles a member that was just forgotten: schedules a dial after the shortest pause, unless one is due
    /// that soon already.
    pub(super) fn begin(&mut self, directory: &Directory, ctx: &mut Context) {
        let latest = ctx.now.time + mean_pause(Duration::ZERO, directory.network_size()) * 2;
        if self.next.is_none_or(|next| next > latest) {
            self.schedule(Duration::ZERO, directory, ctx);
        }
    }

    /// Dials a random forgotten peer if that is due. The longer a peer has been gone, the less likely it is
    /// chosen.
    pub(super) fn advance(&mut self, directory: &Directory, connector: &mut Connector, ctx: &mut Context) {
        let now = ctx.now.time;
        if self.next.take_if(|next| *next <= now).is_none() {
            return ctx.wake_at(Timer::Forget, self.next);
        }
        let absent = directory.members.tombstones.list_dialable(&ctx.sites, now);
        let Some(shortest) = absent.iter().map(|(_, absence)| *absence).min() else { return };
        // Each peer draws a number below its absence, and the lowest number wins. Adding `PAUSE_MAX` keeps
        // the range from being empty, and a peer that was just forgotten from always winning.
        let chosen = absent
            .iter()
            .min_by_key(|(_, absence)| ctx.rng.random_range(0..(*absence + PAUSE_MAX).as_micros() as u64));
        if let Some((signed, _)) = chosen
            && !connector.is_shut_out(&signed.peer)
            && let Some(address) = signed.record.addresses.choose(&mut ctx.rng)
        {
            connector.dial_scheduler.recheck(signed.peer, address.clone(), ctx);
        }
        self.schedule(shortest, directory, ctx);
    }

    /// Schedules the next dial after a random pause of up to twice the mean. The pause may be close to zero,
    /// so that some peer of a large network dials soon. `absence` is the time since a peer was last
    /// forgotten.
    fn schedule(&mut self, absence: Duration, directory: &Directory, ctx: &mut Context) {
        let mean_us = mean_pause(absence, directory.network_size()).as_micros() as u64;
        self.next = Some(ctx.now.time + Duration::from_micros(ctx.rng.random_range(1..=2 * mean_us)));
        ctx.wake_at(Timer::Forget, self.next);
    }
}

fn mean_pause(absence: Duration, network_size: usize) -> Duration {
    (absence / ABSENCE_DIVISOR).clamp(PAUSE_MIN, PAUSE_MAX).max(PAUSE_PER_PEER * network_size as u32)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pause_grows_with_the_absence_and_with_the_network() {
        let pause = |(seconds, peers)| mean_pause(Duration::from_secs(seconds), peers).as_secs();
        assert_eq!([(0, 3), (160, 3), (86_400, 3), (0, 1_000)].map(pause), [2, 10, 30, 500]);
    }
}
