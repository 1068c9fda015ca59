//! The in-memory state of one Sorcha register, which its tasks update and from which requests are answered.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use parking_lot::Mutex;
use sorcha_cli::text::now_unix_ms;
use tokio::sync::{Notify, watch};

use super::plan::Assignment;
use super::rivals::{Overlap, Rival};
use super::submissions::Submissions;
use crate::installation::services::Register;
use crate::network::messages::{Cause, Fork};

/// The last docket that a home has published.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct PublishedHead {
    /// The number of the next docket.
    pub(crate) height: u64,
    pub(crate) hash: String,
}

/// Whether a home's validator may be given transactions. It must not while the register lacks published
/// dockets: it would seal others in their place.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) enum Gate {
    /// The register has not been compared with what was published.
    #[default]
    Unchecked,
    /// With the ids of the transactions in the last docket, if they are known.
    Open(PublishedHead, Option<Arc<HashSet<String>>>),
    Held,
}

/// What a home's publisher is asked to do.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Repair {
    /// Look for dockets that the peer has got back.
    Search,
    /// Write back what the peer has, also if the register must be created for that, and then what this
    /// replica (SPIFFE URI) has.
    Recover { from: Option<String> },
    /// Give up the published dockets that the register lacks.
    Keep,
}

/// A transaction that Sorcha has stored without its validator, and so outside the dockets.
#[derive(Debug, Clone)]
pub(crate) struct DirectWrite {
    pub(crate) transaction: String,
    pub(crate) unix_ms: u64,
}

impl DirectWrite {
    /// How long it is a problem: a day. The transaction stays in the register, so the problem could not end
    /// otherwise.
    pub(crate) const REPORTED_MS: u64 = 24 * 3_600_000;
}

/// What changes while dockets pass.
#[derive(Debug, Clone, Default)]
pub(crate) struct Observations {
    /// The record as a task last read it. The task is woken when the Register Service lists another.
    pub(crate) record: Option<Register>,
    pub(crate) name: String,
    /// The number of the next docket to write (replica) or to publish (home).
    pub(crate) next: u64,
    /// The number of dockets at the home; `None` while it is unknown.
    pub(crate) head: Option<u64>,
    /// Since when a replica has more dockets than that.
    pub(crate) ahead_since_unix_ms: Option<u64>,
    pub(crate) fork: Option<Fork>,
    /// Why a replica is ahead or has forked.
    pub(crate) cause: Cause,
    /// At a home: the other homes that are running.
    pub(crate) rivals: Vec<(Rival, Overlap)>,
    /// When a docket last came from the home.
    pub(crate) heard_unix_ms: u64,
    pub(crate) transactions: u64,
    pub(crate) partly_verified: u64,
    pub(crate) updated_unix_ms: u64,
    /// The number and the sender of the last docket that did not come from the home.
    pub(crate) refused: Option<(u64, String)>,
    /// The latest one.
    pub(crate) direct_write: Option<DirectWrite>,
    pub(crate) failures: u32,
    /// The current error or warning of each part, by the part's name.
    pub(crate) errors: BTreeMap<&'static str, String>,
    pub(crate) warnings: BTreeMap<&'static str, String>,
    /// A home has a problem that its note does not state.
    pub(crate) is_note_outdated: bool,
    /// The first docket of the last `save`, the record when its last page was sent, and that record once the
    /// page was written.
    pub(crate) saved_from: u64,
    pub(crate) sent_record: Option<Register>,
    pub(crate) saved_record: Option<Register>,
}

impl Observations {
    /// Whether `save` has exported all dockets of this record from a number on.
    pub(crate) fn is_saved(&self, record: &Register, first: u64) -> bool {
        self.saved_from <= first && self.saved_record.as_ref() == Some(record)
    }
}

/// The state of one register, shared by its tasks and the servers.
#[derive(Debug)]
pub(crate) struct SharedRegister {
    pub(crate) assignment: Assignment,
    /// Wakes the task that publishes or writes dockets: the record has changed, or there is a repair.
    pub(crate) changed: Notify,
    /// Wakes a home's publisher: the validator is about to write a docket.
    pub(crate) announced: Notify,
    pub(crate) gate: watch::Sender<Gate>,
    /// The last start of its peer in which a home has looked for its published dockets after the peer had
    /// caught up.
    pub(crate) searched_incarnation: watch::Sender<u64>,
    repair: Mutex<Option<Repair>>,
    /// Held while the bridge creates, writes or deletes the register.
    pub(crate) writing: tokio::sync::Mutex<()>,
    /// Whether the bridge is creating the register, and has not got the genesis transaction of that yet.
    pub(crate) awaits_genesis: AtomicBool,
    pub(crate) observed: Mutex<Observations>,
    pub(crate) submissions: Mutex<Submissions>,
}

impl SharedRegister {
    pub(crate) fn new(assignment: Assignment) -> Self {
        Self {
            assignment,
            changed: Notify::new(),
            announced: Notify::new(),
            gate: watch::Sender::default(),
            searched_incarnation: watch::Sender::default(),
            repair: Mutex::default(),
            writing: tokio::sync::Mutex::default(),
            awaits_genesis: AtomicBool::new(false),
            observed: Mutex::default(),
            submissions: Mutex::default(),
        }
    }

    pub(crate) fn id(&self) -> &str {
        &self.assignment.id
    }

    /// Checks and replaces the gate in one step.
    pub(crate) fn set_gate_if(&self, condition: impl FnOnce(&Gate) -> bool, new: Gate) {
        self.gate.send_if_modified(|gate| condition(gate).then(|| *gate = new).is_some());
    }

    pub(crate) fn request_repair(&self, repair: Repair) {
        let mut requested = self.repair.lock();
        if requested.is_none() || repair != Repair::Search {
            *requested = Some(repair);
        }
        self.changed.notify_one();
    }

    pub(crate) fn take_repair(&self) -> Option<Repair> {
        self.repair.lock().take()
    }

    pub(crate) fn set_record(&self, record: Option<&Register>) {
        let mut observed = self.observed.lock();
        observed.record = record.cloned();
        if let Some(record) = record {
            observed.name.clone_from(&record.name);
        }
    }

    /// A docket has been written or published.
    pub(crate) fn add_docket(&self, number: u64, transactions: usize, is_partly_verified: bool) {
        let mut observed = self.observed.lock();
        observed.next = number + 1;
        observed.transactions += transactions as u64;
        observed.partly_verified += u64::from(is_partly_verified);
        observed.updated_unix_ms = now_unix_ms();
    }

    /// Shows the error of a part of the bridge until [`Self::clear_error`], and logs it unless it is
    /// repeated.
    pub(crate) fn set_error(&self, part: &'static str, error: &impl std::fmt::Display) {
        let mut observed = self.observed.lock();
        let error = error.to_string();
        if observed.errors.get(part) != Some(&error) {
            tracing::warn!(register = self.id(), "{}", sorcha_cli::escape::text(&error));
        }
        observed.failures = observed.failures.saturating_add(1);
        observed.errors.insert(part, error);
    }

    pub(crate) fn clear_error(&self, part: &str) {
        let mut observed = self.observed.lock();
        observed.errors.remove(part);
        if observed.errors.is_empty() {
            observed.failures = 0;
        }
    }

    /// Shows the error of something that dockets do not depend on, or clears it.
    pub(crate) fn warn_of<T, E: std::fmt::Display>(
        &self,
        part: &'static str,
        result: Result<T, E>,
    ) -> Option<T> {
        let warnings = &mut self.observed.lock().warnings;
        match &result {
            Ok(_) => drop(warnings.remove(part)),
            Err(error) => {
                if warnings.insert(part, error.to_string()).is_none() {
                    tracing::warn!(register = self.id(), "{error}");
                }
            }
        }
        result.ok()
    }
}
