//! A backup in a directory. An object is written to `unfinished/`, synced, and renamed.
//!
//! What root creates gets the owner of the folder around it, so that one run under `sudo` does not shut that
//! user's writer out. Files and folders that other programs have left are neither opened nor deleted.

use std::fs::{self, DirBuilder, File};
use std::io::{self, ErrorKind, Read as _, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::UNIX_EPOCH;

use bytes::Bytes;
use sorcha_cli::Failure;
use sorcha_pki::files::inherit_owner;

use super::storage::{Deletion, Refusal, Storage, Version, VersionList};
use super::volumes;
use crate::names::{is_object_file, is_own_folder};

/// Each file in it is locked by the writer that works on it.
const UNFINISHED_FOLDER: &str = "unfinished";
/// Bodies are not for all users of the machine.
const FOLDER_MODE: u32 = 0o770;
const FILE_MODE: u32 = 0o640;

/// A storage without versions and locks.
#[derive(Debug, Clone)]
pub(super) struct Directory {
    root: PathBuf,
    /// Whether the last write has failed for lack of room.
    is_full: Arc<AtomicBool>,
}

fn is_lack_of_room(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded)
}

fn if_found<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => Ok(None),
        other => other.map(Some),
    }
}

/// Creates a folder durably, unless it exists.
fn create_folder(folder: &Path) -> io::Result<()> {
    match DirBuilder::new().mode(FOLDER_MODE).create(folder) {
        Err(error) if error.kind() == ErrorKind::AlreadyExists => Ok(()),
        Err(error) => Err(error),
        Ok(()) => {
            inherit_owner(&File::open(folder)?, folder);
            File::open(folder.join(".."))?.sync_all()
        }
    }
}

/// Whether a file has the name of an object, followed by the id of a writer's process.
fn is_unfinished_object(name: &str) -> bool {
    name.rsplit_once('.')
        .is_some_and(|(object, process)| is_object_file(object) && process.parse::<u32>().is_ok())
}

fn describe_file(path: String, metadata: &fs::Metadata) -> Version {
    let written = metadata.modified().ok().and_then(|time| time.duration_since(UNIX_EPOCH).ok());
    let written_unix_ms = written.unwrap_or_default().as_millis() as u64;
    Version { path, id: None, bytes: Some(metadata.len()), written_unix_ms }
}

impl Directory {
    pub(super) fn new(root: &Path) -> Self {
        Self { root: root.to_owned(), is_full: Arc::default() }
    }

    /// Runs work on a thread that may block.
    async fn call<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Self) -> io::Result<T> + Send + 'static,
    ) -> Result<T, Failure> {
        let this = self.clone();
        tokio::task::spawn_blocking(move || work(&this).map_err(|error| this.explain(&error)))
            .await
            .map_err(Failure::failed)?
    }

    fn explain(&self, error: &io::Error) -> Failure {
        let root = self.root.display();
        Failure::Failed(match error.kind() {
            _ if is_lack_of_room(error) => {
                format!("the volume of {root} is full: enlarge it")
            }
            ErrorKind::NotFound => {
                format!("the directory {root} does not exist: check its name, and that its volume is mounted")
            }
            ErrorKind::PermissionDenied if matches!(self.root.try_exists(), Ok(false)) => format!(
                "the directory {root} does not exist, and this user may not create it: check its name, and that its volume is mounted"
            ),
            ErrorKind::PermissionDenied => {
                format!("this user may not use the directory {root}: change its owner or its mode")
            }
            ErrorKind::ReadOnlyFilesystem => format!(
                "the directory {root} is missing or read-only: check its volume, and for the peer's service run `sorcha-peer config check`"
            ),
            _ => format!("the directory {root} cannot be used: {error}"),
        })
    }

    fn remove_unfinished_files(&self) -> io::Result<()> {
        for entry in if_found(fs::read_dir(self.root.join(UNFINISHED_FOLDER)))?.into_iter().flatten() {
            let entry = entry?;
            let path = entry.path();
            if is_unfinished_object(&entry.file_name().to_string_lossy())
                && if_found(File::options().write(true).open(&path))?
                    .is_some_and(|file| file.try_lock().is_ok())
            {
                if_found(fs::remove_file(path))?;
            }
        }
        Ok(())
    }

    fn list_files(&self, prefix: String) -> io::Result<Vec<Version>> {
        // A missing folder is empty, but a missing root is an error.
        fs::read_dir(&self.root)?;
        if !prefix.is_empty() && !prefix.ends_with('/') {
            let file = if_found(fs::metadata(self.root.join(&prefix)))?.filter(fs::Metadata::is_file);
            return Ok(file.map(|metadata| describe_file(prefix, &metadata)).into_iter().collect());
        }
        let mut folders = vec![prefix];
        let mut files = Vec::new();
        while let Some(folder) = folders.pop() {
            for entry in if_found(fs::read_dir(self.root.join(&folder)))?.into_iter().flatten() {
                let entry = entry?;
                let path = format!("{folder}{}", entry.file_name().to_string_lossy());
                match if_found(entry.metadata())? {
                    Some(metadata) if !metadata.is_dir() => files.push(describe_file(path, &metadata)),
                    Some(_) if is_own_folder(&path) => folders.push(path + "/"),
                    _ => {}
                }
            }
        }
        Ok(files)
    }

    fn read_file(&self, path: &str, bytes_max: u64) -> io::Result<Option<Bytes>> {
        let Some(file) = if_found(File::open(self.root.join(path)))? else { return Ok(None) };
        let mut content = Vec::with_capacity(file.metadata()?.len().min(bytes_max) as usize);
        file.take(bytes_max).read_to_end(&mut content)?;
        Ok(Some(content.into()))
    }

    fn write_file(&self, path: &str, content: &[u8]) -> io::Result<()> {
        // An empty mount point lacks this folder, so nothing is written beneath a volume that has been
        // unmounted.
        fs::metadata(self.root.join(UNFINISHED_FOLDER))?;
        let (folders, name) = path.rsplit_once('/').unwrap_or(("", path));
        let mut folder = self.root.clone();
        for part in folders.split_terminator('/') {
            folder.push(part);
            create_folder(&folder)?;
        }
        let unfinished = self.root.join(UNFINISHED_FOLDER).join(format!("{name}.{}", std::process::id()));
        let written = File::options()
            .write(true)
            .create(true)
            .truncate(true)
            .mode(FILE_MODE)
            .open(&unfinished)
            .and_then(|mut file| {
                // Some network file systems have no locks.
                let _locked = file.try_lock();
                inherit_owner(&file, &unfinished);
                file.write_all(content)?;
                file.sync_all()?;
                fs::rename(&unfinished, folder.join(name))
            });
        if written.is_err() {
            let _left = fs::remove_file(unfinished);
        }
        written.and_then(|()| File::open(folder)?.sync_all())
    }

    fn delete_file(&self, path: &str) -> io::Result<Deletion> {
        let file = self.root.join(path);
        match if_found(fs::remove_file(&file)) {
            Err(error) if error.kind() == ErrorKind::PermissionDenied => {
                Ok(Deletion::Refused(Refusal::Denied { right: "to write to its folder" }))
            }
            Err(error) => Err(error),
            Ok(None) => Ok(Deletion::Deleted),
            // A body must not return with a power failure after its erasure is recorded as done.
            Ok(Some(())) => {
                File::open(file.parent().unwrap_or(&self.root))?.sync_all().map(|()| Deletion::Deleted)
            }
        }
    }
}

#[tonic::async_trait]
impl Storage for Directory {
    async fn list(&self, prefix: &str) -> Result<VersionList, Failure> {
        let prefix = prefix.to_owned();
        let versions = self.call(move |it| it.list_files(prefix)).await?;
        Ok(VersionList { versions, is_current_only: false })
    }

    async fn read(&self, path: &str, _: Option<&str>, bytes_max: u64) -> Result<Option<Bytes>, Failure> {
        let path = path.to_owned();
        self.call(move |it| it.read_file(&path, bytes_max)).await
    }

    async fn write(&self, path: &str, content: Bytes) -> Result<(), Failure> {
        let path = path.to_owned();
        self.call(move |it| {
            let written = it.write_file(&path, &content);
            it.is_full.store(written.as_ref().is_err_and(is_lack_of_room), Ordering::Relaxed);
            written
        })
        .await
    }

    fn is_full(&self) -> bool {
        self.is_full.load(Ordering::Relaxed)
    }

    async fn delete(&self, version: &Version) -> Result<Deletion, Failure> {
        let path = version.path.clone();
        self.call(move |it| it.delete_file(&path)).await
    }

    /// Creates only the last part of the path. If more is missing, a volume is probably not mounted.
    async fn create(&self) -> Result<(), Failure> {
        self.call(|it| {
            volumes::require_mounted(&it.root)?;
            create_folder(&it.root)?;
            create_folder(&it.root.join(UNFINISHED_FOLDER))
        })
        .await
    }

    async fn remove_unfinished(&self) -> Result<(), Failure> {
        self.call(Self::remove_unfinished_files).await
    }
}
