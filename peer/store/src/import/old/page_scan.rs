//! Recovers rows from a damaged database of the old store formats 3 to 6. If the file was cut off or a branch
//! page is damaged, redb's B-trees are unusable, but most leaf pages are still intact.
//!
//! The scan reads the leaf pages of redb's file format 4 directly (redb's `docs/design.md` § "Leaf page"). A
//! page does not name its table, so each page is tried with the key and value widths of each table.
//! Transactions, certificates and registers are kept only if they match a checksum, digest, signature or
//! root; other rows only have to look plausible. The file may also contain older versions of pages, so a row
//! may be found several times.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt as _;
use std::path::Path;

use bytes::{Bytes, BytesMut};
use prost::Message as _;
use sorcha_peer_core::envelope::certificate_digest;
use sorcha_peer_core::types::TxId;
use sorcha_peer_identity::verify::SignatureCache;

use super::checksum;
use super::log_entry::{LogEntry, OldTransaction};
use super::schema::{
    META_FLOOR, META_FORMAT, META_GROUP, META_HEAD, META_INCARNATION, META_STORE, SEGMENT_BYTES,
};
use crate::log::register_record::RegisterRecord;

/// Pages begin at multiples of this.
const PAGE_BYTES: u64 = 4096;
/// First byte of a leaf page.
const LEAF: u8 = 1;
/// The longest leaf that is read: twice the size of a leaf with the longest value.
const LEAF_BYTES_MAX: usize = 256 * 1024;
/// All log positions are below this, so that JSON numbers represent them exactly.
const POSITIONS_END: u64 = 1 << 53;

/// Where a value lies in the file.
type ValueLocation = Range<u64>;

/// The rows that were found.
pub(super) struct PageScan {
    file: File,
    /// Log entries, sorted by position.
    log: Vec<(u64, ValueLocation)>,
    /// The pieces of large bodies, by position and number of the piece, each with all versions that were
    /// found.
    segments: BTreeMap<(u64, u32), Vec<ValueLocation>>,
    certificates: BTreeMap<[u8; 32], Bytes>,
    /// The highest value found for each entry of the `meta` table.
    meta: BTreeMap<&'static str, u64>,
    /// Rows that may belong to the `starts` table. Any leaf that maps numbers to numbers looks like that
    /// table, so some may be wrong.
    pub(super) starts: BTreeMap<u64, u64>,
    /// The highest position of each cursor: cursors only move forward.
    pub(super) cursors: BTreeMap<String, u64>,
    /// When each idempotency key was last accepted, and for which transaction.
    pub(super) idempotency_keys: BTreeMap<String, (u64, TxId)>,
    /// The latest row of each private register, by its id.
    pub(super) registers: BTreeMap<Vec<u8>, RegisterRecord>,
}

/// Parses a page as a leaf of a table with these key and value widths, where `None` means a variable width.
/// Returns the byte ranges of each key and value, or `None` if the page cannot be such a leaf.
fn leaf_rows(
    page: &[u8],
    key_width: Option<usize>,
    value_width: Option<usize>,
) -> Option<Vec<(Range<usize>, Range<usize>)>> {
    let count = usize::from(u16::from_le_bytes([*page.get(2)?, *page.get(3)?]));
    if *page.first()? != LEAF || count == 0 {
        return None;
    }
    // After its 4-byte header, a leaf lists the end offsets of the keys and then of the values. Each list
    // exists only if the width varies.
    let mut next = 4;
    let mut read_ends = |width: Option<usize>| {
        if width.is_some() {
            return Some(Vec::new());
        }
        let table = page.get(next..next + 4 * count)?;
        next += 4 * count;
        Some(table.as_chunks().0.iter().map(|end| u32::from_le_bytes(*end) as usize).collect())
    };
    let key_ends: Vec<usize> = read_ends(key_width)?;
    let value_ends: Vec<usize> = read_ends(value_width)?;
    let mut begin = next;
    let mut ranges = |width: Option<usize>, ends: Vec<usize>| {
        let ends = width.map_or(ends, |width| (1..=count).map(|index| begin + width * index).collect());
        let split = ends.into_iter().map(|end| {
            let range = (begin <= end && end <= page.len()).then_some(begin..end);
            begin = end;
            range
        });
        split.collect::<Option<Vec<_>>>()
    };
    let keys = ranges(key_width, key_ends)?;
    Some(keys.into_iter().zip(ranges(value_width, value_ends)?).collect())
}

/// Decodes the row of a register; `None`: it is damaged.
pub(super) fn read_register(key: &[u8], row: &[u8]) -> Option<RegisterRecord> {
    let record = RegisterRecord::decode(row).ok().filter(|record| record.id[..] == *key);
    // The checksum of a register's row has the seed 0.
    record.filter(|_| checksum::verify(row, 0) == checksum::RowCheck::Intact)
}

fn number(bytes: &[u8]) -> Option<u64> {
    Some(u64::from_le_bytes(bytes.try_into().ok()?))
}

impl PageScan {
    /// Scans all pages of a file, and skips those that the disk cannot read. Idempotency keys, of which there
    /// may be millions, are collected only if `with_keys` is set.
    pub(super) fn read(path: &Path, with_keys: bool) -> io::Result<Self> {
        let file = File::open(path)?;
        let length = file.metadata()?.len();
        let mut scan = Self {
            file,
            log: Vec::new(),
            segments: BTreeMap::new(),
            certificates: BTreeMap::new(),
            meta: BTreeMap::new(),
            starts: BTreeMap::new(),
            cursors: BTreeMap::new(),
            idempotency_keys: BTreeMap::new(),
            registers: BTreeMap::new(),
        };
        let mut page = vec![0; LEAF_BYTES_MAX];
        for offset in (0..length).step_by(PAGE_BYTES as usize) {
            let first = (length - offset).min(PAGE_BYTES) as usize;
            if scan.file.read_exact_at(&mut page[..first], offset).is_err() || page[0] != LEAF {
                continue;
            }
            // A leaf may span several pages. If the following pages are unreadable, try the first alone.
            let all = (length - offset).min(LEAF_BYTES_MAX as u64) as usize;
            let read = if scan.file.read_exact_at(&mut page[..all], offset).is_ok() { all } else { first };
            scan.add_page(offset, &page[..read]);
            if !with_keys {
                scan.idempotency_keys.clear();
            }
        }
        scan.log.sort_by_key(|(position, _)| *position);
        Ok(scan)
    }

    /// Tries a page as a leaf of each table.
    fn add_page(&mut self, offset: u64, page: &[u8]) {
        let location = |value: &Range<usize>| offset + value.start as u64..offset + value.end as u64;
        let rows = |key_width, value_width| leaf_rows(page, key_width, value_width).unwrap_or_default();
        // The log: position -> entry.
        for (key, value) in rows(Some(8), None) {
            let Some(position) = number(&page[key]) else { continue };
            if LogEntry::read(position, &page[value.clone()]).is_some() {
                self.log.push((position, location(&value)));
            }
        }
        // Large bodies: (position, number of the piece) -> piece.
        for (key, value) in rows(Some(12), None) {
            let (position, segment) = page[key].split_at(8);
            if let (Some(position), Ok(segment)) = (number(position), segment.try_into())
                && (1..=SEGMENT_BYTES).contains(&value.len())
            {
                let segment = u32::from_le_bytes(segment);
                self.segments.entry((position, segment)).or_default().push(location(&value));
            }
        }
        // Certificates: digest -> certificate.
        for (key, value) in rows(Some(32), None) {
            let digest = certificate_digest(&page[value.clone()]);
            if digest.as_bytes() == &page[key] {
                self.certificates.insert(*digest.as_bytes(), Bytes::copy_from_slice(&page[value]));
            }
        }
        // Private registers: id -> record.
        for (key, value) in rows(Some(16), None) {
            let key = &page[key];
            if let Some(record) = read_register(key, &page[value])
                && self.registers.get(key).is_none_or(|known| known.revision < record.revision)
            {
                self.registers.insert(key.to_vec(), record);
            }
        }
        for (key, value) in rows(Some(8), Some(8)) {
            // Starts of the peer: position to which the start has jumped -> last position before the start.
            // The jump goes to the Unix time in microseconds, which has exceeded 2^50 since the year 2005.
            if let (Some(begin), Some(last)) = (number(&page[key]), number(&page[value]))
                && last < begin
                && (1 << 50..POSITIONS_END).contains(&begin)
            {
                self.starts.insert(begin, last);
            }
        }
        // Idempotency keys: key -> (time of acceptance, transaction id).
        for (key, value) in rows(None, Some(40)) {
            let (accepted, id) = page[value].split_at(8);
            if let (Ok(key), Some(accepted), Some(id)) =
                (str::from_utf8(&page[key]), number(accepted), TxId::from_slice(id))
            {
                let latest = self.idempotency_keys.entry(key.to_owned()).or_insert((accepted, id));
                *latest = (*latest).max((accepted, id));
            }
        }
        let numbers = rows(None, Some(8)).into_iter();
        let numbers =
            numbers.map(|(key, value)| Some((str::from_utf8(&page[key]).ok()?, number(&page[value])?)));
        self.add_numbers(&numbers.collect::<Option<Vec<_>>>().unwrap_or_default());
    }

    /// Adds a page that maps names to numbers: of the `meta` table, recognised by its `META_FORMAT` entry, or
    /// of the cursors.
    fn add_numbers(&mut self, numbers: &[(&str, u64)]) {
        if numbers.iter().any(|(name, _)| *name == META_FORMAT) {
            for known in [META_INCARNATION, META_HEAD, META_FLOOR, META_STORE, META_GROUP] {
                let Some((_, number)) = numbers.iter().find(|(name, _)| *name == known) else { continue };
                let highest = self.meta.entry(known).or_default();
                *highest = (*highest).max(*number);
            }
            return;
        }
        let is_cursor = |name: &str| {
            (1..=63).contains(&name.len())
                && name.bytes().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || b"._-".contains(&c))
        };
        if numbers.iter().all(|(name, position)| is_cursor(name) && *position < POSITIONS_END) {
            for (name, position) in numbers {
                let highest = self.cursors.entry((*name).to_owned()).or_default();
                *highest = (*highest).max(*position);
            }
        }
    }

    /// Whether no page of a store was found.
    pub(super) fn is_empty(&self) -> bool {
        self.log.is_empty() && self.meta.is_empty()
    }

    /// An entry of the `meta` table.
    pub(super) fn number(&self, name: &'static str) -> Option<u64> {
        self.meta.get(name).copied()
    }

    /// The positions of all log entries.
    pub(super) fn positions(&self) -> impl Iterator<Item = u64> {
        self.log.iter().map(|(position, _)| *position)
    }

    fn read_value(&self, location: &ValueLocation) -> Option<Vec<u8>> {
        let mut value = vec![0; (location.end - location.start) as usize];
        self.file.read_exact_at(&mut value, location.start).ok()?;
        Some(value)
    }

    /// The intact transaction at a position that `is_wanted` accepts. If several versions were found, returns
    /// the one that was published last.
    pub(super) fn transaction(
        &self,
        position: u64,
        signatures: &SignatureCache,
        is_wanted: impl Fn(&OldTransaction) -> bool,
    ) -> Option<OldTransaction> {
        let read = |(_, location): &(u64, ValueLocation)| {
            let (entry, header) = LogEntry::read(position, &self.read_value(location)?)?;
            let certificate = self.certificates.get(&entry.certificate[..])?.clone();
            let body = entry.body.clone().or_else(|| self.read_segments(position, header.body_bytes))?;
            entry.verify(position, header, certificate, body, signatures)
        };
        let versions = self.log[self.log.partition_point(|(other, _)| *other < position)..].iter();
        versions
            .take_while(|(other, _)| *other == position)
            .filter_map(read)
            .filter(is_wanted)
            .max_by_key(|version| version.envelope.key())
    }

    /// Reads a large body from its pieces (segments). Positions are not assigned twice, so all versions of a
    /// piece are the same.
    fn read_segments(&self, position: u64, length: u64) -> Option<Bytes> {
        let mut body = BytesMut::new();
        for segment in 0..length.div_ceil(SEGMENT_BYTES as u64) {
            let expected = (length - body.len() as u64).min(SEGMENT_BYTES as u64);
            let versions = self.segments.get(&(position, segment as u32))?;
            let location = versions.iter().find(|location| location.end - location.start == expected)?;
            body.extend_from_slice(&self.read_value(location)?);
        }
        Some(body.freeze())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_page_of_valid_names_and_positions_counts_as_cursors() {
        let empty = tempfile::NamedTempFile::new().expect("a file");
        let mut scan = PageScan::read(empty.path(), false).expect("readable");
        scan.add_numbers(&[("billing-2.eu_west", 7)]);
        scan.add_numbers(&[("billing-2.eu_west", 5)]);
        for wrong in [("", 1), ("Billing", 1), ("late", POSITIONS_END)] {
            scan.add_numbers(&[("beside", 1), wrong]);
        }
        assert_eq!(Vec::from_iter(scan.cursors), [("billing-2.eu_west".to_owned(), 7)]);
    }

    /// A leaf page with one row.
    fn leaf(key: &[u8], value: &[u8], (key_varies, value_varies): (bool, bool)) -> Vec<u8> {
        let key_end = 4 + 4 * (usize::from(key_varies) + usize::from(value_varies)) + key.len();
        let mut page = vec![LEAF, 0, 1, 0];
        for (varies, end) in [(key_varies, key_end), (value_varies, key_end + value.len())] {
            if varies {
                page.extend((end as u32).to_le_bytes());
            }
        }
        page.extend([key, value].concat());
        page.resize(PAGE_BYTES as usize, 0);
        page
    }

    fn scan_pages(pages: &[Vec<u8>], with_keys: bool) -> PageScan {
        let file = tempfile::NamedTempFile::new().expect("a file");
        std::fs::write(file.path(), pages.concat()).expect("written");
        PageScan::read(file.path(), with_keys).expect("readable")
    }

    #[test]
    fn only_a_whole_leaf_has_rows() {
        let page = leaf(b"key", b"value", (true, true));
        assert_eq!(leaf_rows(&page[..20], None, None), Some(vec![(12..15, 15..20)]));
        assert_eq!(leaf_rows(&page[..19], None, None), None);
        // A branch page, a leaf without rows, and a value that ends before it begins.
        for (index, byte) in [(0, 2), (2, 0), (8, 14)] {
            let mut changed = page.clone();
            changed[index] = byte;
            assert_eq!(leaf_rows(&changed, None, None), None);
        }
    }

    #[test]
    fn a_start_has_a_position_from_the_clock_above_the_last_one() {
        let begin = 1_u64 << 50;
        let rows = [(begin, 7), (begin - 1, 7), (begin + 1, begin + 1), (POSITIONS_END, 7)];
        let pages = rows.map(|(begin, last)| leaf(&begin.to_le_bytes(), &last.to_le_bytes(), (false, false)));
        assert_eq!(Vec::from_iter(scan_pages(&pages, false).starts), [(begin, 7)]);
    }

    #[test]
    fn the_latest_version_of_an_idempotency_key_is_kept_if_keys_are_wanted() {
        let pages = [1_u8, 3, 2].map(|byte| leaf(b"key", &[byte; 40], (true, false)));
        let latest = (u64::from_le_bytes([3; 8]), TxId::from_bytes([3; 32]));
        assert_eq!(scan_pages(&pages, true).idempotency_keys.get("key"), Some(&latest));
        assert_eq!(scan_pages(&pages, false).idempotency_keys.get("key"), None);
    }

    #[test]
    fn the_latest_intact_row_of_a_register_is_kept() {
        // The last two have a wrong checksum, and the id of another register.
        let pages = [(1, 0, 7), (3, 0, 7), (2, 0, 7), (4, 1, 7), (5, 0, 8)].map(|(revision, seed, id)| {
            let mut record = RegisterRecord::default();
            record.id = Bytes::copy_from_slice(&[id; 16]);
            record.revision = revision;
            let mut row = record.encode_to_vec();
            let checksum = Some(checksum::compute(&row, seed));
            row.extend(LogEntry { checksum, ..LogEntry::default() }.encode_to_vec());
            leaf(&[7; 16], &row, (false, true))
        });
        let scan = scan_pages(&pages, false);
        assert_eq!(scan.registers.values().map(|record| record.revision).collect::<Vec<_>>(), [3]);
    }

    #[test]
    fn each_counter_has_the_highest_value_of_any_page() {
        let mut scan = scan_pages(&[], false);
        assert!(scan.is_empty());
        scan.add_numbers(&[(META_FORMAT, 6), (META_HEAD, 20), (META_GROUP, 3)]);
        scan.add_numbers(&[(META_FORMAT, 6), (META_HEAD, 10), (META_GROUP, 4)]);
        assert_eq!(
            [META_HEAD, META_GROUP, META_FLOOR].map(|name| scan.number(name)),
            [Some(20), Some(4), None]
        );
        assert!(!scan.is_empty());
    }
}
