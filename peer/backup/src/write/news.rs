//! Adds to the journal what is new at the peer: roots, the roster, declarations, erasures and rollbacks.

use sorcha_cli::Failure;
use sorcha_proto::erasure;
use sorcha_proto::v1::read_records_request::Kind;
use sorcha_proto::v1::{BackupJournalEntry, BackupSource, Rollback};

use crate::calls::Peer;
use crate::clock::Clock;
use crate::loaded::LoadedSeries;
use crate::objects::Repository;
use crate::verdict::Evidence;

/// The entry with the peer's rollbacks that the writer's journal lacks, or that were withdrawn since.
pub(super) fn find_new_rollbacks(
    evidence: &Evidence,
    own: &LoadedSeries,
    source: &BackupSource,
    now_unix_ms: u64,
) -> BackupJournalEntry {
    // The clock of an earlier writer may have been ahead.
    let written = evidence.series.iter().map(|loaded| loaded.checkpoint.written_unix_ms);
    let recorded_unix_ms = written.fold(now_unix_ms, u64::max);
    let is_new = |rollback: &&Rollback| {
        own.journal
            .rollbacks
            .get(&rollback.made_unix_ms)
            .is_none_or(|known| known.withdrawn != rollback.withdrawn)
    };
    let new = source.rollbacks.iter().filter(is_new);
    let rollbacks = new.map(|rollback| Rollback { recorded_unix_ms, ..rollback.clone() }).collect();
    BackupJournalEntry { rollbacks, ..BackupJournalEntry::default() }
}

/// Each kind gets entries of its own, so that a lost entry is written again with the same content.
/// `erasures_page` is the page of the peer's erasures that comes next.
pub(super) async fn journal_news(
    repo: &Repository,
    own: &mut LoadedSeries,
    peer: &impl Peer,
    source: &BackupSource,
    erasures_page: &mut String,
    clock: &Clock,
) -> Result<(), Failure> {
    let empty = BackupJournalEntry::default;
    let roots = source.roots.iter().filter(|root| !own.journal.roots.contains(*root)).cloned().collect();
    own.append(repo, BackupJournalEntry { roots, ..empty() }, clock.now_unix_ms()).await?;
    if source.roster != own.journal.roster {
        let roster = source.roster.clone();
        own.append(repo, BackupJournalEntry { roster, ..empty() }, clock.now_unix_ms()).await?;
    }
    let mut page = String::new();
    loop {
        let mut read = peer.read_records(Kind::Registers, page).await?;
        read.registers.retain(|register| own.journal.registers.get(&register.name) != Some(register));
        let entry = BackupJournalEntry { registers: read.registers, ..empty() };
        own.append(repo, entry, clock.now_unix_ms()).await?;
        if read.next.is_empty() {
            break;
        }
        page = read.next;
    }
    loop {
        let mut read = peer.read_records(Kind::Erasures, erasures_page.clone()).await?;
        read.erasures.retain(|signed| {
            erasure::from_proto(signed).is_ok_and(|it| !own.journal.erasures.contains_key(&it.mark()))
        });
        let entry = BackupJournalEntry { erasures: read.erasures, ..empty() };
        own.append(repo, entry, clock.now_unix_ms()).await?;
        if read.next.is_empty() {
            return Ok(());
        }
        *erasures_page = read.next;
    }
}
