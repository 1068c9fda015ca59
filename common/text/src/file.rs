//! Reads text files in UTF-8 or UTF-16, with or without a byte-order mark, and with any line ends.

use std::fs::File;
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};

/// Longest text file that is read, in bytes. Callers may have lower limits.
pub const FILE_BYTES_MAX: usize = 4 << 20;

/// The byte-order mark as a character.
const MARK: char = '\u{feff}';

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
    /// Only saved by mistake.
    #[error("it is saved as UTF-32: save it as UTF-8")]
    Utf32,
    /// It has zero bytes.
    #[error("it is not a text file")]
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

/// Decodes UTF-8 or UTF-16, with or without a byte-order mark, and changes all line ends to `\n`.
pub fn decode_text(bytes: &[u8]) -> Result<String, TextError> {
    let text = match utf16(bytes)? {
        Some(text) => text,
        None => match std::str::from_utf8(bytes) {
            Ok(text) if text.contains('\0') => return Err(TextError::Binary),
            Ok(text) => text.to_owned(),
            Err(_) if bytes.contains(&0) => return Err(TextError::Binary),
            Err(error) => {
                let before = &bytes[..error.valid_up_to()];
                let line = before.split(|byte| *byte == b'\n').count();
                return Err(TextError::OtherEncoding { line, byte: bytes[before.len()] });
            }
        },
    };
    Ok(with_plain_line_ends(text.strip_prefix(MARK).unwrap_or(&text)))
}

/// As [`decode_text`], but replaces invalid bytes by `U+FFFD`. For files whose comments may have another
/// encoding, and whose parser refuses that character elsewhere.
pub fn decode_text_leniently(bytes: &[u8]) -> String {
    decode_text(bytes).unwrap_or_else(|_| {
        let text = String::from_utf8_lossy(bytes);
        with_plain_line_ends(text.strip_prefix(MARK).unwrap_or(&text))
    })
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

/// Reads one code unit of UTF-16, in the byte order of its file.
pub type Utf16Unit = fn([u8; 2]) -> u16;

/// Recognises UTF-16 in the first four bytes of a file: by its byte-order mark, or by every other byte being
/// zero. `None`: the file is not UTF-16.
pub fn detect_utf16(start: &[u8]) -> Result<Option<Utf16Unit>, TextError> {
    let unit: Utf16Unit = match start {
        [0xff, 0xfe, 0, 0, ..] | [0, 0, 0xfe, 0xff, ..] => return Err(TextError::Utf32),
        [0xff, 0xfe, ..] => u16::from_le_bytes,
        [0xfe, 0xff, ..] => u16::from_be_bytes,
        [first, 0, second, 0, ..] if *first != 0 && *second != 0 => u16::from_le_bytes,
        [0, first, 0, second, ..] if *first != 0 && *second != 0 => u16::from_be_bytes,
        _ => return Ok(None),
    };
    Ok(Some(unit))
}

/// Decodes UTF-16. `None`: the bytes are not UTF-16.
fn utf16(bytes: &[u8]) -> Result<Option<String>, TextError> {
    let Some(unit) = detect_utf16(bytes)? else { return Ok(None) };
    let (pairs, rest) = bytes.as_chunks::<2>();
    let text: Result<String, _> = char::decode_utf16(pairs.iter().map(|pair| unit(*pair))).collect();
    match text {
        Ok(text) if rest.is_empty() && !text.contains('\0') => Ok(Some(text)),
        _ => Err(TextError::BrokenUtf16),
    }
}
