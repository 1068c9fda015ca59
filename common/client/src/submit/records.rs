//! Turns the lines of a file into the transactions to submit (records), and names a bad line by its number.

use std::collections::BTreeMap;
use std::io::Read;
use std::path::Path;

use bytes::Bytes;
use serde::de::IgnoredAny;
use sha2::{Digest as _, Sha256};
use sorcha_cli::Failure;
use sorcha_content::export_line::ExportLine;

use super::args::SubmitArgs;
use super::input::Input;
use crate::headers;
use crate::line_reader::{BODY_BYTES_MAX, EXPORT_LINE_BYTES_MAX, LineError, LineReader};

/// The extensions of files in which each line must be JSON.
const JSON_EXTENSIONS: [&str; 3] = ["jsonl", "ndjson", "json"];
/// What spreadsheets write between the cells of a row, depending on the language.
const CELL_SEPARATORS: [char; 3] = [',', ';', '\t'];

/// One transaction to submit.
#[derive(Debug)]
pub(super) struct Record {
    /// The number of its line, from 1.
    pub(super) line: u64,
    /// Its place among the records, from 1. Skipped lines do not count.
    pub(super) number: u64,
    pub(super) register: String,
    pub(super) headers: BTreeMap<String, String>,
    pub(super) body: Bytes,
    /// What an export says of the transaction that this one copies.
    pub(super) exported: Option<ExportedTransaction>,
}

/// The original of an imported transaction.
#[derive(Debug, Clone)]
pub(super) struct ExportedTransaction {
    /// In hexadecimal digits; empty if the user has removed it.
    pub(super) id: String,
    pub(super) register: String,
    /// `None` if the user has removed the mark.
    pub(super) is_private: Option<bool>,
}

pub(super) struct RecordReader<'a> {
    lines: LineReader<Box<dyn Read + 'a>>,
    name: String,
    args: &'a SubmitArgs,
    /// Those of `--header`.
    headers: BTreeMap<String, String>,
    /// Whether each line must be JSON; `None` before the first line.
    is_json: Option<bool>,
    is_csv: bool,
    digest: Sha256,
    /// The records that were read.
    count: u64,
}

impl<'a> RecordReader<'a> {
    /// Starts at the first line.
    pub(super) fn new(input: &'a mut Input, args: &'a SubmitArgs) -> Result<Self, Failure> {
        let name = input.name.clone();
        let bytes_max = if args.import { EXPORT_LINE_BYTES_MAX } else { BODY_BYTES_MAX };
        let lines =
            input.rewind().map_err(LineError::Io).and_then(|source| LineReader::new(source, bytes_max));
        let lines = lines.map_err(|error| Failure::Usage(format!("{name}: {error}")))?;
        let headers = headers::parse(&args.headers)?;
        let is_csv = has_extension(&name, "csv") || has_extension(&name, "tsv");
        Ok(Self {
            lines,
            name,
            args,
            headers,
            is_json: is_csv.then_some(false),
            is_csv,
            digest: Sha256::new(),
            count: 0,
        })
    }

    /// The next record; `None` at the end of the file.
    pub(super) fn next_record(&mut self) -> Result<Option<Record>, Failure> {
        let next = self.next_line().map_err(|error| Failure::Usage(format!("{}: {error}", self.name)))?;
        let Some((line, text)) = next else { return Ok(None) };
        self.digest.update(line.to_be_bytes());
        self.digest.update(&text);
        self.count += 1;
        let record =
            if self.args.import { self.parse_export(line, &text) } else { self.parse_body(line, text) };
        record.map(Some).map_err(|fault| Failure::Usage(format!("{}: line {line} {fault}", self.name)))
    }

    /// Skips the empty rows of a CSV file, which have only separators and empty cells, and the erased
    /// transactions of a signed export.
    fn next_line(&mut self) -> Result<Option<(u64, String)>, LineError> {
        while let Some((line, text)) = self.lines.next_line()? {
            if self.args.import && ExportLine::is_erased(text.as_bytes()) {
                continue;
            }
            if !self.is_csv || text.split(CELL_SEPARATORS).any(|cell| !matches!(cell, "" | "\"\"")) {
                return Ok(Some((line, text)));
            }
        }
        Ok(None)
    }

    /// The digest of the lines that were read, with their numbers. The encoding and the line ends of the file
    /// do not change it.
    pub(super) fn into_digest(self) -> [u8; 32] {
        self.digest.finalize().into()
    }

    fn parse_body(&mut self, line: u64, text: String) -> Result<Record, String> {
        // As a body, an exported line would lose its headers and its mark as private.
        if ExportLine::is_export(text.as_bytes()) {
            return Err("was written by `export`: use --import instead of --each-line".to_owned());
        }
        let is_json = *self.is_json.get_or_insert_with(|| looks_like_json(&self.name, &text));
        let mut headers = self.headers.clone();
        match is_json.then(|| serde_json::from_str::<IgnoredAny>(&text)) {
            Some(Ok(_)) => {
                headers.entry("content-type".to_owned()).or_insert_with(|| "application/json".to_owned());
            }
            Some(Err(error)) if !self.args.confirm.yes => {
                return Err(format!(
                    "is not JSON ({}): correct it, write one value in each line as `jq -c` does, or add --yes to submit it as it is",
                    describe_json_error(&error)
                ));
            }
            _ => {}
        }
        if self.is_csv && !self.args.confirm.yes && ends_within_quotes(&text) {
            return Err(
                "ends within a quoted cell, so its row would become several transactions: remove the line break from the cell, or add --yes"
                    .to_owned(),
            );
        }
        let register = self.args.register_name().to_owned();
        Ok(Record { line, number: self.count, register, headers, body: text.into(), exported: None })
    }

    fn parse_export(&self, line: u64, text: &str) -> Result<Record, String> {
        let mut parsed: ExportLine = serde_json::from_str(text).map_err(|error| {
            let advice = if error.is_eof() {
                "the file is cut off, or an object has several lines; export again"
            } else {
                "correct it, or use --each-line if each line is a body"
            };
            format!("is not a line of an export ({}): {advice}", describe_json_error(&error))
        })?;
        let body = parsed.take_body()?;
        let ExportLine { id, register: original, private, mut headers, .. } = parsed;
        let register = self.args.register.as_ref().or(original.as_ref()).cloned();
        let register = register.ok_or("names no register: give one with --register")?;
        headers.extend(self.headers.clone());
        let exported =
            ExportedTransaction { id, register: original.unwrap_or_default(), is_private: private };
        Ok(Record { line, number: self.count, register, headers, body, exported: Some(exported) })
    }
}

/// Whether a file is meant as JSON, by its name or by its first line. A log may begin with `[`.
fn looks_like_json(name: &str, first_line: &str) -> bool {
    let start = first_line.trim();
    JSON_EXTENSIONS.iter().any(|known| has_extension(name, known))
        || start.starts_with('{')
        || start.starts_with("[{")
        || start == "["
}

fn has_extension(name: &str, wanted: &str) -> bool {
    Path::new(name).extension().is_some_and(|extension| extension.eq_ignore_ascii_case(wanted))
}

/// Whether a row of a CSV file continues in the next line (RFC 4180, section 2). A quote within an unquoted
/// cell, as in `24" screen`, is plain text.
fn ends_within_quotes(row: &str) -> bool {
    let mut is_quoted = false;
    // At the beginning of a cell, and after a closing quote, where `""` stands for one quote.
    let mut may_open = true;
    for letter in row.chars() {
        if letter == '"' && (is_quoted || may_open) {
            is_quoted = !is_quoted;
            may_open = true;
        } else {
            may_open = CELL_SEPARATORS.contains(&letter);
        }
    }
    is_quoted
}

/// The error without its line, which is always 1 for the parser.
fn describe_json_error(error: &serde_json::Error) -> String {
    sorcha_text::excerpt(&error.to_string().replace(" at line 1 column ", " at column "))
}
