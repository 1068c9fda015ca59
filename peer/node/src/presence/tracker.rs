//! The background task that tracks which members of a network with a roster are connected.

use std::path::Path;
use std::time::Duration;

use sorcha_peer_core::presence::LinksOfOthers;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use super::last_seen::LastSeen;
use super::reports::Reports;

/// Between two checks of which members are connected.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// Between two writes of when members were last connected, while none comes or goes.
const SAVE_INTERVAL: Duration = Duration::from_secs(60);

/// The links that members announce to each other, on the streams that carry the roster. Clones share one
/// state.
#[derive(Debug, Clone, Default)]
pub(crate) struct AnnouncedLinks {
    /// The names of the members that this peer is linked to.
    pub(crate) own: watch::Sender<Vec<String>>,
    pub(crate) of_others: watch::Sender<LinksOfOthers>,
}

/// Calls `publish` after each check, and saves the results in `directory`. A change of `roster` causes a
/// check at once. Never ends.
pub(crate) async fn track_members<Roster>(
    reports: &Reports,
    links: &AnnouncedLinks,
    directory: &Path,
    mut roster: watch::Receiver<Roster>,
    publish: impl Fn(&LastSeen),
) {
    let mut last_seen = LastSeen::load(directory);
    let mut saved_at = Instant::now();
    let mut links_of_others = links.of_others.subscribe();
    loop {
        let mut has_changed = false;
        if let Ok((peers, rules)) = reports.peers().await {
            let own_links = rules.list_announced_links(&peers);
            if *links.own.borrow() != own_links {
                links.own.send_replace(own_links);
            }
            has_changed = last_seen.update(&rules, &peers, &links_of_others.borrow_and_update());
            publish(&last_seen);
        }
        if has_changed || saved_at.elapsed() > SAVE_INTERVAL {
            saved_at = Instant::now();
            let _logged = last_seen.save();
        }
        tokio::select! {
            () = sleep(CHECK_INTERVAL) => {}
            Ok(()) = links_of_others.changed() => {}
            Ok(()) = roster.changed() => {}
        }
    }
}
