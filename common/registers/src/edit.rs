//! Makes the next declaration of a private register, for an owner to sign.
//!
//! The caller describes the wanted state in an `Edit`. `Declaration::edited` checks that the signer may make
//! the change, and adds a grant or removal to the history for each role that differs.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::declaration::{Change, Declaration, Finality, Retention, Role, TransactionNumber};
use crate::name::trust_domain_of;
use crate::{DECLARATION_BYTES_MAX, RETENTION_AGE_MS_MIN};

/// Upper bounds of the encoded size: the fixed fields, what a URI takes besides its text, a grant, a removal.
/// Times count with six bytes, which last until 2109, and the number of a removal with three, which last for
/// two million declarations.
const FIXED_BYTES: usize = 1024;
const URI_BYTES: usize = 3;
const GRANT_BYTES: usize = 23;
const REMOVAL_BYTES: usize = 47;

/// What a member may do besides holding and reading.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Roles {
    /// It may publish.
    pub is_writer: bool,
    /// It may sign declarations.
    pub is_owner: bool,
}

/// Where the valid transactions of a removed writer end. [`PendingRemovals`](crate::PendingRemovals) decides
/// that.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Cutoff {
    /// The transactions up to this one stay valid, besides those that the removal keeps already.
    pub last_valid: Option<TransactionNumber>,
    /// All later transactions are void, also those that a member holds.
    pub is_final: bool,
}

/// The wanted state of a register.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Edit {
    /// All members, by SPIFFE URI. Any other member is removed.
    pub members: BTreeMap<String, Roles>,
    /// How long transactions are kept; `None`: for ever.
    pub retention_age_ms: Option<u64>,
    /// The last transaction of each writer that the signer knows of. If the edit removes a writer, the
    /// members report later ones.
    pub last_numbers: BTreeMap<String, TransactionNumber>,
    /// By the URI of a peer that this edit removes, or whose removal is pending.
    pub cutoffs: BTreeMap<String, Cutoff>,
    /// The earliest that the true time can be, by the clocks of the peers; `None` if no peer reports that. A
    /// longer retention records what had expired under the previous one, and every member deletes that. This
    /// time limits the record, so that a signer whose clock is ahead expires nothing early.
    pub earliest_unix_ms: Option<u64>,
}

impl Edit {
    /// The current state of the register: an edit that changes nothing.
    pub fn of(declaration: &Declaration) -> Self {
        let roles = |peer| Roles {
            is_writer: declaration.has(peer, Role::Writer),
            is_owner: declaration.has(peer, Role::Owner),
        };
        Self {
            members: declaration.with_role(Role::Member).map(|peer| (peer.to_owned(), roles(peer))).collect(),
            retention_age_ms: declaration.retention.age_ms,
            ..Self::default()
        }
    }

    /// Whether applying it would change members, roles, retention or a pending removal.
    pub fn changes(&self, declaration: &Declaration) -> bool {
        self.changes_roles_or_retention(declaration)
            || self.cutoffs.keys().any(|peer| declaration.pending_removal(peer).is_some())
    }

    fn changes_roles_or_retention(&self, declaration: &Declaration) -> bool {
        let now = Self::of(declaration);
        (&self.members, self.retention_age_ms) != (&now.members, now.retention_age_ms)
    }

    fn wants(&self, peer: &str, role: Role) -> bool {
        self.members.get(peer).is_some_and(|roles| match role {
            Role::Member => true,
            Role::Writer => roles.is_writer,
            Role::Owner => roles.is_owner,
        })
    }
}

/// Why a register cannot be changed in this way.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum EditError {
    #[error("{signer} is not an owner of register {register}: make the change at one of {owners}")]
    NotAnOwner { register: String, signer: String, owners: String },
    #[error("register {register} is declared by the operator: change spec.registers in the manifest")]
    OfOperator { register: String },
    #[error("{peer} cannot own register {register}: owners must be of its trust domain")]
    ForeignOwner { register: String, peer: String },
    #[error(
        "register {register} has no owner: run `sorcha-peer register recover {register}` on the peer that should own it"
    )]
    Ownerless { register: String },
    #[error("register {register} would have no owner: make another member an owner first")]
    NoOwner { register: String },
    #[error("the retention of register {register} is below one minute: choose a longer one")]
    ShortRetention { register: String },
    #[error(
        "register {register} has no room for more members: its history lists {peers} peers and {changes} changes; create a new register"
    )]
    Full { register: String, peers: usize, changes: usize },
}

impl Declaration {
    /// The next declaration, to be signed by `signer`. An edit that changes nothing only signs again.
    pub fn edited(&self, edit: &Edit, signer: &str, now_unix_ms: u64) -> Result<Self, EditError> {
        self.check_edit(edit, signer)?;
        self.with_edit(edit, signer, now_unix_ms)
    }

    /// The declaration by which `signer` claims the register: it becomes a member and the only owner. Another
    /// member follows it only with the consent of its administrator.
    pub fn recovered(&self, signer: &str, now_unix_ms: u64) -> Result<Self, EditError> {
        let register = self.name.clone();
        if self.is_of_operator() {
            return Err(EditError::OfOperator { register });
        }
        if trust_domain_of(signer) != trust_domain_of(&self.name) {
            return Err(EditError::ForeignOwner { register, peer: signer.to_owned() });
        }
        let mut edit = Edit::of(self);
        edit.members.values_mut().for_each(|roles| roles.is_owner = false);
        edit.members.entry(signer.to_owned()).or_default().is_owner = true;
        let next = self.with_edit(&edit, signer, now_unix_ms)?;
        Ok(Self { recoveries: self.recoveries.saturating_add(1), ..next })
    }

    fn with_edit(&self, edit: &Edit, signer: &str, now_unix_ms: u64) -> Result<Self, EditError> {
        let number = self.number.saturating_add(1);
        let signer = Arc::<str>::from(signer);
        let mut history = Vec::new();
        let mut has_grant = false;
        for peer in self.peers().chain(edit.members.keys().map(String::as_str)).collect::<BTreeSet<_>>() {
            let uri = Arc::<str>::from(peer);
            for role in Role::ALL {
                history.extend_from_slice(self.changes(peer, role));
                let is_grant = edit.wants(peer, role);
                if is_grant != self.is_granted(peer, role) {
                    // The transactions of a peer that had lost the right to publish before stay as they were.
                    let earlier = self.writer_removal(peer);
                    let last = earlier.map_or(edit.last_numbers.get(peer), |it| it.last_valid.as_deref());
                    let finality = match earlier {
                        _ if is_grant => Finality::Unstated,
                        Some(earlier) if role == Role::Writer => earlier.finality,
                        // Also for a reader, which another owner may just have made a writer.
                        _ => Finality::Pending,
                    };
                    let last_valid = last.filter(|_| !is_grant && role != Role::Owner).copied().map(Box::new);
                    let peer = uri.clone();
                    let by = signer.clone();
                    let at_unix_ms = now_unix_ms;
                    history.push(Change {
                        peer,
                        role,
                        is_grant,
                        by,
                        number,
                        at_unix_ms,
                        last_valid,
                        finality,
                    });
                    has_grant |= is_grant;
                }
            }
        }
        let mut next = Self { number, signer, issued_unix_ms: now_unix_ms, history, ..self.clone() };
        for (peer, cutoff) in &edit.cutoffs {
            next.apply_cutoff(peer, *cutoff);
        }
        if !edit.cutoffs.is_empty()
            && next.history.len() == self.history.len()
            && !edit.changes_roles_or_retention(self)
        {
            // The second step of a removal is no new change, so it keeps the number. Its later time makes it
            // replace the first step.
            next.number = self.number;
            next.issued_unix_ms = now_unix_ms.max(self.issued_unix_ms.saturating_add(1));
        }
        if !self.is_of_operator() {
            next.concurrent_removals.get_or_insert_default();
        }
        if edit.retention_age_ms != self.retention.age_ms {
            next.retention = Retention { age_ms: edit.retention_age_ms, number };
            let is_lengthened = |age_ms: &u64| edit.retention_age_ms.is_none_or(|new| new > *age_ms);
            if let Some(age_ms) = self.retention.age_ms.filter(is_lengthened) {
                let time_ms = edit.earliest_unix_ms.map_or(now_unix_ms, |earliest| earliest.min(now_unix_ms));
                next.expired_before_unix_ms = self.expired_before_unix_ms.max(time_ms.saturating_sub(age_ms));
            }
        }
        if has_grant && next.bytes_after_removing_all() > DECLARATION_BYTES_MAX {
            let peers = next.peers().count();
            let changes = next.history.len();
            return Err(EditError::Full { register: next.name, peers, changes });
        }
        Ok(next)
    }

    /// Applies a cutoff to the pending removal of a peer, and to the roles that this declaration takes from
    /// it.
    fn apply_cutoff(&mut self, peer: &str, cutoff: Cutoff) {
        let pending = self.pending_removal(peer).cloned();
        for change in self.history.iter_mut().filter(|change| &*change.peer == peer && !change.is_grant) {
            if change.number != self.number && pending.as_ref().is_none_or(|it| !it.is_same(change)) {
                continue;
            }
            if change.role != Role::Owner {
                change.last_valid = change.last_valid.take().max(cutoff.last_valid.map(Box::new));
            }
            if cutoff.is_final {
                change.finality = Finality::Final;
            }
        }
    }

    fn check_edit(&self, edit: &Edit, signer: &str) -> Result<(), EditError> {
        let register = self.name.clone();
        let is_founding = self.number == 0 && signer == &*self.founder;
        let mut owners = edit.members.iter().filter(|(_, roles)| roles.is_owner).map(|(peer, _)| peer);
        if edit.retention_age_ms.is_some_and(|age_ms| age_ms < RETENTION_AGE_MS_MIN) {
            return Err(EditError::ShortRetention { register });
        }
        if self.is_of_operator() {
            let is_allowed = signer == &*self.founder && owners.next().is_none();
            return if is_allowed { Ok(()) } else { Err(EditError::OfOperator { register }) };
        }
        if !is_founding && !self.has(signer, Role::Owner) {
            let owners = self.with_role(Role::Owner).collect::<Vec<_>>().join(", ");
            if owners.is_empty() {
                return Err(EditError::Ownerless { register });
            }
            return Err(EditError::NotAnOwner { register, signer: signer.to_owned(), owners });
        }
        if owners.clone().next().is_none() || is_founding && !edit.wants(signer, Role::Owner) {
            return Err(EditError::NoOwner { register });
        }
        match owners.find(|peer| trust_domain_of(peer) != trust_domain_of(&self.name)) {
            Some(peer) => Err(EditError::ForeignOwner { register, peer: peer.clone() }),
            None => Ok(()),
        }
    }

    /// An upper bound of the encoded size once every role is removed. Grants stop before that, so that a
    /// removal always fits.
    fn bytes_after_removing_all(&self) -> usize {
        let uris: usize = self.peers().map(|peer| peer.len() + URI_BYTES).sum();
        let grants = self.history.iter().filter(|change| change.is_grant).count();
        FIXED_BYTES + uris + grants * (GRANT_BYTES + REMOVAL_BYTES)
    }
}
