//! Access to the files in the store's folder. The log, the snapshots and the index tables reach the disk only
//! through `Folder`, so that tests can make any call fail, and simulate a power cut between any two calls.
//!
//! `Folder` also caches open files and verified blocks. It can *hold* a file, which means keeping it open
//! until further notice. If another program deletes or replaces a held file, the file is *displaced*: the
//! store can still read it, and writes it back under its name.

use std::collections::BTreeMap;
use std::fs::{File, OpenOptions};
use std::io::{self, ErrorKind, Write as _};
use std::ops::Range;
use std::os::unix::fs::{FileExt as _, MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use bytes::Bytes;
use parking_lot::Mutex;
use quick_cache::Weighter;
use quick_cache::sync::Cache;
use rustix::fs::{AtFlags, CWD, Statx, StatxFlags, statx};
use sorcha_pki::files::inherit_owner;

use crate::error::StoreError;
use crate::read_retries::ReadRetries;
use crate::room::{DiskSpace, Purpose, RESERVE_FILE, Room, SpaceCache};

/// Ends the name of a file until it is complete.
pub(crate) const UNFINISHED_SUFFIX: &str = ".new";
/// Files that stay open for reading; others are opened on demand (guess: an eighth of the usual limit of a
/// process).
const OPEN_FILES_MAX: usize = 128;
/// Memory that the cache needs for a block in addition to the block's bytes (guess).
const BLOCK_OVERHEAD_BYTES: u64 = 96;
/// The usual size of a cached block: a page of an index table.
const BLOCK_BYTES_USUAL: u64 = 4096;
/// Bytes that are copied at a time when a displaced file is written back.
const COPY_BYTES: usize = 1024 * 1024;

/// A call to the file system.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Call {
    Create,
    Read,
    Write,
    Truncate,
    Sync,
    /// Gives an unfinished file its final name.
    Finish,
    Remove,
    SyncFolder,
}

/// Sees every call before it is made. Tests use it to inject faults.
pub(crate) trait Interceptor: Send + Sync {
    /// Runs before a call on the file `name`. If it returns an error, the call is not made and fails with
    /// that error. `bytes` is the range of the file that the call affects.
    fn before(&self, call: Call, name: &str, bytes: Range<u64>) -> io::Result<()>;
    /// The disk space to report instead of the real one. `None`: the real space is measured.
    fn space(&self) -> Option<DiskSpace>;
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
struct BlockKey {
    reader_id: u64,
    /// The number by which the reader knows the block: an offset, or the number of a page.
    block: u64,
}

#[derive(Clone)]
struct BlockWeight;

impl Weighter<BlockKey, Bytes> for BlockWeight {
    fn weight(&self, _: &BlockKey, block: &Bytes) -> u64 {
        block.len() as u64 + BLOCK_OVERHEAD_BYTES
    }
}

/// The folder of a store, with its caches and the accounting of its disk space.
pub(crate) struct Folder {
    path: PathBuf,
    pub(crate) room: Arc<Room>,
    is_read_only: bool,
    interceptor: Option<Arc<dyn Interceptor>>,
    /// The files that are open for reading, by the id of their [`FileReader`].
    open_files: Cache<u64, Arc<File>>,
    /// Parts of files whose checksums are verified.
    blocks: Cache<BlockKey, Bytes, BlockWeight>,
    next_reader_id: AtomicU64,
    /// The held files, by name. They stay open, so that they can be read after another program has deleted
    /// them.
    held_files: Mutex<BTreeMap<String, Arc<File>>>,
    pub(crate) retries: ReadRetries,
}

impl Folder {
    /// Creates no file or folder. `cache_bytes` limits the cache of blocks.
    pub(crate) fn new(path: PathBuf, cache_bytes: u64, interceptor: Option<Arc<dyn Interceptor>>) -> Self {
        // The cache allocates its table in advance, and grows beyond it.
        let blocks_expected = (cache_bytes / BLOCK_BYTES_USUAL).min(4096) as usize;
        let measured = path.clone();
        let injector = interceptor.clone();
        let cache = SpaceCache::default();
        let gauge = move || {
            let injected = injector.as_ref().and_then(|interceptor| interceptor.space());
            injected.or_else(|| cache.get_or_measure(Instant::now(), || DiskSpace::at(&measured)))
        };
        Self {
            room: Arc::new(Room::new(&path, Box::new(gauge))),
            path,
            is_read_only: false,
            interceptor,
            open_files: Cache::new(OPEN_FILES_MAX),
            blocks: Cache::with_weighter(blocks_expected, cache_bytes, BlockWeight),
            next_reader_id: AtomicU64::new(0),
            held_files: Mutex::default(),
            retries: ReadRetries::default(),
        }
    }

    /// Returns the folder `name` in the same state directory, with the same interceptor.
    pub(crate) fn beside(&self, name: &str, cache_bytes: u64) -> Self {
        Self::new(self.path.with_file_name(name), cache_bytes, self.interceptor.clone())
    }

    /// Makes every call except reads fail.
    pub(crate) fn read_only(self) -> Self {
        Self { is_read_only: true, ..self }
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Runs `work`, unless the interceptor or the read-only mode refuses the call. Adds the file's path to
    /// the error.
    fn call<T>(
        &self,
        call: Call,
        name: &str,
        bytes: Range<u64>,
        work: impl FnOnce() -> io::Result<T>,
    ) -> Result<T, StoreError> {
        let allowed = match &self.interceptor {
            _ if self.is_read_only && call != Call::Read => Err(ErrorKind::ReadOnlyFilesystem.into()),
            Some(interceptor) => interceptor.before(call, name, bytes),
            None => Ok(()),
        };
        allowed.and_then(|()| work()).map_err(|error| StoreError::io(&self.path.join(name), error))
    }

    /// The names in the folder, each with the length of its file.
    pub(crate) fn list(&self) -> Result<BTreeMap<String, u64>, StoreError> {
        let mut names = BTreeMap::new();
        let failed = |error| StoreError::io(&self.path, error);
        for entry in std::fs::read_dir(&self.path).map_err(failed)? {
            let entry = entry.map_err(failed)?;
            let path = entry.path();
            // A link to a file on another disk counts as that file.
            match std::fs::metadata(&path) {
                Ok(metadata) => {
                    names.extend(entry.file_name().into_string().map(|name| (name, metadata.len())));
                }
                // The file was deleted after the folder was listed. A broken link, in contrast, is an error.
                Err(error) if error.kind() == ErrorKind::NotFound && !path.is_symlink() => {}
                Err(error) => return Err(StoreError::io(&path, error)),
            }
        }
        Ok(names)
    }

    /// Creates an empty file, in place of any that has this name.
    pub(crate) fn create(self: &Arc<Self>, name: &str) -> Result<FileWriter, StoreError> {
        let file = self
            .call(Call::Create, name, 0..0, || open_or_create(&self.path.join(name), IfExists::Truncate))?;
        Ok(FileWriter::new(self, name, file))
    }

    pub(crate) fn open_writer(self: &Arc<Self>, name: &str) -> Result<FileWriter, StoreError> {
        let file =
            self.call(Call::Create, name, 0..0, || open_or_create(&self.path.join(name), IfExists::Keep))?;
        Ok(FileWriter::new(self, name, file))
    }

    /// A reader that opens its file when it is used.
    pub(crate) fn reader(self: &Arc<Self>, name: String) -> FileReader {
        FileReader { folder: Arc::clone(self), name, id: self.next_reader_id.fetch_add(1, Ordering::Relaxed) }
    }

    pub(crate) fn read_file(&self, name: &str) -> Result<Vec<u8>, StoreError> {
        self.call(Call::Read, name, 0..u64::MAX, || std::fs::read(self.path.join(name)))
    }

    /// Writes and syncs a file under a temporary name, and then renames it. The new name is durable only
    /// after [`Self::sync`].
    pub(crate) fn write_file(self: &Arc<Self>, name: &str, bytes: &[u8]) -> Result<(), StoreError> {
        let unfinished = format!("{name}{UNFINISHED_SUFFIX}");
        let file = self.create(&unfinished)?;
        let written = file.write(0, bytes).and_then(|()| file.sync()).and_then(|()| self.finish(name));
        // If the removal fails too, the next start removes the file.
        written.inspect_err(|_| drop(self.remove(&unfinished)))
    }

    /// Gives the unfinished file of this name its final name.
    pub(crate) fn finish(&self, name: &str) -> Result<(), StoreError> {
        let unfinished = self.path.join(format!("{name}{UNFINISHED_SUFFIX}"));
        self.call(Call::Finish, name, 0..0, || std::fs::rename(unfinished, self.path.join(name)))
    }

    /// Removes a file, if it exists.
    pub(crate) fn remove(&self, name: &str) -> Result<(), StoreError> {
        self.held_files.lock().remove(name);
        self.call(Call::Remove, name, 0..0, || ignore_missing(std::fs::remove_file(self.path.join(name))))
    }

    /// Makes new and removed names durable.
    pub(crate) fn sync(&self) -> Result<(), StoreError> {
        self.call(Call::SyncFolder, "", 0..0, || sync_directory(&self.path))
    }

    /// Whether a file has another hard link, so that removing it frees nothing.
    pub(crate) fn has_other_link(&self, name: &str) -> bool {
        self.path.join(name).metadata().is_ok_and(|file| file.nlink() > 1)
    }

    /// The disk space that the folder's files take, without the placeholder file that reserves space for when
    /// the disk is full.
    pub(crate) fn disk_bytes(&self) -> u64 {
        let mut bytes = 0;
        visit_tree(&self.path, &mut |path, metadata| {
            if !path.ends_with(RESERVE_FILE) {
                // `blocks` counts units of 512 bytes, whatever the block size of the file system is.
                bytes += metadata.blocks() * 512;
            }
        });
        bytes
    }
}

/// Files that are [held](FileReader::hold).
impl Folder {
    fn held(&self, name: &str) -> Option<Arc<File>> {
        self.held_files.lock().get(name).cloned()
    }

    /// Whether a file is held, and its name is gone or leads to another file.
    pub(crate) fn is_displaced(&self, name: &str) -> bool {
        // The minimum length is 0, because only the file's identity matters here.
        self.held(name).is_some_and(|file| !has_name(&file, &self.path.join(name), 0))
    }

    /// Stops holding a file, unless it is displaced: closing a displaced file would lose its content.
    pub(crate) fn release(&self, name: &str) {
        if !self.is_displaced(name) {
            self.held_files.lock().remove(name);
        }
    }

    /// The length of the held file with this name, or else of the file in the folder; 0 if there is neither.
    pub(crate) fn length(&self, name: &str) -> Result<u64, StoreError> {
        let Some(file) = self.held(name) else { return Ok(self.list()?.get(name).copied().unwrap_or(0)) };
        Ok(file.metadata().map_err(|error| StoreError::io(&self.path.join(name), error))?.len())
    }

    /// Writes a displaced file back under its name, durably, and holds the copy instead.
    pub(crate) fn write_back(self: &Arc<Self>, name: &str) -> Result<(), StoreError> {
        let length = self.length(name)?;
        let unfinished = format!("{name}{UNFINISHED_SUFFIX}");
        // This counts as a compaction, because closing the deleted file frees as much space as the copy
        // takes.
        self.room.check(Purpose::Compaction, length)?;
        let _loan = self.room.lend_to_compaction(length);
        let source = self.reader(name.to_owned());
        let copy = self.create(&unfinished)?;
        let copy_and_rename = || {
            for offset in (0..length).step_by(COPY_BYTES) {
                let bytes = source.read(offset, COPY_BYTES.min((length - offset) as usize))?;
                copy.write(offset, &bytes)?;
            }
            copy.sync()?;
            self.finish(name)
        };
        copy_and_rename().inspect_err(|_| drop(self.remove(&unfinished)))?;
        let deleted = self.held_files.lock().insert(name.to_owned(), Arc::new(copy.file));
        // The deleted file takes space until its readers have closed it.
        if let Some(deleted) = &deleted {
            self.open_files.retain(|_, file| !Arc::ptr_eq(deleted, file));
        }
        self.sync()
    }
}

/// Whether `path` still leads to the open `file`, and the file has at least `length_min` bytes. If that
/// cannot be checked, the result is true unless `path` is missing.
fn has_name(file: &File, path: &Path, length_min: u64) -> bool {
    match (file.metadata(), std::fs::metadata(path)) {
        (Ok(open), Ok(named)) => {
            (open.dev(), open.ino()) == (named.dev(), named.ino()) && open.len() >= length_min
        }
        (_, named) => !named.is_err_and(|error| error.kind() == ErrorKind::NotFound),
    }
}

/// Identifies a file, whatever its name is.
#[derive(Clone, Copy, PartialEq, Eq)]
struct FileId {
    device: (u32, u32),
    inode: u64,
}

impl From<Statx> for FileId {
    fn from(status: Statx) -> Self {
        Self { device: (status.stx_dev_major, status.stx_dev_minor), inode: status.stx_ino }
    }
}

pub(crate) struct FileWriter {
    folder: Arc<Folder>,
    name: String,
    file: File,
    /// `None` on a system without `statx`.
    id: Option<FileId>,
}

impl FileWriter {
    fn new(folder: &Arc<Folder>, name: &str, file: File) -> Self {
        let id = statx(&file, "", AtFlags::EMPTY_PATH, StatxFlags::INO).ok().map(FileId::from);
        Self { folder: Arc::clone(folder), name: name.to_owned(), file, id }
    }

    /// Whether the file still has its name and at least `length_min` bytes. False means that another program
    /// has deleted, replaced or truncated it.
    pub(crate) fn is_in_place(&self, length_min: u64) -> bool {
        let path = self.folder.path.join(&self.name);
        // Try `statx` first, which need not read timestamps. Once they are read, Linux (since 6.13) updates
        // the inode's times with the very next write.
        let is_unchanged = statx(CWD, &path, AtFlags::empty(), StatxFlags::INO | StatxFlags::SIZE)
            .is_ok_and(|named| named.stx_size >= length_min && self.id == Some(FileId::from(named)));
        is_unchanged || has_name(&self.file, &path, length_min)
    }

    pub(crate) fn length(&self) -> Result<u64, StoreError> {
        let failed = |error| StoreError::io(&self.folder.path.join(&self.name), error);
        Ok(self.file.metadata().map_err(failed)?.len())
    }

    pub(crate) fn write(&self, offset: u64, bytes: &[u8]) -> Result<(), StoreError> {
        let range = offset..offset + bytes.len() as u64;
        self.folder.call(Call::Write, &self.name, range, || self.file.write_all_at(bytes, offset))
    }

    pub(crate) fn truncate(&self, length: u64) -> Result<(), StoreError> {
        self.folder.call(Call::Truncate, &self.name, length..u64::MAX, || self.file.set_len(length))
    }

    pub(crate) fn sync(&self) -> Result<(), StoreError> {
        self.folder.call(Call::Sync, &self.name, 0..0, || self.file.sync_data())
    }
}

/// Reads one file at any offset, from any thread.
pub(crate) struct FileReader {
    folder: Arc<Folder>,
    name: String,
    /// Identifies this reader's entries in the folder's caches.
    id: u64,
}

impl FileReader {
    pub(crate) fn path(&self) -> PathBuf {
        self.folder.path.join(&self.name)
    }

    fn open(&self) -> io::Result<Arc<File>> {
        let open = || self.folder.held(&self.name).map_or_else(|| File::open(self.path()).map(Arc::new), Ok);
        self.folder.open_files.get_or_insert_with(&self.id, open)
    }

    /// Keeps the file open until the folder removes or releases it. Does nothing if the file cannot be
    /// opened.
    pub(crate) fn hold(&self) {
        if self.folder.held(&self.name).is_none()
            && let Ok(file) = self.open()
        {
            self.folder.held_files.lock().insert(self.name.clone(), file);
        }
    }

    pub(crate) fn read(&self, offset: u64, length: usize) -> Result<Vec<u8>, StoreError> {
        self.folder.call(Call::Read, &self.name, offset..offset + length as u64, || {
            let file = self.open()?;
            let mut bytes = vec![0; length];
            file.read_exact_at(&mut bytes, offset)?;
            Ok(bytes)
        })
    }

    /// Returns a cached block. `number` identifies it within this file. If the cache lacks the block, `load`
    /// reads and verifies it.
    pub(crate) fn cached(
        &self,
        number: u64,
        load: impl FnOnce() -> Result<Bytes, StoreError>,
    ) -> Result<Bytes, StoreError> {
        let key = BlockKey { reader_id: self.id, block: number };
        if let Some(block) = self.folder.blocks.get(&key) {
            return Ok(block);
        }
        load().inspect(|block| self.folder.blocks.insert(key, block.clone()))
    }
}

impl Drop for FileReader {
    // A removed file takes space until it is closed.
    fn drop(&mut self) {
        self.folder.open_files.remove(&self.id);
    }
}

/// What [`open_or_create`] does with the content of a file that exists.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum IfExists {
    Truncate,
    Keep,
}

/// Opens a file for reading and writing. A missing file is created with access for its owner only. Under
/// `sudo`, the file is given to the owner of the directory.
pub(crate) fn open_or_create(path: &Path, if_exists: IfExists) -> io::Result<File> {
    let truncate = if_exists == IfExists::Truncate;
    let file =
        OpenOptions::new().read(true).write(true).create(true).truncate(truncate).mode(0o600).open(path)?;
    inherit_owner(&file, path);
    Ok(file)
}

/// Makes the names in a directory durable. An empty path means the current directory.
pub(crate) fn sync_directory(directory: &Path) -> io::Result<()> {
    let is_current = directory.as_os_str().is_empty();
    File::open(if is_current { Path::new(".") } else { directory })?.sync_all()
}

/// Turns the error "not found" of a removal into a success.
pub(crate) fn ignore_missing(removed: io::Result<()>) -> io::Result<()> {
    removed.or_else(|error| if error.kind() == ErrorKind::NotFound { Ok(()) } else { Err(error) })
}

/// Under `sudo`, gives a folder and all that it holds to the owner of the directory above it.
pub(crate) fn inherit_owner_of_tree(path: &Path) {
    if rustix::process::geteuid().is_root() {
        visit_tree(path, &mut |path, metadata| {
            if (metadata.is_file() || metadata.is_dir())
                && let Ok(file) = File::open(path)
            {
                inherit_owner(&file, path);
            }
        });
    }
}

/// Visits a path, and then everything below it that can be read. Follows no link.
fn visit_tree(path: &Path, visit: &mut impl FnMut(&Path, &std::fs::Metadata)) {
    let Ok(metadata) = std::fs::symlink_metadata(path) else { return };
    visit(path, &metadata);
    if metadata.is_dir() {
        for entry in std::fs::read_dir(path).into_iter().flatten().flatten() {
            visit_tree(&entry.path(), visit);
        }
    }
}

/// Writes a small file, and makes it and its name durable.
pub(crate) fn write_synced(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let mut file = open_or_create(path, IfExists::Truncate)?;
    file.write_all(bytes)?;
    file.sync_all()?;
    path.parent().map_or(Ok(()), sync_directory)
}
