//! Collects the numbers and keys of the valid lines, and finds the numbers that are missing between them.
//!
//! An origin numbers its transactions from 1 in each register, and again after each of its starts. Each such
//! [`Stream`] is counted by itself, so an export of one register is complete without the other registers.
//! The lines may come in any order, because a peer delivers a delayed transaction after its successors.

use std::collections::BTreeMap;

use serde::Serialize;
use sorcha_peer_core::sequence::{Numbered, Series, Stream};
use sorcha_pki::SpiffeId;

use crate::line::ValidLine;

/// Ranges of numbers and keys that `verify` keeps; it refuses a file with more. A range takes about 60 bytes.
/// A file of a million lines stays within this limit in any order.
pub(crate) const ENTRIES_MAX: usize = 1 << 20;

/// Consecutive numbers, of which a map's key is the first.
#[derive(Debug, Clone, Copy)]
struct NumberRange {
    last: u64,
    /// The lines that have the first and the last number.
    first_line: u64,
    last_line: u64,
}

/// The lines of one [`Stream`].
#[derive(Debug)]
struct StreamTally {
    summary: SeriesSummary,
    ranges: BTreeMap<u64, NumberRange>,
}

/// What a file has of one start of one origin, in one register.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct SeriesSummary {
    pub(crate) origin: String,
    pub(crate) register: String,
    pub(crate) private: bool,
    pub(crate) incarnation: u64,
    pub(crate) first: u64,
    pub(crate) last: u64,
    pub(crate) earliest_unix_ms: u64,
    pub(crate) latest_unix_ms: u64,
}

/// Numbers that no valid line has, between two that valid lines have.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct MissingNumbers<'a> {
    pub(crate) origin: &'a str,
    pub(crate) register: &'a str,
    pub(crate) incarnation: u64,
    pub(crate) first: u64,
    pub(crate) last: u64,
    /// The lines that have the number before and the number after.
    pub(crate) between_lines: [u64; 2],
}

#[derive(Debug, Default)]
pub(crate) struct Tally {
    streams: BTreeMap<Stream, StreamTally>,
    range_count: usize,
    /// How many transactions each signer has signed with each key.
    pub(crate) keys: BTreeMap<(SpiffeId, String), u64>,
    /// Transactions that their origin has not numbered within their register.
    pub(crate) unnumbered: u64,
    /// Lines that come after a later number of their stream.
    pub(crate) out_of_order: u64,
}

impl Tally {
    /// Counts a line. Returns `false`, and changes nothing, if an earlier line has its number.
    pub(crate) fn add(&mut self, line: u64, valid: &ValidLine) -> bool {
        let header = valid.envelope.header();
        let Numbered { stream, sequence: number, .. } = Numbered::new(line, header, true);
        let published = header.published.as_unix_ms();
        let StreamTally { summary, ranges } = self.streams.entry(stream).or_insert_with(|| StreamTally {
            summary: SeriesSummary {
                origin: valid.signer.uri.to_string(),
                register: header.register.clone(),
                private: header.private.is_some(),
                incarnation: header.incarnation,
                first: number,
                last: number,
                earliest_unix_ms: published,
                latest_unix_ms: published,
            },
            ranges: BTreeMap::new(),
        });
        let ranges_before = ranges.len();
        if !insert_number(ranges, number, line) {
            return false;
        }
        self.range_count = self.range_count + ranges.len() - ranges_before;
        self.unnumbered += u64::from(stream.series == Series::AllOpen);
        self.out_of_order += u64::from(number < summary.last);
        summary.first = summary.first.min(number);
        summary.last = summary.last.max(number);
        summary.earliest_unix_ms = summary.earliest_unix_ms.min(published);
        summary.latest_unix_ms = summary.latest_unix_ms.max(published);
        *self.keys.entry((valid.signer.uri.clone(), valid.key.clone())).or_default() += 1;
        true
    }

    /// What counts against [`ENTRIES_MAX`].
    pub(crate) fn entries(&self) -> usize {
        self.range_count + self.keys.len()
    }

    /// Sorted by origin, register and start.
    pub(crate) fn list_series(&self) -> Vec<&SeriesSummary> {
        let mut series: Vec<_> = self.numbered_streams().map(|stream| &stream.summary).collect();
        series.sort_unstable();
        series
    }

    pub(crate) fn find_missing(&self) -> impl Iterator<Item = MissingNumbers<'_>> {
        self.numbered_streams().flat_map(|StreamTally { summary, ranges }| {
            ranges.values().zip(ranges.iter().skip(1)).map(|(before, (next_number, after))| MissingNumbers {
                origin: &summary.origin,
                register: &summary.register,
                incarnation: summary.incarnation,
                first: before.last + 1,
                last: next_number - 1,
                between_lines: [before.last_line, after.first_line],
            })
        })
    }

    /// Leaves out the numbers that all open registers share. They reveal a repeated line, but their gaps may
    /// be transactions of other registers.
    fn numbered_streams(&self) -> impl Iterator<Item = &StreamTally> {
        self.streams.iter().filter(|(stream, _)| stream.series != Series::AllOpen).map(|(_, tally)| tally)
    }
}

/// Adds a number, and joins the ranges that it touches. Returns `false` if a range has it already.
fn insert_number(ranges: &mut BTreeMap<u64, NumberRange>, number: u64, line: u64) -> bool {
    let before = ranges.range(..=number).next_back().map(|(first, range)| (*first, *range));
    let (first, first_line) = match before {
        Some((_, range)) if range.last >= number => return false,
        Some((first, range)) if range.last + 1 == number => (first, range.first_line),
        _ => (number, line),
    };
    let after = number.checked_add(1).and_then(|next| ranges.remove(&next));
    let (last, last_line) = after.map_or((number, line), |range| (range.last, range.last_line));
    ranges.insert(first, NumberRange { last, first_line, last_line });
    true
}
