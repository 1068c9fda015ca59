//! Joins `spec.backup` with what its writer has reported to the source peer, for the planner's decisions and
//! the status.

use crate::model::backup::{BackupRoot, RestorePhase, WantedBackup, WriterReport};
use crate::model::backup_source::SourcePeer;
use crate::model::network::Validated;
use crate::model::observed::{ObservedNetwork, ObservedPeer, ObservedPod};

/// Roots that peers accept in all (`sorcha_pki::TrustBundle`), less one for the next rotation.
const ROOTS_MAX: usize = 63;

/// The backup of a network.
#[derive(Debug, Clone)]
pub struct BackupState<'a> {
    pub(crate) network: &'a Validated,
    pub(crate) observed: &'a ObservedNetwork,
    pub(crate) wanted: WantedBackup<'a>,
    /// The source: the preferred peer, or the substitute that the writer has moved to.
    pub(crate) peer: SourcePeer<'a>,
    pub(crate) pod: Option<&'a ObservedPod>,
    /// The source's own report.
    pub(crate) source: Option<&'a ObservedPeer>,
    /// The writer's report, if it is about the manifest's location.
    pub(crate) report: Option<&'a WriterReport>,
}

impl<'a> BackupState<'a> {
    /// `None` without `spec.backup`.
    pub fn of(network: &'a Validated, observed: &'a ObservedNetwork) -> Option<Self> {
        let wanted = WantedBackup::of(network)?;
        let preferred = &wanted.preferred;
        let record = observed
            .backup
            .source
            .as_ref()
            .filter(|it| it.preferred == preferred.name && it.peer != preferred.name);
        let substitute = record.and_then(|it| SourcePeer::named(network, &it.peer));
        let peer = substitute
            .filter(|it| !wanted.is_restore_only() && it.can_replace(preferred, network))
            .unwrap_or_else(|| preferred.clone());
        let pod = observed.pools.get(&peer.pool.name).and_then(|pool| pool.pods.get(&peer.ordinal));
        let source = pod.and_then(ObservedPod::report);
        let report =
            source.and_then(|it| it.backup.as_deref()).filter(|it| it.location == wanted.location.address);
        Some(Self { network, observed, wanted, peer, pod, source, report })
    }

    /// Whether another peer than the preferred one is the source.
    pub(crate) fn is_on_substitute(&self) -> bool {
        self.peer.name != self.wanted.preferred.name
    }

    /// Whether the writer's verdict is that the backup is not whole.
    pub(crate) fn has_problems(&self) -> bool {
        self.report.is_some_and(|report| !report.problems.is_empty())
    }

    /// Whether the manifest has a key, and the report is of a writer without one.
    pub(crate) fn awaits_encryption(&self) -> bool {
        self.wanted.location.key_secret.is_some() && self.report.is_some_and(|report| !report.is_encrypted)
    }

    /// The time up to which the backup is complete, in milliseconds since the Unix epoch.
    pub fn completed_unix_ms(&self) -> Option<i64> {
        let last = self.observed.backup.last_completed.as_ref();
        let last = last
            .filter(|(location, _)| *location == self.wanted.location.address)
            .map(|(_, unix_ms)| *unix_ms);
        self.report.and_then(|report| report.completed_unix_ms).or(last)
    }

    /// The next value of [`crate::backup::ObservedBackup::last_completed`]. A backup with a flaw is not
    /// remembered, so that a restart of the source or the writer does not hide the flaw.
    pub fn last_completed(&self) -> Option<(String, i64)> {
        let unix_ms =
            self.completed_unix_ms().filter(|_| !self.has_problems() && !self.awaits_encryption())?;
        Some((self.wanted.location.address.clone(), unix_ms))
    }

    /// Whether the last backup is young enough.
    pub(crate) fn is_fresh(&self) -> bool {
        let end = self.completed_unix_ms().map(|at| at.saturating_add_unsigned(self.wanted.age_max_ms()));
        end.is_some_and(|end| self.observed.now_unix_ms < end)
    }

    /// The phase of the restore that the manifest asks for.
    pub(crate) fn restore_phase(&self) -> Option<RestorePhase> {
        self.report?.restore_phase.filter(|_| self.wanted.spec.restore.is_some())
    }

    /// Whether the manifest asks for a restore that is not known to have ended.
    pub(crate) fn is_restoring(&self) -> bool {
        let has_ended =
            self.restore_phase() == Some(RestorePhase::Done) && self.observed.backup.is_rolled_out;
        self.wanted.spec.restore.is_some() && !has_ended
    }

    /// Whether a restore may still bring transactions. A full restore can follow one that has left something
    /// out.
    pub(crate) fn awaits_transactions(&self) -> bool {
        let Some(restore) = &self.wanted.spec.restore else { return false };
        let is_selective =
            restore.until.is_some() || !restore.registers.is_empty() || !restore.skip_series.is_empty();
        self.is_restoring() || is_selective || self.report.is_some_and(|report| report.is_restore_incomplete)
    }

    /// Whether a restore may still bring declarations of private registers.
    pub(crate) fn awaits_declarations(&self) -> bool {
        let has_them = matches!(self.restore_phase(), Some(RestorePhase::Running | RestorePhase::Done));
        self.wanted.spec.restore.is_some() && !has_them
    }

    /// The roots that the restore waits for and `restore.trustRoots` lists.
    pub(crate) fn confirmed_roots(&self) -> Vec<&'a BackupRoot> {
        let report = self.report.filter(|_| self.restore_phase() == Some(RestorePhase::Waiting));
        let unknown = report.into_iter().flat_map(|it| &it.unknown_roots);
        let listed = self.wanted.trust_roots();
        unknown.filter(|root| listed.contains(&root.fingerprint)).collect()
    }

    /// Whether peers would still accept their roots with the confirmed ones.
    pub(crate) fn has_room_for_roots(&self) -> bool {
        let Some(root) = self.observed.authority.root.usable() else { return true };
        let all = root.trusted_with(&self.network.federated_roots())
            + &root.retired_with(&self.network.retired_partner_roots());
        let new = self.confirmed_roots().into_iter().filter(|it| !root.restored.contains(&it.pem));
        all.matches("-----BEGIN").count() + new.count() <= ROOTS_MAX
    }
}
