//! The journal of a run: what the harness did, what the product answered, and what was seen. It is all that
//! the model knows.
//!
//! Peers have their short names, and registers their full names. An *order* is one submission of an
//! application, with a number that is unique in the run. Times are milliseconds since the journal was
//! created, by the machine's true clock.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use anyhow::{Context, Result, bail, ensure};
use serde::{Deserialize, Serialize};

/// The entries of one run. A guess: an hour writes about 100,000.
const ENTRIES_MAX: usize = 4_000_000;

/// An event with the time at which it was recorded.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Entry {
    pub(crate) at_ms: u64,
    pub(crate) event: Event,
}

/// Something that happened. An event that allows the product something is recorded before the action, and an
/// event that obliges the product is recorded after it.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) enum Event {
    /// A step of the history, for readers. `skipped` is the reason why it did not apply.
    Step { step: String, skipped: Option<String> },
    /// A command and its answer, for readers.
    Command { machine: String, command: String, exit_code: Option<i32>, output: String },
    /// Any other remark for readers.
    Note(String),
    /// The machine did not run the harness from `began_ms` until now.
    Stalled { began_ms: u64 },
    /// All mishaps have ended, the administrator has followed the advice, and the network has converged or
    /// has run out of time. The observations from here to [`Event::CalmEnded`] must account for all orders
    /// that were answered before `orders_before_ms`.
    CalmBegan { orders_before_ms: u64 },
    /// The survey of a calm check is complete.
    CalmEnded,
    /// The wall clocks of all peers are about to jump forward by a week. The journal's clock does not.
    WeekPassed,
    /// The run has made its last check. A journal without this event is incomplete.
    Finished,

    /// A peer's process has started. `released` says that it is the program of an earlier release.
    PeerStarted { peer: String, firm: String, released: bool },
    /// A peer's process has ended or has failed to start, although the harness wanted it to run.
    PeerCrashed { peer: String, output: String },
    /// An impairment is about to begin. Recording it again while it lasts changes nothing.
    Impaired { peer: String, impairment: Impairment },
    /// An impairment has ended, if the peer had it.
    Recovered { peer: String, impairment: Impairment },
    /// The peer's disk is full now. On a busy machine, that can be many seconds after [`Event::Impaired`].
    DiskFilled { peer: String },
    /// The stopped peer's disk was replaced by a copy made at `copied_ms`, or by an empty disk.
    DiskReplaced { peer: String, copied_ms: Option<u64> },

    /// A peer's role in a private register changes. A register that no such event names is open.
    Role { register: String, peer: String, role: Role, change: RoleChange },
    /// The administrator is about to force the removal of a writer, and accepts that its transactions may
    /// become void. `reported` are the members for which the removal no longer waits.
    RemovalForced {
        register: String,
        writer: String,
        #[serde(default)]
        reported: BTreeSet<String>,
    },
    /// All peers of a firm were asked for the members of a private register, and have named only these.
    Members { register: String, peers: BTreeSet<String> },
    /// A retention is about to apply to a register, at one peer or more. `None` ends the retention.
    Retention { register: String, age_ms: Option<u64> },
    /// The peer has no retention, so it keeps the open registers for ever.
    Archive { peer: String },
    /// The administrator is about to erase these transactions.
    ErasureRequested { ids: BTreeSet<String> },
    /// These peers have themselves reported that the erased bodies are gone from their disks.
    ErasureConfirmed { ids: BTreeSet<String>, peers: BTreeSet<String> },
    /// An application is about to lose a right, or has got all its rights back.
    Rights { application: String, complete: bool },
    /// The administrator has done what the next step of a problem says. `failure` is the output of an advised
    /// command that failed.
    AdviceFollowed { peer: String, problem: Problem, failure: Option<String> },

    /// The administrator has given a command that the product should refuse. The slip began at `began_ms`.
    Slipped { peer: String, began_ms: u64, command: String, mistake: Mistake, answer: Answer },
    /// The administrator is about to submit an order for this private register under a wrong name.
    Misaddressed { order: u64, register: String },
    /// Since `began_ms`, a peer's file `denied` has had a misspelt ban and a new one. `missing_bans` are
    /// those of the two that the peer does not list.
    BanMisspelt { peer: String, began_ms: u64, missing_bans: BTreeSet<String>, is_reported: bool },
    /// The only two members of a register that was created at `began_ms` have run `register leave` at once.
    /// `copies` says for each whether it still serves the register's transaction.
    LeftTogether { register: String, began_ms: u64, have_both_left: bool, copies: BTreeMap<String, bool> },
    /// A dry run that began at `began_ms` has succeeded. `change` is a new line of the peer's admin log.
    DryRun { peer: String, began_ms: u64, command: String, change: Option<String> },

    /// A submission has ended.
    Submitted(Submission),
    /// A consumer has started to read these registers from the earliest transaction, through these peers.
    /// `consumer` names a cursor with its database, which several processes may share.
    ConsumerStarted { consumer: String, registers: BTreeSet<String>, peers: BTreeSet<String> },
    /// A consumer's database has a new committed row for this order. Each row is recorded once.
    /// `published_ms` is Unix time, by the clock of the peer that published the transaction.
    Processed { consumer: String, order: u64, id: String, published_ms: u64 },
    /// A consumer was told of a gap of `length` positions. A gap that has another reason than retention has
    /// no length.
    Gap { consumer: String, length: Option<u64> },
    /// The product lists these transactions as parked for a consumer.
    Parked { consumer: String, ids: BTreeSet<String> },

    /// All that a peer lists in a register: the transactions with a body, those marked as erased, and the
    /// void ones.
    Holdings {
        peer: String,
        register: String,
        ids: BTreeSet<String>,
        erased: BTreeSet<String>,
        #[serde(default)]
        void: BTreeSet<String>,
    },
    /// The orders whose markers a search found in one place of a peer, such as its state directory or its
    /// log. The search began at `began_ms`. A search that finds nothing is recorded too.
    Markers { peer: String, place: String, began_ms: u64, orders: BTreeSet<u64> },
    /// A peer's own problems, from a request that was sent at `began_ms`.
    Problems { peer: String, began_ms: u64, problems: Vec<Problem> },
    /// What a peer's process uses: anonymous resident memory, file descriptors, and the files of its state
    /// directory.
    Usage { peer: String, memory_bytes: u64, descriptors: u64, disk_bytes: u64 },

    /// The backup writer has reported that the location has a peer's transactions as of this time.
    BackupWritten { location: String, peer: String, as_of_ms: u64 },
    /// The administrator is about to accept the losses of a backup.
    BackupLossAccepted { location: String },
    /// A backup was verified, and then drilled or restored.
    Restored(Restore),
    /// The orders whose markers a search found in a backup. The search followed a run of the writer that
    /// began at `began_ms`, had no erasure delay, and reported no problem.
    BackupMarkers { location: String, peer: String, began_ms: u64, orders: BTreeSet<u64> },
}

/// Why a peer is not healthy.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Impairment {
    /// The process is killed or stopped.
    Down,
    Frozen,
    /// The peer reaches no other peer.
    Isolated,
    /// The peer cannot reach some other peers. Both sides of a cut have this impairment.
    Partitioned,
    /// The peer reaches only the other till of its shop.
    LineDown,
    DiskFull,
    ReadErrors,
    /// The clock is wrong. The offset does not matter in [`Event::Recovered`].
    Clock {
        ahead_ms: i64,
    },
    Banned,
    /// The peer is removed from its network, revoked, or scaled away.
    Removed,
}

/// A role in a private register. A writer needs both roles.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Role {
    Member,
    Writer,
}

/// What happens to a role.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum RoleChange {
    /// The administrator is about to grant the role.
    Requested,
    /// The product has reported that the peer has the role.
    Granted,
    /// The peer is about to lose the role, or to leave the register. [`Impairment::Removed`] implies this for
    /// all its roles.
    Withdrawn,
}

/// One call of a client library's `submit`, with all its retries.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Submission {
    pub(crate) order: u64,
    pub(crate) application: String,
    pub(crate) register: String,
    pub(crate) ack: Ack,
    /// The peers whose addresses the client has.
    pub(crate) peers: BTreeSet<String>,
    pub(crate) began_ms: u64,
    pub(crate) body_bytes: u64,
    pub(crate) outcome: Outcome,
}

/// The copies that a submission waits for.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Ack {
    Local,
    /// This many other peers.
    Peers(usize),
    /// `site` or `zone`: one of these peers, which are outside the sites or zones of the client's peers.
    OneOf(BTreeSet<String>),
}

/// How a submission ended.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Outcome {
    /// The transaction has the copies that its `ack` asked for.
    Acknowledged { id: String },
    /// The transaction is stored, with too few copies.
    Pending { id: String },
    /// The transaction is not stored.
    Refused { message: String },
    /// The transaction may be stored.
    Unavailable { message: String },
}

/// Why the product should refuse a command.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Mistake {
    /// The command is wrong in any state of the network.
    Invalid,
    /// The command takes a cursor or a name away from a running program.
    InUse,
    /// The submission has the key of an earlier one. `is_stored` says that it has got an id of its own.
    ReusedKey { is_stored: bool },
}

/// How the product has answered a slip.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Answer {
    Refused,
    /// With or without a warning.
    Accepted,
    /// The command has ended in another way, such as a timeout.
    Failed {
        output: String,
    },
}

/// A problem as `status` lists it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Problem {
    pub(crate) code: String,
    pub(crate) subject: String,
    /// The description and the next step.
    pub(crate) text: String,
}

/// `backup verify`, followed by `backup drill` or by `backup restore`.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Restore {
    pub(crate) location: String,
    /// The peer that was restored into. A drill's peer has the name of the backed-up peer.
    pub(crate) peer: String,
    /// When `verify` began.
    pub(crate) began_ms: u64,
    /// Whether `verify` said that the backup is whole.
    pub(crate) whole: bool,
    /// The output of a drill or restore whose exit code was not 0.
    pub(crate) failure: Option<String>,
    pub(crate) summary: RestoreSummary,
    /// All that the restored peer lists afterwards, erased or not. After a drill, that is the peer of the
    /// recovery.
    pub(crate) ids: Option<BTreeSet<String>>,
    /// Whether the running peer had a mishap during the restore.
    pub(crate) had_mishap: bool,
    /// The recovery that has followed a drill.
    pub(crate) recovery: Option<Recovery>,
}

/// What a drill or a restore reports.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RestoreSummary {
    pub(crate) exit_code: Option<i32>,
    /// The transactions that were restored, or were there already.
    pub(crate) transactions: u64,
    pub(crate) void: u64,
    /// How much the peer has refused, by cause.
    pub(crate) refused: BTreeMap<String, u64>,
}

/// `recover` and `backup restore` on a spare machine, beside a drill of the same content.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Recovery {
    pub(crate) drilled: RestoreSummary,
    pub(crate) recovered: RestoreSummary,
    /// If the recovery has refused anything: the orders whose markers are in the backup, but not on the spare
    /// machine.
    pub(crate) refused_orders: BTreeSet<u64>,
}

/// Records events in memory and as JSON lines. All clones write to the same journal.
#[derive(Clone)]
pub(crate) struct Journal {
    created: Instant,
    recording: Arc<Mutex<Recording>>,
}

struct Recording {
    file: File,
    entries: Vec<Entry>,
    failure: Option<anyhow::Error>,
}

impl Recording {
    fn append(&mut self, entry: Entry) -> Result<()> {
        ensure!(self.entries.len() < ENTRIES_MAX, "it has {ENTRIES_MAX} entries; choose a shorter history");
        let line = serde_json::to_string(&entry)? + "\n";
        self.entries.push(entry);
        Ok(self.file.write_all(line.as_bytes())?)
    }
}

impl Journal {
    /// Creates the file, and starts the journal's clock.
    pub(crate) fn create(path: &Path) -> Result<Self> {
        let file = File::create(path).with_context(|| format!("cannot create {}", path.display()))?;
        let recording = Recording { file, entries: Vec::new(), failure: None };
        Ok(Self { created: Instant::now(), recording: Arc::new(Mutex::new(recording)) })
    }

    pub(crate) fn now_ms(&self) -> u64 {
        self.created.elapsed().as_millis() as u64
    }

    /// Appends an event. [`Self::entries`] reports a failure to do so.
    pub(crate) fn record(&self, event: Event) {
        let mut recording = self.lock();
        if let Err(error) = recording.append(Entry { at_ms: self.now_ms(), event }) {
            recording.failure.get_or_insert(error);
        }
    }

    /// Looks at the entries so far without copying them. `read` must not record anything.
    pub(crate) fn inspect<T>(&self, read: impl FnOnce(&[Entry]) -> T) -> T {
        read(&self.lock().entries)
    }

    /// Copies all entries, in the order of their times. Fails if one could not be recorded.
    pub(crate) fn entries(&self) -> Result<Vec<Entry>> {
        let recording = self.lock();
        if let Some(error) = &recording.failure {
            bail!("the journal is incomplete: {error:#}");
        }
        Ok(recording.entries.clone())
    }

    fn lock(&self) -> MutexGuard<'_, Recording> {
        self.recording.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Reads the file of an earlier run's journal. Skips blank lines, and a last entry that was cut off.
pub(crate) fn read(path: &Path) -> Result<Vec<Entry>> {
    ensure!(!path.is_dir(), "{} is a folder: name the journal.jsonl of a run", path.display());
    let file = File::open(path).with_context(|| format!("cannot open {}", path.display()))?;
    let mut entries = Vec::new();
    let mut lines = BufReader::new(file).split(b'\n').enumerate().peekable();
    while let Some((index, line)) = lines.next() {
        ensure!(index < ENTRIES_MAX, "{} has more than {ENTRIES_MAX} entries", path.display());
        let line = line.with_context(|| format!("cannot read {}", path.display()))?;
        match serde_json::from_slice(&line) {
            Ok(entry) => entries.push(entry),
            Err(error) if error.is_eof() && (line.trim_ascii().is_empty() || lines.peek().is_none()) => {}
            Err(error) => bail!("line {} of {} is not a journal entry: {error}", index + 1, path.display()),
        }
    }
    Ok(entries)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_last_entry_may_be_cut_off() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let entry = r#"{"at_ms":12,"event":{"Note":"5 µs"}}"#.as_bytes();
        let read_lines = |lines: &[&[u8]]| {
            std::fs::write(file.path(), lines.join(&b'\n')).unwrap();
            read(file.path())
        };
        for length in 1..entry.len() {
            assert_eq!(read_lines(&[entry, b"", &entry[..length]]).unwrap().len(), 1);
            assert!(read_lines(&[&entry[..length], entry]).is_err());
        }
    }
}
