//! The states of a hand-over, in which a keeper that stops gives its cursors to the other keepers. It first
//! exports its last progress. It then sends the replicas.
//!
//! The states follow each other in the order in which they are declared, except that an incomplete export is
//! repeated.

use std::time::Duration;

use sorcha_peer_core::types::Time;

/// How long a hand-over waits for consumers to finish their batches. Guess: longer pauses are worse than
/// repeated batches.
const CLOSING_MAX: Duration = Duration::from_millis(400);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum HandOver {
    /// The peer serves normally.
    NotBegun,
    /// The peer gives no new batches, and waits for the last acknowledgements.
    Closing { until: Time },
    /// The peer accepts no more acknowledgements. It waits for an export that begins after the last one is
    /// durable.
    AwaitingExport,
    /// That export is running.
    Exporting,
    /// Everything is exported. The peer sends it, and tells the other keepers to take over.
    Sending,
    /// The other keepers have taken over, or this peer is not a keeper.
    Done,
}

impl HandOver {
    pub(crate) fn begin(&mut self, now: Time) {
        if *self == Self::NotBegun {
            *self = Self::Closing { until: now + CLOSING_MAX };
        }
    }

    /// Stops accepting acknowledgements once no consumer works on a batch, or the wait is over.
    pub(crate) fn close_if_due(&mut self, now: Time, has_leases: impl FnOnce() -> bool) {
        if let Self::Closing { until } = *self
            && (until <= now || !has_leases())
        {
            *self = Self::AwaitingExport;
        }
    }

    /// Notes that an export begins while every acknowledgement is durable.
    pub(crate) fn begin_export(&mut self) {
        if *self == Self::AwaitingExport {
            *self = Self::Exporting;
        }
    }

    /// Notes the end of an export. An export that began before the state `Exporting` does not count, because
    /// it may lack the last acknowledgements.
    pub(crate) fn end_export(&mut self, is_complete: bool) {
        if *self == Self::Exporting {
            *self = if is_complete { Self::Sending } else { Self::AwaitingExport };
        }
    }

    /// Whether the peer still accepts acknowledgements.
    pub(crate) fn accepts_progress(self) -> bool {
        matches!(self, Self::NotBegun | Self::Closing { .. })
    }

    pub(crate) fn is_in_progress(self) -> bool {
        !matches!(self, Self::NotBegun | Self::Done)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hand_over_waits_a_limited_time_for_leased_batches() {
        let mut hand_over = HandOver::NotBegun;
        hand_over.begin(Time::ZERO);
        hand_over.close_if_due(Time::ZERO, || true);
        assert!(hand_over.accepts_progress());
        hand_over.begin(Time::ZERO + CLOSING_MAX);
        hand_over.close_if_due(Time::ZERO + CLOSING_MAX, || true);
        assert!(!hand_over.accepts_progress());
    }

    #[test]
    fn only_a_complete_export_that_began_after_the_last_acknowledgement_counts() {
        let mut hand_over = HandOver::NotBegun;
        hand_over.begin(Time::ZERO);
        hand_over.begin_export();
        hand_over.close_if_due(Time::ZERO, || false);
        hand_over.end_export(true);
        assert_eq!(hand_over, HandOver::AwaitingExport);
        hand_over.begin_export();
        hand_over.end_export(false);
        assert_eq!(hand_over, HandOver::AwaitingExport);
        hand_over.begin_export();
        hand_over.end_export(true);
        assert_eq!(hand_over, HandOver::Sending);
    }
}
