//! Keeps the peer's status current about mistakes in the files that may change while it runs: its
//! configuration, the lists of applications, `partners`, the roots, the token and the advertised addresses.
//! Also reports damaged bans.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use sorcha_config::Config;
use sorcha_file_watch::FileWatcher;
use sorcha_peer_api::application_port::directory::APPLICATIONS_FILE;
use sorcha_peer_api::auth::applications;
use sorcha_peer_identity::tls::TlsState;
use sorcha_peer_node::assembly::Parts;
use sorcha_peer_node::bans::find_lost_bans;
use sorcha_peer_node::certificates::kept_roots::find_lost_root;
use sorcha_peer_node::handle::{ConfigWarning, NodeHandle};
use sorcha_peer_node::partners;
use sorcha_settings::ListenSection;

use super::addresses_file;
use super::config_file::ConfigFile;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Warnings about one file. Further ones appear when these are corrected.
const WARNINGS_PER_FILE_MAX: usize = 8;

/// Reports the warnings about the files together with those of the start. Never ends.
pub(super) fn report(config: &Config, file: &ConfigFile, parts: &Parts) -> impl Future<Output = ()> + use<> {
    let listen = config.listen.clone();
    let file = file.clone();
    let node = parts.node.clone();
    let tls = Arc::clone(&parts.tls);
    let readiness = parts.readiness.clone();
    async move {
        let mut watcher =
            FileWatcher::new(CHECK_INTERVAL, move || find_warnings(&listen, &file, &node, &tls));
        loop {
            readiness.set_config_warnings(watcher.next_change().await);
        }
    }
}

fn find_warnings(
    listen: &ListenSection,
    file: &ConfigFile,
    node: &NodeHandle,
    tls: &TlsState,
) -> Vec<ConfigWarning> {
    let is_known = |name: &str| node.store().private_names().founded(name).is_some();
    let edit = file.watched.as_ref().and_then(|source| source.find_edit(&file.sha256, &file.settings));
    let mut all: Vec<ConfigWarning> = edit.into_iter().chain(file.warnings.iter().cloned()).collect();
    all.extend(find_lost_root(tls, node.store()));
    all.extend(find_lost_bans(node.state_directory()).map(ConfigWarning::public));
    let mut add = |path: &Path, classify: fn(String) -> ConfigWarning, warnings: Vec<String>| {
        let first = warnings.into_iter().take(WARNINGS_PER_FILE_MAX);
        all.extend(first.map(|warning| classify(format!("{}: {warning}", path.display()))));
    };
    if let Some(path) = &listen.applications_file {
        match applications::warnings(path, &is_known) {
            Ok(warnings) => add(path, ConfigWarning::private, warnings),
            Err(error) => add(
                path,
                ConfigWarning::invalid_applications,
                vec![format!("all applications are refused: {error}")],
            ),
        }
    }
    if let Some(directory) = listen.applications_directory.as_ref().filter(|_| listen.applications.is_some())
    {
        let path = &directory.join(APPLICATIONS_FILE);
        // The port itself reports a file that is not valid.
        add(path, ConfigWarning::private, applications::warnings(path, &is_known).unwrap_or_default());
    }
    if let Some(path) = &file.partners {
        add(path, ConfigWarning::public, partners::find_faults(path));
    }
    if let Some(path) = &listen.token_file
        && let Err(error) = std::fs::File::open(path)
    {
        add(
            path,
            ConfigWarning::public,
            vec![format!("listen.tokenFile cannot be read, so its token is refused: {error}")],
        );
    }
    if let Some(path) = &file.addresses
        && let Err(error) = addresses_file::read(path)
    {
        add(path, ConfigWarning::public, vec![format!("the advertised addresses stay as they are: {error}")]);
    }
    all
}
