//! Deletes objects, and remembers refusals so that a locked object is not tried in every run.

use std::collections::{BTreeMap, BTreeSet};

use sorcha_cli::Failure;

use crate::catalog::Series;
use crate::location::{Deletion, Refusal};
use crate::names::{ObjectName, SeriesName};
use crate::objects::{Repository, read_stored};

/// The pause after a refusal that does not say when it ends.
const RETRY_PAUSE_MS: u64 = 10 * 60 * 1000;
/// The longest pause, because an administrator may lift a lock early.
const RETRY_PAUSE_MAX_MS: u64 = 24 * 3600 * 1000;

/// The deletions of one writer.
#[derive(Debug, Default)]
pub(super) struct Deleter {
    /// Each refusal with the time of the next attempt.
    refusals: BTreeMap<(SeriesName, ObjectName), (Refusal, u64)>,
    run_unix_ms: u64,
}

impl Deleter {
    /// Forgets the refusals whose pause has ended, and all of them if the clock was set back.
    pub(super) fn begin_run(&mut self, now_unix_ms: u64) {
        if now_unix_ms < self.run_unix_ms {
            self.refusals.clear();
        }
        self.run_unix_ms = now_unix_ms;
        self.refusals.retain(|_, (_, retry_unix_ms)| *retry_unix_ms > now_unix_ms);
    }

    /// Whether the location has recently refused to delete this object.
    pub(super) fn is_refused(&self, series: &Series, object: ObjectName) -> bool {
        self.refusals.contains_key(&(series.name.clone(), object))
    }

    /// How many objects the location has recently refused to delete.
    pub(super) fn count_refusals(&self) -> usize {
        self.refusals.len()
    }

    /// The rights that the writer lacks, in one series or in any.
    pub(super) fn list_missing_rights(&self, series: Option<&SeriesName>) -> BTreeSet<&'static str> {
        let refusals = self.refusals.iter().filter(|((name, _), _)| series.is_none_or(|it| it == name));
        refusals
            .filter_map(|(_, (refusal, _))| match refusal {
                Refusal::Denied { right } => Some(*right),
                Refusal::Locked { .. } => None,
            })
            .collect()
    }

    /// Deletes objects until the location refuses one. Give the oldest first, because its lock ends first.
    pub(super) async fn delete(
        &mut self,
        repo: &Repository,
        series: &mut Series,
        objects: impl IntoIterator<Item = ObjectName>,
    ) -> Result<(), Failure> {
        for object in objects {
            if self.is_refused(series, object) {
                break;
            }
            if let Deletion::Refused(refusal) = series.delete(repo, object).await? {
                let retry_unix_ms = match refusal {
                    Refusal::Locked { until_unix_ms: Some(until) } if until > self.run_unix_ms => {
                        until.min(self.run_unix_ms + RETRY_PAUSE_MAX_MS)
                    }
                    _ => self.run_unix_ms + RETRY_PAUSE_MS,
                };
                self.refusals.insert((series.name.clone(), object), (refusal, retry_unix_ms));
                break;
            }
        }
        Ok(())
    }

    /// Deletes objects whose content is in `new`. A second writer with the same keys in another order
    /// replaces in the opposite direction, and may delete `new` at the same moment. If the key changes, `new`
    /// is therefore kept in memory and written again if it is gone.
    pub(super) async fn delete_replaced(
        &mut self,
        repo: &Repository,
        series: &mut Series,
        old: Vec<ObjectName>,
        new: ObjectName,
    ) -> Result<(), Failure> {
        if old.iter().all(|object| object.key().is_none() || object.key() == new.key()) {
            return self.delete(repo, series, old).await;
        }
        let location = &repo.location;
        let path = series.name.path_of(&new);
        let read = read_stored(repo, &series.name, new).await?;
        if let Some(content) = series.note_read(new, read) {
            self.delete(repo, series, old).await?;
            if location.read(path.clone(), 1).await?.is_none() {
                location.write(path, content).await?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use sorcha_proto::v1::BackupReceipt;

    use super::*;
    use crate::encryption::Keys;
    use crate::location::{Address, Location};
    use crate::names::RecordKind;

    #[tokio::test]
    async fn an_object_stays_if_its_replacement_under_a_new_key_was_overwritten() {
        let directory = tempfile::tempdir().unwrap();
        let location = Location::open(&Address::Directory(directory.path().to_owned()), None).unwrap();
        location.prepare_for_writing().await.unwrap();
        let old_key = "01".repeat(32);
        let new_key = "02".repeat(32);
        let mut repo = Repository { location, keys: Keys::parse(&old_key).unwrap() };
        let mut series = Series::new(SeriesName::new("spiffe://example.org/ledger/a", 1, 0));
        let receipt = BackupReceipt { position: 1, journal_ids: Vec::new() };
        let old =
            ObjectName::Record(series.write_record(&repo, RecordKind::Receipt, &receipt, 1).await.unwrap());
        repo.keys = Keys::parse(&format!("{new_key}\n{old_key}")).unwrap();
        let new = series.rewrite(&repo, old).await.unwrap().unwrap();

        let garbage = vec![0_u8; new.checksum().bytes as usize];
        repo.location.write(series.name.path_of(&new), garbage.into()).await.unwrap();
        Deleter::default().delete_replaced(&repo, &mut series, vec![old], new).await.unwrap();
        assert_eq!(series.objects().collect::<Vec<_>>(), [old]);
    }
}
