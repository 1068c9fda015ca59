//! Measures the pauses of the shop while a network changes, and checks that it handles each order once.

use std::ops::Range;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use jiff::Timestamp;
use sorcha_e2e::cluster::ClusterNetwork;
use sorcha_e2e::{figure, wait};

use super::order_log::OrderLog;
use super::shop::Shop;

/// The longest pause after the loss of a peer.
pub(crate) const LOSS_PAUSE_MAX_MS: i64 = 10_000;
/// Timeout for each step.
pub(crate) const DONE_MAX: Duration = Duration::from_secs(420);
/// A phase includes this time after its change, for what follows from it.
pub(crate) const AFTERMATH: Duration = Duration::from_secs(5);

/// A time in which the network changes, with the longest pause that the change may cause.
pub(crate) struct Phase {
    name: &'static str,
    unix_ms: Range<i64>,
    pause_max_ms: i64,
}

/// Lets the shop finish its `total` orders, prints the pauses of each phase, and checks them and the
/// database.
pub(crate) fn check_orders(
    network: &ClusterNetwork,
    shop: &Shop<'_>,
    total: usize,
    phases: anyhow::Result<Vec<Phase>>,
) -> anyhow::Result<()> {
    let phases = phases.and_then(|phases| finish_orders(shop, total).map(|()| phases));
    // A second handling of the last orders would come now.
    std::thread::sleep(AFTERMATH);
    let log = OrderLog::parse(&shop.log()?)?;
    let story = || format!("{}\n{}\n{}", log.other_lines.join("\n"), shop.space.story(), network.story());
    let phases =
        phases.with_context(|| format!("rows and orders: {:?}\n{}", shop.exec(&["count"]), story()))?;

    let mut too_long: Vec<&str> = Vec::new();
    for Phase { name, unix_ms, pause_max_ms } in &phases {
        let publishing = log.publishing_pause_ms(unix_ms);
        let consuming = log.consuming_pause_ms(unix_ms);
        let seconds = (unix_ms.end - unix_ms.start) / 1000;
        let orders = log.published(unix_ms);
        let slowest = log.slowest_order_ms(unix_ms);
        figure(&format!(
            "{name}: {orders} orders in {seconds} s; longest pause {publishing} ms publishing, {consuming} ms consuming; slowest order {slowest} ms"
        ))?;
        too_long.extend((publishing.max(consuming) > *pause_max_ms).then_some(*name));
    }
    let last = phases.last().context("there are phases")?;
    ensure!(log.published(&(last.unix_ms.end..i64::MAX)) > 0, "the orders did not last through all phases");
    figure(&format!(
        "repeated submissions: {} answered with the first id, {} became a second transaction; repeated deliveries: {}",
        log.recognised_retries,
        log.transactions.len().saturating_sub(total),
        log.deliveries - log.transactions.len()
    ))?;
    let count = shop.exec(&["count"])?;
    ensure!(count == format!("{total} {total}"), "rows and different orders in the database: {count}");
    ensure!(too_long.is_empty(), "pauses are too long in {too_long:?}\n{}", story());
    Ok(())
}

/// Waits until the shop has handled orders for a while.
pub(crate) fn await_first_orders(shop: &Shop<'_>) -> anyhow::Result<()> {
    wait::until("orders are handled", DONE_MAX, || {
        shop.exec(&["count"]).ok().filter(|count| count != "0 0")
    })?;
    std::thread::sleep(AFTERMATH);
    Ok(())
}

/// Publishes the remaining orders at full speed, and waits as long as more of them are handled.
fn finish_orders(shop: &Shop<'_>, total: usize) -> anyhow::Result<()> {
    shop.exec(&["hurry"])?;
    let mut count = String::new();
    while !count.ends_with(&format!(" {total}")) {
        count = wait::until("more orders are handled", DONE_MAX, || {
            std::thread::sleep(AFTERMATH);
            shop.exec(&["count"]).ok().filter(|now| *now != count)
        })?;
    }
    Ok(())
}

/// Makes a change, and returns it as a phase.
pub(crate) fn measure(
    name: &'static str,
    pause_max_ms: i64,
    change: impl FnOnce() -> anyhow::Result<()>,
) -> anyhow::Result<Phase> {
    let began = Timestamp::now().as_millisecond();
    change().context(name)?;
    std::thread::sleep(AFTERMATH);
    Ok(Phase { name, unix_ms: began..Timestamp::now().as_millisecond(), pause_max_ms })
}
