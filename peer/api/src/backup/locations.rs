//! Records the reports of backup writers, and retires the locations that are no longer used.

use std::path::Path;
use std::sync::Arc;

use sorcha_peer_node::handle::{BackupOwner, BackupReports};
use sorcha_peer_system::clock::wall_now;
use sorcha_proto::v1::BackupReport;

use crate::error::{ApiError, ErrorKind};

/// Returns the report with what was carried over from the previous one.
pub(crate) async fn record(
    backups: &BackupReports,
    report: BackupReport,
    owner: BackupOwner,
) -> BackupReport {
    let recorded = backups.record(report, owner, wall_now());
    // The status must show the report even if the disk is full.
    if backups.needs_saving()
        && let Err(error) = save(backups).await
    {
        tracing::warn!("cannot save the state of the backups: {error}");
    }
    recorded
}

pub(crate) fn find(backups: &BackupReports, location: &str) -> Result<BackupReport, ApiError> {
    backups.find(location).map(Arc::unwrap_or_clone).ok_or_else(|| describe_unknown(backups, location))
}

/// Returns the location's last report.
pub(crate) async fn retire(backups: &BackupReports, location: &str) -> Result<BackupReport, ApiError> {
    if backups.configured_location().is_some_and(|configured| Path::new(&configured) == Path::new(location)) {
        let message = format!(
            "the peer itself backs up to {location}: first remove backup.to from its configuration, and restart it"
        );
        return Err(ApiError::new(ErrorKind::Conflict, message));
    }
    let report = backups.retire(location).ok_or_else(|| describe_unknown(backups, location))?;
    save(backups).await.map_err(|error| {
        let message = format!("{location} is retired only until the peer restarts: {error}");
        ApiError::new(ErrorKind::Unavailable, message)
    })?;
    Ok(Arc::unwrap_or_clone(report))
}

async fn save(backups: &BackupReports) -> Result<(), String> {
    let backups = backups.clone();
    let saving = tokio::task::spawn_blocking(move || backups.save().map_err(|error| error.to_string()));
    saving.await.map_err(|error| error.to_string())?
}

fn describe_unknown(backups: &BackupReports, location: &str) -> ApiError {
    let message = if backups.find(location).is_some() {
        format!("the operator backs up to {location}: change spec.backup in the manifest instead")
    } else {
        format!(
            "this peer knows no backup in {location}: write the location as `sorcha-peer status` shows it"
        )
    };
    ApiError::new(ErrorKind::NotFound, message)
}
