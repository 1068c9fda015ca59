//! Writes the files of `--keep` while a case runs. Without that option it does nothing.

use std::fs::File;
use std::io::Write as _;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::Result;

use crate::arrivals::Arrivals;
use crate::background::repeat_during;
use crate::sites::Sites;
use crate::system::{Counters, System};

const HEADING: &str = "time\tphase\tsecond\tforward\tback\tmissing\tlate\tlinks\toutbox\tstored\tduplicates\trepublished\tframeBytes";
/// Saving the state starts a program for each peer, so it is rarer than a row of progress.
const STATE_EVERY_SECONDS: u64 = 15;

/// Everything that can be observed about a running case.
pub(crate) struct Trace<'a> {
    pub(crate) sites: &'a Sites,
    pub(crate) system: &'a dyn System,
    pub(crate) arrivals: &'a Arrivals,
    pub(crate) directory: Option<PathBuf>,
}

impl Trace<'_> {
    /// Creates the case's directory, or removes the files of an earlier run from it.
    pub(crate) fn prepare_directory(&self) -> Result<()> {
        let Some(directory) = &self.directory else { return Ok(()) };
        std::fs::create_dir_all(directory)?;
        for entry in std::fs::read_dir(directory)? {
            let path = entry?.path();
            if path.extension().is_some_and(|extension| extension == "status" || extension == "metrics") {
                std::fs::remove_file(path)?;
            }
        }
        Ok(std::fs::write(directory.join("progress.tsv"), format!("{HEADING}\n"))?)
    }

    pub(crate) fn save_state(&self, label: &str) -> Result<()> {
        self.directory.as_ref().map_or(Ok(()), |directory| self.system.save_state(directory, label))
    }

    /// Runs `work`, and meanwhile writes a row each second. That takes another thread, so that a slow peer
    /// does not delay the measurement.
    pub(crate) fn record_phase<T>(&self, phase: &str, work: impl FnOnce() -> Result<T>) -> Result<T> {
        let Some(directory) = &self.directory else { return work() };
        let mut file = File::options().append(true).open(directory.join("progress.tsv"))?;
        let began = Instant::now();
        let mut next_state = STATE_EVERY_SECONDS;
        repeat_during(work, || {
            let second = began.elapsed().as_secs();
            file.write_all(self.format_row(phase, second)?.as_bytes())?;
            if second >= next_state {
                next_state = second + STATE_EVERY_SECONDS;
                self.save_state(&format!("{phase}-{second:04}"))?;
            }
            Ok(Duration::from_secs(second + 1).saturating_sub(began.elapsed()))
        })
    }

    fn format_row(&self, phase: &str, second: u64) -> Result<String> {
        let time = jiff::Timestamp::now().strftime("%T%.3f");
        let traffic = self.sites.count_traffic()?;
        let missing = self.arrivals.count_missing()? as u64;
        let mut values = vec![second, traffic.forward, traffic.back, missing, self.arrivals.count_late()];
        // A peer that does not answer leaves its columns empty.
        if let Ok(Some(counters)) = self.system.read_counters() {
            let Counters { links, outbox, republished, stored, frame_bytes, duplicates } = counters;
            values.extend([links, outbox, stored, duplicates, republished, frame_bytes]);
        }
        let cells: Vec<String> = values.iter().map(u64::to_string).collect();
        Ok(format!("{time}\t{phase}\t{}\n", cells.join("\t")))
    }
}
