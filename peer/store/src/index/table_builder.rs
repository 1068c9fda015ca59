//! Builds the bytes of a segment's table from its entries; `table_format` describes the result. The same
//! records always give the same bytes, so a table can be checked by building it again.
//!
//! A table is built when a segment is sealed or rewritten, and when recovery scans a segment. Slots index
//! `entries.transactions`, which are sorted by position. The table's other orders are lists of slots.

use std::collections::HashMap;
use std::sync::Arc;

use prost::Message as _;
use roaring::RoaringTreemap;
use sorcha_peer_core::message::Fingerprint;
use sorcha_peer_cursors::delivery::{SequenceRun, SequenceSet};

use super::entry::{Entries, Entry, Label};
use super::pages::ID_BYTES;
use super::table_format::{
    Item, LabelRow, SECTIONS, SUM_INTERVAL, Section, TableHeader, TableRow, Times, Totals,
};

/// The ranges (runs) of sequence numbers are stored only if there are at most this many, or at most one for
/// every 16 rows.
const FEW_RUNS: usize = 64;

/// Returns the content of a table, with zeros in place of its id, which is a hash of the rest. `header` comes
/// with the facts about the segment that the entries do not give; the other fields are filled in here.
pub(super) fn build(entries: &Entries, mut header: TableHeader) -> Vec<u8> {
    let transactions = &entries.transactions;
    let mut sections: [Vec<u8>; SECTIONS] = Default::default();
    let (labels, label_of_slot) = sort_labels(transactions);
    let (label_rows, names) = describe_labels(transactions, &labels, &label_of_slot);

    let mut by_time: Vec<u32> = (0..transactions.len() as u32).collect();
    by_time.sort_by_key(|slot| transactions[*slot as usize].row.key);
    // The sort is stable, so each register stays sorted by time.
    let mut by_register = by_time.clone();
    by_register.sort_by_cached_key(|slot| transactions[*slot as usize].label.register);
    // The order by time serves the comparison of all open registers. Private ones are compared by register.
    by_time.retain(|slot| !transactions[*slot as usize].label.register.is_private);

    let runs = sequence_runs(transactions);
    header.has_runs = runs.len() <= FEW_RUNS.max(transactions.len() / 16);
    // These are idempotency keys, whereas `row.key` is a transaction's publication time and id.
    let mut keys = entries.keys.clone();
    keys.sort_unstable();
    keys.dedup();

    let rows =
        transactions.iter().zip(label_of_slot).map(|(entry, label)| TableRow { row: entry.row, label });
    sections[Section::Rows as usize] = encode(rows);
    sections[Section::TimeSums as usize] = encode(sums(transactions, &by_time));
    sections[Section::ByTime as usize] = encode(by_time);
    sections[Section::RegisterSums as usize] = encode(sums(transactions, &by_register));
    sections[Section::ByRegister as usize] = encode(by_register);
    sections[Section::Labels as usize] = encode(label_rows);
    sections[Section::Names as usize] = names;
    sections[Section::Runs as usize] = encode(runs.into_iter().filter(|_| header.has_runs));
    sections[Section::Keys as usize] = encode(keys);
    sections[Section::Certificates as usize] = encode(entries.certificates.iter().copied());

    add_totals(&mut header, entries);
    for section in &sections {
        header.section_ends.push(header.section_ends.last().unwrap_or(&0) + section.len() as u64);
    }
    let header = header.encode_to_vec();
    let start = [&[0; ID_BYTES][..], &(header.len() as u32).to_le_bytes(), &header];
    start.into_iter().chain(sections.iter().map(Vec::as_slice)).collect::<Vec<_>>().concat()
}

fn encode<T: Item>(items: impl IntoIterator<Item = T>) -> Vec<u8> {
    let items = items.into_iter();
    let mut bytes = Vec::with_capacity(items.size_hint().0 * T::BYTES);
    items.for_each(|item| item.write(&mut bytes));
    bytes
}

/// The distinct labels in their order, and the index of each transaction's label.
fn sort_labels(transactions: &[Entry]) -> (Vec<&Label>, Vec<u32>) {
    // Most entries share their label with others, and an address is cheaper to hash than a label.
    let by_address: HashMap<*const Label, &Label> =
        transactions.iter().map(|entry| (Arc::as_ptr(&entry.label), &*entry.label)).collect();
    let mut labels: Vec<&Label> = by_address.values().copied().collect();
    labels.sort_unstable();
    labels.dedup();
    let index_of = |(address, label)| (address, labels.partition_point(|other| *other < label) as u32);
    let indices: HashMap<*const Label, u32> = by_address.into_iter().map(index_of).collect();
    let label_of_slot = transactions.iter().map(|entry| indices[&Arc::as_ptr(&entry.label)]).collect();
    (labels, label_of_slot)
}

/// Returns a row with totals for each label, and the concatenated register names to which these rows point.
fn describe_labels(
    transactions: &[Entry],
    labels: &[&Label],
    label_of_slot: &[u32],
) -> (Vec<LabelRow>, Vec<u8>) {
    let mut rows = Vec::with_capacity(labels.len());
    let mut names = Vec::new();
    let mut name = 0..0;
    for label in labels {
        // Consecutive labels with the same name share one copy of it.
        if names[name.start as usize..] != *label.name.as_bytes() {
            name = names.len() as u32..(names.len() + label.name.len()) as u32;
            names.extend_from_slice(label.name.as_bytes());
        }
        rows.push(LabelRow {
            register: label.register,
            origin: label.origin,
            incarnation: label.incarnation,
            name: name.clone(),
            preceding: 0,
            fingerprint: Fingerprint::default(),
            highest_sequence: 0,
            oldest: Times::NEVER,
        });
    }
    for (Entry { row, .. }, label) in transactions.iter().zip(label_of_slot) {
        let label = &mut rows[*label as usize];
        label.fingerprint.add(&row.key.id);
        label.highest_sequence = label.highest_sequence.max(row.sequence);
        label.oldest = label.oldest.min(row.key.published);
    }
    let mut preceding = 0;
    for row in &mut rows {
        row.preceding = preceding;
        preceding += row.fingerprint.count as u32;
    }
    (rows, names)
}

/// The running sums of the ids in `order`: the empty sum, and one more after each `SUM_INTERVAL` slots. The
/// fingerprint of any range then needs only two sums and the rows at its ends.
fn sums(transactions: &[Entry], order: &[u32]) -> Vec<Fingerprint> {
    let mut sums = vec![Fingerprint::default()];
    let mut sum = Fingerprint::default();
    for slots in order.as_chunks::<{ SUM_INTERVAL as usize }>().0 {
        for slot in slots {
            sum.add(&transactions[*slot as usize].row.key.id);
        }
        sums.push(sum);
    }
    sums
}

/// The ranges of consecutive sequence numbers among the transactions of open registers.
fn sequence_runs(transactions: &[Entry]) -> Vec<SequenceRun> {
    let mut numbers = SequenceSet::default();
    for Entry { row, label } in transactions.iter().filter(|entry| !entry.label.register.is_private) {
        let origin = label.origin;
        let incarnation = label.incarnation;
        numbers.add(SequenceRun { origin, incarnation, from: row.sequence, to: row.sequence });
    }
    numbers.into_runs()
}

fn add_totals(header: &mut TableHeader, entries: &Entries) {
    let mut totals = Totals::default();
    let mut times = Times::EMPTY;
    let mut positions = RoaringTreemap::new();
    for Entry { row, label } in &entries.transactions {
        totals.add(row, label.register.is_private);
        times.add(row.key.published, label.register.is_private);
        positions.insert(row.position);
        header.has_reconciled |= row.is_reconciled;
    }
    header.positions = (&positions).into();
    header.open = encode([totals.open]);
    header.open_bytes = totals.open_bytes;
    header.private_bytes = totals.private_bytes;
    header.oldest_unix_ms = times.oldest.as_unix_ms();
    header.oldest_open_unix_ms = times.oldest_open.as_unix_ms();
    header.newest_unix_ms = times.newest.as_unix_ms();
    header.transaction_bytes = entries.transaction_bytes;
    header.change_bytes = entries.change_bytes;
    header.newest_key_unix_ms = entries.keys.iter().map(|key| key.accepted.as_unix_ms()).max().unwrap_or(0);
}
