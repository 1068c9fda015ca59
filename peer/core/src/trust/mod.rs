//! Tracks misbehaving peers and untrusted signers. It records evidence, keeps the list of bans, and
//! quarantines transactions whose signer is not trusted.
//!
//! This module does not manage links. The caller closes the links to banned peers.

mod bans;
mod quarantine;

use std::time::Duration;

use self::bans::Bans;
use self::quarantine::Quarantine;
use crate::context::timers::Timer;
use crate::context::{Context, Evidence};
use crate::event::{Distrust, DistrustCause, Event, EvidenceKind, Output};
use crate::message::Push;
use crate::network::ban::{Ban, BannedBy, Subject};
use crate::types::{Address, PeerId, WallTime};

/// Ban expiry is checked at least this often, because the wall clock may have been changed.
const EXPIRY_CHECK_INTERVAL_MAX: Duration = Duration::from_secs(3600);
/// The check interval while this peer suspects that its wall clock is ahead. It is short because that
/// suspicion can end at any time.
const DOUBTED_CLOCK_CHECK_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
pub(crate) struct Trust {
    pub(crate) bans: Bans,
    pub(crate) quarantine: Quarantine,
}

impl Trust {
    /// Loads the configured bans and those stored by earlier runs.
    pub(crate) fn start(&mut self, bans: Vec<Ban>, ctx: &mut Context) {
        for ban in bans.into_iter().filter(|ban| ban.until.is_none_or(|until| until > ctx.now.wall)) {
            self.bans.add(ban);
        }
        self.plan_end_of_bans(ctx);
    }

    /// Adds a ban. Returns whether there is a new ban to enforce.
    pub(crate) fn ban(&mut self, ban: Ban, ctx: &mut Context) -> bool {
        let is_new = ban.subject != Subject::Peer(ctx.me) && self.bans.add(ban.clone());
        if is_new {
            ctx.event(Event::Banned(ban));
        }
        is_new
    }

    /// Lifts all bans of a subject except a configured one. Returns the lifted bans.
    pub(crate) fn unban(&mut self, subject: Subject, ctx: &mut Context) -> Vec<Ban> {
        if let Subject::Peer(peer) = &subject {
            ctx.reputation.forgive(peer);
        }
        self.bans.lift(subject)
    }

    pub(crate) fn save_bans(&self, ctx: &mut Context) {
        ctx.output(Output::SaveBans(self.bans.all()));
        self.plan_end_of_bans(ctx);
    }

    /// Sets the timer for the ban that ends first. Bans end by the *presumed* time, which is earlier than the
    /// wall clock while this peer suspects that its clock is ahead.
    pub(crate) fn plan_end_of_bans(&self, ctx: &mut Context) {
        if let Some(end) = self.bans.next_end() {
            let now = ctx.clock.presumed_time();
            let left = Duration::from_millis(end.as_unix_ms().saturating_sub(now.as_unix_ms()));
            let interval =
                if now < ctx.now.wall { DOUBTED_CLOCK_CHECK_INTERVAL } else { EXPIRY_CHECK_INTERVAL_MAX };
            ctx.wake_in(Timer::Bans, left.min(interval));
        }
    }

    /// The refusal message if this peer or its address is banned.
    pub(crate) fn refusal(&self, peer: &PeerId, address: &Address, now: WallTime) -> Option<String> {
        let ban = self.bans.of(peer).or_else(|| self.bans.of_address(address))?;
        Some(ban.message(now))
    }

    /// Quarantines a transaction whose signer is not trusted. `from` sent it and is not at fault.
    pub(crate) fn quarantine(&mut self, push: Push, from: PeerId, distrust: Distrust, ctx: &mut Context) {
        let id = push.envelope.id();
        let origin = push.envelope.header().origin;
        let reason = distrust.reason.clone();
        ctx.report(origin, EvidenceKind::UntrustedSigner, reason.clone());
        if self.quarantine.keep(push, from, distrust, ctx.now) {
            ctx.event(Event::Quarantined { id, origin, reason });
        }
    }

    /// Takes the transactions with the selected causes out of the quarantine, because trust may have changed.
    /// Returns them with their senders.
    pub(crate) fn release_quarantine(
        &mut self,
        is_selected: fn(DistrustCause) -> bool,
        ctx: &mut Context,
    ) -> Vec<(Push, PeerId)> {
        let released = self.quarantine.take(is_selected);
        if !released.is_empty() {
            ctx.event(Event::QuarantineReleased { count: released.len() });
        }
        released
    }
}

/// Adds a protocol violation to a peer's score. Returns a ban if the score has become too high; the caller
/// enforces it.
pub(crate) fn score_evidence(evidence: Evidence, ctx: &mut Context) -> Option<Ban> {
    let Evidence { peer, kind, detail } = evidence;
    if peer == ctx.me {
        return None;
    }
    let length = ctx.reputation.charge(peer, kind, ctx.now.time)?;
    let until = ctx.now.wall.as_unix_ms().saturating_add(length.as_millis() as u64);
    Some(Ban {
        subject: Subject::Peer(peer),
        name: String::new(),
        by: BannedBy::Evidence,
        reason: format!("too much speaks against it; last ({}): {detail}", kind.as_str()),
        since: ctx.now.wall,
        until: Some(WallTime::from_unix_ms(until)),
    })
}
