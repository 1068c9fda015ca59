//! A history as a list of timed steps, its file, and its division into rounds.

use std::fmt;
use std::path::Path;

use anyhow::{Context as _, Result, bail, ensure};
use serde::{Deserialize, Serialize};

use super::step::{Action, Step};
use crate::cast::Peer;

/// The longest history: six hours (guess: its journal still fits into memory).
pub(crate) const SECONDS_MAX: u64 = 21_600;
/// The time between two calm checks. It exceeds the three minutes after which a peer is reported as away.
pub(super) const ROUND_SECONDS: u64 = 240;

/// A step, and the second at which it is due.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct TimedStep {
    pub(crate) second: u64,
    pub(crate) step: Step,
}

/// All that is needed to repeat a run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct History {
    /// Also seeds the orders of the applications.
    pub(crate) seed: u64,
    /// The length, without the set-up and the calm checks.
    pub(crate) seconds: u64,
    /// The peers that start with the programs of the latest release.
    pub(crate) released: Vec<Peer>,
    /// Whether shop1 and shop2 are two tills behind one router.
    #[serde(default)]
    pub(crate) shared_lan: bool,
    /// The peers of Acme that keep the open registers for ever.
    #[serde(default)]
    pub(crate) archives: Vec<Peer>,
    /// In the order of their times.
    pub(crate) steps: Vec<TimedStep>,
}

/// The part of a history that leads to one calm check. Its times count from its own start, and its mishaps
/// end within it.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Round {
    pub(crate) seconds: u64,
    pub(crate) steps: Vec<TimedStep>,
}

impl History {
    /// Reads a file that [`Self::write`] wrote, and that a person may have edited.
    pub(crate) fn read(path: &Path) -> Result<Self> {
        let name = path.display();
        ensure!(!path.is_dir(), "{name} is a folder: name the history.json of a run");
        let bytes = std::fs::read(path).with_context(|| format!("cannot read {name}"))?;
        let text = str::from_utf8(&bytes).ok().with_context(|| format!("{name} must be saved as UTF-8"))?;
        // Some Windows editors begin a file with a byte order mark.
        let text = text.trim_start_matches('\u{feff}');
        let mut history: Self =
            serde_json::from_str(text).with_context(|| format!("{name} is not a valid history"))?;
        ensure!(
            (1..=SECONDS_MAX).contains(&history.seconds),
            "`seconds` in {name} must be from 1 to {SECONDS_MAX}"
        );
        history.steps.sort_by_key(|timed| timed.second);
        if let Some(last) = history.steps.last().filter(|last| last.second >= history.seconds) {
            bail!("{name} has a step after its end: raise the history's `seconds` above {}", last.second);
        }
        Ok(history)
    }

    pub(crate) fn write(&self, path: &Path) -> Result<()> {
        std::fs::write(path, serde_json::to_string_pretty(self)? + "\n")
            .with_context(|| format!("cannot write {}", path.display()))
    }

    /// Whether some consumers start with a mistyped register name.
    pub(crate) fn has_typo(&self) -> bool {
        self.steps.iter().any(|timed| timed.step == Step::Action(Action::CorrectTypo))
    }

    /// Divides the history at its calm checks.
    pub(crate) fn rounds(&self) -> impl Iterator<Item = Round> {
        (0..self.seconds.div_ceil(ROUND_SECONDS)).map(move |index| self.round_from(index * ROUND_SECONDS))
    }

    fn round_from(&self, start: u64) -> Round {
        let end = self.seconds.min(start + ROUND_SECONDS);
        let mut steps = self.steps.clone();
        steps.retain(|timed| (start..end).contains(&timed.second));
        for timed in &mut steps {
            if let Step::Mishap { seconds, .. } = &mut timed.step {
                *seconds = (end - timed.second).min(*seconds);
            }
            timed.second -= start;
        }
        Round { seconds: end - start, steps }
    }
}

impl fmt::Display for History {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for peer in &self.released {
            writeln!(f, "{:>7} s  {peer} runs the latest release", 0)?;
        }
        if self.shared_lan {
            writeln!(f, "{:>7} s  shop1 and shop2 share a LAN", 0)?;
        }
        for peer in &self.archives {
            writeln!(f, "{:>7} s  {peer} has no retention", 0)?;
        }
        let mut start = 0;
        for round in self.rounds() {
            for timed in &round.steps {
                writeln!(f, "{:>7} s  {}", start + timed.second, timed.step)?;
            }
            start += round.seconds;
            writeln!(f, "{start:>7} s  calm check")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::step::Mishap;

    fn kill(second: u64, seconds: u64) -> TimedStep {
        TimedStep { second, step: Step::Mishap { mishap: Mishap::Kill { peer: Peer::Depot }, seconds } }
    }

    #[test]
    fn a_mishap_ends_before_the_next_calm_check() {
        let history =
            History { seed: 1, seconds: 260, steps: vec![kill(230, 30), kill(240, 5)], ..History::default() };
        let expected = [
            Round { seconds: 240, steps: vec![kill(230, 10)] },
            Round { seconds: 20, steps: vec![kill(0, 5)] },
        ];
        assert_eq!(history.rounds().collect::<Vec<_>>(), expected);
    }

    #[test]
    fn a_file_from_a_windows_editor_is_read_unless_it_is_utf_16() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let text = "\u{feff}{\"seed\": 7, \"seconds\": 20,\r\n\"released\": [], \"steps\": []}\r\n";
        std::fs::write(file.path(), text).unwrap();
        assert_eq!(History::read(file.path()).unwrap().seed, 7);

        let utf_16: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        std::fs::write(file.path(), utf_16).unwrap();
        assert!(History::read(file.path()).unwrap_err().to_string().contains("saved as UTF-8"));
    }

    #[test]
    fn a_file_with_a_step_that_would_never_run_is_refused() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let history = History { seed: 1, seconds: 20, steps: vec![kill(20, 5)], ..History::default() };
        history.write(file.path()).unwrap();
        assert!(History::read(file.path()).unwrap_err().to_string().contains("after its end"));
    }
}
