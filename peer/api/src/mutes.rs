//! Keeps the mutes, with which an administrator marks problems as expected, in `mutes.json` in the state
//! directory.

use std::path::Path;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use sorcha_problems::Problem;
use sorcha_proto::v1;
use sorcha_state_file::{FileError, Format, OnDamage, OnFailedWrite, Policy, StateFile};

use crate::error::{ApiError, ErrorKind};

/// The longest mute: 365 days.
pub(crate) const DURATION_MS_MAX: u64 = 365 * 24 * 3_600_000;
/// Characters of the subject of a mute. Guess: more than any name or backup location has.
pub(crate) const SUBJECT_CHARS_MAX: usize = 1_024;
/// Mutes in force; a further one is refused. Guess.
const MUTES_MAX: usize = 256;
/// Mutes in a report (`report.proto`, `operate.proto`), and the bytes of their subjects, so that a report
/// fits in a frame.
const SHARED_MAX: usize = 32;
const SHARED_SUBJECT_BYTES_MAX: usize = 256;
/// A mute of such a code may reveal a private register.
const UNSHARED_CODE_PREFIXES: [&str; 3] = ["Register", "Cursor", "Transactions"];
const MUTES_FILE: &str = "mutes.json";
const POLICY: Policy<Vec<Mute>> = Policy {
    format: Format::JSON,
    mode: 0o600,
    on_damage: OnDamage::Log(|damage| {
        let path = damage.path.display();
        tracing::warn!("no problem is muted, because {path} cannot be read: {}", damage.cause);
    }),
    on_failed_write: OnFailedWrite::ReturnError,
};

/// Marks the problems of a code as expected.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Mute {
    pub(crate) code: String,
    /// Empty: any subject.
    pub(crate) subject: String,
    pub(crate) until_unix_ms: u64,
}

impl Mute {
    pub(crate) fn covers(&self, code: &str, subject: &str) -> bool {
        self.code == code && (self.subject.is_empty() || self.subject == subject)
    }
}

impl From<Mute> for v1::Mute {
    fn from(Mute { code, subject, until_unix_ms }: Mute) -> Self {
        Self { code, subject, until_unix_ms }
    }
}

impl From<v1::Mute> for Mute {
    fn from(v1::Mute { code, subject, until_unix_ms }: v1::Mute) -> Self {
        Self { code, subject, until_unix_ms }
    }
}

/// The mutes of this peer.
#[derive(Debug, Default)]
pub(crate) struct Mutes {
    mutes: Mutex<Vec<Mute>>,
    file: Option<StateFile<Vec<Mute>>>,
}

impl Mutes {
    /// A file that cannot be read counts as empty, which at worst shows an expected problem.
    pub(crate) fn load(state_directory: Option<&Path>) -> Self {
        let file = state_directory.map(|directory| StateFile::new(directory.join(MUTES_FILE), POLICY));
        let mut mutes = file.as_ref().and_then(StateFile::load).unwrap_or_default();
        mutes.truncate(MUTES_MAX);
        Self { mutes: Mutex::new(mutes), file }
    }

    /// Blocks until the mutes are on disk.
    pub(crate) fn save(&self) -> Result<(), FileError> {
        let Some(file) = &self.file else { return Ok(()) };
        file.save_latest(|| self.mutes.lock().clone())
    }

    pub(crate) fn list_in_force(&self, now_unix_ms: u64) -> Vec<Mute> {
        self.mutes.lock().iter().filter(|mute| mute.until_unix_ms > now_unix_ms).cloned().collect()
    }

    /// Replaces an earlier mute of the same code and subject.
    pub(crate) fn add(&self, new: Mute, now_unix_ms: u64) -> Result<(), ApiError> {
        let mut mutes = self.mutes.lock();
        mutes.retain(|old| {
            old.until_unix_ms > now_unix_ms && (old.code != new.code || old.subject != new.subject)
        });
        if mutes.len() >= MUTES_MAX {
            let message =
                format!("there are {MUTES_MAX} mutes already: end some, and mute a code without a subject");
            return Err(ApiError::new(ErrorKind::Busy, message));
        }
        mutes.push(new);
        Ok(())
    }

    /// Ends the mute of a subject, or with an empty subject all mutes of the code. Returns whether any was in
    /// force.
    pub(crate) fn remove(&self, code: &str, subject: &str, now_unix_ms: u64) -> bool {
        let mut mutes = self.mutes.lock();
        mutes.retain(|mute| mute.until_unix_ms > now_unix_ms);
        let before = mutes.len();
        mutes.retain(|mute| mute.code != code || (!subject.is_empty() && mute.subject != subject));
        mutes.len() < before
    }

    /// The latest mutes in force that other peers and the operator may see.
    pub(crate) fn list_shared(&self, now_unix_ms: u64) -> Vec<v1::Mute> {
        let shared = self
            .list_in_force(now_unix_ms)
            .into_iter()
            .rev()
            .filter(|mute| is_mute_shared(&mute.code, &mute.subject));
        shared.take(SHARED_MAX).map(v1::Mute::from).collect()
    }
}

/// Whether a mute applies to the list of the whole network. Any other mute applies only to the problems of
/// the peer that has it.
pub fn is_mute_shared(code: &str, subject: &str) -> bool {
    subject.len() <= SHARED_SUBJECT_BYTES_MAX
        && !UNSHARED_CODE_PREFIXES.iter().any(|prefix| code.starts_with(prefix))
}

/// Marks the problems that one of the mutes covers. The longest mute counts.
pub(crate) fn mark_muted(problems: &mut [Problem], mutes: &[Mute]) {
    for problem in problems {
        for mute in mutes.iter().filter(|mute| mute.covers(&problem.code, &problem.subject)) {
            problem.muted_until_unix_ms = problem.muted_until_unix_ms.max(mute.until_unix_ms);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mute(subject: &str, until_unix_ms: u64) -> Mute {
        Mute { code: "PeerAway".to_owned(), subject: subject.to_owned(), until_unix_ms }
    }

    #[test]
    fn a_mute_survives_a_restart_until_it_ends() {
        let directory = tempfile::tempdir().expect("a directory");
        let mutes = Mutes::load(Some(directory.path()));
        for until_unix_ms in [90, 50] {
            mutes.add(mute("laptop", until_unix_ms), 0).expect("there is room");
        }
        mutes.save().expect("saved");
        let restarted = Mutes::load(Some(directory.path()));
        assert_eq!(restarted.list_in_force(49), [mute("laptop", 50)]);
        assert!(restarted.list_in_force(50).is_empty());

        std::fs::write(directory.path().join(MUTES_FILE), "[{").expect("written");
        assert!(Mutes::load(Some(directory.path())).list_in_force(0).is_empty());
    }

    #[test]
    fn a_mute_that_names_a_register_stays_on_this_peer() {
        let mutes = Mutes::default();
        let private = Mute { code: "RegisterSingleHolder".to_owned(), ..mute("acme/salaries", 50) };
        for mute in [private, mute("laptop", 50)] {
            mutes.add(mute, 0).expect("there is room");
        }
        assert_eq!(mutes.list_shared(0), [v1::Mute::from(mute("laptop", 50))]);
    }

    #[test]
    fn only_mutes_in_force_count_towards_the_limit() {
        let mutes = Mutes::default();
        for number in 0..MUTES_MAX {
            mutes.add(mute(&number.to_string(), 50), 0).expect("there is room");
        }
        assert!(mutes.add(mute("laptop", 90), 49).is_err());
        assert!(mutes.add(mute("laptop", 90), 50).is_ok());
    }
}
