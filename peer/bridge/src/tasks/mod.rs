//! What a bridge does by itself. The supervisor starts the tasks of each register; the others run once for all.

mod backoff;
mod context;
mod home;
mod notes;
mod parked;
mod polling;
mod replica;
pub(crate) mod supervisor;
mod writer;

use std::sync::Arc;

pub(crate) use home::gate::await_open;
use supervisor::Supervisor;

/// Starts all tasks. They run until the process ends.
pub(crate) fn start(supervisor: &Arc<Supervisor>) {
    let bridge = || Arc::clone(&supervisor.bridge);
    tokio::spawn(polling::watch_peer(bridge()));
    tokio::spawn(polling::watch_records(bridge()));
    tokio::spawn(notes::read_notes(bridge()));
    tokio::spawn(notes::read_heartbeats(bridge()));
    tokio::spawn(notes::refresh_notes(bridge()));
    tokio::spawn(notes::send_heartbeats(bridge()));
    tokio::spawn(Arc::clone(supervisor).run());
}
