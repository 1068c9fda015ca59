//! Runs shops with an older program, the baseline: beside today's program to compare their traffic, and in
//! one network with it.

use std::path::Path;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::Result;
use serde_json::{Value, json};
use sorcha_e2e::client::SOON;
use sorcha_e2e::shops::{
    Nat, OPEN_REGISTER, Setup, ShopNetwork, await_connected, check_no_penalties, create_open_register,
    create_private_register, deliver_order,
};

use super::cases::{find_largest, run_side_by_side};

/// From the last join until a network is at rest. Guess: twice the time for which an alarm keeps links from
/// being quiet.
const SETTLING_TIME: Duration = Duration::from_secs(60);

/// The traffic of one peer at rest.
struct IdleTraffic {
    name: String,
    links: u64,
    bytes_per_second: f64,
}

/// Compares what each peer of an idle network sends, with the heartbeat interval that `init` sets and with
/// the default.
pub(super) fn measure_rest(setup: &Setup, baseline: &Path, length: Duration) -> Result<Value> {
    let cases = run_side_by_side(["2s", "5s"], |heartbeat| {
        let setup = setup.with_setting("SORCHA_DISCOVERY_HEARTBEAT_INTERVAL", heartbeat);
        let networks = run_side_by_side(
            [(setup.with_program(baseline), false), (setup, true)],
            |(setup, links_shops)| count_idle_traffic(&setup, links_shops, length),
        )?;
        let compare = |(old, new): (&IdleTraffic, &IdleTraffic)| {
            json!({
                "name": new.name, "links": new.links, "bytesPerSecond": new.bytes_per_second.round(),
                "baselineBytesPerSecond": old.bytes_per_second.round(), "ratio": new.bytes_per_second / old.bytes_per_second,
            })
        };
        let peers: Vec<Value> = networks[0].iter().zip(&networks[1]).map(compare).collect();
        Ok(json!({ "heartbeat": heartbeat, "largestRatio": find_largest(&peers, "ratio"), "peers": peers }))
    })?;
    Ok(json!({ "largestRatio": find_largest(&cases, "largestRatio"), "cases": cases }))
}

/// Counts in a network of ten shops, one of which has two tills. If the program `links_shops`, the count is
/// valid only with those links.
fn count_idle_traffic(setup: &Setup, links_shops: bool, length: Duration) -> Result<Vec<IdleTraffic>> {
    ShopNetwork::run(setup, |network| {
        network.add_shop(Nat::Dropping, &["till-1", "till-2"])?;
        for number in 2..=10 {
            network.add_shop(Nat::Dropping, &[&format!("shop-{number}")])?;
        }
        if links_shops {
            await_connected(&network.tills)?;
        }
        sleep(SETTLING_TIME);
        run_side_by_side(network.machines(), |machine| {
            let before = machine.host.read_counters()?.bytes;
            let began = Instant::now();
            sleep(length);
            let bytes = machine.host.read_counters()?.bytes - before;
            let bytes_per_second = bytes as f64 / began.elapsed().as_secs_f64();
            Ok(IdleTraffic { name: machine.name.clone(), links: machine.links(), bytes_per_second })
        })
    })
}

/// Exchanges orders between tills of both programs, with a head office of either. Fails if any peer penalises
/// another.
pub(super) fn measure_mixed(setup: &Setup, baseline: &Path) -> Result<Value> {
    let old = setup.with_program(baseline);
    let cases = run_side_by_side([("baseline", &old), ("current", setup)], |(office, office_setup)| {
        ShopNetwork::run(office_setup, |network| {
            network.setup = old.clone();
            network.add_shop(Nat::Dropping, &["old-till"])?;
            network.add_shop(Nat::Dropping, &["old-shop"])?;
            network.setup = setup.clone();
            let beside = network.routers[0].lan.host()?;
            network.add_till("new-till", beside)?;
            let old_shop = &network.tills[1];
            let new_till = &network.tills[2];
            create_private_register(new_till, old_shop)?;
            network.machines().try_for_each(create_open_register)?;
            sleep(SETTLING_TIME);

            let mut slowest = Duration::ZERO;
            for machine in network.machines() {
                slowest = slowest.max(deliver_order(machine, network.machines(), OPEN_REGISTER, SOON)?);
            }
            network.machines().try_for_each(check_no_penalties)?;
            Ok(json!({ "office": office, "slowestMs": slowest.as_secs_f64() * 1e3 }))
        })
    })?;
    Ok(json!({ "slowestMs": find_largest(&cases, "slowestMs"), "cases": cases }))
}
