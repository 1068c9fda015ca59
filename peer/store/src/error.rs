//! The errors of the store. `OpenError` tells the user why a store does not open. `StoreError` is the
//! internal error of a read or a write, and becomes a `StoreFault` before it reaches the caller of the store.

use std::io;
use std::path::{Path, PathBuf};

use rustix::io::Errno;
use sorcha_peer_core::event::StoreFault;
use sorcha_peer_core::types::TxId;

/// Why a store could not be opened. Files may have changed before the failure: for example, an import of an
/// old store may be partly done.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// The file or folder is not a Sorcha store.
    #[error("{} is not a Sorcha store ({detail}): move it away, or name another state directory", file.display())]
    Foreign {
        file: PathBuf,
        /// What it is instead.
        detail: String,
    },
    /// There is no store where one was expected.
    #[error("there is no store in {}: name the state directory {}", .0.display(), describe_wanted(.0))]
    Missing(PathBuf),
    /// The state directory or the store cannot be used, for this reason.
    #[error("{0}")]
    Unusable(String),
}

/// Completes the message of `OpenError::Missing`. A user who has named the store's own folder is pointed to
/// the directory around it.
fn describe_wanted(directory: &Path) -> &'static str {
    if directory.ends_with("store") && directory.is_dir() { "around it" } else { "of a peer that has run" }
}

impl OpenError {
    pub(crate) fn of_directory(directory: &Path, error: &io::Error) -> Self {
        let directory = directory.display();
        Self::Unusable(match error.kind() {
            io::ErrorKind::NotADirectory | io::ErrorKind::AlreadyExists => format!(
                "the state directory {directory} is not a directory: name a directory, or move the file away"
            ),
            _ if is_disk_full(error) => format!(
                "the state directory {directory} has no space left ({error}): free some and start again; nothing was lost"
            ),
            _ => format!(
                "the state directory {directory} is not writable ({error}): grant this user write access to it, or name another"
            ),
        })
    }

    pub(crate) fn in_use(directory: &Path, holder: &str) -> Self {
        Self::Unusable(format!(
            "the state directory {} is in use by {holder}: stop that peer first; a second peer needs a directory of its own",
            directory.display()
        ))
    }

    /// The disk returns errors for a whole file. The fault may be temporary, so the store refuses to open
    /// instead of treating the file as lost.
    pub(crate) fn unreadable(file: &Path, error: &io::Error) -> Self {
        Self::Unusable(format!(
            "{} cannot be used ({error}): check the disk and try again; if the file is beyond rescue, move it away, and the peer fetches its transactions from other peers",
            file.display()
        ))
    }

    /// Any other failure of the system.
    pub(crate) fn failed(file: &Path, detail: &dyn std::fmt::Display) -> Self {
        Self::Unusable(format!("the store {} could not be opened: {detail}", file.display()))
    }
}

/// The files in which a read has found damage, and which the maintenance thread should therefore repair.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Suspect {
    /// The segment with this number, or its index table.
    Segment(u64),
    /// The index of ids and idempotency keys.
    Lookup,
}

/// The error of a read or a write.
#[derive(Debug, thiserror::Error)]
pub(crate) enum StoreError {
    /// A call to the file system has failed.
    #[error("{}: {error}", path.display())]
    Io { path: PathBuf, error: io::Error },
    /// A file is not as it was written.
    #[error("{detail}")]
    Damaged { suspect: Suspect, detail: String },
    /// A damaged transaction was removed and is being fetched again: the reader should wait for it.
    #[error("a damaged transaction has not been fetched again yet")]
    Refetching,
    /// A damaged transaction was removed, and no peer has sent it yet. Unlike with `Refetching`, the reader
    /// does not wait for it, and the caller gets this error.
    #[error(
        "transaction {0} was damaged on the disk of this peer, which has asked other peers for it: try again in a moment"
    )]
    Missing(TxId),
    /// The writer thread has refused an operation, or the disk has too little space for a write.
    #[error("{0}")]
    Refused(StoreFault),
    #[error("the store is closed: the peer is shutting down")]
    Closed,
}

/// Whether the disk or the quota is full, or the file may not grow.
pub(crate) fn is_disk_full(error: &io::Error) -> bool {
    use io::ErrorKind::{FileTooLarge, QuotaExceeded, StorageFull};
    matches!(error.kind(), StorageFull | QuotaExceeded | FileTooLarge)
}

/// Whether the disk cannot read a sector, or the file system finds its checksum wrong.
pub(crate) fn is_unreadable(error: &io::Error) -> bool {
    matches!(Errno::from_io_error(error), Some(Errno::IO | Errno::BADMSG))
}

impl StoreError {
    pub(crate) fn io(path: &Path, error: io::Error) -> Self {
        Self::Io { path: path.to_owned(), error }
    }

    pub(crate) fn damaged(suspect: Suspect, path: &Path, detail: impl std::fmt::Display) -> Self {
        Self::Damaged { suspect, detail: format!("{} is damaged: {detail}", path.display()) }
    }

    /// Turns the I/O error of a read into `Damaged` if the file is missing, too short or unreadable. Other
    /// errors stay as they are, because a lack of permissions, memory or file descriptors says nothing about
    /// the file.
    pub(crate) fn blame(self, suspect: Suspect) -> Self {
        use io::ErrorKind::{NotFound, UnexpectedEof};
        match self {
            Self::Io { path, error }
                if is_unreadable(&error) || matches!(error.kind(), NotFound | UnexpectedEof) =>
            {
                Self::damaged(suspect, &path, error)
            }
            other => other,
        }
    }

    /// Whether this is the I/O error of a sector that the disk cannot read.
    pub(crate) fn is_unreadable_sector(&self) -> bool {
        matches!(self, Self::Io { error, .. } if is_unreadable(error))
    }

    /// Whether a write has failed for lack of disk space, as reported by the disk or by the store's own
    /// accounting.
    pub(crate) fn is_lack_of_room(&self) -> bool {
        matches!(self.to_fault(), StoreFault::Full(_))
    }

    /// The error for the caller of the store.
    pub(crate) fn to_fault(&self) -> StoreFault {
        match self {
            Self::Io { error, .. } if is_disk_full(error) => {
                StoreFault::Full(format!("{self}; accepting again as soon as there is space"))
            }
            Self::Refused(fault) => fault.clone(),
            Self::Damaged { .. } => {
                StoreFault::Failed(format!("{self}; the peer is repairing it: try again in a moment"))
            }
            _ => StoreFault::Failed(self.to_string()),
        }
    }

    /// The error for the user who starts the peer or runs a command on the store of this state directory.
    pub(crate) fn to_open_error(&self, directory: &Path) -> OpenError {
        match self {
            Self::Io { path, error } if is_unreadable(error) => OpenError::unreadable(path, error),
            Self::Io { error, .. }
                if error.kind() == io::ErrorKind::PermissionDenied || is_disk_full(error) =>
            {
                OpenError::of_directory(directory, &io::Error::new(error.kind(), self.to_string()))
            }
            // The message of the fault says that the store accepts writes again once there is space. That is
            // wrong for a program that exits.
            Self::Refused(StoreFault::Full(_)) => {
                OpenError::of_directory(directory, &io::ErrorKind::StorageFull.into())
            }
            _ => OpenError::failed(directory, self),
        }
    }
}

/// Runs a call of a database library that may panic on a damaged file. The error is the panic's message.
pub(crate) fn catch_panic<T>(work: impl FnOnce() -> T) -> Result<T, String> {
    std::panic::catch_unwind(std::panic::AssertUnwindSafe(work)).map_err(|panic| {
        let text = panic.downcast_ref::<String>().map(String::as_str);
        text.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("no reason given").to_owned()
    })
}
