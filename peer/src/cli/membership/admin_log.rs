//! Records in the peer's log of administrative actions which user has run a command that changes the peer's
//! files.

use std::path::Path;

use sorcha_cli::Console;
use sorcha_cli::environment::user_name;
use sorcha_peer_node::admin_log::{Actor, AdminLog, Entry, Source};

/// Only warns if the entry cannot be written, because the action has taken place.
pub(super) fn record(state: &Path, kind: &str, message: String, console: &mut Console<'_>) {
    let actor =
        Actor::new(Source::Administrator, format!("Unix user id {}", rustix::process::getuid().as_raw()));
    let log = AdminLog::new(state);
    log.add(Entry::new(actor.with_stated_user(&user_name().unwrap_or_default()), kind, message));
    if let Err(error) = log.save() {
        let _ = writeln!(console.err, "Warning: this action is not recorded, because {error}.");
    }
}
