//! Output of commands for people or programs, and errors with exit codes.

use std::ffi::OsString;
use std::fmt::Display;
use std::io::{self, Write};

use clap::{CommandFactory, FromArgMatches, ValueEnum};
use serde::Serialize;

use crate::table::{self, Column};
use crate::terminal::{OutputKind, Stream};
use crate::wrap;

/// `--output`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Format {
    /// Human-readable text
    Table,
    /// Machine-readable, with the same field names as the REST API
    Json,
    /// Machine-readable, with the same field names as the REST API
    Yaml,
}

/// The error of a command, with its exit code.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub enum Failure {
    /// Exit code 1.
    Failed(String),
    /// Exit code 2.
    Usage(String),
    /// Exit code 3.
    Unreachable(String),
    /// Exit code 4.
    Refused(String),
    /// Exit code 5.
    TimedOut(String),
    /// A signal has ended the command: exit code 130, as a shell reports Ctrl-C.
    Interrupted(String),
    /// The reader of the output has closed it, as `head` does: exit code 0.
    #[error("the output pipe was closed")]
    OutputClosed,
}

impl Failure {
    /// The command failed with this error.
    pub fn failed(error: impl Display) -> Self {
        Self::Failed(error.to_string())
    }

    /// This error is in the command line or in another input.
    pub fn usage(error: impl Display) -> Self {
        Self::Usage(error.to_string())
    }

    /// The exit code.
    pub const fn code(&self) -> u8 {
        match self {
            Self::OutputClosed => 0,
            Self::Failed(_) => 1,
            Self::Usage(_) => 2,
            Self::Unreachable(_) => 3,
            Self::Refused(_) => 4,
            Self::TimedOut(_) => 5,
            Self::Interrupted(_) => 130,
        }
    }
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::BrokenPipe => Self::OutputClosed,
            _ => Self::Failed(format!("cannot write the output: {error}")),
        }
    }
}

/// Whether the terminal supports neither colours nor progress lines: editors and CI set `TERM=dumb`.
pub fn is_dumb_terminal() -> bool {
    std::env::var_os("TERM").is_some_and(|term| term == "dumb")
}

/// The output streams of a command.
pub struct Console<'a> {
    /// The program's name as people type it.
    pub program: &'static str,
    /// For results. `writeln!` wraps its text on a terminal, so data goes through [`Self::print`].
    pub out: &'a mut dyn Write,
    /// For errors and progress.
    pub err: &'a mut dyn Write,
    /// Whether `out` is a terminal with colours.
    pub colour: bool,
    /// Whether `err` is a terminal that can show progress.
    pub progress: bool,
    /// The number of columns, if `out` is a terminal.
    pub out_width: Option<usize>,
    /// The number of columns, if `err` is a terminal.
    pub err_width: Option<usize>,
    /// What `out` is connected to.
    pub out_kind: OutputKind,
}

/// The meaning of a text, which decides its colour.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Tone {
    Good,
    /// Needs attention.
    Warning,
    Bad,
    /// Less important.
    Dim,
}

impl Tone {
    /// The text in this tone's colour.
    pub(crate) fn paint(self, text: &str) -> String {
        let code = match self {
            Self::Good => "32",
            Self::Warning => "33",
            Self::Bad => "31",
            Self::Dim => "2",
        };
        format!("\x1b[{code}m{text}\x1b[0m")
    }
}

impl<'a> Console<'a> {
    /// The process's own streams.
    pub fn standard(
        program: &'static str,
        out: &'a mut Stream<io::Stdout>,
        err: &'a mut Stream<io::Stderr>,
    ) -> Self {
        // https://no-color.org: any value that is not empty.
        let plain = std::env::var_os("NO_COLOR").is_some_and(|value| !value.is_empty());
        let can_move_cursor = !is_dumb_terminal();
        let colour = can_move_cursor && !plain && out.width().is_some();
        let progress = can_move_cursor && err.width().is_some();
        let out_kind = OutputKind::detect();
        Self { program, colour, progress, out_width: out.width(), err_width: err.width(), out_kind, out, err }
    }

    /// Streams of a test or a caller: no colours, no progress.
    pub fn plain(program: &'static str, out: &'a mut dyn Write, err: &'a mut dyn Write) -> Self {
        let out_kind = OutputKind::Other;
        Self { program, out, err, colour: false, progress: false, out_width: None, err_width: None, out_kind }
    }

    /// Parses a command line, runs it, and returns the exit code.
    pub fn execute<C: CommandFactory + FromArgMatches>(
        &mut self,
        args: impl IntoIterator<Item = impl Into<OsString> + Clone>,
        run: impl FnOnce(C, &mut Self) -> Result<(), Failure>,
    ) -> u8 {
        let parsed = crate::environment::clean(C::command()).try_get_matches_from(args);
        match parsed.and_then(|matches| C::from_arg_matches(&matches)) {
            Ok(command_line) => {
                let result = run(command_line, self);
                self.end(result)
            }
            Err(error) => self.clap(&error),
        }
    }

    /// Prints help or an error of clap, and returns the exit code.
    pub fn clap(&mut self, error: &clap::Error) -> u8 {
        let text = error.render();
        // A failed write cannot be reported either.
        let _ = if error.use_stderr() { write!(self.err, "{text}") } else { write!(self.out, "{text}") };
        u8::from(error.use_stderr()) * 2
    }

    /// Flushes the output, prints the error if there is one, and returns the exit code.
    pub fn end(&mut self, result: Result<(), Failure>) -> u8 {
        let result = result.and_then(|()| Ok(self.out.flush()?));
        let Err(failure) = result else { return 0 };
        if !matches!(failure, Failure::OutputClosed) {
            // A failed write cannot be reported either.
            let _ = writeln!(self.err, "{}: {}", self.program, crate::escape::lines(&failure.to_string()));
        }
        failure.code()
    }

    /// Formats a command of this program, in backticks, for a message that suggests it. `options` select the
    /// peer and begin with a space.
    pub fn verb(&self, options: &str, verb: &str) -> String {
        format!("`{}{} {verb}`", self.program, crate::escape::text(options))
    }

    /// The word in its colour, if colours are on.
    pub fn tone(&self, tone: Tone, word: &str) -> String {
        if self.colour { tone.paint(word) } else { word.to_owned() }
    }

    /// Prints a warning to standard error. A closed stream does not stop the command.
    pub fn warn(&mut self, warning: &str) {
        let _closed = writeln!(self.err, "{}: warning: {}", self.program, crate::escape::text(warning));
    }

    /// Writes a text to standard output as it is.
    pub fn print(&mut self, text: &str) -> Result<(), Failure> {
        Ok(self.out.write_all(text.as_bytes())?)
    }

    /// Prints a value as JSON or YAML.
    pub fn value<T: Serialize>(&mut self, format: Format, value: &T) -> Result<(), Failure> {
        let text = match format {
            Format::Yaml => serde_saphyr::to_string(value)
                .map_err(|error| Failure::Failed(format!("cannot write the answer as YAML: {error}")))?,
            Format::Json | Format::Table => serde_json::to_string_pretty(value)
                .map(|json| crate::escape::json(&json) + "\n")
                .map_err(|error| Failure::Failed(format!("cannot write the answer as JSON: {error}")))?,
        };
        self.print(&text)
    }

    /// Prints one value of a stream: JSON in a line, YAML as a document.
    pub fn stream_value<T: Serialize>(&mut self, format: Format, value: &T) -> Result<(), Failure> {
        if format == Format::Yaml {
            writeln!(self.out, "---")?;
            return self.value(format, value);
        }
        self.print(&(crate::escape::json(&serde_json::to_string(value).expect("text and numbers")) + "\n"))
    }

    /// Prints each name with its value, which begins in column `width`. Empty values are left out.
    pub fn fields(&mut self, width: usize, fields: &[(&str, String)]) -> Result<(), Failure> {
        for (name, value) in fields.iter().filter(|(_, value)| !value.is_empty()) {
            let name = format!("{name:<width$}");
            let line = match self.out_width {
                Some(columns) => wrap::hang(&name, value, columns),
                None => name + value,
            };
            self.print(&(line + "\n"))?;
        }
        Ok(())
    }

    /// Prints one record of a stream in a line. If a terminal is too narrow for that, the detail goes below
    /// the summary.
    pub fn record(&mut self, summary: &str, detail: &str) -> Result<(), Failure> {
        let text = self.fit_record(summary, detail);
        self.print(&(text + "\n"))
    }

    /// As [`Self::record`], for data instead of a message. A word that is wider than the terminal is broken,
    /// because it is no command.
    pub fn data_record(&mut self, summary: &str, data: &str) -> Result<(), Failure> {
        let text = self.fit_record(summary, data);
        let text = wrap::break_anywhere(&text, self.out_width.unwrap_or(usize::MAX));
        self.print(&(text + "\n"))
    }

    fn fit_record(&self, summary: &str, detail: &str) -> String {
        let line = format!("{summary}  {detail}");
        match self.out_width.filter(|width| console::measure_text_width(&line) > *width) {
            Some(width) => {
                [wrap::hang("", summary, width), wrap::hang(wrap::INDENT, detail, width)].join("\n")
            }
            None => line,
        }
    }

    /// Prints rows in aligned columns. A pipe gets one line for each row, however wide.
    pub fn table(&mut self, head: &[&str], rows: impl Iterator<Item = Vec<Cell>>) -> Result<(), Failure> {
        let columns = head.len();
        let head = head.iter().map(|name| Cell::toned(name, Tone::Dim)).collect();
        let rows: Vec<Vec<Cell>> = std::iter::once(head).chain(rows).collect();
        if let Some(width) = self.out_width {
            let paint = |cell: Option<&Cell>| cell.map_or_default(|cell| self.paint(cell));
            let column = |at: usize| Column(rows.iter().map(|row| paint(row.get(at))).collect());
            let lines = table::fit((0..columns).map(column).collect(), width);
            return self.print(&(lines.join("\n") + "\n"));
        }
        let mut widths = vec![0; columns];
        for row in &rows {
            for (width, cell) in widths.iter_mut().zip(row) {
                *width = cell.text.chars().count().max(*width);
            }
        }
        let mut lines = String::new();
        for row in &rows {
            for (at, cell) in row.iter().enumerate() {
                let pad = if at + 1 == columns { 0 } else { widths[at] + 2 - cell.text.chars().count() };
                lines.push_str(&self.paint(cell));
                lines.extend(std::iter::repeat_n(' ', pad));
            }
            lines.push('\n');
        }
        self.print(&lines)
    }

    fn paint(&self, cell: &Cell) -> String {
        cell.tone.map_or_else(|| cell.text.clone(), |tone| self.tone(tone, &cell.text))
    }
}

/// A cell of a table. Its text is escaped for terminals.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Cell {
    text: String,
    tone: Option<Tone>,
}

impl Cell {
    /// Without colour.
    pub fn new(text: impl AsRef<str>) -> Self {
        Self { text: crate::escape::text(text.as_ref()), tone: None }
    }

    /// With the colour of this tone.
    pub fn toned(text: impl AsRef<str>, tone: Tone) -> Self {
        Self { tone: Some(tone), ..Self::new(text) }
    }
}
