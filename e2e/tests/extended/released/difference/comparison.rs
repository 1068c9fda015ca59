//! Compares what a release and today's program made of the same inputs, and reports the differences that are
//! not known.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use regex::Regex;
use serde_json::Value;
use sorcha_e2e::released::Release;

use super::generator::seed;
use super::known::{Area, KNOWN, KnownDifference};

/// Characters of a value in a report.
const SHOWN_CHARS_MAX: usize = 160;

/// The effect of an input that was accepted, or the refusal.
pub(super) type Outcome = Result<Value, String>;

/// The outcomes of today's program by input, for inputs that use no stored data. They are the same for every
/// release.
pub(super) struct OutcomeCache(Mutex<BTreeMap<String, Outcome>>);

impl OutcomeCache {
    pub(super) const fn new() -> Self {
        Self(Mutex::new(BTreeMap::new()))
    }

    /// Calls `run` once for each input, also if two tests ask at the same time.
    pub(super) fn get_or_run(
        &self,
        input: &str,
        run: impl FnOnce() -> anyhow::Result<Outcome>,
    ) -> anyhow::Result<Outcome> {
        let mut outcomes = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(outcome) = outcomes.get(input) {
            return Ok(outcome.clone());
        }
        let outcome = run()?;
        outcomes.insert(input.to_owned(), outcome.clone());
        Ok(outcome)
    }
}

/// The comparison of one area with one release.
pub(super) struct Comparison {
    release: Release,
    /// Each known difference with its compiled pattern, and whether it was seen.
    known: Vec<(&'static KnownDifference, Regex, bool)>,
    accepted: usize,
    unknown: Vec<String>,
}

impl Comparison {
    pub(super) fn new(area: Area, release: Release) -> anyhow::Result<Self> {
        let mut known = Vec::new();
        for difference in KNOWN.iter().filter(|difference| difference.releases.contains(&release)) {
            for (_, pattern) in difference.patterns.iter().filter(|(of, _)| *of == area) {
                known.push((difference, Regex::new(pattern)?, false));
            }
        }
        Ok(Self { release, known, accepted: 0, unknown: Vec::new() })
    }

    /// Calls `today` only if the release has accepted the input.
    pub(super) fn compare(
        &mut self,
        input: &str,
        released: Outcome,
        today: impl FnOnce() -> anyhow::Result<Outcome>,
    ) -> anyhow::Result<()> {
        let Ok(released) = released else { return Ok(()) };
        self.accepted += 1;
        let mut differences = Vec::new();
        match today()? {
            Ok(today) => find_differences("", &released, &today, &mut differences),
            Err(refusal) => differences.push(format!("refused: {}", shorten(&refusal))),
        }
        for difference in differences {
            let line = format!("{input} => {difference}");
            match self.known.iter_mut().find(|(_, pattern, _)| pattern.is_match(&line)) {
                Some((_, _, is_seen)) => *is_seen = true,
                None => self.unknown.push(line),
            }
        }
        Ok(())
    }

    /// Fails for differences that are not known, for known ones that no input shows, and if the release
    /// accepted too few inputs.
    pub(super) fn finish(self, accepted_min: usize) -> anyhow::Result<()> {
        let Self { release, known, accepted, mut unknown } = self;
        let unseen = known.iter().filter(|(_, _, is_seen)| !is_seen);
        unknown.extend(unseen.map(|(difference, ..)| format!("no input shows '{}'", difference.subject)));
        anyhow::ensure!(
            unknown.is_empty(),
            "{} differences from {release} in {accepted} accepted inputs, with SORCHA_SEED={}:\n{}",
            unknown.len(),
            seed(),
            unknown.join("\n")
        );
        anyhow::ensure!(accepted >= accepted_min, "{release} accepted only {accepted} inputs");
        Ok(())
    }
}

/// Today's objects may have further fields, and today's lists of warnings further items.
fn find_differences(path: &str, released: &Value, today: &Value, differences: &mut Vec<String>) {
    match (released, today) {
        (Value::Object(fields), Value::Object(_)) => {
            for (name, value) in fields {
                find_differences(&format!("{path}.{name}"), value, &today[name], differences);
            }
        }
        (Value::Array(before), Value::Array(now))
            if path.ends_with(".warnings") && before.iter().all(|warning| now.contains(warning)) => {}
        (Value::Array(before), Value::Array(now)) if before.len() == now.len() => {
            for (before, now) in before.iter().zip(now) {
                find_differences(&format!("{path}[]"), before, now, differences);
            }
        }
        (Value::Array(before), Value::Array(now)) => {
            differences.push(format!("{path}: had {} items, has {}", before.len(), now.len()));
        }
        _ if released == today => {}
        _ => differences.push(format!(
            "{path}: was {}, is {}",
            shorten(&released.to_string()),
            shorten(&today.to_string())
        )),
    }
}

fn shorten(text: &str) -> String {
    text.trim().replace('\n', " ").chars().take(SHOWN_CHARS_MAX).collect()
}
