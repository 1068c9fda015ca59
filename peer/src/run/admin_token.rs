//! Creates the token that callers of the local API and the dashboard need by default.

use std::os::unix::fs::MetadataExt as _;

use sorcha_config::Config;
use sorcha_peer_system::random;
use sorcha_pki::files::{self, FileError};

/// The bits of a directory's mode that let its group, and all other users, enter it.
const GROUP_ENTERS: u32 = 0o010;
const OTHERS_ENTER: u32 = 0o001;

/// Writes a random token to the default file, if the peer uses that file and it is missing.
pub(super) fn create(config: &Config) -> Result<(), FileError> {
    let file = config.default_token_file();
    if config.listen.token_file.as_ref() != Some(&file) || file.symlink_metadata().is_ok() {
        return Ok(());
    }
    let directory = &config.state.directory;
    files::make_directory(directory)?;
    // The service's directory admits the group `sorcha` alone. A directory that admits all users was not set
    // up for its group, which may be as wide as `staff` or `users`.
    let is_for_group =
        directory.metadata().is_ok_and(|found| found.mode() & (GROUP_ENTERS | OTHERS_ENTER) == GROUP_ENTERS);
    let token = hex::encode(random::bytes::<32>()) + "\n";
    files::write(&file, token.as_bytes(), if is_for_group { 0o640 } else { 0o600 })
}
