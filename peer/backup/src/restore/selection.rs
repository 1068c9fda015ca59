//! Decides which registers and transactions of a backup one peer gets.

use std::collections::{BTreeMap, BTreeSet};

use sorcha_proto::v1::{BackedUpRegister, BackupSource};
use sorcha_registers::{Declaration, Role, full_name, trust_domain_of};

use super::definitions::merge_declarations;
use super::given_up::GivenUp;
use super::outcome::Restored;
use super::revocations::{Revocations, SignerStanding};
use super::undone::Rollbacks;
use super::void::FinalRemovals;
use crate::journal::ErasedIds;
use crate::loaded::LoadedSeries;
use crate::options::RestoreArgs;
use crate::pack::Pack;

/// The options of a restore, applied to one backup and one peer.
pub(super) struct Selection<'a> {
    args: &'a RestoreArgs,
    pub(super) uri: &'a str,
    /// The registers that `--register` selects, each with the name as it was typed. A short name also stands
    /// for the private register of the peer's trust domain.
    registers: Vec<(String, &'a String)>,
    /// The registers that the peer had left, by name. Their transactions are restored only if `--register`
    /// names them.
    pub(super) left: BTreeMap<String, BackedUpRegister>,
    /// The private registers that are restored into other peers.
    elsewhere: BTreeSet<String>,
    pub(super) erased: ErasedIds,
    revocations: Revocations<'a>,
    rollbacks: Rollbacks<'a>,
    pub(super) removals: FinalRemovals,
    pub(super) given_up: GivenUp,
}

/// The merged declarations of each private register, by its full name.
pub(super) fn merge_registers(sources: &[&LoadedSeries]) -> BTreeMap<String, Declaration> {
    let registers = sources.iter().flat_map(|source| source.journal.registers.values());
    merge_declarations(registers, |declaration| declaration.name.clone())
}

impl<'a> Selection<'a> {
    pub(super) fn new(args: &'a RestoreArgs, peer: &'a BackupSource, sources: &[&'a LoadedSeries]) -> Self {
        let uri = peer.uri.as_str();
        let private = args
            .registers
            .iter()
            .filter_map(|name| Some((full_name(name, trust_domain_of(uri)).ok()?, name)));
        let registers = args.registers.iter().map(|name| (name.clone(), name)).chain(private).collect();
        // The latest series of this peer that knows a register decides.
        let own = sources.iter().filter(|source| args.registers.is_empty() && source.series.name.is_of(uri));
        let latest: BTreeMap<_, _> = own.flat_map(|source| &source.journal.registers).collect();
        let left = latest
            .into_iter()
            .filter(|(_, it)| it.left_by == uri)
            .map(|(name, it)| (name.clone(), it.clone()))
            .collect();
        let mut elsewhere = args.registers_elsewhere.clone();
        if args.revoked_only {
            let foreign = merge_registers(sources).into_iter().filter(|(_, it)| !it.has(uri, Role::Member));
            elsewhere.extend(foreign.map(|(name, _)| name));
        }
        let erased = ErasedIds::of(sources.iter().flat_map(|source| source.journal.erasures.values()));
        let revocations = Revocations::new(peer, sources, args);
        Self {
            args,
            uri,
            registers,
            left,
            elsewhere,
            erased,
            revocations,
            rollbacks: Rollbacks::of(sources, args),
            removals: FinalRemovals::of(sources),
            given_up: GivenUp::of(sources),
        }
    }

    pub(super) fn has_register(&self, name: &str) -> bool {
        let is_wanted = self.registers.is_empty() && !self.left.contains_key(name)
            || self.registers.iter().any(|(selected, _)| selected == name);
        is_wanted && !self.elsewhere.contains(name)
    }

    pub(super) fn has_cursors(&self) -> bool {
        !self.args.no_cursors && !self.args.revoked_only
    }

    /// Whether the packs that an interrupted restore has stored may stay unread. `--register` must see their
    /// names, and `--include-expired` is for transactions that the peer has deleted since.
    pub(super) fn can_resume(&self) -> bool {
        self.registers.is_empty() && !self.args.include_expired && !self.args.revoked_only
    }

    /// Notes that the backup has this register.
    pub(super) fn note_register(&self, name: &str, restored: &mut Restored) {
        for (_, typed) in self.registers.iter().filter(|(selected, _)| selected == name) {
            restored.unknown_registers.remove(*typed);
        }
    }

    /// Takes out of a pack what is not to be restored. Returns whether the peer has revoked a signer of the
    /// remaining transactions.
    pub(super) fn apply(&self, source: &LoadedSeries, pack: &mut Pack, restored: &mut Restored) -> bool {
        let certificates = pack.batch.certificates.iter();
        let standings: Vec<_> = certificates.map(|it| self.revocations.find_standing(it, source)).collect();
        let revoked_before = restored.of_revoked_signers;
        pack.retain(|envelope, transaction| {
            let header = envelope.header();
            let standing = &standings[transaction.certificate as usize];
            self.note_register(&header.register, restored);
            let is_selected = self.has_register(&header.register)
                && self.args.until.is_none_or(|until| header.published.as_unix_ms() <= until)
                && (!self.args.revoked_only
                    || matches!(standing, SignerStanding::RevokedLater | SignerStanding::Unproven(_)));
            if !is_selected {
                restored.left_out += u64::from(!self.elsewhere.contains(&header.register));
                return false;
            }
            if let Some(rollback) = self.rollbacks.find(source, header) {
                restored.left_out += 1;
                *restored.undone.entry(rollback.made_unix_ms).or_default() += 1;
                return false;
            }
            if let Some(reason) = standing.describe_refusal() {
                restored.add_refusal("revoked", reason, 1);
                return false;
            }
            restored.of_revoked_signers += u64::from(*standing == SignerStanding::RevokedLater);
            // Also if the peer has refused the erasure.
            transaction.body.take_if(|_| self.erased.covers(envelope));
            true
        });
        restored.of_revoked_signers > revoked_before
    }
}
