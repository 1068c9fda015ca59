//! What `run` knows about its configuration beyond the values.

use std::path::PathBuf;

use sorcha_config::{Config, Setting};
use sorcha_peer_node::handle::ConfigWarning;
use sorcha_pki::SpiffeId;

use super::config_edits::ConfigSource;
use super::error::RunError;

/// The configuration file, for the admin page and the operator.
#[derive(Debug, Clone, Default)]
pub(crate) struct ConfigFile {
    /// Its absolute path, if commands need `--config` to find it.
    pub custom_path: Option<PathBuf>,
    /// Set if the peer watches the file for edits.
    pub watched: Option<ConfigSource>,
    /// SHA-256 of the file.
    pub sha256: [u8; 32],
    /// All settings with their sources.
    pub settings: Vec<Setting>,
    /// Its ignored values, and the slips that are tolerated in a file from the operator.
    pub warnings: Vec<ConfigWarning>,
    /// The file `partners` beside it.
    pub partners: Option<PathBuf>,
    /// The file `denied` beside it.
    pub denied: Option<PathBuf>,
    /// The file `<name>.addresses` beside it. `None` without `advertise`, because address detection then
    /// decides what the peer publishes.
    pub addresses: Option<PathBuf>,
    /// Other machines may use the local API without a token. Only `dev --listen` sets this; no setting can.
    pub is_api_open: bool,
}

pub(super) fn spiffe_id(config: &Config) -> Result<SpiffeId, RunError> {
    SpiffeId::new(&config.trust_domain, &config.network_id, &config.name).map_err(|error| {
        RunError::Configuration(format!(
            "trustDomain, networkId and name do not form a valid identity: {error}"
        ))
    })
}
