//! The promise "bounded": a peer's memory and descriptors stay below a ceiling. They and its disk stay level
//! while the retention does.
//!
//! Each check has a verdict of its own, because a short run has cases for only some of them.

use std::collections::BTreeMap;

use super::facts::{Facts, Order, PeerFacts, Period};
use super::verdict::{Excuse, RELEASED, Verdict};
use crate::journal::{Entry, Event, Role};

const MIB: u64 = 1 << 20;
/// A new process fills its caches and its retention first (a guess).
const WARM_UP_MS: u64 = 120_000;
/// The first and the last window of a process are compared. A small store compacts about once a minute
/// (docs/operating/production.md).
const WINDOW_MS: u64 = 60_000;
/// How long a peer may take to remove an expired transaction (a guess).
const REMOVAL_MS: u64 = 30_000;
/// What a transaction takes beside its body: header, signature and indexes (a guess).
const OVERHEAD_BYTES: u64 = 1_024;

/// The limits of one resource. Only the ceiling of the memory is documented (docs/operating/production.md);
/// the rest are guesses.
struct Resource {
    unit: &'static str,
    ceiling: Option<u64>,
    /// Growth that still counts as level.
    slack: u64,
    /// Further growth for each byte that is kept for ever. On disk, the store's reserve grows with the data.
    growth_per_byte: u64,
}

const RESOURCES: [Resource; 3] = [
    Resource { unit: "bytes of memory", ceiling: Some(256 * MIB), slack: 32 * MIB, growth_per_byte: 1 },
    Resource { unit: "file descriptors", ceiling: Some(512), slack: 64, growth_per_byte: 0 },
    Resource { unit: "bytes of disk", ceiling: None, slack: 4 * MIB, growth_per_byte: 2 },
];

/// What a process used at one time, in the order of [`RESOURCES`].
struct Sample {
    at_ms: u64,
    used: [u64; 3],
}

/// One run of a peer's program.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Process<'a> {
    peer: &'a str,
    started_ms: u64,
    is_released: bool,
}

/// Checks that each process stays below the ceilings.
pub(super) fn check_peaks(facts: &Facts) -> Verdict {
    let mut verdict = Verdict::new("bounded", "peaks");
    for (Process { peer, is_released, .. }, samples) in group_by_process(facts) {
        if is_released {
            verdict.excuse(RELEASED);
            continue;
        }
        for (index, Resource { unit, ceiling, .. }) in RESOURCES.into_iter().enumerate() {
            let Some(ceiling) = ceiling else { continue };
            match samples.iter().find(|sample| sample.used[index] > ceiling) {
                Some(Sample { at_ms, used }) => {
                    verdict
                        .fail(*at_ms, &format!("{peer} uses {} {unit}, more than {ceiling}.", used[index]));
                }
                None => verdict.pass(),
            }
        }
    }
    verdict
}

/// Checks that no process has grown since its warm-up.
pub(super) fn check_trends(facts: &Facts) -> Verdict {
    let mut verdict = Verdict::new("bounded", "trends");
    for (Process { peer, started_ms, is_released }, samples) in group_by_process(facts) {
        if is_released {
            verdict.excuse(RELEASED);
            continue;
        }
        let ended_ms = samples.last().map_or(0, |sample| sample.at_ms);
        let first = Period::new(started_ms + WARM_UP_MS, started_ms + WARM_UP_MS + WINDOW_MS);
        let last = Period::at(ended_ms).with_lead(WINDOW_MS);
        let permanent = facts.stored_before(ended_ms).filter(|order| {
            facts.retention_ms(order, ended_ms).is_none() || facts.is_archived_by(&facts.peers[peer], order)
        });
        let permanent_bytes: u64 = permanent.map(|order| order.submission.body_bytes + OVERHEAD_BYTES).sum();
        for (index, Resource { unit, slack, growth_per_byte, .. }) in RESOURCES.into_iter().enumerate() {
            let used_in = |window: Period| {
                samples
                    .iter()
                    .filter(move |sample| window.contains(sample.at_ms))
                    .map(move |sample| sample.used[index])
            };
            // Comparing the early peak with the late trough ignores bursts.
            match used_in(first).max().zip(used_in(last).min()).filter(|_| first.to_ms < last.from_ms) {
                Some((early, late)) if late > early + slack + growth_per_byte * permanent_bytes => {
                    verdict.fail(
                        ended_ms,
                        &format!("{peer} has grown from {early} to {late} {unit} under a level load."),
                    );
                }
                Some(_) => verdict.pass(),
                None => verdict.excuse("the process ran too briefly for a trend"),
            }
        }
    }
    verdict
}

/// Checks that expired orders are gone.
pub(super) fn check_retention(facts: &Facts) -> Verdict {
    let mut verdict = Verdict::new("bounded", "copies of expired orders");
    for calm in &facts.calm_checks {
        for order in facts.stored_before(calm.period.from_ms) {
            let Some(age_ms) = facts.retention_ms(order, calm.period.from_ms) else { continue };
            let ageing = calm.survey.with_lead(age_ms + REMOVAL_MS);
            if order.call.to_ms >= ageing.from_ms {
                continue;
            }
            for peer in facts.network(order.firm).filter(|peer| !facts.is_archived_by(peer, order)) {
                let is_held = calm.found(peer.name, order);
                match excuse_expired_copy(facts, peer, order, age_ms, ageing) {
                    Some(excuse) if is_held => verdict.excuse(excuse),
                    // The peer may never have had a copy.
                    Some(_) => {}
                    None if is_held => verdict.fail(
                        ageing.to_ms,
                        &format!("{} still holds {order}, which has expired.", peer.name),
                    ),
                    None => verdict.pass(),
                }
            }
        }
    }
    verdict
}

/// Why the peer may still hold the order after `ageing`. Retention waits for a steady clock, and an order
/// that was not delivered is dated anew (docs/internals/storage.md).
fn excuse_expired_copy(
    facts: &Facts,
    peer: &PeerFacts,
    order: &Order,
    age_ms: u64,
    ageing: Period,
) -> Option<Excuse> {
    let life = order.life_until(ageing.to_ms);
    if !facts.was_undisturbed(order.firm, ageing) {
        Some("the network was disturbed")
    } else if facts.week_passed(ageing.with_lead(age_ms)) {
        Some("the clocks have just jumped")
    } else if facts.origins(order).any(|origin| origin.clock_ahead_ms(life) > 0) {
        Some("its origin's clock was ahead")
    } else if !facts.origins(order).all(|origin| facts.had_role(origin, order, Role::Writer, life)) {
        Some("its origin was not always a writer")
    } else if !facts.had_role(peer, order, Role::Member, life) {
        Some("the peer was not always a member")
    } else {
        peer.ran_release(ageing).then_some(RELEASED)
    }
}

fn group_by_process<'a>(facts: &Facts<'a>) -> BTreeMap<Process<'a>, Vec<Sample>> {
    let mut processes: BTreeMap<_, Vec<Sample>> = BTreeMap::new();
    for Entry { at_ms, event } in facts.entries {
        if let Event::Usage { peer, memory_bytes, descriptors, disk_bytes } = event
            && let Some(peer) = facts.peers.get(peer.as_str())
            && let Some(started_ms) = peer.starts_ms.iter().rfind(|started_ms| *started_ms <= at_ms)
        {
            let sample = Sample { at_ms: *at_ms, used: [*memory_bytes, *descriptors, *disk_bytes] };
            let is_released = peer.ran_release(Period::at(*at_ms));
            let process = Process { peer: peer.name, started_ms: *started_ms, is_released };
            processes.entry(process).or_default().push(sample);
        }
    }
    processes
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::journal::Ack;
    use crate::model::script::{REGISTER, Script};

    fn sample_for_ten_minutes(memory_mib: fn(u64) -> u64) -> Script {
        let usage = |round: u64| Event::Usage {
            peer: "a".into(),
            memory_bytes: memory_mib(round) * MIB,
            descriptors: 30,
            disk_bytes: MIB,
        };
        (0..60).fold(Script::new(), |script, round| script.wait(10).then(usage(round)))
    }

    #[test]
    fn an_expired_order_must_go_unless_the_clocks_have_just_jumped() {
        let retention = || Event::Retention { register: REGISTER.into(), age_ms: Some(60_000) };
        let expired = || Script::new().then(retention()).submit(Ack::Local).wait(100);
        assert_eq!(expired().calm(&[]).broken(check_retention), 0);
        assert_eq!(expired().calm(&["b"]).broken(check_retention), 1);
        let verdict = expired().then(Event::WeekPassed).calm(&["b"]).judge(check_retention);
        assert_eq!((verdict.broken, verdict.excused.values().sum::<usize>()), (0, 1));
    }

    #[test]
    fn steady_growth_breaks_the_promise_and_a_burst_does_not() {
        assert_eq!(sample_for_ten_minutes(|round| 20 + 2 * round).broken(check_trends), 1);
        let burst = sample_for_ten_minutes(|round| if round == 59 { 200 } else { 20 });
        assert_eq!((burst.broken(check_trends), burst.broken(check_peaks)), (0, 0));
    }

    #[test]
    fn memory_stays_within_the_documented_size() {
        assert_eq!(sample_for_ten_minutes(|_| 300).broken(check_peaks), 1);
    }
}
