//! Restores declarations, erasures and cursors. They go before the transactions: a private transaction needs
//! its declaration, an erased body must not come back, and a cursor must not get again what it has
//! acknowledged.

use std::collections::{BTreeMap, BTreeSet};

use prost::Message;
use sorcha_cli::Failure;
use sorcha_proto::erasure;
use sorcha_proto::v1::{BackedUpRegister, BackupRecords, RestoreRefusal};

use super::cursors::select_cursors;
use super::outcome::Restored;
use super::selection::Selection;
use super::target::RestoreTarget;
use crate::loaded::LoadedSeries;

/// Bytes of declarations, erasures or cursors in one request.
const PAGE_BYTES: usize = 2 * 1024 * 1024;

/// Sends the selected declarations and erasures, sets their counts in `restored`, and returns what the peer
/// has refused.
pub(super) async fn restore_records(
    target: &impl RestoreTarget,
    sources: &[&LoadedSeries],
    selection: &Selection<'_>,
    restored: &mut Restored,
) -> Result<Vec<RestoreRefusal>, Failure> {
    let journals = || sources.iter().rev().map(|source| &source.journal);
    let mut names = BTreeSet::new();
    let (latest, earlier): (Vec<_>, Vec<_>) = journals()
        .flat_map(|journal| journal.registers.values())
        .filter(|register| selection.has_register(&register.name))
        .map(|register| BackedUpRegister { left_by: String::new(), ..register.clone() })
        .partition(|register| names.insert(register.name.clone()));
    for name in &names {
        selection.note_register(name, restored);
    }
    let erasures: BTreeMap<_, _> = journals()
        .flat_map(|journal| &journal.erasures)
        .filter(|(_, it)| selection.has_register(&it.signed.erasure.name))
        .collect();
    let erasures = erasures
        .into_iter()
        .map(|(mark, it)| (selection.given_up.has_erasure(*mark), erasure::to_proto(&it.signed)));
    let with_loss = |register: BackedUpRegister| (selection.given_up.has_register(&register), register);

    let mut sender = RecordSender { target, refusals: Vec::new() };
    sender.send(selection.left.values().cloned().map(with_loss), |page| &mut page.registers).await?;
    restored.registers = sender.send(latest.into_iter().map(with_loss), |page| &mut page.registers).await?;
    sender.send(earlier.into_iter().map(with_loss), |page| &mut page.registers).await?;
    restored.erasures = sender.send(erasures, |page| &mut page.erasures).await?;
    Ok(sender.refusals)
}

/// As [`restore_records`], for the cursors. The peer merges them, so they may be sent again.
pub(super) async fn restore_cursors(
    target: &impl RestoreTarget,
    sources: &[&LoadedSeries],
    selection: &Selection<'_>,
    restored: &mut Restored,
) -> Result<Vec<RestoreRefusal>, Failure> {
    let mut sender = RecordSender { target, refusals: Vec::new() };
    if selection.has_cursors() {
        let selected = select_cursors(target, sources, selection.uri).await?;
        restored.has_limited_cursors = selected.is_limited;
        let cursors = selected.encoded.into_iter().map(|cursor| (false, cursor));
        restored.cursors = sender.send(cursors, |page| &mut page.cursors).await?;
    }
    Ok(sender.refusals)
}

struct RecordSender<'a, T> {
    target: &'a T,
    refusals: Vec<RestoreRefusal>,
}

impl<T: RestoreTarget> RecordSender<'_, T> {
    /// Sends records in one field of as many pages as they need. Returns how many the peer has accepted.
    /// Each record comes with whether it was given up, in which case the peer may refuse it.
    async fn send<R: Message>(
        &mut self,
        records: impl IntoIterator<Item = (bool, R)>,
        field: fn(&mut BackupRecords) -> &mut Vec<R>,
    ) -> Result<u64, Failure> {
        let mut records = records.into_iter().peekable();
        let mut accepted = 0;
        while let Some(&(is_given_up, _)) = records.peek() {
            let mut page = BackupRecords::default();
            let mut bytes = 0;
            while let Some((_, record)) = records.next_if(|next| next.0 == is_given_up && bytes < PAGE_BYTES)
            {
                bytes += record.encoded_len();
                field(&mut page).push(record);
            }
            let result = self.target.restore_records(page).await?;
            accepted += result.stored;
            if !is_given_up {
                self.refusals.extend(result.refusals);
            }
        }
        Ok(accepted)
    }
}
