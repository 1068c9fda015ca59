//! Generates and hashes the tokens of applications, and chooses the default directory for secrets.
//!
//! The `application` commands write two directories. The user copies the first to every serving peer, and
//! that directory has only the hashes of tokens. The second, the *secrets directory*, has the tokens
//! themselves and the private key of the root that applications trust. Peers need neither.

use std::path::{Path, PathBuf};

use sha2::{Digest as _, Sha256};
use sorcha_cli::Failure;
use sorcha_peer_system::random;
use sorcha_text::clean_token;

/// The mode of files with tokens, keys or hashes of tokens: only their owner can read and write them.
pub(super) const SECRET_MODE: u32 = 0o600;

/// The token's `tokenSha256` in `applications.yaml`. White space, quotes and `Bearer` are removed first.
pub(super) fn hash_token(token: &str) -> String {
    hex::encode(Sha256::digest(clean_token(token)))
}

/// The secrets directory if `--secrets` is not given: `apps-secrets` for the directory `apps`. It is beside
/// `directory` and not inside it, so that copying `directory` to a peer does not copy the root's key.
pub(super) fn default_secrets(directory: &Path) -> Result<PathBuf, Failure> {
    // A path such as `.` has no name to which the suffix could be added, so it is resolved first.
    let named =
        if directory.file_name().is_some() { directory.to_owned() } else { directory.canonicalize()? };
    let mut name = named.file_name().unwrap_or_default().to_owned();
    name.push("-secrets");
    Ok(named.with_file_name(name))
}

/// A new token or failover key: 256 random bits as hexadecimal digits.
pub(super) fn random_text() -> String {
    hex::encode(random::bytes::<32>())
}
