//! Validates the names of registers, and derives their ids.

use std::fmt;

use sha2::{Digest, Sha256};

/// Bytes of a register's full name, as for the labels of open registers.
pub const NAME_BYTES_MAX: usize = 128;

const SCHEME: &str = "spiffe://";

/// Identifies a register in frames and stores. Two private registers of one name have different ids.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct RegisterId(pub [u8; 16]);

impl RegisterId {
    /// Before every id.
    pub const MIN: Self = Self([0; 16]);
    /// After every id.
    pub const MAX: Self = Self([0xff; 16]);

    /// The id of the open register with this label.
    pub fn of_open(label: &str) -> Self {
        Self::hash(&[b"sorcha-open-register-v1", label.as_bytes()])
    }

    /// The id of a private register. `nonce` is random, so that only peers that were members can compute the
    /// id.
    pub fn of_private(name: &str, founder: &str, nonce: &[u8; 16]) -> Self {
        Self::hash(&[b"sorcha-private-register-v1", nonce, name.as_bytes(), b"\n", founder.as_bytes()])
    }

    fn hash(parts: &[&[u8]]) -> Self {
        let digest = parts.iter().fold(Sha256::new(), Sha256::chain_update).finalize();
        Self(*digest.first_chunk().expect("SHA-256 has 32 bytes"))
    }
}

impl fmt::Display for RegisterId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(self.0))
    }
}

impl fmt::Debug for RegisterId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "RegisterId({})", hex::encode(&self.0[..4]))
    }
}

/// Why a text is not the name of a private register, as a sentence.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct NameError(String);

/// The full name `<trust domain>/<name>` of a private register. A name without a trust domain is in
/// `own_domain`.
pub fn full_name(given: &str, own_domain: &str) -> Result<String, NameError> {
    let text = given.trim().to_ascii_lowercase();
    let (domain, name) = text.split_once('/').unwrap_or((own_domain, &text));
    let is_word = |word: &str| {
        !word.is_empty() && word.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte))
    };
    let shown: String = given.escape_debug().take(80).collect();
    if !is_word(domain) || !is_word(name) || !name.starts_with(char::is_alphanumeric) {
        let rule = "write <name> or <trust domain>/<name> with a-z 0-9 - . _, such as orders";
        return Err(NameError(format!("'{shown}' is not the name of a private register: {rule}")));
    }
    let full = format!("{domain}/{name}");
    if full.len() > NAME_BYTES_MAX {
        let bytes = full.len();
        return Err(NameError(format!(
            "register '{shown}' has {bytes} bytes with its trust domain: use at most {NAME_BYTES_MAX}"
        )));
    }
    Ok(full)
}

/// The trust domain of a SPIFFE URI or of a register's full name.
pub fn trust_domain_of(uri_or_name: &str) -> &str {
    let rest = uri_or_name.strip_prefix(SCHEME).unwrap_or(uri_or_name);
    rest.split_once('/').map_or(rest, |(domain, _)| domain)
}

/// The identity of the operator of a network.
pub fn operator_uri(trust_domain: &str, network: &str) -> String {
    format!("{SCHEME}{trust_domain}/{network}/operator")
}

/// The identity of the backup that an operator runs for a network.
pub fn backup_uri(trust_domain: &str, network: &str) -> String {
    format!("{SCHEME}{trust_domain}/{network}/backup.operator")
}
