//! Measures how orders travel while the head office cannot be reached. Lines fail silently, so no peer is
//! told.

use std::sync::Once;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::Result;
use serde_json::{Value, json};
use sorcha_e2e::client::SOON;
use sorcha_e2e::office::Office;
use sorcha_e2e::shops::{
    Nat, OPEN_REGISTER, PRIVATE_REGISTER, Setup, ShopNetwork, await_connected, await_path,
    create_private_register, deliver_order,
};

use super::cases::{find_largest, print_miss, run_side_by_side};
use crate::figures::quantile;

/// The target for an order within a shop.
const LOCAL_DELIVERY_MAX: Duration = Duration::from_secs(1);
/// The target for an order to all shops.
const DELIVERY_MAX: Duration = Duration::from_secs(2);
/// The target for a link between two tills that have restarted.
const RELINK_TIME_MAX: Duration = Duration::from_secs(30);
/// Long enough for new links to become quiet, and for peers to close a link that has failed.
const SETTLING_TIME: Duration = Duration::from_secs(20);

/// Cuts the line of a shop with two tills, sends orders, and restarts the tills.
pub(super) fn measure_tills(setup: &Setup, length: Duration) -> Result<Value> {
    ShopNetwork::run(setup, |network| {
        network.add_shop(Nat::Dropping, &["till-1", "till-2"])?;
        await_connected(&network.tills)?;
        create_private_register(&network.tills[0], &network.tills[1])?;
        network.routers[0].outside.cut_line()?;
        let orders = run_side_by_side([OPEN_REGISTER, PRIVATE_REGISTER], |register| {
            send_orders(network, register, length.min(SETTLING_TIME), LOCAL_DELIVERY_MAX)
        })?;

        let lan = &network.routers[0].lan;
        let tills = &mut network.tills;
        for till in &mut *tills {
            till.stop()?;
            lan.readdress(&till.host)?;
        }
        let new_addresses = start_and_link(tills)?;
        tills.iter_mut().try_for_each(Office::stop)?;
        lan.block_multicast()?;
        let without_multicast = start_and_link(tills)?;
        Ok(json!({
            "open": orders[0], "private": orders[1], "newAddressesS": new_addresses, "withoutMulticastS": without_multicast,
        }))
    })
}

/// Starts two tills, and returns the seconds until they are linked.
fn start_and_link(tills: &mut [Office]) -> Result<f64> {
    let began = Instant::now();
    tills.iter_mut().try_for_each(Office::restart)?;
    await_path(&tills[0], &tills[1], "local", RELINK_TIME_MAX)?;
    Ok(began.elapsed().as_secs_f64())
}

/// Sends orders between ten shops, from the moment at which the head office vanishes.
pub(super) fn measure_outage(setup: &Setup, length: Duration) -> Result<Value> {
    ShopNetwork::run(setup, |network| {
        for number in 1..=10 {
            network.add_shop(Nat::Dropping, &[&format!("shop-{number}")])?;
        }
        await_connected(&network.tills)?;
        sleep(SETTLING_TIME);
        network.office.host.cut_line()?;
        send_orders(network, OPEN_REGISTER, length, DELIVERY_MAX)
    })
}

/// Lets two shops rest behind NATs that forget idle connections, first with the head office and then without
/// it. Then sends an order.
pub(super) fn measure_timeouts(setup: &Setup, length: Duration) -> Result<Value> {
    // The heartbeat interval that `init` sets, and the default.
    let cases = run_side_by_side([("2s", 30), ("5s", 30), ("5s", 60)], |(heartbeat, timeout_s)| {
        ShopNetwork::run(&setup.with_setting("SORCHA_DISCOVERY_HEARTBEAT_INTERVAL", heartbeat), |network| {
            network.add_shop(Nat::Dropping, &["paris"])?;
            network.add_shop(Nat::Dropping, &["rome"])?;
            for router in &network.routers {
                router.set_idle_timeout(Duration::from_secs(timeout_s))?;
            }
            await_connected(&network.tills)?;
            // A new timeout applies to a connection from its next packet on.
            deliver_order(&network.tills[0], &network.tills, OPEN_REGISTER, SOON)?;
            sleep(length / 2);
            network.office.host.cut_line()?;
            sleep(length / 2);
            let took = deliver_order(&network.tills[0], &network.tills, OPEN_REGISTER, DELIVERY_MAX)?;
            Ok(json!({ "heartbeat": heartbeat, "timeoutS": timeout_s, "orderMs": took.as_secs_f64() * 1e3 }))
        })
    })?;
    Ok(json!({ "slowestMs": find_largest(&cases, "orderMs"), "cases": cases }))
}

/// The tills take turns to submit one order a second, whether or not earlier orders have arrived. An order
/// that has not reached all tills within `limit` counts as infinitely slow, which JSON shows as `null`.
fn send_orders(network: &ShopNetwork, register: &str, length: Duration, limit: Duration) -> Result<Value> {
    let began = Instant::now();
    let first_miss = Once::new();
    let schedule = (0..length.as_secs())
        .inspect(|second| sleep(Duration::from_secs(*second).saturating_sub(began.elapsed())));
    let mut times_ms = run_side_by_side(schedule.zip(network.tills.iter().cycle()), |(second, till)| {
        match deliver_order(till, &network.tills, register, limit) {
            Ok(took) => Ok(took.as_secs_f64() * 1e3),
            Err(error) => {
                first_miss.call_once(|| print_miss(network, &format!("{second} s after the cut: {error:#}")));
                Ok(f64::INFINITY)
            }
        }
    })?;
    let late: Vec<usize> = (0..times_ms.len()).filter(|second| times_ms[*second].is_infinite()).collect();
    let share = (times_ms.len() - late.len()) as f64 / times_ms.len() as f64;
    let [median, p99, max] = [0.5, 0.99, 1.0].map(|rank| quantile(&mut times_ms, rank));
    Ok(
        json!({ "orders": times_ms.len(), "share": share, "lateAtS": late, "medianMs": median, "p99Ms": p99, "maxMs": max }),
    )
}
