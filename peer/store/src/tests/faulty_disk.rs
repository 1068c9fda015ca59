//! A real directory whose calls can fail, and images of what a kill or a power failure leaves of it.
//!
//! The disk notes the content of each file at its last sync, and the names at the last sync of the folder.
//! After a power failure each page, length and name is as it was then or as it is now, independently of all
//! others.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use rustix::io::Errno;
use tempfile::TempDir;

use super::{Transaction, open_with, usual_settings};
use crate::directory::{STORE_FOLDER, create_store};
use crate::folder::{Call, Interceptor};
use crate::limits::Limits;
use crate::log::tail::TAIL_FILE;
use crate::open::Settings;
use crate::room::{DiskSpace, RESERVE_FILE};
use crate::{OpenError, Store, check};

pub(super) const PAGE_BYTES: usize = 4096;
pub(super) const ALL_BYTES: Range<u64> = 0..u64::MAX;

/// The seeds of a seeded test; `SORCHA_STORE_SEEDS` sets another number of them.
pub(super) fn seeds(usual: u64) -> Range<u64> {
    0..std::env::var("SORCHA_STORE_SEEDS")
        .ok()
        .and_then(|text| text.parse().ok())
        .unwrap_or(sorcha_test_size::scale(usual))
}

/// In memory where the system has such a folder, because these tests sync thousands of times.
pub(super) fn temporary_directory() -> TempDir {
    tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir()).expect("a directory")
}

/// A segment is sealed at so many transactions, each seal writes a run of the lookup, no idempotency key
/// expires, and an unreadable page is given up at once.
pub(super) fn settings(segment_entries: usize) -> Settings {
    let limits = Limits {
        segment_entries,
        part_entries: 4,
        run_entries: 4,
        read_patience: Duration::ZERO,
        ..Limits::default()
    };
    Settings { limits, ..usual_settings() }
}

/// The position of a transaction, as other peers read it. Panics if the store returns other bytes than it was
/// given.
pub(super) fn read_position(store: &Store, (envelope, body): &Transaction) -> Option<u64> {
    let stored = store.transactions(&[envelope.id()], u64::MAX).expect("readable").remove(0)?;
    assert!(stored.envelope == *envelope && stored.body.as_ref() == Some(body.bytes()), "wrong bytes");
    let (chunk, ..) = store.chunk(&envelope.id(), 0).expect("readable")?;
    assert!(body.bytes().starts_with(&chunk), "a wrong chunk");
    Some(stored.position)
}

#[track_caller]
pub(super) fn assert_intact(directory: &Path) {
    assert_eq!(check(directory).expect("checked").faults, []);
}

/// The files below a state directory, by their relative paths, without the lock file and the reserve.
#[derive(Clone, Default, PartialEq, Eq)]
pub(super) struct Image(pub(super) BTreeMap<String, Vec<u8>>);

impl Image {
    /// The files as they are, which is what a kill leaves.
    pub(super) fn read(directory: &Path) -> Self {
        let mut image = Self::default();
        image.add_folder(directory, "");
        image.0.remove("store.lock");
        image.0.remove(&format!("{STORE_FOLDER}/{RESERVE_FILE}"));
        image
    }

    fn add_folder(&mut self, folder: &Path, prefix: &str) {
        for entry in std::fs::read_dir(folder).into_iter().flatten().flatten() {
            let name = format!("{prefix}{}", entry.file_name().display());
            if entry.path().is_dir() {
                self.add_folder(&entry.path(), &format!("{name}/"));
            } else if let Ok(bytes) = std::fs::read(entry.path()) {
                self.0.insert(name, bytes);
            }
        }
    }

    /// The paths that contain a text.
    pub(super) fn names(&self, part: &str) -> Vec<String> {
        self.0.keys().filter(|name| name.contains(part)).cloned().collect()
    }

    /// A new state directory with these files.
    pub(super) fn restore(&self) -> TempDir {
        let directory = temporary_directory();
        for (name, bytes) in &self.0 {
            let path = directory.path().join(name);
            std::fs::create_dir_all(path.parent().expect("a folder")).expect("created");
            std::fs::write(path, bytes).expect("written");
        }
        directory
    }
}

/// Calls that fail.
pub(super) struct Failure {
    pub(super) call: Call,
    /// A part of the names of the files concerned.
    pub(super) name: String,
    /// Only reads that touch these bytes fail. They succeed again once the bytes are written anew.
    pub(super) bytes: Range<u64>,
    pub(super) errno: Errno,
    /// How many more calls fail.
    pub(super) times: u64,
}

impl Failure {
    /// Every such call fails with EIO.
    pub(super) fn of(call: Call, name: &str) -> Self {
        Self { call, name: name.to_owned(), bytes: ALL_BYTES, errno: Errno::IO, times: u64::MAX }
    }
}

/// What a test sets and reads.
#[derive(Default)]
pub(super) struct Controls {
    pub(super) failures: Vec<Failure>,
    /// Calls that `failures` have made fail.
    pub(super) failed_calls: u64,
    /// Bytes that the files may have together.
    pub(super) capacity_bytes: Option<u64>,
    pub(super) reports_capacity: bool,
    /// These syncs of these files, by a part of their names, have no effect.
    pub(super) omitted_sync: Option<(Call, &'static str)>,
    /// While it is set, the power is cut before every call but reads, and the image gets this label.
    pub(super) image_label: Option<usize>,
    pub(super) images: Vec<(usize, Image)>,
    pub(super) files_read: BTreeSet<String>,
}

/// A file, whatever its name. It stays open, so that it outlasts its removal and its number is not used
/// again.
struct Inode {
    file: File,
    synced: Vec<u8>,
    /// Bytes whose sync has failed. As in Linux, no later sync writes them unless they are written again.
    dropped: Range<u64>,
}

impl Inode {
    fn content(&self) -> Vec<u8> {
        let mut bytes = vec![0; self.file.metadata().expect("an open file").len() as usize];
        let length = self.file.read_at(&mut bytes, 0).expect("readable");
        bytes.truncate(length);
        bytes
    }

    fn sync(&mut self) {
        self.synced = self.content();
        let end = self.synced.len().min(self.dropped.end as usize);
        self.synced[end.min(self.dropped.start as usize)..end].fill(0);
    }

    /// What a power failure leaves if each unsynced change is kept with this probability.
    fn after_power_failure(&self, rng: &mut StdRng, kept: f64) -> Vec<u8> {
        let mut left = self.synced.clone();
        let current = self.content();
        if current == left {
            return left;
        }
        if rng.random_bool(kept.sqrt()) {
            let is_torn = current.len() > left.len() && rng.random_bool((1.0 - kept) / 2.0);
            left.resize(if is_torn { rng.random_range(left.len()..current.len()) } else { current.len() }, 0);
        }
        for (old, new) in left.chunks_mut(PAGE_BYTES).zip(current.chunks(PAGE_BYTES)) {
            if rng.random_bool(kept) {
                let length = old.len().min(new.len());
                old[..length].copy_from_slice(&new[..length]);
            }
        }
        left
    }
}

struct State {
    folder: PathBuf,
    controls: Controls,
    inodes: BTreeMap<u64, Inode>,
    synced_names: BTreeMap<String, u64>,
    /// What the file `tail` has had since its last sync.
    tails: Vec<Vec<u8>>,
    rng: StdRng,
}

impl State {
    fn inode(&mut self, name: &str) -> Option<(u64, &mut Inode)> {
        let file = File::open(self.folder.join(name)).ok()?;
        let number = file.metadata().ok().filter(std::fs::Metadata::is_file)?.ino();
        Some((number, self.inodes.entry(number).or_insert(Inode { file, synced: Vec::new(), dropped: 0..0 })))
    }

    /// The files with their inodes. Another thread may be making one call meanwhile, so they are listed until
    /// that is over.
    fn list(&mut self) -> BTreeMap<String, u64> {
        let mut last = None;
        loop {
            let entries = std::fs::read_dir(&self.folder).expect("the folder").flatten();
            let names = entries.map(|entry| entry.file_name().display().to_string());
            let names: BTreeMap<_, _> =
                names.filter_map(|name| Some((name.clone(), self.inode(&name)?.0))).collect();
            if last.replace(names.clone()).as_ref() == Some(&names) {
                return names;
            }
        }
    }

    fn free_bytes(&self) -> Option<u64> {
        let capacity = self.controls.capacity_bytes?;
        let files = std::fs::read_dir(&self.folder).expect("the folder").flatten();
        let reserve =
            self.folder.join(RESERVE_FILE).metadata().ok().filter(|_| self.controls.reports_capacity);
        let capacity = capacity.saturating_sub(reserve.map_or(0, |file| file.blocks() * 512));
        Some(capacity.saturating_sub(files.filter_map(|file| Some(file.metadata().ok()?.len())).sum()))
    }

    fn cut_power(&mut self, kept: f64) -> Image {
        let current = self.list();
        let prefix = format!("{STORE_FOLDER}/");
        // The marker and the lookup are not written through the folder, and stay as they are.
        let mut image = Image::read(self.folder.parent().expect("a state directory"));
        image.0.retain(|path, _| path.strip_prefix(&prefix).is_none_or(|name| name.contains('/')));
        for name in current.keys().chain(self.synced_names.keys()).collect::<BTreeSet<_>>() {
            let names = if self.rng.random_bool(kept) { &current } else { &self.synced_names };
            let Some(inode) = names.get(name).map(|number| &self.inodes[number]) else { continue };
            let bytes = if name == TAIL_FILE && !self.tails.is_empty() && self.rng.random_bool(0.5) {
                self.tails[self.rng.random_range(0..self.tails.len())].clone()
            } else {
                inode.after_power_failure(&mut self.rng, kept)
            };
            image.0.insert(format!("{prefix}{name}"), bytes);
        }
        image
    }

    fn find_failure(&mut self, call: Call, name: &str, bytes: &Range<u64>) -> Option<Errno> {
        let is_hit = |failure: &&mut Failure| {
            let touches =
                call != Call::Read || bytes.start < failure.bytes.end && failure.bytes.start < bytes.end;
            failure.call == call && name.contains(&failure.name) && touches && failure.times > 0
        };
        if let Some(failure) = self.controls.failures.iter_mut().find(is_hit) {
            failure.times -= 1;
            self.controls.failed_calls += 1;
            return Some(failure.errno);
        }
        let free_bytes = self.free_bytes().filter(|_| call == Call::Write)?;
        let length = self.folder.join(name).metadata().map_or(0, |file| file.len());
        (bytes.end.saturating_sub(length) > free_bytes).then_some(Errno::NOSPC)
    }

    /// Notes what a call that is about to succeed makes durable.
    fn note(&mut self, call: Call, name: &str, bytes: &Range<u64>) {
        match call {
            Call::Read => self.controls.files_read.extend([name.to_owned()]),
            Call::SyncFolder => {
                self.synced_names = self.list();
                let named: BTreeSet<u64> = self.synced_names.values().copied().collect();
                self.inodes.retain(|number, _| named.contains(number));
            }
            Call::Sync => {
                self.tails.retain(|_| name != TAIL_FILE);
                if let Some((_, inode)) = self.inode(name) {
                    inode.sync();
                }
            }
            Call::Write | Call::Finish => {
                self.controls.failures.retain(|failure| {
                    let is_replaced = call == Call::Finish || bytes.contains(&failure.bytes.start);
                    !(failure.call == Call::Read && failure.name == name && is_replaced)
                });
                let Some((_, inode)) = self.inode(name) else { return };
                if bytes.contains(&inode.dropped.start) {
                    inode.dropped.start = bytes.end;
                }
                let tail = (name == TAIL_FILE).then(|| inode.content());
                self.tails.extend(tail);
            }
            Call::Create | Call::Truncate | Call::Remove => {}
        }
    }
}

/// The disk below the store of one state directory.
pub(super) struct FaultyDisk {
    directory: TempDir,
    state: Mutex<State>,
}

impl FaultyDisk {
    /// A disk with an empty store.
    pub(super) fn empty(seed: u64) -> Arc<Self> {
        let directory = temporary_directory();
        create_store(&directory.path().join(STORE_FOLDER)).expect("created");
        Self::over(directory, seed)
    }

    /// A disk on which all that the directory has is durable.
    pub(super) fn over(directory: TempDir, seed: u64) -> Arc<Self> {
        let mut state = State {
            folder: directory.path().join(STORE_FOLDER),
            controls: Controls::default(),
            inodes: BTreeMap::new(),
            synced_names: BTreeMap::new(),
            tails: Vec::new(),
            rng: StdRng::seed_from_u64(seed),
        };
        state.synced_names = state.list();
        state.inodes.values_mut().for_each(Inode::sync);
        Arc::new(Self { directory, state: Mutex::new(state) })
    }

    /// The state directory.
    pub(super) fn path(&self) -> &Path {
        self.directory.path()
    }

    /// Opens its store, whose positions begin at 1.
    pub(super) fn open(self: &Arc<Self>, settings: &Settings) -> Result<Store, OpenError> {
        Ok(open_with(self.path(), settings, Some(Arc::clone(self) as Arc<dyn Interceptor>))?.0)
    }

    pub(super) fn control<T>(&self, change: impl FnOnce(&mut Controls) -> T) -> T {
        change(&mut self.state.lock().controls)
    }

    /// Replaces the calls that fail.
    pub(super) fn set_failures(&self, failures: impl IntoIterator<Item = Failure>) {
        self.control(|controls| controls.failures = failures.into_iter().collect());
    }

    /// What a power failure leaves now if it keeps nothing that is not synced.
    pub(super) fn synced_image(&self) -> Image {
        self.state.lock().cut_power(0.0)
    }
}

impl Interceptor for FaultyDisk {
    fn before(&self, call: Call, name: &str, bytes: Range<u64>) -> io::Result<()> {
        let mut state = self.state.lock();
        if let Some(label) = state.controls.image_label.filter(|_| call != Call::Read) {
            let kept = [0.0, 0.5, 0.5, 0.8, 1.0][state.rng.random_range(0..5)];
            let image = state.cut_power(kept);
            state.controls.images.push((label, image));
        }
        if let Some(errno) = state.find_failure(call, name, &bytes) {
            if let Some((_, inode)) = state.inode(name).filter(|_| call == Call::Sync) {
                inode.dropped = inode.synced.len() as u64..inode.content().len() as u64;
            }
            return Err(errno.into());
        }
        let is_omitted =
            state.controls.omitted_sync.is_some_and(|(omitted, part)| omitted == call && name.contains(part));
        if !is_omitted {
            state.note(call, name, &bytes);
        }
        Ok(())
    }

    fn space(&self) -> Option<DiskSpace> {
        let state = self.state.lock();
        let size_bytes = state.controls.capacity_bytes.filter(|_| state.controls.reports_capacity)?;
        Some(DiskSpace { size_bytes, free_bytes: state.free_bytes()? })
    }
}
