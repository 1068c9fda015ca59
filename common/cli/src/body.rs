//! Writes untrusted bytes, such as the body of a transaction, to standard output: exactly to a pipe or a
//! file, and escaped to a terminal.

use std::io::{self, Write};

use crate::console::{Console, Failure};
use crate::escape;

/// Takes one body in parts of any size. Call [`Self::finish`] after the last part.
pub struct BodyWriter<'c, 'a> {
    console: &'c mut Console<'a>,
    /// The first bytes of a character that continues in the next part.
    pending: Vec<u8>,
    has_escaped: bool,
    ends_line: bool,
}

/// Writes a whole body.
pub fn print(console: &mut Console<'_>, body: &[u8]) -> Result<(), Failure> {
    let mut writer = BodyWriter::new(console);
    writer.write_all(body)?;
    writer.finish()
}

impl<'c, 'a> BodyWriter<'c, 'a> {
    /// Begins a body on the console's standard output.
    pub fn new(console: &'c mut Console<'a>) -> Self {
        Self { console, pending: Vec::new(), has_escaped: false, ends_line: true }
    }

    /// Flushes the body, and warns if the terminal does not show its exact bytes.
    pub fn finish(mut self) -> Result<(), Failure> {
        let pending = std::mem::take(&mut self.pending);
        self.write_escaped(&pending)?;
        if self.has_escaped && !self.ends_line {
            writeln!(self.console.out)?;
        }
        self.flush()?;
        if self.has_escaped {
            self.console.warn(
                "unprintable bytes are shown escaped: for the exact bytes, redirect the output to a file",
            );
        }
        Ok(())
    }

    fn write_escaped(&mut self, bytes: &[u8]) -> io::Result<()> {
        let is_layout = |byte: &u8| matches!(byte, b'\n' | b'\t');
        for piece in bytes.split_inclusive(is_layout) {
            let (text, layout) =
                piece.split_at(piece.len() - usize::from(piece.last().is_some_and(is_layout)));
            let shown = escape::preview(text, usize::MAX);
            self.has_escaped |= shown.as_bytes() != text;
            self.ends_line = layout == b"\n";
            self.console.out.write_all(shown.as_bytes())?;
            self.console.out.write_all(layout)?;
        }
        Ok(())
    }
}

impl Write for BodyWriter<'_, '_> {
    fn write(&mut self, part: &[u8]) -> io::Result<usize> {
        if self.console.out_width.is_none() {
            return self.console.out.write(part);
        }
        let mut bytes = [&self.pending, part].concat();
        let incomplete = bytes.utf8_chunks().last().map_or(0, |chunk| chunk.invalid().len());
        self.pending = bytes.split_off(bytes.len() - incomplete);
        self.write_escaped(&bytes)?;
        Ok(part.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.console.out.flush()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_character_may_span_two_parts() {
        let mut out = Vec::new();
        let mut err = Vec::new();
        let mut console = Console { out_width: Some(80), ..Console::plain("test", &mut out, &mut err) };
        let mut writer = BodyWriter::new(&mut console);
        for byte in "漢\t\u{9b}\n".bytes().chain([0xe6]) {
            writer.write_all(&[byte]).unwrap();
        }
        writer.finish().unwrap();
        assert_eq!(String::from_utf8(out).unwrap(), "漢\t\\u{9b}\n\\xe6\n");
    }
}
