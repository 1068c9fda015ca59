//! Opens the file of `submit --each-line` or `--import`, so that it can be read twice: once to check it and
//! to compute its digest, and once to submit it. A pipe is copied to a temporary file for that.

use std::fs::File;
use std::io::{self, Read, Seek};
use std::path::Path;
use std::time::SystemTime;

use sorcha_cli::{Failure, progress};
use tempfile::SpooledTempFile;

/// Bytes of a pipe that stay in memory, so that small inputs need no temporary directory. The peer's
/// container image has none.
const MEMORY_BYTES_MAX: usize = 4 << 20;
/// Bytes copied at a time: the size of a pipe's buffer on Linux.
const COPY_BYTES: usize = 64 * 1024;

enum Content {
    /// With the file's length and the time of its last change, as they were when it was opened.
    File(File, u64, Option<SystemTime>),
    Copy(SpooledTempFile),
}

/// The bytes of a file or a pipe.
pub(super) struct Input {
    /// What messages call the input.
    pub(super) name: String,
    content: Content,
}

impl Input {
    /// Opens a file, or reads a pipe to its end. `-` is standard input.
    pub(super) async fn open(path: &Path) -> Result<Self, Failure> {
        if path.as_os_str() == "-" {
            return Self::copy(io::stdin(), "standard input".to_owned()).await;
        }
        let name = path.display().to_string();
        let unreadable = |error: io::Error| Failure::Usage(format!("{name} cannot be read: {error}"));
        let file = File::open(path).map_err(unreadable)?;
        let found = file.metadata().map_err(unreadable)?;
        if found.is_dir() {
            return Err(Failure::Usage(format!("{name} is a directory: name a file")));
        }
        if !found.is_file() {
            return Self::copy(file, name).await;
        }
        Ok(Self { name, content: Content::File(file, found.len(), found.modified().ok()) })
    }

    async fn copy(pipe: impl Read + Send + 'static, name: String) -> Result<Self, Failure> {
        let copying = tokio::task::spawn_blocking(move || {
            let mut copy = SpooledTempFile::new(MEMORY_BYTES_MAX);
            io::copy(&mut io::BufReader::with_capacity(COPY_BYTES, pipe), &mut copy).map(|_| copy)
        });
        let copied = progress::shown(&format!("reading {name} to its end"), copying).await;
        let copy = copied.map_err(Failure::failed)?.map_err(|error| {
            Failure::Failed(format!(
                "{name} cannot be copied to a temporary file in {}: {error}; name a file instead, or set TMPDIR",
                std::env::temp_dir().display()
            ))
        })?;
        Ok(Self { name, content: Content::Copy(copy) })
    }

    /// Reads from the beginning. What another program has appended since the file was opened is left out.
    pub(super) fn rewind(&mut self) -> io::Result<Box<dyn Read + '_>> {
        match &mut self.content {
            Content::File(file, bytes, _) => {
                file.rewind()?;
                Ok(Box::new(file.take(*bytes)))
            }
            Content::Copy(copy) => {
                copy.rewind()?;
                Ok(Box::new(copy))
            }
        }
    }

    /// Whether the input is standard input or a pipe, as opposed to a named file.
    pub(super) fn is_pipe(&self) -> bool {
        matches!(self.content, Content::Copy(_))
    }

    /// Whether another program has written to the file since it was opened.
    pub(super) fn has_changed(&self) -> bool {
        let Content::File(file, bytes, modified) = &self.content else { return false };
        file.metadata().is_ok_and(|now| now.len() != *bytes || now.modified().ok() != *modified)
    }
}
