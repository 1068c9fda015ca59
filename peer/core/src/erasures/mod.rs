//! Verifies, admits and saves erasures: the signed orders of a private register's owner to remove the bodies
//! of transactions. Owns `Timer::Erasures`.
//!
//! The `ErasureTable` itself is in `Context`, because every subsystem asks it. `exchange` repairs what a
//! member has missed, and `purge` removes the bytes from the disk and confirms that.
//!
//! An erasure passes through `verify`, `verified` and `saved`. To *admit* it is to accept it into the table.
//! A *summary* has checksums of a register's marks, by which two members find out whether they differ.

mod exchange;
mod purge;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

pub(crate) use self::exchange::send_summaries;
use self::purge::Purges;
use crate::context::timers::Timer;
use crate::context::{Context, Operations, Signal};
use crate::data::erasure::{ErasureMessage, SignedErasure};
use crate::data::register::{RegisterId, SignerCheck};
use crate::event::{Distrust, Event, EvidenceKind, Output, StoreFault, Verdict, Verifiable};
use crate::links::{Links, Session};
use crate::types::{LinkId, OpId, PeerId};
use crate::view::Size;

/// Most erasures that are being verified or saved. Further ones from other peers are dropped, and the next
/// exchange brings them again.
const PENDING_MAX: usize = 1024;
/// After a start or a failed write, erasures are saved again only while fewer than this many operations are
/// pending.
const SAVE_RETRIES_MAX: usize = 64;
/// Delay between saving an erasure and sending summaries to the members, so that a burst costs one exchange.
/// Guess: a WAN round trip.
const SUMMARY_DELAY: Duration = Duration::from_millis(200);
/// Delay before a failed write is retried. Guess.
const SAVE_RETRY_DELAY: Duration = Duration::from_secs(1);
/// Most refused erasures that are remembered, so that each is logged once. The set is cleared when it is
/// full.
const REPORTED_MAX: usize = 1024;

#[derive(Debug, Clone, Copy)]
pub(crate) enum ErasureSource {
    /// The local API, which waits for the reply with this token.
    Caller(u64),
    /// A backup of a peer that had admitted the erasure. The local API restores it, and waits for the reply
    /// with this token.
    Backup(u64),
    Peer(PeerId),
}

impl ErasureSource {
    fn token(self) -> Option<u64> {
        match self {
            Self::Caller(token) | Self::Backup(token) => Some(token),
            Self::Peer(_) => None,
        }
    }
}

#[derive(Debug)]
pub(crate) enum ErasureOperation {
    Verify(Arc<SignedErasure>, ErasureSource),
    /// Writes an erasure to the store. `token` identifies the caller that waits for the result, if any.
    Save {
        register: RegisterId,
        mark: u64,
        token: Option<u64>,
    },
}

#[derive(Debug, Default)]
pub(crate) struct Erasures {
    /// The register and mark of each admitted erasure that the store may not have applied.
    unsaved: BTreeSet<(RegisterId, u64)>,
    /// The entries of `unsaved` that have no pending write.
    to_retry: BTreeSet<(RegisterId, u64)>,
    /// Registers whose members are sent summaries when the timer fires.
    summaries_due: BTreeSet<RegisterId>,
    /// Marks of refused erasures that were logged.
    reported: BTreeSet<u64>,
    pub(crate) purges: Purges,
    pub(crate) operations: Operations<ErasureOperation>,
}

impl Erasures {
    pub(crate) fn size(&self) -> Size {
        Size { name: "erasures under way", len: self.operations.len(), max: PENDING_MAX + SAVE_RETRIES_MAX }
    }

    /// Schedules another write of the erasures that this peer has not confirmed, because a crash may have
    /// interrupted them.
    pub(crate) fn start(&mut self, ctx: &mut Context) {
        for (register, known) in ctx.erasures.iter() {
            let marks = known.marks_in_order();
            let unconfirmed = &marks[known.count_confirmed(&ctx.me, &marks)..];
            self.to_retry.extend(unconfirmed.iter().map(|mark| (*register, *mark)));
        }
        self.unsaved.clone_from(&self.to_retry);
        ctx.wake_at(Timer::Erasures, (!self.unsaved.is_empty()).then_some(ctx.now.time));
    }

    pub(crate) fn receive(
        &mut self,
        link: LinkId,
        from: PeerId,
        message: ErasureMessage,
        links: &mut Links,
        ctx: &mut Context,
    ) {
        match message {
            ErasureMessage::Summaries(summaries) => exchange::answer_summaries(link, summaries, links, ctx),
            ErasureMessage::List { register, range, marks } => {
                exchange::answer_list(link, register, range, marks, links, ctx);
            }
            ErasureMessage::Request { register, marks } => {
                exchange::send_erasures(link, register, marks, links, ctx);
            }
            ErasureMessage::Confirmations(confirmations) => {
                self.purges.receive(link, confirmations, links, ctx);
            }
            ErasureMessage::Records(records) => {
                for signed in records {
                    let register = signed.erasure.register;
                    let is_shared = exchange::may_exchange(link, register, links, ctx);
                    let has_room =
                        |session: &Session| self.operations.len() < session.share_of(PENDING_MAX, ctx);
                    if is_shared
                        && !ctx.erasures.has(&register, signed.mark())
                        && links.get(link).is_some_and(has_room)
                    {
                        self.verify(signed, ErasureSource::Peer(from), ctx);
                    }
                }
            }
        }
    }

    /// Requests the verification of an erasure, unless it is refused at once.
    pub(crate) fn verify(&mut self, signed: Arc<SignedErasure>, source: ErasureSource, ctx: &mut Context) {
        if self.operations.len() >= PENDING_MAX {
            let result = Err(format!("{PENDING_MAX} erasures are under way: try again in a moment"));
            return ctx.outputs.extend(source.token().map(|token| Output::DeclareReply { token, result }));
        }
        if let Err(reason) = check_authority(&signed, source, ctx) {
            return self.refuse(&signed, source, reason, ctx);
        }
        // An erasure that a member has already admitted stays valid even if its signer's certificate was
        // revoked since.
        let check = if matches!(source, ErasureSource::Caller(_)) {
            SignerCheck::Current
        } else {
            SignerCheck::Revoked
        };
        let op = self.operations.begin(ErasureOperation::Verify(signed.clone(), source), ctx);
        ctx.output(Output::Verify { op, item: Verifiable::Erasure(signed, check) });
    }

    /// Handles the result of a verification, and admits the erasure if it is valid. The erasure applies at
    /// once, before it is durable.
    ///
    /// Returns the register if this peer must suspend it (stop taking part in it). That happens if the table
    /// has no room for an erasure that other members apply: this peer would go on serving erased bodies.
    pub(crate) fn verified(&mut self, op: OpId, verdict: Verdict, ctx: &mut Context) -> Option<RegisterId> {
        let Some(ErasureOperation::Verify(signed, source)) = self.operations.end(op) else { return None };
        if let (Verdict::Forged(detail), ErasureSource::Peer(from)) = (&verdict, source) {
            ctx.report(from, EvidenceKind::BadSignature, detail.clone());
        }
        if let (Verdict::Untrusted(Distrust { reason, .. }), ErasureSource::Peer(_)) = (&verdict, source) {
            // Show the refusal in the status, but do not suspend the register: any member could forge such an
            // erasure.
            ctx.refusals.record(
                &signed.erasure.name,
                &format!("an erasure cannot be verified: {reason}"),
                ctx.now.time,
            );
        }
        let is_known = ctx.erasures.has(&signed.erasure.register, signed.mark());
        let checked = match verdict {
            Verdict::Valid if is_known => Ok(()),
            // Its signer may have been removed during the verification.
            Verdict::Valid => check_authority(&signed, source, ctx).and_then(|()| match source {
                ErasureSource::Caller(_) => ctx.erasures.check_register_room(&signed),
                ErasureSource::Backup(_) | ErasureSource::Peer(_) => Ok(()),
            }),
            Verdict::Forged(reason) | Verdict::Untrusted(Distrust { reason, .. }) => Err(reason),
        };
        if let Err(reason) = checked {
            self.refuse(&signed, source, reason, ctx);
            return None;
        }
        if !is_known {
            if let Err(reason) = ctx.erasures.check_domain_room(&signed, &ctx.registers) {
                self.refuse(&signed, source, reason, ctx);
                let is_applied_elsewhere = !matches!(source, ErasureSource::Caller(_));
                return is_applied_elsewhere.then_some(signed.erasure.register);
            }
            ctx.erasures.insert(signed.clone());
            ctx.signal(Signal::Erased(signed.clone()));
            let erasure = &signed.erasure;
            ctx.event(Event::Erased {
                register: erasure.name.clone(),
                signer: erasure.signer.clone(),
                count: erasure.ids.len(),
            });
            self.unsaved.insert((erasure.register, signed.mark()));
        }
        // A caller is answered only once the erasure is durable, also if it was known.
        if !is_known || source.token().is_some() {
            self.save(signed, source.token(), ctx);
        }
        None
    }

    fn save(&mut self, erasure: Arc<SignedErasure>, token: Option<u64>, ctx: &mut Context) {
        let register = erasure.erasure.register;
        let mark = erasure.mark();
        let op = self.operations.begin(ErasureOperation::Save { register, mark, token }, ctx);
        ctx.output(Output::SaveErasure { op, erasure });
    }

    /// Handles the store's answer to [`Output::SaveErasure`].
    pub(crate) fn saved(&mut self, op: OpId, result: Result<(), StoreFault>, ctx: &mut Context) {
        let Some(ErasureOperation::Save { register, mark, token }) = self.operations.end(op) else { return };
        if result.is_ok() && self.unsaved.remove(&(register, mark)) {
            self.to_retry.remove(&(register, mark));
            self.purges.request(register, ctx);
        } else if self.unsaved.contains(&(register, mark)) {
            self.to_retry.insert((register, mark));
        }
        // Tell the other members even if the write has failed: they must not wait for this disk.
        self.summaries_due.insert(register);
        ctx.wake_in(Timer::Erasures, if result.is_ok() { SUMMARY_DELAY } else { SAVE_RETRY_DELAY });
        if let Some(token) = token {
            let result =
                result.map_err(|fault| format!("the erasure applies, but is not stored yet: {fault}"));
            ctx.output(Output::DeclareReply { token, result });
        }
    }

    /// Retries writes, and sends summaries and new confirmations to the linked members. Runs on
    /// `Timer::Erasures`.
    pub(crate) fn follow_up(&mut self, links: &mut Links, ctx: &mut Context) {
        while self.operations.len() < SAVE_RETRIES_MAX
            && let Some((register, mark)) = self.to_retry.pop_first()
        {
            let erasure = ctx.erasures.entry(register).by_mark[&mark].clone();
            self.save(erasure, None, ctx);
        }
        if !self.to_retry.is_empty() {
            ctx.wake_in(Timer::Erasures, SAVE_RETRY_DELAY);
        }
        let due = std::mem::take(&mut self.summaries_due).into_iter();
        let members: BTreeSet<LinkId> =
            due.flat_map(|register| exchange::member_links(register, links, ctx)).collect();
        for link in members {
            send_summaries(link, links, ctx);
        }
        self.purges.forward(links, ctx);
    }

    /// Starts to remove erased bodies from the disk, if a purge is due. Runs on `Timer::Purge`.
    pub(crate) fn purge(&mut self, ctx: &mut Context) {
        let is_saved = |register: &RegisterId| {
            self.unsaved.range((*register, 0)..=(*register, u64::MAX)).next().is_none()
        };
        self.purges.start(is_saved, ctx);
    }

    /// Reports a refused erasure: to the caller that waits, or once to the log if another peer sent it.
    fn refuse(&mut self, signed: &SignedErasure, source: ErasureSource, reason: String, ctx: &mut Context) {
        let register = signed.erasure.name.clone();
        match source {
            ErasureSource::Caller(token) | ErasureSource::Backup(token) => {
                let result = Err(format!("an erasure in register {register} is refused: {reason}"));
                ctx.output(Output::DeclareReply { token, result });
            }
            ErasureSource::Peer(from) => {
                if self.reported.len() >= REPORTED_MAX {
                    self.reported.clear();
                }
                if self.reported.insert(signed.mark()) {
                    ctx.event(Event::ErasureRefused { register, from, reason });
                }
            }
        }
    }
}

/// Checks that this peer is a member of the register and that the signer is an owner. The error is a message
/// for the user.
///
/// A former owner's erasure is accepted if it comes from a backup, or from a member other than the signer. A
/// new member thus gets all past erasures, but a removed owner cannot add new ones.
fn check_authority(signed: &SignedErasure, source: ErasureSource, ctx: &Context) -> Result<(), String> {
    let erasure = &signed.erasure;
    let is_same_network = erasure.network == ctx.config.network;
    let register = ctx
        .registers
        .get(&erasure.register)
        .filter(|known| is_same_network && known.is_member && *known.name == erasure.name);
    let register = register.ok_or("this peer is not a member of that register")?;
    let was_admitted = match source {
        ErasureSource::Caller(_) => false,
        ErasureSource::Backup(_) => true,
        ErasureSource::Peer(from) => {
            from != PeerId::of_uri(&erasure.signer) && register.is_shared_with(&from)
        }
    };
    let declaration = register.declaration();
    if erasure.is_of_owner(&declaration)
        || was_admitted && erasure.is_of_present_or_former_owner(&declaration)
    {
        Ok(())
    } else {
        Err(format!("its signer {} is not an owner of the register", erasure.signer))
    }
}
