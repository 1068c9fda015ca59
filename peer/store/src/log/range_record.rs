//! The stored form of the sequence numbers of transactions that retention has removed. Cursors need these
//! numbers for failover.
//!
//! The numbers within a stream are consecutive, so they are stored as ranges for each stream. The number of
//! ranges is limited, so the oldest are *evicted*. For all evicted ranges together, the record keeps only the
//! last position and the latest publication time.

use sorcha_peer_core::register::RegisterId;
use sorcha_peer_core::sequence::{Series, Stream};
use sorcha_peer_core::types::{PeerId, WallTime};
use sorcha_peer_cursors::{EvictedRanges, RemovedRange};

/// The ranges that one step of retention has removed, or all ranges in a snapshot.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct RangesRecord {
    #[prost(message, repeated, tag = "1")]
    streams: Vec<StreamRecord>,
    #[prost(uint64, tag = "2")]
    evicted_position: u64,
    #[prost(uint64, tag = "3")]
    evicted_unix_ms: u64,
    /// The last position that was removed without a record of its number.
    #[prost(uint64, tag = "4")]
    pub(crate) last_unnumbered: u64,
}

/// The removed ranges of one stream.
#[derive(Clone, PartialEq, prost::Message)]
struct StreamRecord {
    #[prost(bytes = "vec", tag = "1")]
    origin: Vec<u8>,
    #[prost(uint64, tag = "2")]
    incarnation: u64,
    /// Not set for the series that all open registers share.
    #[prost(string, optional, tag = "3")]
    register: Option<String>,
    /// Empty unless the register is private.
    #[prost(bytes = "vec", tag = "4")]
    private_id: Vec<u8>,
    /// Five values for each range: the first and last sequence number, the first and last position, and the
    /// publication time in Unix milliseconds.
    #[prost(uint64, repeated, tag = "5")]
    ranges: Vec<u64>,
}

impl RangesRecord {
    pub(crate) fn new(ranges: &[RemovedRange], evicted: EvictedRanges, last_unnumbered: u64) -> Self {
        Self {
            streams: ranges.chunk_by(|one, next| one.stream == next.stream).map(StreamRecord::new).collect(),
            evicted_position: evicted.position,
            evicted_unix_ms: evicted.published.as_unix_ms(),
            last_unnumbered,
        }
    }

    pub(crate) fn to_ranges(&self) -> Vec<RemovedRange> {
        self.streams.iter().filter_map(StreamRecord::to_ranges).flatten().collect()
    }

    pub(crate) fn evicted(&self) -> EvictedRanges {
        EvictedRanges {
            position: self.evicted_position,
            published: WallTime::from_unix_ms(self.evicted_unix_ms),
        }
    }
}

impl StreamRecord {
    /// `ranges` must not be empty, and must all belong to one stream.
    fn new(ranges: &[RemovedRange]) -> Self {
        let RemovedRange { stream, register, .. } = &ranges[0];
        let to_values = |RemovedRange { numbers, positions, published, .. }: &RemovedRange| {
            [numbers.0, numbers.1, positions.0, positions.1, published.as_unix_ms()]
        };
        Self {
            origin: stream.origin.as_bytes().to_vec(),
            incarnation: stream.incarnation,
            register: register.clone(),
            private_id: stream.private().map_or_default(|id| id.0.to_vec()),
            ranges: ranges.iter().flat_map(to_values).collect(),
        }
    }

    /// Returns `None` if the origin's id is malformed.
    fn to_ranges(&self) -> Option<Vec<RemovedRange>> {
        let series = match (self.private_id[..].try_into(), &self.register) {
            (Ok(id), _) => Series::Private(RegisterId(id)),
            (Err(_), Some(name)) => Series::Open(RegisterId::of_open(name)),
            (Err(_), None) => Series::AllOpen,
        };
        let stream =
            Stream { incarnation: self.incarnation, origin: PeerId::from_slice(&self.origin)?, series };
        let to_range = |&[from, to, first, last, unix_ms]: &[u64; 5]| RemovedRange {
            stream,
            register: self.register.clone(),
            numbers: (from, to.max(from)),
            positions: (first, last),
            published: WallTime::from_unix_ms(unix_ms),
        };
        Some(self.ranges.as_chunks().0.iter().map(to_range).collect())
    }
}
