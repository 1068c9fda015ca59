//! What a restore has done, as text and as an exit code.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;
use sorcha_cli::{Console, Failure, Format, escape, text};
use sorcha_proto::v1::RestoreRefusal;

/// Different reasons that are counted; further ones count as one for each cause.
const REASONS_MAX: usize = 200;
/// The cause with which a peer refuses the transactions of a removed writer.
pub(super) const REMOVED_WRITER: &str = "writer";

/// What a restore has done so far.
#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Restored {
    /// Transactions that the peer has stored.
    pub(crate) stored: u64,
    /// Transactions that it had already.
    pub(crate) present: u64,
    /// Transactions that the options have left out.
    pub(crate) left_out: u64,
    /// The part of those that earlier restores have undone, by the time of each restore. A warning gives
    /// their number.
    #[serde(skip)]
    pub(crate) undone: BTreeMap<u64, u64>,
    /// At most so many transactions had left their peer before they were copied.
    pub(crate) missed: u64,
    /// Transactions that the present retention no longer keeps.
    pub(crate) expired: u64,
    /// Transactions that the removal of their writer has made void, both in the backup and at the peer.
    pub(crate) void: u64,
    /// Refused transactions that belong to an accepted loss. A warning gives their number.
    #[serde(skip)]
    pub(crate) given_up: u64,
    /// Transactions that were sent although the peer has revoked their signer. The other peers do not fetch
    /// these.
    pub(crate) of_revoked_signers: u64,
    pub(crate) registers: u64,
    pub(crate) erasures: u64,
    pub(crate) cursors: u64,
    /// The cursors lack their progress in a private register of which the peer is not a member.
    #[serde(skip)]
    pub(crate) has_limited_cursors: bool,
    pub(crate) refusals: Vec<RestoreRefusal>,
    /// What the backup has lost, each as a sentence.
    pub(crate) damage: Vec<String>,
    /// Names in `--register` of which the backup has nothing.
    pub(crate) unknown_registers: BTreeSet<String>,
    /// What deserves attention but does not make the restore incomplete, each as a sentence.
    pub(crate) warnings: Vec<String>,
}

impl Restored {
    pub(crate) fn add_refusals(&mut self, refusals: impl IntoIterator<Item = RestoreRefusal>) {
        for mut new in refusals {
            if new.by_present_retention {
                self.expired += new.count;
                continue;
            }
            if self.refusals.len() >= REASONS_MAX && self.refusals.iter().all(|it| it.reason != new.reason) {
                "further reasons".clone_into(&mut new.reason);
            }
            match self.refusals.iter_mut().find(|it| (&it.cause, &it.reason) == (&new.cause, &new.reason)) {
                Some(known) => known.count += new.count,
                None => self.refusals.push(new),
            }
        }
    }

    /// Adds what another peer still lacks after it was offered the transactions of revoked signers.
    pub(super) fn add_other_peer(&mut self, result: Result<Self, Failure>) {
        match result {
            Ok(mut there) => {
                there.damage.retain(|line| !self.damage.contains(line));
                self.damage.extend(there.damage);
                self.add_refusals(there.refusals);
            }
            Err(failure) => {
                let reason = format!(
                    "a peer lacks the transactions of revoked signers until you restore again: {failure}"
                );
                self.add_refusal("other-peer", reason, self.of_revoked_signers);
            }
        }
    }

    /// Counts transactions that no peer was offered.
    pub(super) fn add_refusal(&mut self, cause: &str, reason: String, count: u64) {
        let refusal = RestoreRefusal { cause: cause.to_owned(), reason, count, by_present_retention: false };
        self.add_refusals([refusal]);
    }

    /// The warning about the transactions that belong to an accepted loss, if the peer has refused any.
    pub(super) fn describe_given_up(&self) -> Option<String> {
        let cause = "they or the definitions that they need were accepted as lost";
        (self.given_up > 0)
            .then(|| format!("{} transactions were not restored, because {cause}", self.given_up))
    }

    /// A warning for each earlier restore whose undone transactions were left out.
    pub(super) fn describe_undone(&self) -> Vec<String> {
        let describe = |(made_unix_ms, count): (&u64, &u64)| {
            format!(
                "{count} transactions were left out, because an earlier restore with --until has undone them: if you need them, also \
                 restore with --until {}",
                text::time(made_unix_ms.saturating_sub(1))
            )
        };
        self.undone.iter().map(describe).collect()
    }

    pub(crate) fn is_complete(&self) -> bool {
        self.check_complete().is_ok()
    }

    /// Fails unless the peer has everything that was asked for.
    pub(crate) fn check_complete(&self) -> Result<(), Failure> {
        if !self.damage.is_empty() {
            Err(Failure::failed("the backup is incomplete; everything that could be read was restored"))
        } else if !self.unknown_registers.is_empty() {
            Err(Failure::Refused(
                "a name in --register is not in the backup: correct it, and restore again".to_owned(),
            ))
        } else if !self.refusals.is_empty() {
            Err(Failure::Refused(
                "a part of the backup was refused: remove the cause, and restore again".to_owned(),
            ))
        } else {
            Ok(())
        }
    }

    /// Fails if the options have left out every transaction.
    pub(crate) fn check_selection(&self) -> Result<(), Failure> {
        if self.stored + self.present + self.expired + self.void == 0 && self.left_out > 0 {
            return Err(Failure::Refused(
                "no transaction in the backup matches --register and --until".to_owned(),
            ));
        }
        Ok(())
    }

    /// What was restored, as one line.
    pub(super) fn summary(&self) -> String {
        let Self { stored, present, left_out, missed, expired, void, registers, erasures, cursors, .. } =
            *self;
        let parts = [
            Some(format!("Restored {stored} transactions; {present} were there already")),
            (left_out > 0).then(|| format!(", {left_out} were left out as asked")),
            Some(format!(". Private registers: {registers}, erasures: {erasures}, cursors: {cursors}.")),
            (missed > 0).then(|| format!(" The backup had missed up to {missed} transactions.")),
            (expired > 0).then(|| {
                format!(
                    " {expired} transactions have expired: if you need them, increase the retention, then restore with --include-expired."
                )
            }),
            (void > 0).then(|| {
                format!(
                    " {void} transactions are void, because their writer was removed: if you need them, make it a writer again, then restore again."
                )
            }),
        ];
        parts.into_iter().flatten().collect()
    }

    /// What was not restored, each as a line.
    pub(super) fn shortfalls(&self) -> impl Iterator<Item = String> {
        let refusals =
            self.refusals.iter().map(|it| format!("refused {} ({}): {}", it.count, it.cause, it.reason));
        let unknown =
            self.unknown_registers.iter().map(|name| format!("the backup has no register '{name}'"));
        refusals.chain(self.damage.iter().cloned()).chain(unknown)
    }

    pub(crate) fn print(&self, format: Format, console: &mut Console<'_>) -> Result<(), Failure> {
        self.warnings.iter().for_each(|warning| console.warn(warning));
        if format != Format::Table {
            return console.value(format, self);
        }
        writeln!(console.out, "{}", self.summary())?;
        for line in self.shortfalls() {
            writeln!(console.out, "{}", escape::text(&line))?;
        }
        Ok(())
    }
}
