//! A backup in a directory. An object is written to `unfinished/`, synced, and renamed.

use std::fs::{self, DirBuilder, File};
use std::io::{self, ErrorKind, Read as _, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use sorcha_cli::Failure;

use super::deletion::Deletion;

/// Each file in it is locked by the writer that works on it.
const UNFINISHED_FOLDER: &str = "unfinished";
/// Bodies are not for all users of the machine.
const FOLDER_MODE: u32 = 0o770;
const FILE_MODE: u32 = 0o640;

#[derive(Debug)]
pub(super) struct Directory {
    root: PathBuf,
}

fn if_found<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        other => other.map(Some),
    }
}

/// Creates a folder durably, unless it exists.
fn create_folder(folder: &Path) -> io::Result<()> {
    match DirBuilder::new().mode(FOLDER_MODE).create(folder) {
        Err(error) if error.kind() == ErrorKind::AlreadyExists => Ok(()),
        Err(error) => Err(error),
        Ok(()) => File::open(folder.join(".."))?.sync_all(),
    }
}

impl Directory {
    pub(super) fn new(root: &Path) -> Self {
        Self { root: root.to_owned() }
    }

    /// Runs work on a thread that may block.
    pub(super) async fn call<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&Self) -> io::Result<T> + Send + 'static,
    ) -> Result<T, Failure> {
        let this = Arc::clone(self);
        tokio::task::spawn_blocking(move || work(&this).map_err(|error| this.explain(&error)))
            .await
            .map_err(Failure::failed)?
    }

    pub(super) fn explain(&self, error: &io::Error) -> Failure {
        let root = self.root.display();
        Failure::Failed(match error.kind() {
            ErrorKind::StorageFull | ErrorKind::QuotaExceeded => {
                format!("the volume of {root} is full: enlarge it")
            }
            ErrorKind::NotFound => {
                format!("the directory {root} does not exist: check its name, and that its volume is mounted")
            }
            ErrorKind::PermissionDenied => {
                format!("this user may not use the directory {root}: change its owner or its mode")
            }
            _ => format!("the directory {root} cannot be used: {error}"),
        })
    }

    /// Creates the last part of the path only: more is missing if a volume is not mounted.
    pub(super) fn prepare(&self) -> io::Result<()> {
        let unfinished = self.root.join(UNFINISHED_FOLDER);
        create_folder(&self.root)?;
        create_folder(&unfinished)?;
        for entry in fs::read_dir(unfinished)? {
            let path = entry?.path();
            if if_found(File::options().write(true).open(&path))?.is_some_and(|file| file.try_lock().is_ok())
            {
                if_found(fs::remove_file(path))?;
            }
        }
        Ok(())
    }

    pub(super) fn list(&self, folder: &str, mut visit: impl FnMut(&str, u64)) -> io::Result<()> {
        fs::metadata(&self.root)?;
        let mut folders = vec![folder.to_owned()];
        while let Some(folder) = folders.pop() {
            for entry in if_found(fs::read_dir(self.root.join(&folder)))?.into_iter().flatten() {
                let entry = entry?;
                let path = format!("{folder}/{}", entry.file_name().to_string_lossy());
                match if_found(entry.metadata())? {
                    Some(metadata) if metadata.is_dir() => folders.push(path),
                    Some(metadata) => visit(&path, metadata.len()),
                    None => {}
                }
            }
        }
        Ok(())
    }

    pub(super) fn read(&self, path: &str, bytes_max: u64) -> io::Result<Option<Bytes>> {
        let Some(file) = if_found(File::open(self.root.join(path)))? else { return Ok(None) };
        let mut content = Vec::with_capacity(file.metadata()?.len().min(bytes_max) as usize);
        file.take(bytes_max).read_to_end(&mut content)?;
        Ok(Some(content.into()))
    }

    pub(super) fn write(&self, path: &str, content: &[u8]) -> io::Result<()> {
        let (folders, name) = path.rsplit_once('/').unwrap_or(("", path));
        let mut folder = self.root.clone();
        for part in folders.split('/') {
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
                file.write_all(content)?;
                file.sync_all()?;
                fs::rename(&unfinished, folder.join(name))
            });
        if written.is_err() {
            let _left = fs::remove_file(unfinished);
        }
        written.and_then(|()| File::open(folder)?.sync_all())
    }

    pub(super) fn delete(&self, path: &str) -> io::Result<Deletion> {
        let file = self.root.join(path);
        match if_found(fs::remove_file(&file)) {
            Err(error) if error.kind() == ErrorKind::PermissionDenied => Ok(Deletion::Refused),
            Err(error) => Err(error),
            Ok(None) => Ok(Deletion::Deleted),
            // A body must not return with a power failure after its erasure is recorded as done.
            Ok(Some(())) => {
                File::open(file.parent().unwrap_or(&self.root))?.sync_all().map(|()| Deletion::Deleted)
            }
        }
    }
}
