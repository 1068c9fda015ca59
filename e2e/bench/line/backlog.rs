//! Measures how the orders of an outage arrive once the line has returned.

use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::Result;
use serde_json::{Value, json};

use crate::background::repeat_during;
use crate::cases::{Case, FRESH_REGISTER};
use crate::options::Options;
use crate::orders::{Body, Orders};
use crate::sites::{Sites, to_kbit};
use crate::trace::Trace;

const POLL_PAUSE: Duration = Duration::from_millis(100);
/// The pause after each new order behind the backlog, and the longest wait for its confirmation.
const FRESH_PAUSE: Duration = Duration::from_secs(1);
const FRESH_WAIT_MAX: Duration = Duration::from_secs(30);
/// The line is quiet once it carries fewer bytes in one period. That is three times what either product sends
/// at rest (measured).
const QUIET_BYTES: u64 = 5_000;
const QUIET_PERIOD: Duration = Duration::from_secs(5);
const QUIET_PERIODS_MAX: usize = 12;

pub(crate) fn measure(
    case: &Case,
    options: &Options,
    trace: &Trace,
    mut orders: Orders,
    count: u32,
) -> Result<Value> {
    let Trace { sites, system, arrivals, .. } = trace;
    sites.line.set_cut(true);
    let cut_at = Instant::now();
    sleep(options.outage);
    let mut ids = Vec::new();
    let mut body_bytes = 0;
    trace.record_phase("submit", || {
        for register in case.registers.iter().cycle().take(count as usize) {
            let order = orders.draw(case.body);
            let id = system.submit(register, &order)?;
            arrivals.add_awaited(&id);
            ids.push(id);
            body_bytes += order.body.len();
        }
        Ok(())
    })?;

    let counters_before = system.read_counters()?;
    let traffic_before = sites.count_traffic()?;
    let drain = || drain_backlog(case, options, trace, &ids);
    let outage = cut_at.elapsed();
    let mut figures = trace.record_phase("drain", || {
        if case.has_fresh_orders { confirm_fresh_orders(trace, orders, drain) } else { drain() }
    })?;
    // What is still sent after the last order counts too.
    if figures["missing"] == 0 {
        trace.record_phase("tail", || await_quiet(sites))?;
        let traffic = sites.count_traffic()?;
        figures["bytesPerOrder"] =
            json!((traffic.total() - traffic_before.total()) as f64 / f64::from(count));
        figures["backBytesPerOrder"] = json!((traffic.back - traffic_before.back) as f64 / f64::from(count));
    }
    figures["orders"] = json!(count);
    figures["bodyBytes"] = json!(body_bytes / ids.len());
    figures["outageS"] = json!(outage.as_secs());
    if let Some((before, after)) = counters_before.zip(system.read_counters()?) {
        let duplicates = after.duplicates - before.duplicates;
        figures["duplicates"] = json!(duplicates);
        figures["duplicateShare"] = json!(duplicates as f64 / f64::from(count));
        figures["republished"] = json!(after.republished - before.republished);
        figures["late"] = json!(arrivals.count_late());
    }
    Ok(figures)
}

/// Restores the line, and waits for the orders. The rates leave out the time for which the line is cut again.
fn drain_backlog(case: &Case, options: &Options, trace: &Trace, ids: &[String]) -> Result<Value> {
    let Trace { sites, system, arrivals, .. } = trace;
    let counters_before = system.read_counters()?;
    let bytes_before = sites.count_traffic()?.forward;
    let returned_at = Instant::now();
    let period_ms = (options.drop_every + options.outage).as_millis();
    let mut uptime = Duration::ZERO;
    let mut at_first_order = None;
    while arrivals.count_missing()? > 0 && returned_at.elapsed() < options.patience {
        let polled_at = Instant::now();
        if at_first_order.is_none() && arrivals.count_missing()? < ids.len() {
            at_first_order = Some((sites.count_traffic()?.forward, uptime));
        }
        let is_cut =
            case.has_drops && returned_at.elapsed().as_millis() % period_ms >= options.drop_every.as_millis();
        sites.line.set_cut(is_cut);
        sleep(POLL_PAUSE);
        if !is_cut {
            uptime += polled_at.elapsed();
        }
    }
    sites.line.set_cut(false);
    let bytes = sites.count_traffic()?.forward;
    let counters = counters_before.zip(system.read_counters()?);
    let times = arrivals.find_times(ids);
    let missing = times.iter().filter(|time| time.is_none()).count();
    let since_return = |time: &Instant| time.duration_since(returned_at).as_secs_f64();
    // Pairs each order with the next one of its register.
    let neighbours = times.iter().zip(times.iter().skip(case.registers.len()));
    Ok(json!({
        "missing": missing,
        "outOfOrder": neighbours.filter(|(earlier, later)| later.is_some() && earlier > later).count(),
        "firstS": times.iter().flatten().min().map(since_return),
        "lastS": times.iter().flatten().max().filter(|_| missing == 0).map(since_return),
        "kbit": to_kbit(bytes - bytes_before, uptime),
        "steadyKbit": at_first_order.map(|(earlier, time)| to_kbit(bytes - earlier, uptime.saturating_sub(time))),
        "frameKbit": counters.map(|(before, after)| to_kbit(after.frame_bytes - before.frame_bytes, uptime)),
    }))
}

/// Runs `drain`, and meanwhile submits new orders whenever the sender has a link. Adds their waits to the
/// figures.
fn confirm_fresh_orders(
    trace: &Trace,
    mut orders: Orders,
    drain: impl FnOnce() -> Result<Value>,
) -> Result<Value> {
    let mut waits = Vec::new();
    let mut unconfirmed = 0;
    let mut figures = repeat_during(drain, || {
        if trace.system.read_counters()?.is_none_or(|counters| counters.links == 0) {
            return Ok(2 * POLL_PAUSE);
        }
        let order = orders.draw(Body::SMALL);
        let began = Instant::now();
        unconfirmed += u32::from(!trace.system.confirm(FRESH_REGISTER, &order, FRESH_WAIT_MAX)?);
        waits.push(began.elapsed().as_millis() as f64 / 1e3);
        Ok(FRESH_PAUSE)
    })?;
    figures["freshMaxS"] = json!(waits.iter().copied().reduce(f64::max));
    figures["freshWaitsS"] = json!(waits);
    figures["freshUnconfirmed"] = json!(unconfirmed);
    Ok(figures)
}

fn await_quiet(sites: &Sites) -> Result<()> {
    for _ in 0..QUIET_PERIODS_MAX {
        let before = sites.count_traffic()?.total();
        sleep(QUIET_PERIOD);
        if sites.count_traffic()?.total() - before < QUIET_BYTES {
            break;
        }
    }
    Ok(())
}
