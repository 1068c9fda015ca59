//! The directory, configuration and certificate of a peer that lasts only as long as one command. Such a peer
//! reads no configuration file and no `SORCHA_` variable, listens on loopback by default, and contacts no
//! other machine.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use jiff::Timestamp;
use serde_json::{Value, json};
use sorcha_cli::Failure;
use sorcha_config::{Config, LoadedConfig, Mode, Surroundings};
use sorcha_pki::authority::ROOT_VALIDITY;
use sorcha_pki::{Authority, IssueRequest, SpiffeId, files};
use tempfile::TempDir;

/// Creates a directory that only this user can read.
pub(super) fn create_directory(prefix: &str) -> Result<TempDir, Failure> {
    let created =
        tempfile::Builder::new().prefix(prefix).permissions(Permissions::from_mode(0o700)).tempdir();
    created.map_err(|error| {
        Failure::Failed(format!(
            "cannot create a temporary directory ({error}): set TMPDIR to a writable directory"
        ))
    })
}

/// Deletes the directory of a peer that has stopped.
pub(super) fn delete_directory(directory: TempDir) -> Result<(), Failure> {
    directory.close().map_err(|error| Failure::Failed(format!("cannot delete the peer's data: {error}")))
}

/// Completes a configuration that has the peer's identity and `listen.api`, and writes a certificate for it.
pub(super) fn prepare_peer(file: Value, directory: &Path) -> Result<LoadedConfig, Failure> {
    let loaded = complete_config(file, directory)?;
    write_certificate(&loaded.config)?;
    Ok(loaded)
}

/// As [`prepare_peer`], but writes nothing.
pub(super) fn complete_config(mut file: Value, directory: &Path) -> Result<LoadedConfig, Failure> {
    for port in ["peer", "admin"] {
        file["listen"][port] = json!("127.0.0.1:0");
    }
    for section in ["tls", "state"] {
        file[section] = json!({"directory": directory.join(section).display().to_string()});
    }
    file["nat"] = json!({"detect": false, "answerStun": false, "portMapping": false});
    sorcha_config::load(&file.to_string(), &Surroundings::default(), Mode::Strict).map_err(Failure::usage)
}

/// The CA's key is never stored, so no other peer can join, and the certificate cannot be renewed. It lasts
/// as long as the CA.
fn write_certificate(config: &Config) -> Result<(), Failure> {
    let now = Timestamp::now();
    let uri =
        SpiffeId::new(&config.trust_domain, &config.network_id, &config.name).map_err(Failure::usage)?;
    let authority = Authority::generate(&config.trust_domain, now, ROOT_VALIDITY).map_err(Failure::failed)?;
    let request = IssueRequest { not_after: authority.not_after(), ..IssueRequest::new(uri, now) };
    let issued = authority.issue(&request).map_err(Failure::failed)?;
    files::write_identity(&config.tls.directory, &issued, authority.certificate_pem())
        .map_err(Failure::failed)
}
