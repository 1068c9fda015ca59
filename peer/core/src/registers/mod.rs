//! Keeps the declarations of private registers: verifies, admits and saves them, and tells the other members.
//! A declaration comes from another peer, the local API or the operator.
//!
//! The `RegisterTable` itself is in `Context`, because every subsystem asks it. `exchange` repairs what a
//! member has missed, and `reports` tells the other members what this peer holds of a removed writer.
//!
//! A declaration passes through `receive_declaration`, `verified` and `saved`. To *admit* it is to accept it
//! into the table. A *digest* is a short hash of declarations, by which two members find out whether they
//! differ.
//!
//! An owner that was removed could go on signing declarations. So it matters whether the sender is a witness
//! of the declaration. The removals in a witnessed declaration apply for good.

mod exchange;
mod reports;
mod summary;
pub(crate) mod withdrawal;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use sorcha_registers::{Provenance, REGISTERS_MAX, Sender, trust_domain_of};

use self::exchange::Outgoing;
use crate::config::DeclaredBy;
use crate::context::register_table::{AdmitError, Register, RegisterTable};
use crate::context::timers::Timer;
use crate::context::{Context, Operations, Signal};
use crate::data::register::{
    Declaration, RegisterId, Role, SignedDeclaration, SignerCheck, StoredRegister, TransactionNumber,
};
use crate::event::{Distrust, Event, EvidenceKind, Output, StoreFault, Verdict, Verifiable};
use crate::links::{Links, Session};
use crate::types::{LinkId, OpId, PeerId};
use crate::view::Size;

pub(crate) use self::exchange::{
    answer_digest, answer_list, answer_requests, link_ready, request_untrusted, send_digest,
};
pub(crate) use self::reports::send_reports;

/// Most declarations that are being verified or saved. Further ones from other peers are dropped, and the
/// next exchange brings them again.
const PENDING_MAX: usize = 2048;
/// Delay between a change and sending digests to the register's members, so that a burst of changes costs one
/// exchange. Guess: a WAN round trip.
const DIGEST_DELAY: Duration = Duration::from_millis(200);
/// Added to `DIGEST_DELAY` for each register, because an exchange reads every shared register. That makes 2 s
/// with 10,000 registers.
const DIGEST_DELAY_PER_REGISTER: Duration = Duration::from_micros(200);
/// Delay before a failed write is retried. Guess.
const SAVE_RETRY_DELAY: Duration = Duration::from_secs(1);

#[derive(Debug, Clone, Copy)]
pub(crate) enum DeclarationSource {
    /// The local API or the operator, which waits for the reply with this token.
    Caller(u64),
    /// A caller that restores the declaration from a backup. `is_witnessed`: the peer that was backed up was
    /// a witness of it.
    Backup { token: u64, is_witnessed: bool },
    /// Another peer. `is_witness`: that peer says that it is a witness of the declaration.
    Link { link: LinkId, peer: PeerId, is_witness: bool },
}

impl DeclarationSource {
    fn token(self) -> Option<u64> {
        match self {
            Self::Caller(token) | Self::Backup { token, .. } => Some(token),
            Self::Link { .. } => None,
        }
    }

    /// Returns on whose word a declaration from this source is admitted, and the most lenient state that its
    /// signer's certificate may have: `Current`, `Superseded` or even `Revoked`. `known` is this peer's
    /// merged declaration of the register, if any.
    fn admission_rules(
        self,
        signed: &SignedDeclaration,
        known: Option<&Declaration>,
        links: &Links,
        ctx: &Context,
    ) -> (Provenance, SignerCheck) {
        let offered = &*signed.declaration;
        match self {
            // The administrator consents to a declaration that was already verified when another peer offered
            // it.
            Self::Caller(_) if ctx.registers.awaits_consent(signed) => {
                (Provenance::Administrator, SignerCheck::Revoked)
            }
            Self::Caller(_) if *offered.signer == *ctx.uri => (Provenance::Own, SignerCheck::Current),
            Self::Caller(_) => (Provenance::Peer, SignerCheck::Current),
            Self::Backup { is_witnessed, .. } => {
                let unwitnessed =
                    if *offered.signer == *ctx.uri { Provenance::Own } else { Provenance::Peer };
                (
                    if is_witnessed { Provenance::Witness } else { unwitnessed },
                    SignerCheck::of_stored(offered, known),
                )
            }
            Self::Link { link, is_witness, .. } => {
                let uri = links.get(link).map_or("", |session| &session.peer.uri);
                let sender = Sender { uri, is_witness };
                (sender.provenance(offered, known, &ctx.uri), sender.signer_check(offered, known))
            }
        }
    }
}

#[derive(Debug)]
pub(crate) enum DeclarationOperation {
    Verify(Arc<SignedDeclaration>, DeclarationSource),
    /// Writes a register to the store. `token` identifies the caller that waits for the result, if any.
    Save {
        id: RegisterId,
        token: Option<u64>,
    },
    /// Reads the number of the last stored transaction of each removed writer.
    ReadLastNumbers(RegisterId),
}

#[derive(Debug, Default)]
pub(crate) struct Registers {
    /// Registers whose last change could not be written.
    unsaved: BTreeSet<RegisterId>,
    /// The latest pending write of each register.
    saving: BTreeMap<RegisterId, OpId>,
    /// The pending `ReadLastNumbers` of each register. A write removes the entry, because it makes the answer
    /// out of date.
    reading: BTreeMap<RegisterId, OpId>,
    /// Registers with a declaration that this peer has signed, and sends only after the write has finished.
    /// Each has the members that the declaration has removed.
    held_back: BTreeMap<RegisterId, Vec<PeerId>>,
    /// Linked members that are sent a digest when the timer fires.
    digests_due: BTreeSet<PeerId>,
    pub(crate) operations: Operations<DeclarationOperation>,
}

impl Registers {
    /// Only `PENDING_MAX` is enforced; the other bounds are allowances. `unsaved` has at most one entry for
    /// each register, and twice `REGISTERS_MAX` covers this peer's trust domain and one more. Writes and
    /// reads that this peer starts itself, as in `follow_up`, are never refused, so `operations` is allowed
    /// that many writes beyond `PENDING_MAX`, and another `REGISTERS_MAX` for `ReadLastNumbers`.
    pub(crate) fn sizes(&self) -> [Size; 2] {
        let pending_max = PENDING_MAX + 3 * REGISTERS_MAX;
        [
            Size { name: "registers to be saved again", len: self.unsaved.len(), max: 2 * REGISTERS_MAX },
            Size { name: "declarations under way", len: self.operations.len(), max: pending_max },
        ]
    }

    /// Loads the stored registers, and saves two kinds of them again. If a register has invalid transactions,
    /// the write makes the store set those aside. If this peer has yet to report on a removed writer, the
    /// write triggers the report.
    pub(crate) fn start(&mut self, stored: Vec<StoredRegister>, ctx: &mut Context) {
        let invalid = stored.iter().filter(|register| register.has_invalid);
        self.unsaved
            .extend(invalid.filter_map(|register| Some(register.declarations.first()?.declaration.id())));
        ctx.registers = RegisterTable::load(stored, &ctx.uri);
        let unreported = ctx.registers.iter().filter(|(_, register)| register.needs_report(&ctx.uri));
        self.unsaved.extend(unreported.map(|(id, _)| *id));
        ctx.wake_at(Timer::Registers, (!self.unsaved.is_empty()).then_some(ctx.now.time));
    }

    /// Requests verification of a declaration, unless it is already known or is refused at once.
    pub(crate) fn receive_declaration(
        &mut self,
        signed: Arc<SignedDeclaration>,
        source: DeclarationSource,
        links: &mut Links,
        ctx: &mut Context,
    ) {
        let declaration = &signed.declaration;
        let id = signed.declaration.id();
        if let DeclarationSource::Link { link, .. } = source
            && ctx.registers.check_takes_part(&declaration.name).is_err()
        {
            return withdrawal::send_refusal(link, id, links, ctx);
        }
        // Where only the operator may declare registers in this peer's trust domain, other signers cannot add
        // a new one.
        let is_reserved = ctx.config.registers.declared_by == DeclaredBy::Operator
            && trust_domain_of(&declaration.name) == trust_domain_of(&ctx.uri)
            && !declaration.is_of_operator();
        if declaration.network != ctx.config.network {
            let reason = format!("it belongs to network '{}'", declaration.network);
            return refuse(&signed, source, &AdmitError::Refused(reason), links, ctx);
        }
        if is_reserved && ctx.registers.get(&id).is_none() {
            let reason = "only the operator declares registers of this trust domain (registers.declaredBy)";
            return refuse(&signed, source, &AdmitError::Refused(reason.to_owned()), links, ctx);
        }
        let known = ctx.registers.get(&id).map(Register::declarations);
        let (provenance, check) =
            source.admission_rules(&signed, known.as_ref().map(|known| &**known.merged()), links, ctx);
        match source {
            DeclarationSource::Link { link, .. }
                if known.is_some_and(|known| known.knows(&signed, provenance)) =>
            {
                // The declaration is already known. If it lists both peers as members, the sender may not
                // know that one of them has been removed since.
                let are_members = |session: &Session| {
                    [&session.peer.uri, &ctx.uri].iter().all(|uri| declaration.has(uri, Role::Member))
                };
                if links.get(link).is_some_and(are_members) {
                    exchange::notify_if_removed(link, [id], links, ctx);
                    exchange::correct_membership(link, declaration, links, ctx);
                    exchange::refuse_without_notice(link, declaration, links, ctx);
                }
            }
            // The link has ended, or too many declarations are pending: see `PENDING_MAX`.
            DeclarationSource::Link { link, .. }
                if links
                    .get(link)
                    .is_none_or(|session| self.operations.len() >= session.share_of(PENDING_MAX, ctx)) => {}
            DeclarationSource::Caller(token) | DeclarationSource::Backup { token, .. }
                if self.operations.len() >= PENDING_MAX =>
            {
                let result =
                    Err(format!("{PENDING_MAX} changes to registers are under way: try again in a moment"));
                ctx.output(Output::DeclareReply { token, result });
            }
            _ => {
                let op = self.operations.begin(DeclarationOperation::Verify(signed.clone(), source), ctx);
                let item = match source {
                    DeclarationSource::Backup { .. } => Verifiable::RestoredDeclaration(signed, check),
                    _ => Verifiable::Declaration(signed, check),
                };
                ctx.output(Output::Verify { op, item });
            }
        }
    }

    /// Handles the result of a verification, and admits the declaration if it is valid. The declaration
    /// applies at once, before it is durable, because it may remove a member.
    pub(crate) fn verified(&mut self, op: OpId, verdict: Verdict, links: &mut Links, ctx: &mut Context) {
        let Some(DeclarationOperation::Verify(signed, source)) = self.operations.end(op) else { return };
        if let (Verdict::Forged(detail), DeclarationSource::Link { peer: from, .. }) = (&verdict, source) {
            ctx.report(from, EvidenceKind::BadSignature, detail.clone());
        }
        let id = signed.declaration.id();
        if let (Verdict::Untrusted(_), DeclarationSource::Link { link, .. }) = (&verdict, source)
            && let Some(session) = links.get_mut(link)
        {
            session.registers.note_untrusted(id);
        }
        // The sender may have been removed during the verification.
        let known = ctx.registers.get(&id).map(Register::declaration);
        let (provenance, _) = source.admission_rules(&signed, known.as_deref(), links, ctx);
        let admitted = match verdict {
            Verdict::Valid => ctx.registers.admit(signed.clone(), provenance, &ctx.uri),
            Verdict::Forged(reason) | Verdict::Untrusted(Distrust { reason, .. }) => {
                Err(AdmitError::Refused(reason))
            }
        };
        let token = source.token();
        let admitted = match admitted {
            Err(error) => return refuse(&signed, source, &error, links, ctx),
            // The declaration is known, but an earlier write may have failed. Save again: the caller is
            // answered only once it is durable.
            Ok(None) if token.is_some() => return self.save(id, token, ctx),
            Ok(None) => return,
            Ok(Some(admitted)) => admitted,
        };
        // The register is new here, so this peer may lack the earlier declarations that appointed its owners.
        if let (None, DeclarationSource::Link { link, .. }) = (&known, source) {
            exchange::request_proofs(link, [id], links, ctx);
        }
        // The new register has replaced another one of the same name, which has thus changed too.
        if let Some(replaced) = admitted.replaced {
            self.save(replaced, None, ctx);
            ctx.signal(Signal::RegisterChanged { id: replaced, removed: Vec::new() });
        }
        self.save(id, token, ctx);
        ctx.signal(Signal::RegisterChanged { id, removed: admitted.removed.clone() });
        let Some(register) = ctx.registers.get_mut(&id) else { return };
        // A declaration that this peer has just signed is sent to other members only after its write has
        // finished.
        register.is_held_back |= token.is_some() && provenance == Provenance::Own;
        let declaration = register.declaration();
        let is_member = register.is_member;
        let is_held_back = register.is_held_back;
        ctx.event(Event::RegisterChanged {
            register: declaration.name.clone(),
            number: declaration.number,
            is_member,
            signer: signed.declaration.signer.to_string(),
            changes: summary::describe_changes(known.as_deref(), &declaration, &ctx.uri),
        });
        if is_held_back {
            self.held_back.entry(id).or_default().extend(admitted.removed);
        } else {
            // A change is urgent if a local caller has made it, or if it removes a member.
            let is_urgent = token.is_some() || !admitted.removed.is_empty();
            self.spread(id, is_urgent, &admitted.removed, links, ctx);
        }
    }

    /// Tells linked members of a change, and removed ones of their removal. `is_urgent`: members get the
    /// declarations at once, without comparing first.
    pub(crate) fn spread(
        &mut self,
        id: RegisterId,
        is_urgent: bool,
        removed: &[PeerId],
        links: &mut Links,
        ctx: &mut Context,
    ) {
        let Some(register) = ctx.registers.get(&id) else { return };
        let declarations = register.declarations();
        let members = register.members.clone();
        for peer in members.iter().chain(removed) {
            let Some(session) = links.active_link_to_mut(peer) else {
                continue;
            };
            session.registers.reset(id);
            let link = session.link;
            if members.binary_search(peer).is_err() {
                exchange::notify_if_removed(link, [id], links, ctx);
            } else if is_urgent {
                // Send the declarations even if this peer has just removed itself, because no other peer may
                // know of that yet.
                Outgoing { declarations: declarations.current(), ..Outgoing::default() }
                    .send(link, links, ctx);
            }
            self.digests_due.insert(*peer);
        }
        plan_follow_up(ctx);
    }

    /// Writes the register's current state to the store. `token` identifies the caller that waits for the
    /// result, if any.
    pub(crate) fn save(&mut self, id: RegisterId, token: Option<u64>, ctx: &mut Context) {
        self.unsaved.remove(&id);
        self.reading.remove(&id);
        let op = self.operations.begin(DeclarationOperation::Save { id, token }, ctx);
        self.saving.insert(id, op);
        ctx.output(Output::SaveRegister { op, update: Arc::new(ctx.registers.update(id, &ctx.uri)) });
    }

    /// Handles the store's answer to [`Output::SaveRegister`]. Returns the register if all its changes are
    /// durable.
    pub(crate) fn saved(
        &mut self,
        op: OpId,
        result: Result<(), StoreFault>,
        links: &mut Links,
        ctx: &mut Context,
    ) -> Option<RegisterId> {
        let Some(DeclarationOperation::Save { id, token }) = self.operations.end(op) else { return None };
        // Each write has the whole register, so only the last one counts.
        let is_last = self.saving.get(&id) == Some(&op);
        if is_last {
            self.saving.remove(&id);
        }
        // Send the declaration even if the write has failed: a member's removal must not wait for a broken
        // disk.
        if is_last && let Some(removed) = self.held_back.remove(&id) {
            if let Some(register) = ctx.registers.get_mut(&id) {
                register.is_held_back = false;
            }
            // `true`: the members get the declarations at once.
            self.spread(id, true, &removed, links, ctx);
        }
        if is_last && result.is_err() {
            self.unsaved.insert(id);
            ctx.wake_in(Timer::Registers, SAVE_RETRY_DELAY);
        }
        let saved = (is_last && result.is_ok()).then_some(id);
        // The store of a suspended register hides its transactions, so the report waits until this peer has
        // rejoined.
        if saved.is_some()
            && !ctx.registers.participation(&id).is_withdrawn()
            && ctx.registers.get(&id).is_some_and(|register| register.needs_report(&ctx.uri))
        {
            let op = self.operations.begin(DeclarationOperation::ReadLastNumbers(id), ctx);
            self.reading.insert(id, op);
            ctx.output(Output::ReadLastNumbers { op, register: id });
        }
        if let Some(token) = token {
            let result =
                result.map_err(|fault| format!("the change applies, but is not stored yet: {fault}"));
            ctx.output(Output::DeclareReply { token, result });
        }
        saved
    }

    /// Reports this peer's last transaction of each removed writer, from the store's answer to
    /// [`Output::ReadLastNumbers`]. If the read has failed (`None`), it is retried after another write.
    pub(crate) fn report_last_numbers(
        &mut self,
        op: OpId,
        numbers: Option<Vec<(PeerId, TransactionNumber)>>,
        links: &Links,
        ctx: &mut Context,
    ) {
        let Some(DeclarationOperation::ReadLastNumbers(id)) = self.operations.end(op) else { return };
        if self.reading.get(&id) != Some(&op) {
            return;
        }
        self.reading.remove(&id);
        let Some(numbers) = numbers.map(BTreeMap::from_iter) else {
            self.unsaved.insert(id);
            return ctx.wake_in(Timer::Registers, SAVE_RETRY_DELAY);
        };
        let last_stored = |writer: &str| numbers.get(&PeerId::of_uri(writer)).copied();
        let Some(register) = ctx.registers.get_mut(&id) else { return };
        if register.update_removals(|removals, _| removals.report(&ctx.uri, last_stored)) {
            self.spread_reports(id, links, ctx);
        }
    }

    pub(crate) fn receive_reports(
        &mut self,
        link: LinkId,
        reports: Vec<(RegisterId, Bytes)>,
        links: &mut Links,
        ctx: &mut Context,
    ) {
        for id in reports::merge_reports(link, reports, links, ctx) {
            self.spread_reports(id, links, ctx);
        }
    }

    /// Saves the changed reports of a register. When the timer fires, they are sent to the linked members,
    /// and the transactions that have become valid are fetched.
    pub(crate) fn spread_reports(&mut self, id: RegisterId, links: &Links, ctx: &mut Context) {
        let Some(register) = ctx.registers.get(&id) else { return };
        self.digests_due.extend(register.members.iter().filter(|peer| links.is_linked(peer)));
        ctx.event(Event::RemovalReported { register: register.name.to_string() });
        ctx.signal(Signal::RegisterChanged { id, removed: Vec::new() });
        self.save(id, None, ctx);
        plan_follow_up(ctx);
    }

    /// Repeats failed writes, and sends digests and reports to the members of registers that have changed.
    /// Returns those members.
    pub(crate) fn follow_up(&mut self, links: &mut Links, ctx: &mut Context) -> BTreeSet<PeerId> {
        for id in std::mem::take(&mut self.unsaved) {
            self.save(id, None, ctx);
        }
        for peer in &self.digests_due {
            send_digest(peer, links, ctx);
            if let Some(link) = links.active_link_to(peer).map(|session| session.link) {
                send_reports(link, links, ctx);
            }
        }
        std::mem::take(&mut self.digests_due)
    }

    /// Handles a frame with declarations. `is_witness`: the sender says that it is a witness of them.
    pub(crate) fn receive(
        &mut self,
        link: LinkId,
        declarations: Vec<Arc<SignedDeclaration>>,
        is_witness: bool,
        links: &mut Links,
        ctx: &mut Context,
    ) {
        let Some(session) = links.get_mut(link) else { return };
        let peer = session.peer.id;
        for signed in &declarations {
            session.registers.refused.remove(&signed.declaration.id());
        }
        for signed in declarations {
            self.receive_declaration(signed, DeclarationSource::Link { link, peer, is_witness }, links, ctx);
        }
    }
}

/// Sets the timer that runs `Registers::follow_up`.
fn plan_follow_up(ctx: &mut Context) {
    ctx.wake_in(Timer::Registers, DIGEST_DELAY + DIGEST_DELAY_PER_REGISTER * ctx.registers.size().len as u32);
}

/// Reports a declaration that is not admitted, to the log and to its source.
fn refuse(
    signed: &SignedDeclaration,
    source: DeclarationSource,
    error: &AdmitError,
    links: &mut Links,
    ctx: &mut Context,
) {
    let register = signed.declaration.name.clone();
    let id = signed.declaration.id();
    match source {
        DeclarationSource::Caller(token) | DeclarationSource::Backup { token, .. } => {
            let result = Err(format!("the change to register {register} is refused: {error}"));
            ctx.output(Output::DeclareReply { token, result });
        }
        DeclarationSource::Link { link, peer: from, .. } => {
            // The answer is the same for an unknown register and for one that is not shared with the sender,
            // so it does not reveal which registers exist.
            if !ctx.registers.may_disclose(Some(id), &from) {
                Outgoing { refused: vec![id], ..Outgoing::default() }.send(link, links, ctx);
                exchange::notify_if_removed(link, [id], links, ctx);
                exchange::correct_membership(link, &signed.declaration, links, ctx);
            }
            if let AdmitError::Refused(reason) = error {
                ctx.refusals.record(&register, reason, ctx.now.time);
            }
            ctx.event(Event::DeclarationRefused { register, from, reason: error.to_string() });
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::config::{Identity, ProtocolConfig};
    use crate::context::StoreStatus;
    use crate::types::{Now, WallTime};

    #[test]
    fn the_status_names_a_refused_register_unless_it_is_not_meant_for_this_peer() {
        let sender = "spiffe://example.org/net/alice";
        let signed = SignedDeclaration {
            declaration: Declaration::founded("net", "example.org/orders", sender, [7; 16]).into(),
            signed: Bytes::new(),
            signature: Bytes::new(),
            certificate: Bytes::new(),
        };
        let source =
            DeclarationSource::Link { link: LinkId(1), peer: PeerId::of_uri(sender), is_witness: false };
        for (error, is_named) in
            [(AdmitError::NotListed, false), (AdmitError::Refused("no room".into()), true)]
        {
            let store = StoreStatus::new(0, WallTime::default());
            let mut ctx =
                Context::new(ProtocolConfig::default(), Identity::default(), 1, 1, store, Now::default());
            refuse(&signed, source, &error, &mut Links::default(), &mut ctx);
            let named = ctx.refusals.views(&ctx.registers, ctx.now.time);
            assert_eq!(named.len(), usize::from(is_named), "{error}");
        }
    }
}
