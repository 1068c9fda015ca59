//! Finds and calls a peer's admin port (HTTP: dashboard, settings, metrics), for commands such as `bundle`,
//! `dashboard` and `config show`.

use bytes::Bytes;
use sorcha_cli::Failure;
use sorcha_client::admin::{self, Connected};
use sorcha_client::client::TIMEOUT_DEFAULT;
use sorcha_peer_api::dashboard::settings::SettingJson;
use tokio::net::TcpStream;

use super::options::GlobalOptions;

pub(super) const DEFAULT: &str = "127.0.0.1:7452";

/// The name of the peer and the address of its admin port: `--admin`, or that of `--peer`, or the default.
pub(super) fn select(options: &GlobalOptions, admin: Option<&str>) -> Result<(String, String), Failure> {
    if admin.is_none() && options.peer.is_some() {
        let peer = options.local_peer()?;
        return Ok((peer.name, peer.admin));
    }
    Ok(("peer".to_owned(), options.pin_localhost(admin.unwrap_or(DEFAULT))))
}

/// Reads one path of the admin port.
pub(super) async fn get(options: &GlobalOptions, address: &str, path: &str) -> Result<Bytes, Failure> {
    let within = options.timeout.unwrap_or(TIMEOUT_DEFAULT);
    let connected = connect(address).await?;
    let token = read_token(options, address)?;
    admin::get(connected, path, token.as_deref(), within).await
}

/// The settings of the peer that `--peer` names.
pub(super) async fn settings(options: &GlobalOptions) -> Result<Vec<SettingJson>, Failure> {
    let peer = options.local_peer()?;
    let answer = get(options, &peer.admin, "/dashboard/settings").await?;
    serde_json::from_slice(&answer).map_err(|error| {
        Failure::Failed(format!(
            "cannot read the settings of {}, which may run another version: {error}",
            peer.name
        ))
    })
}

/// The token for the admin port at this address.
pub(super) fn read_token(options: &GlobalOptions, address: &str) -> Result<Option<String>, Failure> {
    let Some(file) = options.token_file_for(address) else { return Ok(None) };
    let text = sorcha_text::read_text_file(&file).map_err(Failure::usage)?;
    Ok(Some(sorcha_text::clean_token(&text).to_owned()))
}

pub(super) async fn connect(address: &str) -> Result<Connected, Failure> {
    match TcpStream::connect(address).await {
        Ok(tcp) => Ok(Box::pin(tcp)),
        Err(error) => {
            Err(Failure::Unreachable(format!("cannot connect to the admin port {address}: {error}")))
        }
    }
}
