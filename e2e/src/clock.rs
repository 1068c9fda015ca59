//! Runs programs with a wall clock that is offset from the machine's.

use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::peer::Solo;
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

/// Writes the file that [`LIBRARY`] reads. It changes in place, because running programs have mapped it.
pub fn write_offset(file: &Path, seconds: i64) -> anyhow::Result<()> {
    let file = std::fs::File::options().create(true).truncate(false).write(true).open(file)?;
    Ok(file.write_all_at(&seconds.to_ne_bytes(), 0)?)
}

/// An adjustable wall clock shared by several processes.
pub struct Clock {
    file: PathBuf,
    /// A wrapper script that runs `sorcha-peer` with this clock.
    pub program: PathBuf,
}

impl Clock {
    /// Creates a clock with offset 0 and keeps its files in `folder`.
    pub fn make(folder: &Path) -> anyhow::Result<Self> {
        let path = |name: &str| folder.join(name);
        let clock = Self { file: path("clock"), program: path("sorcha-peer") };
        clock.set(0)?;
        compile_library(LIBRARY, &path("clock.so"))?;
        let program = programs::directory().join("sorcha-peer");
        let script = format!(
            "#!/bin/sh\nCLOCK_FILE='{}' LD_PRELOAD='{}' exec '{}' \"$@\"\n",
            clock.file.display(),
            path("clock.so").display(),
            program.display()
        );
        std::fs::write(path("script"), script)?;
        // Another process writes the program. A child that another test forks would inherit the open file,
        // and make it "busy".
        let mut install = Command::new("install");
        programs::run(install.arg(path("script")).arg(&clock.program))?.ok()?;
        Ok(clock)
    }

    /// Sets how many seconds this clock is ahead of the machine's.
    pub fn set(&self, seconds: i64) -> anyhow::Result<()> {
        write_offset(&self.file, seconds)
    }

    /// Creates a CA and issues certificates for these peers, using this clock's time.
    pub fn certify(&self, peers: &[&Solo]) -> anyhow::Result<()> {
        let ca = self.file.with_file_name("ca");
        let certify = || {
            let mut command = programs::command_of(&self.program);
            command.arg("cert");
            command
        };
        programs::run(certify().args(["create-ca", "--trust-domain", "solo.test", "--out"]).arg(&ca))?
            .ok()?;
        for peer in peers {
            let mut issue = certify();
            issue.args(["issue", "--uri", &peer.uri(), "--ca"]).arg(&ca);
            programs::run(issue.arg("--out").arg(peer.path().join("tls")))?.ok()?;
        }
        Ok(())
    }
}
