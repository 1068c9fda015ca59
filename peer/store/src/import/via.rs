//! `sorcha-peer store import --via FOLDER`, for a disk that cannot hold both the old store of version 0.1.0
//! and its converted copy. The old files move to `FOLDER` on another disk, and symbolic links take their
//! place. After the import, the moved files are deleted.
//!
//! A link replaces its file atomically, once the copy is verified. Version 0.1.0 can therefore still start
//! after an interruption at any point.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, Read as _};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use twox_hash::XxHash3_64;

use super::old::schema::{DATABASE_FILE, JOURNAL_FILE};
use crate::error::OpenError;
use crate::folder::{IfExists, UNFINISHED_SUFFIX, ignore_missing, open_or_create, sync_directory};
use crate::room::{DiskSpace, MIB};

const COMPARED_BYTES: u64 = 1024 * 1024;

/// The place on another disk for the old files of the state directory `directory`.
pub(crate) struct Detour {
    directory: PathBuf,
    /// A subfolder of `--via`. Its name has a hash of `directory`, so that several peers can share `--via`.
    folder: PathBuf,
}

impl Detour {
    pub(crate) fn new(directory: &Path, via: &Path) -> Result<Self, OpenError> {
        let directory =
            directory.canonicalize().map_err(|error| OpenError::of_directory(directory, &error))?;
        let via = via.canonicalize().map_err(|error| {
            OpenError::Unusable(format!(
                "--via {} cannot be used ({error}): name a folder that exists on another disk",
                via.display()
            ))
        })?;
        let folder =
            via.join(format!("sorcha-import-{:016x}", XxHash3_64::oneshot(directory.as_os_str().as_bytes())));
        Ok(Self { directory, folder })
    }

    /// Moves the files that are not links yet, for an import that needs `needed_bytes` of free space.
    pub(crate) fn move_old_files(&self, needed_bytes: u64) -> Result<(), OpenError> {
        let via = self.folder.parent().unwrap_or(&self.folder);
        let length = |file: &str| {
            self.directory
                .join(file)
                .symlink_metadata()
                .ok()
                .filter(std::fs::Metadata::is_file)
                .map(|file| file.len())
        };
        let files: Vec<(&str, u64)> = [DATABASE_FILE, JOURNAL_FILE]
            .into_iter()
            .filter_map(|file| Some((file, length(file)?)))
            .collect();
        let refuse = |detail: &dyn std::fmt::Display| {
            OpenError::Unusable(format!(
                "the store cannot be moved to {} ({detail}): name a folder on another disk; nothing is lost",
                via.display()
            ))
        };
        let device = |path: &Path| path.metadata().map(|metadata| metadata.dev()).ok();
        let lacks_room = DiskSpace::at(via).is_some_and(|space| space.free_bytes < needed_bytes);
        if !files.is_empty() && lacks_room && device(via) == device(&self.directory) {
            return Err(refuse(&"it is on the same disk"));
        }
        for (file, length) in files {
            self.check_unused(file)?;
            ignore_missing(std::fs::remove_file(self.unfinished_copy(file)))
                .map_err(|error| refuse(&error))?;
            if let Some(DiskSpace { free_bytes, .. }) =
                DiskSpace::at(via).filter(|space| space.free_bytes < length)
            {
                return Err(refuse(&format_args!(
                    "it needs {} MiB, and {} MiB are free",
                    length.div_ceil(MIB),
                    free_bytes / MIB
                )));
            }
            self.move_file(file).map_err(|error| refuse(&error))?;
        }
        Ok(())
    }

    fn unfinished_copy(&self, file: &str) -> PathBuf {
        self.folder.join(format!("{file}{UNFINISHED_SUFFIX}"))
    }

    /// Fails if the move would overwrite a different file. That file may be all that is left of the store.
    fn check_unused(&self, file: &str) -> Result<(), OpenError> {
        let original = self.directory.join(file);
        let moved = self.folder.join(file);
        if !moved.exists() || have_same_content(&original, &moved).unwrap_or(false) {
            return Ok(());
        }
        let original = original.display();
        let moved = moved.display();
        Err(OpenError::Unusable(format!(
            "an earlier import has moved a store to {moved}, and {original} is another one: to import the moved one, replace {original} with a link to it; otherwise delete the moved one"
        )))
    }

    fn move_file(&self, file: &str) -> io::Result<()> {
        let original = self.directory.join(file);
        let unfinished = self.unfinished_copy(file);
        let copy = self.folder.join(file);
        sorcha_pki::files::make_directory(&self.folder).map_err(io::Error::other)?;
        let mut written = open_or_create(&unfinished, IfExists::Truncate)?;
        io::copy(&mut File::open(&original)?, &mut written)?;
        written.sync_all()?;
        // Drop the copy from the page cache, so that the comparison reads the disk. The system may ignore
        // this.
        let _dropped = rustix::fs::fadvise(&written, 0, None, rustix::fs::Advice::DontNeed);
        if !have_same_content(&original, &unfinished)? {
            return Err(io::Error::other("the copy differs from the original"));
        }
        std::fs::rename(unfinished, &copy)?;
        sync_directory(&self.folder)?;
        self.folder.parent().map_or(Ok(()), sync_directory)?;
        let link = self.directory.join(format!("{file}{UNFINISHED_SUFFIX}"));
        ignore_missing(std::fs::remove_file(&link))?;
        std::os::unix::fs::symlink(copy, &link)?;
        std::fs::rename(link, original)?;
        sync_directory(&self.directory)
    }

    /// The moved files to which links in the state directory lead.
    pub(crate) fn linked_files(&self) -> BTreeSet<PathBuf> {
        let entries = std::fs::read_dir(&self.directory).into_iter().flatten().flatten();
        let targets = entries.filter_map(|entry| entry.path().read_link().ok());
        targets.filter(|target| target.starts_with(&self.folder)).collect()
    }

    /// Deletes the moved files that were imported. A file stays if a link still leads to it, because an
    /// import keeps the files of a damaged store. Returns a note for the user if the folder has other files.
    pub(crate) fn remove_imported(&self, imported: &BTreeSet<PathBuf>) -> Option<String> {
        let linked = self.linked_files();
        for file in imported.difference(&linked) {
            let _stays = std::fs::remove_file(file);
        }
        let has_others = linked.is_empty() && ignore_missing(std::fs::remove_dir(&self.folder)).is_err();
        has_others.then(|| {
            let folder = self.folder.display();
            format!("{folder} has files that this run has not imported: delete them if the store is complete")
        })
    }
}

fn have_same_content(one: &Path, other: &Path) -> io::Result<bool> {
    let one = File::open(one)?;
    let other = File::open(other)?;
    let read = |file: &File| {
        let mut bytes = Vec::new();
        file.take(COMPARED_BYTES).read_to_end(&mut bytes).map(|_| bytes)
    };
    loop {
        let bytes = read(&one)?;
        if bytes != read(&other)? {
            return Ok(false);
        }
        if bytes.is_empty() {
            return Ok(true);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_folder_on_the_same_disk_is_refused_only_if_files_must_move_to_make_room() {
        let directory = tempfile::tempdir().expect("a directory");
        let detour = Detour::new(directory.path(), directory.path()).expect("usable");
        std::fs::write(directory.path().join(DATABASE_FILE), "old").expect("written");
        let refusal = detour.move_old_files(u64::MAX).expect_err("refused");
        assert!(refusal.to_string().contains("on the same disk"), "{refusal}");
        detour.move_old_files(0).expect("moved");
        detour.move_old_files(u64::MAX).expect("nothing is left to move");
        // The file stays while a link leads to it.
        assert_eq!(detour.remove_imported(&detour.linked_files()), None);
        assert_eq!(std::fs::read(directory.path().join(DATABASE_FILE)).expect("readable"), b"old");
    }

    #[test]
    fn files_are_compared_up_to_their_ends() {
        let [one, other] = [1, 2].map(|more| {
            let file = tempfile::NamedTempFile::new().expect("a file");
            file.as_file().set_len(COMPARED_BYTES + more).expect("longer");
            file
        });
        assert!(have_same_content(one.path(), one.path()).expect("readable"));
        assert!(!have_same_content(one.path(), other.path()).expect("readable"));
    }
}
