//! Decides which transactions of a removed writer stay valid. Every removal passes through here, whether a
//! command, the roster, a ban or a manifest has caused it (docs/internals/registers.md).
//!
//! A removal has two steps. The first declaration cuts the writer off, and marks the removal as pending. Each
//! member that stores this declaration reports the writer's last transaction in its store, and transactions
//! are valid up to the highest report. When all members have reported, an owner signs that number as final.
//! No date takes part in the decision.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use prost::Message as _;

use crate::declaration::{Declaration, Role, TransactionNumber};
use crate::edit::Cutoff;

/// The highest number in a report. Those above it stand for the right to publish, which no report can give.
const REPORTED_MAX: TransactionNumber = TransactionNumber { incarnation: u64::MAX - 1, sequence: u64::MAX };

/// The removal of one writer whose last valid transaction is not final yet.
#[derive(Debug, Clone, PartialEq, Eq)]
struct PendingRemoval {
    /// Tells this removal from others of the same writer.
    id: u64,
    /// The highest number that a member has reported.
    highest: Option<TransactionNumber>,
    /// URIs of the peers that have reported.
    reporters: BTreeSet<String>,
}

/// The peers that have not reported on a removal, and so may hold further transactions of the writer.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AwaitedPeers<'a> {
    /// Members. They report as soon as they learn of the removal.
    pub members: Vec<&'a str>,
    /// Peers that were removed together with the writer, or later. They report only if they become members
    /// again.
    pub former_members: Vec<&'a str>,
}

/// What became of the reports that another member has sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReportsOutcome {
    Merged,
    /// They are malformed, or belong to declarations with another digest.
    Ignored,
    /// One is about a removal that is not pending here. The digest does not show that difference, so the two
    /// peers must exchange their declarations.
    DeclarationsDiffer,
}

/// The pending removals of one register by the writer's URI, with what the members have reported. Each method
/// that takes a declaration needs the one that these removals were made for.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PendingRemovals(BTreeMap<String, PendingRemoval>);

impl PendingRemovals {
    /// The pending removals of a register's next merged declaration. Those that were pending before keep
    /// their reports.
    #[must_use]
    pub fn carried_over(mut self, declaration: &Declaration) -> Self {
        let carry = |writer: &str| {
            // The same change can end a second grant, if that grant did not know of it.
            let changes = [Role::Member, Role::Writer].map(|role| declaration.changes(writer, role));
            let grants = changes.into_iter().flatten().filter(|change| change.is_grant).count();
            let id = declaration.pending_removal(writer)?.id().wrapping_add(grants as u64);
            let known = self.0.remove(writer).filter(|known| known.id == id);
            let new = PendingRemoval { id, highest: None, reporters: BTreeSet::new() };
            Some((writer.to_owned(), known.unwrap_or(new)))
        };
        Self(declaration.peers().filter_map(carry).collect())
    }

    /// Reads what [`Self::encode`] wrote. If the bytes do not fit the declaration, no member has reported.
    pub fn decode(declaration: &Declaration, encoded: &[u8]) -> Self {
        decode_reports(declaration, encoded).unwrap_or_default().carried_over(declaration)
    }

    /// The form for the store, for other members and for the operator. It is empty if no removal is pending.
    pub fn encode(&self, declaration: &Declaration) -> Bytes {
        if self.0.is_empty() {
            return Bytes::new();
        }
        let peers: Vec<&str> = declaration.peers().collect();
        let encode = |(writer, removal): (&String, &PendingRemoval)| {
            let mut reporters = vec![0; peers.len().div_ceil(8)];
            for (index, peer) in peers.iter().enumerate() {
                reporters[index / 8] |= u8::from(removal.reporters.contains(*peer)) << (index % 8);
            }
            let TransactionNumber { incarnation, sequence } = removal.highest.unwrap_or_default();
            let writer = peers.partition_point(|peer| *peer < writer.as_str()) as u32;
            EncodedRemoval { writer, id: removal.id, incarnation, sequence, reporters }
        };
        let removals = self.0.iter().map(encode).collect();
        EncodedReports { digest: declaration.digest(), removals }.encode_to_vec().into()
    }

    /// The URIs of the writers whose removal is pending.
    pub fn writers(&self) -> impl Iterator<Item = &str> {
        self.0.keys().map(String::as_str)
    }

    /// The last transaction of a peer that is known to be valid. See [`Declaration::last_valid`].
    pub fn last_valid(&self, declaration: &Declaration, peer: &str) -> Option<TransactionNumber> {
        declaration.last_valid(peer).max(self.0.get(peer).and_then(|removal| removal.highest))
    }

    /// The last transaction of a peer that the store of `me` keeps. Until `me` has reported, its store keeps
    /// all that it has.
    pub fn last_kept(&self, declaration: &Declaration, peer: &str, me: &str) -> Option<TransactionNumber> {
        if self.needs_report(peer, me) {
            return Some(TransactionNumber::UNLIMITED);
        }
        self.last_valid(declaration, peer)
    }

    /// Whether `member` still has to report on the removal of `writer`. A writer has no say in its own
    /// removal.
    pub fn needs_report(&self, writer: &str, member: &str) -> bool {
        writer != member && self.0.get(writer).is_some_and(|removal| !removal.reporters.contains(member))
    }

    /// Adds the reports of this peer, whose URI is `me`. The declaration must be durable, so that the store
    /// gets no later transaction. `last_stored` returns a writer's last transaction in the store.
    pub fn report(&mut self, me: &str, last_stored: impl Fn(&str) -> Option<TransactionNumber>) {
        for (writer, removal) in self.0.iter_mut().filter(|(writer, _)| *writer != me) {
            removal.reporters.insert(me.to_owned());
            removal.highest = removal.highest.max(last_stored(writer)).min(Some(REPORTED_MAX));
        }
    }

    /// Keeps a transaction from a backup valid, if the removal of its writer is pending.
    pub fn keep_restored(&mut self, writer: &str, number: TransactionNumber) {
        if let Some(removal) = self.0.get_mut(writer) {
            removal.highest = removal.highest.max(Some(number.min(REPORTED_MAX)));
        }
    }

    /// Merges the encoded reports that the member `sender` has sent to `me`.
    ///
    /// Both must have the same declarations. So an owner that has all reports also knows every member that
    /// another owner had added.
    pub fn merge(
        &mut self,
        declaration: &Declaration,
        encoded: &[u8],
        sender: &str,
        me: &str,
    ) -> ReportsOutcome {
        let theirs = decode_reports(declaration, encoded).filter(|_| declaration.has(sender, Role::Member));
        let Some(Self(theirs)) = theirs else { return ReportsOutcome::Ignored };
        let mut outcome = ReportsOutcome::Merged;
        for (writer, mut theirs) in theirs {
            match self.0.get_mut(&writer).filter(|ours| ours.id == theirs.id) {
                None => outcome = ReportsOutcome::DeclarationsDiffer,
                Some(_) if writer == sender => {}
                Some(ours) => {
                    // This peer may have made that report with another disk.
                    theirs.reporters.remove(me);
                    ours.reporters.append(&mut theirs.reporters);
                    ours.highest = ours.highest.max(theirs.highest);
                }
            }
        }
        outcome
    }

    /// The peers for which the removal of `writer` waits.
    pub fn awaited<'a>(&self, declaration: &'a Declaration, writer: &str) -> AwaitedPeers<'a> {
        let mut awaited = AwaitedPeers::default();
        let Some(removal) = declaration.pending_removal(writer) else { return awaited };
        for peer in declaration.peers().filter(|peer| self.needs_report(writer, peer)) {
            match declaration.changes(peer, Role::Member).last() {
                Some(last) if last.is_grant => awaited.members.push(peer),
                Some(last) if last.number >= removal.number => awaited.former_members.push(peer),
                _ => {}
            }
        }
        awaited
    }

    /// What an owner has to sign now, for [`Edit::cutoffs`](crate::Edit::cutoffs). A removal becomes final
    /// when no peer is awaited. Until then a higher number is signed too, because the reports are unsigned,
    /// and a declaration is proof for every member.
    pub fn cutoffs_to_sign(&self, declaration: &Declaration) -> BTreeMap<String, Cutoff> {
        let cutoff_of = |writer: &str| {
            let last_valid = self.last_valid(declaration, writer);
            let is_final = self.awaited(declaration, writer) == AwaitedPeers::default();
            (is_final || last_valid > declaration.last_valid(writer))
                .then(|| (writer.to_owned(), Cutoff { last_valid, is_final }))
        };
        self.writers().filter_map(cutoff_of).collect()
    }

    /// The cutoff that ends the wait. Transactions of the writer that only the awaited peers hold become
    /// void.
    pub fn forced_cutoff(&self, writer: &str) -> Cutoff {
        Cutoff { last_valid: self.0.get(writer).and_then(|removal| removal.highest), is_final: true }
    }
}

/// The message `PendingRemovals` of register.proto.
#[derive(prost::Message)]
struct EncodedReports {
    #[prost(fixed64, tag = "1")]
    digest: u64,
    #[prost(message, repeated, tag = "2")]
    removals: Vec<EncodedRemoval>,
}

#[derive(prost::Message)]
struct EncodedRemoval {
    #[prost(uint32, tag = "1")]
    writer: u32,
    #[prost(fixed64, tag = "2")]
    id: u64,
    #[prost(uint64, tag = "3")]
    incarnation: u64,
    #[prost(uint64, tag = "4")]
    sequence: u64,
    #[prost(bytes = "vec", tag = "5")]
    reporters: Vec<u8>,
}

/// `None` if the bytes are malformed, or belong to another declaration.
fn decode_reports(declaration: &Declaration, encoded: &[u8]) -> Option<PendingRemovals> {
    let EncodedReports { digest, removals } = EncodedReports::decode(encoded).ok()?;
    let peers: Vec<&str> = declaration.peers().collect();
    if removals.is_empty() || removals.len() > peers.len() || digest != declaration.digest() {
        return None;
    }
    let decode = |EncodedRemoval { writer, id, incarnation, sequence, reporters }| {
        let has_reported =
            |index: &usize| reporters.get(index / 8).is_some_and(|bits| bits >> (index % 8) & 1 == 1);
        let reporters = (0..peers.len()).filter(has_reported).map(|index| peers[index].to_owned()).collect();
        let highest = (sequence > 0).then_some(TransactionNumber { incarnation, sequence }.min(REPORTED_MAX));
        Some(((*peers.get(writer as usize)?).to_owned(), PendingRemoval { id, highest, reporters }))
    };
    removals.into_iter().map(decode).collect::<Option<_>>().map(PendingRemovals)
}
