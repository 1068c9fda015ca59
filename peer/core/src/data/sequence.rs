//! How an origin numbers its transactions, so that other peers can order them and notice missing ones.
//!
//! For example, a peer numbers its transactions in the private register `acme/orders` 1, 2, 3. The register
//! is a [`Series`], and this peer's numbering in it is a [`Counter`]. After a restart the peer begins at 1
//! again, in a new [`Stream`] of that counter.

use super::envelope::Header;
use super::register::RegisterId;
use crate::types::PeerId;

/// Which transactions of an origin are numbered together.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Series {
    /// The series that all open registers share.
    AllOpen,
    /// The series of one open register.
    Open(RegisterId),
    /// The series of one private register.
    Private(RegisterId),
}

impl Series {
    /// The series of a transaction and its sequence there. `None` if its origin has set no sequence for its
    /// register. With `is_by_register`, an open transaction counts in the series of its own register.
    pub fn of(header: &Header, is_by_register: bool) -> Option<(Self, u64)> {
        match header.private {
            Some(id) => Some((Self::Private(id), header.sequence)),
            None if !is_by_register => Some((Self::AllOpen, header.sequence)),
            None if header.register_sequence == 0 => None,
            None => Some((Self::Open(header.register_id()), header.register_sequence)),
        }
    }

    /// The private register of its transactions, if they have one.
    pub fn private(self) -> Option<RegisterId> {
        match self {
            Self::Private(id) => Some(id),
            Self::AllOpen | Self::Open(_) => None,
        }
    }
}

/// One series of one origin, over all starts of that origin.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Counter {
    pub origin: PeerId,
    pub series: Series,
}

impl Counter {
    /// The counter that [`Header::sequence`] comes from.
    pub fn of(header: &Header) -> Self {
        Self { origin: header.origin, series: header.private.map_or(Series::AllOpen, Series::Private) }
    }

    /// The stream of one start of the origin.
    pub fn stream(self, incarnation: u64) -> Stream {
        Stream { incarnation, origin: self.origin, series: self.series }
    }
}

/// The numbers of one [`Counter`] during one start of its origin.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Stream {
    /// The first field, so that the oldest streams sort first.
    pub incarnation: u64,
    pub origin: PeerId,
    pub series: Series,
}

impl Stream {
    /// The private register of its transactions, if they have one.
    pub fn private(&self) -> Option<RegisterId> {
        self.series.private()
    }

    /// The counter that this stream belongs to.
    pub fn counter(&self) -> Counter {
        Counter { origin: self.origin, series: self.series }
    }
}

/// A transaction's position at this peer, and its sequence number, which is the same at every peer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Numbered {
    pub position: u64,
    pub stream: Stream,
    pub sequence: u64,
}

impl Numbered {
    /// Takes the stream and the number from a header. With `is_by_register`, an open transaction is numbered
    /// within its own register. A peer that holds only some open registers needs that, because it would see
    /// holes in the series that they all share.
    pub fn new(position: u64, header: &Header, is_by_register: bool) -> Self {
        let (series, sequence) =
            Series::of(header, is_by_register).unwrap_or((Series::AllOpen, header.sequence));
        let stream = Stream { incarnation: header.incarnation, origin: header.origin, series };
        Self { position, stream, sequence }
    }
}
