//! Watches the copies throughout a history for one that says `current` while it differs from its home.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use serde_json::Value;
use sorcha_e2e::client::items;
use sorcha_stopwatch::Stopwatch;

use super::steps::{HOME, SITES};
use crate::bridge::installation::Installation;
use crate::bridge::program::ask_with_secret;

const SAMPLE_INTERVAL: Duration = Duration::from_millis(100);

/// The longest time for which a copy has said `current` while it differed from its home.
#[derive(Debug, Default)]
pub(super) struct Staleness {
    /// Without what the machine's load has cost.
    pub(super) time: Duration,
    /// When it ended, and what the copy said.
    pub(super) description: String,
}

/// The number and hash of an installation's last docket, from its storage.
pub(super) fn read_head(installation: &Installation, id: &str) -> Option<(u64, Value)> {
    let last = installation.registers.with(id, |register| {
        register.dockets.last_key_value().map(|(number, docket)| (*number, docket["hash"].clone()))
    });
    last.flatten()
}

fn read_status(installation: &Installation, id: &str) -> Option<Value> {
    let (_, body) = ask_with_secret(&installation.bridge_http, "/bridge/registers")?;
    items(&serde_json::from_str(&body).ok()?).iter().find(|register| register["id"] == id).cloned()
}

/// Since when a copy that says `current` has differed from its home.
struct Difference {
    since: Stopwatch,
    /// The number of the home's last docket at that time, if the copy was behind it.
    lacked: Option<u64>,
}

/// Samples until `is_over` is set.
pub(super) fn observe(installations: [&Installation; SITES], id: &str, is_over: &AtomicBool) -> Staleness {
    let began = Stopwatch::start();
    let mut longest = Staleness::default();
    let mut differences = [const { None::<Difference> }; SITES];
    while !is_over.load(Ordering::Relaxed) {
        for (site, difference) in differences.iter_mut().enumerate().skip(1) {
            let heads = [HOME, site].map(|site| read_head(installations[site], id));
            let numbers = heads.each_ref().map(|head| head.as_ref().map(|(number, _)| *number));
            // While dockets follow each other, one is always on its way: each has its own time.
            difference
                .take_if(|it| it.lacked.is_some() && it.lacked <= numbers[1] && numbers[1] < numbers[0]);
            // Taken before the request, so that a slow answer does not count.
            let time = difference.as_ref().map_or_default(|it| it.since.elapsed_without_load());
            let status = (heads[0] != heads[1]).then(|| read_status(installations[site], id)).flatten();
            let Some(status) = status.filter(|status| status["state"] == "current") else {
                *difference = None;
                continue;
            };
            let lacked = numbers[0].filter(|_| numbers[1] < numbers[0]);
            difference.get_or_insert_with(|| Difference { since: Stopwatch::start(), lacked });
            if time > longest.time {
                let description = format!(
                    "site {site} until {:.1?}, with the last dockets {numbers:?} at home and copy: {status}",
                    began.elapsed()
                );
                longest = Staleness { time, description };
            }
        }
        std::thread::sleep(SAMPLE_INTERVAL);
    }
    longest
}
