//! Reads text files in UTF-8, or in UTF-16 with a byte-order mark, and with any line ends.

use std::fs::File;
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};

use encoding_rs::{Encoding, UTF_8};

/// Longest text file that is read, in bytes. Callers may have lower limits.
pub const FILE_BYTES_MAX: usize = 4 << 20;

/// Why bytes are not valid text.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TextError {
    /// Neither UTF-8 nor UTF-16; counted from 1.
    #[error(
        "line {line} is not UTF-8 (byte 0x{byte:02x}): the text is probably in an older encoding such as \
         Windows-1252 or ISO 8859-1; save it as UTF-8"
    )]
    OtherEncoding {
        /// The first line that cannot be read.
        line: usize,
        /// The byte there.
        byte: u8,
    },
    /// It begins as UTF-16 and is invalid.
    #[error(
        "it begins as UTF-16 but is invalid: two files of different encodings were probably joined; save it as UTF-8"
    )]
    BrokenUtf16,
    /// It has zero bytes.
    #[error(
        "it has zero bytes, so it is no text, or is UTF-32 or UTF-16 without a byte-order mark: save it as UTF-8"
    )]
    Binary,
}

/// Why a file was not read.
#[derive(Debug, thiserror::Error)]
pub enum FileError {
    /// The system refused.
    #[error("{} cannot be read: {source}", path.display())]
    Io { path: PathBuf, source: io::Error },
    /// Longer than [`FILE_BYTES_MAX`].
    #[error("{} is longer than {FILE_BYTES_MAX} bytes", path.display())]
    TooLong { path: PathBuf },
    /// Not text.
    #[error("{}: {source}", path.display())]
    Text { path: PathBuf, source: TextError },
}

/// Decodes UTF-8, or what a byte-order mark names, and changes all line ends to `\n`.
pub fn decode_text(bytes: &[u8]) -> Result<String, TextError> {
    let (text, encoding, is_malformed) = UTF_8.decode(bytes);
    if text.contains('\0') {
        Err(TextError::Binary)
    } else if !is_malformed {
        Ok(with_plain_line_ends(&text))
    } else if encoding == UTF_8 {
        let before = &bytes[..Encoding::utf8_valid_up_to(bytes)];
        let line = before.split(|byte| *byte == b'\n').count();
        Err(TextError::OtherEncoding { line, byte: bytes[before.len()] })
    } else {
        Err(TextError::BrokenUtf16)
    }
}

/// As [`decode_text`], but replaces invalid bytes by `U+FFFD`. For files whose comments may have another
/// encoding, and whose parser refuses that character elsewhere.
pub fn decode_text_leniently(bytes: &[u8]) -> String {
    with_plain_line_ends(&UTF_8.decode(bytes).0)
}

/// Reads a text file, as [`decode_text`] does. Pipes are read to their end.
pub fn read_text_file(path: &Path) -> Result<String, FileError> {
    decode_text(&read_bytes(path)?).map_err(|source| FileError::Text { path: path.to_owned(), source })
}

/// As [`read_text_file`], and for `-` standard input.
pub fn read_text_input(path: &Path) -> Result<String, FileError> {
    let bytes = read_input(path)?;
    decode_text(&bytes).map_err(|source| FileError::Text { path: input_name(path).to_owned(), source })
}

/// As [`read_bytes`], and for `-` standard input.
pub fn read_input(path: &Path) -> Result<Vec<u8>, FileError> {
    if path.as_os_str() == "-" {
        return read_from(io::stdin().lock(), input_name(path));
    }
    read_bytes(path)
}

/// The name of an input in messages.
fn input_name(path: &Path) -> &Path {
    if path.as_os_str() == "-" { Path::new("standard input") } else { path }
}

/// Reads a file of at most [`FILE_BYTES_MAX`] as it is.
pub fn read_bytes(path: &Path) -> Result<Vec<u8>, FileError> {
    let file = File::open(path).map_err(|source| FileError::Io { path: path.to_owned(), source })?;
    read_from(file, path)
}

fn read_from(file: impl io::Read, path: &Path) -> Result<Vec<u8>, FileError> {
    let mut bytes = Vec::new();
    let read = file.take(FILE_BYTES_MAX as u64 + 1).read_to_end(&mut bytes);
    read.map_err(|source| FileError::Io { path: path.to_owned(), source })?;
    if bytes.len() > FILE_BYTES_MAX {
        return Err(FileError::TooLong { path: path.to_owned() });
    }
    Ok(bytes)
}

fn with_plain_line_ends(text: &str) -> String {
    text.replace("\r\n", "\n").replace('\r', "\n")
}
