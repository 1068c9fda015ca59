//! Measures how often two shops get a link through their NATs, and what they do if they get none.

use std::time::{Duration, Instant};

use anyhow::Result;
use serde_json::{Value, json};
use sorcha_e2e::office::Office;
use sorcha_e2e::shops::{Nat, Setup, ShopNetwork, await_path, create_private_register, find_peer};

use super::cases::{find_largest, print_miss, run_side_by_side};
use crate::figures::quantile;

/// The target for a link through NATs that preserve ports and drop early SYNs.
const LINK_TIME_MAX: Duration = Duration::from_secs(30);
/// The target for a link or a relay behind other NATs. SYNs within this time count as one attempt.
const ATTEMPT_TIME_MAX: Duration = Duration::from_secs(10);
/// The target allows one retry in this time.
const RETRY_INTERVAL: Duration = Duration::from_secs(600);
/// How often the SYNs are counted.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(2);

/// Links `pairs` pairs of shops for each delay, behind one NAT each and behind two.
pub(super) fn measure_pairs(setup: &Setup, pairs: u32) -> Result<Value> {
    let cases = [(0, 1), (20, 1), (100, 1), (0, 2), (20, 2), (100, 2)];
    let cases = run_side_by_side(cases, |(delay_ms, nats)| {
        let mut seconds: Vec<f64> = Vec::new();
        for _ in 0..pairs {
            seconds.extend(link_pair(&setup.with_delay_ms(delay_ms), nats)?);
        }
        let share = seconds.len() as f64 / f64::from(pairs);
        let median = quantile(&mut seconds, 0.5);
        let max = quantile(&mut seconds, 1.0);
        Ok(json!({ "delayMs": delay_ms, "nats": nats, "share": share, "medianS": median, "maxS": max }))
    })?;
    let least = cases.iter().filter_map(|case| case["share"].as_f64()).reduce(f64::min);
    Ok(json!({ "leastShare": least, "pairsPerCase": pairs, "cases": cases }))
}

/// The seconds from when both peers of a new network run until they are linked; `None` if they miss the
/// target.
fn link_pair(setup: &Setup, nats: u8) -> Result<Option<f64>> {
    ShopNetwork::run(setup, |network| {
        for name in ["paris", "rome"] {
            if nats == 1 {
                network.add_shop(Nat::Dropping, &[name])?;
            } else {
                network.add_shop_behind_two_nats(Nat::Dropping, &[name])?;
            }
        }
        let began = Instant::now();
        if let Err(error) = await_path(&network.tills[0], &network.tills[1], "nat", LINK_TIME_MAX) {
            print_miss(network, &format!("behind {nats} NATs at {:?}: {error}", setup.delay));
            return Ok(None);
        }
        Ok(Some(began.elapsed().as_secs_f64()))
    })
}

/// Measures how soon a private register works behind difficult NATs, and how often the peers then try to link
/// directly.
pub(super) fn measure_fallback(setup: &Setup, length: Duration) -> Result<Value> {
    let cases = [
        (Nat::Random, Nat::Random, 20),
        (Nat::Random, Nat::Dropping, 20),
        (Nat::Resetting, Nat::Dropping, 20),
        (Nat::Resetting, Nat::Resetting, 20),
        (Nat::Resetting, Nat::Resetting, 0),
    ];
    let cases = run_side_by_side(cases, |(first, second, delay_ms)| {
        ShopNetwork::run(&setup.with_delay_ms(delay_ms), |network| {
            network.add_shop(first, &["paris"])?;
            network.add_shop(second, &["rome"])?;
            let paris = &network.tills[0];
            let rome = &network.tills[1];
            let began = Instant::now();
            create_private_register(paris, rome)?;
            let took = began.elapsed();
            let (attempts, syns) = watch_attempts(&network.tills, length.min(RETRY_INTERVAL))?;
            let retries = attempts.len().saturating_sub(1);
            let peer = find_peer(paris, rome)?;
            let report = json!({
                "nats": format!("{first:?} and {second:?}"), "delayMs": delay_ms, "firstOrderS": took.as_secs_f64(),
                "path": peer["path"], "attemptsAtS": attempts, "retries": retries, "syns": syns,
            });
            if took > ATTEMPT_TIME_MAX || retries > 1 {
                print_miss(network, &report.to_string());
            }
            Ok(report)
        })
    })?;
    let slowest = find_largest(&cases, "firstOrderS");
    let retries = find_largest(&cases, "retries");
    Ok(json!({ "slowestS": slowest, "mostRetries": retries, "cases": cases }))
}

/// Returns the second at which each attempt to get through the NATs was noticed, and the number of SYNs in
/// all attempts.
fn watch_attempts(tills: &[Office], length: Duration) -> Result<(Vec<u64>, u64)> {
    let began = Instant::now();
    let mut attempts = Vec::<u64>::new();
    let mut syns = 0;
    while began.elapsed() < length {
        let before = syns;
        syns = tills
            .iter()
            .map(|till| till.host.read_counters().map(|sent| sent.punch_syns))
            .sum::<Result<u64>>()?;
        let second = began.elapsed().as_secs();
        if syns > before && attempts.last().is_none_or(|last| second >= last + ATTEMPT_TIME_MAX.as_secs()) {
            attempts.push(second);
        }
        std::thread::sleep(SAMPLE_INTERVAL);
    }
    Ok((attempts, syns))
}
