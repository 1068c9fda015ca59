//! The stored form of a private register. It has the register's declarations, and for each origin the number
//! of its last valid transaction, which for a removed writer is its cutoff.

use std::sync::Arc;

use bytes::Bytes;
use prost::Message as _;
use sorcha_peer_core::participation::Participation;
use sorcha_peer_core::register::{Basis, RegisterId, RegisterUpdate, TransactionNumber, last_valid_by};
use sorcha_peer_core::types::{PeerId, WallTime};
use sorcha_proto::{declaration, v1};

/// LZ4 cannot compress by more than this factor, so a greater stated length is damage.
const LZ4_RATIO_MAX: usize = 255;

/// An encoded [`RegisterUpdate`]. It has no declarations if this peer has forgotten the register. The old
/// store formats 4 to 6 use the same encoding.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct RegisterRecord {
    #[prost(bytes = "bytes", tag = "1")]
    pub(crate) id: Bytes,
    /// An encoded `RegisterDeclarations`, as its length followed by an LZ4 block. It is compressed because
    /// the records of all registers stay in memory.
    #[prost(bytes = "bytes", tag = "2")]
    declarations: Bytes,
    /// Empty if `is_last_valid_implied` is set.
    #[prost(message, repeated, tag = "3")]
    last_valid: Vec<LastValidRecord>,
    /// The register's full name; empty once it is forgotten.
    #[prost(string, tag = "4")]
    pub(crate) name: String,
    /// Only in formats 4 to 6: higher in each later version of the register's row.
    #[prost(uint64, tag = "5")]
    pub(crate) revision: u64,
    /// Whether the last valid numbers are those that the first declaration implies, as they are for most
    /// registers. They are then not stored.
    #[prost(bool, tag = "6")]
    is_last_valid_implied: bool,
    /// For each declaration, the [`Basis`] that says why it is kept. Older records lack this field.
    #[prost(bytes = "vec", tag = "7")]
    bases: Vec<u8>,
    /// What the members have reported about removed writers ([`RegisterUpdate::reports`]). Older records lack
    /// this field.
    #[prost(bytes = "vec", tag = "8")]
    reports: Vec<u8>,
    /// A [`Participation`]: whether this peer takes part in the register. Older records lack this field,
    /// which means that the peer takes part.
    #[prost(uint32, tag = "18")]
    participation: u32,
    /// The declared expiry time that this peer does not apply, because it was already set when this peer
    /// was added ([`RegisterUpdate::ignored_expiry`]). Older records lack this field.
    #[prost(uint64, tag = "9")]
    ignored_expiry_unix_ms: u64,
}

#[derive(Clone, PartialEq, prost::Message)]
struct LastValidRecord {
    #[prost(bytes = "bytes", tag = "1")]
    origin: Bytes,
    #[prost(uint64, tag = "2")]
    incarnation: u64,
    #[prost(uint64, tag = "3")]
    sequence: u64,
}

impl RegisterRecord {
    pub(crate) fn new(update: &RegisterUpdate) -> Self {
        let first = update.declarations.first();
        let is_last_valid_implied =
            first.is_some_and(|first| last_valid_by(&first.declaration) == update.last_valid);
        let declarations = update.declarations.iter().map(|signed| declaration::to_proto(signed)).collect();
        let plain = v1::RegisterDeclarations { declarations, ..Default::default() }.encode_to_vec();
        let stored_numbers = if is_last_valid_implied { &[][..] } else { &update.last_valid[..] };
        let last_valid = stored_numbers.iter().map(|(origin, last)| LastValidRecord {
            origin: Bytes::copy_from_slice(origin.as_bytes()),
            incarnation: last.incarnation,
            sequence: last.sequence,
        });
        Self {
            id: Bytes::copy_from_slice(&update.id.0),
            declarations: lz4_flex::block::compress_prepend_size(&plain).into(),
            is_last_valid_implied,
            last_valid: last_valid.collect(),
            name: first.map_or_default(|first| first.declaration.name.clone()),
            revision: 0,
            ignored_expiry_unix_ms: update.ignored_expiry.as_unix_ms(),
            reports: update.reports.to_vec(),
            participation: update.participation as u32,
            bases: update.bases.iter().map(|basis| *basis as u8).collect(),
        }
    }

    pub(crate) fn participation(&self) -> Participation {
        Participation::ALL.get(self.participation as usize).copied().unwrap_or_default()
    }

    /// Returns `None` if any part of the record cannot be decoded.
    pub(crate) fn to_update(&self) -> Option<RegisterUpdate> {
        let (length, packed) = lz4_flex::block::uncompressed_size(&self.declarations).ok()?;
        let plain = lz4_flex::block::decompress(packed, length.min(packed.len() * LZ4_RATIO_MAX)).ok()?;
        let encoded = v1::RegisterDeclarations::decode(&plain[..]).ok()?.declarations;
        let declarations = encoded.iter().map(|signed| declaration::from_proto(signed).ok().map(Arc::new));
        let declarations: Vec<_> = declarations.collect::<Option<_>>()?;
        let last_valid = self.last_valid.iter().map(|last| {
            let number = TransactionNumber { incarnation: last.incarnation, sequence: last.sequence };
            PeerId::from_slice(&last.origin).map(|origin| (origin, number))
        });
        let bases = self.bases.iter().map(|basis| Basis::ALL.get(usize::from(*basis)).copied());
        Some(RegisterUpdate {
            id: RegisterId(self.id[..].try_into().ok()?),
            participation: self.participation(),
            ignored_expiry: WallTime::from_unix_ms(self.ignored_expiry_unix_ms),
            last_valid: if self.is_last_valid_implied {
                last_valid_by(&declarations.first()?.declaration)
            } else {
                last_valid.collect::<Option<_>>()?
            },
            declarations,
            reports: self.reports.clone().into(),
            bases: bases.collect::<Option<_>>()?,
        })
    }
}
