//! What `--until` means for one peer. In a peer without later transactions it is a *rollback*, which the peer
//! remembers and its backup writers record. A further restore into the same store takes the place of that
//! rollback, so that a wrong time can be corrected.

use sorcha_cli::confirm::Effect;
use sorcha_cli::{Failure, text};
use sorcha_client::Client;
use sorcha_peer_core::types::bounds::PUBLISHED_AHEAD_MS_MAX;
use sorcha_proto::v1::Rollback;
use sorcha_registers::{full_name, trust_domain_of};

use super::backup::Backup;
use super::outcome::Restored;
use super::target::RestoreTarget as _;
use super::undone::selects;
use crate::calls::{describe, read_headers};
use crate::options::RestoreArgs;

/// The rollbacks that a peer remembers. The oldest are forgotten, long after a writer has recorded them.
/// Guess.
const ROLLBACKS_MAX: usize = 64;

/// A restore's effect on the rollbacks of its peer.
#[derive(Default)]
pub(super) struct RollbackPlan {
    /// The options to restore with.
    pub(super) args: RestoreArgs,
    /// The names that `--register` stands for.
    registers: Vec<String>,
    /// The peer's rollbacks that this restore bears on.
    earlier: Vec<Rollback>,
    /// How many transactions from after `--until` the peer holds.
    kept: u64,
    /// When the backup of other stores last changed, if this restore undoes a part of it.
    undone_end_unix_ms: Option<u64>,
}

impl RollbackPlan {
    /// Changes nothing.
    pub(super) async fn read(
        client: &Client,
        backup: &Backup<'_>,
        args: &RestoreArgs,
    ) -> Result<Self, Failure> {
        let mut plan = Self { args: args.clone(), ..Self::default() };
        if args.revoked_only {
            return Ok(plan);
        }
        let peer = client.describe_target().await?;
        let private =
            args.registers.iter().filter_map(|name| full_name(name, trust_domain_of(&peer.uri)).ok());
        plan.registers = args.registers.iter().cloned().chain(private).collect();
        plan.earlier = client.read_restore_state().await?.rollbacks;
        plan.earlier.retain(|rollback| {
            let is_shared = plan.registers.iter().any(|name| selects(&rollback.registers, name));
            !rollback.withdrawn && (plan.registers.is_empty() || is_shared)
        });
        plan.args.replaced_rollbacks = plan.earlier.iter().map(|rollback| rollback.made_unix_ms).collect();
        let Some(until) = args.until else { return Ok(plan) };

        let mut end_unix_ms = 0;
        for source in backup.sources(args) {
            if !describe(client, source.series.last_position()).await?.knows_position {
                end_unix_ms = end_unix_ms.max(source.checkpoint.written_unix_ms);
            }
        }
        let (kept, earliest_unix_ms) = count_later(client, peer.head, until, &plan.registers).await?;
        plan.kept = kept;
        // What was published after the backup is new, and no sign of a peer that has kept its disk.
        plan.undone_end_unix_ms =
            (until < end_unix_ms && end_unix_ms < earliest_unix_ms).then_some(end_unix_ms);
        Ok(plan)
    }

    /// What the restore does, for the question before it.
    pub(super) fn describe_effect(&self, backup: &Backup<'_>) -> Effect {
        let location = backup.repository;
        let action = match self.args.until.map(text::time) {
            None => format!("restore {location}"),
            Some(time) if self.undone_end_unix_ms.is_some() => {
                format!(
                    "restore {location} up to {time}, and keep its later transactions out of future restores"
                )
            }
            Some(time) => format!("restore {location} up to {time}, and remove nothing"),
        };
        Effect::new(action).with_doubts(self.list_doubts())
    }

    /// Why the restore may not do what the administrator expects.
    pub(super) fn list_doubts(&self) -> Vec<String> {
        let mut doubts = Vec::new();
        if self.kept > 0 && self.undone_end_unix_ms.is_none() {
            doubts.push(format!(
                "the peer keeps its {} transactions from after --until, because a restore removes nothing: to undo them, start all peers \
                 with empty disks, and then restore",
                self.kept
            ));
        }
        let is_reversed =
            |rollback: &&Rollback| self.args.until.is_none_or(|until| rollback.made_unix_ms <= until);
        if let Some(rollback) =
            self.earlier.iter().find(is_reversed).filter(|_| self.args.skip_series.is_empty())
        {
            doubts.push(format!(
                "this also brings back what `restore --until {}` has left out: to keep that out, name the series of the earlier disks in \
                 --skip-series",
                text::time(rollback.until_unix_ms)
            ));
        }
        doubts
    }

    /// Has the peer remember the rollback that the restore has made, and withdraw those that it has replaced.
    pub(super) async fn save(&self, client: &Client, restored: &Restored) -> Result<(), Failure> {
        let has_undone = restored.left_out > 0 && restored.stored + restored.present > 0;
        let new = self.args.until.zip(self.undone_end_unix_ms).filter(|_| has_undone);
        let completes = self.args.until.is_none() && self.args.skip_series.is_empty();
        if new.is_none() && (!completes || self.earlier.is_empty()) {
            return Ok(());
        }
        let mut state = client.read_restore_state().await?;
        for rollback in &mut state.rollbacks {
            let is_within = !rollback.registers.is_empty()
                && rollback.registers.iter().all(|name| self.registers.contains(name));
            rollback.withdrawn |= self.registers.is_empty() || is_within;
        }
        if let Some((until_unix_ms, end_unix_ms)) = new {
            let earliest = state.rollbacks.last().map_or(0, |last| last.made_unix_ms.saturating_add(1));
            let made_unix_ms = text::now_unix_ms().max(end_unix_ms).max(earliest);
            let registers = self.registers.clone();
            state.rollbacks.push(Rollback { until_unix_ms, made_unix_ms, registers, ..Rollback::default() });
        }
        state.rollbacks.drain(..state.rollbacks.len().saturating_sub(ROLLBACKS_MAX));
        client.save_restore_state(state).await
    }

    /// Fails if `--until` has changed nothing in a peer that holds later transactions, unless the restore was
    /// merely repeated.
    pub(super) fn check_effect(&self, restored: &Restored) -> Result<(), Failure> {
        let is_futile = self.kept > 0 && self.undone_end_unix_ms.is_none() && restored.stored == 0;
        if is_futile && self.earlier.is_empty() && !self.args.include_expired {
            return Err(Failure::Refused(
                "--until has undone nothing, because the peer holds later transactions: start all peers with empty disks, and restore again"
                    .to_owned(),
            ));
        }
        Ok(())
    }
}

/// How many transactions of these registers the peer holds that were published after a time, and the date of
/// the earliest.
async fn count_later(
    client: &Client,
    head: u64,
    unix_ms: u64,
    registers: &[String],
) -> Result<(u64, u64), Failure> {
    let stored_since_unix_ms = unix_ms.saturating_sub(PUBLISHED_AHEAD_MS_MAX);
    let mut count = 0;
    let mut earliest_unix_ms = u64::MAX;
    let mut after = 0;
    while after < head {
        let pack = read_headers(client, (after, head), stored_since_unix_ms).await?;
        for (envelope, _) in pack.transactions() {
            let header = envelope.header();
            if header.published.as_unix_ms() > unix_ms && selects(registers, &header.register) {
                count += 1;
                earliest_unix_ms = earliest_unix_ms.min(header.published.as_unix_ms());
            }
        }
        after = pack.batch.until.max(after + 1);
    }
    Ok((count, earliest_unix_ms))
}
