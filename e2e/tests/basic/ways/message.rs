//! The messages of the test, and what it compares of them.

use std::fmt;

use serde_json::Value;
use sorcha_e2e::client::text;

/// Has the characters that mean something in a query, in `NAME:VALUE` or in the header of a CloudEvent.
const AWKWARD: &str = "Müller: a+b&c=\"10%de\", d";

#[derive(PartialEq)]
pub(super) struct Message {
    pub(super) id: String,
    pub(super) body: Vec<u8>,
    pub(super) content_type: String,
    /// The header `note`.
    pub(super) note: String,
    /// The header `ce-subject`, which is an attribute of a CloudEvent.
    pub(super) subject: String,
}

/// The last one is too large to travel within a batch.
pub(super) fn list_samples() -> [Message; 4] {
    [
        ("application/json", r#"{"name": "Zoë", "total": 1.50}"#.into()),
        ("text/csv", "Tee für 2;\"100%\"".into()),
        ("image/png", b"\x89PNG\r\n\0\xff".to_vec()),
        ("application/pdf", (0..70_000_u32).map(|number| (number % 251) as u8).collect()),
    ]
    .map(|(content_type, body)| Message {
        id: String::new(),
        body,
        content_type: content_type.to_owned(),
        note: AWKWARD.to_owned(),
        subject: format!("for {AWKWARD}"),
    })
}

impl Message {
    pub(super) fn with_headers(id: &str, headers: &Value, body: Vec<u8>) -> Self {
        let [content_type, note, subject] =
            ["content-type", "note", "ce-subject"].map(|name| text(&headers[name]).to_owned());
        Self { id: id.to_owned(), body, content_type, note, subject }
    }

    pub(super) fn headers(&self) -> [(&str, &str); 3] {
        [("content-type", &self.content_type), ("note", &self.note), ("ce-subject", &self.subject)]
    }

    pub(super) fn is_json(&self) -> bool {
        self.content_type == "application/json"
    }

    pub(super) fn is_text(&self) -> bool {
        str::from_utf8(&self.body).is_ok()
    }
}

impl fmt::Display for Message {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { id, body, .. } = self;
        write!(
            out,
            "{id} {:?}, {} bytes: {:.80}",
            self.headers(),
            body.len(),
            body.escape_ascii().to_string()
        )
    }
}
