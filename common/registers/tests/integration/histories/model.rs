//! What the owners decided, and what each knew when it did. Uses none of the crate's rules.

use std::collections::BTreeSet;

use sorcha_registers::Role;

/// Index into [`Model::decisions`].
pub(crate) type DecisionId = usize;

/// One signed declaration.
#[derive(Debug)]
pub(crate) struct Decision {
    pub(crate) signer: usize,
    pub(crate) grants: BTreeSet<(usize, Role)>,
    pub(crate) removals: BTreeSet<(usize, Role)>,
    /// The members in the declaration.
    pub(crate) members: BTreeSet<usize>,
    /// The decisions that were on the signer's disk, and those that these knew of.
    pub(crate) knew: BTreeSet<DecisionId>,
    /// It claims the register, which ends what earlier owners decided against the claimant.
    pub(crate) is_recovery: bool,
}

/// A member has stored a transaction while it took its writer for a writer.
#[derive(Debug)]
pub(crate) struct Confirmation {
    pub(crate) writer: usize,
    pub(crate) sequence: u64,
    pub(crate) member: usize,
    /// All members that took the writer for a writer at that time.
    pub(crate) knew_grant: Vec<usize>,
}

#[derive(Debug, Default)]
pub(crate) struct Model {
    pub(crate) confirmations: Vec<Confirmation>,
    /// The machines whose removal an administrator has forced.
    pub(crate) forced: BTreeSet<usize>,
    /// The machines that have lost their disks, or were restored from a backup.
    pub(crate) replaced_disks: BTreeSet<usize>,
    pub(crate) decisions: Vec<Decision>,
}

impl Model {
    /// Whether the promise covers a transaction: no removal was forced, its member remains, and a credible
    /// member knew that the writer was one. An owner that has lost its office is not credible, because it
    /// could make up a grant afterwards.
    pub(crate) fn must_stay(&self, Confirmation { writer, member, knew_grant, .. }: &Confirmation) -> bool {
        let remains =
            |peer: &usize| !self.was_removed(*peer, Role::Member) && !self.replaced_disks.contains(peer);
        let former_owners = self.former_owners();
        remains(member)
            && !self.is_forced_out(*writer)
            && knew_grant.iter().any(|peer| remains(peer) && !former_owners.contains(peer))
    }

    /// Whether an administrator has forced the removal of this writer, or of an owner that made it a writer
    /// without the knowledge of that owner's remover.
    fn is_forced_out(&self, writer: usize) -> bool {
        let is_forced_grant = |(id, one): (DecisionId, &Decision)| {
            one.grants.contains(&(writer, Role::Writer))
                && self.forced.contains(&one.signer)
                && self.is_unseen_by_remover(id)
        };
        self.forced.contains(&writer) || self.decisions.iter().enumerate().any(is_forced_grant)
    }

    /// Whether the signer of a decision was removed as an owner by one that did not know of the decision.
    fn is_unseen_by_remover(&self, id: DecisionId) -> bool {
        let removal = (self.decisions[id].signer, Role::Owner);
        self.decisions.iter().any(|other| other.removals.contains(&removal) && !other.knew.contains(&id))
    }

    fn was_removed(&self, peer: usize, role: Role) -> bool {
        self.decisions.iter().any(|one| one.removals.contains(&(peer, role)))
    }

    /// The owners that were removed, and those that such an owner appointed without the knowledge of its
    /// remover.
    fn former_owners(&self) -> BTreeSet<usize> {
        let owners = |changes: &BTreeSet<(usize, Role)>| -> Vec<usize> {
            changes.iter().filter(|(_, role)| *role == Role::Owner).map(|(peer, _)| *peer).collect()
        };
        let mut wrongly_appointed = BTreeSet::new();
        for (id, one) in self.decisions.iter().enumerate() {
            if wrongly_appointed.contains(&one.signer) || self.is_unseen_by_remover(id) {
                wrongly_appointed.extend(owners(&one.grants));
            }
        }
        self.decisions.iter().flat_map(|one| owners(&one.removals)).chain(wrongly_appointed).collect()
    }

    /// These decisions, and all that they knew of.
    pub(crate) fn with_past(&self, ids: impl Iterator<Item = DecisionId>) -> BTreeSet<DecisionId> {
        ids.flat_map(|id| self.decisions[id].knew.iter().copied().chain([id])).collect()
    }

    /// Whether any of these decisions takes the role owner from a peer.
    pub(crate) fn removes_owner(&self, ids: &BTreeSet<DecisionId>, peer: usize) -> bool {
        ids.iter().any(|id| self.decisions[*id].removals.contains(&(peer, Role::Owner)))
    }

    /// Whether a decision gave a peer a role again, knowing of this removal.
    pub(crate) fn is_undone(&self, removal: DecisionId, (peer, role): (usize, Role)) -> bool {
        self.decisions.iter().any(|one| {
            one.grants.contains(&(peer, role)) && one.knew.contains(&removal)
                || one.is_recovery && one.signer == peer
        })
    }
}
