//! Runs programs with a wall clock that is offset from the machine's.

use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::programs;

/// Preloaded library that overrides `clock_gettime`. It adds the seconds stored in the file `$CLOCK_FILE`,
/// which may change while the program runs.
pub const LIBRARY: &str = r#"
#define _GNU_SOURCE
#include <fcntl.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static volatile long *seconds;

__attribute__((constructor)) static void begin(void) {
  int file = open(getenv("CLOCK_FILE"), O_RDONLY);
  void *content = mmap(NULL, sizeof *seconds, PROT_READ, MAP_SHARED, file, 0);
  if (content == MAP_FAILED) abort();
  seconds = content;
}

int clock_gettime(clockid_t clock, struct timespec *now) {
  int result = syscall(SYS_clock_gettime, clock, now);
  if (clock == CLOCK_REALTIME && seconds) now->tv_sec += *seconds;
  return result;
}
"#;

/// Compiles C source into a library for `LD_PRELOAD`.
pub fn compile_library(source: &str, library: &Path) -> anyhow::Result<()> {
    let file = library.with_extension("c");
    std::fs::write(&file, source)?;
    programs::run(Command::new("cc").args(["-shared", "-fPIC", "-o"]).arg(library).arg(file))?.ok().map(drop)
}

/// An adjustable wall clock that several processes can share. Its clones are the same clock.
#[derive(Debug, Clone)]
pub struct Clock {
    library: PathBuf,
    file: PathBuf,
    ahead_seconds: Arc<Mutex<i64>>,
    _own_folder: Option<Arc<tempfile::TempDir>>,
}

impl Clock {
    /// Creates a clock that shows the machine's time. Its files are removed with its last clone.
    pub fn new() -> anyhow::Result<Self> {
        let folder = tempfile::tempdir()?;
        let clock = Self::make(folder.path())?;
        Ok(Self { _own_folder: Some(Arc::new(folder)), ..clock })
    }

    /// As [`Self::new`], with the files in `folder`.
    pub fn make(folder: &Path) -> anyhow::Result<Self> {
        let library = folder.join("clock.so");
        compile_library(LIBRARY, &library)?;
        Self::with_library(&library, folder)
    }

    /// As [`Self::make`], with a compiled library that contains [`LIBRARY`].
    pub fn with_library(library: &Path, folder: &Path) -> anyhow::Result<Self> {
        let clock = Self {
            library: library.to_owned(),
            file: folder.join("clock"),
            ahead_seconds: Arc::default(),
            _own_folder: None,
        };
        clock.set(0)?;
        Ok(clock)
    }

    /// The environment variables that give a program this clock.
    pub fn variables(&self) -> [(&'static str, String); 2] {
        [("LD_PRELOAD", self.library.display().to_string()), ("CLOCK_FILE", self.file.display().to_string())]
    }

    /// How many seconds this clock is ahead of the machine's.
    pub fn ahead_seconds(&self) -> i64 {
        *self.lock()
    }

    /// Sets how many seconds this clock is ahead of the machine's.
    pub fn set(&self, seconds: i64) -> anyhow::Result<()> {
        self.update(|_| seconds)
    }

    /// Moves the clock forward, or back if `seconds` is negative.
    pub fn shift(&self, seconds: i64) -> anyhow::Result<()> {
        self.update(|ahead_seconds| ahead_seconds + seconds)
    }

    fn update(&self, change: impl FnOnce(i64) -> i64) -> anyhow::Result<()> {
        let mut ahead_seconds = self.lock();
        *ahead_seconds = change(*ahead_seconds);
        // The file changes in place, because running programs have mapped it.
        let file = std::fs::File::options().create(true).truncate(false).write(true).open(&self.file)?;
        Ok(file.write_all_at(&ahead_seconds.to_ne_bytes(), 0)?)
    }

    fn lock(&self) -> MutexGuard<'_, i64> {
        self.ahead_seconds.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
