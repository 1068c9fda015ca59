//! Reads a text file of any size line by line, as people and Windows save it: in UTF-8, or in UTF-16 with a
//! byte-order mark, and with any line ends.

use std::io::{self, BufRead as _, BufReader, Read};

use encoding_rs::{Decoder, DecoderResult, Encoding, UTF_8};
use sorcha_text::TextError;

/// Bytes read at a time. The first read decides the encoding and the line ends.
pub const READ_BYTES: usize = 64 * 1024;
/// The highest value of `limits.bodyBytesMax`.
pub(crate) const BODY_BYTES_MAX: usize = 256 << 20;
/// An export needs up to three characters for each byte of a body, and far less than 1 MiB for the rest.
pub const EXPORT_LINE_BYTES_MAX: usize = 3 * BODY_BYTES_MAX + (1 << 20);
/// The byte-order mark. Files that were joined have it at the beginning of later lines too.
const MARK: char = '\u{feff}';
/// Ctrl-Z, which `copy` of Windows appends when it joins files.
const END_OF_FILE: char = '\u{1a}';

/// Why the next line cannot be read. Lines are counted from 1.
#[derive(Debug)]
pub enum LineError {
    Io(io::Error),
    Encoding(TextError),
    BrokenUtf16 { line: u64 },
    Binary { line: u64 },
    TooLong { line: u64 },
}

impl std::fmt::Display for LineError {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Io(error) => write!(out, "it cannot be read: {error}"),
            Self::Encoding(error) => write!(out, "{error}"),
            Self::BrokenUtf16 { line } => write!(
                out,
                "line {line} is not valid UTF-16: the file is cut off, or has parts in another encoding; save it as UTF-8"
            ),
            Self::Binary { line } => write!(
                out,
                "line {line} has a zero byte: the file is compressed, is no text, or is UTF-16 without a byte-order mark; unpack it, or save it as UTF-8"
            ),
            Self::TooLong { line } => write!(out, "line {line} is longer than any body can be: split it"),
        }
    }
}

impl From<io::Error> for LineError {
    fn from(error: io::Error) -> Self {
        Self::Io(error)
    }
}

/// Gives a file in UTF-8. Invalid UTF-16 becomes invalid UTF-8, so that the error names its line.
struct Transcoder<R> {
    source: BufReader<R>,
    /// `None`: the bytes pass unchanged.
    decoder: Option<Decoder>,
}

impl<R: Read> Read for Transcoder<R> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        while let Some(decoder) = &mut self.decoder {
            let input = self.source.fill_buf()?;
            let is_last = input.is_empty();
            let room = out.len() - 1;
            let (result, read, written) =
                decoder.decode_to_utf8_without_replacement(input, &mut out[..room], is_last);
            self.source.consume(read);
            if is_last {
                self.decoder = None;
            }
            if matches!(result, DecoderResult::Malformed(..)) {
                out[written] = 0xff;
                return Ok(written + 1);
            } else if written > 0 {
                return Ok(written);
            }
        }
        self.source.read(out)
    }
}

/// Reads the lines that are not blank, each with its number in the file.
pub struct LineReader<R> {
    source: BufReader<Transcoder<R>>,
    is_utf16: bool,
    /// A line feed, or a carriage return in a file that has no line feeds, as Excel for Mac writes it.
    line_end: u8,
    number: u64,
    /// The longest line, without its end.
    bytes_max: usize,
}

impl<R: Read> LineReader<R> {
    /// The first read of `source` must give [`READ_BYTES`] unless the file ends, which a pipe may not do.
    pub fn new(source: R, bytes_max: usize) -> Result<Self, LineError> {
        let mut source = BufReader::with_capacity(READ_BYTES, source);
        let start = source.fill_buf()?;
        let utf16 =
            Encoding::for_bom(start).map(|(encoding, _)| encoding).filter(|encoding| *encoding != UTF_8);
        let is_utf16 = utf16.is_some();
        let (text, ..) = UTF_8.decode(start);
        // A line feed may follow the last carriage return in the next read.
        let is_undecided = start.len() == READ_BYTES && text.ends_with('\r');
        let line_end =
            if text.contains('\r') && !text.contains('\n') && !is_undecided { b'\r' } else { b'\n' };
        let decoded = Transcoder { source, decoder: utf16.map(Encoding::new_decoder) };
        Ok(Self {
            source: BufReader::with_capacity(READ_BYTES, decoded),
            is_utf16,
            line_end,
            number: 0,
            bytes_max,
        })
    }

    /// The next line without its end; `None` at the end of the file.
    pub fn next_line(&mut self) -> Result<Option<(u64, String)>, LineError> {
        while !self.source.fill_buf()?.is_empty() {
            self.number += 1;
            let mut line = self.read_line()?;
            if self.is_utf16 && is_appended_utf8(&line) {
                return Err(LineError::BrokenUtf16 { line: self.number });
            }
            line.truncate(line.trim_end_matches(['\r', '\n', END_OF_FILE]).len());
            let marks = line.len() - line.trim_start_matches(MARK).len();
            line.replace_range(..marks, "");
            if !line.trim().is_empty() {
                return Ok(Some((self.number, line)));
            }
        }
        Ok(None)
    }

    fn read_line(&mut self) -> Result<String, LineError> {
        let line = self.number;
        let mut bytes = Vec::new();
        // In steps, so that a large file of zeros is refused before it fills the memory.
        loop {
            let before = bytes.len();
            let read = self.source.by_ref().take(READ_BYTES as u64).read_until(self.line_end, &mut bytes)?;
            if bytes[before..].contains(&0) {
                return Err(LineError::Binary { line });
            }
            if bytes.len() > self.bytes_max + "\r\n".len() {
                return Err(LineError::TooLong { line });
            }
            if read == 0 || bytes.last() == Some(&self.line_end) {
                break;
            }
        }
        String::from_utf8(bytes).map_err(|error| {
            if self.is_utf16 {
                return LineError::BrokenUtf16 { line };
            }
            let byte = error.as_bytes()[error.utf8_error().valid_up_to()];
            LineError::Encoding(TextError::OtherEncoding { line: line as usize, byte })
        })
    }
}

/// Whether the last line of a file in UTF-16 is really UTF-8 that another program has appended. Such bytes
/// would decode as Chinese characters, without an error.
fn is_appended_utf8(line: &str) -> bool {
    /// A few real characters may happen to be valid UTF-8 too (guess).
    const UNITS_MIN: usize = 8;
    let bytes: Vec<u8> = line.encode_utf16().flat_map(u16::to_le_bytes).collect();
    bytes.len() >= 2 * UNITS_MIN && bytes.ends_with(b"\n") && str::from_utf8(&bytes).is_ok()
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;
    use proptest::sample::select;

    use super::*;

    fn read_all(file: &[u8]) -> Result<Vec<(u64, String)>, String> {
        let mut reader = LineReader::new(file, 4 * READ_BYTES).map_err(|error| error.to_string())?;
        let lines = std::iter::from_fn(|| reader.next_line().transpose());
        lines.collect::<Result<_, _>>().map_err(|error| error.to_string())
    }

    fn to_utf16(text: &str, to_bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(to_bytes).collect()
    }

    #[test]
    fn every_encoding_and_line_end_gives_the_same_lines() {
        // U+010A and U+0D0A have the bytes of line ends in UTF-16.
        let long = "x".repeat(3 * READ_BYTES);
        let lines = ["ab \u{10a}\u{d0a}", "", " \t", " Zo\u{eb} \u{1f600} ", &long, "last"];
        let expected: Vec<_> =
            [1_u64, 4, 5, 6].map(|number| (number, lines[number as usize - 1].to_owned())).into();
        for end in ["\n", "\r\n", "\r", "\r\r\n"] {
            for (mark, last) in [("", ""), ("\u{feff}", end), ("", "\u{1a}")] {
                let text = format!("{mark}{}{last}", lines.join(end));
                let marked = format!("{MARK}{text}");
                let files =
                    [to_utf16(&marked, u16::to_le_bytes), to_utf16(&marked, u16::to_be_bytes), text.into()];
                for file in files {
                    assert!(read_all(&file).unwrap() == expected, "{end:?} {mark:?} {:?}", &file[..8]);
                }
            }
        }
    }

    #[test]
    fn a_line_that_is_no_text_is_named() {
        let utf16 = to_utf16("\u{feff}one\r\n", u16::to_le_bytes);
        for (file, expected) in [
            (vec![b'x'; 5 * READ_BYTES], "line 1 is longer than"),
            (b"one\n\nM\xfcller\n".to_vec(), "line 3 is not UTF-8 (byte 0xfc)"),
            ([b"one\n", &utf16[..]].concat(), "line 2 has a zero byte"),
            ([&utf16[..], b"a second line in UTF-8.\n"].concat(), "line 2 is not valid UTF-16"),
            ([&utf16[..], b"four\n"].concat(), "line 2 is not valid UTF-16"),
            (b"\xff\xfe\0\0a\0\0\0".to_vec(), "line 1 has a zero byte"),
            (to_utf16("one", u16::to_le_bytes), "without a byte-order mark"),
        ] {
            let error = read_all(&file).unwrap_err();
            assert!(error.contains(expected), "{error}");
        }
    }

    proptest! {
        #[test]
        fn any_text_gives_its_lines_however_it_is_saved(
            lines in vec("\\PC{0,12}|[ \t]{0,2}", 0..8),
            end in select(&["\n", "\r\n", "\r"][..]),
            has_last_end: bool,
        ) {
            let numbered = (1..).zip(lines.iter().cloned());
            let expected: Vec<_> = numbered.filter(|(_, line)| !line.trim().is_empty()).collect();
            let text = format!("{MARK}{}{}", lines.join(end), if has_last_end { end } else { "" });
            for file in [to_utf16(&text, u16::to_le_bytes), to_utf16(&text, u16::to_be_bytes), text.into()] {
                prop_assert_eq!(read_all(&file), Ok(expected.clone()));
            }
        }

        #[test]
        fn any_bytes_give_an_error_or_whole_lines_in_order(
            mark in select(vec![&b""[..], b"\xff\xfe", b"\xfe\xff", b"\xef\xbb\xbf"]),
            bytes in vec(select(&b"\0\n\r\x1a a\xc3\xa4\xd8\xdc\xfe\xff"[..]), 0..12),
        ) {
            let lines = read_all(&[mark, &bytes].concat()).unwrap_or_default();
            prop_assert!(lines.is_sorted_by(|earlier, later| earlier.0 < later.0));
            for (_, line) in lines {
                prop_assert!(!line.trim().is_empty() && !line.contains(['\0', '\n']), "{:?}", line);
            }
        }
    }
}
