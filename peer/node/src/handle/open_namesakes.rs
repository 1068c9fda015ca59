//! Remembers the recent submissions to open registers that have the short name of a private register, for the
//! list of problems.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// Further private registers are left out. Guess: more than an administrator reads.
const REGISTERS_MAX: usize = 64;
/// How long the last submission is remembered. Guess: an administrator looks at the status once a day.
const REMEMBERED_FOR: Duration = Duration::from_secs(24 * 3600);

/// The submissions that were probably meant for one private register.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct OpenNamesake {
    /// The full name of the private register.
    pub private_name: String,
    /// The open register of the last submission.
    pub label: String,
    pub transactions: u64,
}

/// Each entry has the time of its last submission.
#[derive(Debug, Default)]
pub struct OpenNamesakes(Mutex<BTreeMap<String, (OpenNamesake, Instant)>>);

impl OpenNamesakes {
    /// Counts a transaction that was published under `label`.
    pub fn count_submission(&self, private_name: &str, label: &str) {
        let mut entries = self.0.lock();
        let earlier = entries.remove(private_name).map_or(0, |(namesake, _)| namesake.transactions);
        if entries.len() < REGISTERS_MAX {
            let namesake = OpenNamesake {
                private_name: private_name.to_owned(),
                label: label.to_owned(),
                transactions: earlier + 1,
            };
            entries.insert(private_name.to_owned(), (namesake, Instant::now()));
        }
    }

    /// The recent entries. Forgets the others.
    pub fn list(&self) -> Vec<OpenNamesake> {
        let mut entries = self.0.lock();
        entries.retain(|_, (_, last)| last.elapsed() < REMEMBERED_FOR);
        entries.values().map(|(namesake, _)| namesake.clone()).collect()
    }
}
