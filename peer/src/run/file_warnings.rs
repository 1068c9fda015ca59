//! Keeps the peer's status current about mistakes in the files that may change while it runs: the lists of
//! applications, `partners`, the roots, the token and the advertised addresses. Also reports damaged bans.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use sorcha_config::Config;
use sorcha_file_watch::FileWatcher;
use sorcha_peer_api::application_port::directory::APPLICATIONS_FILE;
use sorcha_peer_api::auth::applications;
use sorcha_peer_identity::tls::TlsState;
use sorcha_peer_node::bans::find_lost_bans;
use sorcha_peer_node::certificates::kept_roots::find_lost_root;
use sorcha_peer_node::handle::ConfigWarning;
use sorcha_peer_node::partners;
use sorcha_peer_node::telemetry::readiness::Readiness;
use sorcha_peer_store::Store;

use super::addresses_file;
use super::config_file::ConfigFile;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Warnings about one file. Further ones appear when these are corrected.
const WARNINGS_PER_FILE_MAX: usize = 8;

/// The files that are checked.
pub(super) struct WatchedFiles {
    local_applications: Option<PathBuf>,
    port_applications: Option<PathBuf>,
    partners: Option<PathBuf>,
    token: Option<PathBuf>,
    addresses: Option<PathBuf>,
    state_directory: PathBuf,
    tls: Arc<TlsState>,
}

impl WatchedFiles {
    pub(super) fn new(
        config: &Config,
        file: &ConfigFile,
        state_directory: &Path,
        tls: Arc<TlsState>,
    ) -> Self {
        let port_directory =
            config.listen.applications_directory.as_ref().filter(|_| config.listen.applications.is_some());
        Self {
            local_applications: config.listen.applications_file.clone(),
            port_applications: port_directory.map(|directory| directory.join(APPLICATIONS_FILE)),
            partners: file.partners.clone(),
            token: config.listen.token_file.clone(),
            addresses: file.addresses.clone().filter(|_| !config.advertise.is_empty()),
            state_directory: state_directory.to_owned(),
            tls,
        }
    }

    /// Reports the warnings about the files after `of_settings`, which do not change. Never ends.
    pub(super) async fn report(self, of_settings: Vec<ConfigWarning>, store: Store, readiness: Readiness) {
        let mut watcher = FileWatcher::new(CHECK_INTERVAL, move || self.find_warnings(&store));
        loop {
            let of_files = watcher.next_change().await;
            readiness.set_config_warnings([of_settings.clone(), of_files].concat());
        }
    }

    fn find_warnings(&self, store: &Store) -> Vec<ConfigWarning> {
        let is_known = |name: &str| store.private_names().founded(name).is_some();
        let mut all = Vec::from_iter(find_lost_root(&self.tls, store));
        all.extend(find_lost_bans(&self.state_directory).map(ConfigWarning::public));
        let mut add = |path: &Path, classify: fn(String) -> ConfigWarning, warnings: Vec<String>| {
            let first = warnings.into_iter().take(WARNINGS_PER_FILE_MAX);
            all.extend(first.map(|warning| classify(format!("{}: {warning}", path.display()))));
        };
        if let Some(path) = &self.local_applications {
            match applications::warnings(path, &is_known) {
                Ok(warnings) => add(path, ConfigWarning::private, warnings),
                Err(error) => add(
                    path,
                    ConfigWarning::invalid_applications,
                    vec![format!("all applications are refused: {error}")],
                ),
            }
        }
        if let Some(path) = &self.port_applications {
            // The port itself reports a file that is not valid.
            add(path, ConfigWarning::private, applications::warnings(path, &is_known).unwrap_or_default());
        }
        if let Some(path) = &self.partners {
            add(path, ConfigWarning::public, partners::find_faults(path));
        }
        if let Some(path) = &self.token
            && let Err(error) = std::fs::File::open(path)
        {
            add(
                path,
                ConfigWarning::public,
                vec![format!("listen.tokenFile cannot be read, so its token is refused: {error}")],
            );
        }
        if let Some(path) = &self.addresses
            && let Err(error) = addresses_file::read(path)
        {
            add(
                path,
                ConfigWarning::public,
                vec![format!("the advertised addresses stay as they are: {error}")],
            );
        }
        all
    }
}
