//! The deadlines of all subsystems, at most one for each `Timer`. Subsystems set them through `Context`.
//! `Peer` reports the earliest to its driver, and on `Input::Tick` runs the handler of each timer that is
//! due.

use litemap::LiteMap;

use crate::event::Wake;
use crate::types::Time;

/// What a deadline is for. Timers that are due together fire in this order. `peer.rs` has the handler of
/// each.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Timer {
    /// Opens the links that this peer needs.
    Dial,
    /// Checks the heartbeats of the links, and compares the linked peers' clocks with the local one.
    Liveness,
    /// Forwards a batch of membership changes.
    MembershipGossip,
    /// Compares the records of the network's peers with a linked peer.
    Exchange,
    Acks,
    /// Replaces heads that stay silent, and continues bulk transfers.
    Unacknowledged,
    /// Sends the ids of newly stored transactions to other peers.
    Announce,
    /// Requests transactions that are known to be missing.
    Fetch,
    /// Requests chunks of large bodies.
    Bodies,
    /// Tells other peers which chunks of large bodies this peer has.
    Offers,
    /// Releases transactions that were held back because they are dated in the future.
    HeldBack,
    /// Starts the periodic rounds of reconciliation.
    SyncPeriodic,
    /// Ends the rounds of reconciliation that are over, and opens queued ones.
    SyncRound,
    /// Asks other peers whether they hold the transactions in this peer's outbox.
    Outbox,
    /// Removes delivered transactions from the outbox in the store.
    OutboxWrite,
    /// Continues to hand over stored transactions before this peer leaves.
    Drain,
    /// Asks other peers whether they hold given transactions.
    Holders,
    /// Checks transactions again whose signer was not trusted.
    Quarantine,
    /// Forgets peers that have been unreachable for too long.
    Forget,
    /// Deletes the transactions that are beyond the retention limits.
    Retention,
    Bans,
    /// Retries failed writes of private registers, and tells their members of changes.
    Registers,
    /// Reports newly durable transactions to the peers that asked about them while they were arriving.
    ConfirmStored,
    /// Starts submissions that flow control has delayed.
    FlowControl,
    /// Retries failed writes of erasures, and sends summaries and confirmations of erasures to members.
    Erasures,
    /// Removes erased bodies from the disk.
    Purge,
    /// Sends `Observe` on the links that leave through this peer's NAT.
    Observe,
    /// Sends the beacons and dials by which peers on one LAN find each other.
    Neighbours,
    /// Checks the attempts at NAT hole punching.
    Punches,
    /// Deletes old transactions of private registers that a full member holds.
    Trim,
}

impl Timer {
    /// The reason that the driver is given for this timer's deadline.
    fn wake(self) -> Wake {
        match self {
            Self::Dial | Self::Observe | Self::Neighbours | Self::Punches => Wake::Dial,
            Self::Liveness => Wake::Liveness,
            Self::MembershipGossip | Self::Exchange => Wake::PeerExchange,
            Self::Acks
            | Self::Unacknowledged
            | Self::Announce
            | Self::Fetch
            | Self::Bodies
            | Self::Offers
            | Self::FlowControl
            | Self::HeldBack => Wake::Gossip,
            Self::SyncPeriodic
            | Self::SyncRound
            | Self::Outbox
            | Self::OutboxWrite
            | Self::Drain
            | Self::Holders
            | Self::ConfirmStored
            | Self::Registers
            | Self::Erasures => Wake::Sync,
            Self::Forget | Self::Quarantine | Self::Bans => Wake::Membership,
            Self::Retention | Self::Purge | Self::Trim => Wake::Retention,
        }
    }
}

/// The pending deadlines, stored contiguously because they are scanned after every input.
#[derive(Debug, Default)]
pub(crate) struct Timers(LiteMap<Timer, Time>);

impl Timers {
    /// Sets the timer to `at`, unless it is already set to an earlier time.
    pub(crate) fn set(&mut self, timer: Timer, at: Time) {
        let earlier = self.0.get(&timer).filter(|set| **set <= at);
        if earlier.is_none() {
            self.0.insert(timer, at);
        }
    }

    pub(crate) fn clear(&mut self, timer: Timer) {
        self.0.remove(&timer);
    }

    /// The earliest deadline, and the reason of the timer that fires first then.
    pub(crate) fn next(&self) -> Option<(Time, Wake)> {
        let (timer, at) = self.0.iter().min_by_key(|(_, at)| **at)?;
        Some((*at, timer.wake()))
    }

    /// The timers that are due, each with its deadline.
    pub(crate) fn due(&self, now: Time) -> Vec<(Timer, Time)> {
        self.0.iter().filter(|(_, at)| **at <= now).map(|(timer, at)| (*timer, *at)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_earliest_deadline_applies_and_due_timers_fire_in_order() {
        let at = Time::from_micros;
        let mut timers = Timers::default();
        assert_eq!((timers.next(), timers.due(at(9)).len()), (None, 0));
        for (timer, time) in [(Timer::SyncRound, 5), (Timer::Dial, 7), (Timer::Acks, 5), (Timer::Dial, 8)] {
            timers.set(timer, at(time));
        }
        assert_eq!(timers.next(), Some((at(5), Wake::Gossip)));
        assert_eq!(timers.due(at(6)), [(Timer::Acks, at(5)), (Timer::SyncRound, at(5))]);
        timers.clear(Timer::Acks);
        assert_eq!(timers.next(), Some((at(5), Wake::Sync)));
        assert_eq!(timers.due(at(7)), [(Timer::Dial, at(7)), (Timer::SyncRound, at(5))]);
    }
}
