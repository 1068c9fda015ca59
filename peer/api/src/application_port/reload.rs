//! Follows the changes of `listen.applicationsDirectory`, so that no request has to read a file.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use sorcha_file_watch::FileWatcher;
use sorcha_peer_node::handle::NodeHandle;
use sorcha_peer_node::telemetry::metrics::Metrics;
use tokio::sync::watch;

use super::directory::{APPLICATIONS_FILE, CertificateFiles, PortCertificate, serving_peers};
use crate::auth::application_table::ApplicationTable;
use crate::auth::applications::{ApplicationList, ParsedFile};
use crate::auth::rights_log::RightsLog;

/// With this, a change counts within a second.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// A certificate expires without a change of its files, so its time is checked this often (guess).
const EXPIRY_CHECK_INTERVAL: Duration = Duration::from_secs(2);

#[derive(Clone, PartialEq, Eq)]
struct DirectoryContent {
    certificate: Result<CertificateFiles, String>,
    applications: Result<ApplicationList, String>,
}

/// Puts the content of the directory in force.
pub(super) struct Reloader {
    directory: PathBuf,
    node: NodeHandle,
    metrics: Metrics,
    watcher: FileWatcher<DirectoryContent>,
    applied: Option<DirectoryContent>,
    /// The last good certificate.
    pub(super) certificate: watch::Sender<Option<PortCertificate>>,
    /// Why the certificate in the directory is not the one in use.
    load_error: Option<String>,
    pub(super) tables: watch::Sender<Arc<ApplicationTable>>,
    rights_log: RightsLog,
}

impl Reloader {
    pub(super) fn new(directory: PathBuf, node: NodeHandle, metrics: Metrics) -> Self {
        let certificate = watch::Sender::new(None);
        let tables = watch::Sender::new(Arc::default());
        let rights_log = RightsLog::open(node.admin_log(), APPLICATIONS_FILE);
        let watched = directory.clone();
        let parsed = parking_lot::Mutex::new(ParsedFile::default());
        let watcher = FileWatcher::new(POLL_INTERVAL, move || DirectoryContent {
            certificate: CertificateFiles::read(&watched),
            applications: ApplicationList::read_again(&watched.join(APPLICATIONS_FILE), &mut parsed.lock()),
        });
        Self {
            directory,
            node,
            metrics,
            watcher,
            applied: None,
            certificate,
            load_error: None,
            rights_log,
            tables,
        }
    }

    /// Never returns.
    pub(super) async fn run(&mut self) {
        loop {
            let _unchanged = tokio::time::timeout(EXPIRY_CHECK_INTERVAL, self.reload()).await;
            self.report_certificate();
        }
    }

    /// Applies the present content at the first call, and later waits for a change. A cancelled call misses
    /// no change.
    pub(super) async fn reload(&mut self) {
        let content = self.watcher.next_change().await;
        if self.applied.as_ref().is_none_or(|applied| applied.certificate != content.certificate) {
            self.load_error = self.apply_certificate(content.certificate.clone()).err();
            self.report_certificate();
        }
        if self.applied.as_ref().is_none_or(|applied| applied.applications != content.applications) {
            let error = content.applications.clone().and_then(|list| self.apply_applications(&list)).err();
            if let Some(error) = &error {
                let file = self.directory.join(APPLICATIONS_FILE);
                tracing::warn!(file = %file.display(), %error, "the list of applications is not valid: the port for applications refuses all callers");
                self.tables.send_replace(Arc::default());
            }
            self.rights_log.update(content.applications.as_ref().ok().filter(|_| error.is_none()));
            let fault = error.map(|error| format!("the port for applications refuses all callers: {error}"));
            self.node.serving().port.send_modify(|port| port.list_fault = fault);
        }
        self.applied = Some(content);
    }

    /// Puts the faults of the certificate into the peer's status, and logs a new warning about its expiry.
    fn report_certificate(&self) {
        let expiry = self.certificate.borrow().as_ref().and_then(PortCertificate::expiry_warning);
        let faults = match (&self.load_error, &expiry) {
            (Some(error), Some(expiry)) => {
                Some(format!("{error}; the port still uses the previous one, and that {expiry}"))
            }
            _ => self.load_error.clone().or_else(|| expiry.clone()),
        };
        let fault = faults.map(|faults| format!("the certificate of the port for applications: {faults}"));
        let state = &self.node.serving().port;
        if state.borrow().certificate_fault == fault {
            return;
        }
        state.send_modify(|port| port.certificate_fault = fault);
        if let Some(error) = expiry {
            tracing::warn!(directory = %self.directory.display(), %error, "applications will refuse the certificate of their port");
        }
    }

    fn apply_certificate(&self, files: Result<CertificateFiles, String>) -> Result<(), String> {
        let directory = self.directory.display();
        let has_last = self.certificate.borrow().is_some();
        let parsed = files.and_then(|files| files.parse());
        let expired = parsed.as_ref().ok().and_then(|certificate| certificate.check_time().err());
        match (parsed, expired) {
            (Err(error), _) | (_, Some(error)) if has_last => {
                tracing::warn!(%directory, %error, "the port for applications keeps its last certificate");
                Err(error)
            }
            (Err(error), _) => {
                tracing::warn!(%directory, %error, "the port for applications has no certificate yet, and closes all connections");
                Err(error)
            }
            // An expired certificate is better than none: callers then see what is wrong.
            (Ok(certificate), _) => {
                let not_after = certificate.not_after;
                tracing::info!(%not_after, "loaded the certificate of the port for applications");
                self.metrics.set_applications_certificate(not_after.as_second());
                self.certificate.send_replace(Some(certificate));
                Ok(())
            }
        }
    }

    fn apply_applications(&self, list: &ApplicationList) -> Result<(), String> {
        let serving = serving_peers(list, &self.node.identity().uri)?.map(Arc::new);
        if let Some(error) = list.keys_error() {
            tracing::warn!(directory = %self.directory.display(), %error, "the keys of the cluster cannot be read: service accounts are refused");
        }
        for error in &list.faults {
            tracing::warn!(directory = %self.directory.display(), %error, "the list of applications has a mistake");
        }
        tracing::info!(
            applications = list.entries.len(),
            failover = serving.is_some(),
            "loaded the applications"
        );
        // Before the first request that relies on them.
        self.node.serving().set_peers(serving.clone());
        self.metrics
            .set_applications(list.entries.iter().map(|entry| entry.application.name.clone()).collect());
        let table = self.tables.borrow().successor(list).with_serving_peers(serving);
        self.node.serving().port.send_modify(|port| {
            port.settings_hash = table.settings_hash();
            port.differing.clear();
        });
        self.tables.send_replace(Arc::new(table));
        Ok(())
    }
}
