//! Makes tokens and keys for applications, and names the directory that keeps them off the peers.

use std::path::{Path, PathBuf};

use sha2::{Digest as _, Sha256};
use sorcha_cli::Failure;
use sorcha_peer_system::random;
use sorcha_text::clean_token;

pub(super) const SECRET_MODE: u32 = 0o600;

pub(super) fn hash_token(token: &str) -> String {
    hex::encode(Sha256::digest(clean_token(token)))
}

/// Beside the directory, so that a copy of that has no key of the root.
pub(super) fn default_secrets(directory: &Path) -> Result<PathBuf, Failure> {
    let named =
        if directory.file_name().is_some() { directory.to_owned() } else { directory.canonicalize()? };
    let mut name = named.file_name().unwrap_or_default().to_owned();
    name.push("-secrets");
    Ok(named.with_file_name(name))
}

/// 256 bits as hexadecimal digits.
pub(super) fn random_text() -> String {
    hex::encode(random::bytes::<32>())
}
