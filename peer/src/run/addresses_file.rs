//! Follows the file `<name>.addresses` beside the configuration, and advertises its addresses after those of
//! `advertise`. The operator writes the address of a peer's load balancer there, which is known only after
//! the peer has started, and may change.

use std::fs::File;
use std::io::{ErrorKind, Read as _};
use std::path::{Path, PathBuf};
use std::time::Duration;

use sorcha_file_watch::FileWatcher;
use sorcha_peer_core::Input;
use sorcha_peer_core::types::Address;
use sorcha_peer_node::driver::Completions;
use sorcha_text::parse_host_port;

/// Time between two reads (a guess: short beside the minute that a kubelet takes to write the file).
const READ_INTERVAL: Duration = Duration::from_secs(5);
/// Bytes that are read: more than the addresses that a peer can advertise.
const FILE_BYTES_MAX: u64 = 16 * 1024;

/// Never returns. While the file is invalid, the last valid addresses stay.
pub(super) async fn follow(path: PathBuf, configured: Vec<String>, core: Completions) {
    let watched = path.clone();
    let mut watcher = FileWatcher::new(READ_INTERVAL, move || read(&watched)).starting_from(Ok(Vec::new()));
    loop {
        match watcher.next_change().await {
            Ok(listed) => {
                let added = listed.iter().filter(|address| !configured.contains(address));
                let addresses = configured.iter().chain(added).map(Address::new).collect();
                core.send(Input::Addresses { addresses });
            }
            Err(error) => {
                tracing::warn!(file = %path.display(), "the advertised addresses stay as they are: {error}");
            }
        }
    }
}

pub(super) fn read(path: &Path) -> Result<Vec<String>, String> {
    let mut text = String::new();
    match File::open(path).and_then(|file| file.take(FILE_BYTES_MAX).read_to_string(&mut text)) {
        Err(error) if error.kind() != ErrorKind::NotFound => return Err(error.to_string()),
        _ => {}
    }
    let lines = text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#'));
    lines.map(|line| Ok(parse_host_port(line, None)?.to_string())).collect()
}
