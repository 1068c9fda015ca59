//! Extends object locks, without any state outside the locks themselves.
//!
//! Time is divided into rounds. In each round, all versions from earlier rounds are locked until one lock
//! period after the round's start. The oldest version of a folder comes last, so its lock tells any writer in
//! one request whether the folder is done.

use std::collections::BTreeMap;

use futures::future::try_join_all;

use super::storage::{LockError, Storage, Version};

/// With four rounds, three quarters of a lock period always remain. More rounds would cost more requests.
const ROUNDS_PER_PERIOD: u64 = 4;
/// Locks that are extended at once. Guess.
const PARALLEL_REQUESTS: usize = 16;

/// Does what remains of the current round for the needed objects below a prefix.
pub(super) async fn extend(
    storage: &dyn Storage,
    prefix: &str,
    now_unix_ms: u64,
    is_needed: impl Fn(&str) -> bool,
) -> Result<(), LockError> {
    let Some(period) = storage.lock_period().await? else { return Ok(()) };
    let period_ms = period.as_millis() as u64;
    let round_unix_ms = now_unix_ms - now_unix_ms % (period_ms / ROUNDS_PER_PERIOD).max(1);
    let mut due = BTreeMap::<String, Vec<Version>>::new();
    for version in storage.list(prefix).await?.versions {
        if version.bytes.is_some() && version.written_unix_ms < round_unix_ms && is_needed(&version.path) {
            let folder = version.path.rsplit_once('/').unwrap_or_default().0.to_owned();
            due.entry(folder).or_default().push(version);
        }
    }
    for versions in due.into_values() {
        extend_folder(storage, versions, round_unix_ms.saturating_add(period_ms)).await?;
    }
    Ok(())
}

async fn extend_folder(
    storage: &dyn Storage,
    mut versions: Vec<Version>,
    until_unix_ms: u64,
) -> Result<(), LockError> {
    versions.sort_by_key(|version| version.written_unix_ms);
    let Some((oldest, others)) = versions.split_first() else { return Ok(()) };
    // A longer lock was not set in this round, so it says nothing about the other versions.
    if storage.locked_until(oldest).await? == Some(until_unix_ms) {
        return Ok(());
    }
    for batch in others.rchunks(PARALLEL_REQUESTS) {
        try_join_all(batch.iter().map(|version| storage.extend_lock(version, until_unix_ms))).await?;
    }
    storage.extend_lock(oldest, until_unix_ms).await
}
