//! An erasure: an owner's signed, permanent order to remove the bodies of some transactions of a private
//! register. Their headers stay.

use bytes::Bytes;
use prost::Message as _;
use sha2::{Digest as _, Sha256};

use crate::declaration::{Declaration, Role};
use crate::name::{NAME_BYTES_MAX, RegisterId};

/// Domain separation of the signatures of erasures.
pub const ERASURE_DOMAIN: &[u8] = b"sorcha-erasure-v1";
/// Transactions in one erasure. With its certificate it fits into one frame.
pub const ERASED_IDS_MAX: usize = 1000;
/// Bytes of an erasure's reason.
pub const ERASURE_REASON_BYTES_MAX: usize = 256;
/// Bytes of one encoded erasure.
pub const ERASURE_BYTES_MAX: usize = 36 * 1024;

/// What the signer of an erasure orders.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Erasure {
    pub network: String,
    /// Only transactions of this register are erased, whatever `ids` names.
    pub register: RegisterId,
    /// The register's full name.
    pub name: String,
    /// SPIFFE URI of an owner, or of the operator that founded the register.
    pub signer: String,
    /// By the signer's clock.
    pub issued_unix_ms: u64,
    /// For audits. It is never erased.
    pub reason: String,
    /// The ids of the transactions.
    pub ids: Vec<[u8; 32]>,
}

/// An erasure with the bytes that were signed and their proof.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SignedErasure {
    /// The decoded erasure.
    pub erasure: Erasure,
    /// The encoded erasure, as sent on the wire.
    pub signed: Bytes,
    /// ECDSA P-256 over [`ERASURE_DOMAIN`] and the signed bytes, ASN.1 DER.
    pub signature: Bytes,
    /// The signer's certificate, DER.
    pub certificate: Bytes,
}

/// The message `Erasure` of `register.proto`.
#[derive(Clone, PartialEq, prost::Message)]
struct EncodedErasure {
    #[prost(string, tag = "1")]
    network: String,
    #[prost(bytes = "vec", tag = "2")]
    register: Vec<u8>,
    #[prost(string, tag = "3")]
    name: String,
    #[prost(string, tag = "4")]
    signer: String,
    #[prost(uint64, tag = "5")]
    issued_unix_ms: u64,
    #[prost(string, tag = "6")]
    reason: String,
    #[prost(bytes = "vec", tag = "7")]
    ids: Vec<u8>,
}

impl Erasure {
    /// The bytes to be signed, without the domain.
    pub fn encode(&self) -> Bytes {
        let Self { network, register, name, signer, issued_unix_ms, reason, ids } = self.clone();
        let register = register.0.to_vec();
        let ids = ids.concat();
        EncodedErasure { network, register, name, signer, issued_unix_ms, reason, ids }.encode_to_vec().into()
    }

    /// Decodes an erasure and checks its bounds. The error is a sentence.
    pub fn decode(bytes: &[u8]) -> Result<Self, String> {
        if bytes.len() > ERASURE_BYTES_MAX {
            return Err(format!("an erasure has {} bytes, more than {ERASURE_BYTES_MAX}", bytes.len()));
        }
        let EncodedErasure { network, register, name, signer, issued_unix_ms, reason, ids } =
            EncodedErasure::decode(bytes)
                .map_err(|error| format!("an erasure cannot be decoded: {error}"))?;
        let (Ok(register), (ids, [])) = (register.try_into().map(RegisterId), ids.as_chunks()) else {
            return Err("an erasure has an id of a wrong length".to_owned());
        };
        let erasure = Self { network, register, name, signer, issued_unix_ms, reason, ids: ids.to_vec() };
        erasure.check().map(|()| erasure)
    }

    /// Checks the bounds. The error is a sentence.
    pub fn check(&self) -> Result<(), String> {
        if !(1..=ERASED_IDS_MAX).contains(&self.ids.len()) {
            return Err(format!(
                "an erasure names 1 to {ERASED_IDS_MAX} transactions, not {}",
                self.ids.len()
            ));
        }
        if self.reason.trim().is_empty() || self.reason.len() > ERASURE_REASON_BYTES_MAX {
            return Err(format!(
                "an erasure needs a reason of 1 to {ERASURE_REASON_BYTES_MAX} bytes, such as the number of the request"
            ));
        }
        if [&self.reason, &self.name, &self.signer].iter().any(|text| text.chars().any(char::is_control)) {
            return Err("the reason of an erasure is one line without control characters".to_owned());
        }
        if self.name.len() > NAME_BYTES_MAX {
            return Err(format!("the name of a register has at most {NAME_BYTES_MAX} bytes"));
        }
        Ok(())
    }

    /// Whether its signer may erase in this register now.
    pub fn is_of_owner(&self, register: &Declaration) -> bool {
        if register.is_of_operator() {
            *register.founder == *self.signer
        } else {
            register.has(&self.signer, Role::Owner)
        }
    }

    /// Whether its signer may erase in this register, or once could. Such an erasure counts if another member
    /// has admitted it.
    pub fn is_of_present_or_former_owner(&self, register: &Declaration) -> bool {
        self.is_of_owner(register) || !register.changes(&self.signer, Role::Owner).is_empty()
    }
}

impl SignedErasure {
    /// The first 8 bytes of the SHA-256 of what was signed, big-endian. Members compare erasures by it.
    pub fn mark(&self) -> u64 {
        let digest = Sha256::new_with_prefix(ERASURE_DOMAIN).chain_update(&self.signed).finalize();
        u64::from_be_bytes(*digest.first_chunk().expect("SHA-256 has 32 bytes"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn erasure(ids: usize, reason: &str) -> Erasure {
        Erasure {
            network: "n".repeat(63),
            register: RegisterId([7; 16]),
            name: "n".repeat(NAME_BYTES_MAX),
            signer: "s".repeat(600),
            issued_unix_ms: u64::MAX,
            reason: reason.to_owned(),
            ids: vec![[1; 32]; ids],
        }
    }

    #[test]
    fn the_largest_erasure_is_decoded_again() {
        let largest = erasure(ERASED_IDS_MAX, &"r".repeat(ERASURE_REASON_BYTES_MAX));
        assert_eq!(Erasure::decode(&largest.encode()), Ok(largest));
    }

    #[test]
    fn an_erasure_beyond_a_bound_is_refused() {
        let long = "r".repeat(ERASURE_REASON_BYTES_MAX + 1);
        for (ids, reason) in [(0, "r"), (ERASED_IDS_MAX + 1, "r"), (1, " "), (1, &long), (1, "two\nlines")] {
            assert!(Erasure::decode(&erasure(ids, reason).encode()).is_err(), "{ids} {reason}");
        }
        let whole = erasure(2, "r").encode();
        assert!((0..whole.len()).all(|length| Erasure::decode(&whole[..length]).is_err()));
    }
}
