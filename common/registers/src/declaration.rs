//! The data of a declaration, and the rules to query, merge and validate it.
//!
//! The changes of one peer in one role alternate: granted, removed, granted. Two declarations merge entry by
//! entry, and the longer list of changes counts (a causal-length set: Yu and Rostad, PaPoC 2020). So a
//! removal wins over a grant that knew of no removal. `resolve` also lets a removal win over a grant that
//! knew only of a different removal.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use sha2::{Digest, Sha256};

use crate::name::{RegisterId, full_name, operator_uri, trust_domain_of};

/// Bytes of a network id, a DNS label.
const NETWORK_BYTES_MAX: usize = 63;
/// Bytes of a SPIFFE URI: more than the longest trust domain, network id and peer name take together.
const URI_BYTES_MAX: usize = 640;

/// Entries of [`Declaration::concurrent_removals`]; the earliest is dropped. They fit into the room that
/// every declaration reserves.
const CONCURRENT_REMOVALS_MAX: usize = 32;

/// What a peer may do with a register. Writers and owners must be members too.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Role {
    /// Holds and reads all transactions, also those from before it joined.
    Member,
    /// Publishes.
    Writer,
    /// Signs declarations.
    Owner,
}

impl Role {
    /// All roles, in order.
    pub const ALL: [Self; 3] = [Self::Member, Self::Writer, Self::Owner];

    /// The word used in output and logs.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Member => "member",
            Self::Writer => "writer",
            Self::Owner => "owner",
        }
    }
}

/// The place of a transaction among those of its origin in one register.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub struct TransactionNumber {
    /// The origin's incarnation.
    pub incarnation: u64,
    /// From 1 in each incarnation.
    pub sequence: u64,
}

impl TransactionNumber {
    /// After every transaction.
    pub const MAX: Self = Self { incarnation: u64::MAX, sequence: u64::MAX };
    /// The last valid transaction in a removal that voids none. Only a writer has [`Self::MAX`].
    pub const UNLIMITED: Self = Self { incarnation: u64::MAX, sequence: u64::MAX - 1 };
}

/// Whether the last valid transaction in a removal can still rise. The numbers are encoded.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Finality {
    /// In a grant, and in older declarations, which lack this field. Such a removal counts as final.
    Unstated = 0,
    /// Later transactions stay valid too, if a member stored them before it learnt of the removal.
    Pending = 1,
    /// All members have reported what they hold, or an administrator has forced the removal.
    Final = 2,
}

/// One grant or removal of a role.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Change {
    /// SPIFFE URI of the peer concerned.
    pub peer: Arc<str>,
    pub role: Role,
    /// Whether the role was granted; otherwise it was removed.
    pub is_grant: bool,
    /// SPIFFE URI of the owner that made the change.
    pub by: Arc<str>,
    /// Number of the declaration that made it.
    pub number: u32,
    /// When it was made, by that owner's clock.
    pub at_unix_ms: u64,
    /// Set only in a removal: the peer's last transaction that stays valid, if it had published any. Boxed,
    /// because few changes have one.
    pub last_valid: Option<Box<TransactionNumber>>,
    /// Whether `last_valid` can still rise. In the removal of an owner it applies to the writers that this
    /// owner had added unseen.
    pub finality: Finality,
}

impl Change {
    /// Decides between two changes at the same position in the history of a peer and role. The higher rank
    /// wins the merge: the change that keeps more transactions valid, then the earlier change.
    fn rank(&self) -> impl Ord {
        (&self.last_valid, Reverse(self.at_unix_ms), self.number, &self.by, self.finality)
    }

    /// Merges another change at the same position in the history.
    fn merge(&mut self, other: &Self) {
        let is_stated = self.finality.max(other.finality) != Finality::Unstated;
        if self.rank() < other.rank() {
            *self = other.clone();
        }
        // An older removal without a finality was signed without asking the members, so it must not end the
        // wait for their reports.
        if is_stated {
            self.finality = self.finality.max(Finality::Pending);
        }
    }

    /// Whether two changes of one peer and role were made by the same declaration.
    pub(crate) fn is_same(&self, other: &Self) -> bool {
        (self.is_grant, self.number, self.at_unix_ms, &self.by)
            == (other.is_grant, other.number, other.at_unix_ms, &other.by)
    }

    /// Identifies a removal. From the highest bits: 24 of the declaration's number, so that later ones have
    /// higher ids; 24 that name the peer and the role; 16 that name the owner and the time.
    pub(crate) fn id(&self) -> u64 {
        let hash = |text: &str, bytes: &[u8]| {
            let hash = Sha256::new().chain_update(text).chain_update(bytes).finalize();
            u64::from_be_bytes(*hash.first_chunk().expect("SHA-256 has 32 bytes"))
        };
        let subject = hash(&self.peer, &[self.role as u8]) >> 40;
        u64::from(self.number.min(0xff_ffff)) << 40
            | subject << 16
            | hash(&self.by, &self.at_unix_ms.to_be_bytes()) >> 48
    }
}

/// How long members keep a register's transactions. In a merge the value set by the higher-numbered
/// declaration wins, then the longer age.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Retention {
    /// `None`: for ever.
    pub age_ms: Option<u64>,
    /// Number of the declaration that set it.
    pub number: u32,
}

impl Retention {
    fn rank(self) -> (u32, u64) {
        (self.number, self.age_ms.unwrap_or(u64::MAX))
    }
}

/// The time from one grant of the role owner to a peer until its removal. A peer that is made an owner again
/// begins another term, so that nothing that it signed in between counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Term<'a> {
    /// SPIFFE URI.
    pub(crate) owner: &'a str,
    /// Position of the grant among the peer's changes in that role: 0, 2, 4, ...
    pub(crate) grant: usize,
    /// See [`Declaration::recoveries`].
    pub(crate) recoveries: u32,
}

/// Everything that one owner knew and decided about a register when it signed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Declaration {
    pub network: String,
    /// `<trust domain>/<name>`.
    pub name: String,
    /// SPIFFE URI of the peer or operator that created the register.
    pub founder: Arc<str>,
    /// Random; zero in a register of the operator, which keeps no state.
    pub nonce: [u8; 16],
    /// One more than the highest number that the signer knew.
    pub number: u32,
    /// SPIFFE URI of the owner that signs.
    pub signer: Arc<str>,
    /// When it was signed. The signer's certificate must have been valid then.
    pub issued_unix_ms: u64,
    /// How long transactions are kept.
    pub retention: Retention,
    /// Transactions published before this had expired under an earlier, shorter retention, and stay expired.
    pub expired_before_unix_ms: u64,
    /// How often a peer has taken over the register with the consent of the members' administrators.
    pub recoveries: u32,
    /// Ids of the removals that the signer knew and the history lacks, because another owner removed the same
    /// peer at the same time; sorted. `None` in older declarations and in those of the operator, which count
    /// as having known every removal.
    pub concurrent_removals: Option<Vec<u64>>,
    /// All changes, by peer and role, and within those in the order in which they were made.
    pub history: Vec<Change>,
}

impl Declaration {
    /// A register without members, to be passed to [`Declaration::edited`]. `nonce` is ignored if the founder
    /// is the operator.
    pub fn founded(network: &str, name: &str, founder: &str, nonce: [u8; 16]) -> Self {
        let founder: Arc<str> = founder.into();
        let mut empty = Self {
            network: network.to_owned(),
            name: name.to_owned(),
            signer: founder.clone(),
            founder,
            nonce,
            number: 0,
            issued_unix_ms: 0,
            retention: Retention::default(),
            expired_before_unix_ms: 0,
            recoveries: 0,
            concurrent_removals: None,
            history: Vec::new(),
        };
        if empty.is_of_operator() {
            empty.nonce = [0; 16];
        }
        empty
    }

    /// The register's id.
    pub fn id(&self) -> RegisterId {
        RegisterId::of_private(&self.name, &self.founder, &self.nonce)
    }

    /// Whether the operator founded the register. It is then the only owner.
    pub fn is_of_operator(&self) -> bool {
        *self.founder == operator_uri(trust_domain_of(&self.name), &self.network)
    }

    /// The changes of one peer in one role, in order.
    pub fn changes(&self, peer: &str, role: Role) -> &[Change] {
        let from = self.history.partition_point(|change| (&*change.peer, change.role) < (peer, role));
        let rest = &self.history[from..];
        &rest[..rest.partition_point(|change| (&*change.peer, change.role) == (peer, role))]
    }

    /// Whether a peer has a role now.
    pub fn has(&self, peer: &str, role: Role) -> bool {
        if role == Role::Owner && self.is_of_operator() {
            return peer == &*self.founder;
        }
        self.is_granted(peer, role) && self.is_granted(peer, Role::Member)
    }

    pub(crate) fn is_granted(&self, peer: &str, role: Role) -> bool {
        self.changes(peer, role).last().is_some_and(|last| last.is_grant)
    }

    /// All peers that are or were members, by URI.
    pub fn peers(&self) -> impl Iterator<Item = &str> {
        self.history.chunk_by(|one, other| one.peer == other.peer).map(|changes| &*changes[0].peer)
    }

    /// The peers that have a role now, by URI.
    pub fn with_role(&self, role: Role) -> impl Iterator<Item = &str> {
        self.peers().filter(move |peer| self.has(peer, role))
    }

    /// The change by which a former writer lost the right to publish. `None` for a writer, and for a peer
    /// that never was one.
    pub fn writer_removal(&self, peer: &str) -> Option<&Change> {
        let writer = self.changes(peer, Role::Writer).last()?;
        let last = if writer.is_grant { self.changes(peer, Role::Member).last()? } else { writer };
        (!last.is_grant).then_some(last)
    }

    /// The change by which a former writer lost the right to publish, if its last valid transaction is not
    /// final yet.
    pub fn pending_removal(&self, peer: &str) -> Option<&Change> {
        self.writer_removal(peer).filter(|removal| {
            removal.finality == Finality::Pending
                && removal.last_valid.as_deref() < Some(&TransactionNumber::UNLIMITED)
        })
    }

    /// The last valid transaction of a peer: [`TransactionNumber::MAX`] for a writer, `None` if none is
    /// valid.
    pub fn last_valid(&self, peer: &str) -> Option<TransactionNumber> {
        if self.has(peer, Role::Writer) {
            return Some(TransactionNumber::MAX);
        }
        self.writer_removal(peer)?.last_valid.as_deref().copied()
    }

    /// Joins two declarations of one register. The result is the same in any order.
    #[must_use]
    pub fn merged(&self, other: &Self) -> Self {
        let (earlier, latest) = if self.rank() < other.rank() { (self, other) } else { (other, self) };
        Self {
            retention: std::cmp::max_by_key(self.retention, other.retention, |retention| retention.rank()),
            expired_before_unix_ms: self.expired_before_unix_ms.max(other.expired_before_unix_ms),
            concurrent_removals: latest
                .with_concurrent(earlier.concurrent_removals.iter().flatten().copied()),
            history: join_entries(self.entries().chain(other.entries())),
            ..latest.clone()
        }
    }

    /// [`Self::concurrent_removals`] with these ids added.
    pub(crate) fn with_concurrent(&self, ids: impl Iterator<Item = u64>) -> Option<Vec<u64>> {
        let all: BTreeSet<u64> = self.concurrent_removals.iter().flatten().copied().chain(ids).collect();
        let dropped = all.len().saturating_sub(CONCURRENT_REMOVALS_MAX);
        (!all.is_empty() || self.concurrent_removals.is_some())
            .then(|| all.into_iter().skip(dropped).collect())
    }

    /// Whether its history has this change.
    pub(crate) fn lists(&self, change: &Change) -> bool {
        self.changes(&change.peer, change.role).iter().any(|other| other.is_same(change))
    }

    /// Whether its signer knew of every removal that `other` knows of one peer and role. `entry`: these
    /// changes in `other`.
    pub(crate) fn knew_of(&self, entry: &[Change], other: &Self) -> bool {
        const SUBJECT_BITS: u64 = 0xff_ffff << 16;
        let (Some(ids), Some(first)) = (&self.concurrent_removals, entry.get(1)) else { return true };
        let listed = self.changes(&first.peer, first.role).iter().filter(|change| !change.is_grant);
        let knows = |id: u64| {
            ids.contains(&id)
                || ids.len() == CONCURRENT_REMOVALS_MAX && id < ids[0]
                || listed.clone().any(|change| change.id() == id)
        };
        let mut unlisted = other.concurrent_removals.iter().flatten().filter(|id| !ids.contains(id));
        entry.iter().all(|change| change.is_grant || self.lists(change) || knows(change.id()))
            && unlisted.all(|id| (id ^ first.id()) & SUBJECT_BITS != 0 || knows(*id))
    }

    pub(crate) fn removals(&self) -> impl Iterator<Item = &Change> {
        self.history.iter().filter(|change| !change.is_grant)
    }

    /// Whether it has a grant or removal that `other` lacks.
    pub(crate) fn has_change_beyond(&self, other: &Self) -> bool {
        self.entries().any(|changes| changes.len() > other.changes(&changes[0].peer, changes[0].role).len())
    }

    /// The term in which its signer signed it.
    pub(crate) fn term(&self) -> Term<'_> {
        let grant = self.changes(&self.signer, Role::Owner).len().saturating_sub(1) & !1;
        Term { owner: &self.signer, grant, recoveries: self.recoveries }
    }

    /// Whether it has the grant that begins a term.
    pub(crate) fn names(&self, term: Term<'_>) -> bool {
        self.is_of_operator() || self.changes(term.owner, Role::Owner).len() > term.grant
    }

    /// The removal that ends a term, if it has one.
    pub(crate) fn end_of(&self, term: Term<'_>) -> Option<&Change> {
        self.changes(term.owner, Role::Owner).get(term.grant + 1)
    }

    /// Whether `other` was signed in the present term of an owner.
    pub(crate) fn is_of_owner(&self, other: &Self) -> bool {
        let term = other.term();
        self.has(term.owner, Role::Owner) && self.names(term) && self.end_of(term).is_none()
    }

    /// Orders declarations by age.
    pub(crate) fn rank(&self) -> (u32, u32, u64, &str) {
        (self.recoveries, self.number, self.issued_unix_ms, &self.signer)
    }

    /// The changes of each peer and role.
    pub(crate) fn entries(&self) -> impl Iterator<Item = &[Change]> {
        self.history.chunk_by(|one, other| (&one.peer, one.role) == (&other.peer, other.role))
    }

    /// A digest that two members compare to find out whether their merged declarations are equal. It leaves
    /// out [`Change::finality`], so that every release computes the same value.
    pub fn digest(&self) -> u64 {
        let mut hash = Sha256::new().chain_update(self.id().0).chain_update(self.signer.as_bytes());
        let (set_in, age_ms) = self.retention.rank();
        let mut numbers = vec![self.number.into(), self.issued_unix_ms, set_in.into(), age_ms];
        for change in &self.history {
            hash.update(change.peer.as_bytes());
            let last = change.last_valid.as_deref().copied().unwrap_or_default();
            numbers.extend([change.role as u64, change.at_unix_ms, last.incarnation, last.sequence]);
        }
        let digest = numbers.iter().fold(hash, |hash, number| hash.chain_update(number.to_be_bytes()));
        u64::from_be_bytes(*digest.finalize().first_chunk().expect("SHA-256 has 32 bytes"))
    }

    /// Checks a declaration that came from elsewhere. The error is a sentence.
    pub fn check(&self) -> Result<(), String> {
        let domain = trust_domain_of(&self.name);
        if full_name(&self.name, "").map_err(|error| error.to_string())? != self.name {
            return Err("the register's name is not in lower case".to_owned());
        }
        let owners = self.history.iter().filter(|change| change.role == Role::Owner);
        let owners = owners.map(|change| &change.peer).chain([&self.founder, &self.signer]);
        let is_foreign = |owner: &Arc<str>| trust_domain_of(owner) != domain;
        let uris = self.history.iter().flat_map(|change| [&change.peer, &change.by]);
        let uris = uris.chain([&self.founder, &self.signer]);
        let is_graphic = |text: &str| text.bytes().all(|byte| byte.is_ascii_graphic());
        let is_uri = |uri: &Arc<str>| uri.starts_with("spiffe://") && is_graphic(uri);
        let alternates = |changes: &[Change]| {
            changes.iter().enumerate().all(|(step, change)| change.is_grant == (step % 2 == 0))
        };
        // Thousands of changes may refer to one URI, so its length is checked first, and its text once.
        let problem = if self.network.len() > NETWORK_BYTES_MAX || !is_graphic(&self.network) {
            "its network id is not valid"
        } else if uris.clone().any(|uri| uri.len() > URI_BYTES_MAX)
            || !uris.collect::<BTreeSet<_>>().into_iter().all(is_uri)
        {
            "it names a peer by something other than a SPIFFE URI"
        } else if !self.history.is_sorted_by_key(|change| (&change.peer, change.role)) {
            "its changes are not sorted by peer and role"
        } else if !self.entries().all(alternates) {
            "grants and removals of a role do not alternate"
        } else if self.with_concurrent(std::iter::empty()) != self.concurrent_removals {
            "its concurrent removals are too many, or not sorted"
        } else if owners.into_iter().any(is_foreign) {
            "an owner is not of the register's trust domain"
        } else if self.is_of_operator()
            && (self.signer != self.founder || self.nonce != [0; 16] || self.recoveries > 0)
        {
            "only the operator signs for a register of the operator"
        } else if !self.is_of_operator() && self.changes(&self.signer, Role::Owner).is_empty() {
            "its signer is not an owner"
        } else if self.retention.age_ms.is_some_and(|age_ms| age_ms < crate::RETENTION_AGE_MS_MIN) {
            "its retention is shorter than a minute"
        } else {
            return Ok(());
        };
        Err(format!("the definition of register {} is not valid: {problem}", self.name))
    }
}

/// Joins lists of changes, each of one peer and role, into a history.
pub(crate) fn join_entries<'a>(entries: impl Iterator<Item = &'a [Change]>) -> Vec<Change> {
    let mut joined: BTreeMap<(&str, Role), Vec<Change>> = BTreeMap::new();
    for changes in entries.filter(|changes| !changes.is_empty()) {
        let known = joined.entry((&changes[0].peer, changes[0].role)).or_default();
        for (step, change) in changes.iter().enumerate() {
            match known.get_mut(step) {
                Some(known) => known.merge(change),
                None => known.push(change.clone()),
            }
        }
    }
    joined.into_values().flatten().collect()
}
