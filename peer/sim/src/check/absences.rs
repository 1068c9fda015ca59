//! Checks what a peer says about the transactions that it has *missed*: those that retention has removed
//! everywhere before they arrived. The peer must raise no false alarm, and must not overlook a loss that its
//! own log proves.
//!
//! A *stream* is one series of sequence numbers of one start of a publishing peer (an *origin*).

use std::collections::BTreeMap;
use std::time::Duration;

use sorcha_peer_core::sequence::{Numbered, Series, Stream};
use sorcha_peer_core::types::WallTime;
use sorcha_peer_cursors::RemovedRange;
use sorcha_peer_cursors::delivery::RunSet;
use sorcha_peer_cursors::ledger::{ExpiredRange, MissedNumbers};

use super::registers::Finding;
use crate::disk::{Fate, LogEntry};
use crate::peers::Machine;
use crate::property::Property;

/// How far a clock may have jumped in a run with retention.
const CLOCK_JUMP_MAX: Duration = Duration::from_secs(20);

/// Finds a private register that a report names although its sender does not take the receiver for a member.
pub(crate) fn find_leak(from: &Machine, to: &Machine, report: &[ExpiredRange]) -> Option<Finding> {
    let mut private = report.iter().filter_map(|range| range.stream.private());
    let register = private.find(|register| !from.counts_as_member(to, register))?;
    let detail =
        format!("peer {} tells peer {} what has expired in register {register}", from.number, to.number);
    Some((Property::OnlyMembersLearn, vec![from.number, to.number], detail))
}

/// Describes a number that a peer wrongly adds to its missed ones. `count_signed` says how many numbers an
/// origin has assigned in a stream, if that is known.
pub(super) fn find_false_alarm(
    machine: &Machine,
    missed: &MissedNumbers,
    count_signed: impl Fn(&Stream) -> Option<u64>,
) -> Option<String> {
    let host = machine.absences.as_ref()?;
    let known: BTreeMap<Stream, RunSet> = host.missed.iter().collect();
    let listed: BTreeMap<Stream, RunSet> = missed.iter().collect();
    for (stream, numbers) in &listed {
        let is_foreign = stream.private().is_some_and(|register| !machine.registers.contains_key(&register));
        let last = numbers.iter().last().map_or(0, |(_, last)| *last);
        if stream.origin == machine.id || is_foreign || count_signed(stream).is_some_and(|count| last > count)
        {
            return Some(format!("{numbers:?} of {stream:?}, which it cannot have missed"));
        }
    }
    let has = |all: &BTreeMap<Stream, RunSet>, number: &Numbered| {
        all.get(&number.stream).is_some_and(|numbers| numbers.covers((number.sequence, number.sequence)))
    };
    // A transaction that arrives late may stay listed for a while, so only new entries count.
    let arrived = machine.disk.store.log.within((1, host.head_at_check)).iter();
    let mut numbers = arrived.filter(|entry| entry.fate != Fate::Vacated).map(to_numbered);
    let number = numbers.find(|number| has(&listed, number) && !has(&known, number))?;
    Some(format!("{number:?}, which it has stored"))
}

/// Finds a gap in a full peer's open transactions that retention must have caused, and that the peer does not
/// list as proven. Such a gap has opened in this run of the peer, longer than `retention` after the
/// transactions before it were published.
pub(super) fn find_silent_loss(machine: &Machine, retention: Duration) -> Option<Finding> {
    let host = machine.absences.as_ref().filter(|_| !machine.holds.is_partial())?;
    let mut highest: BTreeMap<Stream, (u64, WallTime)> = BTreeMap::new();
    let mut arrived: BTreeMap<Stream, RunSet> = BTreeMap::new();
    let mut gaps = Vec::new();
    for entry in machine.disk.store.log.entries() {
        let Numbered { stream, sequence, .. } = to_numbered(entry);
        if stream.series != Series::AllOpen || stream.origin == machine.id {
            continue;
        }
        arrived.entry(stream).or_default().extend([(sequence, sequence)]);
        let republished = find_last_date(machine, entry);
        let published = republished.unwrap_or_default().max(entry.envelope.key().published);
        let (last, last_published) = highest.entry(stream).or_insert((sequence, published));
        let age =
            Duration::from_millis(entry.received.as_unix_ms().saturating_sub(last_published.as_unix_ms()));
        if sequence > *last + 1 && entry.position > host.head_at_start && age > retention + CLOCK_JUMP_MAX {
            gaps.push((stream, (*last + 1, sequence - 1)));
        }
        *last = sequence.max(*last);
        *last_published = published.max(*last_published);
    }
    let mut open = gaps.into_iter().flat_map(|(stream, gap)| {
        arrived[&stream].lacks(gap).into_iter().map(move |numbers| (stream, numbers))
    });
    let (stream, numbers) = open.find(|(stream, numbers)| !host.missed.is_proven(stream, *numbers))?;
    let detail = format!("peer {} does not say that it has missed {numbers:?} of {stream:?}", machine.number);
    Some((Property::LossesAreReported, vec![machine.number], detail))
}

/// The date with which the store holds a transaction, or held it when retention removed it. The log has only
/// the date with which it arrived, and its origin may have published it again since.
fn find_last_date(machine: &Machine, entry: &LogEntry) -> Option<WallTime> {
    let store = &machine.disk.store;
    let Numbered { stream, sequence, .. } = to_numbered(entry);
    // A range has the date of its latest transaction. All its numbers lie on one side of a gap.
    let mut ranges = store.removed_ranges.iter().filter(|range| range.stream == stream);
    let has_number = |range: &&RemovedRange| (range.numbers.0..=range.numbers.1).contains(&sequence);
    let held = store.find(&entry.id()).map(|envelope| envelope.key().published);
    held.or_else(|| ranges.find(has_number).map(|range| range.published))
}

fn to_numbered(entry: &LogEntry) -> Numbered {
    Numbered::new(entry.position, entry.header(), false)
}
