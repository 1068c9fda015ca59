//! Records in the peer which packs it has taken, so that an interrupted restore does not read them again.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use sorcha_cli::Failure;
use sorcha_proto::v1::RestoreState;

use super::target::RestoreTarget;
use crate::names::{ObjectName, PackName, SeriesName};
use crate::verdict::mark_path;

/// A restore that is killed repeats about this much work. Each save costs the peer a synced write. Guess.
pub(super) const SAVE_INTERVAL: Duration = Duration::from_secs(1);

/// Stands for a pack's content, because the path of a pack has its hash.
pub(super) type PackId = u64;

pub(super) fn identify_pack(series: &SeriesName, pack: PackName) -> PackId {
    mark_path(&series.path_of(&ObjectName::Pack(pack)))
}

/// The packs of which the peer holds every transaction.
pub(super) struct TakenPacks {
    /// The peer's state without its packs.
    state: RestoreState,
    ids: BTreeSet<PackId>,
    saved_count: usize,
    saved_at: Instant,
}

impl TakenPacks {
    pub(super) async fn read(target: &impl RestoreTarget) -> Result<Self, Failure> {
        let mut state = target.read_restore_state().await?;
        let ids: BTreeSet<PackId> = std::mem::take(&mut state.packs).into_iter().collect();
        Ok(Self { state, saved_count: ids.len(), ids, saved_at: Instant::now() })
    }

    pub(super) fn contains(&self, id: PackId) -> bool {
        self.ids.contains(&id)
    }

    pub(super) fn extend(&mut self, ids: Vec<PackId>) {
        self.ids.extend(ids);
    }

    pub(super) fn is_save_due(&self) -> bool {
        self.saved_at.elapsed() >= SAVE_INTERVAL
    }

    /// Saves the packs in the peer, if there are new ones.
    pub(super) async fn save(&mut self, target: &impl RestoreTarget) -> Result<(), Failure> {
        if self.ids.len() != self.saved_count {
            let packs = self.ids.iter().copied().collect();
            target.save_restore_state(RestoreState { packs, ..self.state.clone() }).await?;
            self.saved_count = self.ids.len();
            self.saved_at = Instant::now();
        }
        Ok(())
    }

    /// Makes the peer forget all packs, so that the next restore checks everything again.
    pub(super) async fn forget(mut self, target: &impl RestoreTarget) -> Result<(), Failure> {
        self.ids.clear();
        self.save(target).await
    }
}
