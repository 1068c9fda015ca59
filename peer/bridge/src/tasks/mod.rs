//! The bridge's background tasks. The supervisor starts a set of tasks for each register that is shared
//! (`home`) or copied (`replica`). The tasks in `notes` and `polling` serve all registers together.

mod backoff;
mod context;
mod direct_writes;
mod home;
mod notes;
mod parked;
mod polling;
mod replica;
pub(crate) mod supervisor;
mod sync_reports;
mod tracking;
mod writer;

use std::sync::Arc;

pub(crate) use home::gate::await_open;
use sorcha_tasks::spawn_essential;
use supervisor::Supervisor;

/// Starts all tasks. They run until the process ends.
pub(crate) fn start(supervisor: &Arc<Supervisor>) {
    let bridge = || Arc::clone(&supervisor.bridge);
    spawn_essential("peer polling", polling::watch_peer(bridge()));
    spawn_essential("register polling", polling::watch_records(bridge()));
    spawn_essential("note reader", notes::read_notes(bridge()));
    spawn_essential("heartbeat reader", notes::read_heartbeats(bridge()));
    spawn_essential("note refresh", notes::refresh_notes(bridge()));
    spawn_essential("heartbeat sender", notes::send_heartbeats(bridge()));
    spawn_essential("sync reports", sync_reports::report_copies(bridge()));
    spawn_essential("direct writes", direct_writes::watch_direct_writes(bridge()));
    spawn_essential("supervisor", Arc::clone(supervisor).run());
}
