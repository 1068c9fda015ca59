//! One line of an export: `export` writes it, and `submit --import` reads it.
//!
//! The line is a JSON object with the fields of a transaction in the REST API. A body that is text is in the
//! field `text`, and any other body in the field `body`, in base64.
//!
//! The line has only ASCII characters. Windows PowerShell decodes the output of a program by the console's
//! code page before it writes it to a file, which would change all other characters.

use std::collections::BTreeMap;
use std::io::{self, Write};

use base64::Engine as _;
use base64::display::Base64Display;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize, Serializer};
use serde_json::ser::Formatter;
use sorcha_proto::v1::Transaction;
use sorcha_text::file::decode_text_leniently;

/// Bytes of a body in which [`detect_export`] looks for lines.
const DETECTION_BYTES: usize = 64 * 1024;
const ORIGIN_SCHEME: &str = "spiffe://";

#[derive(Serialize)]
struct WrittenLine<'a> {
    #[serde(flatten)]
    transaction: &'a Transaction,
    #[serde(skip_serializing_if = "Option::is_none")]
    text: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    body: Option<Base64Body<'a>>,
}

/// Is encoded while it is written, so that a large body is not in memory twice.
pub(crate) struct Base64Body<'a>(pub(crate) &'a [u8]);

impl Serialize for Base64Body<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(&Base64Display::new(self.0, &STANDARD))
    }
}

/// Writes compact JSON, and escapes all characters except printable ASCII (RFC 8259 § 7).
struct AsciiFormatter;

impl Formatter for AsciiFormatter {
    fn write_string_fragment<W: ?Sized + Write>(&mut self, to: &mut W, fragment: &str) -> io::Result<()> {
        let mut rest = fragment;
        while let Some(at) = rest.bytes().position(|byte| byte > b'~') {
            let (plain, others) = rest.split_at(at);
            let mut letters = others.chars();
            to.write_all(plain.as_bytes())?;
            for unit in letters.next().unwrap_or_default().encode_utf16(&mut [0; 2]) {
                write!(to, "\\u{unit:04x}")?;
            }
            rest = letters.as_str();
        }
        to.write_all(rest.as_bytes())
    }
}

/// Writes a transaction with its whole body, and the end of the line.
pub fn write_line(to: &mut impl Write, transaction: &Transaction) -> io::Result<()> {
    let text = as_text(&transaction.body);
    let body = text.is_none().then_some(Base64Body(&transaction.body));
    write_ascii_json(to, &WrittenLine { transaction, text, body })
}

/// The body, if it belongs into the field `text`.
pub(crate) fn as_text(body: &[u8]) -> Option<&str> {
    let is_binary = |byte: u8| byte.is_ascii_control() && !byte.is_ascii_whitespace();
    std::str::from_utf8(body).ok().filter(|text| !text.bytes().any(is_binary))
}

pub(crate) fn write_ascii_json(to: &mut impl Write, line: &impl Serialize) -> io::Result<()> {
    line.serialize(&mut serde_json::Serializer::with_formatter(&mut *to, AsciiFormatter))?;
    to.write_all(b"\n")
}

/// What an import reads of a line. Only the body is required, so that users can edit an export with `jq`.
#[derive(Debug, Deserialize)]
#[serde(expecting = "a JSON object")]
pub struct ExportLine {
    /// The id of the exported transaction in hexadecimal digits.
    #[serde(default)]
    pub id: String,
    #[serde(default)]
    origin: String,
    pub register: Option<String>,
    /// `None` if the user has removed the field.
    pub private: Option<bool>,
    #[serde(default)]
    pub headers: BTreeMap<String, String>,
    text: Option<String>,
    body: Option<String>,
    #[serde(default)]
    erased: bool,
    /// Only the output of `search` has both of these.
    transaction: Option<IgnoredAny>,
    excerpt: Option<IgnoredAny>,
}

impl ExportLine {
    /// Whether `export` has written a line, as opposed to an application that uses the same field names.
    pub fn is_export(line: &[u8]) -> bool {
        has_origin(line) && serde_json::from_slice::<Self>(line).is_ok_and(|line| line.has_exported_fields())
    }

    /// Whether a line stands for an erased transaction. A signed export has such lines, which have no body to
    /// import.
    pub fn is_erased(line: &[u8]) -> bool {
        memchr::memmem::find(line, br#""erased""#).is_some()
            && serde_json::from_slice::<Self>(line)
                .is_ok_and(|line| line.erased && line.text.is_none() && line.body.is_none())
    }

    fn has_exported_fields(&self) -> bool {
        self.origin.starts_with(ORIGIN_SCHEME)
            && self.register.is_some()
            && (self.text.is_some() || self.body.is_some() || self.erased)
    }

    /// Reads a line that is cut off within its body, which `export` writes last.
    fn parse_beginning(text: &str) -> Option<Self> {
        // A header may have the name of the field.
        let mut ends =
            [r#","text":""#, r#","body":""#].into_iter().flat_map(|field| text.match_indices(field).take(2));
        ends.find_map(|(at, field)| serde_json::from_str(&format!("{}{field}\"}}", &text[..at])).ok())
    }

    /// Takes the body out of the line. The error completes a sentence that begins with the line's number.
    pub fn take_body(&mut self) -> Result<Bytes, String> {
        match (self.text.take(), self.body.take()) {
            (Some(text), None) => Ok(text.into()),
            (None, Some(encoded)) => STANDARD.decode(encoded).map(Bytes::from).map_err(|_| {
                "has a `body` that is not base64 with padding: put plain text into the field `text`"
                    .to_owned()
            }),
            (Some(_), Some(_)) => Err("has both `text` and `body`: remove one of them".to_owned()),
            (None, None) if self.transaction.is_some() && self.excerpt.is_some() => Err(
                "is a match of `search`, without the whole body: write the file with `export`, which takes the same texts and --header"
                    .to_owned(),
            ),
            (None, None) if self.origin.is_empty() => {
                Err("has neither `text` nor `body`: if the line itself is the body, use --each-line"
                    .to_owned())
            }
            (None, None) => {
                Err("has no whole body: write the file with `export`, not with `tail`".to_owned())
            }
        }
    }
}

/// A quick test that spares most lines the parser.
fn has_origin(line: &[u8]) -> bool {
    memchr::memmem::find(line, ORIGIN_SCHEME.as_bytes()).is_some()
}

/// What the first lines of an export say of their registers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ExportKind {
    /// Later lines may still be private.
    Open,
    /// At least one line is private.
    Private,
}

/// Recognises an export by the beginning of a body, also in UTF-16 or after `jq` has indented it.
pub fn detect_export(body: &[u8]) -> Option<ExportKind> {
    let text = decode_text_leniently(&body[..body.len().min(DETECTION_BYTES)]);
    if !has_origin(text.as_bytes()) {
        return None;
    }
    let mut values = serde_json::Deserializer::from_str(&text).into_iter::<ExportLine>();
    let mut lines: Vec<ExportLine> = values.by_ref().map_while(Result::ok).collect();
    lines.extend(ExportLine::parse_beginning(&text[values.byte_offset()..]));
    lines.retain(ExportLine::has_exported_fields);
    let kind = if lines.iter().any(|line| line.private == Some(true)) {
        ExportKind::Private
    } else {
        ExportKind::Open
    };
    (!lines.is_empty()).then_some(kind)
}

#[cfg(test)]
mod tests {
    use proptest::collection::{btree_map, vec};
    use proptest::prelude::*;
    use proptest::sample::Index;

    use super::*;

    #[test]
    fn an_export_is_detected_however_it_is_saved_and_however_long_its_lines_are() {
        let write = |private: bool, body: Vec<u8>| {
            let origin = "spiffe://acme/net/till".to_owned();
            let transaction = Transaction { origin, private, body: body.into(), ..Transaction::default() };
            let mut written = Vec::new();
            write_line(&mut written, &transaction).unwrap();
            String::from_utf8(written).unwrap()
        };
        let open = write(false, b"news".to_vec());
        assert_eq!(detect_export(open.as_bytes()), Some(ExportKind::Open));
        for body in [b"wage".to_vec(), vec![b'x'; DETECTION_BYTES], vec![0; DETECTION_BYTES]] {
            let line = write(true, body);
            let utf16 = format!("\u{feff}{line}").encode_utf16().flat_map(u16::to_le_bytes).collect();
            for file in [format!("{open}{line}").into_bytes(), utf16, line.into_bytes()] {
                assert_eq!(detect_export(&file), Some(ExportKind::Private));
            }
        }
        for other in [
            "",
            "spiffe://acme",
            r#"{"origin":"spiffe://acme","text":"a"}"#,
            r#"{"register":"a","text":"b"}"#,
        ] {
            assert_eq!(detect_export(other.as_bytes()), None, "{other}");
        }
    }

    #[test]
    fn every_body_and_header_returns_from_a_line_of_printable_ascii() {
        let all_bytes: Vec<u8> = (0..=255).collect();
        let bodies: [(&[u8], bool); 5] = [
            (b"", true),
            (b"{\"a\": \"\\\"}\r\n\t", true),
            ("Zo\u{eb} \u{6f22} \u{1f600}\u{9b}\u{feff}".as_bytes(), true),
            (b"valid UTF-8 with \0", false),
            (&all_bytes, false),
        ];
        for (body, is_text) in bodies {
            let headers = BTreeMap::from([("name".to_owned(), "M\u{fc}ller".to_owned())]);
            let transaction = Transaction {
                origin: "spiffe://acme/net/till".to_owned(),
                body: Bytes::copy_from_slice(body),
                headers: headers.clone(),
                private: true,
                ..Transaction::default()
            };
            let mut written = Vec::new();
            write_line(&mut written, &transaction).unwrap();
            let line = std::str::from_utf8(&written).unwrap().strip_suffix('\n').unwrap();
            assert!(line.bytes().all(|byte| (b' '..=b'~').contains(&byte)), "{line}");
            assert!(ExportLine::is_export(line.as_bytes()), "{line}");
            let mut read: ExportLine = serde_json::from_str(line).unwrap();
            assert_eq!((read.text.is_some(), read.private, &read.headers), (is_text, Some(true), &headers));
            assert_eq!(read.take_body().unwrap(), body);
        }
    }

    proptest! {
        #[test]
        fn any_line_returns_whole_and_is_refused_if_it_is_cut_off(
            body in prop_oneof![vec(any::<u8>(), 0..40), ".{0,40}".prop_map(String::into_bytes)],
            headers in btree_map("text|body|private|.{1,4}", ".{0,8}", 0..4),
            cut: Index,
        ) {
            let origin = "spiffe://acme/net/till".to_owned();
            let transaction =
                Transaction { origin, body: body.into(), headers, private: true, ..Transaction::default() };
            let mut written = Vec::new();
            write_line(&mut written, &transaction).unwrap();
            let mut read: ExportLine = serde_json::from_slice(&written).unwrap();
            prop_assert_eq!(read.take_body().unwrap(), transaction.body);
            prop_assert_eq!(read.headers, transaction.headers);
            prop_assert_eq!(detect_export(&written), Some(ExportKind::Private));

            let beginning = &written[..cut.index(written.len() - 1)];
            prop_assert!(serde_json::from_slice::<ExportLine>(beginning).is_err());
            prop_assert_ne!(detect_export(beginning), Some(ExportKind::Open));
        }
    }
}
