//! `OwnRecord`: numbers this peer's record, and requests its signature.
//!
//! The peer signs a new record when its content changes, when other peers may have forgotten it, and
//! periodically: a member whose record is not renewed is forgotten. One signature is pending at a time.

use std::sync::Arc;

use super::directory::Directory;
use super::duplicates::RivalWatch;
use crate::context::{Context, Operations, Phase};
use crate::data::envelope::{Record, SignedRecord};
use crate::data::keeping::Keeping;
use crate::event::Output;
use crate::message::Missing;
use crate::types::bounds::PUBLISHED_AHEAD_MS_MAX;
use crate::types::{Now, OpId, Time, WallTime};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SignReason {
    /// The content has changed, or other peers need a newer record.
    Update,
    /// The only reason is the age of the last record.
    Renewal,
    /// The record tells other peers to forget this peer.
    Leaving,
}

impl SignReason {
    /// The reason for an unscheduled new record: `Leaving` while this peer leaves, so that the record does
    /// not take back the departure, and otherwise `Update`.
    pub(super) fn for_phase(phase: Phase) -> Self {
        if phase == Phase::Leaving { Self::Leaving } else { Self::Update }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
enum Signing {
    #[default]
    Idle,
    Pending,
    /// Another signature was requested while one was pending.
    Outdated,
}

/// The signing of this peer's record. `Directory` holds the signed record.
#[derive(Debug, Default)]
pub(crate) struct OwnRecord {
    /// The sequence number of the last record: the wall clock in ms, or higher. Other peers keep the record
    /// with the highest number.
    sequence: u64,
    signing: Signing,
    signed_at: Time,
    /// Members forgotten since the last signature was requested.
    members_forgotten: usize,
    pub(super) operations: Operations<SignReason>,
}

impl OwnRecord {
    /// Requests a signature for this peer's current record.
    pub(super) fn sign(&mut self, reason: SignReason, rival_watch: &mut RivalWatch, ctx: &mut Context) {
        let leaving = reason == SignReason::Leaving;
        // The incarnation may have to be raised above that of another process that has used the same
        // identity.
        let incarnation = rival_watch.choose_incarnation(leaving, ctx);
        let Some(sequence) = self.begin_signing(ctx.now.wall) else { return };
        let keeping = Keeping { is_draining: ctx.lifecycle.is_draining, ..ctx.config.keeping() };
        let record = Record {
            uri: ctx.uri.clone(),
            incarnation,
            sequence,
            addresses: ctx.config.advertise.clone(),
            site: ctx.config.site.clone(),
            zone: ctx.config.zone.clone(),
            node: ctx.config.node,
            leaving,
            software: ctx.config.software.clone(),
            is_partial: ctx.config.holds.is_partial(),
            is_partly_reachable: ctx.is_partly_reachable(),
            keeping: Some(keeping),
        };
        self.members_forgotten = 0;
        let op = self.operations.begin(reason, ctx);
        ctx.output(Output::SignRecord { op, record });
    }

    /// Handles the result of a signing request. Returns its reason, and whether the record must be signed
    /// again.
    pub(super) fn signed(&mut self, op: OpId, now: Time) -> Option<(SignReason, bool)> {
        let reason = self.operations.end(op)?;
        Some((reason, self.end_signing(now)))
    }

    /// Assigns the next sequence. Returns `None` while another record is being signed; signing is then
    /// repeated afterwards.
    fn begin_signing(&mut self, wall: WallTime) -> Option<u64> {
        if self.signing != Signing::Idle {
            self.signing = Signing::Outdated;
            return None;
        }
        self.signing = Signing::Pending;
        self.sequence = wall.as_unix_ms().max(self.sequence + 1);
        Some(self.sequence)
    }

    /// Returns whether another signature was requested meanwhile.
    fn end_signing(&mut self, now: Time) -> bool {
        self.signed_at = now;
        std::mem::take(&mut self.signing) == Signing::Outdated
    }

    pub(super) fn is_renewal_due(&self, ctx: &Context) -> bool {
        ctx.now.time.since(self.signed_at) >= ctx.config.discovery.refresh_interval
    }

    pub(super) fn note_member_forgotten(&mut self) {
        self.members_forgotten += 1;
    }

    /// Whether this peer was probably isolated before a new link. Other peers have then forgotten it, and
    /// accept only a newer record.
    ///
    /// There are two signs: the link is the first and the record is older than half of `forget_after`, or
    /// this peer has forgotten a quarter as many members as the network now has.
    pub(super) fn was_isolated(&self, is_first_link: bool, network_size: usize, ctx: &Context) -> bool {
        let is_old = ctx.now.time.since(self.signed_at) >= ctx.config.discovery.forget_after / 2;
        let has_forgotten_many = self.members_forgotten * 4 >= network_size && self.members_forgotten > 0;
        is_first_link && is_old || has_forgotten_many
    }

    /// Handles a report that this peer is missing. If some members cannot dial this peer to check, it signs a
    /// newer record to show that it is alive.
    pub(super) fn refute_missing(
        &mut self,
        missing: &Missing,
        directory: &Directory,
        rival_watch: &mut RivalWatch,
        ctx: &mut Context,
    ) {
        let is_refutation = |own: &Arc<SignedRecord>| own.record.sequence > missing.sequence;
        let can_all_dial = ctx.sites.can_all_dial(ctx.sites.location, !ctx.config.advertise.is_empty());
        let needs_refutation = !can_all_dial || ctx.is_partly_reachable();
        let is_about_this_process =
            missing.incarnation == rival_watch.advertised_incarnation(ctx.incarnation);
        if needs_refutation
            && is_about_this_process
            && missing.sequence <= sequence_max(ctx.now)
            && !directory.own().is_some_and(is_refutation)
            && self.raise_sequence_above(missing.sequence)
        {
            self.sign(SignReason::for_phase(ctx.lifecycle.phase), rival_watch, ctx);
        }
    }

    /// Makes this peer's next record have a sequence above `sequence`. Returns whether a new signature is
    /// needed, which it is not if the record being signed is already above.
    fn raise_sequence_above(&mut self, sequence: u64) -> bool {
        let is_needed = self.signing == Signing::Idle || self.sequence <= sequence;
        self.sequence = self.sequence.max(sequence);
        is_needed
    }
}

/// The highest plausible sequence. Sequences are the signer's wall clock in ms, so no honest one is higher
/// and any peer can exceed it.
pub(super) fn sequence_max(now: Now) -> u64 {
    now.wall.as_unix_ms() + PUBLISHED_AHEAD_MS_MAX
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sequences_rise_even_if_the_clock_is_set_back() {
        let mut own = OwnRecord::default();
        let mut last = 0;
        for wall in [1_000, 500, 2_000, 2_000] {
            let sequence = own.begin_signing(WallTime::from_unix_ms(wall)).expect("nothing is being signed");
            assert!(sequence > last && sequence >= wall);
            last = sequence;
            assert!(!own.end_signing(Time::ZERO));
        }
    }

    #[test]
    fn a_change_during_signing_is_signed_afterwards() {
        let mut own = OwnRecord::default();
        assert!(own.begin_signing(WallTime::default()).is_some());
        assert!(own.begin_signing(WallTime::default()).is_none());
        assert!(own.end_signing(Time::ZERO));
    }
}
