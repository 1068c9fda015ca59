//! Builds the status of this peer's private registers, for the API and for metrics. Nothing here changes any
//! state.
//!
//! The status combines three sources:
//!
//! - The register table has the members and their roles.
//! - The links show which members are connected, and which refuse the register.
//! - The quarantine shows which registers are incomplete, because it has some of their transactions.

use std::collections::{BTreeMap, BTreeSet};

use sorcha_registers::trust_domain_of;

use crate::context::Context;
use crate::context::erasure_table::RegisterErasures;
use crate::context::register_table::Register;
use crate::data::erasure::{ErasuresView, MemberErasures, MemberPresence};
use crate::data::register::{PendingRemovals, RegisterId, Role};
use crate::links::{Links, Session};
use crate::membership::Membership;
use crate::trust::Trust;
use crate::types::PeerId;
use crate::view::{RegisterCounts, RegisterView};

/// The parts of a peer that know the condition of its registers.
pub(super) struct RegisterViews<'a> {
    links: &'a Links,
    membership: &'a Membership,
    ctx: &'a Context,
    /// The origins of the quarantined transactions of each register.
    quarantined: BTreeMap<RegisterId, BTreeSet<PeerId>>,
}

impl<'a> RegisterViews<'a> {
    pub(super) fn new(links: &'a Links, membership: &'a Membership, trust: &Trust, ctx: &'a Context) -> Self {
        let quarantined = trust.quarantine.private_origins(|header| ctx.registers.is_valid(header));
        Self { links, membership, ctx, quarantined }
    }

    /// Counts the registers by condition. Those that this peer has left or suspended are not counted.
    pub(super) fn counts(&self) -> RegisterCounts {
        let links = self.links;
        let table = &self.ctx.registers;
        // The registers that a linked member refuses.
        let not_shared: BTreeSet<&RegisterId> = links
            .active()
            .flat_map(|session| {
                session
                    .registers
                    .refused
                    .keys()
                    .filter(move |id| table.may_disclose(Some(**id), &session.peer.id))
            })
            .collect();
        let mut counts = RegisterCounts { not_shared: not_shared.len(), ..RegisterCounts::default() };
        for (id, register) in table.iter().filter(|(id, _)| !table.participation(id).is_withdrawn()) {
            let is_alone = register.members.len() == 1;
            counts.conflicts += usize::from(register.conflict.is_some());
            counts.to_recover += usize::from(!register.has_owner || !register.claims.is_empty());
            if register.is_member {
                counts.held += 1;
                counts.of_operator += usize::from(register.is_of_operator);
                counts.single_holder += usize::from(is_alone);
                counts.unlinked +=
                    usize::from(!is_alone && !register.members.iter().any(|peer| links.is_linked(peer)));
                let is_own_domain = trust_domain_of(&register.name) == trust_domain_of(&self.ctx.uri);
                if !register.is_of_operator || !is_own_domain {
                    // Not a count: a checksum of the held registers that this peer's own operator has not
                    // founded.
                    counts.foreign_digest ^= u128::from_be_bytes(id.0);
                }
                counts.incomplete += usize::from(self.quarantined.contains_key(id));
            } else {
                counts.removed += 1;
            }
        }
        counts
    }

    /// The erasures of a register, and how many of them each member has confirmed. A former member is listed
    /// while it may still have an erased body.
    pub(super) fn erasures(&self, id: RegisterId, register: &Register) -> ErasuresView {
        let Self { links, membership, ctx, .. } = self;
        let none = RegisterErasures::default();
        let known = ctx.erasures.get(&id).unwrap_or(&none);
        let marks = known.marks_in_order();
        let view_member = |uri: &str| {
            let peer = PeerId::of_uri(uri);
            let is_away =
                !links.is_linked(&peer) && peer != ctx.me && membership.directory.uri_of(&peer).is_none();
            let presence = if is_away { MemberPresence::Away } else { MemberPresence::Online };
            MemberErasures { uri: uri.to_owned(), confirmed: known.count_confirmed(&peer, &marks), presence }
        };
        let declaration = register.declaration();
        let may_keep_bodies = |uri: &&str| {
            let was_removed =
                declaration.changes(uri, Role::Member).last().is_some_and(|change| !change.is_grant);
            was_removed && known.count_confirmed(&PeerId::of_uri(uri), &marks) < marks.len()
        };
        ErasuresView {
            erasures: marks.iter().map(|mark| known.by_mark[mark].clone()).collect(),
            members: declaration.with_role(Role::Member).map(view_member).collect(),
            former_members: declaration.peers().filter(may_keep_bodies).map(str::to_owned).collect(),
        }
    }

    /// Everything that the status shows of one register.
    pub(super) fn view(&self, id: RegisterId, register: &Register) -> RegisterView {
        let Self { links, membership, ctx, .. } = self;
        let declarations = register.declarations();
        let declaration = declarations.merged();
        let sessions = || register.members.iter().filter_map(|peer| links.active_link_to(peer));
        let linked_with = |is_selected: &dyn Fn(&Session) -> bool| -> Vec<PeerId> {
            sessions().filter(|session| is_selected(session)).map(|session| session.peer.id).collect()
        };
        let is_present = |peer: PeerId| peer == ctx.me || membership.directory.uri_of(&peer).is_some();
        let has_left = |peer: &PeerId| *peer != ctx.me && ctx.erasures.confirmation_of(&id, peer).has_left();
        // Whether a member's own retention is shorter than the one that the register declares.
        let keeps_less = |peer: &PeerId| {
            let linked = links.active_link_to(peer).map(|session| &session.holder);
            let announced = linked.or_else(|| ctx.holders.get(peer)).and_then(|holder| holder.keeping);
            let keeping = if *peer == ctx.me { Some(ctx.config.keeping()) } else { announced };
            keeping.is_some_and(|keeping| keeping.shortened_age(register.retention.age).is_some())
        };
        // The removal of a writer is pending while the members report which of its transactions they hold.
        let mut removals = PendingRemovals::decode(declaration, &register.reports);
        // A member that has left holds nothing, so no removal waits for it.
        for member in
            declaration.peers().filter(|uri| !register.reports.is_empty() && has_left(&PeerId::of_uri(uri)))
        {
            removals.report(member, |_| None);
        }
        RegisterView {
            id,
            declaration: declaration.clone(),
            signed: declarations.current().into_iter().map(|current| current.signed).collect(),
            for_claim: if register.is_owner { declaration.clone() } else { declarations.for_claim() },
            offered: register.offers().cloned().collect(),
            is_member: register.is_member,
            participation: ctx.registers.participation(&id),
            left: register.members.iter().copied().filter(has_left).collect(),
            uncovered: ctx.copy_checks.sole_copies(&id),
            keeping_less: register.members.iter().copied().filter(keeps_less).collect(),
            linked: linked_with(&|_| true),
            is_caught_up: register.is_caught_up || register.members.len() == 1,
            conflict: register.conflict.as_ref().map(|conflict| conflict.signer.clone()),
            is_later_namesake: register.is_later_namesake(),
            is_ambiguous: register.is_ambiguous(&ctx.uri),
            compared: linked_with(&|session| {
                session.registers.is_compared(ctx.now.time) && !session.registers.refused.contains_key(&id)
            }),
            refusing: linked_with(&|session| session.registers.refused.contains_key(&id)),
            removals,
            quarantined: self.quarantined.get(&id).into_iter().flatten().copied().collect(),
            refusal: ctx.refusals.reason(&register.name, &ctx.registers, ctx.now.time),
            is_owner_present: register.is_of_operator
                || declaration.with_role(Role::Owner).map(PeerId::of_uri).any(is_present),
        }
    }
}
