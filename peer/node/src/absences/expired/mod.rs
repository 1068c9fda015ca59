//! Finds the missed transactions that leave no gap in this peer's log, such as the last ones of an origin.
//! Peers tell each other which sequence numbers their retention has removed. They cannot prove it, so the
//! result is only counted for a warning.

mod comparison;
mod exchange;
mod expected;
mod range;
#[cfg(test)]
mod tests;

use std::time::Duration;

use futures::future::try_join;
use sorcha_peer_core::delivery::Series;
use sorcha_peer_core::register::RegisterId;
use sorcha_peer_core::types::WallTime;
use sorcha_peer_net::transport::Transport;
use sorcha_peer_system::clock::wall_now;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use self::comparison::UnmatchedRanges;
use self::exchange::{RequestSchedule, answer_requests};
use self::expected::{ExpectedTimes, Period, Periods};
use crate::handle::{Command, NodeHandle, Stopped};

/// As often as retention runs.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// Runs until it is aborted, and sends no requests while no register has a retention. `start` is the store's
/// last position before this run. `open_age` is the age from which retention may remove open transactions.
pub async fn compare_expired(node: NodeHandle, transport: Transport, start: u64, open_age: Option<Duration>) {
    let _stopped =
        try_join(answer_requests(&node, &transport), find_missed(&node, &transport, start, open_age)).await;
}

async fn find_missed(
    node: &NodeHandle,
    transport: &Transport,
    start: u64,
    open_age: Option<Duration>,
) -> Result<(), Stopped> {
    while wall_now() < WallTime::CLOCK_SET_MIN {
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
    let mut expected = ExpectedTimes::load(node.state_directory(), start);
    let mut schedule = RequestSchedule::default();
    let mut unmatched = UnmatchedRanges::default();
    let mut obstacles_before = None;
    let mut has_warned = false;
    loop {
        let now = wall_now();
        let head = *node.store().head().borrow();
        let mut periods = read_periods(node, open_age, now).await?;
        expected.note_store(head, node.store().last_unnumbered());
        expected.narrow(&mut periods, now);
        if has_warned {
            expected.note_warning(&periods);
        }
        expected.save().await;

        if !periods.is_empty() {
            let status = node.status().await?;
            let quarantined = node.ask(Command::QuarantinedOrigins).await?;
            if status.clock.peers > 0 {
                expected.limit_to(node.time_bounds().await?.latest);
            }
            let is_caught_up = status.caught_up && status.registers.catching_up == 0;
            let can_store = status.store_fault.is_none() && status.unfetched_body_bytes.is_none();
            // Each of these can keep transactions away while the links stay up.
            let obstacles = (is_caught_up, can_store, quarantined.len(), periods.len());
            if obstacles_before.replace(obstacles) != Some(obstacles) {
                schedule = RequestSchedule::default();
            }
            let mut ranges = if is_caught_up { schedule.ask_due(node, transport).await? } else { Vec::new() };
            let own = node.identity().id;
            ranges.retain(|it| {
                it.published <= now && it.stream.origin != own && !quarantined.contains(&it.stream.origin)
            });
            if !ranges.is_empty() {
                let store = node.store().clone();
                let (missed, compared) =
                    spawn_blocking(move || (unmatched.compare(ranges, &store, &periods), unmatched))
                        .await
                        .map_err(|_| Stopped)?;
                unmatched = compared;
                node.removed_while_away().set_reported(missed);
            }
        }
        has_warned = timeout(CHECK_INTERVAL, node.removed_while_away().wait_for_warning()).await.is_ok();
    }
}

/// For each series with a retention: from when this peer became a member until the age of the retention.
async fn read_periods(
    node: &NodeHandle,
    open_age: Option<Duration>,
    now: WallTime,
) -> Result<Periods, Stopped> {
    let private = node.retention_ages().await?;
    let period = |since: WallTime, age: Duration| {
        let age_ms = u64::try_from(age.as_millis()).unwrap_or(u64::MAX);
        Period { since, until: WallTime::from_unix_ms(now.as_unix_ms().saturating_sub(age_ms)) }
    };
    let mut periods: Periods =
        private.into_iter().map(|(id, age, since)| (Series::Private(id), period(since, age))).collect();
    if let Some(open) = open_age.map(|age| period(WallTime::default(), age)) {
        if node.is_partial() {
            periods.extend(node.holds().iter().map(|name| (Series::Open(RegisterId::of_open(name)), open)));
        } else {
            periods.insert(Series::AllOpen, open);
        }
    }
    Ok(periods)
}
