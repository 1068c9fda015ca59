//! Writes the files of a new peer that hold no secret. Every user can read them whatever the umask, because
//! the service runs as another user than the command.

use std::io::ErrorKind;
use std::path::Path;

use sorcha_cli::Failure;
use sorcha_pki::files::{self, FileError};

/// Creates the missing directories above `path`.
pub(super) fn create_parents(path: &Path) -> Result<(), Failure> {
    path.parent().map_or(Ok(()), |parent| files::make_directory_with_mode(parent, 0o755).map_err(explain))
}

/// Writes a file durably, with its missing directories.
pub(super) fn write(path: &Path, text: &str) -> Result<(), Failure> {
    create_parents(path)?;
    files::write(path, text.as_bytes(), 0o644).map_err(explain)
}

fn explain(error: FileError) -> Failure {
    match error {
        FileError::Io { path, source, .. } => {
            let advice = match source.kind() {
                ErrorKind::PermissionDenied => ": run this command with sudo, or choose --config and --state",
                _ => "",
            };
            Failure::Failed(format!("cannot write {}: {source}{advice}", path.display()))
        }
        FileError::Unsuitable(message) => Failure::Failed(message),
    }
}
