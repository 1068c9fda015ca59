//! Reports of missing members. A peer that receives one dials the member to confirm.
//!
//! This is like SWIM's suspicion messages (Das, Gupta, Motivala, DSN 2002), but a report is not trusted. It only makes the receiver
//! dial a member that it has no link to, and the receiver forwards it only if that dial fails. So a false report reaches only the
//! sender's linked peers and costs each one dial.
//!
//! A member that cannot be dialled is reported by the peers whose links to it were lost and not restored, and every receiver
//! forwards the report. If the member is alive, it receives the report too and signs a newer record, as SWIM's members refute a
//! suspicion.

use std::sync::Arc;
use std::time::Duration;

use rand::Rng;

use super::Membership;
use super::dialer::DIAL_PAUSE;
use super::failure::MISSED_SHARE;
use crate::context::{Context, Phase};
use crate::envelope::SignedRecord;
use crate::event::SendPriority;
use crate::links::Links;
use crate::message::{Message, Missing};
use crate::timers::Timer;
use crate::types::bounds::PUBLISHED_AHEAD_MS_MAX;
use crate::types::{LinkId, Now, PeerId};

/// Jitter for the dials of peers that receive the same report at the same time. Guess.
const SPREAD: Duration = Duration::from_millis(500);

impl Membership {
    /// Reports a member missing: the first dial since its last link failed, or it cannot be dialled and has not reconnected.
    pub(super) fn report_missing(&mut self, peer: &PeerId, links: &Links, ctx: &mut Context) {
        if let Some(member) = self.directory.roster.get(peer) {
            self.pass_on_missing(Missing::from(&*member.record), links, ctx);
        }
    }

    fn pass_on_missing(&mut self, missing: Missing, links: &Links, ctx: &mut Context) {
        // Without any link it is this peer that is cut off.
        if links.linked() > 0 {
            ctx.wake_at(Timer::News, self.exchange.add_missed(missing, ctx.now.time));
        }
    }

    /// Handles a report of missing members. Echoes those that are unknown here, so that the sender need not wait long for
    /// confirmation from other peers.
    pub(crate) fn hear_missing(
        &mut self,
        link: LinkId,
        peers: &[Missing],
        links: &mut Links,
        ctx: &mut Context,
    ) {
        let strangers = self.check_missing(peers, links, ctx);
        if !strangers.is_empty() {
            links.send(link, SendPriority::Control, Message::Missed { peers: strangers }, ctx);
        }
    }

    /// Processes a report. Returns the peers that are unknown here and were not reported before.
    fn check_missing(&mut self, peers: &[Missing], links: &mut Links, ctx: &mut Context) -> Vec<Missing> {
        let (now, forget_after) = (ctx.now.time, ctx.config.forget_after);
        let mut strangers = Vec::new();
        self.exchange.differs();
        for missing in peers {
            if missing.peer == ctx.me {
                self.refute_missing(missing, ctx);
                continue;
            }
            let Some(member) = self.directory.roster.get(&missing.peer) else {
                if self.exchange.note_stranger(*missing, now, forget_after) {
                    strangers.push(*missing);
                }
                continue;
            };
            let (known, can_be_dialled) = (&member.record.record, member.is_reachable);
            // For a dialable member a dial decides, so a newer record of the same process is ignored. Otherwise it refutes the report.
            let counts = if can_be_dialled {
                known.incarnation <= missing.incarnation
            } else {
                known.incarnation == missing.incarnation
                    && (known.sequence..=newest_sequence(ctx.now)).contains(&missing.sequence)
            };
            if !counts || !self.dialer.contacts.missed(missing.peer, now, forget_after) {
                continue;
            }
            if let Some(link) = links.of(&missing.peer).map(|session| session.link) {
                if !can_be_dialled {
                    links.send(link, SendPriority::Control, Message::Missed { peers: vec![*missing] }, ctx);
                }
                continue;
            }
            let spread = Duration::from_micros(ctx.rng.random_range(0..=SPREAD.as_micros() as u64));
            if self.dialer.contacts.doubt(missing.peer, now, now + spread, can_be_dialled) {
                if can_be_dialled {
                    ctx.wake_in(Timer::Dial, DIAL_PAUSE + spread);
                } else {
                    self.pass_on_missing(*missing, links, ctx);
                }
                ctx.wake_in(Timer::Forget, forget_after / MISSED_SHARE);
            }
        }
        strangers
    }

    /// Applies a report that arrived before this peer became known.
    pub(super) fn recall_missing(&mut self, peer: &PeerId, links: &mut Links, ctx: &mut Context) {
        let missing = self.exchange.take_stranger(peer, ctx.now.time, ctx.config.forget_after);
        if let Some(missing) = missing {
            self.check_missing(&[missing], links, ctx);
        }
    }

    /// Refutes a report about this peer. If it has no address for other peers to dial, it signs a newer record to show that it is alive.
    fn refute_missing(&mut self, missing: &Missing, ctx: &mut Context) {
        let is_answered = |own: &Arc<SignedRecord>| own.record.sequence > missing.sequence;
        if ctx.config.advertise.is_empty()
            && missing.incarnation == self.duplicates.advertised_incarnation(ctx.incarnation)
            && missing.sequence <= newest_sequence(ctx.now)
            && !self.directory.own().is_some_and(is_answered)
            && self.exchange.outnumber(missing.sequence)
        {
            self.sign_record(ctx.lifecycle.phase == Phase::Leaving, ctx);
        }
    }
}

/// The highest plausible sequence. Sequences are the signer's wall clock in ms, so no honest one is higher and any peer can exceed it.
fn newest_sequence(now: Now) -> u64 {
    now.wall.as_unix_ms() + PUBLISHED_AHEAD_MS_MAX
}
