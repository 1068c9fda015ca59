//! Generates, hashes and stores the secrets of the `application` commands.
//!
//! `application init apps` writes two directories:
//!
//! - `apps` is copied to every serving peer. It has the port's certificate and key, the key for failover, and
//!   `applications.yaml` with the hash of each token.
//! - `apps-secrets`, the *secrets directory*, stays with the user. It has the tokens themselves, and the CA
//!   that has issued the port's certificate.

use std::path::{Path, PathBuf};

use sha2::{Digest as _, Sha256};
use sorcha_cli::Failure;
use sorcha_peer_system::random;
use sorcha_pki::files;
use sorcha_text::clean_token;

/// The mode of a file that only its owner may read and write.
pub(super) const SECRET_MODE: u32 = 0o600;

/// Returns the value of `--secrets`, or else `apps-secrets` for the directory `apps`. That default lies
/// beside `apps`, so that a copy of `apps` includes neither the tokens nor the CA's key.
pub(super) fn find_secrets_directory(given: Option<&Path>, directory: &Path) -> Result<PathBuf, Failure> {
    if let Some(given) = given {
        return Ok(given.to_owned());
    }
    // The suffix needs the directory's real name, which `.` and `..` do not show.
    let directory =
        if directory.file_name().is_some() { directory.to_owned() } else { directory.canonicalize()? };
    let mut name = directory.file_name().unwrap_or_default().to_owned();
    name.push("-secrets");
    Ok(directory.with_file_name(name))
}

/// Generates a token or a key for failover: 256 random bits as hexadecimal digits.
pub(super) fn generate_secret() -> String {
    hex::encode(random::bytes::<32>())
}

/// Writes a secret as the only line of a file, and creates the file's directory if it is missing.
pub(super) fn write_secret(file: &Path, secret: &str) -> Result<(), Failure> {
    file.parent().map_or(Ok(()), files::make_directory).map_err(Failure::failed)?;
    files::write(file, format!("{secret}\n").as_bytes(), SECRET_MODE).map_err(Failure::failed)
}

/// The value of `tokenSha256` in `applications.yaml`. A token that was read from a file may have a line end,
/// quotes or the word `Bearer`, which are not hashed.
pub(super) fn hash_token(token: &str) -> String {
    hex::encode(Sha256::digest(clean_token(token)))
}
