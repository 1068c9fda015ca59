//! What one peer tells another about transactions that its retention has removed.

use bytes::Bytes;
use sorcha_peer_core::delivery::{Run, Series};
use sorcha_peer_core::failover::Stream;
use sorcha_peer_core::register::{RegisterId, TransactionNumber};
use sorcha_peer_core::types::{PeerId, WallTime};
use sorcha_peer_store::Store;
use sorcha_proto::v1;

/// Removed transactions with consecutive numbers. Stores do not index the numbers within an open register, so
/// of such a series peers tell only when its last removed transaction was published. The incarnation and the
/// numbers are then 0.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ExpiredRange {
    pub(super) stream: Stream,
    pub(super) numbers: Run,
    /// The latest time of publication.
    pub(super) published: WallTime,
}

impl ExpiredRange {
    /// What this peer has removed, by stream and number.
    pub(super) fn list_own(store: &Store) -> Vec<Self> {
        let removed = store.removed_ranges();
        removed
            .iter()
            .map(|it| Self { stream: it.stream, numbers: it.numbers, published: it.published })
            .collect()
    }

    /// The last removed transaction of an origin in an open register.
    pub(super) fn unnumbered((origin, register, published): (PeerId, RegisterId, WallTime)) -> Self {
        Self {
            stream: Stream { incarnation: 0, origin, series: Series::Open(register) },
            numbers: (0, 0),
            published,
        }
    }

    pub(super) fn is_of_open_register(&self) -> bool {
        matches!(self.stream.series, Series::Open(_))
    }

    /// The part of this range that is not after `last`.
    pub(super) fn up_to(self, last: TransactionNumber) -> Option<Self> {
        let number = |sequence| TransactionNumber { incarnation: self.stream.incarnation, sequence };
        let (from, to) = self.numbers;
        (number(from) <= last).then(|| Self { numbers: (from, number(to).min(last).sequence), ..self })
    }

    pub(super) fn to_proto(self) -> v1::ExpiredRange {
        v1::ExpiredRange {
            origin: Bytes::copy_from_slice(self.stream.origin.as_bytes()),
            incarnation: self.stream.incarnation,
            register_id: match self.stream.series {
                Series::AllOpen => Bytes::new(),
                Series::Open(id) | Series::Private(id) => Bytes::copy_from_slice(&id.0),
            },
            is_private: self.stream.private().is_some(),
            first: self.numbers.0,
            last: self.numbers.1,
            published_unix_ms: self.published.as_unix_ms(),
        }
    }

    /// `None` if the range is malformed.
    pub(super) fn from_proto(range: &v1::ExpiredRange) -> Option<Self> {
        let origin = PeerId::from_slice(&range.origin)?;
        let published = WallTime::from_unix_ms(range.published_unix_ms);
        let register = range.register_id[..].try_into().ok().map(RegisterId);
        let series = if range.is_private {
            Series::Private(register?)
        } else if range.register_id.is_empty() {
            Series::AllOpen
        } else {
            return Some(Self::unnumbered((origin, register?, published)));
        };
        let stream = Stream { incarnation: range.incarnation, origin, series };
        let is_valid = range.first > 0 && (range.first..u64::MAX).contains(&range.last);
        is_valid.then_some(Self { stream, numbers: (range.first, range.last), published })
    }
}
