//! Finds the local API and the token of this machine's own peer, and says what to do if that peer does not
//! answer.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use sorcha_cli::escape::shell_word;
use sorcha_config::{API_DEFAULT, Config};
use sorcha_text::api_address::ApiAddress;
use sorcha_text::environment::read_variable;

use super::config_file::{self, FILE_DEFAULT};
use super::local_network;
use super::membership::has_service;

/// Where the peer with this configuration serves its local API. Without a configuration, the environment or
/// the default decides.
pub(super) fn listen_address(config: Option<&Config>) -> String {
    match config {
        Some(config) => config.listen.api.to_string(),
        None => read_variable("SORCHA_LISTEN_API").unwrap_or_else(|| API_DEFAULT.to_owned()),
    }
}

/// Whether a call to `address` reaches a server on this machine that listens at `listen`.
pub(super) fn reaches(address: &str, listen: &str) -> bool {
    let normalize =
        |text: &str| Some(text.parse::<ApiAddress>().ok()?.to_string().replace("localhost:", "127.0.0.1:"));
    let (Some(address), Some(listen)) = (normalize(address), normalize(listen)) else { return false };
    match (address.parse::<SocketAddr>(), listen.parse::<SocketAddr>()) {
        (Ok(to), Ok(at)) if to.ip().is_loopback() && at.ip().is_unspecified() => to.port() == at.port(),
        _ => address == listen,
    }
}

/// The file with the admin token of this machine's own peer, if `address` is one of that peer's ports. No
/// other server may get the token.
pub(super) fn find_token_file(address: &str) -> Option<PathBuf> {
    // A peer in a container may have no file, and a running peer's file may have a mistake.
    let config = config_file::peek(Path::new(FILE_DEFAULT)).or_else(config_file::without_file)?;
    let ports = [config.listen.api.to_string(), config.listen.admin.to_string()];
    ports.iter().any(|listen| reaches(address, listen)).then(|| config_file::readable_token_file(&config))?
}

/// What to do if no peer listens at the default address.
pub(super) fn advise_start(endpoints: Option<&Path>) -> String {
    let file = Path::new(FILE_DEFAULT);
    let listen = listen_address(config_file::peek(file).as_ref());
    if !reaches(API_DEFAULT, &listen) {
        return format!("this machine's peer has another address, so add --api {}", shell_word(&listen));
    }
    let is_unconfigured = matches!(file.try_exists(), Ok(false));
    let advice = if is_unconfigured && local_network::is_running(endpoints) {
        "select a peer of the local network with --peer, such as `--peer 0`, and check that `sorcha-operator local` is running"
    } else if is_unconfigured && local_network::was_started(endpoints) {
        "the local network has stopped. Start it again with `sorcha-operator local -f MANIFEST`, or name a running peer with --api. To set \
         up a permanent peer instead, see `sorcha-peer --help`"
    } else if is_unconfigured {
        "set one up with `sudo sorcha-peer init NETWORK` or `sudo sorcha-peer join INVITATION`, start one with `sorcha-peer run --config \
         FILE`, or name a running one with --peer or --api. If a peer does not start, `sorcha-peer preflight FILE` says why"
    } else if has_service() {
        "start it with `sudo systemctl start sorcha-peer`. If it stops again, `sudo journalctl -u sorcha-peer -n 20` says why"
    } else {
        "start it with `sudo sorcha-peer run`. If it does not start, `sudo sorcha-peer preflight` says why"
    };
    advice.to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_reaches_only_its_own_listener() {
        assert!(reaches("http://localhost:7451", "127.0.0.1:7451"));
        assert!(reaches("127.0.0.1:7451", "0.0.0.0:7451"));
        assert!(reaches("/run/api.sock", "unix:/run/api.sock"));
        assert!(!reaches("192.0.2.7:7451", "0.0.0.0:7451"));
        assert!(!reaches("127.0.0.1:7461", "0.0.0.0:7451"));
    }
}
