//! The command `backup accept-loss`: records that an administrator gives up what a backup has lost. It
//! deletes nothing.

use serde::Serialize;
use sorcha_cli::text::now_unix_ms;
use sorcha_cli::{Console, Failure, Format, escape};
use sorcha_proto::v1::{BackupFinding, BackupJournalEntry, TransactionBatch};

use crate::catalog::{Series, Stretch};
use crate::encryption::Keys;
use crate::journal::LOST_ENTRIES;
use crate::names::ObjectName;
use crate::objects::Repository;
use crate::pack::{Pack, mark_transaction};
use crate::verdict::{Evidence, Loss, LostPart, judge};
use crate::verify::examine;

/// The output of the command.
#[derive(Serialize)]
struct Acceptance {
    losses: Vec<BackupFinding>,
    accepted: bool,
}

/// `backup accept-loss`. Without confirmation it only lists the losses.
pub(crate) async fn accept_loss(
    repository: &Repository,
    is_confirmed: bool,
    format: Format,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let mut evidence = examine(repository).await?;
    let losses: Vec<BackupFinding> = judge(&evidence).losses.into_iter().map(|loss| loss.finding).collect();
    let has_losses = !losses.is_empty();
    let accepted = has_losses && is_confirmed;
    if accepted {
        repository.location.prepare_for_writing().await?;
        accept_losses(repository, &mut evidence, now_unix_ms()).await?;
    }
    if format != Format::Table {
        console.value(format, &Acceptance { losses, accepted })?;
    } else if has_losses {
        let word = if accepted { "accepted" } else { "loss" };
        for BackupFinding { path, message, .. } in &losses {
            writeln!(console.out, "{word}: {} {}", escape::text(path), escape::text(message))?;
        }
    } else {
        writeln!(console.out, "The backup has no loss to accept.")?;
    }
    if has_losses && !is_confirmed {
        return Err(Failure::Refused(
            "nothing was accepted: first let `backup write` copy what the peer still holds, because it never copies an accepted \
             loss again, and then repeat this command with --yes".to_owned(),
        ));
    }
    Ok(())
}

/// Accepts every loss in the verdict on this evidence.
///
/// It writes no checkpoint. A restore takes a checkpoint's time as a sign of life of its peer, to choose
/// cursors and to recognise copies.
pub(crate) async fn accept_losses(
    repository: &Repository,
    evidence: &mut Evidence,
    now_unix_ms: u64,
) -> Result<(), Failure> {
    // Only `backup write` may begin to encrypt a location.
    let keys = if evidence.is_encrypted() { repository.keys.clone() } else { Keys::default() };
    let repository = &Repository { location: repository.location.clone(), keys };
    for Loss { series: index, part, .. } in judge(evidence).losses {
        let series = &mut evidence.series[index].series;
        let mut entry = BackupJournalEntry::default();
        let words = match part {
            LostPart::Positions((after, until)) => {
                entry.accepted_items = close_gap(repository, series, (after, until)).await?;
                format!("positions {} to {until}", after + 1)
            }
            LostPart::DamagedPack(pack) => {
                entry.accepted_items = close_gap(repository, series, (pack.after, pack.until)).await?;
                ObjectName::Pack(pack).to_string()
            }
            LostPart::JournalEntries(ids) => {
                entry.replaced_ids = ids;
                LOST_ENTRIES.to_owned()
            }
            LostPart::Series(name) => {
                entry.lost_series.push(name.clone());
                format!("the folder {name}")
            }
            LostPart::Encryption(paths) => {
                evidence.admit(repository, &paths, now_unix_ms).await?;
                format!("{} objects were stored without encryption", paths.len())
            }
            LostPart::Items(words, items) => {
                entry.accepted_items = items;
                words
            }
            LostPart::Described(words) => words,
        };
        entry.accepted_losses.push(words);
        evidence.series[index].append(repository, entry, now_unix_ms).await?;
    }
    Ok(())
}

/// Covers a stretch with ordinary packs: copies of its partial packs, and empty packs for the rest. If one of
/// these packs is lost later, that is a new problem. Returns the marks of the transactions that no longer
/// await signatures.
async fn close_gap(
    repository: &Repository,
    series: &mut Series,
    stretch: Stretch,
) -> Result<Vec<u64>, Failure> {
    let mut given_up = Vec::new();
    for name in series.partial_packs(stretch) {
        let Ok(mut pack) = Pack::read(repository, &series.name, name).await? else {
            return Err(Failure::Failed(format!("{repository} has changed meanwhile: repeat this command")));
        };
        if name.awaits_signatures() {
            pack = pack.cut(stretch.0, stretch.1);
            given_up
                .extend(pack.transactions().map(|(envelope, _)| mark_transaction(envelope.id().as_bytes())));
        }
        pack.is_partial = false;
        let encoded = pack.encode(&repository.keys, &series.name);
        series.write_pack(repository, encoded).await?;
    }
    for (after, until) in series.gaps(stretch) {
        let empty = Pack::of(TransactionBatch { after, until, ..TransactionBatch::default() })
            .map_err(Failure::Failed)?;
        let encoded = empty.encode(&repository.keys, &series.name);
        series.write_pack(repository, encoded).await?;
    }
    Ok(given_up)
}
