//! The standard streams, which fit messages to the width of a terminal.

use std::fmt;
use std::fs::File;
use std::io::{self, IsTerminal as _, Write};
use std::os::fd::AsFd as _;
use std::os::unix::fs::FileTypeExt as _;

use console::Term;

use crate::wrap;

/// On a terminal, `write!` and `writeln!` wrap their text, so they are for people. Data goes through
/// `write_all`, which changes nothing. A pipe or a file gets everything unchanged.
#[derive(Debug)]
pub struct Stream<W> {
    inner: W,
    width: Option<usize>,
}

/// Standard output.
pub fn stdout() -> Stream<io::Stdout> {
    let inner = io::stdout();
    Stream { width: inner.is_terminal().then(|| Term::stdout().size().1.into()), inner }
}

/// Standard error.
pub fn stderr() -> Stream<io::Stderr> {
    let inner = io::stderr();
    Stream { width: inner.is_terminal().then(|| Term::stderr().size().1.into()), inner }
}

impl<W> Stream<W> {
    /// The number of columns, if the stream is a terminal. A terminal that reports no size has 80.
    pub fn width(&self) -> Option<usize> {
        self.width
    }
}

impl<W: Write> Write for Stream<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.inner.write(bytes)
    }

    fn write_all(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.inner.write_all(bytes)
    }

    fn write_fmt(&mut self, text: fmt::Arguments<'_>) -> io::Result<()> {
        match self.width {
            Some(width) => self.inner.write_all(wrap::fit(&text.to_string(), width).as_bytes()),
            None => self.inner.write_fmt(text),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        self.inner.flush()
    }
}

/// What standard output is connected to, which decides when written data is safe.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OutputKind {
    /// A pipe or a socket, whose reader may fail before it has processed the data.
    Pipe,
    /// A regular file.
    File,
    /// A device that is no terminal, such as `/dev/null`. Rust opens that in place of a closed output.
    Null,
    /// A terminal, or a caller's buffer.
    Other,
}

impl OutputKind {
    /// That of this process.
    pub(crate) fn detect() -> Self {
        match duplicate_stdout().and_then(|output| output.metadata()).map(|found| found.file_type()) {
            Ok(kind) if kind.is_fifo() || kind.is_socket() => Self::Pipe,
            Ok(kind) if kind.is_file() => Self::File,
            Ok(kind) if kind.is_char_device() && !io::stdout().is_terminal() => Self::Null,
            _ => Self::Other,
        }
    }

    /// Makes the flushed output durable, if it goes to a file.
    pub fn sync(self) -> io::Result<()> {
        if self == Self::File { duplicate_stdout()?.sync_data() } else { Ok(()) }
    }
}

fn duplicate_stdout() -> io::Result<File> {
    Ok(io::stdout().as_fd().try_clone_to_owned()?.into())
}
