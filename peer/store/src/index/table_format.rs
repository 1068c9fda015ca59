//! The format of a *table*, the index file of one segment. It consists of its id (a hash of the rest), the
//! length of its [`TableHeader`], that header, and the [`Section`]s. Each section is an array of items of one
//! width. Numbers are little-endian.
//!
//! Each transaction has a *row*, with its position, id, publication time and place in the segment. Its
//! register, origin and incarnation are in a *label*, which many rows share. The rows are stored by position,
//! and a row's index there is its *slot*. Two further sections list slots in other orders, and an index into
//! such a list is a *rank*. For example, positions 10, 11 and 12 have the slots 0, 1 and 2. If 12 was
//! published first, `ByTime` is `[2, 0, 1]`, so position 12 has rank 0 there.
//!
//! A table stores running fingerprints, called *sums*, so that the fingerprint of a long range of ranks is a
//! subtraction.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::{Buf as _, BufMut as _};
use sorcha_peer_core::envelope::SyncKey;
use sorcha_peer_core::message::Fingerprint;
use sorcha_peer_core::register::RegisterId;
use sorcha_peer_core::types::{PeerId, TxId, WallTime};
use sorcha_peer_cursors::delivery::SequenceRun;

use super::entry::{RegisterKey, Row};
use crate::log::change::PositionSet;
use crate::log::record::IdempotencyKey;
use crate::log::segment::Extent;

/// The number of ranks between two stored sums. The fingerprint of the first 130 ranks is the stored sum of
/// the first 128, plus the ids of two rows.
pub(crate) const SUM_INTERVAL: u32 = 64;

/// The sections of a table, in the order in which they are stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Section {
    /// A [`Row`] and the index of its label, by position.
    Rows,
    /// The slots of the transactions of open registers, by publication time and id.
    ByTime,
    /// For each multiple of [`SUM_INTERVAL`], the fingerprint of all lower ranks in `ByTime`.
    TimeSums,
    /// All slots, by register, publication time and id.
    ByRegister,
    /// The same sums for `ByRegister`.
    RegisterSums,
    /// [`LabelRow`]s, sorted by register (open ones first), origin and incarnation.
    Labels,
    /// The names of the registers, one after another.
    Names,
    /// The ranges of sequence numbers of the open transactions. Empty unless [`TableHeader::has_runs`] is
    /// set.
    Runs,
    /// The idempotency keys, sorted.
    Keys,
    /// A hash of each certificate.
    Certificates,
}

pub(super) const SECTIONS: usize = Section::Certificates as usize + 1;

/// A value with a fixed width in a table.
pub(super) trait Item: Sized {
    const BYTES: usize;
    fn write(&self, out: &mut Vec<u8>);
    /// Reads exactly [`Self::BYTES`].
    fn read(bytes: &[u8]) -> Self;
}

fn take<const N: usize>(bytes: &mut &[u8]) -> [u8; N] {
    let mut taken = [0; N];
    bytes.copy_to_slice(&mut taken);
    taken
}

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct TableHeader {
    /// The length of the segment. If the segment's file has another length, the table does not describe it.
    #[prost(uint64, tag = "1")]
    pub(crate) segment_bytes: u64,
    /// Where each section ends, counted from the end of the header.
    #[prost(uint64, repeated, tag = "2")]
    pub(super) section_ends: Vec<u64>,
    #[prost(message, required, tag = "3")]
    pub(super) positions: PositionSet,
    /// The [`Fingerprint`] of the open transactions.
    #[prost(bytes = "vec", tag = "4")]
    pub(super) open: Vec<u8>,
    #[prost(uint64, tag = "5")]
    pub(super) open_bytes: u64,
    #[prost(uint64, tag = "6")]
    pub(super) private_bytes: u64,
    #[prost(uint64, tag = "7")]
    pub(super) oldest_unix_ms: u64,
    /// The earliest publication time of an open transaction.
    #[prost(uint64, tag = "8")]
    pub(super) oldest_open_unix_ms: u64,
    #[prost(uint64, tag = "9")]
    pub(super) newest_unix_ms: u64,
    /// The size of all transactions in the segment, including those that a later record has replaced.
    #[prost(uint64, tag = "10")]
    pub(crate) transaction_bytes: u64,
    /// The size of the segment's records of state changes.
    #[prost(uint64, tag = "11")]
    pub(crate) change_bytes: u64,
    /// When the last idempotency key was accepted.
    #[prost(uint64, tag = "12")]
    pub(crate) newest_key_unix_ms: u64,
    /// Whether the section `Runs` is filled. It is left empty if the sequence numbers have so many gaps that
    /// the ranges would take much space. That happens at a peer that holds only some registers.
    #[prost(bool, tag = "13")]
    pub(crate) has_runs: bool,
    /// Whether any transaction arrived long after its publication.
    #[prost(bool, tag = "14")]
    pub(crate) has_reconciled: bool,
    /// The segment has damaged bytes, and waits to be rewritten.
    #[prost(bool, tag = "15")]
    pub(crate) is_damaged: bool,
    /// A segment has several copies of each certificate and of each signature end. This maps the offset of a
    /// damaged first copy to that of an intact one.
    #[prost(btree_map = "uint32, uint32", tag = "16")]
    pub(crate) substitutes: BTreeMap<u32, u32>,
}

/// A label, and the totals of its transactions in the segment.
#[derive(Debug, Clone)]
pub(crate) struct LabelRow {
    pub(crate) register: RegisterKey,
    pub(crate) origin: PeerId,
    pub(crate) incarnation: u64,
    /// The byte range of the register's name in [`Section::Names`].
    pub(super) name: Range<u32>,
    /// The number of transactions of all earlier labels. For the first label of a register, that is the
    /// register's first rank in [`Section::ByRegister`].
    pub(super) preceding: u32,
    pub(crate) fingerprint: Fingerprint,
    pub(crate) highest_sequence: u64,
    pub(crate) oldest: WallTime,
}

impl Item for LabelRow {
    const BYTES: usize = 85 + Fingerprint::BYTES;

    fn write(&self, out: &mut Vec<u8>) {
        out.put_u8(self.register.is_private.into());
        out.put_slice(&self.register.id.0);
        out.put_slice(self.origin.as_bytes());
        out.put_u64_le(self.incarnation);
        for number in [self.name.start, self.name.end, self.preceding] {
            out.put_u32_le(number);
        }
        out.put_u64_le(self.highest_sequence);
        out.put_u64_le(self.oldest.as_unix_ms());
        self.fingerprint.write(out);
    }

    fn read(mut bytes: &[u8]) -> Self {
        Self {
            register: RegisterKey { is_private: bytes.get_u8() != 0, id: RegisterId(take(&mut bytes)) },
            origin: PeerId::from_bytes(take(&mut bytes)),
            incarnation: bytes.get_u64_le(),
            name: bytes.get_u32_le()..bytes.get_u32_le(),
            preceding: bytes.get_u32_le(),
            highest_sequence: bytes.get_u64_le(),
            oldest: WallTime::from_unix_ms(bytes.get_u64_le()),
            fingerprint: Fingerprint::read(bytes),
        }
    }
}

#[derive(Clone, Copy)]
pub(crate) struct TableRow {
    pub(crate) row: Row,
    /// The index of the transaction's label among the table's labels.
    pub(crate) label: u32,
}

impl Item for TableRow {
    const BYTES: usize = 71;

    fn write(&self, out: &mut Vec<u8>) {
        let Self { row, label } = self;
        out.put_u64_le(row.position);
        out.put_u64_le(row.key.published.as_unix_ms());
        out.put_slice(row.key.id.as_bytes());
        out.put_u64_le(row.sequence);
        out.put_u32_le(row.extent.offset);
        // 16 bits are enough: header, signature and a small body take 7 KiB at most.
        out.put_u16_le(row.extent.bytes as u16);
        out.put_u32_le(row.bytes);
        out.put_u8(row.is_reconciled.into());
        out.put_u32_le(*label);
    }

    fn read(mut bytes: &[u8]) -> Self {
        let row = Row {
            position: bytes.get_u64_le(),
            key: SyncKey {
                published: WallTime::from_unix_ms(bytes.get_u64_le()),
                id: TxId::from_bytes(take(&mut bytes)),
            },
            sequence: bytes.get_u64_le(),
            extent: Extent { offset: bytes.get_u32_le(), bytes: bytes.get_u16_le().into() },
            bytes: bytes.get_u32_le(),
            is_reconciled: bytes.get_u8() != 0,
        };
        Self { row, label: bytes.get_u32_le() }
    }
}

impl Item for Fingerprint {
    const BYTES: usize = 40;

    fn write(&self, out: &mut Vec<u8>) {
        out.put_u64_le(self.count);
        out.put_slice(&self.sum);
    }

    fn read(mut bytes: &[u8]) -> Self {
        Self { count: bytes.get_u64_le(), sum: take(&mut bytes) }
    }
}

impl Item for SequenceRun {
    const BYTES: usize = 56;

    fn write(&self, out: &mut Vec<u8>) {
        out.put_slice(self.origin.as_bytes());
        for number in [self.incarnation, self.from, self.to] {
            out.put_u64_le(number);
        }
    }

    fn read(mut bytes: &[u8]) -> Self {
        let origin = PeerId::from_bytes(take(&mut bytes));
        Self { origin, incarnation: bytes.get_u64_le(), from: bytes.get_u64_le(), to: bytes.get_u64_le() }
    }
}

impl Item for IdempotencyKey {
    const BYTES: usize = Self::BYTES;

    fn write(&self, out: &mut Vec<u8>) {
        out.extend(self.to_bytes());
    }

    fn read(bytes: &[u8]) -> Self {
        Self::from_bytes(bytes).expect("an item has its width")
    }
}

impl Item for u32 {
    const BYTES: usize = 4;

    fn write(&self, out: &mut Vec<u8>) {
        out.put_u32_le(*self);
    }

    fn read(mut bytes: &[u8]) -> Self {
        bytes.get_u32_le()
    }
}

impl Item for u64 {
    const BYTES: usize = 8;

    fn write(&self, out: &mut Vec<u8>) {
        out.put_u64_le(*self);
    }

    fn read(mut bytes: &[u8]) -> Self {
        bytes.get_u64_le()
    }
}

/// The fingerprint and the sizes of a set of transactions.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Totals {
    /// The fingerprint of the open transactions.
    pub(crate) open: Fingerprint,
    pub(crate) open_bytes: u64,
    pub(crate) private_bytes: u64,
}

impl Totals {
    pub(super) fn add(&mut self, row: &Row, is_private: bool) {
        if is_private {
            self.private_bytes += u64::from(row.bytes);
        } else {
            self.open_bytes += u64::from(row.bytes);
            self.open.add(&row.key.id);
        }
    }

    pub(super) fn remove(&mut self, row: &Row, is_private: bool) {
        if is_private {
            self.private_bytes -= u64::from(row.bytes);
        } else {
            self.open_bytes -= u64::from(row.bytes);
            self.open.remove(&row.key.id);
        }
    }

    pub(super) fn merge(&mut self, other: &Self) {
        self.open.merge(&other.open);
        self.open_bytes += other.open_bytes;
        self.private_bytes += other.private_bytes;
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.open_bytes + self.private_bytes
    }
}

/// Bounds of the publication times of a set of transactions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Times {
    pub(crate) oldest: WallTime,
    pub(crate) oldest_open: WallTime,
    pub(crate) newest: WallTime,
}

impl Times {
    /// Later than any real time. It is the oldest time of an empty set.
    pub(crate) const NEVER: WallTime = WallTime::from_unix_ms(u64::MAX);
    pub(super) const EMPTY: Self =
        Self { oldest: Self::NEVER, oldest_open: Self::NEVER, newest: WallTime::from_unix_ms(0) };

    pub(super) fn add(&mut self, published: WallTime, is_private: bool) {
        self.oldest = self.oldest.min(published);
        self.newest = self.newest.max(published);
        if !is_private {
            self.oldest_open = self.oldest_open.min(published);
        }
    }
}
