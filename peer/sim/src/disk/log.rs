//! The order in which transactions have arrived on a simulated disk. A *position* is a place in that order.
//!
//! As in the real store, positions jump ahead at each start of the peer. Unlike the real store, the log keeps
//! an entry for each transaction that is gone, so that the checker can tell what a subscriber has missed.

use std::sync::Arc;

use sorcha_peer_core::envelope::{Envelope, Header};
use sorcha_peer_core::types::{PeerId, TxId, WallTime};
use sorcha_peer_cursors::delivery::Run;

/// What has become of the transaction at a position.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fate {
    /// Readers get it.
    Held,
    /// Retention has removed it. It may arrive again at a later position.
    Removed,
    /// A declaration of its private register has made it invalid, so no reader misses it. If it becomes valid
    /// again, it gets a later position.
    Vacated,
}

/// One arrival of a transaction.
#[derive(Debug, Clone)]
pub struct LogEntry {
    pub position: u64,
    /// The envelope with which the transaction arrived.
    pub envelope: Arc<Envelope>,
    /// The series in which this peer orders the transaction; see [`series_of`].
    pub series: PeerId,
    /// The incarnation of its origin, and its sequence number in that series.
    pub number: (u64, u64),
    /// When it arrived, by the machine's own clock.
    pub received: WallTime,
    pub fate: Fate,
}

impl LogEntry {
    /// The id of the transaction.
    pub fn id(&self) -> TxId {
        self.envelope.id()
    }

    /// The header of the transaction.
    pub fn header(&self) -> &Header {
        self.envelope.header()
    }

    /// Whether readers get the transaction at this position.
    pub fn is_held(&self) -> bool {
        self.fate == Fate::Held
    }
}

/// Identifies a series of sequence numbers of one origin. `register` is `None` for the series that all open
/// registers share.
pub fn series_of(origin: PeerId, register: Option<&str>) -> PeerId {
    register.map_or(origin, |register| PeerId::of_uri(&format!("{origin} {register}")))
}

/// All arrivals, by position.
#[derive(Debug, Clone, Default)]
pub struct Log {
    entries: Vec<LogEntry>,
    head: u64,
    /// The positions that each start has skipped.
    unassigned: Vec<Run>,
    vacated: Vec<u64>,
    removed_to: u64,
}

impl Log {
    /// The last position that was assigned or skipped.
    pub fn head(&self) -> u64 {
        self.head
    }

    /// All entries, also those whose transactions are gone.
    pub fn entries(&self) -> &[LogEntry] {
        &self.entries
    }

    /// The entries in a run of positions.
    pub fn within(&self, (from, to): Run) -> &[LogEntry] {
        let rest = &self.entries[self.entries.partition_point(|entry| entry.position < from)..];
        &rest[..rest.partition_point(|entry| entry.position <= to)]
    }

    /// The entries in a run of positions whose transactions readers get.
    pub fn held_within(&self, run: Run) -> impl DoubleEndedIterator<Item = &LogEntry> {
        self.within(run).iter().filter(|entry| entry.is_held())
    }

    /// The entries in a run of positions whose transactions retention has removed.
    pub fn removed_within(&self, (from, to): Run) -> impl Iterator<Item = &LogEntry> {
        self.within((from, to.min(self.removed_to))).iter().filter(|entry| entry.fate == Fate::Removed)
    }

    /// The entry at a position, if the position was assigned.
    pub fn get(&self, position: u64) -> Option<&LogEntry> {
        self.within((position, position)).first()
    }

    /// The last arrival of a transaction.
    pub fn find(&self, id: &TxId) -> Option<&LogEntry> {
        self.entries.iter().rfind(|entry| entry.id() == *id)
    }

    /// The entries that are [`Fate::Vacated`], in the order in which that happened.
    pub fn vacated(&self) -> impl Iterator<Item = &LogEntry> {
        self.vacated.iter().filter_map(|position| self.get(*position))
    }

    /// The last position that retention has emptied; 0 if there is none.
    pub fn removed_to(&self) -> u64 {
        self.removed_to
    }

    /// Whether a reader that continues at this position got its place from another store, because this store
    /// has skipped both the position and the one before it.
    pub fn is_foreign(&self, position: u64) -> bool {
        self.unassigned.iter().any(|(first, last)| (first + 1..=*last).contains(&position))
    }

    /// The last position of the skipped run that contains `position`.
    pub(super) fn end_of_unassigned(&self, position: u64) -> Option<u64> {
        let run = self.unassigned.iter().find(|(first, last)| (*first..=*last).contains(&position));
        run.map(|(_, last)| *last)
    }

    /// Skips all positions up to `head`.
    pub(super) fn skip_to(&mut self, head: u64) {
        self.unassigned.push((self.head + 1, head));
        self.head = head;
    }

    /// Gives a transaction the next position. A partial peer numbers open transactions within their register.
    pub(super) fn append(&mut self, envelope: Arc<Envelope>, received: WallTime, is_partial: bool) {
        let header = envelope.header();
        let (register, sequence) = match header.private {
            Some(_) => (Some(&*header.register), header.sequence),
            None if is_partial => (Some(&*header.register), header.register_sequence),
            None => (None, header.sequence),
        };
        let series = series_of(header.origin, register);
        let number = (header.incarnation, sequence);
        self.head += 1;
        self.entries.push(LogEntry {
            position: self.head,
            envelope,
            series,
            number,
            received,
            fate: Fate::Held,
        });
    }

    /// Empties the positions of the held transactions for which `is_gone` is true. Returns their entries.
    pub(super) fn empty(&mut self, fate: Fate, is_gone: impl Fn(&TxId) -> bool) -> Vec<LogEntry> {
        let mut emptied = Vec::new();
        for entry in self.entries.iter_mut().filter(|entry| entry.is_held() && is_gone(&entry.id())) {
            entry.fate = fate;
            if fate == Fate::Vacated {
                self.vacated.push(entry.position);
            } else {
                self.removed_to = self.removed_to.max(entry.position);
            }
            emptied.push(entry.clone());
        }
        emptied
    }
}
