//! The names of a backup's objects. A name says all that a listing has to know, and has the object's length
//! and hash.
//!
//! ```text
//! series/<start>-<position>-<hash of the URI>-<peer>/
//!     packs/<after>-<until>-<transactions>-<private bodies>-<bytes>-<hash>, and the same in partial/
//!     journal/<time>-<bytes>-<hash>, and the same in checkpoints/, receipts/, expiries/ and admissions/
//! ```
//!
//! An encrypted object lies below `encrypted/` instead of `series/`, and its name ends in `.<id of the key>`.

use std::fmt;

use sorcha_peer_core::sha256::sha256;

use crate::encryption::KeyId;

/// The folder of the unencrypted objects.
pub(crate) const PLAIN_FOLDER: &str = "series";
const ENCRYPTED_FOLDER: &str = "encrypted";
/// The folders with objects. A listing in this order misses no object that is being encrypted.
pub(crate) const FOLDERS: [&str; 2] = [PLAIN_FOLDER, ENCRYPTED_FOLDER];

/// The length and hash of an object's stored bytes, and the key that has encrypted them.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Checksum {
    pub(crate) bytes: u64,
    /// The first half of the SHA-256.
    pub(crate) hash: [u8; 16],
    key: Option<KeyId>,
}

impl Checksum {
    /// The checksum of unencrypted bytes.
    pub(crate) fn of(content: &[u8]) -> Self {
        let hash = *sha256(&[content]).first_chunk().expect("SHA-256 has 32 bytes");
        Self { bytes: content.len() as u64, hash, key: None }
    }

    /// Names the key that has encrypted the bytes.
    pub(crate) fn with_key(self, key: Option<KeyId>) -> Self {
        Self { key, ..self }
    }

    /// The first 8 bytes of the hash.
    pub(crate) fn short_hash(&self) -> u64 {
        u64::from_be_bytes(*self.hash.first_chunk().expect("the hash has 16 bytes"))
    }
}

/// The objects of one peer's store. Series sort by their start.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct SeriesName {
    pub(crate) started_unix_ms: u64,
    /// The peer's last position at the start. What retention had removed up to there is no gap.
    pub(crate) start_position: u64,
    uri_hash: [u8; 8],
    /// The last part of the peer's URI, shortened.
    pub(crate) peer: String,
}

/// Characters of a peer's name in a series' name, which must fit into a file name.
const PEER_CHARS_MAX: usize = 63;

fn hash_uri(uri: &str) -> [u8; 8] {
    *sha256(&[uri.as_bytes()]).first_chunk().expect("SHA-256 has 32 bytes")
}

impl SeriesName {
    pub(crate) fn new(uri: &str, started_unix_ms: u64, start_position: u64) -> Self {
        let name = uri.rsplit('/').next().unwrap_or_default();
        let peer = name
            .chars()
            .filter(|letter| letter.is_ascii_alphanumeric() || "-.".contains(*letter))
            .take(PEER_CHARS_MAX);
        Self { started_unix_ms, start_position, uri_hash: hash_uri(uri), peer: peer.collect() }
    }

    pub(crate) fn is_of(&self, uri: &str) -> bool {
        self.uri_hash == hash_uri(uri)
    }

    pub(crate) fn has_peer_of(&self, other: &Self) -> bool {
        self.uri_hash == other.uri_hash
    }

    /// The path of one of its objects in the location.
    pub(crate) fn path_of(&self, object: &ObjectName) -> String {
        let folder = if object.key().is_some() { ENCRYPTED_FOLDER } else { PLAIN_FOLDER };
        format!("{folder}/{self}/{object}")
    }

    fn parse(text: &str) -> Option<Self> {
        let [started, position, hash, peer] = text.splitn(4, '-').collect::<Vec<_>>()[..] else {
            return None;
        };
        let uri_hash = hex::FromHex::from_hex(hash).ok()?;
        Some(Self {
            started_unix_ms: started.parse().ok()?,
            start_position: position.parse().ok()?,
            uri_hash,
            peer: peer.to_owned(),
        })
    }
}

impl fmt::Display for SeriesName {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { started_unix_ms, start_position, uri_hash, peer } = self;
        write!(out, "{started_unix_ms:013}-{start_position}-{}-{peer}", hex::encode(uri_hash))
    }
}

/// A pack: the transactions at the positions after `after` and up to `until`. Packs may overlap.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct PackName {
    pub(crate) after: u64,
    pub(crate) until: u64,
    pub(crate) transactions: u32,
    /// Private transactions with a body, which an erasure may name.
    pub(crate) private_bodies: u32,
    /// It stands in for a lost pack, and lacks the transactions that the peer had removed by then. Or it
    /// awaits signatures.
    pub(crate) is_partial: bool,
    pub(crate) checksum: Checksum,
}

impl PackName {
    /// Whether its transactions were signed without a valid certificate, and are to be copied again with
    /// their new signatures. No other partial pack has a transaction at each position.
    pub(crate) fn awaits_signatures(&self) -> bool {
        self.is_partial && self.after + u64::from(self.transactions) == self.until
    }
}

/// The objects that are ordered by time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum RecordKind {
    Journal,
    Checkpoint,
    Receipt,
    Expiry,
    Admission,
}

impl RecordKind {
    const ALL: [Self; 5] = [Self::Journal, Self::Checkpoint, Self::Receipt, Self::Expiry, Self::Admission];

    fn folder(self) -> &'static str {
        match self {
            Self::Journal => "journal",
            Self::Checkpoint => "checkpoints",
            Self::Receipt => "receipts",
            Self::Expiry => "expiries",
            Self::Admission => "admissions",
        }
    }
}

/// An object other than a pack.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct RecordName {
    pub(crate) kind: RecordKind,
    /// When it was written, and above the number of any earlier one.
    pub(crate) number: u64,
    pub(crate) checksum: Checksum,
}

/// An object within its series.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ObjectName {
    Pack(PackName),
    Record(RecordName),
}

impl ObjectName {
    pub(crate) fn checksum(&self) -> Checksum {
        match self {
            Self::Pack(pack) => pack.checksum,
            Self::Record(record) => record.checksum,
        }
    }

    /// The key that has encrypted the object.
    pub(crate) fn key(&self) -> Option<KeyId> {
        self.checksum().key
    }

    /// The name of the same content after it was encrypted with another key.
    pub(crate) fn with_checksum(self, checksum: Checksum) -> Self {
        match self {
            Self::Pack(pack) => Self::Pack(PackName { checksum, ..pack }),
            Self::Record(record) => Self::Record(RecordName { checksum, ..record }),
        }
    }

    /// The name without its checksum.
    pub(crate) fn stem(&self) -> String {
        match *self {
            Self::Pack(PackName { after, until, transactions, private_bodies, is_partial, .. }) => {
                let folder = if is_partial { "partial" } else { "packs" };
                format!("{folder}/{after:020}-{until:020}-{transactions}-{private_bodies}")
            }
            Self::Record(RecordName { kind, number, .. }) => format!("{}/{number:013}", kind.folder()),
        }
    }

    fn parse(folder: &str, file: &str) -> Option<Self> {
        let (file, key) = match file.split_once('.') {
            Some((file, key)) => (file, Some(KeyId(hex::FromHex::from_hex(key).ok()?))),
            None => (file, None),
        };
        let (numbers, hash) = file.rsplit_once('-')?;
        let numbers: Vec<u64> =
            numbers.split('-').map(|number| number.parse().ok()).collect::<Option<_>>()?;
        let checksum = Checksum { bytes: *numbers.last()?, hash: hex::FromHex::from_hex(hash).ok()?, key };
        let is_partial = folder == "partial";
        match numbers[..] {
            [after, until, transactions, private, _]
                if (is_partial || folder == "packs") && after < until && until < u64::MAX =>
            {
                let transactions = transactions.try_into().ok()?;
                let private_bodies = private.try_into().ok()?;
                Some(Self::Pack(PackName {
                    after,
                    until,
                    transactions,
                    private_bodies,
                    is_partial,
                    checksum,
                }))
            }
            [number, _] => {
                let kind = RecordKind::ALL.into_iter().find(|kind| kind.folder() == folder)?;
                Some(Self::Record(RecordName { kind, number, checksum }))
            }
            _ => None,
        }
    }
}

impl fmt::Display for ObjectName {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Checksum { bytes, hash, key } = self.checksum();
        write!(out, "{}-{bytes}-{}", self.stem(), hex::encode(hash))?;
        key.map_or(Ok(()), |key| write!(out, ".{key}"))
    }
}

/// Whether a writer may have created the folder at this path, which does not end with a slash.
pub(crate) fn is_own_folder(path: &str) -> bool {
    let mut parts = path.split('/');
    parts.next().is_some_and(|top| FOLDERS.contains(&top))
        && parts.next().is_none_or(|series| SeriesName::parse(series).is_some())
        && parts.next().is_none_or(|folder| object_folders().any(|known| known == folder))
        && parts.next().is_none()
}

/// Whether this is the last part of an object's path.
pub(crate) fn is_object_file(name: &str) -> bool {
    object_folders().any(|folder| ObjectName::parse(folder, name).is_some())
}

fn object_folders() -> impl Iterator<Item = &'static str> {
    ["packs", "partial"].into_iter().chain(RecordKind::ALL.map(RecordKind::folder))
}

/// The series and the object at a path; `None` for anything that a writer has not named.
pub(crate) fn parse_path(path: &str) -> Option<(SeriesName, ObjectName)> {
    let [_, series, folder, file] = path.split('/').collect::<Vec<_>>()[..] else { return None };
    let series = SeriesName::parse(series)?;
    let object = ObjectName::parse(folder, file)?;
    (series.path_of(&object) == path).then_some((series, object))
}

#[cfg(test)]
mod tests {
    use super::*;

    const SERIES: &str = "series/1798000000000-77-9482d1ed7e0a1d33-ledger-peers-0";

    #[test]
    fn a_name_is_parsed_to_what_it_was_made_of() {
        let series = SeriesName::new("spiffe://example.org/ledger/ledger-peers-0", 1_798_000_000_000, 77);
        let checksum = Checksum::of(b"content");
        let packs = [false, true].map(|is_partial| {
            ObjectName::Pack(PackName {
                after: 0,
                until: 9,
                transactions: 4,
                private_bodies: 1,
                is_partial,
                checksum,
            })
        });
        let records =
            RecordKind::ALL.map(|kind| ObjectName::Record(RecordName { kind, number: 5, checksum }));
        for plain in records.into_iter().chain(packs) {
            for object in [plain, plain.with_checksum(checksum.with_key(Some(KeyId([7; 4]))))] {
                assert_eq!(parse_path(&series.path_of(&object)), Some((series.clone(), object)));
            }
        }
        assert!(series.is_of("spiffe://example.org/ledger/ledger-peers-0"));
        assert!(!series.is_of("spiffe://example.com/ledger/ledger-peers-0"));
    }

    #[test]
    fn files_that_other_programs_leave_are_no_objects() {
        let journal = format!("{SERIES}/journal/0000000000005-7-ed7002b439e9ac845f22357d822bac14");
        assert!(parse_path(&journal).is_some());
        for path in [
            format!("{journal}.part"),
            format!("{journal}.20270101"),
            journal.replace("-7-", "-07-"),
            format!("{SERIES}/.DS_Store"),
            format!("{SERIES}/packs/"),
        ] {
            assert_eq!(parse_path(&path), None, "{path}");
        }
    }
}
