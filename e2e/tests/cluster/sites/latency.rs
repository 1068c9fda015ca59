//! Reads when each peer has stored each transaction. Reconciliation delivers everything in the end, so only
//! these times show broken pushes.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::ops::Range;
use std::time::Duration;

use anyhow::Context as _;
use serde_json::Value;
use sorcha_e2e::wait;

use super::site::{NAMES, Site};

const OBSERVED: Duration = Duration::from_secs(8);
/// Beyond the line's delay, for three hops of unoptimised peers on a busy machine. Reconciliation takes
/// seconds.
const SLACK_MS: u64 = 150;
/// Of one site in a period.
const TRANSACTIONS_MIN: usize = 10;

/// A transaction at a peer. All peers share one clock.
pub(super) struct Arrival {
    /// The number of its origin's site.
    origin: usize,
    published_unix_ms: u64,
    received_unix_ms: u64,
}

/// By pod and id.
pub(super) type Arrivals = BTreeMap<String, BTreeMap<String, Arrival>>;

fn read_arrivals(site: &Site, pod: &str) -> anyhow::Result<BTreeMap<String, Arrival>> {
    let count = site.status(pod)?["transactions"].to_string();
    let lines =
        site.peer(pod, &["tail", "--from", "earliest", "--count", &count, "-o", "json", "--timeout", "20s"])?;
    let read = |line: &str| {
        let line: Value = serde_json::from_str(line).ok()?;
        let origin = NAMES.iter().position(|name| line["register"] == *name)?;
        let published_unix_ms = line["publishedUnixMs"].as_u64()?;
        let received_unix_ms = line["receivedUnixMs"].as_u64()?;
        Some((line["id"].as_str()?.to_owned(), Arrival { origin, published_unix_ms, received_unix_ms }))
    };
    lines.lines().map(|line| read(line).with_context(|| line.to_owned())).collect()
}

/// Waits until every peer holds these transactions.
pub(super) fn await_arrivals(sites: &[Site], ids: &[String], limit: Duration) -> anyhow::Result<Arrivals> {
    let mut arrivals = Arrivals::new();
    for site in sites {
        for pod in site.pods()? {
            let mut problem = String::new();
            let held = wait::until(&format!("{pod} holds {} transactions", ids.len()), limit, || {
                let held =
                    read_arrivals(site, &pod).inspect_err(|error| problem = format!("{error:#}")).ok()?;
                let missing = ids.iter().filter(|id| !held.contains_key(*id)).count();
                if missing > 0 {
                    problem = format!("{missing} are missing");
                    std::thread::sleep(Duration::from_secs(1));
                }
                (missing == 0).then_some(held)
            });
            arrivals.insert(pod, held.context(problem)?);
        }
    }
    Ok(arrivals)
}

/// A time in which some sites should get each other's transactions by push.
pub(super) struct Period {
    name: String,
    unix_ms: Range<u64>,
    /// The pods of each of these sites.
    pods: BTreeMap<usize, Vec<String>>,
}

impl Period {
    /// Lets such a time pass.
    pub(super) fn observe(name: &str, sites: &[&Site]) -> anyhow::Result<Self> {
        let pods = sites.iter().map(|site| Ok((site.number, site.pods()?))).collect::<anyhow::Result<_>>()?;
        let from = jiff::Timestamp::now().as_millisecond().cast_unsigned();
        // The last transactions need their time too.
        std::thread::sleep(OBSERVED + Duration::from_millis(500));
        Ok(Self { name: name.to_owned(), unix_ms: from..from + OBSERVED.as_millis() as u64, pods })
    }

    /// Returns the times to the last peer of each site, and which of them do not fit the delay of the line.
    pub(super) fn judge(
        &self,
        arrivals: &Arrivals,
        delay: fn(usize, usize) -> Duration,
    ) -> (String, Vec<String>) {
        let mut figures = format!("{}, median and p90 in ms:", self.name);
        let mut faults = Vec::new();
        for (&from, (&to, pods)) in
            self.pods.keys().flat_map(|from| self.pods.iter().map(move |to| (from, to)))
        {
            let to_last_peer = |(id, first): (&String, &Arrival)| {
                let last =
                    pods.iter().filter_map(|pod| Some(arrivals[pod].get(id)?.received_unix_ms)).max()?;
                (first.origin == from && self.unix_ms.contains(&first.published_unix_ms))
                    .then(|| last.saturating_sub(first.published_unix_ms))
            };
            let mut times: Vec<u64> = arrivals[&pods[0]].iter().filter_map(to_last_peer).collect();
            times.sort_unstable();
            let [median, p90] =
                [5, 9].map(|tenths| times.get(times.len() * tenths / 10).copied().unwrap_or_default());
            let way = format!("{} to {}", NAMES[from], NAMES[to]);
            let line_ms = delay(from, to).as_millis() as u64;
            if from != to {
                let _ = write!(figures, " {way} {median} {p90};");
            }
            if times.len() < TRANSACTIONS_MIN || median < line_ms || p90 > line_ms + SLACK_MS {
                faults.push(format!("{}: {way}, over a line of {line_ms} ms: {times:?}", self.name));
            }
        }
        (figures, faults)
    }
}
