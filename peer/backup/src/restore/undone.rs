//! Recognises the transactions that an earlier restore with `--until` has undone.
//!
//! Only the series from before that rollback (see `rollback`) lose them. Whatever the network has held since
//! is in a later series, and comes back.

use std::collections::BTreeMap;

use sorcha_peer_core::envelope::Header;
use sorcha_proto::v1::Rollback;

use crate::loaded::LoadedSeries;
use crate::options::RestoreArgs;

/// Whether a list of registers, which is empty for all, has this one.
pub(super) fn selects(registers: &[String], name: &str) -> bool {
    registers.is_empty() || registers.iter().any(|register| register == name)
}

/// The rollbacks in a backup that count for one restore.
pub(super) struct Rollbacks<'a> {
    /// The latest first.
    all: Vec<&'a Rollback>,
    until_unix_ms: u64,
}

impl<'a> Rollbacks<'a> {
    pub(super) fn of(sources: &[&'a LoadedSeries], args: &RestoreArgs) -> Self {
        let recorded = || sources.iter().copied().flat_map(|source| source.journal.rollbacks.values());
        let mut by_time: BTreeMap<u64, &Rollback> =
            recorded().map(|rollback| (rollback.made_unix_ms, rollback)).collect();
        let withdrawn =
            recorded().filter(|rollback| rollback.withdrawn).map(|rollback| &rollback.made_unix_ms);
        for made_unix_ms in withdrawn.chain(&args.replaced_rollbacks) {
            by_time.remove(made_unix_ms);
        }
        Self { all: by_time.into_values().rev().collect(), until_unix_ms: args.until.unwrap_or(u64::MAX) }
    }

    /// The rollback that has undone a transaction of this series. A return to the time before a rollback also
    /// undoes that rollback.
    pub(super) fn find(&self, source: &LoadedSeries, header: &Header) -> Option<&'a Rollback> {
        let mut horizon_unix_ms = self.until_unix_ms;
        for &rollback in &self.all {
            let has_ended = source.changed_unix_ms() <= rollback.recorded_unix_ms
                && !source.journal.rollbacks.contains_key(&rollback.made_unix_ms);
            if has_ended
                && rollback.made_unix_ms <= horizon_unix_ms
                && selects(&rollback.registers, &header.register)
            {
                let published = header.published.as_unix_ms();
                if rollback.until_unix_ms < published && published <= rollback.made_unix_ms {
                    return Some(rollback);
                }
                horizon_unix_ms = rollback.until_unix_ms;
            }
        }
        None
    }
}
