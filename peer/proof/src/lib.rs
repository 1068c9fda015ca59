//! The command `verify`: checks a file from `export --signed` against root certificates, without a peer.
//! docs/reference/signed-export.md specifies what it accepts.
//!
//! The command reads the file once, and keeps one line in memory. Beyond that, it needs memory only for each
//! key and for each unbroken range of numbers.
//!
//! | file | does |
//! |---|---|
//! | `line.rs` | checks one line by itself |
//! | `tally.rs` | collects the numbers and keys of the valid lines, and finds the missing numbers |
//! | `report.rs` | prints the findings and the verdict |

mod args;
mod line;
mod report;
mod tally;

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use sorcha_cli::{Console, Failure, Format};
use sorcha_client::line_reader::{EXPORT_LINE_BYTES_MAX, LineError, LineReader, READ_BYTES};

pub use self::args::VerifyArgs;
use self::line::{LineChecker, LineFault};
use self::report::Report;
use self::tally::{ENTRIES_MAX, Tally};

/// `verify`.
pub fn verify(args: &VerifyArgs, format: Format, console: &mut Console<'_>) -> Result<(), Failure> {
    let roots = args.read_roots()?;
    let has_one_domain = roots.trust_domains().count() == 1;
    let unreadable = |error: LineError| Failure::Usage(format!("{}: {error}", args.file_name()));
    let source = open(&args.file).map_err(LineError::Io).map_err(unreadable)?;
    let mut lines = LineReader::new(source, EXPORT_LINE_BYTES_MAX).map_err(unreadable)?;
    let mut checker = LineChecker::new(roots, &args.pins);
    let mut tally = Tally::default();
    let mut report = Report::new(args, format, console);
    while let Some((number, text)) = lines.next_line().map_err(unreadable)? {
        let outcome = checker
            .check(&text)
            .and_then(|valid| tally.add(number, &valid).then_some(valid.has_body).ok_or(LineFault::Repeated));
        report.note_line(number, outcome)?;
        if tally.entries() > ENTRIES_MAX {
            return Err(Failure::Usage(format!(
                "{} has too many gaps and signers to count by line {number}: verify it in parts",
                args.file_name()
            )));
        }
    }
    report.finish(&tally, has_one_domain)
}

/// Opens a file or standard input. The first read of the result is a full one, also of a pipe.
fn open(path: &Path) -> io::Result<impl Read> {
    let mut source: Box<dyn Read> =
        if path.as_os_str() == "-" { Box::new(io::stdin()) } else { Box::new(File::open(path)?) };
    let mut beginning = Vec::new();
    source.by_ref().take(READ_BYTES as u64).read_to_end(&mut beginning)?;
    Ok(io::Cursor::new(beginning).chain(source))
}
