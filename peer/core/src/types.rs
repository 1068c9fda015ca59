//! Basic types shared by all modules of the core: ids, times and bounds.

use std::fmt;
use std::time::Duration;

pub use sorcha_settings::TransportKind;

use crate::sha256::sha256;

/// How long a backlog that has stopped arriving is still expected. Guess: long enough for an outage of a
/// mobile connection and the reconnect.
pub const BACKLOG_PAUSE_MAX: Duration = Duration::from_secs(120);

/// A point on the peer's own monotonic clock: microseconds since an arbitrary start.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub struct Time(u64);

impl Time {
    /// The clock's start.
    pub const ZERO: Self = Self(0);

    /// A point `us` microseconds after the clock's start.
    pub const fn from_micros(us: u64) -> Self {
        Self(us)
    }

    /// Microseconds since the clock's start.
    pub const fn as_micros(self) -> u64 {
        self.0
    }

    /// The last multiple of `step` since the clock's start that is not after this.
    pub(crate) const fn rounded_down(self, step: Duration) -> Self {
        Self(self.0 - self.0 % step.as_micros() as u64)
    }

    /// The point that is this much earlier, or the clock's start.
    #[must_use]
    pub const fn before(self, earlier: Duration) -> Self {
        Self(self.0.saturating_sub(earlier.as_micros() as u64))
    }

    /// How long after `earlier` this is; zero if it is not later.
    pub const fn since(self, earlier: Self) -> Duration {
        Duration::from_micros(self.0.saturating_sub(earlier.0))
    }
}

impl std::ops::Add<Duration> for Time {
    type Output = Self;

    fn add(self, after: Duration) -> Self {
        Self(self.0.saturating_add(u64::try_from(after.as_micros()).unwrap_or(u64::MAX)))
    }
}

/// A point of civil time: milliseconds since the Unix epoch, UTC. It may jump; never use it for timers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Hash)]
pub struct WallTime(u64);

impl WallTime {
    /// How many milliseconds this time lies after `other`; negative if it lies before.
    pub(crate) fn ms_after(self, other: Self) -> i64 {
        let signed = |time: Self| i64::try_from(time.as_unix_ms()).unwrap_or(i64::MAX);
        signed(self) - signed(other)
    }

    /// 2025-12-01, a date before the first release. A clock that shows an earlier time has not been set since
    /// the machine was switched on.
    pub const CLOCK_SET_MIN: Self = Self(1_764_547_200_000);

    /// `ms` milliseconds after the Unix epoch.
    pub const fn from_unix_ms(ms: u64) -> Self {
        Self(ms)
    }

    /// Milliseconds since the Unix epoch.
    pub const fn as_unix_ms(self) -> u64 {
        self.0
    }
}

/// Both clocks, read together by the driver. Inputs that it handles in a row may share one reading.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Now {
    /// For timers and measurements.
    pub time: Time,
    /// For timestamps shown to users or sent to other peers.
    pub wall: WallTime,
}

macro_rules! id_of_32_bytes {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, Hash, Default)]
        pub struct $name([u8; 32]);

        impl Ord for $name {
            /// By bytes. The first eight nearly always decide, and are compared as one number.
            #[inline]
            fn cmp(&self, other: &Self) -> std::cmp::Ordering {
                self.prefix().cmp(&other.prefix()).then_with(|| self.0.cmp(&other.0))
            }
        }

        impl PartialOrd for $name {
            #[inline]
            fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
                Some(self.cmp(other))
            }
        }

        impl $name {
            /// From its 32 bytes.
            pub const fn from_bytes(bytes: [u8; 32]) -> Self {
                Self(bytes)
            }

            /// From a slice, if it has exactly 32 bytes.
            pub fn from_slice(bytes: &[u8]) -> Option<Self> {
                bytes.try_into().ok().map(Self)
            }

            /// Its 32 bytes.
            pub const fn as_bytes(&self) -> &[u8; 32] {
                &self.0
            }

            /// The first 8 bytes as a number: for spreading, never for identity.
            #[inline]
            pub fn prefix(&self) -> u64 {
                u64::from_be_bytes([
                    self.0[0], self.0[1], self.0[2], self.0[3], self.0[4], self.0[5], self.0[6], self.0[7],
                ])
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(&hex::encode(self.0))
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "{}({})", stringify!($name), &hex::encode(&self.0[..4]))
            }
        }

        impl std::str::FromStr for $name {
            type Err = NotAnId;

            fn from_str(text: &str) -> Result<Self, NotAnId> {
                let mut bytes = [0; 32];
                hex::decode_to_slice(text, &mut bytes)
                    .map_err(|_| NotAnId { text: text.chars().take(80).collect() })?;
                Ok(Self(bytes))
            }
        }
    };
}

id_of_32_bytes! {
    /// SHA-256 of a peer's SPIFFE URI.
    PeerId
}
id_of_32_bytes! {
    /// SHA-256 of `"sorcha-tx-v1"` and the header as it travels.
    TxId
}
id_of_32_bytes! {
    /// A SHA-256 value, such as the root of the Merkle tree over a body's chunks, or a node in a proof of
    /// that tree.
    Hash
}

/// Error: a text is not a valid id.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("'{text}' is not an id: write 64 hexadecimal digits")]
pub struct NotAnId {
    /// What was written, cut to 80 characters.
    pub text: String,
}

/// Domain separation of transaction signatures and ids.
pub const TX_DOMAIN: &[u8] = b"sorcha-tx-v1";
/// Domain separation of the signatures of transactions that were published again.
pub const AGAIN_DOMAIN: &[u8] = b"sorcha-tx-again-v1";
/// Domain separation of signatures over several transactions at once.
pub const BATCH_DOMAIN: &[u8] = b"sorcha-tx-batch-v1";
/// Domain separation of record signatures.
pub const RECORD_DOMAIN: &[u8] = b"sorcha-record-v1";

impl PeerId {
    /// The id of the peer with this SPIFFE URI.
    pub fn of_uri(uri: &str) -> Self {
        Self(sha256(&[uri.as_bytes()]))
    }
}

impl TxId {
    /// The id of the transaction whose header travels as these bytes.
    pub fn of_header(signed: &[u8]) -> Self {
        Self(sha256(&[TX_DOMAIN, signed]))
    }
}

/// Identifies the machine that a peer runs on. It is a hash, because a name can have 253 characters.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NodeId(pub u64);

impl NodeId {
    /// The id for the setting `node`; `None` if the setting is empty.
    pub fn of_name(name: &str) -> Option<Self> {
        let hash = sha256(&[name.as_bytes()]);
        hash.first_chunk().filter(|_| !name.is_empty()).map(|bytes| Self(u64::from_be_bytes(*bytes)))
    }
}

/// Identifies one link; never reused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct LinkId(pub u64);

/// Identifies an operation that the core has asked the driver to perform. The result carries the same id.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct OpId(pub u64);

/// `host:port` as written by people, DNS names included; resolved by the peer that dials.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Address(String);

impl Address {
    /// Wraps the text without validation; an invalid address fails when it is dialled.
    pub fn new(text: impl Into<String>) -> Self {
        Self(text.into())
    }

    /// The text.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// The IP address, unless the host is a name.
    pub fn ip(&self) -> Option<core::net::IpAddr> {
        self.as_str().parse::<core::net::SocketAddr>().ok().map(|address| address.ip().to_canonical())
    }

    /// Whether this is a service name (`_sorcha._tcp.example.org`) rather than `host:port`. Each dial picks
    /// one of its peers at random.
    pub fn is_service(&self) -> bool {
        self.0.starts_with('_') && !self.0.contains(':')
    }

    /// Whether the host is a DNS name, which may resolve to several hosts.
    pub fn is_name(&self) -> bool {
        let host = self.0.rsplit_once(':').map_or(self.0.as_str(), |(host, _)| host);
        !host.starts_with('[') && host.bytes().any(|byte| !byte.is_ascii_digit() && byte != b'.')
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// Named bounds (ARCHITECTURE.md, invariant 6). Each says its policy at the bound.
pub mod bounds {
    pub use sorcha_settings::HOLDERS_MAX;

    /// A network of at least this many peers forms a grid, in which a peer links to only some of the others.
    /// In a smaller network, a peer links to all (docs/internals/dissemination.md).
    pub const GRID_PEERS_MIN: usize = 24;
    /// Bytes of a body that travel within one push; larger ones are announced and fetched
    /// (docs/internals/dissemination.md).
    pub const PUSH_BODY_BYTES_MAX: usize = 4 * 1024;
    /// Bytes of one chunk of a body; all but the last are exactly this.
    pub const CHUNK_BYTES: usize = 16 * 1024;
    /// Bytes of one encoded frame; a longer one is a protocol error of its sender.
    pub const FRAME_BYTES_MAX: usize = 64 * 1024;
    /// Bytes of a body at most, whatever the configuration says.
    pub const BODY_BYTES_MAX: u64 = 256 * 1024 * 1024;
    /// Bytes of a register label; longer ones are refused at submission and count as a protocol violation if
    /// a peer sends them.
    pub const REGISTER_BYTES_MAX: usize = 128;
    /// Members that a peer knows; beyond it a newcomer evicts a member of the largest group, or is not
    /// recorded.
    pub const KNOWN_MEMBERS_MAX: usize = 16_384;
    /// Active bans; beyond it evidence bans are evicted, and if there are none, new bans are refused.
    pub const BANS_MAX: usize = 4096;
    /// Addresses in one peer's record; further ones are dropped.
    pub const RECORD_ADDRESSES_MAX: usize = 8;
    /// Records in one `Records` frame.
    pub const RECORDS_PER_FRAME_MAX: usize = 32;
    /// Missing members in one `Missed` frame.
    pub const MISSED_PER_FRAME_MAX: usize = 64;
    /// Records that one `RecordsRequest` lists; if there are more, it covers only a part of all peers.
    pub const RECORD_MARKS_MAX: usize = 4096;
    /// Length in bits of the id prefix that a `RecordsRequest` covers.
    pub const PART_BITS_MAX: u32 = 16;
    /// Ids in one `Fetch`, `Unavailable`, or `Sync` list.
    pub const IDS_PER_FRAME_MAX: usize = 512;
    /// Pushes that are sent as one frame.
    pub const PUSHES_PER_GROUP_MAX: usize = HEADERS_PER_SIGNATURE_MAX;
    /// Chunks asked for by one request.
    pub const CHUNKS_PER_REQUEST_MAX: u32 = 64;
    /// Chunks that follow a header unrequested, at most. 64 KiB is what a receiver buffers for a transaction
    /// whose header is not verified yet, and is little enough to send twice occasionally.
    pub const CHUNKS_PUSHED_MAX: u32 = 4;
    /// Bytes of the bitmap in a `ChunkOffer`: a bit for each chunk of the largest body.
    pub const OFFER_BYTES_MAX: usize = BODY_BYTES_MAX as usize / CHUNK_BYTES / 8;
    /// Ranges in one `Sync` frame.
    pub const SYNC_RANGES_MAX: usize = 64;
    /// Bytes of one encoded transaction header; a longer one is a protocol error of its sender.
    pub const HEADER_BYTES_MAX: usize = 2 * 1024;
    /// Bytes of one encoded peer record: a URI and eight addresses fit.
    pub const RECORD_BYTES_MAX: usize = 6 * 1024;
    /// Headers under one signature at most: a proof of eight hashes.
    pub const HEADERS_PER_SIGNATURE_MAX: usize = 256;
    /// Bytes of a transaction's signature. ECDSA P-256 in DER takes 72; the count, index and proof of a
    /// header in a batch of `HEADERS_PER_SIGNATURE_MAX` take 261.
    pub const SIGNATURE_BYTES_MAX: usize = 384;
    /// Bytes of a record's signature.
    pub const RECORD_SIGNATURE_BYTES_MAX: usize = 128;
    /// Bytes of a certificate in DER: ours take about 600.
    pub const CERTIFICATE_BYTES_MAX: usize = 8 * 1024;
    /// Bytes of a SPIFFE URI (SPIFFE-ID § 2.3).
    pub const URI_BYTES_MAX: usize = 2048;
    /// Bytes of a network id: a DNS label.
    pub const NETWORK_BYTES_MAX: usize = 63;
    /// Bytes of one `host:port`: a DNS name of 253 and a port.
    pub const ADDRESS_BYTES_MAX: usize = 260;
    /// Bytes of the texts that a record carries for people (site, software); longer ones are refused.
    pub const LABEL_BYTES_MAX: usize = 128;
    /// Bytes of the detail of a goodbye; the sender cuts it.
    pub const DETAIL_BYTES_MAX: usize = 512;
    /// Short ids in one `Announce` or `Fetch`.
    pub const SHORT_IDS_PER_FRAME_MAX: usize = 1024;
    /// Ids listed in all ranges of one `Sync` together, so that it stays below `FRAME_BYTES_MAX`.
    pub const SYNC_IDS_MAX: usize = 1024;
    /// Transactions that one request for a page of a backlog leaves out.
    pub const BACKLOG_HELD_MAX: usize = 6144;
    /// Registers in one `RegisterList` or `RegisterDeclarations`, and open registers that a partial peer
    /// holds.
    pub const REGISTERS_PER_FRAME_MAX: usize = 1024;
    /// Sums in one `RegisterDigest`: one for each value of an id's first byte.
    pub const REGISTER_SUMS_MAX: usize = 256;
    /// Rows of the grid: 16,384 members make 128.
    pub const ROWS_MAX: u32 = 1024;
    /// Bytes of an idempotency key.
    pub const IDEMPOTENCY_KEY_BYTES_MAX: usize = 64;
    /// Hashes of one inclusion proof: the Merkle tree over `BODY_BYTES_MAX` is 14 high.
    pub const PROOF_HASHES_MAX: usize = 32;
    /// How far ahead of the local clock a publication time may be before the transaction is held back, ms.
    pub const PUBLISHED_AHEAD_MS_MAX: u64 = 5 * 60 * 1000;
    /// Younger transactions are kept regardless of the size limit: this peer may still have to relay them to
    /// other peers. Guess: longer than any transaction is in flight.
    pub const RETAINED_AGE_MIN: std::time::Duration = std::time::Duration::from_secs(60);
    /// How far the local clock may be from those of other peers before that is reported, ms. Clocks set by
    /// NTP differ by less than a second; a tenth of `PUBLISHED_AHEAD_MS_MAX` leaves time to act before
    /// transactions are held back.
    pub const CLOCK_OFFSET_MS_MAX: u64 = PUBLISHED_AHEAD_MS_MAX / 10;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn services_names_and_numbers_are_told_apart() {
        for (text, is_service, is_name) in [
            ("_sorcha._tcp.example.org", true, true),
            ("_host:7450", false, true),
            ("example.org:7450", false, true),
            ("10.0.0.1:7450", false, false),
            ("[fd00::1]:7450", false, false),
        ] {
            let address = Address::new(text);
            assert_eq!((address.is_service(), address.is_name()), (is_service, is_name), "{text}");
        }
    }
}
