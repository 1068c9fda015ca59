//! The task that checks the peer for problems, at an interval and whenever an administrator asks.

use std::time::Duration;

use sorcha_peer_node::telemetry::readiness::DRIVER_TIMEOUT;
use sorcha_peer_system::clock::wall_now;
use sorcha_problems::{Problem, sort};
use tokio::time::{Instant, sleep, timeout};

use super::gather::{Memory, gather_facts};
use super::rules::{find_problems, peer_stuck};
use super::tracker::ProblemTracker;
use crate::mutes::mark_muted;
use crate::state::LocalApi;

/// Between two checks that no caller has asked for. Guess: short beside the interval of a scrape.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// The longest pause before a check that a caller has asked for. Guess: well below the time that the caller
/// waits.
const PAUSE_MAX: Duration = Duration::from_millis(500);

/// Keeps the peer's list of problems up to date until the peer stops. Run it once for each peer.
pub async fn monitor_problems(api: LocalApi) {
    api.shutdown.run_until_cancelled(check_repeatedly(&api)).await;
}

async fn check_repeatedly(api: &LocalApi) {
    let board = api.node.problems();
    let name = &api.node.identity().name;
    let started = Instant::now();
    let mut memory = Memory::default();
    let mut tracker = ProblemTracker::default();
    let mut found = Vec::new();
    loop {
        let began = Instant::now();
        let stuck = match timeout(DRIVER_TIMEOUT, gather_facts(api, &mut memory)).await {
            Ok(Ok(facts)) => {
                found = find_problems(&facts);
                None
            }
            // The problems of the last complete check stay, because nothing shows that they have ended.
            Err(_) => Some(peer_stuck(name)),
            // Usually the peer is stopping. If the error lasts, the list grows too old and counts as unknown.
            Ok(Err(_)) => {
                sleep(CHECK_INTERVAL).await;
                continue;
            }
        };
        let now_unix_ms = wall_now().as_unix_ms();
        let mut problems =
            tracker.update(stuck.iter().chain(&found).cloned(), started.elapsed(), now_unix_ms);
        for problem in &mut problems {
            problem.seen_by = vec![name.clone()];
        }
        mark_muted(&mut problems, &api.mutes.list_in_force(now_unix_ms));
        sort(&mut problems);
        log_changes(board.latest().as_deref().unwrap_or_default(), &problems);
        board.publish(problems, api.mutes.list_shared(now_unix_ms), began);
        // Callers that keep asking must not keep the peer checking all the time.
        sleep(began.elapsed().min(PAUSE_MAX)).await;
        let _not_asked = timeout(CHECK_INTERVAL, board.wait_for_request()).await;
    }
}

fn log_changes(before: &[Problem], after: &[Problem]) {
    for (list, other, change) in [(after, before, "appeared"), (before, after, "ended")] {
        for Problem { code, subject, .. } in list {
            if !other.iter().any(|problem| problem.code == *code && problem.subject == *subject) {
                tracing::info!(code, subject, "a problem has {change}");
            }
        }
    }
}
